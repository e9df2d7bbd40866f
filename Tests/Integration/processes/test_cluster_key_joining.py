# takes: 60 s
"""Nodes that join or return while the cluster's key is replaced."""

from harness import Cluster, Node, eventually
from keys import has_only_the_newest_key, key_status, rotate_in_background

# Each request checks the certificate that the node has now.
Node.keeps_connections = False

TOLD = "the cluster's key was replaced without this node"


def ends_well(command):
    eventually(lambda: not command.is_running, what="the command ends", seconds=120)
    assert command.child.returncode == 0, command.output


def test_nodes_that_come_in_the_middle_need_nothing(folder):
    with Cluster(folder) as cluster:
        first, (present, agent) = cluster.leader(), cluster.agents
        agent.kill()
        command = rotate_in_background(cluster, present)
        eventually(lambda: key_status(first)["Step"] == "issuing")
        # Both have join tokens of the old key.
        new_server, new_agent = cluster.add("server"), cluster.add("agent")
        del new_server.config["bootstrap_expect"]
        new_server.start()
        new_agent.start()
        eventually(lambda: new_server.logged("step=issuing"))
        eventually(lambda: f"Waiting for the agent {agent}, which is off" in command.output)

        # It has the new key, and goes off before the servers use it.
        new_server.kill()
        agent.start(wait=False)
        # A new leader must be told again.
        order = {"Number": 2, "Without": [new_server.name]}
        eventually(lambda: first.put("/v1/operator/cluster-key", order)["Step"] == "none", seconds=120, pause=1)
        ends_well(command)
        new_server.start()
        eventually(lambda: has_only_the_newest_key(cluster, 2))
        assert not any(node.logged(TOLD) for node in cluster.nodes)
