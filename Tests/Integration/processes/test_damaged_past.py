# takes: 90 s
# root: it mounts a small disk
"""Disks from the past return to a running cluster."""

import os
import shutil
import signal

import advice
import doctor
import pytest
from disks import mount_small_disk
from harness import PRODUCTION, eventually

SETTING = PRODUCTION.sized(servers=3, agents=1)


def roles(cluster):
    cluster.wait_until_healthy()
    leader = cluster.leader()
    return [leader, *(one for one in cluster.servers if one is not leader)]


def id_of(server):
    return server.get("/v1/agent/self")["Config"]["NodeID"]


def wait_for_new_voter(server, old):
    def is_voter(rows):
        return len(rows) == 3 and any(row["Voter"] and row["ID"] == id_of(server) != old for row in rows)

    eventually(lambda: is_voter(server.get("/v1/operator/raft/configuration")["Servers"]), seconds=90)


@pytest.mark.parametrize("is_killed", [False, True])
def test_a_server_with_lost_writes_serves_none_of_them_and_lists_them(cluster, folder, is_killed):
    cluster.expect("the leader lacks writes")
    alone, rolled_back, off = roles(cluster)
    old = id_of(alone)
    alone.put("/v1/kv/colour", 1)
    rolled_back.send(signal.SIGSTOP)
    image = shutil.copytree(rolled_back.data, folder / f"image-{is_killed}")
    rolled_back.send(signal.SIGCONT)
    off.kill()
    for key in ["colour", *(f"early/{number}" for number in range(20))]:
        alone.put(f"/v1/kv/{key}", 2)
    token = alone.put("/v1/acl/token", {})["AccessorID"]
    assert alone.ask(f"/v1/acl/token/{token}", "DELETE").ok
    alone.kill() if is_killed else alone.send(signal.SIGSTOP)
    rolled_back.kill()
    shutil.rmtree(rolled_back.data)
    shutil.move(image, rolled_back.data)
    for server in (rolled_back, off):
        server.start(wait=False)
    eventually(lambda: off.put("/v1/kv/colour", 3))
    alone.start(wait=False) if is_killed else alone.send(signal.SIGCONT)

    assert eventually(lambda: alone.get("/v1/kv/colour?raw&consistent"), seconds=90) == 3
    wait_for_new_voter(alone, old)
    assert alone.ask("/v1/kv/early/?keys&stale").status == 404 and list(alone.data.glob("raft.left-*/raft.db"))
    listed = advice.follow(cluster, cluster.agent(), doctor.finds(cluster.agent(), "writes-lost", alone))
    assert "kvPut colour" in listed and "kvPut early/19" in listed and listed.count(token) == 2
    # An agent that has seen the lost writes warns of them too, for 15 minutes or until it restarts.
    cluster.agent().kill()
    cluster.agent().start()
    doctor.is_well(cluster.agent())


def test_a_disk_returns_after_its_server_has_started_without_it(cluster, folder):
    server = roles(cluster)[1]
    old = id_of(server)
    server.kill()
    shutil.move(server.data, folder / "volume")
    server.start()
    wait_for_new_voter(server, old)
    server.kill()
    shutil.rmtree(server.data)
    shutil.move(folder / "volume", server.data)
    server.start(wait=False)
    wait_for_new_voter(server, old)
    assert server.logged("was replaced by one with the same name")


def test_a_restore_that_would_fill_a_disk_changes_nothing(cluster, folder):
    leader, small, _ = roles(cluster)
    old = id_of(small)
    for number in range(20):
        leader.put(f"/v1/kv/large/{number}", os.urandom(400_000))
    leader.serai("snapshot", "save", folder / "backup")
    small.kill()
    mount_small_disk(small.data, "128M")
    small.start()
    wait_for_new_voter(small, old)
    leader.put("/v1/kv/later", 1)
    filler = small.data / "filler"
    filler.write_bytes(bytes(shutil.disk_usage(small.data).free - (10 << 20)))
    done = leader.serai("snapshot", "restore", "-force", folder / "backup", check=False)
    assert done.returncode == 1 and f"of free disk space, but {small} has" in done.stderr, done
    assert small.get("/v1/kv/later?raw") == 1
    filler.unlink()
    leader.serai("snapshot", "restore", "-force", folder / "backup")
    assert small.ask("/v1/kv/later").status == 404
