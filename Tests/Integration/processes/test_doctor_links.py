# takes: 80 s
# root: it sets rules of nftables
"""`serai doctor` when the network fails between nodes that run."""

import contextlib

import advice
import doctor
import pytest
from harness import eventually, run
from harness.machines import Machines


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with Machines(tmp_path_factory.mktemp("machines")) as running:
        yield running


@pytest.fixture(scope="module")
def reader(cluster):
    return cluster.token('operator = "read"')


@contextlib.contextmanager
def arriving(node, rule):
    """During the block, the packets that arrive at this node pass this rule."""
    chain = "add chain ip cut in { type filter hook input priority 0; }"
    with node.inside():
        run("nft", f"add table ip cut; {chain}; add rule ip cut in {rule}")
    try:
        yield
    finally:
        with node.inside():
            run("nft", "delete table ip cut")


def followers(cluster):
    leader = cluster.leader()
    return [server for server in cluster.servers if server is not leader]


def no_calls(caller, callee):
    return arriving(callee, f"ip saddr {caller.host} tcp dport {callee.port('server')} reject with tcp reset")


def test_a_link_that_works_one_way_is_found_from_both_ends_and_from_an_agent(cluster, reader):
    caller, callee = followers(cluster)
    with no_calls(caller, callee):
        for node in (cluster.agent(), caller, callee):
            summary = f"{caller} can't call {callee}, but"
            finding = doctor.finds(node, "link-one-way", caller, callee, token=reader, only=True, Summary=summary)
        assert "reject with tcp reset" in advice.follow(cluster, callee, finding)
    doctor.is_well(cluster.agent(), reader)


def test_two_servers_that_cannot_call_each_other(cluster, reader):
    one, other = followers(cluster)
    with no_calls(one, other), no_calls(other, one):
        finding = doctor.finds(cluster.agent(), "link-down", one, other, token=reader, only=True)
        assert "reject with tcp reset" in advice.follow(cluster, cluster.agent(), finding)
    doctor.is_well(cluster.agent(), reader)


def test_lost_packets(cluster, reader):
    one, other = followers(cluster)
    with arriving(one, f"ip saddr {other.host} numgen random mod 100 < 20 drop"):
        finding = doctor.finds(cluster.agent(), "link-lossy", one, other, token=reader)
        assert "20 packets transmitted" in advice.follow(cluster, cluster.agent(), finding)
    doctor.is_well(cluster.agent(), reader)


def test_an_agent_tells_of_the_server_that_it_has_lost(cluster, reader):
    agent = cluster.agent(2)
    address = eventually(lambda: agent.get("/v1/agent/self")["Stats"]["consul"]["server_in_use"])
    server = next(server for server in cluster.servers if address.startswith(f"{server.host}:"))
    with no_calls(agent, server):
        for node in (agent, cluster.agent(1)):
            finding = doctor.finds(node, "agent-link-down", agent, server, token=reader, only=True)
        assert "reject with tcp reset" in advice.follow(cluster, agent, finding)
    doctor.is_well(cluster.agent(1), reader)
