# takes: 45 s
# root: it sets rules of nftables
"""What agents and commands do when servers can't reach each other."""

import re

import pytest
from harness import eventually, run, stays
from harness.machines import Machines


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with Machines(tmp_path_factory.mktemp("machines")) as running:
        yield running


def server_of(cluster, agent):
    host = re.search(r"address=([\d.]+):", agent.logged("using a server")[-1])[1]
    return next(server for server in cluster.servers if server.host == host)


def test_agents_leave_a_follower_that_hears_the_leader_but_cannot_call_it(cluster):
    agent = cluster.agent()
    agent.put("/v1/agent/service/register", {"Name": "web"}, token=cluster.service_token("web"))

    def roles():
        server, leader = server_of(cluster, agent), cluster.leader()
        if server is leader:
            leader.ask("/v1/operator/raft/transfer-leader", "POST")
        return server, leader

    follower, leader = eventually(roles, lambda both: both[0] is not both[1])
    rule = f"ip daddr {leader.host} tcp dport {leader.port('server')} drop"
    chain = "add chain ip cut out { type filter hook output priority 0; }"
    with follower.inside():
        run("nft", f"add table ip cut; {chain}; add rule ip cut out {rule}")
    try:
        # A lease lasts 10 s.
        stays(lambda: leader.get("/v1/health/service/web?passing&stale"), what="web is healthy", seconds=14)
        eventually(lambda: agent.ask("/v1/kv/written", "PUT", "yes").ok)
        # After an election, the cut no longer matters.
        if cluster.leader() is leader:
            eventually(lambda: follower.logged("can't call the leader") and server_of(cluster, agent) is not follower)
    finally:
        with follower.inside():
            run("nft", "delete table ip cut")
    eventually(lambda: follower.ask("/v1/kv/written", "PUT", "again").ok)


def test_commands_say_that_there_is_no_leader_and_how_old_their_answer_is(cluster):
    cluster.leader().put("/v1/kv/kept", "yes")
    survivor = server_of(cluster, cluster.agent())
    eventually(lambda: survivor.serai("members"), lambda done: done.stdout.count("alive") == 5 and not done.stderr)
    eventually(lambda: survivor.ask("/v1/kv/kept").ok)
    others = [server for server in cluster.servers if server is not survivor]
    for server in others:
        server.kill()
    warning = r"Warning: The cluster has no leader.* This response is \d+\w+ old"
    done = eventually(lambda: survivor.serai("members"), lambda done: done.stdout.count("failed") == 2)
    assert re.match(warning, done.stderr)
    assert re.search(rf"{survivor.name} .* alive", done.stdout)
    done = survivor.serai("kv", "get", "-stale", "kept")
    assert done.stdout == "yes\n" and re.match(warning, done.stderr)
    for server in others:
        server.start(wait=False)
    eventually(lambda: survivor.serai("members"), lambda done: done.stdout.count("alive") == 5 and not done.stderr)
