# takes: 130 s
"""A recovery keeps the key, so servers from before it have valid certificates. They must not win agents or servers."""

import advice
import doctor
import pytest
from harness import PRODUCTION, SERAI, Cluster, eventually, run, stays
from keys import new_join_token

OUTDATED = "this server is from before the recovery"
FOLLOWS = "this agent follows the recovery"


def recover(server, *flags):
    return run(SERAI, "operator", "raft", "recover", "-data-dir", server.data, "-allow-data-loss", *flags).stdout


def reads(node, key, wanted):
    eventually(lambda: node.get(f"/v1/kv/{key}?raw"), lambda found: found == wanted, what=f"{node} reads {key}")


@pytest.fixture
def cluster(folder):
    with Cluster(folder, PRODUCTION.sized(servers=3, agents=1)) as running:
        running.expect("from before the recovery", "refus")
        running.agent().put("/v1/kv/side", 0)
        for server in running.servers:
            reads(server, "side", 0)
        yield running


def test_an_agent_leaves_lost_servers_that_have_a_leader_and_never_goes_back(cluster):
    *lost, survivor = cluster.servers
    agent = cluster.agent()
    survivor.kill()
    eventually(lambda: agent.put("/v1/kv/side", 1))
    lost_index = agent.get("/v1/kv/side")[0]["ModifyIndex"]
    for server in lost:
        server.kill()
    recover(survivor)
    survivor.start()
    reads(agent, "side", 0)
    assert agent.put("/v1/kv/side", 2) is True
    assert agent.get("/v1/kv/side")[0]["ModifyIndex"] > lost_index + 1_000_000
    eventually((agent.data / "generation").exists)

    # The lost servers hear nothing of the recovery, and elect a leader. The restarted agent refuses them.
    agent.kill()
    survivor.kill()
    for server in lost:
        server.start(wait=False)
    reads(lost[0], "side", 1)
    agent.start(wait=False)
    eventually(lambda: agent.logged("is from before the recovery"))
    assert not agent.ask("/v1/kv/side?raw").ok
    survivor.start(wait=False)
    for server in lost:
        eventually(lambda server=server: server.logged(OUTDATED))
    assert not lost[0].ask("/v1/kv/side?stale").ok

    # They remember it.
    agent.kill()
    survivor.kill()
    for server in lost:
        server.kill()
        server.start(wait=False)
    eventually(lambda: all(len(server.logged(OUTDATED)) > 1 for server in lost))
    stays(lambda: [server.known_leader() for server in lost], lambda leaders: not any(leaders), seconds=3)
    refused = run(SERAI, "operator", "raft", "recover", "-data-dir", lost[0].data, "-allow-data-loss", check=False)
    assert refused.returncode and "raft rejoin" in refused.stderr
    refused = run(SERAI, "operator", "raft", "rejoin", "-data-dir", lost[0].data, check=False)
    assert refused.returncode and "may be the last one" in refused.stderr and (lost[0].data / "raft/raft.db").exists()
    run(SERAI, "operator", "raft", "rejoin", "-data-dir", lost[0].data, "-force")


def test_lost_servers_stop_although_they_have_missed_a_new_key(cluster):
    cluster.expect("key was replaced", "which was replaced")
    *lost, survivor = cluster.servers
    for server in lost:
        server.kill()
    recover(survivor)
    reads(cluster.agent(), "side", 0)
    survivor.serai("cluster", "rotate-key")
    for server in lost:
        server.start(wait=False)
    eventually(lambda: all(server.logged("serves nothing until it has the cluster's new key") for server in lost))
    stays(lambda: [server.known_leader() for server in lost], lambda leaders: not any(leaders), seconds=3)
    assert not lost[0].ask("/v1/kv/side?stale").ok
    doctor.finds(lost[0], "node-refused", Command="cluster token -role server")
    finding = doctor.finds(cluster.agent(), "server-outdated", *lost, Remedy="new join token")
    assert all(server.name in finding["Summary"] and server.host in finding["Command"] for server in lost)

    lost[0].kill()
    new_join_token(survivor, "server", lost[0])
    lost[0].start(wait=False)
    finding = doctor.finds(lost[0], "node-refused", Command="raft rejoin")
    advice.follow(cluster, lost[0], finding)
    reads(lost[0], "side", 0)


def test_agents_ignore_the_recovery_of_a_server_that_was_shut_out(cluster):
    cluster.expect("shut out", "unusable recovery")
    agent, leader = cluster.agent(), cluster.leader()
    stolen, other = (server for server in cluster.servers if server is not leader)
    stolen_id = stolen.get("/v1/agent/self")["Config"]["NodeID"]
    stolen.kill()
    leader.serai("cluster", "shut-out", stolen.name)
    eventually(lambda: stolen_id in (agent.data / "servers").read_text())
    for node in (agent, leader, other):
        node.kill()
    recover(stolen, "-force")
    stolen.start()
    agent.start(wait=False)
    eventually(lambda: agent.logged("unusable recovery"))
    for server in (leader, other):
        server.start(wait=False)
    eventually(lambda: agent.put("/v1/kv/side", 1))
    assert leader.get("/v1/kv/side?raw") == 1
    stays(lambda: stolen_id in (agent.data / "servers").read_text() and not agent.logged(FOLLOWS), seconds=3)


def test_of_two_recoveries_the_operator_chooses_one(cluster):
    cluster.expect("two clusters", "from before the take-over")
    earlier, later, gone = cluster.servers
    agent = cluster.agent()
    for server in cluster.servers:
        server.kill()
    recover(earlier)
    recover(later)
    earlier.start()
    eventually(lambda: agent.put("/v1/kv/side", 1))
    later.start()
    doctor.finds(later, "second-cluster", earlier)
    assert not earlier.logged("serves nothing") and not later.logged("serves nothing")
    run(SERAI, "operator", "raft", "take-over", "-data-dir", later.data, "-confirm")
    eventually(lambda: earlier.logged("this server is from before the take-over on server-2"))
    reads(agent, "side", 0)

    # A new agent that finds only the loser keeps trying.
    new = cluster.add("agent")
    new.config["retry_join"] = [earlier.host]
    new.start(wait=False)
    eventually(lambda: new.logged("from before the take-over"))
    stays(lambda: new.is_running and not (new.data / "node.pem").exists(), seconds=2)
    new.kill()

    # An empty server joins the winner, although it expects three.
    gone.wipe()
    gone.start(wait=False)
    eventually(later.voters, lambda names: names == ["server-2", "server-3"], seconds=60)
    reads(gone, "side", 0)


def test_lost_servers_take_a_recovery_back(cluster):
    cluster.expect("from before the take-over")
    *lost, survivor = cluster.servers
    agent = cluster.agent()
    survivor.kill()
    eventually(lambda: agent.put("/v1/kv/side", 1))
    for server in lost:
        server.kill()
    recover(survivor)
    survivor.start()
    reads(agent, "side", 0)
    for server in lost:
        server.start(wait=False)
    eventually(lambda: all(server.logged(OUTDATED) for server in lost))
    run(SERAI, "operator", "raft", "take-over", "-data-dir", lost[0].data, "-confirm")
    reads(agent, "side", 1)
    eventually(lambda: survivor.logged("this server is from before the take-over"))
    run(SERAI, "operator", "raft", "rejoin", "-data-dir", survivor.data)
    reads(survivor, "side", 1)


def test_new_servers_with_the_same_key_get_the_agents_after_a_recovery(cluster, folder):
    survivor, agent = cluster.servers[2], cluster.agent()
    cluster.expect("ACL not found")
    agent.serai("snapshot", "save", folder / "backup.snap")
    for server in cluster.servers:
        server.kill()
    recover(survivor)
    survivor.start()
    eventually(lambda: agent.put("/v1/kv/side", 1))
    assert agent.logged(FOLLOWS)
    for server in cluster.servers:
        server.wipe()
    for server in cluster.servers:
        server.start(wait=False)
    eventually(lambda: survivor.serai("snapshot", "restore", folder / "backup.snap"))
    reads(agent, "side", 0)
