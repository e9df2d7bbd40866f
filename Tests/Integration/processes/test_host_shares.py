# takes: 70 s
"""Each row of the table of owners in docs/reference/limits.md: a caller fills the resource, and another is served."""

import contextlib
import http.client
import os
import pathlib
import signal
import socket
import time

import pytest
from crowds import ask_together
from datacenters import LINK_WARNINGS, Datacenter, gauge, running, shared_token
from harness import ROOT, SERAI, Token, eventually, tls_context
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
    home, far = Datacenter(folder, 1, agents=4), Datacenter(folder, 2)
    home.agents[0].config |= {"recursors": ["{}:{}".format(*RECURSOR)], "dns_config": {"recursor_timeout": "30s"}}
    home.agents[1].program = ["prlimit", "--nofile=256:256", SERAI]
    home.agents[2].program = ["prlimit", "--nofile=1024:1024", SERAI]
    home.agents[3].program = home.agents[1].program
    home.agents[3].config["ports"]["https"] = 8501
    with running(home, far):
        far.join(home)
        yield home, far


def request(path, token):
    return f"GET {path} HTTP/1.1\r\nHost: localhost\r\nX-Consul-Token: {token.secret}\r\n\r\n".encode()


def status(stack, node, path, token, source=GREEDY):
    """Reads only the head of the response."""
    line = stack.enter_context(socket.create_connection((node.host, 8500), 60, (source, 0)))
    line.sendall(request(path, token))
    response = stack.enter_context(http.client.HTTPResponse(line))
    response.begin()
    return response.status


def question(name):
    labels = b"".join(bytes([len(label)]) + label.encode() for label in name.split("."))
    return bytes([0, 1, 1, 0, 0, 1]) + bytes(6) + labels + bytes([0, 0, 1, 0, 1])


@contextlib.contextmanager
def paused(cluster):
    cluster.servers[0].send(signal.SIGSTOP)
    try:
        yield
    finally:
        cluster.servers[0].send(signal.SIGCONT)
        for node in cluster.nodes:
            eventually(lambda node=node: node.ask("/v1/kv/absent").status == 404)


class Secure:
    """A connection over TLS, with HTTP/1.1 or HTTP/2."""

    def __init__(self, stack, node, protocol, source):
        context = tls_context(node.ca_file.read_text())
        context.set_alpn_protocols([protocol])
        plain = socket.create_connection((node.host, 8501), 60, (source, 0))
        self.line = stack.enter_context(context.wrap_socket(plain, server_hostname=node.host))
        self.file, self.stream = stack.enter_context(self.line.makefile("rb")), -1
        assert self.line.selected_alpn_protocol() == protocol
        if protocol == "h2":
            self.line.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + bytes([0, 0, 0, 4, 0, 0, 0, 0, 0]))

    def send(self, path, token):
        if self.line.selected_alpn_protocol() == "h2":
            self.stream += 2
            fields = {":method": "GET", ":scheme": "https", ":authority": "localhost", ":path": path}
            fields["x-consul-token"] = token.secret
            texts = [(name.encode(), value.encode()) for name, value in fields.items()]
            block = b"".join(bytes([0, len(name), *name, len(value), *value]) for name, value in texts)
            self.line.sendall(len(block).to_bytes(3, "big") + bytes([1, 5]) + self.stream.to_bytes(4, "big") + block)
        else:
            self.line.sendall(request(path, token))
        return self

    def body(self):
        if self.line.selected_alpn_protocol() != "h2":
            assert self.file.readline()
            return self.file.read(int(http.client.parse_headers(self.file)["Content-Length"]))
        body = b""
        while head := self.file.read(9):
            payload = self.file.read(int.from_bytes(head[:3], "big"))
            body += payload if head[3] == 0 else b""
            if head[3] in (0, 1) and head[4] & 1:
                return body
        raise AssertionError("the connection has ended")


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


@trial("DNS queries over UDP")
def _(home, _, stack):
    """The queries wait for a server. The recursor shows which further ones the agent takes."""
    target = home.agents[0].host, home.agents[0].port("dns")
    recursor, greedy, other = (stack.enter_context(socket.socket(type=socket.SOCK_DGRAM)) for _ in range(3))
    for one, address in ((recursor, RECURSOR), (greedy, ("127.0.9.4", 0)), (other, (OTHER, 0))):
        one.bind(address)
        one.settimeout(20)
    with paused(home):
        for number in range(2100):
            greedy.sendto(question(f"absent-{number % 10}.service.consul"), target)
            if number % 50 == 49:
                other.sendto(question("other.test"), target)
                assert b"other" in recursor.recv(512)
    rows = home.agents[0].get("/v1/agent/top")["Nodes"]
    assert [row["Name"] for row in rows if row["Refused"] and row["Name"] in ("127.0.9.4", OTHER)] == ["127.0.9.4"]


@trial("connections to the server port that are not identified")
def _(home, _, stack):
    home.expect("too many connections", "handshake", "refused")
    server = home.any_server()

    def is_served(source):
        """The server waits for a handshake, or closes the connection at once."""
        line = stack.enter_context(socket.create_connection((server.host, server.port("server")), 0.5, (source, 0)))
        try:
            return bool(line.recv(1))
        except TimeoutError:
            return True
        except ConnectionError:
            return False

    def fill():
        for _ in range(700):
            stack.enter_context(socket.create_connection((server.host, server.port("server")), 60, (GREEDY, 0)))
        return not is_served(GREEDY)

    assert any(fill() for _ in range(10))
    assert is_served(OTHER)


@trial("look-ups of new tokens at the primary datacenter")
def _(home, far, stack):
    """While the primary is silent, each look-up waits for 2 s. Then the last copy decides."""
    for cluster in (home, far):
        cluster.expect("unknown tokens", "ACL not found", LINK_WARNINGS)
    server = far.any_server()
    address = server.host, 8500
    lines = [stack.enter_context(socket.create_connection(address, 60, ("127.0.9.5", 0))) for _ in range(1200)]
    with paused(home):
        for number, line in enumerate(lines):
            line.sendall(request("/v1/kv/a", Token(f"new-{number}")))
        time.sleep(0.5)
        assert status(stack, server, "/v1/kv/a", Token("new"), OTHER) == 403
    far.sees(home, "active")


@trial("the configured rates")
def _(home, _, stack):
    home.expect("refusing requests of a caller")
    server, agent, token = home.any_server(), home.agents[0], home.token('key "a" { policy = "read" }')
    for node, limits in (
        (server, {"request_limits": {"mode": "enforcing", "read_rate": 0.4}}),
        (agent, {"rpc_rate": 0.4, "rpc_max_burst": 4}),
    ):
        assert [status(stack, agent, "/v1/kv/a", token, source) for source in (GREEDY, OTHER)] == [404, 404]
        node.config["limits"] = limits
        node.reload()
        try:
            statuses = [status(stack, agent, "/v1/kv/a", token) for _ in range(20)]
            assert statuses[:4] == [404] * 4 and statuses.count(429) >= 10
            assert [status(stack, agent, "/v1/kv/a", token, OTHER) for _ in range(2)] == [404, 404]
        finally:
            node.config["limits"] = {}
            node.reload()
    # A program repeats a wrong token. A new token of the same address still gets its first request.
    home.expect("ACL not found")
    wrong, new = Token(secret="00000000-1111-2222-3333-444444444444"), home.token('key "a" { policy = "read" }')
    agent.config["limits"] = {"rpc_rate": 0.4, "rpc_max_burst": 4}
    agent.reload()
    stack.callback(agent.reload)
    stack.callback(agent.config.update, limits={})
    assert [status(stack, agent, "/v1/kv/a", wrong) for _ in range(20)].count(429) >= 10
    assert status(stack, agent, "/v1/kv/a", new) == 404


@trial("certificates that a server signs")
def _(home, _, stack):
    """A program asks for ever new names. A service of the same agent still gets its certificate."""
    home.expect("gets no mesh certificate")
    server, agent, path = home.any_server(), home.agents[0], "/v1/agent/connect/ca/leaf"
    token = home.token('service_prefix "" { policy = "write" }')
    agent.put("/v1/agent/service/register", {"Name": "own"})
    before = server.get("/v1/connect/ca/configuration")
    server.put("/v1/connect/ca/configuration", before | {"Config": before["Config"] | {"CSRMaxPerSecond": 0.001}})
    stack.callback(server.put, "/v1/connect/ca/configuration", before)
    assert status(stack, agent, f"{path}/job-1", token) == 200
    line = stack.enter_context(socket.create_connection((agent.host, 8500), 1))
    line.sendall(request(f"{path}/job-2", token))
    with pytest.raises(TimeoutError):
        line.recv(1)
    assert status(stack, agent, f"{path}/own", token) == 200


def test_each_row_has_one_trial():
    assert sorted([*TRIALS, *IN_SWIFT]) == sorted(ROWS)


@pytest.mark.parametrize("row", TRIALS)
def test_another_caller_is_served(pair, row):
    with contextlib.ExitStack() as stack:
        TRIALS[row](*pair, stack)


@pytest.mark.parametrize("protocol", ["http/1.1", "h2"])
def test_idle_connections_over_tls_make_room_and_busy_ones_stay(pair, protocol):
    home = pair[0]
    agent, token = home.agents[3], home.token('key "idle" { policy = "read" }')
    agent.put("/v1/kv/idle", b"old")
    path = "/v1/kv/idle?raw"
    with contextlib.ExitStack() as stack:
        waiting = Secure(stack, agent, protocol, GREEDY).send(f"{path}&index={agent.ask(path).index}", token)
        kept, leaked = (Secure(stack, agent, protocol, source).send(path, token) for source in (OTHER, GREEDY))
        assert kept.body() == leaked.body() == b"old"
        for _ in range(12):
            assert {Secure(stack, agent, protocol, GREEDY).send(path, token).body() for _ in range(30)} == {b"old"}
            time.sleep(0.5)
        assert Secure(stack, agent, protocol, OTHER).send(path, token).body() == b"old"
        assert kept.send(path, token).body() == b"old"
        home.any_server().put("/v1/kv/idle", b"new")
        assert waiting.body() == b"new"
        assert leaked.file.read() == b""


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
