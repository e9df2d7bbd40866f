# takes: 60 s
"""A new cluster restores the backups of released versions, and serves what they served: see ../upgrades/README.md."""

import pytest
from answers import restored
from releases import RELEASES
from stored import unpack


def imported(answers):
    """An export has keys, flags and values alone."""
    for answer in answers:
        rows = [{name: row[name] for name in ("Key", "Flags", "Value")} for row in answer["body"]]
        yield {**answer, "index": 0, "body": rows}


@pytest.mark.parametrize("release", RELEASES, ids=str)
def test_either_form_of_a_backup_and_exported_keys(release, folder):
    backups, wanted = folder / "backups", release.answers["single"]
    unpack(release.archives / "backups.tar.xz", backups)
    with release.cluster(folder, None, servers=3) as cluster:
        server = cluster.servers[0]
        server.put("/v1/kv/before", "to be replaced")
        for name in ["saved.snap", "http.tgz"]:
            cluster.serai("snapshot", "restore", backups / name)
            for each in cluster.servers:
                release.compare(each, wanted, restored)
            server.put("/v1/kv/text", "to be replaced, too")
        cluster.serai("snapshot", "restore", backups / "saved.snap")
        release.go_on(cluster, wanted, restored)
        cluster.serai("kv", "delete", "-recurse", "")
        cluster.serai("kv", "import", f"@{release.archives / 'keys.json'}")
        release.compare(server, wanted[:1], imported)
