# takes: 25 s
"""The journal: every server tells the same, also one that lost its journal or got its state from another server."""

import datetime
import time

import pytest
from harness import OPEN, Connection, eventually

SETTING = OPEN.sized(servers=3, agents=1)


@pytest.fixture(scope="module")
def node_config():
    """Small limits, so that a server that was away gets a snapshot instead of the log."""
    return {"raft_snapshot_threshold": 200, "raft_trailing_logs": 50}


def journal(node, query=""):
    return node.get(f"/v1/operator/journal?limit=10000&{query}")


def common_journal(cluster):
    """Nodes write by themselves, so all are asked again if the journal has grown meanwhile."""
    nodes = [*cluster.nodes, cluster.nodes[0]]
    for _ in range(20):
        first, *others, again = map(journal, nodes)
        if first == again:
            break
    for node, other in zip(cluster.nodes[1:], others, strict=True):
        is_same = other == first
        assert is_same, f"{node} has {len(other)} rows, server-1 has {len(first)}"
    return first


def write_keys(server, prefix, count):
    with Connection(server.url) as connection:
        for number in range(count):
            assert connection.ask(f"/v1/kv/{prefix}/{number}", "PUT", "1").ok


def test_all_nodes_tell_the_same(cluster):
    (first, forgetful, absent), agent = cluster.servers, cluster.agent()
    write_keys(first, "many", 300)
    agent.put("/v1/agent/service/register", {"Name": "web", "Port": 80, "Check": {"TTL": "1h"}})
    agent.put("/v1/agent/check/pass/service:web")
    # Of many keys that change within a second, the last ones share a row.
    time.sleep(1.1)
    # What was acknowledged is in the next answer.
    for value in range(20):
        agent.put("/v1/kv/setting", value)
        newest = journal(agent, "key=setting&values")[0]
        assert value == 0 or newest.get("Value") is not None
    checks = [(row["Before"], row["After"], row["By"]) for row in common_journal(cluster) if row["Kind"] == "check"]
    assert checks == [("critical", "passing", "agent-1"), ("", "critical", "agent-1")]

    # One server loses its journal. Another one is away until the others' log no longer reaches back to it.
    forgetful.kill()
    files = list(forgetful.data.rglob("journal.db*"))
    assert files
    for file in files:
        file.unlink()
    forgetful.start()
    eventually(lambda: journal(forgetful))
    absent.kill()
    write_keys(first, "later", 900)
    eventually(lambda: journal(first, "kind=node&node=server-3")[0]["Action"] == "lost", seconds=60)
    absent.start()
    eventually(lambda: journal(absent))
    eventually(lambda: journal(first, "kind=node&node=server-3")[0]["Action"] == "found", seconds=60)
    assert sum(row["Count"] for row in common_journal(cluster) if row["Kind"] == "key") == 1220

    lines = agent.serai("journal", "-service", "web").stdout.splitlines()
    assert len(lines) == 3
    assert lines[-1].endswith("check service:web of web on agent-1: passing (was critical)  (by agent-1)")


def test_rows_have_the_time_of_day_after_an_outage(cluster):
    for server in cluster.servers:
        server.kill()
    time.sleep(3)
    cluster.start()
    began = time.time()
    cluster.leader().put("/v1/kv/after-outage", 1)
    row = next(row for row in common_journal(cluster) if row["Name"] == "after-outage")
    assert began - 1 < datetime.datetime.fromisoformat(row["Time"]).timestamp() < time.time() + 1
    moment = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(began - 1))
    assert row in journal(cluster.agent(), f"since={moment}")
    assert row not in journal(cluster.agent(), f"until={moment}")
