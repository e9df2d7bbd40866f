# takes: 180 s
"""Autopilot keeps the intended number of voters. Only remove-peer and a shut-out ban a server."""

import shutil
from concurrent.futures import ThreadPoolExecutor

import advice
import doctor
import pytest
from harness import PRODUCTION, Cluster, eventually, stays


@pytest.fixture
def cluster(tmp_path):
    with Cluster(tmp_path, PRODUCTION.sized(servers=3)) as running:
        running.expect("was removed from the cluster")
        running.leader().serai("operator", "autopilot", "set-config", "-server-stabilization-time=1s")
        running.leader().put("/v1/kv/kept", 1)
        yield running


def wait_for_voters(*servers):
    eventually(servers[0].voters, lambda names: names == sorted(one.name for one in servers), seconds=60)


def grow(cluster, count):
    new = [cluster.add("server") for _ in range(count)]
    for server in new:
        server.start()
    wait_for_voters(*cluster.servers)
    return new


def leave(server):
    server.serai("leave")
    eventually(lambda: not server.is_running)


def test_replaced_servers_lose_their_votes_and_return_unless_shut_out(cluster, tmp_path):
    cluster.expect("shut out")
    returning = cluster.leader()
    staying, banned = (one for one in cluster.servers if one is not returning)
    new = grow(cluster, 2)
    staying.serai("snapshot", "save", tmp_path / "backup.snap")
    returning.kill()
    banned.kill()
    wait_for_voters(staying, *new)
    staying.serai("cluster", "shut-out", banned.name)
    staying.serai("snapshot", "restore", tmp_path / "backup.snap")
    banned.start(wait=False)
    returning.start(wait=False)
    wait_for_voters(staying, returning, *new)
    assert eventually(lambda: returning.get("/v1/kv/kept?raw")) == 1
    stays(lambda: not list(banned.data.glob("raft.left-*")), seconds=5)


def test_only_the_command_of_doctor_grows_the_cluster(cluster):
    grow(cluster, 1)
    leader = cluster.leader()
    doctor.finds(leader, "many-voters", Summary="4 servers run", Command="list-peers")
    grow(cluster, 1)
    finding = doctor.finds(leader, "many-voters", Summary="5 servers run")
    advice.follow(cluster, leader, finding, token=cluster.operator)
    doctor.is_well(leader)
    for server in [one for one in cluster.servers if one is not leader][:2]:
        server.kill()
    stays(lambda: len(leader.voters()) == 5, seconds=15, pause=0.5)


def test_the_setting_of_new_servers_grows_the_cluster_once(cluster):
    leader = cluster.leader()
    refused = leader.serai("operator", "autopilot", "set-voters", "5", check=False)
    assert "add the new servers first" in refused.stderr
    new = [cluster.add("server") for _ in range(2)]
    for server in new:
        server.config["bootstrap_expect"] = 5
        server.start()
    wait_for_voters(*cluster.servers)
    doctor.is_well(leader)
    for server in new:
        leave(server)
    eventually(lambda: leader.log.read_text().count("autopilot keeps this number") >= 2)
    for server in new:
        server.start()
    doctor.finds(leader, "many-voters", Summary="5 servers run")


def test_a_server_returns_after_force_leave_but_not_after_remove_peer(cluster):
    leader = cluster.leader()
    server = next(one for one in cluster.servers if one is not leader)
    server.kill()
    eventually(lambda: leader.serai("force-leave", server.name) and server.name not in leader.voters())
    server.start(wait=False)
    eventually(lambda: server.name in leader.voters())
    server.kill()
    eventually(lambda: leader.serai("force-leave", server.name) and server.name not in leader.voters())
    leader.serai("operator", "raft", "remove-peer", "-address", f"{server.host}:{server.port('server')}")
    server.start(wait=False)
    stays(lambda: server.name not in leader.voters(), seconds=10, pause=0.5)


def test_three_servers_leave_at_once(cluster):
    old = list(cluster.servers)
    new = grow(cluster, 3)
    with ThreadPoolExecutor() as pool:
        list(pool.map(leave, old))
    wait_for_voters(*new)


def test_a_server_keeps_one_old_log_and_replaces_itself_without_advice(cluster):
    server = cluster.servers[2]
    for _ in range(3):
        leave(server)
        server.start()
        wait_for_voters(*cluster.servers)
    eventually(lambda: len(list(server.data.glob("raft.left-*"))) == 1)
    server.wipe()
    server.start()
    cluster.wait_until_healthy()
    assert not server.logged("force-leave")


def test_doctor_on_an_empty_server_advises_a_recovery(cluster):
    survivor, *emptied = cluster.servers
    for server in emptied:
        server.wipe()
    for server in emptied:
        server.start(wait=False)
    assert survivor.host in doctor.finds(emptied[0], "no-leader", Command="raft recover")["Command"]


def test_servers_save_a_backup_when_their_directories_are_deleted(cluster):
    cluster.expect("the Raft log was deleted", "the log could not be")
    leader = cluster.leader()
    key = (leader.data / "cluster.key").read_bytes()
    for server in cluster.servers:
        shutil.rmtree(server.data)
    leader.serai("kv", "put", "late", "1", check=False)
    eventually(lambda: not leader.is_running)
    (rescued,) = leader.data.glob("rescued-*")
    assert (rescued / "cluster.key").read_bytes() == key
    for server in cluster.servers:
        server.kill()
    for server in cluster.servers:
        server.start(wait=False)
    eventually(lambda: leader.put("/v1/kv/empty"))
    leader.serai("snapshot", "restore", rescued / "backup.snap")
    assert leader.get("/v1/kv/kept?raw") == 1
