# takes: 110 s
"""What a scheduler needs of nodes that it restarts and replaces: their readiness, and an early end in the catalog."""

from harness import PRODUCTION, Cluster, Setting, eventually

READY = (200, b"ready")


def readiness(node):
    answer = node.ask("/v1/agent/ready", headers={"X-Consul-Token": ""})
    return answer.status, answer.body.strip()


def wait_for(node, wanted):
    eventually(lambda: readiness(node), lambda found: found == wanted)


def test_a_server_is_ready_with_the_state_and_a_leader_and_an_agent_waits_a_minute_for_one(folder):
    with Cluster(folder, PRODUCTION) as cluster:
        for node in cluster.nodes:
            wait_for(node, READY)
        leader, agent = cluster.leader(), cluster.agent()
        late, other = (server for server in cluster.servers if server is not leader)
        late.kill()
        leader.put("/v1/kv/missed", "yes")
        late.start(wait=False)
        wait_for(late, READY)
        assert late.ask("/v1/kv/missed?stale&raw").body == b"yes"

        leader.kill()
        other.kill()
        wait_for(late, (503, b"this server knows no leader"))
        late.kill()
        assert readiness(agent) == READY
        agent.kill()
        agent.start(wait=False)
        wait_for(agent, (503, b"this agent has not reached a server yet"))
        eventually(lambda: readiness(agent) == READY, seconds=75)

        for server in cluster.servers:
            server.start(wait=False)
        for server in cluster.servers:
            wait_for(server, READY)


def test_only_the_agent_that_has_asked_for_it_leaves_the_catalog_early(folder):
    # The server looks for silent agents every 10 s.
    cluster = Cluster(folder, Setting(servers=1, agents=2), {"reconnect_timeout": "80s"})
    cluster.agent(2).config["advertise_reconnect_timeout"] = "2s"
    with cluster:

        def limits():
            rows = cluster.servers[0].get("/v1/catalog/nodes")
            return {row["Node"]: row["Meta"].get("serai-reconnect-timeout") for row in rows}

        eventually(limits, lambda found: found.get("agent-2") == "2s")
        for agent in cluster.agents:
            agent.kill()
        eventually(limits, lambda found: set(found) == {"server-1", "agent-1"}, seconds=60)
        cluster.agent(2).start()
        eventually(limits, lambda found: found.get("agent-2") == "2s")
