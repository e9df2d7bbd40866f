# takes: 140 s
"""Machines are cloned, moved and rolled back. One identity belongs to one of them."""

import shutil
import signal
import time

import advice
import doctor
import pytest
from harness import PRODUCTION, Cluster, eventually, stays

REFUSED = "another machine runs with the same data directory"


@pytest.fixture
def cluster(folder):
    with Cluster(folder, PRODUCTION.sized(servers=3, agents=1)) as running:
        running.expect("copy", REFUSED)
        yield running


def take_image(node, path):
    node.send(signal.SIGSTOP)
    shutil.copytree(node.data, path)
    node.send(signal.SIGCONT)


def clone(cluster, original, keeps_name=True):
    copy = cluster.add("server" if original in cluster.servers else "agent")
    take_image(original, copy.data)
    if keeps_name:
        copy.config["node_name"] = original.name
    return copy


def register(cluster, node, name):
    service = {"Name": name, "Check": {"TTL": "10m"}}
    node.put("/v1/agent/service/register", service, token=cluster.service_token(name))
    node.put(f"/v1/agent/check/pass/service:{name}", token=cluster.service_token(name))
    eventually(lambda: passing(cluster, name))


def passing(cluster, name):
    return [row["Node"]["Address"] for row in cluster.any_server().get(f"/v1/health/service/{name}?passing")]


def hosts(server):
    rows = server.get("/v1/operator/raft/configuration")["Servers"]
    return {row["Address"].split(":")[0] for row in rows if row["Voter"]}


def test_an_agents_copy_is_refused_by_each_server_until_it_has_its_own_identity(cluster):
    original, reader = cluster.agent(), cluster.token('operator = "read"')
    copy = clone(cluster, original)
    register(cluster, original, "db")
    session = original.put("/v1/session/create")["ID"]
    assert original.put(f"/v1/kv/lock?acquire={session}") is True
    index = original.ask("/v1/health/service/db").index
    (copy.data / "servers").unlink()
    for number, server in enumerate([*cluster.servers, cluster.servers[0]]):
        copy.kill()
        copy.config["retry_join"] = [f"{server.host}:{server.port('server')}"]
        if number == 3:
            copy.config["node_name"] = "agent-2"
        copy.start(wait=False)
        eventually(lambda number=number: len(copy.logged(REFUSED)) > number)
    assert original.ask("/v1/health/service/db").index == index

    # It does not take over while its original restarts.
    original.kill()
    stays(lambda: passing(cluster, "db"), lambda found: found == [original.host], seconds=2)
    original.start()
    assert original.get("/v1/kv/lock")[0]["Session"] == session and not original.logged(REFUSED)

    assert "node-key.pem" in advice.follow(cluster, original, doctor.finds(original, "node-copied", copy, token=reader))
    advice.follow(cluster, copy, doctor.finds(copy, "node-copied", token=reader, only=True))
    cluster.start()
    doctor.is_well(copy, reader)
    assert passing(cluster, "db") == [original.host]


def test_a_servers_copy_gets_no_vote_until_it_has_its_own_identity(cluster):
    leader, before = cluster.leader(), {server.host for server in cluster.servers}
    copy = clone(cluster, leader)
    copy.start(wait=False)
    eventually(lambda: copy.logged(REFUSED))
    stays(lambda: [hosts(server) for server in cluster.servers[:3]], lambda seen: seen == [before] * 3, seconds=3)
    assert not any(server.logged("has a new address") for server in cluster.servers[:3])
    reader = cluster.token('operator = "read"')
    doctor.finds(cluster.agent(), "node-copied", leader, token=reader, Summary=copy.host)
    finding = doctor.finds(copy, "node-copied", token=reader, only=True)
    copy.config["node_name"] = "server-4"
    advice.follow(cluster, copy, finding)
    eventually(lambda: hosts(leader) == before | {copy.host}, seconds=60)
    assert "node-copied" not in [one["Code"] for one in doctor.ask(copy, reader)["Findings"]]


def test_the_copy_of_a_single_server_serves_nothing(folder):
    with Cluster(folder, PRODUCTION.sized(servers=1)) as cluster:
        cluster.expect("copy", REFUSED)
        copy = clone(cluster, cluster.servers[0])
        copy.start(wait=False)
        eventually(lambda: copy.logged(REFUSED))
        assert not copy.ask("/v1/kv/key", "PUT").ok and cluster.servers[0].put("/v1/kv/key") is True


@pytest.mark.parametrize("role", ["server", "agent"])
def test_a_node_moves_at_once_while_its_old_machine_is_silent_and_only_one_goes_on_if_that_wakes(cluster, role):
    leader = cluster.leader()
    original = cluster.agent() if role == "agent" else next(one for one in cluster.servers if one is not leader)
    moved = clone(cluster, original)

    def is_at(node):
        assert node.put("/v1/kv/key") is True
        if role == "server":
            return node.host in hosts(leader)
        return leader.get(f"/v1/catalog/node/{node}")["Node"]["Address"] == node.host

    # The order of processes that begin within 2 s is left to chance.
    time.sleep(3)
    original.send(signal.SIGSTOP)
    moved.start(wait=False)
    eventually(lambda: is_at(moved))
    assert not any(server.logged("no data arrived") for server in cluster.servers)
    time.sleep(3)
    original.send(signal.SIGCONT)
    winner, loser = (moved, original) if role == "server" else (original, moved)
    eventually(lambda: loser.logged(REFUSED))
    eventually(lambda: is_at(winner))
    assert not winner.logged(REFUSED)


def test_an_agent_that_starts_before_its_old_machine_stops_needs_no_restart(cluster):
    original = cluster.agent()
    moved = clone(cluster, original)
    moved.start(wait=False)
    eventually(lambda: moved.logged(REFUSED))
    original.kill()
    path = f"/v1/catalog/node/{moved}"
    eventually(lambda: cluster.leader().get(path)["Node"]["Address"] == moved.host, seconds=90)
    eventually(lambda: moved.put("/v1/kv/key"))


def test_a_rolled_back_agent_leaves_no_check_that_nobody_runs(cluster, folder):
    agent = cluster.agent()
    register(cluster, agent, "old")
    take_image(agent, folder / "image")
    register(cluster, agent, "shop")
    check = {"Name": "a", "ServiceID": "direct", "Status": "passing", "Type": "tcp", "Interval": "1s", "Timeout": "1s"}
    direct = {"Node": agent.name, "SkipNodeUpdate": True, "Service": {"Service": "direct"}, "Check": check}
    agent.put("/v1/catalog/register", direct)
    agent.config["node_meta"] = {"rack": "2"}
    agent.reload()
    eventually(lambda: "rack" in agent.get(f"/v1/catalog/node/{agent}")["Node"]["Meta"])
    agent.wipe()
    shutil.copytree(folder / "image", agent.data, dirs_exist_ok=True)
    agent.start()
    eventually(lambda: not passing(cluster, "shop"))
    assert agent.get("/v1/catalog/service/old") and passing(cluster, "direct")
