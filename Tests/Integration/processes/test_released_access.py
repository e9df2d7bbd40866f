# takes: 80 s
# needs: previous
"""This version goes on with the tokens, journal and audit files of released versions: see ../upgrades/README.md."""

import gzip

import access
import pytest
from answers import restored
from folders import files_in
from harness import Token, eventually, find_previous, run
from releases import RELEASES

# The first release had no access control.
WITH_ACCESS = [release for release in RELEASES if "access" in release.answers]
# Later releases have the feature level 4 from the start, and seal at once.
UNSEALED = [one for one in WITH_ACCESS if one.archives.name.startswith("0.2.") and not one.is_later]


def without_index(answers):
    """The journal has got newer rows than those that are asked for."""
    return ({**answer, "index": 0} for answer in answers)


@pytest.mark.parametrize("release", WITH_ACCESS, ids=str)
def test_tokens_keep_their_rights_and_the_records_go_on(release, folder):
    cluster = release.cluster(folder, "access", servers=3, agents=1)
    access.configure(cluster)
    server, before = cluster.servers[0], [access.audit_lines(node) for node in cluster.nodes]
    with cluster:
        for each in cluster.servers:
            release.compare(each, release.answers["access"])
        release.compare(cluster.agent(), release.answers["access-agent"])
        if not release.is_later:
            release.compare(server, release.answers["journal"], without_index)
        access.try_rights(cluster)
        server.delete("/v1/acl/auth-method/jobs")
        cluster.serai("snapshot", "restore", cluster.folder / "saved.snap")
        release.compare(server, release.answers["access"], restored)
        access.try_rights(cluster)
    for node, old in zip(cluster.nodes, before, strict=True):
        assert set(old) < set(access.audit_lines(node)), node


@pytest.mark.parametrize("release", UNSEALED, ids=str)
def test_files_become_private(release, folder):
    cluster = release.cluster(folder, "access", servers=3, agents=1)
    cluster.deny_by_default()
    with cluster:
        public = {file.path.name for node in cluster.nodes for file in files_in(node.data) if not file.is_private}
        assert public <= {"ca.pem", "node.pem"}


@pytest.mark.parametrize("release", UNSEALED, ids=str)
def test_a_low_level_is_raised_and_the_token_of_a_query_is_sealed(release, folder):
    """0.6.0 keeps the level of old data while a server is missing, and stores the token readable."""

    def places():
        backup = server.ask("/v1/snapshot")
        is_clean = backup.ok and secret.encode() not in gzip.decompress(backup.body)
        files = run("grep", "-rlsF", secret, cluster.folder, check=False).stdout.splitlines()
        return files if is_clean else ["the backup", *files]

    cluster = release.cluster(folder, "access", servers=3, agents=1)
    cluster.deny_by_default()
    server, second, third = cluster.servers
    for node in cluster.nodes:
        node.program = [*cluster.program[:-1], find_previous()]
    with cluster:
        # A leader knows nothing about the version of a server that it has not met since its start.
        secret = server.put("/v1/acl/token", {"Policies": [{"Name": "builtin/global-read-only"}]})["SecretID"]
        cluster.stop()
        server.start(wait=False)
        second.start(wait=False)
        eventually(lambda: server.put("/v1/kv/up", "1"), seconds=60)
        query = {"Name": "sealed", "Token": secret, "Service": {"Service": "consul"}}
        path = "/v1/query/" + server.post("/v1/query", query)["ID"]
        cluster.serai("snapshot", "save", folder / "readable.snap")
        assert "the backup" in places(), "0.6.0 has sealed the token"

        for each in (server, second):
            each.kill()
        for node in cluster.nodes:
            node.program = cluster.program
        for each in (server, second):
            each.start(wait=False)
        # The leader needs no word from the third server.
        eventually(lambda: server.logged("feature level raised") or second.logged("feature level raised"), seconds=60)
        third.start(wait=False)
        eventually(places, lambda found: not found, seconds=120)
        cluster.serai("snapshot", "restore", folder / "readable.snap")
        eventually(places, lambda found: not found, seconds=120)
        for each in cluster.servers:
            each.kill()
        cluster.start()
        for node in cluster.nodes:
            assert node.get(path)[0]["Token"] == secret
            assert node.get(f"{path}/execute", token=Token())["Nodes"]
