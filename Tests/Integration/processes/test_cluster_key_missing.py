# takes: 60 s
"""Nodes that are left behind when the cluster's key is replaced."""

import pages
from harness import Cluster, Node, eventually
from keys import has_only_the_newest_key, new_join_token
from terminal import Terminal

# Each request checks the certificate that the node has now.
Node.keeps_connections = False

PAGE = pages.read("docs/guides/cluster-key.md")
TOLD = "the cluster's key was replaced without this node"
REFUSALS = TOLD, "can't join with the cluster's new key yet"


def test_nodes_that_were_off_are_named_told_what_to_do_and_come_back(folder):
    with Cluster(folder) as cluster:
        cluster.expect(*REFUSALS)
        (first, _, server), (present, agent) = cluster.servers, cluster.agents
        agent.put("/v1/agent/service/register", {"Name": "web", "Port": 80}, token=cluster.service_token("web"))
        agent.config["join_token_file"] = str(agent.folder / "join.token")
        (agent.folder / "join.token").write_text((folder / "keys/agent.token").read_text())
        ids = [node.get("/v1/agent/self")["Config"]["NodeID"] for node in (server, agent)]
        server.kill()
        agent.kill()
        cluster.leader()

        waited = present.serai("cluster", "rotate-key", "-timeout=1s", check=False)
        assert waited.returncode == 2 and server.name in waited.stderr and "-force" in waited.stderr
        with Terminal.at(present, folder / "terminal") as terminal:
            said = terminal.run(PAGE.block("rotate-key -force").code)
        assert f"Waiting for the server {server}" in said and f"Waiting for the agent {agent}" in said
        assert f"Left behind: {agent}, {server}" in said

        for node in (server, agent):
            node.start(wait=False)
        for node, role in ((server, "server"), (agent, "agent")):
            lines = eventually(lambda node=node: node.logged(TOLD))
            assert f"serai cluster token -role {role} -key DATA/cluster.key" in lines[0]
        eventually(lambda: agent.logged("the join token was made with a key that was replaced"))

        new_join_token(first, "agent", agent)
        server.kill()
        new_join_token(first, "server", server)
        server.start()
        eventually(lambda: first.get("/v1/health/service/web?passing"), what="the agent is back with its service")
        cluster.wait_until_healthy()
        eventually(lambda: has_only_the_newest_key(cluster, 2))
        assert ids == [node.get("/v1/agent/self")["Config"]["NodeID"] for node in (server, agent)]
