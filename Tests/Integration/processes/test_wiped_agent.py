# takes: 20 s
"""An agent loses its disk and starts again with the same name and a token, so it has a new node id.

As long as the old node could be alive, the name belongs to it. Then the new node gets the name. Registrations are
answered as soon as the catalog has them, and nothing of the old node stays there.
"""

import time

from harness import OPEN, eventually

SETTING = OPEN.sized(servers=3, agents=1)


def own_id(agent):
    return agent.get("/v1/agent/self")["Config"]["NodeID"]


def id_in_catalog(server):
    return server.get("/v1/catalog/node/agent-1")["Node"]["ID"]


def register(agent, name):
    agent.put("/v1/agent/service/register", {"Name": name, "Port": 80, "Check": {"TTL": "1h", "Status": "passing"}})


def is_found(server, name):
    return [row["Service"]["ID"] for row in server.get(f"/v1/health/service/{name}?passing")] == [name]


def is_alive(server):
    checks = server.get("/v1/health/node/agent-1")
    return any(check["CheckID"] == "serfHealth" and check["Status"] == "passing" for check in checks)


def test_a_wiped_agent_takes_over_its_name(cluster):
    cluster.expect("refus")
    agent, first = cluster.agent(), cluster.servers[0]
    register(agent, "old")
    register(agent, "both")
    eventually(lambda: all(is_found(server, "old") for server in cluster.servers))
    eventually(lambda: is_alive(first))
    old = id_in_catalog(first)
    assert old and old == own_id(agent)

    killed = time.monotonic()
    agent.wipe()
    agent.start(wait=False)
    new = eventually(lambda: own_id(agent))
    assert new != old
    # The agent is of use at once, though its name is not its own yet.
    assert agent.put("/v1/kv/through", "yes") is True
    assert id_in_catalog(first) == old or time.monotonic() - killed >= 5

    register(agent, "new")
    assert id_in_catalog(first) == new
    register(agent, "both")
    eventually(lambda: all(is_alive(server) for server in cluster.servers))
    assert all(is_found(server, name) for server in cluster.servers for name in ("new", "both"))
    eventually(lambda: all(server.get("/v1/health/service/old") == [] for server in cluster.servers))
    assert {id_in_catalog(server) for server in cluster.servers} == {new}
    assert [row["Node"] for row in first.get("/v1/catalog/nodes")].count("agent-1") == 1
