# takes: 25 s
# needs: envoy
# root: each node has a machine of its own
"""The steps of docs/guides/mesh/mesh.md connect two services. They come from the page's text."""

import contextlib
import pathlib

import pages
from harness import OPEN, Workload, eventually, request
from harness.machines import Machines
from terminal import Terminal

CONNECT = pages.read("docs/guides/mesh/mesh.md")["Connect two services"]
INTENTIONS = pages.read("docs/guides/mesh/intentions.md")


def test_web_reaches_api_while_an_intention_allows_it(folder, envoy):
    def call():
        with cluster.agent(2).inside():
            return request(CONNECT.span("http://"), timeout=5)

    with Machines(folder, OPEN.sized(servers=1, agents=2)) as cluster, contextlib.ExitStack() as running:
        with cluster.agent(1).inside():
            running.enter_context(Workload(8080, lambda _: "api"))
        for node, name, service in zip(cluster.agents, ("api", "web"), CONNECT.codes("hcl"), strict=True):
            with node.inside():
                terminal = running.enter_context(Terminal(folder / name))
            (terminal.folder / "service.hcl").write_text(service)
            terminal.run(f"PATH=$PATH:{pathlib.Path(envoy).parent}; serai services register service.hcl")
            terminal.run(CONNECT.span(f"serai connect envoy -sidecar-for {name}") + " &")
        terminal.run(CONNECT.span("serai intention create"))
        eventually(call, lambda answer: answer.text == "api", seconds=60, pause=0.5)

        *allowing, delete = INTENTIONS.block("serai intention delete").code.splitlines()
        terminal.run(delete)
        eventually(call, lambda answer: not answer.ok, pause=0.5)
        assert terminal.run("\n".join(allowing)).count("Allowed") == 2
        eventually(call, lambda answer: answer.text == "api", pause=0.5)
