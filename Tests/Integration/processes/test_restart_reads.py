# takes: 25 s
"""Servers restart with an old snapshot. No answer, not even a stale one, may be older than those before the restart."""

import concurrent.futures

import pytest
from harness import eventually
from harness.names import SERVER_FAILURE

STALE = "/v1/kv/a?stale&raw"


@pytest.fixture(scope="module")
def node_config():
    return {"raft_snapshot_threshold": 50}


@pytest.fixture(scope="module")
def token(cluster):
    """May read a key that is `old` in the snapshots, and `new` in the log."""
    made, first = cluster.token('key_prefix "" { policy = "write" }'), cluster.servers[0]
    first.put("/v1/kv/a", "old", token=made)
    for number in range(60):
        first.put(f"/v1/kv/fill/{number}", "x", token=made)
    for server in cluster.servers:
        eventually(lambda server=server: list(server.data.glob("raft/snapshots/*.meta")))
    first.put("/v1/kv/a", "new", token=made)
    return made


def wait_for_new(servers, token):
    for server in servers:
        eventually(lambda server=server: server.ask(STALE, token=token), lambda answer: answer.text == "new")


def test_the_first_answer_after_a_restart_of_all_servers_is_new(cluster, token):
    def first_answer(server):
        def is_answer(answer):
            return answer.status != 0 and answer.text != "No cluster leader"

        return eventually(lambda: server.ask(STALE, token=token), is_answer, pause=0.01).text

    for _ in range(3):
        wait_for_new(cluster.servers, token)
        for server in cluster.servers:
            server.kill()
        for server in cluster.servers:
            server.start(wait=False)
        with concurrent.futures.ThreadPoolExecutor(9) as pool:
            assert list(pool.map(first_answer, cluster.servers * 3)) == ["new"] * 9


def test_without_a_majority_only_a_server_that_kept_running_answers(cluster, token):
    last, *others = cluster.servers
    wait_for_new(cluster.servers, token)
    for server in others:
        server.kill()

    def is_alone(answer):
        assert answer.text == "new"
        return answer.headers["X-Consul-KnownLeader"] == "false" and int(answer.headers["X-Consul-LastContact"]) >= 1000

    eventually(lambda: last.ask(STALE, token=token), is_alone)
    last.kill()
    last.start(wait=False)
    eventually(lambda: last.ask("/v1/status/leader").status)
    assert last.ask(STALE, token=token).text == "No cluster leader"
    assert last.resolve("consul.service.consul").code == SERVER_FAILURE
    others[0].start(wait=False)
    wait_for_new([last], token)
