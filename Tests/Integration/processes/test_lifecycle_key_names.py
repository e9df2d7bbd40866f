# takes: 20 s
# needs: jq, previous
"""The step of docs/guides/upgrading.md for keys with a leading slash, with the released version."""

import pages
from harness import PRODUCTION, SERAI, Cluster, eventually, find_previous
from terminal import Terminal

UPGRADING = pages.read("docs/guides/upgrading.md")


def test_a_path_reaches_its_moved_key_in_both_versions(folder):
    cluster = Cluster(folder / "cluster", PRODUCTION.sized(servers=1, agents=1))
    nodes = [*cluster.servers, *cluster.agents]
    for node in nodes:
        node.program = [find_previous()]
    with cluster, Terminal.at(agent := cluster.agent(), folder / "home") as terminal:
        for key in ("/app/colour", "/app/two%20words", "//odd", "plain"):
            agent.put(f"/v1/kv/{key}?exact", "first")
        terminal.follow(UPGRADING.block("slashed.json"))
        value = "first"
        for program in (SERAI, find_previous()):
            assert agent.ask("/v1/kv//app/colour?raw").text == value
            agent.put("/v1/kv//app/colour", value := f"before {program}")
            for node in nodes:
                node.stop()
                node.program = [program]
                node.start()
            eventually(lambda: agent.ask("/v1/kv/plain").ok)
            assert agent.ask("/v1/kv//app/colour?raw").text == value
            assert agent.get("/v1/kv/?keys") == ["//odd", "app/colour", "app/two words", "plain"]
