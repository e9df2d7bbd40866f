# takes: 30 s
# needs: envoy 1.36.4
"""Sidecars at client agents and at servers count who calls whom. Every node knows the sums, also after a restart."""

import json
import re

import pages
import pytest
from harness import Mesh, eventually
from terminal import Terminal

ENVOY_VERSION = "1.36.4"
PAGE = pages.read("docs/guides/mesh/intentions.md")
GOOD, BAD = 40, 5
#: Requests and failures. The counts have names in lower case.
COUNTS = {("web", "api"): (GOOD + BAD, BAD), ("cron", "api"): (1, 0)}
#: A service identity can't have a capital letter.
RULES_OF_CRON = """
service "Cron" { policy = "write" }
service "Cron-sidecar-proxy" { policy = "write" }
service_prefix "" { policy = "read" }
node_prefix "" { policy = "read" }
"""


def traffic(node):
    answer = node.get("/v1/internal/traffic?since=10m")
    assert not answer["MissingServers"]
    return {(pair["Source"], pair["Destination"]): pair for pair in answer["Pairs"]}


def counts(node):
    return {names: (pair.get("Requests", 0), pair.get("Failures", 0)) for names, pair in traffic(node).items()}


@pytest.fixture(scope="module", autouse=True)
def calls(cluster, envoy):
    with Mesh(cluster, envoy) as mesh:
        mesh.use_http()
        mesh.allow("web", "api")
        mesh.allow("Cron", "api")
        api = mesh.service("api", cluster.agent(2), respond=lambda call: (500 if call.path == "/bad" else 200, "api"))
        caller = {"upstreams": ["api"], "proxy": {"Config": {"envoy_stats_flush_interval": "1s"}}}
        web = mesh.service("web", cluster.agent(1), **caller)
        cron = mesh.service("Cron", cluster.servers[0], token=cluster.token(RULES_OF_CRON), **caller)
        # No call tries whether the mesh is ready, because it would be counted.
        for instance in (api, web, cron):
            instance.envoy.wait()
        endpoint = f"{api.node.host}:{api.sidecar_port}::health_flags::healthy"
        eventually(lambda: all(endpoint in one.envoy.admin("/clusters").text for one in (web, cron)))

        assert cron.call("api").ok
        assert [web.call("api").status for _ in range(GOOD)] == [200] * GOOD
        assert [web.call("api", "/bad").status for _ in range(BAD)] == [500] * BAD
        eventually(lambda: counts(web.node), lambda found: found == COUNTS, what="all calls are counted", pause=0.5)
        yield


def test_every_node_knows_the_same_calls(cluster):
    for node in cluster.nodes:
        # A late report of a sidecar may arrive between the two questions.
        eventually(lambda node=node: (traffic(node), traffic(cluster.agent())), lambda both: both[0] == both[1])


def test_the_topology_shows_the_calls(cluster):
    callers = cluster.agent().get("/v1/internal/ui/service-topology/api?traffic")["Downstreams"]
    failures = {caller["Name"]: caller.get("Traffic", {}).get("Failures") for caller in callers}
    assert failures["web"] == BAD
    assert "Cron" in failures


def test_a_plan_names_the_calls_that_an_intention_would_change(cluster):
    plan = json.loads(cluster.agent().serai("intention", "plan", "-deny", "-format=json", "web", "api").stdout)
    assert [(row["Source"], row["Now"], row["Then"]) for row in plan] == [("web", "allowed", "denied")]
    assert "No call" in cluster.agent().serai("intention", "plan", "web", "api").stdout


def test_a_plan_looks_as_the_guide_shows_but_for_the_counts(cluster, folder):
    (example,) = PAGE.block("$ serai intention plan").steps
    with Terminal.at(cluster.agent(), folder) as terminal:
        found, shown = (re.sub(r"\d+", "N", text).split() for text in (terminal.run(example.command), example.output))
    assert found == shown


def test_the_counts_survive_a_restart_of_every_server(cluster):
    for server in cluster.servers:
        server.stop()
        cluster.start()
        eventually(lambda: counts(cluster.agent()), lambda found: found == COUNTS, what=f"{server} has its counts")
