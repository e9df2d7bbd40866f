# takes: 95 s
"""Closes an open cluster with the policies of `serai acl dry-run`. No request that they allow may fail."""

import contextlib
import json
import re
import time

import pages
import pytest
from failover import CLOSED, Failover
from harness import OPEN, SERAI, Load, Token, Workload, eventually, free_port, run
from terminal import Terminal

SETTING = OPEN.sized(servers=3, agents=2)
PAGE = pages.read("docs/guides/access.md")
#: Agents report what was used every 10 s. A use gets the time of its report, in whole seconds. A report can be late.
REPORTED = 15
HEALTHY = re.compile(r"^Healthy: +true", re.MULTILINE)


@pytest.fixture(scope="module")
def node_config():
    return {"acl": {"enabled": True, "default_policy": "allow", "token_ttl": "1s"}}


@pytest.fixture
def api(folder):
    """The definition of a service that runs."""
    with Workload(free_port(), lambda _: "api") as workload:
        check = {"tcp": f"127.0.0.1:{workload.port}", "interval": "1s", "timeout": "5s"}
        file = folder / "api.json"
        file.write_text(json.dumps({"service": {"name": "api", "port": workload.port, "checks": [check]}}))
        yield file


def uses_keys(client, node):
    name, value = f"app/{client.source}", next(client.numbers)
    client.ask(node, f"/v1/kv/{name}", "PUT", value)
    assert client.ask(node, f"/v1/kv/{name}?raw").json() == value
    assert name in client.ask(node, "/v1/kv/app/?keys").json()


def holds_lock(client, node):
    """Many keys in one folder, and sessions of a node."""
    session = client.ask(node, "/v1/session/create", "PUT", {"Node": "server-1", "NodeChecks": []}).json()["ID"]
    key = f"/v1/kv/locks/{next(client.numbers)}"
    locked = client.ask(node, f"{key}?acquire={session}", "PUT", "").json()
    client.ask(node, f"/v1/session/destroy/{session}", "PUT")
    client.ask(node, key, "DELETE")
    assert locked is True


def refused(node, since):
    """Who would be refused what."""
    found = {}
    for row in json.loads(node.serai("acl", "dry-run", "-format=json", f"-since={since}").stdout)["Refusals"]:
        who = row["AccessorID"] or f"{row['Way']} {row['Address'] or row['Node']}"
        found.setdefault(who, set()).add(f"{row['Resource']}:{row['Access']} {row['Match']} {row['Name']}".strip())
    return found


def apply(node, plan, *words):
    """Writes the plan and carries it out."""
    node.serai("acl", "dry-run", "-write", plan, *words)
    run(plan / "apply", env={"SERAI": SERAI, **node.environment()})


def wait_for_instances(cluster):
    path = "/v1/health/service/api?passing"
    eventually(lambda: cluster.servers[0].get(path), lambda rows: len(rows) == 2, seconds=60)


def names_everybody(cluster):
    at_server, at_agent = refused(cluster.servers[0], "10m"), refused(cluster.agent(), "10m")
    # The cluster is in use, so the second answer may have more.
    assert all(rights <= at_agent.get(who, set()) for who, rights in at_server.items())
    finding = {"service:read name api", "node:read all"}
    expected = {
        "http 127.0.1.1": {"key:read name app/127.0.1.1", "key:write name app/127.0.1.1", "key:read prefix app/"},
        **{f"{way} {node}": finding for way in ("http", "dns") for node in cluster.nodes},
        **{f"registration {agent}": {"service:write name api"} for agent in cluster.agents},
    }
    for who, rights in expected.items():
        assert rights <= at_server.get(who, set()), who
    of_locks = at_server.get("http 127.0.1.2", set())
    assert "session:write name server-1" in of_locks
    # With more than ten keys, the plan has a rule for their folder. The record may have the folder already.
    keys = [right for right in of_locks if right.startswith("key:write") and "locks/" in right]
    assert len(keys) > 10 or any(right.endswith("locks/") for right in keys)
    return True


def test_a_cluster_in_use_is_closed_without_a_failed_request(cluster, folder, api):
    def planned(name):
        return Token((plan / f"tokens/{name}.token").read_text().strip())

    def finds_service(client, node):
        for query in ("passing", "passing&stale"):
            assert client.ask(node, f"/v1/health/service/api?{query}", token=programs.get(node)).json()

    def client(work, source=""):
        return Failover([*cluster.agents, *cluster.servers] * 2, work, source, (*CLOSED, TimeoutError))

    cluster.expect("could not leave the cluster")
    operator, plan, programs = cluster.agent(), folder / "plan", {}
    # Nobody has a token yet.
    for agent in cluster.agents:
        agent.serai("services", "register", api)
    cluster.operate_with(Token(re.search(r"(?m)^SecretID: +(\S+)$", operator.serai("acl", "bootstrap").stdout)[1]))
    wait_for_instances(cluster)
    keys, locks = client(uses_keys, "127.0.1.1"), client(holds_lock, "127.0.1.2")
    discovery, names = client(finds_service), client(lambda client, node: client.find(node, "api.service.consul"))
    with contextlib.ExitStack() as running:
        clients = {"keys": keys, "locks": locks, "discovery": discovery, "names": names}
        loads = [running.enter_context(Load(ask, name, pause=0.04)) for name, ask in clients.items()]
        # 1. The cluster is open and in use. The plan is made from what happens in this time.
        eventually(lambda: names_everybody(cluster), seconds=120, pause=2)

        # 2. Create the tokens, and hand them out.
        with Terminal.at(operator, folder) as terminal:
            assert "127.0.1.1" in terminal.run(PAGE.block("serai acl dry-run\n").code)
            terminal.follow(PAGE.block("dry-run -write plan").replacing({"less ": "cat "}))
        keys.token, locks.token = planned("client-127-0-1-1"), planned("client-127-0-1-2")
        programs |= {node: planned(f"programs-on-{node}") for node in cluster.nodes}
        for agent in cluster.agents:
            agent.serai("services", "register", f"-token-file={plan}/tokens/services-of-{agent}.token", api)

        # 3. DNS goes on without a token.
        only_dns = {f"dns {node}" for node in cluster.nodes}
        eventually(lambda: set(refused(operator, f"{REPORTED}s")), lambda who: who == only_dns, seconds=90, pause=5)
        apply(operator, folder / "rest", "-anonymous", f"-since={REPORTED}s")
        eventually(lambda: refused(operator, "10s"), lambda found: found == {}, pause=1)

        # 4. Close the cluster, node by node.
        for node in cluster.nodes:
            eventually(lambda: operator.serai("operator", "autopilot", "state").stdout, HEALTHY.search, seconds=60)
            wait_for_instances(cluster)
            node.config["acl"]["default_policy"] = "deny"
            node.stop()
            node.start()
        wait_for_instances(cluster)

        # What nobody has used is refused, without a token and with one of the plan.
        for node in cluster.nodes:
            assert node.ask("/v1/kv/app/127.0.1.1", token=Token()).status == 403
            assert node.ask("/v1/kv/other", token=keys.token).status == 403
            assert node.ask("/v1/agent/self", token=keys.token).status == 403
        # The clients go on until all that the nodes remembered of their tokens has expired.
        time.sleep(1)
        wanted = {load: load.count + 2 * len(cluster.nodes) for load in loads}
        eventually(lambda: all(load.count > count for load, count in wanted.items()), what="each asks all nodes again")
    status = operator.serai("acl", "status").stdout
    assert "accepts it" in status and "refuses it" not in status
