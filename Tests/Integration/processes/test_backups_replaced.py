# takes: 30 s
"""Each server has a folder of its own for backups, and the one with the last backup is replaced."""

import shutil

import pytest
from backups import into, last, status
from harness import PRODUCTION, Cluster, eventually


def start(folder):
    cluster = Cluster(folder, PRODUCTION.sized(3, 1))
    for server in cluster.servers:
        server.config |= into(server.folder / "backups", "1h")
    return cluster


def maker(cluster):
    name = eventually(lambda: status(cluster.agent()).get("Last"))["Server"]
    return next(server for server in cluster.servers if server.name == name)


@pytest.mark.parametrize("returns", [False, True], ids=["removed", "under its name"])
def test_a_new_backup_follows_at_once(folder, returns):
    with start(folder) as cluster:
        cluster.expect("is reserved by node", "refus")
        gone = maker(cluster)
        gone.wipe() if returns else gone.serai("leave")
        shutil.rmtree(gone.folder / "backups")
        if returns:
            gone.start(wait=False)
        eventually(lambda: last(cluster.agent()) == 2, seconds=60)
        listed = cluster.agent().serai("snapshot", "list").stdout
        assert listed.count(".snap") == 1, listed
        assert len(list(maker(cluster).folder.glob("backups/*.snap"))) == 1


def test_the_list_has_the_folders_of_all_servers(folder):
    with start(folder) as cluster:
        first = maker(cluster)
        first.kill()
        second = next(server for server in cluster.servers if server is not first)
        second.config |= into(second.folder / "backups", "2h")
        eventually(lambda: second.reload() or True)
        eventually(lambda: last(cluster.agent()) == 2)
        listed = cluster.agent().serai("snapshot", "list").stdout
        assert all(f"{server}:{server.folder}/backups/serai-" in listed for server in (first, second)), listed
