# takes: 10 s
"""A real client library against a real cluster."""

import threading

import consul
import pytest
from harness import OPEN, eventually, stays

SETTING = OPEN.sized(servers=3, agents=1)


@pytest.fixture
def agent(cluster):
    return consul.Consul(host=cluster.agent().host, port=cluster.agent().port("http"))


@pytest.fixture
def servers(cluster):
    return [consul.Consul(host=server.host, port=server.port("http")) for server in cluster.servers]


def test_keys(agent, servers):
    assert agent.kv.put("app/name", "serai") is True
    for server in servers:
        index, row = server.kv.get("app/name")
        assert row["Value"] == b"serai" and int(index) > 0
    assert agent.kv.put("app/name", "other", cas=0) is False
    assert agent.kv.put("app/name", "next", cas=row["ModifyIndex"]) is True
    assert agent.kv.put("app/ç/x", "1")
    assert sorted(servers[0].kv.get("app/", keys=True)[1]) == ["app/name", "app/ç/x"]
    assert len(servers[1].kv.get("app/", recurse=True)[1]) == 2
    assert servers[2].kv.get("nothing")[1] is None


def test_a_blocking_query_wakes_only_for_a_change_of_its_own_key(agent, servers):
    def wait():
        answers.append(servers[2].kv.get("watched/name", index=index, wait="10m"))

    agent.kv.put("watched/name", "asleep")
    index, _ = servers[0].kv.get("watched/name")
    answers = []
    threading.Thread(target=wait, daemon=True).start()
    stays(lambda: not answers, seconds=0.5)
    agent.kv.put("watched/else", "x")
    stays(lambda: not answers, seconds=0.5)
    agent.kv.put("watched/name", "woken")
    ((later, row),) = eventually(lambda: answers, what="the query wakes")
    assert row["Value"] == b"woken" and int(later) > int(index)


def test_sessions_and_locks(agent, servers):
    session = servers[0].session.create(name="lock", ttl=60, behavior="release", lock_delay=0)
    assert agent.kv.put("lock", "a", acquire=session) is True
    other = servers[1].session.create(name="lock", ttl=60, lock_delay=0)
    assert agent.kv.put("lock", "b", acquire=other) is False
    _, row = servers[2].kv.get("lock")
    assert row["Session"] == session and row["LockIndex"] == 1
    assert servers[2].session.renew(session)["ID"] == session
    assert agent.kv.put("lock", "a", release=session) is True
    assert agent.kv.put("lock", "b", acquire=other) is True
    assert servers[0].kv.get("lock")[1]["LockIndex"] == 2
    servers[1].session.destroy(other)
    assert "Session" not in servers[0].kv.get("lock")[1]
    assert len(servers[0].session.list()[1]) == 1


def test_a_registration_at_the_agent_is_seen_everywhere(agent, servers):
    agent.agent.service.register("db", service_id="db-1", port=5432, tags=["primary"], check=consul.Check.ttl("1h"))
    agent.agent.check.ttl_pass("service:db-1")
    eventually(
        lambda: [[row["Service"]["Port"] for row in one.health.service("db", passing=True)[1]] for one in servers],
        lambda ports: ports == [[5432]] * 3,
    )
    assert "db" in servers[1].catalog.services()[1]
    assert servers[0].catalog.service("db", tag="primary")[1][0]["ServiceID"] == "db-1"
    agent.agent.check.ttl_fail("service:db-1")
    eventually(lambda: not servers[2].health.service("db", passing=True)[1])
    agent.agent.service.deregister("db-1")
    eventually(lambda: not servers[2].catalog.service("db")[1])


def test_transactions(servers):
    operations = [{"KV": {"Verb": "set", "Key": "t/1", "Value": "MQ=="}}, {"KV": {"Verb": "get", "Key": "t/1"}}]
    results = servers[0].txn.put(operations)
    assert len(results["Results"]) == 2 and results["Errors"] is None


def test_status(servers):
    eventually(servers[0].status.leader, lambda address: address.endswith(":8300"))
    assert len(servers[1].status.peers()) == 3
