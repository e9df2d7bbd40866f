# takes: 50 s
"""A server's newest snapshot is damaged while it runs. It writes another one from memory."""

import doctor
import pytest
from harness import PRODUCTION, eventually
from machines import followers

SETTING = PRODUCTION.sized(servers=3, agents=0)
SAID = "the newest snapshot is damaged"


@pytest.fixture(scope="module")
def node_config():
    return {"raft": {"snapshot_threshold": 100, "trailing_logs": 5}}


def newest_snapshot(cluster, server):
    """Only a damaged file gives the server a reason for the next one."""
    written = len(server.logged("snapshot written"))
    while len(server.logged("snapshot written")) == written:
        cluster.leader().put("/v1/kv/colour", "a-plain-value")
    return max(server.data.glob("raft/snapshots/snapshot-*.db"), key=lambda path: int(path.name.split("-")[1]))


def flip(path):
    with path.open("r+b") as file:
        file.seek(file.read().index(b"a-plain-value"))
        file.write(b"b")


@pytest.mark.parametrize("damage", [flip, lambda path: path.unlink()], ids=["a byte", "missing"])
def test_the_leader_finds_it_before_it_sends_the_file(cluster, damage):
    cluster.expect("refus")
    leader, (new, _) = cluster.leader(), followers(cluster)
    path = newest_snapshot(cluster, leader)
    damage(path)
    new.wipe()
    new.start()
    eventually(lambda: new.ask("/v1/kv/colour?raw&stale").text == "a-plain-value")
    cluster.wait_until_healthy()
    eventually(leader.voters, lambda names: len(names) == 3)
    assert any(str(path) in line for line in leader.logged(SAID)) and not new.logged("can't be used")


def test_a_follower_finds_it_by_itself_and_doctor_says_when_it_cannot_write_another(cluster):
    cluster.expect("a snapshot could not be written")
    follower = followers(cluster)[0]
    path = newest_snapshot(cluster, follower)
    obstacle = path.parent / "writing.tmp"
    obstacle.mkdir()
    flip(path)
    eventually(lambda: follower.logged(SAID), seconds=90)
    doctor.finds(follower, "disk-damaged", follower, Severity="critical", Summary=str(path))
    obstacle.rmdir()
    newest_snapshot(cluster, follower)
    doctor.is_well(follower)
    assert b"b-plain-value" in (path.parent / "damaged.db").read_bytes()
