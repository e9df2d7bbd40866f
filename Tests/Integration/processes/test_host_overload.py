# takes: 70 s
"""One greedy caller at a client agent: others go on, and the operator finds it."""

import contextlib
import http.client
import json
import os
import pathlib
import socket
import time
import urllib.parse

import advice
import doctor
import pages
import pytest
from harness import PRODUCTION, eventually, run

SETTING = PRODUCTION.sized(servers=1, agents=1)
PAGE = pages.read("docs/guides/overload.md")
REFUSING = "refusing requests of a caller"
COSTLY = urllib.parse.quote('Output matches "' + "(?:[^#]?){1000}" * 4 + '#"')


@pytest.fixture(scope="module")
def node_config():
    return {"ports": {"http": 8500}}


def send(stack, node, path, token):
    """Sends a request, and reads nothing."""
    line = stack.enter_context(socket.create_connection((node.host, 8500), 60))
    line.sendall(f"GET {path} HTTP/1.1\r\nHost: localhost\r\nX-Consul-Token: {token.secret}\r\n\r\n".encode())
    return line


def gauge(node, name):
    return next(row["Value"] for row in node.get("/v1/agent/metrics")["Gauges"] if row["Name"] == name)


def processor_seconds(node):
    fields = pathlib.Path(f"/proc/{node.pid}/stat").read_text().rsplit(")")[-1].split()
    return sum(map(int, fields[11:13])) / os.sysconf("SC_CLK_TCK")


@pytest.mark.parametrize("role", ["server", "agent"])
def test_a_caller_that_reads_nothing_is_refused_and_named(cluster, role):
    cluster.expect(REFUSING)
    # The server holds a response of this size, also for the client of an agent.
    node = cluster.any_server()
    asked = cluster.agent() if role == "agent" else node
    greedy, quiet = (cluster.token('key_prefix "app/" { policy = "read" }') for _ in range(2))
    for number in range(20):
        node.put(f"/v1/kv/app/{number}", b"x" * 500_000)
    asked.get("/v1/kv/app/0", token=greedy)
    with contextlib.ExitStack() as stack:
        heads = []
        for _ in range(23):
            response = stack.enter_context(http.client.HTTPResponse(send(stack, asked, "/v1/kv/app/?recurse", greedy)))
            response.begin()
            heads.append((response.status, response.headers["Retry-After"]))
        assert heads == [(200, None)] * 20 + [(429, "1")] * 3
        assert gauge(cluster.agent(), "serai.http.response_bytes") < 21 << 20
        assert len(asked.get("/v1/kv/app/?recurse", token=quiet)) == 20
        shown = node.serai(*PAGE.block("serai top").code.split()[1:]).stdout
        assert "unread responses" in next(line for line in shown.splitlines() if greedy.accessor in line)
        assert greedy.secret not in shown
        small = cluster.token(f'agent "{node.name}" {{ policy = "read" }}\noperator = "read"')
        hidden = json.loads(node.serai("top", "-format=json", "-limit=1", token=small).stdout)
        assert [row["Name"] for row in hidden["Tokens"] + hidden["Routes"]] == ["(hidden)", "GET /v1/kv/*"]

        def findings(token=None):
            assert asked.ask("/v1/kv/app/?recurse", token=greedy).status == 429
            found = node.get("/v1/operator/doctor", token=token)["Findings"]
            return json.dumps([finding for finding in found if finding["Code"] == "caller-slowed"])

        eventually(findings, lambda found: greedy.accessor in found, what="the doctor names the caller")
        assert greedy.accessor not in findings(small)
        reader = cluster.token(f'agent "{node.name}" {{ policy = "read" }}\nacl = "read"')
        finding = doctor.finds(node, "caller-slowed", node)
        assert asked.ask("/v1/kv/app/?recurse", token=greedy).status == 429
        assert greedy.accessor in advice.follow(cluster, node, finding, {"operator.token": reader.secret})
    eventually(lambda: gauge(node, "serai.http.response_bytes") == 0, what="the responses are freed")


def test_a_transfer_lasts_as_long_as_its_agent_and_shows_in_top(cluster):
    server, agent = cluster.any_server(), cluster.agent()
    token = cluster.token('key_prefix "slow/" { policy = "read" }')
    for number in range(10):
        server.put(f"/v1/kv/slow/{number}", b"x" * 500_000)

    def row(node):
        return next(one for one in node.get("/v1/agent/top")["Tokens"] if one["Name"] == token.accessor)

    agent.get("/v1/kv/slow/0", token=token)
    with contextlib.ExitStack() as stack:
        slow, _ = (send(stack, agent, "/v1/kv/slow/?recurse", token) for _ in range(2))
        for _ in range(5):
            send(stack, agent, "/v1/kv/slow/none?index=999999", token)
        # This outlasts the lease of a transfer, and the memory of its cost.
        time.sleep(16)
        assert row(server)["Open"] == 5 and row(server)["Memory"] > 13_000_000
        # Bytes in the kernel would hide the progress of a slow client.
        assert max(int(line.split()[2]) for line in run("ss", "-Htn", "sport = :8500").stdout.splitlines()) < 1 << 19
        response = stack.enter_context(http.client.HTTPResponse(slow))
        response.begin()
        assert len(json.load(response)) == 10 and row(agent)["Bytes"] > 100_000
        agent.kill()
        eventually(lambda: gauge(server, "serai.http.response_bytes") == 0, what="the transfer ends", seconds=30)
    agent.start()


def test_costly_filters_hold_up_nobody_and_end_with_their_clients(cluster):
    server, agent = cluster.any_server(), cluster.agent()
    greedy = cluster.token('service "web" { policy = "read" }\nnode_prefix "" { policy = "read" }')
    for number in range(50):
        check = {"CheckID": "c", "Name": "c", "ServiceID": "web", "Output": "all is well. " * 300}
        node = {"Node": f"h{number}", "Address": "192.0.2.1"}
        server.put("/v1/catalog/register", node | {"Service": {"Service": "web"}, "Check": check})
    path, before = f"/v1/health/checks/web?filter={COSTLY}", processor_seconds(server)
    assert "steps" in server.ask(path, token=greedy, timeout=240).text
    one = processor_seconds(server) - before
    with contextlib.ExitStack() as stack:
        for _ in range(100):
            send(stack, agent, path, greedy)
        assert len(agent.get("/v1/health/checks/web")) == 50
    before = processor_seconds(server)
    assert len(agent.get("/v1/health/checks/web", token=greedy)) == 50
    assert processor_seconds(server) - before < 3 + one / 2


@pytest.mark.parametrize("route", ["kv", "txn"])
@pytest.mark.parametrize("change", ["other policy", "own policy grows", "own policy shrinks", "token is deleted"])
def test_queued_writes_are_authorized_again(cluster, change, route):
    """Vault writes over 128 connections. Only 21 of these writes fit into a caller's window."""
    cluster.expect("Permission denied", "ACL not found")
    server, rules = cluster.any_server(), 'key_prefix "vault/" { policy = "write" }\nnode "n" { policy = "write" }'
    token = cluster.token(rules + f"\n# {change} {route}")
    [policy] = server.get("/v1/acl/token/self", token=token)["Policies"]
    own = f"PUT /v1/acl/policy/{policy['ID']}"
    target, body, refusals = {
        "other policy": ("PUT /v1/acl/policy", {"Name": f"unrelated-{route}"}, set()),
        "own policy grows": (own, {"Name": policy["Name"], "Rules": rules + '\noperator = "read"'}, set()),
        "own policy shrinks": (own, {"Name": policy["Name"], "Rules": ""}, {403, 409}),
        "token is deleted": (f"DELETE /v1/acl/token/{token.accessor}", {}, {403}),
    }[change]

    def write(number):
        if route == "kv":
            return f"PUT /v1/kv/vault/{number}", token, b"x" * 100_000
        # The leader checks the permissions for a node.
        key = {"KV": {"Verb": "set", "Key": f"vault/{number}", "Value": "eHh4" * 25_000}}
        node = {"Node": {"Verb": "set", "Node": {"Node": "n", "Address": "192.0.2.1"}}}
        return "PUT /v1/txn", token, json.dumps([key, node]).encode()

    requests = [write(number) for number in range(128)]
    requests.insert(40, (target, cluster.operator, json.dumps(body).encode()))
    with contextlib.ExitStack() as stack:
        lines = [stack.enter_context(socket.create_connection((server.host, 8500), 60)) for _ in requests]
        for line, (start, sender, content) in zip(lines, requests, strict=True):
            head = f"{start} HTTP/1.1\r\nHost: localhost\r\nX-Consul-Token: {sender.secret}\r\n"
            line.sendall(f"{head}Content-Length: {len(content)}\r\n\r\n".encode() + content[:-1])
        time.sleep(0.5)
        for line, (_, _, content) in zip(lines, requests, strict=True):
            line.sendall(content[-1:])
        statuses = []
        for line in lines:
            response = stack.enter_context(http.client.HTTPResponse(line))
            response.begin()
            # Writes that arrive after the deletion may exceed the limit on unknown tokens.
            statuses.append(403 if b"unknown tokens" in response.read() else response.status)
    assert statuses.pop(40) == 200 and set(statuses) <= {200, *refusals}, statuses
    written = server.get("/v1/kv/vault/?recurse") if 200 in statuses else []
    assert len(written) == statuses.count(200)
    if change == "own policy shrinks":
        index = server.get(f"/v1/acl/policy/{policy['ID']}")["ModifyIndex"]
        assert sum(key["ModifyIndex"] > index for key in written) <= 21
    server.delete("/v1/kv/vault/?recurse")


def test_a_caller_without_permission_uses_no_write_rate(cluster):
    cluster.expect("Permission denied")
    server, reader = cluster.any_server(), cluster.token('key "a" { policy = "read" }')
    server.config["limits"] = {"request_limits": {"mode": "enforcing", "write_rate": 0.001}}
    server.reload()
    try:
        attempts = {"/v1/kv/a": b"1", "/v1/txn": [{"KV": {"Verb": "set", "Key": "a"}}], "/v1/catalog/register": b"{"}
        for node in (server, cluster.agent()):
            statuses = [node.ask(path, "PUT", body, token=reader).status for path, body in attempts.items()]
            assert statuses == [403, 409, 400]
        server.put("/v1/kv/a", b"1")
    finally:
        server.config["limits"] = {}
        server.reload()


def test_rates_follow_a_reload_and_spare_session_renewals(cluster):
    cluster.expect(REFUSING)
    server, agent = cluster.any_server(), cluster.agent()
    session = agent.put("/v1/session/create", {"TTL": "60s"})["ID"]

    def statuses(node, limits):
        node.config["limits"] = limits
        node.reload()
        found = [agent.ask("/v1/kv/rated", "PUT", b"1").status for _ in range(3)]
        agent.put(f"/v1/session/renew/{session}")
        return [*found, agent.ask("/v1/txn", "PUT", [{"KV": {"Verb": "get", "Key": "rated"}}]).status]

    assert statuses(server, {"request_limits": {"mode": "enforcing", "write_rate": 0.001}}) == [200, 503, 503, 200]
    assert statuses(server, {"request_limits": {"mode": "enforcing", "read_rate": 0}}) == [200, 200, 200, 429]
    assert statuses(server, {"request_limits": {"mode": "permissive", "write_rate": 0}}) == [200] * 4
    assert "consul_rpc_rate_limit_exceeded" in server.ask("/v1/agent/metrics?format=prometheus").text
    assert statuses(agent, {"rpc_rate": 0.001, "rpc_max_burst": 2}) == [200, 200, 429, 429]
    assert "limits.rpc_rate" in agent.serai("kv", "get", "rated", check=False).stderr
    statuses(agent, {"rpc_rate": 2, "rpc_max_burst": 2})
    assert agent.serai("kv", "import", json.dumps([{"key": f"i/{n}"} for n in range(6)])).stdout.count("Imported") == 6
    assert statuses(agent, {}) == statuses(server, {}) == [200] * 4
