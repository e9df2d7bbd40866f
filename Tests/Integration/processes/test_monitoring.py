# takes: 75 s
# needs: envoy, jq, prometheus
"""A real Prometheus, set up as docs/guides/monitoring.md says, has data for each panel and each alert."""

import contextlib
import json
import math
import os
import re
import shutil
import tomllib

import pages
import pytest
from harness import ROOT, Load, Mesh, Token, eventually, free_port, run
from harness.monitors import MONITORING, Prometheus, find_prometheus, hastened
from terminal import Terminal

PAGE = pages.read("docs/guides/monitoring.md")
ALERTS = re.findall(r"- alert: (\w+)", (MONITORING / "alerts.yml").read_text())
PANELS = {
    f"{path.stem}: {panel['title']}": [target["expr"] for target in panel["targets"]]
    for path in sorted(MONITORING.glob("dashboard-*.json"))
    for panel in json.loads(path.read_text())["panels"]
    if panel["type"] != "row"
}
METRIC = re.compile(r"(?<![\w\"])(?:serai|consul|envoy|process)_\w+")
#: These have the form of metrics.
LABELS = {"consul_source_service", "consul_destination_service", "consul_destination_service_subset"}
#: This alert and its metric need a Vault. ../platform/test_vault_ca.py reads the metric.
NEEDS_VAULT = {"SeraiVaultUnavailable", "serai_mesh_vault_up"}
#: This exists only during a fault. test_mesh_arrival.py reads it.
NEEDS_FAULT = {"serai_mesh_proxy_outdated"}
#: The last test of this file fires this alert, and so needs its metric.
NEEDS_FAILING_CALLS = {"SeraiMeshPairFailing", "serai_mesh_failing"}
#: These need a second cluster. test_doctor_datacenters.py reads the metrics.
NEEDS_LINK = {
    "SeraiDatacenterLinkDown",
    "serai_datacenter_up",
    "SeraiDatacenterCopyStale",
    "serai_datacenter_copy_current",
    "SeraiPeeringDown",
    "serai_peering_healthy",
}


@contextlib.contextmanager
def terminal_with_promtool(node, folder):
    with Terminal.at(node, folder) as terminal:
        terminal.run(f"PATH=$PATH{os.pathsep}{find_prometheus().parent}")
        yield terminal


def with_metrics():
    """The two settings of the page, with a free port."""
    port = str(free_port())
    found = dict(re.findall(r'(envoy_\w+) = "(.*)"', PAGE.block("envoy_metrics_port =").replacing({"9102": port}).code))
    return {"Meta": {"envoy_metrics_port": found.pop("envoy_metrics_port")}, "proxy": {"Config": found}}


@pytest.fixture(scope="module")
def web(cluster, envoy):
    with Mesh(cluster, envoy) as mesh:
        mesh.use_http()
        mesh.allow("web", "api")
        mesh.service(
            "api", cluster.agent(2), respond=lambda call: (500 if call.path == "/bad" else 200, ""), **with_metrics()
        )
        caller = mesh.service("web", cluster.agent(1), upstreams=["api"], **with_metrics())
        caller.reaches("api")
        yield caller


@pytest.fixture(scope="module")
def prometheus(cluster, web, tmp_path_factory):
    folder = tmp_path_factory.mktemp("prometheus")
    for server in cluster.servers:
        server.config["snapshot_agent"] = {"local_storage": {"path": str(folder / "backups")}}
        server.reload()
    outside = {"Node": "outside", "Address": "127.0.0.99", "Service": {"Service": "outside"}}
    cluster.any_server().put("/v1/catalog/register", {**outside, "NodeMeta": {"external-node": "true"}})
    with terminal_with_promtool(cluster.agent(), folder) as terminal:
        terminal.run(PAGE.block("acl policy create").replacing({"/usr/share/serai/monitoring": MONITORING}).code)
    running = Prometheus(folder, cluster.agent())
    cluster.processes.append(running.process)
    writer = cluster.agent()
    with Load(lambda: web.call("api"), pause=0.3), Load(lambda: writer.ask("/v1/kv/a", "PUT", 1), pause=0.5):
        yield running
    running.process.kill()
    cluster.processes.remove(running.process)


def test_the_alerts_pass_their_tests(cluster, folder):
    shutil.copytree(MONITORING, folder, dirs_exist_ok=True)
    with terminal_with_promtool(cluster.agent(), folder) as terminal:
        assert "SUCCESS" in terminal.run(PAGE.block("promtool test").code)


@pytest.mark.parametrize("alert", ALERTS)
def test_an_alert_has_two_tests_a_drill_and_a_row_in_the_guide(alert):
    tests = (MONITORING / "alerts_test.yml").read_text()
    assert re.search(rf"alertname: {alert}, eval_time: \w+, exp_alerts: \[\]", tests)
    assert re.search(rf"alertname: {alert}\n.*\n.*exp_alerts:\n.*exp_labels", tests)
    drills = tomllib.loads((ROOT / "chaos/scenarios/alerts.toml").read_text())["drill"]
    assert alert in NEEDS_VAULT.union(NEEDS_LINK, NEEDS_FAILING_CALLS, *(drill["alerts"] for drill in drills))
    assert f"| `{alert}` |" in PAGE.text


def test_prometheus_finds_all_nodes_and_envoys(cluster, prometheus):
    nodes = {node.name: "up" for node in cluster.nodes}
    eventually(lambda: prometheus.targets("serai"), lambda found: found == nodes)
    envoys = {"agent-1/web": "up", "agent-2/api": "up"}
    eventually(lambda: prometheus.targets("serai-envoy"), lambda found: found == envoys)


def test_the_token_needs_each_of_its_rules(cluster, prometheus):
    def sees_all(token: Token):
        agent = cluster.agent()
        rows = agent.ask("/v1/health/service/api", token=token)
        return agent.ask("/v1/agent/metrics", token=token).ok and rows.ok and len(rows.json()) == 1

    cluster.expect("lacks permission")
    rules = re.findall(r"(?m)^\w+_prefix .*", (MONITORING / "policy.hcl").read_text())
    whole = cluster.token("\n".join(rules))
    eventually(lambda: sees_all(whole))
    for rule in rules:
        assert not sees_all(cluster.token("\n".join(set(rules) - {rule}))), rule


@pytest.mark.parametrize("panel", PANELS)
def test_each_query_of_a_panel_returns_numbers(prometheus, panel):
    for query in PANELS[panel]:
        eventually(
            lambda query=query: [value for _, value in prometheus.query(hastened(query))],
            lambda values: any(map(math.isfinite, values)),
            what=query,
            pause=0.5,
        )


def test_each_metric_of_the_alerts_and_panels_exists(prometheus):
    queries = [rule["query"] for rule in prometheus.rules()] + [query for one in PANELS.values() for query in one]
    used = {name for query in queries for name in METRIC.findall(query)} - LABELS - NEEDS_VAULT - NEEDS_LINK
    used -= NEEDS_FAULT | NEEDS_FAILING_CALLS
    used |= {"consul_mesh_active_root_ca_expiry", "consul_mesh_active_signing_ca_expiry"}
    assert len(used) > 50
    eventually(lambda: used - set(prometheus.ask("label/__name__/values")), lambda missing: not missing)


def test_each_alert_can_be_evaluated_and_says_what_to_do(prometheus):
    rules = eventually(prometheus.rules, lambda found: all(rule["health"] == "ok" for rule in found))
    assert [rule["name"] for rule in sorted(rules, key=lambda rule: ALERTS.index(rule["name"]))] == ALERTS
    for rule in rules:
        assert rule["annotations"].keys() == {"summary", "action"}
        assert f"| `{rule['name']}` | {rule['labels']['severity']} |" in PAGE.text


def test_the_metrics_of_a_healthy_cluster_have_true_values(cluster, prometheus):
    def values(query):
        return {labels.get("server") or labels["instance"]: value for labels, value in prometheus.query(query)}

    def expect(query, wanted):
        eventually(lambda: values(query), lambda found: found == wanted, what=query)

    expect("serai_autopilot_server_healthy", {server.name: 1 for server in cluster.servers})
    expect("serai_client_connected", {agent.name: 1 for agent in cluster.agents})
    expect("serai_mesh_proxies > 0", {agent.name: 1 for agent in cluster.agents})
    expect("serai_disk_size_bytes", {node.name: shutil.disk_usage(node.data).total for node in cluster.nodes})
    expect("abs(serai_clock_seconds - time()) < bool 30", {node.name: 1 for node in cluster.nodes})


def test_the_metrics_have_the_format_that_prometheus_demands(cluster, prometheus):
    for node in (cluster.leader(), cluster.agent()):
        text = node.ask("/v1/agent/metrics?format=prometheus").text
        done = run(find_prometheus().with_name("promtool"), "check", "metrics", stdin=text, check=False)
        # 3 stands for remarks on the style, such as Consul's names in camel case.
        assert done.returncode in (0, 3), done.stderr


def test_calls_that_keep_failing_fire_their_alert(prometheus, web):
    def firing():
        return [labels for labels in prometheus.firing() if labels["alertname"] == "SeraiMeshPairFailing"]

    assert not firing()
    (alert,) = eventually(lambda: web.call("api", "/bad").status == 500 and firing(), seconds=60, pause=0.2)
    assert (alert["source"], alert["destination"], alert["cause"]) == ("web", "api", "error")
