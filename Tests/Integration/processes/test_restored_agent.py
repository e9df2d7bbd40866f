# takes: 20 s
"""A lost cluster is created again, with the same names but new node ids. Then the old cluster's backup is restored.

At first the catalog has the old node under the name of the agent. Soon it must have the new node with all its
registrations, and nothing of the old one.
"""

from harness import OPEN, Cluster, eventually

SETTING = OPEN.sized(servers=1, agents=1)


def places(cluster, service):
    """The ids of the nodes that have a healthy instance."""
    return [row["Node"]["ID"] for row in cluster.servers[0].get(f"/v1/health/service/{service}?passing")]


def register(cluster, *services):
    """Returns the id of the agent. The catalog has each service as soon as the agent has answered."""
    agent = cluster.agent()
    node = agent.get("/v1/agent/self")["Config"]["NodeID"]
    for name in services:
        agent.put("/v1/agent/service/register", {"Name": name, "Port": 80, "Check": {"TTL": "1h", "Status": "passing"}})
        assert places(cluster, name) == [node]
    return node


def test_the_new_agent_replaces_the_one_in_the_backup(folder):
    with Cluster(folder / "old", SETTING) as cluster:
        old = register(cluster, "web", "gone")
        backup = cluster.servers[0].ask("/v1/snapshot")
        assert backup.ok

    with Cluster(folder / "new", SETTING) as cluster:
        cluster.expect("refus")
        server = cluster.servers[0]
        new = register(cluster, "web", "api")
        assert new != old
        assert server.ask("/v1/snapshot", "PUT", backup.body, timeout=30).ok
        eventually(lambda: places(cluster, "web"), lambda found: found == [new])
        eventually(lambda: places(cluster, "api"), lambda found: found == [new])
        eventually(lambda: server.get("/v1/health/service/gone"), lambda rows: rows == [])
