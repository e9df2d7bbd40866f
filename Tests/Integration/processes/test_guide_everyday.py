# takes: 15 s
# needs: jq
# root: each node has a machine of its own
"""The guides to services, keys, prepared queries and filters, at a client agent and with the rights that they name."""

import json
import re
import urllib.parse

import pages
import pytest
from harness import PRODUCTION, Token, Workload, eventually, stays
from harness.machines import Machines
from terminal import Terminal

SERVICES = pages.read("docs/guides/services.md")
KEYS = pages.read("docs/guides/keys.md")
QUERIES = pages.read("docs/guides/prepared-queries.md")
FILTERS = pages.read("docs/guides/filters.md")


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with Machines(tmp_path_factory.mktemp("cluster"), PRODUCTION, {"ports": {"http": 8500}}) as running:
        yield running


@pytest.fixture
def agent(cluster):
    """Afterwards no agent has a service."""
    yield cluster.agent()
    for node in cluster.agents:
        for name in node.get("/v1/agent/services"):
            node.put(f"/v1/agent/service/deregister/{name}")


def rows(section):
    """For each row of the section's tables, the code in each of its cells."""
    lines = [line for line in section.text.splitlines() if line.startswith("| `")]
    return [[re.findall(r"`([^`]+)`", cell) for cell in line.split(" | ")] for line in lines]


def test_an_instance_of_another_node_is_removed(cluster, agent, folder):
    other = cluster.agent(2)
    other.put("/v1/agent/service/register", {"Name": "web", "ID": "web-2"})
    with Terminal.at(agent, folder, cluster.service_token("web")) as terminal:
        terminal.follow(SERVICES.block("-node app-2").replacing({"app-2": other.name}))
    assert not other.get("/v1/agent/services")


def test_a_service_is_registered_maintained_and_removed(cluster, agent, folder):
    def found():
        return agent.dig("web.service.consul")

    with agent.inside():
        web = Workload(9000, lambda _: (200, "fine"))
    with web, Terminal.at(agent, folder, cluster.service_token("web")) as terminal:
        (folder / "web.hcl").write_text(SERVICES.files["web.hcl"])
        terminal.follow(SERVICES.block("services register").replacing({"10.0.0.11": agent.host}))
        terminal.follow(SERVICES.block("-enable -service"))
        agent.kill()
        agent.start()
        assert "_service_maintenance:web-1" in agent.get("/v1/agent/checks")
        assert agent.get("/v1/health/service/web")
        assert not agent.get("/v1/health/service/web?passing")
        terminal.follow(SERVICES.block("-disable -service"))
        eventually(found)

        owner = cluster.token(SERVICES.block("policy =").replacing({"app-1": agent.name}).code)
        with Terminal.at(agent, folder / "owner", owner) as other:
            enable, disable = SERVICES.block("new kernel").steps
            other.show(enable)
            eventually(lambda: not found())
            other.show(disable)
            eventually(found)

        terminal.follow(SERVICES.block("services deregister -id"))
        assert not agent.get("/v1/health/service/web")


@pytest.fixture
def shop(cluster, folder):
    """A terminal at each client agent, with the rights of the guide to keys."""

    def terminal(node):
        token = cluster.token(KEYS.block("key_prefix").replacing({"app-1": node.name}).code)
        return Terminal.at(node, folder / node.name, token)

    with terminal(cluster.agent(1)) as first, terminal(cluster.agent(2)) as second:
        yield first, second


def test_keys_are_written_and_compared(shop, agent):
    terminal = shop[0]
    terminal.follow(KEYS.block("kv get -recurse"))
    terminal.follow(KEYS.block("-modify-index"))
    terminal.run(f"{KEYS.span('serai kv export')} >saved; serai kv delete shop/colour")
    terminal.run(f"{KEYS.span('serai kv import')} @saved")
    assert agent.ask("/v1/kv/shop/colour?raw").text == "green"


def test_a_transaction_writes_all_or_nothing(shop, agent):
    command = KEYS.block("/v1/txn").code
    assert len(json.loads(shop[0].run(command))["Results"]) == 2
    assert agent.serai("kv", "get", "-recurse", "shop/db/").stdout.split() == ["shop/db/host:db-1", "shop/db/port:5432"]
    agent.delete("/v1/kv/shop/db/port")
    assert [error["OpIndex"] for error in json.loads(shop[0].run(command))["Errors"]] == [0]
    assert agent.ask("/v1/kv/shop/db/port").status == 404


def test_one_worker_runs_at_a_time(shop):
    for terminal in shop:
        worker = terminal.folder / "worker"
        worker.write_text("#!/bin/sh\ntouch runs\nuntil [ -e stop ]; do sleep 0.1; done\n")
        worker.chmod(0o755)
    first, second = (terminal.folder for terminal in shop)
    shop[0].start(KEYS.block("serai lock").code)
    eventually((first / "runs").exists)
    shop[1].start(KEYS.block("serai lock").code)
    stays(lambda: not (second / "runs").exists(), seconds=1)
    (first / "stop").touch()
    eventually((second / "runs").exists)
    (second / "stop").touch()
    shop[1].run("wait")


def test_a_leader_is_elected_by_hand(shop, agent):
    first, second = shop
    create, acquire = KEYS.block("session create").steps
    first.follow(KEYS.block("session create"))
    second.show(create)
    assert "already held" in second.run(f"{acquire.command} 2>&1 || true")
    first.run(KEYS.span("serai session renew"))
    first.run(KEYS.span("serai kv put -release"))
    second.show(acquire)

    session = second.run("echo $session").strip()
    guarded = [{"KV": {"Verb": "check-session", "Key": "shop/leader", "Session": session}}]
    assert agent.ask("/v1/txn", "PUT", guarded).ok
    (info,) = agent.get(f"/v1/session/info/{session}")
    assert (info["LockDelay"], info["NodeChecks"]) == (15 * 10**9, ["serfHealth"])
    agent.put(f"/v1/session/destroy/{session}")
    assert agent.ask("/v1/txn", "PUT", guarded).status == 409
    (key,) = agent.get("/v1/kv/shop/leader")
    assert key["Value"]
    assert not key.get("Session")


def test_queries_are_created_changed_and_made_from_a_template(cluster, agent, folder):
    for node, tag in zip(cluster.agents, ("primary", "replica"), strict=True):
        node.put("/v1/agent/service/register", {"Name": "postgres", "Port": 5432, "Tags": [tag]})
    primary, replica = {"10.0.0.11": agent.host}, {"10.0.0.12": cluster.agent(2).host}
    reader = cluster.token('service "postgres" { policy = "read" }\nnode_prefix "" { policy = "read" }')
    with Terminal.at(agent, folder, cluster.token(QUERIES.block("query_prefix").code)) as terminal:
        terminal.follow(QUERIES.block("api() {"))
        terminal.follow(QUERIES.block("id=$(api").replacing(primary))
        path = QUERIES.span("GET /v1/query/db").removeprefix("GET ")
        assert [row["Node"]["Node"] for row in agent.get(path, token=reader)["Nodes"]] == [agent.name]
        assert not agent.get(path, token=Token())["Nodes"]
        terminal.follow(QUERIES.block("-X DELETE").replacing(replica))
        assert agent.ask(path).status == 404
        terminal.follow(QUERIES.block("name_prefix_match"))
        terminal.follow(QUERIES.block("/explain").replacing(replica))


@pytest.fixture
def reader(cluster, agent):
    """The token of the guide to filters. Three instances of `web` are registered."""
    for instance in (
        {"ID": "web-1", "Port": 9001, "Check": {"TTL": "1h"}},
        {"ID": "web-2", "Port": 9002, "Tags": ["stable"], "Meta": {"version": "2"}},
        {"ID": "web-3", "Port": 9003, "Tags": ["canary"], "Meta": {"version": "2", "build-id": "a7"}},
    ):
        agent.put("/v1/agent/service/register", {"Name": "web", **instance})
    return cluster.token(FILTERS.block("node_prefix").code)


def test_each_expression_selects_its_rows(agent, reader, folder):
    with Terminal.at(agent, folder, reader) as terminal:

        def numbers(expression):
            return "".join(row["Service"]["ID"][-1] for row in json.loads(terminal.run(f"web '{expression}'")))

        terminal.follow(FILTERS.block("--data-urlencode"))
        found = [numbers(row[0][0]) for row in rows(FILTERS["Expressions"])]
        assert found == ["1", "3", "3", "23", "3", "1", "12", "1", "23"]
        assert numbers('Checks.Status != "critical"') == "123"


def test_each_list_has_its_selectors(agent, reader):
    def ask(path, selector):
        query = urllib.parse.urlencode({"filter": f"x in {selector}"})
        return agent.ask(f"{path.replace('NODE', agent.name)}?{query}", token=reader)

    lists = rows(FILTERS["Selectors"])
    assert lists
    for paths, selectors in lists:
        for path in paths:
            assert [selector for selector in selectors if not ask(path, selector).ok] == [], path
            refusal = ask(path, "Colour")
            assert not refusal.ok, path
            assert "Colour" in refusal.text, path
