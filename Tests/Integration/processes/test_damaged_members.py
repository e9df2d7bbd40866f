# takes: 250 s
"""Servers that are no members any more start again, and could be a quorum."""

import shutil
import time

import doctor
import pytest
from harness import PRODUCTION, SERAI, Cluster, eventually, run, stays

OUTLIVED = "has led a second one from an old disk"


@pytest.fixture
def cluster(tmp_path):
    with Cluster(tmp_path, PRODUCTION.sized(servers=3, agents=1)) as running:
        running.expect("was removed from the cluster")
        running.agent().put("/v1/kv/side", 1)
        yield running


def replace(cluster, old):
    new = [cluster.add("server") for _ in old]
    for server in new:
        server.start()
    eventually(lambda: len(new[0].voters()) == 3 + len(new))
    for server in old:
        eventually(lambda server=server: server.serai("leave"))
        eventually(lambda server=server: not server.is_running)
    return new


def take_image(server):
    server.kill()
    shutil.copytree(server.data, server.data.with_name("image"))
    server.start()


def go_back(server):
    server.wipe()
    shutil.copytree(server.data.with_name("image"), server.data, dirs_exist_ok=True)
    server.start(wait=False)


def test_images_of_removed_servers_take_no_real_one_and_stop(cluster):
    real, *old = cluster.servers
    for server in old:
        take_image(server)
    new = replace(cluster, old)
    real.put("/v1/kv/side", 2)
    for server in (real, *new):
        server.kill()
    for server in old:
        go_back(server)
    eventually(lambda: old[0].put("/v1/kv/side", 3))
    real.start(wait=False)
    stays(lambda: not real.logged("the leader lacks writes"), seconds=4)
    for server in new:
        server.start(wait=False)
    (halted,) = eventually(lambda: [server for server in old if server.logged(OUTLIVED)])
    assert OUTLIVED in doctor.finds(halted, "node-refused", halted, only=True)["Summary"]
    eventually(lambda: cluster.agent().get("/v1/kv/side?raw") == 2)


def shrink_to_two(cluster):
    """Takes images of all servers but the first. That one gets a new id, and only the second stays with it."""
    newer, other, *old = cluster.servers
    for server in (other, *old):
        take_image(server)
    before = newer.get("/v1/agent/self")["Config"]["NodeID"]
    newer.wipe()
    newer.start()
    eventually(
        lambda: other.get("/v1/operator/raft/configuration")["Servers"],
        lambda rows: len(rows) == len(cluster.servers) and all(row["Voter"] and row["ID"] != before for row in rows),
    )
    for server in old:
        eventually(lambda server=server: server.serai("leave"))
        eventually(lambda server=server: not server.is_running)
    eventually(lambda: len(newer.voters()) == 2)
    eventually(lambda: newer.put("/v1/kv/late", 2))
    # The leader revokes a removed server within a second, and the commit index is written as often.
    time.sleep(3)
    other.kill()
    return newer, other, old


def test_one_of_two_voters_keeps_its_log_while_the_other_is_down(tmp_path):
    with Cluster(tmp_path, PRODUCTION.sized(servers=5)) as cluster:
        cluster.expect("was removed from the cluster", OUTLIVED)
        newer, other, old = shrink_to_two(cluster)
        for server in old:
            go_back(server)
        eventually(lambda: old[0].put("/v1/kv/late", 3))
        # A server looks for its replacement every 5 s.
        stays(lambda: not list(newer.data.glob("raft.left-*")), seconds=15)
        other.start(wait=False)
        assert eventually(lambda: newer.get("/v1/kv/late?raw&consistent")) == 2


def test_one_of_two_voters_rejoins_when_the_other_has_gone_back(cluster):
    cluster.expect("the leader lacks writes")
    newer, other, (old,) = shrink_to_two(cluster)
    newer.kill()
    go_back(other)
    go_back(old)
    eventually(lambda: other.put("/v1/kv/side", 3))
    if cluster.leader() is not other:
        other.serai("operator", "raft", "transfer-leader", "-id", other.get("/v1/agent/self")["Config"]["NodeID"])
    newer.start(wait=False)
    assert eventually(lambda: newer.get("/v1/kv/side?raw&consistent"), seconds=90) == 3
    assert "kvPut late" in (newer.data / "lost-writes.txt").read_text() and list(newer.data.glob("raft.left-*/raft.db"))
    eventually(lambda: len(newer.voters()) == 3, seconds=90)


def test_replaced_machines_take_no_real_server_and_stop(cluster):
    real, *old = cluster.servers
    for server in old:
        server.kill()
        heir = cluster.add("server")
        heir.config["node_name"] = server.name
        heir.start()
        eventually(
            lambda: real.get("/v1/operator/raft/configuration")["Servers"],
            lambda rows, server=server: len(rows) == 3 and all(server.host + ":" not in row["Address"] for row in rows),
        )
    eventually(lambda: real.put("/v1/kv/side", 2))
    # The leader revokes a replaced server within a second.
    time.sleep(3)
    for server in old:
        server.start(wait=False)
    eventually(lambda: all(server.logged("was removed from the cluster") for server in old))
    stays(lambda: real.get("/v1/kv/side?raw&stale") == 2 and not real.logged("the leader lacks writes"), seconds=8)
    assert cluster.agent().get("/v1/kv/side?raw") == 2


def test_doctor_finds_the_old_machines_of_servers_that_have_moved(cluster):
    cluster.expect("A second cluster with the same identity")
    old, new = list(cluster.servers), [cluster.add("server") for _ in range(3)]
    for node in (*old, cluster.agent()):
        node.kill()
    for before, after in zip(old, new, strict=True):
        shutil.copytree(before.data, after.data)
        after.config |= {"node_name": before.name, "retry_join": [f"{one.host}:{one.port('server')}" for one in new]}
        after.start(wait=False)
    eventually(
        lambda: "".join(line for server in new for line in server.logged("the configuration has new addresses")),
        lambda text: all(server.host in text for server in new),
    )
    for server in new:
        eventually(lambda server=server: server.put("/v1/kv/moved"))
        file = server.data / "former-addresses"
        eventually(lambda file=file: file.exists() and len(file.read_text().splitlines()) == 3)
    for server in new:
        server.kill()
    for server in new:
        server.start(wait=False)
    for server in new:
        eventually(lambda server=server: server.get("/v1/kv/side"))
    for server in old:
        server.start(wait=False)
    eventually(lambda: old[0].put("/v1/kv/side", 2))
    found = doctor.finds(new[0], "node-copied", Summary="A second cluster")
    assert found["Severity"] == "critical" and "systemctl stop serai" in found["Command"]
    assert any(server.host in found["Command"] for server in old)
    for server in old:
        server.wipe()
    eventually(lambda: all(one["Code"] != "node-copied" for one in doctor.ask(new[0])["Findings"]))
    assert new[0].get("/v1/kv/side?raw") == 1


def test_an_agent_reports_that_all_servers_have_gone_back(cluster):
    # The last image may have an entry that was committed after the others were taken.
    cluster.expect("the leader lacks writes")
    for server in cluster.servers:
        take_image(server)
    for number in range(50):
        eventually(lambda number=number: cluster.agent().put(f"/v1/kv/lost/{number}"))
    # The agent hears of the index with its next lease.
    time.sleep(4)
    for server in cluster.servers:
        server.kill()
    for server in cluster.servers:
        go_back(server)
    doctor.finds(cluster.agent(), "writes-lost", cluster.agent(), Summary="has gone back from entry")


def test_servers_that_have_left_found_no_cluster(cluster):
    old = list(cluster.servers)
    addresses = [f"{one.host}:{one.port('server')}" for one in old]
    new = replace(cluster, old)
    for server in new:
        server.kill()
    for server in old:
        server.config["retry_join"] = addresses
        server.start(wait=False)
    eventually(lambda: all(server.logged("this server has left a cluster") for server in old))
    stays(lambda: not old[0].get("/v1/status/peers"), seconds=3)
    for server in new:
        server.start(wait=False)
    for server in old:
        assert eventually(lambda server=server: server.get("/v1/kv/side?raw")) == 1
        eventually(lambda server=server: not list(server.data.glob("raft.left-*/leaving")))


def test_a_single_last_write_is_reported(cluster):
    cluster.expect("the leader lacks writes")
    alone = cluster.leader()
    off, rolled_back = (one for one in cluster.servers if one is not alone)
    take_image(rolled_back)
    off.kill()
    alone.put("/v1/kv/last")
    # The file with the commit index is written once a second.
    time.sleep(2)
    alone.kill()
    go_back(rolled_back)
    off.start()
    alone.start(wait=False)
    listed = alone.data / "lost-writes.txt"
    eventually(lambda: listed.exists() and "kvPut last" in listed.read_text())


def test_an_agent_leads_back_from_a_recovery_that_was_rolled_back(cluster):
    cluster.expect("from before", "refus")
    survivor, *lost = cluster.servers
    take_image(survivor)
    for server in cluster.servers:
        server.kill()
    run(SERAI, "operator", "raft", "recover", "-data-dir", survivor.data, "-allow-data-loss")
    survivor.start()
    eventually((cluster.agent().data / "generation").exists)
    go_back(survivor)
    for server in lost:
        server.start(wait=False)
    eventually(lambda: "remove its file DATA/generation" in cluster.agent().ask("/v1/kv/side", timeout=30).text)
    cluster.agent().kill()
    (cluster.agent().data / "generation").unlink()
    cluster.agent().start(wait=False)
    assert eventually(lambda: cluster.agent().get("/v1/kv/side?raw")) == 1


def test_doctor_says_why_a_server_is_not_added(cluster):
    twin = cluster.add("server")
    twin.config["node_name"] = cluster.servers[0].name
    twin.start(wait=False)
    assert "choose another node name" in doctor.finds(twin, "node-refused", cluster.servers[0])["Summary"]
    twin.kill()
