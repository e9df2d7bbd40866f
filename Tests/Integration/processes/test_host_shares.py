# takes: 40 s
"""Each row of the table of owners in docs/reference/limits.md: a caller fills the resource, and another is served."""

import contextlib
import http.client
import os
import pathlib
import socket
import time

import pytest
from crowds import ask_together
from datacenters import Datacenter, gauge, running, shared_token
from harness import ROOT, SERAI, Token, eventually
from harness.web import Connection

TABLE = (ROOT / "docs/reference/limits.md").read_text().split("## Who is charged")[1].partition("\n## ")[0]
ROWS = [line[2:].partition(" | ")[0] for line in TABLE.splitlines() if line.startswith("| ")][2:]
#: These need smaller limits than a configuration can set. scripts/limits tries them in Swift.
IN_SWIFT = [
    line.removeprefix("shared: ").partition("\t")[0]
    for line in (ROOT / "scripts/limits.tsv").read_text().splitlines()
    if line.startswith("shared: ")
]
GREEDY, OTHER, RECURSOR = "127.0.9.1", "127.0.9.2", ("127.0.9.53", 5353)
TRIALS = {}


def trial(row):
    return lambda function: TRIALS.setdefault(row, function)


@pytest.fixture(scope="module")
def pair(tmp_path_factory):
    folder = tmp_path_factory.mktemp("pair")
    home, far = Datacenter(folder, 1, agents=3), Datacenter(folder, 2)
    home.agents[0].config |= {"recursors": ["{}:{}".format(*RECURSOR)], "dns_config": {"recursor_timeout": "30s"}}
    home.agents[1].program = ["prlimit", "--nofile=256:256", SERAI]
    home.agents[2].program = ["prlimit", "--nofile=1024:1024", SERAI]
    with running(home, far):
        far.join(home)
        yield home, far


def status(stack, node, path, token, source=GREEDY):
    """Reads only the head of the response."""
    line = stack.enter_context(socket.create_connection((node.host, 8500), 60, (source, 0)))
    line.sendall(f"GET {path} HTTP/1.1\r\nHost: localhost\r\nX-Consul-Token: {token.secret}\r\n\r\n".encode())
    response = stack.enter_context(http.client.HTTPResponse(line))
    response.begin()
    return response.status


def question(name):
    labels = b"".join(bytes([len(label)]) + label.encode() for label in name.split("."))
    return bytes([0, 1, 1, 0, 0, 1]) + bytes(6) + labels + bytes([0, 0, 1, 0, 1])


@trial("HTTP connections and their files")
def _(home, _, stack):
    agent, path = home.agents[1], "/v1/catalog/datacenters"
    kept = stack.enter_context(Connection(agent.url, source=OTHER))
    assert kept.ask(path).ok
    for _ in range(10):
        assert [status(stack, agent, path, Token()) for _ in range(30)] == [200] * 30
        time.sleep(0.5)
    assert status(stack, agent, path, Token(), OTHER) == 200
    kept.http.request("GET", path)
    assert stack.enter_context(kept.http.getresponse()).status == 200
    assert GREEDY in agent.logged("closing idle HTTP connections")[0]


@trial("memory for responses")
def _(home, far, stack):
    """Both programs have the same token and address, behind two agents of another datacenter."""
    far.expect("refusing requests of a caller")
    token = shared_token('key_prefix "big/" { policy = "read" }', home, far)
    for number in range(40):
        far.any_server().put(f"/v1/kv/big/{number}", b"x" * 500_000)
    path = "/v1/kv/big/?recurse&dc=dc2"
    assert 429 in (status(stack, home.agents[0], path, token) for _ in range(16))
    assert status(stack, home.agents[1], path, token) == 200
    names = [row["Name"] for row in far.any_server().get("/v1/agent/top")["Nodes"]]
    assert f"datacenter:dc1/{home.agents[0].name}" in names


@trial("CPU time of waits for a future index")
def _(home, _, stack):
    server = home.any_server()
    for first in range(0, 10_000, 100):
        server.put("/v1/txn", [{"KV": {"Verb": "set", "Key": f"many/{first + n}"}} for n in range(100)])

    def used():
        fields = pathlib.Path(f"/proc/{server.pid}/stat").read_text().rsplit(")")[-1].split()
        return sum(map(int, fields[11:13]))

    before = used()
    for _ in range(300):
        line = stack.enter_context(socket.create_connection((home.agents[0].host, 8500), 60))
        line.sendall(b"GET /v1/kv/?recurse&index=999999999 HTTP/1.1\r\nHost: localhost\r\n\r\n")
    eventually(lambda: gauge(server, "serai.http.waiting") >= 300)
    one_round, before = used() - before, used()
    for _ in range(20):
        server.put("/v1/kv/many/0", os.urandom(8))
        time.sleep(0.2)
    assert used() - before < 2 * one_round + 30


@trial("unknown tokens")
def _(home, _, stack):
    home.expect("unknown tokens", "ACL not found")
    agent = home.agents[0]
    assert 429 in (status(stack, agent, "/v1/kv/a", Token(f"wrong-{n}"), "127.0.9.3") for n in range(400))
    assert status(stack, agent, "/v1/kv/a", home.token('key "a" { policy = "read" }'), OTHER) == 404


@trial("followers of the log")
def _(home, _, stack):
    agent, token = home.agents[0], home.token('agent_prefix "" { policy = "read" }')
    assert 429 in (status(stack, agent, "/v1/agent/monitor", token) for _ in range(40))
    assert status(stack, agent, "/v1/agent/monitor", token, OTHER) == 200


@trial("connections and streams of xDS")
def _(home, _, stack):
    home.expect("refusing new")
    agent = home.agents[2]

    def is_served(source):
        line = stack.enter_context(socket.create_connection((agent.host, agent.port("grpc")), 60, (source, 0)))
        with contextlib.suppress(ConnectionError):
            return bool(line.recv(512))
        return False

    assert not all(is_served(GREEDY) for _ in range(1024))
    assert is_served(OTHER) and agent.get("/v1/status/leader")


@trial("DNS connections")
def _(home, _, stack):
    agent, packet = home.agents[0], question("consul.service.consul")

    def is_served(source):
        line = stack.enter_context(socket.create_connection((agent.host, agent.port("dns")), 60, (source, 0)))
        with contextlib.suppress(ConnectionError):
            line.sendall(len(packet).to_bytes(2, "big") + packet)
            return bool(line.recv(512))
        return False

    assert not all(is_served(GREEDY) for _ in range(1024))
    assert is_served(OTHER)


@trial("queries to recursors")
def _(home, _, stack):
    target = home.agents[0].host, home.agents[0].port("dns")
    recursor, greedy, other = (stack.enter_context(socket.socket(type=socket.SOCK_DGRAM)) for _ in range(3))
    for one, address in ((recursor, RECURSOR), (greedy, (GREEDY, 0)), (other, (OTHER, 0))):
        one.bind(address)
        one.settimeout(20)
    for _ in range(256):
        greedy.sendto(question("silent.test"), target)
        recursor.recv(512)
    greedy.sendto(question("silent.test"), target)
    assert greedy.recv(512)[3] & 15 == 2
    other.sendto(question("other.test"), target)
    assert b"other" in recursor.recv(512)


def test_each_row_has_one_trial():
    assert sorted([*TRIALS, *IN_SWIFT]) == sorted(ROWS)


@pytest.mark.parametrize("row", TRIALS)
def test_another_caller_is_served(pair, row):
    with contextlib.ExitStack() as stack:
        TRIALS[row](*pair, stack)


def test_a_shared_response_has_only_the_keys_of_its_reader(pair):
    home = pair[0]
    tokens = {name: home.token(f'key "both/{name}" {{ policy = "read" }}') for name in "ab"}
    for name in tokens:
        home.any_server().put(f"/v1/kv/both/{name}", b"x" * 50_000)
    for node in home.nodes:
        for name in "aabab":
            assert [row["Key"] for row in node.get("/v1/kv/both/?recurse", token=tokens[name])] == [f"both/{name}"]
        assert node.ask("/v1/kv/both/?recurse", token=Token()).status == 404


def test_a_wait_on_the_view_of_another_datacenter_ends_with_its_token(pair):
    home, far = pair
    home.expect("ACL not found")
    server, token = home.any_server(), shared_token('node_prefix "" { policy = "read" }', home, far)

    def delete():
        time.sleep(1)
        server.delete(f"/v1/acl/token/{token.accessor}")

    path = "/v1/catalog/nodes?dc=dc2&stale"
    index = server.ask(path, token=token).headers["X-Consul-Index"]
    assert [outcome[:3] for outcome in ask_together(server, [f"{path}&index={index}"] * 5, token, delete)] == ["403"]
