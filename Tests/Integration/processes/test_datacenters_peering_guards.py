# takes: 60 s
"""A peer that lies. It learns only what is exported, can't fill the log or the memory, and can't speak for us.

The peer is a mock with the certificate of a stopped cluster. Each test has a new peering, and so new budgets.
"""

import base64
import contextlib
import dataclasses
import hashlib
import itertools
import json
import pathlib
import re
import socket
import socketserver
import ssl
import struct
import threading
import time
import uuid

import pytest
from conftest import new_folder
from datacenters import Datacenter, running
from harness import eventually, run
from harness.names import NO_ERROR, NO_SUCH_NAME
from harness.waiting import Load

MIB, PART = 1 << 20, 256 << 10
CONNECTIONS_MAX, REQUESTS_MAX = 40, 20
OURS, THEIRS = "127.0.0.50", "127.0.1.66"
WARNINGS = r"\[WARN\].*(a peer was refused|a peering has a problem|another cluster was refused|closed by this side)"

# MARK: the wire


def varint(number):
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def field(number, value):
    """A field of a protobuf message: a number, bytes or text."""
    if isinstance(value, int):
        return varint(number << 3) + varint(value)
    value = value.encode() if isinstance(value, str) else value
    return varint(number << 3 | 2) + varint(len(value)) + value


def fields(message):
    found, rest = {}, iter(message)

    def number(byte):
        return byte if byte < 128 else byte & 127 | number(next(rest)) << 7

    for key in map(number, rest):
        value = number(next(rest))
        found[key >> 3] = bytes(itertools.islice(rest, value)) if key & 7 == 2 else value
    return found


def frame(body):
    return struct.pack(">I", len(body)) + body


def http(method, target="", body=b"", header=("Accept", "")):
    pair = field(1, header[0]) + field(2, header[1])
    return field(1, 5000) + field(4, field(1, method) + field(2, target) + field(3, pair) + field(4, body))


@dataclasses.dataclass(frozen=True)
class Reply:
    raw: bytes = dataclasses.field(repr=False)
    error: str
    body: bytes
    #: The id of the next part.
    rest: bytes


class TurnedAway(AssertionError):
    """The server has closed the connection."""


class Connection(contextlib.AbstractContextManager):
    def __init__(self, server, tls, role):
        self.socket = tls.wrap_socket(socket.create_connection((server.host, server.port("server")), timeout=30))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.input, self.calls = self.socket.makefile("rb"), itertools.count(1)
        with contextlib.ExitStack() as on_failure:
            on_failure.push(self)
            self.socket.sendall(frame(field(2, field(1, 1) + field(2, 7) + field(6, role))))
            self.greeting = fields(self.read()[2])
            on_failure.pop_all()

    def __exit__(self, *_):
        self.input.close()
        self.socket.close()

    def read(self):
        if not (head := self.input.read(4)):
            raise TurnedAway("closed")
        found = fields(self.input.read(int.from_bytes(head)))
        if refusal := fields(found.get(2, b"")).get(8):
            raise TurnedAway(refusal.decode())
        return found

    def send(self, *requests):
        self.socket.sendall(b"".join(frame(field(1, next(self.calls)) + field(4, each)) for each in requests))

    def reply(self):
        raw = self.read()[5]
        response = fields(raw)
        inner = fields(response.get(4, b""))
        return Reply(raw, response.get(1, b"").decode(), inner.get(3, b""), fields(inner.get(2, b"")).get(2, b""))

    def ask(self, request):
        self.send(request)
        return self.reply()

    def demand(self, *request):
        reply = self.ask(http(*request))
        assert not reply.error
        return reply


# MARK: rows


def instance(name, **more):
    at = {"Address": THEIRS, "Port": 80, "Label": "passing"}
    return {"Node": "far", "NodeAddress": THEIRS, "Datacenter": "dc1", "ID": name, "Name": name, "At": at} | more


def line(name, *instances, **more):
    return json.dumps({"Name": name, "Instances": instances or [instance(name)]} | more).encode()


def digest(lines):
    return f"{sum(int.from_bytes(hashlib.sha256(each).digest()[:16]) for each in lines) % 2**128:x}"


def difference(*lines, **head):
    return b"\n".join([json.dumps({"To": digest(lines)} | head).encode(), *lines])


def long_tags(size):
    return [f"{number:04}" * 250 for number in range(size // 1000)]


def large_lines(count, size=MIB):
    return [line(f"large-{n}", instance(f"large-{n}", Tags=long_tags(size))) for n in range(count)]


# MARK: the two sides


class MockPeer:
    """It calls only `server`."""

    def __init__(self, name, own, server):
        self.name, self.server, self.id = name, server, ""
        self.domain, self.roots = mesh_of(own)
        self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        self.tls.check_hostname, self.tls.verify_mode = False, ssl.CERT_NONE
        self.tls.set_alpn_protocols(["serai-link-1"])
        chain = own.folder / "chain.pem"
        chain.write_text((own.data / "node.pem").read_text() + own.ca_file.read_text())
        self.credentials = chain, own.data / "node-key.pem"
        self.tls.load_cert_chain(*self.credentials)
        key = run("openssl", "x509", "-in", own.ca_file, "-noout", "-pubkey").stdout.split("-----")[2]
        self.link = {
            "name": "dc1",
            "id": str(uuid.uuid4()),
            "cluster": json.loads(own.serai("debug", "log", "-format=json").stdout)["cluster"],
            "pins": [hashlib.sha256(base64.b64decode(key)).hexdigest()],
            "keyStep": 0,
            "addresses": [],
            "servers": [],
            "isPrimary": False,
            "isSuspended": False,
        }

    def facts(self, **lies):
        return {"link": self.link, "storedPins": [], "trustDomain": self.domain, "roots": self.roots} | lies

    def connect(self, role=""):
        return Connection(self.server, self.tls, role)

    def visit(self, request):
        with self.connect("visitor") as connection:
            return connection.ask(request)

    def redeem(self, secret, **lies):
        return self.visit(http("PEER-ESTABLISH", body=json.dumps({"secret": secret, "facts": self.facts(**lies)})))

    @contextlib.contextmanager
    def peered(self):
        # A new cluster needs a moment for its feature level.
        text = eventually(lambda: self.server.post("/v1/peering/token", {"PeerName": self.name}))["PeeringToken"]
        token = json.loads(base64.urlsafe_b64decode(text.partition(".")[2] + "==")[:-4])
        self.secret, self.id = token["secret"], token["facts"]["link"]["id"]
        try:
            assert not self.redeem(self.secret).error
            yield self
        finally:
            self.server.ask(f"/v1/peering/{self.name}", "DELETE")

    def hello(self, **lies):
        with self.connect() as connection:
            return connection.demand("PEER-HELLO", self.id, json.dumps(self.facts(**lies))).body

    def pull(self):
        """The lines of all exported services."""
        with self.connect() as connection:
            parts = [connection.demand("PEER-PULL")]
            while parts[-1].rest and len(parts) < 50:
                parts.append(connection.demand("PEER-REST", parts[-1].rest))
        assert max(len(part.body) for part in parts) <= PART
        head, *lines = b"".join(part.body for part in parts).split(b"\n")
        assert json.loads(head) == {"To": digest(lines)}
        return lines

    def push(self, data):
        """The first refusal, or else the last reply."""
        with self.connect() as connection:
            for offset in range(0, len(data) or 1, PART):
                method = "PEER-PART" if offset + PART < len(data) else "PEER-PUSH"
                if (reply := connection.ask(http(method, str(offset), data[offset : offset + PART]))).error:
                    break
        return reply

    def export(self, *lines):
        reply = self.push(difference(*lines))
        assert (reply.error, reply.body.decode()) == ("", digest(lines))

    def status(self):
        return self.server.get(f"/v1/peering/{self.name}")

    def rows(self, node, service):
        return node.get(f"/v1/health/service/{service}?peer={self.name}")


class MockAcceptor(socketserver.ThreadingTCPServer):
    """The server dials it. `bodies` has a function for each method."""

    daemon_threads = True

    def __init__(self, peer):
        super().__init__(("127.0.0.1", 0), None)
        self.peer, self.heard, self.rest = peer, [], b""
        self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.tls.set_alpn_protocols(["serai-link-1"])
        self.tls.load_cert_chain(*peer.credentials)
        self.bodies = dict.fromkeys(("PEER-ESTABLISH", "PEER-HELLO"), lambda: json.dumps(peer.facts()))
        self.bodies["PEER-PULL"] = lambda: difference(line("db"))

    def token(self):
        link = self.peer.link | {"addresses": [f"127.0.0.1:{self.server_address[1]}"]}
        body = json.dumps({"secret": uuid.uuid4().hex, "facts": self.peer.facts(link=link)}).encode()
        return "serai-peering-1." + base64.urlsafe_b64encode(body + hashlib.sha256(body).digest()[:4]).decode().rstrip(
            "="
        )

    def finish_request(self, request, _):
        request.settimeout(30)
        request.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        with (
            contextlib.suppress(OSError),
            self.tls.wrap_socket(request, server_side=True) as tls,
            tls.makefile("rb") as stream,
        ):
            while head := stream.read(4):
                self.heard.append(raw := stream.read(int.from_bytes(head)))
                found = fields(raw)
                if 2 in found:
                    tls.sendall(frame(field(2, field(1, 1) + field(2, 7))))
                elif 4 in found:
                    method = fields(fields(found[4])[4])[1].decode()
                    body = field(3, self.bodies.get(method, lambda: "{}")())
                    tls.sendall(frame(field(1, found.get(1, 0)) + field(5, field(4, self.rest + body))))

    def answers(self, method, body, times=2):
        """Returns when the server has asked so often. It has then handled all answers but the last."""
        self.bodies[method], begun = body, len(self.heard)
        eventually(lambda: sum(method.encode() in raw for raw in self.heard[begun:]) >= times, what=method)


def mesh_of(node):
    found = eventually(lambda: node.get("/v1/connect/ca/roots"), lambda found: found["Roots"])
    return found["TrustDomain"], [root["RootCert"] for root in found["Roots"]]


def register(server, name, node="machine", output="hidden output", **more):
    check = {"CheckID": f"hidden-{name}", "Name": "hidden", "ServiceID": name, "Status": "passing", "Output": output}
    body = {"Node": node, "Address": OURS, "Service": {"Service": name, "Port": 80} | more, "Check": check}
    server.put("/v1/catalog/register", body)


def export(server, *names):
    services = [{"Name": name, "Consumers": [{"Peer": "liar"}]} for name in names]
    services.append({"Name": "hidden", "Consumers": [{"Peer": "other"}]})
    assert server.put("/v1/config", {"Kind": "exported-services", "Name": "default", "Services": services})


def log_index(server):
    """Adds one entry."""
    server.put("/v1/kv/mark", str(uuid.uuid4()))
    return server.get("/v1/kv/mark")[0]["ModifyIndex"]


def assert_no_writes(server, since):
    """A peering writes only its record. The cluster adds a few entries, far fewer than a test has messages."""
    assert server.get("/v1/peering/liar")["ModifyIndex"] < since
    assert log_index(server) - since - 1 <= 4, server.serai("debug", "log").stdout


def peak_memory(node):
    return int(re.findall(r"VmHWM:\s*(\d+)", pathlib.Path(f"/proc/{node.pid}/status").read_text())[0]) << 10


@pytest.fixture(scope="module")
def cluster():
    with Datacenter(new_folder(), 1, agents=1) as ours:
        mesh_of(ours.servers[0])
        for name in ("api", "hidden"):
            register(ours.servers[0], name)
        register(ours.servers[0], "hidden", "hidden-node")
        yield ours


@pytest.fixture(scope="module")
def server(cluster):
    return cluster.servers[0]


@pytest.fixture(scope="module")
def mocks(server):
    with running(Datacenter(new_folder(), 2), Datacenter(new_folder(), 3)) as (second, third):
        return MockPeer("liar", second.servers[0], server), MockPeer("other", third.servers[0], server)


@pytest.fixture
def liar(server, mocks):
    with mocks[0].peered() as peer:
        export(server, "api")
        yield peer


@pytest.fixture
def acceptor(cluster, server, mocks):
    with MockAcceptor(mocks[0]) as mock:
        cluster.expect(rf"\[WARN\].*127\.0\.0\.1:{mock.server_address[1]}")
        threading.Thread(target=mock.serve_forever, daemon=True).start()
        try:
            body = {"PeerName": "liar", "PeeringToken": mock.token()}
            eventually(lambda: server.ask("/v1/peering/establish", "POST", body), lambda answer: answer.ok)
            export(server, "api")
            eventually(lambda: mock.peer.rows(server, "db"))
            yield mock
        finally:
            server.ask("/v1/peering/liar", "DELETE")
            mock.shutdown()


@pytest.fixture
def other(mocks):
    """It has no peering."""
    return mocks[1]


@pytest.fixture(scope="module")
def first_memory(server):
    return peak_memory(server)


@pytest.fixture(autouse=True)
def no_damage(cluster, server, first_memory):
    cluster.expect(WARNINGS)
    sizes = {node: node.log.stat().st_size for node in cluster.nodes}
    yield
    for node, size in sizes.items():
        assert node.dig("api.service.consul") == [OURS]
        written = node.log.read_bytes()[size:]
        assert written.count(b"\n") < 40
        assert len(written) < 16 << 10 and b"\x1b" not in written
    assert peak_memory(server) - first_memory < 300 * MIB


# MARK: what a peer learns


def test_a_peer_gets_only_its_exports(server, liar, other):
    (only,) = liar.pull()
    assert [(row["Name"], row["NodeAddress"]) for row in json.loads(only)["Instances"]] == [("api", OURS)]
    with other.peered():
        assert [json.loads(each)["Name"] for each in other.pull()] == ["hidden"]
        with liar.connect() as connection:
            assert set(connection.greeting) == {1, 2}, "only the version and the feature level"
            targets = ("", "hidden", "nothing", other.id, digest(other.pull()))
            assert len({connection.demand("PEER-PULL", target) for target in targets}) == 1
        told = (only + liar.hello()).decode()
        for word in ("hidden", "server-1", "agent-1", 'Index"', other.id, other.domain):
            assert word not in told
    export(server)
    assert liar.pull() == []


def test_unexported_changes_wake_no_pull_and_change_no_byte(server, liar):
    lines, ports = liar.pull(), itertools.count(1000)

    def change():
        port = next(ports)
        register(server, "hidden", Port=port)
        register(server, f"hidden-{port % 8}", f"hidden-node-{port % 8}", Port=port)
        register(server, "api", output=f"hidden {port}")
        return server.ask("/v1/kv/hidden", "PUT", str(port))

    with liar.connect() as connection:
        quiet = connection.demand("PEER-PULL", digest(lines))
        with Load(change) as load:
            for _ in range(3):
                begun = time.monotonic()
                assert connection.demand("PEER-PULL", digest(lines)) == quiet
                assert time.monotonic() - begun >= 1
        assert load.count > 1 and liar.pull() == lines
        register(server, "api", Tags=["changed"])
        assert b"changed" in connection.demand("PEER-PULL", digest(lines)).body


def test_other_requests_are_refused_alike_for_all_names(cluster, server, liar):
    def requests(name, node, peering):
        token = ("X-Consul-Token", cluster.operator.secret)
        labels = b"".join(bytes([len(label)]) + label.encode() for label in (name, "service", "consul", ""))
        question = field(1, struct.pack(">6H", 1, 0x0100, 1, 0, 0, 0) + labels + struct.pack(">2H", 1, 1))
        return [
            http("GET", f"/v1/health/service/{name}", header=token),
            http("GET", f"/v1/catalog/node/{node}", header=token),
            http("PUT", f"/v1/kv/planted/{name}", "x", header=token),
            http("VIEW", "deny", field(2, name), header=token),
            http("DNS", body=question, header=token),
            http("ASK", name),
            http("PROBE", body=json.dumps({"address": "", "rosterVersion": 0})),
            http("PEER-RELAY", body=json.dumps({"id": peering, "digest": ""})),
            field(5, question),
            field(15, field(1, node)),
            *(field(kind, b"") for kind in (3, 6, 7, 8, 9, 10, 11, 12, 13, 14, 16, 20, 45, 99)),
        ]

    there, missing = requests("hidden", "hidden-node", liar.id), requests("nothing", "nowhere", str(uuid.uuid4()))
    with liar.connect() as connection:
        for ask, (first, second) in itertools.product((connection.ask, liar.visit), zip(there, missing, strict=True)):
            reply = ask(first)
            assert re.search("may not send|needs a (link|peering)|the link has ended", reply.error), reply
            assert reply == ask(second) and not reply.body
    for method in ("HELLO", "PULL", "REST", "PART", "PUSH"):
        assert "needs a peering" in liar.visit(http(f"PEER-{method}", liar.id)).error
    assert server.ask("/v1/kv/planted?keys").status == 404


def test_a_used_token_is_of_no_use_to_another_cluster(liar, other):
    before, unknown = liar.status()["ModifyIndex"], other.redeem("0" * 64)
    assert "a new peering token must be generated" in unknown.error
    assert other.redeem(liar.secret) == other.redeem(liar.secret, link=liar.link) == unknown
    for method in ("PEER-EXISTS", "PEER-END"):
        assert other.visit(http(method, liar.id)) == other.visit(http(method, str(uuid.uuid4())))
    with pytest.raises(TurnedAway, match="has no link"):
        other.connect()
    assert not liar.redeem(liar.secret).error
    assert liar.pull() and liar.status()["ModifyIndex"] == before


# MARK: what a peer says


def test_wrong_pushes_leave_the_last_rows(cluster, server, liar):
    good, new = line("db"), line("new")
    liar.export(good)
    rows, before = liar.rows(server, "db"), log_index(server)
    assert len(rows) == 1
    for number, (reason, data) in enumerate(
        [
            ("", b""),
            ("", bytes(range(256))),
            ("", difference(new, b"[" * 100_000)),
            ("", difference(new, b'{"Name": 7}')),
            ("", difference(new)[:-5]),
            ("digest", difference(new, To="1")),
            ("invalid name", difference(new, line("Upper"))),
            ("invalid name", difference(new, line("n" * 257))),
            ("invalid name", difference(new, line("db", instance("api")))),
            ("invalid name", difference(new, line("db", instance("db", Node="")))),
            ("a service occurs twice", difference(new, new)),
            ("an instance occurs twice", difference(new, line("db", instance("db", ID="NEW")))),
            ("two forms", difference(new, line("db", instance("db", NodeAddress=OURS)))),
            ("10,000 services", difference(*(line(f"s-{n}") for n in range(10_001)))),
            ("50,000 instances", difference(*(line(f"s-{n}", Gateways=[{}] * 50) for n in range(1001)))),
            ("more than 2 MiB", difference(*large_lines(1, 2 * MIB + 2000))),
            ("exceed 12 MiB", difference(*large_lines(13))),
        ]
    ):
        error = liar.push(data).error
        assert "were refused" in error and reason in error, number
        assert liar.rows(server, "db") == rows and liar.rows(server, "new") == [], number
    with liar.connect() as connection:
        for method, offset in [("PUSH", "-1"), ("PUSH", str(PART)), ("PUSH", "9" * 30), ("PART", "0")]:
            assert "a part is missing" in connection.ask(http(f"PEER-{method}", offset, difference(new))).error
    assert liar.push(difference(new, From="1")).body.decode() == digest([good])
    eventually(lambda: liar.rows(cluster.agent(), "db"), lambda found: found == rows)
    liar.export(new)
    assert liar.rows(server, "db") == []
    assert_no_writes(server, before)


def test_rows_with_local_names_stay_apart(cluster, server, liar):
    names, nodes = ("api", "consul", "only-far"), ("machine", "server-1", "agent-1", "far")
    routes = ["catalog/services", "catalog/nodes", "health/state/any", "agent/services", "catalog/datacenters"]
    routes += [f"health/{kind}/{name}" for kind in ("service", "connect") for name in names]
    routes += [f"catalog/node/{node}" for node in nodes]
    routes += [f"health/service/api?{query}" for query in ("stale", "cached", "dc=dc1", "dc=liar", "dc=liar.peer")]
    domains = [f"{name}.{kind}" for name in names for kind in ("service", "service.dc1", "connect")]
    domains += [f"{node}.node" for node in nodes]
    gateways = [instance("")["At"]]
    liar.export(*(line(name, *(instance(name, Node=node) for node in nodes), Gateways=gateways) for name in names))
    for node in cluster.nodes:
        eventually(lambda node=node: len(liar.rows(node, "api")) == len(nodes))
        eventually(lambda node=node: THEIRS in node.dig("api.service.liar.peer.consul"))
        for route in routes:
            answer = node.ask(f"/v1/{route}")
            assert answer.ok or "dc=liar" in route, (node, route, answer)
            assert not any(word in answer.text for word in (THEIRS, "only-far", "overall-check")), (node, route)
        assert THEIRS not in node.dig(*(f"{domain}.consul" for domain in domains))
        assert node.dig("-x", THEIRS) == []


def test_odd_rows_leave_http_and_dns_answering(cluster, server, liar):
    texts = ["\0", "a\r\nb\x1b[2J", '"\\', ".", "a..b", " ", "é\u202e😀", "n" * 64, "n." * 200, "n" * 70_000]
    rows = [
        instance("odd", Node=text, ID=text, Datacenter=text, Tags=[text], Meta={text: text}, NodeMeta={text: text})
        for text in texts
    ]
    for number, address in enumerate(["", "::1", "odd.service.liar.peer.consul", *texts]):
        at = {"Address": address, "Port": 70_000 * (number % 2), "Label": "passing"}
        rows.append(instance("odd", Node=f"n-{number}", NodeAddress=address, At=at, Addresses=[at, at]))
    rows.append({"Node": "bare", "ID": "bare", "Name": "odd"})
    named = [line(text.lower()) for text in [*texts[:-2], "n" * 256]]
    liar.export(line("odd", *rows, Gateways=[{}, {"Label": "passing"}], Protocol="\0"), line("plain"), *named)
    domains = ["odd.service", "plain.service", "bare.node", *(f"n-{n}.node" for n in range(len(texts) + 3))]
    for node in cluster.nodes:
        eventually(lambda node=node: len(liar.rows(node, "odd")) == len(rows))
        for route in ("catalog/services", "catalog/nodes", "catalog/service/odd", "health/connect/odd"):
            assert node.get(f"/v1/{route}?peer=liar"), (node, route)
        assert node.get("/v1/health/state/any?peer=liar") and node.get("/v1/imported-services")
        eventually(lambda node=node: node.dig("plain.service.liar.peer.consul") == [THEIRS])
        for domain in domains:
            assert node.resolve(f"{domain}.liar.peer.consul").code in (NO_ERROR, NO_SUCH_NAME), (node, domain)
        for kind, transport in itertools.product(("A", "AAAA", "SRV", "TXT", "ANY"), ("+tcp", "+notcp")):
            at = (f"@{node.host}", "-p", node.port("dns"), transport)
            shown = run("dig", *at, "odd.service.liar.peer.consul", kind).stdout
            assert "status: NOERROR" in shown and not re.search("bad packet|malformed", shown), (node, kind)
    assert "\x1b" not in server.serai("peering", "read", "-name", "liar").stdout
    liar.export()
    assert server.get("/v1/catalog/nodes?peer=liar") == []


def test_large_differences_cross_in_parts(cluster, server, liar):
    liar.export(*large_lines(4))
    for node in cluster.nodes:
        (row,) = eventually(lambda node=node: liar.rows(node, "large-3"))
        assert row["Service"]["Tags"] == long_tags(MIB)

    names, tags = [f"wide-{n:02}" for n in range(32)], long_tags(100_000)
    for name in names:
        register(server, name, "wide", Tags=tags)
    export(server, *names)
    pulled = [json.loads(each) for each in liar.pull()]
    assert [each["Name"] for each in pulled] == names
    assert all(each["Instances"][0]["Tags"] == tags for each in pulled)
    # The server keeps only seven unfinished transfers.
    with liar.connect() as connection:
        begun = [connection.demand("PEER-PULL").rest for _ in range(8)]
        assert "has ended" in connection.ask(http("PEER-REST", begun[0])).error
        connection.demand("PEER-REST", begun[1])
    server.put("/v1/catalog/deregister", {"Node": "wide"})


def test_changing_facts_add_few_log_entries(server, liar):
    before = log_index(server)
    with liar.connect() as connection:
        for number in range(300):
            connection.demand("PEER-HELLO", liar.id, json.dumps(liar.facts(storedPins=[f"{number:064}"])))
    assert 1 <= log_index(server) - before - 1 <= 17
    liar.export()
    assert "old roots" in liar.status()["Problem"]
    eventually(lambda: server.logged("old roots"))


def test_false_trust_domains_and_roots_give_no_bundle(server, liar, other):
    def after(**lies):
        liar.hello(**lies)
        # Without fresh rows, the problem would be the peer's silence.
        liar.export()
        status = liar.status()
        return bool(status.get("PeerCAPems")), status["Problem"]

    own = mesh_of(server)
    with other.peered():
        theirs = other.status()["PeerCAPems"]
        for reason, lies in [
            ("same trust domain", {"trustDomain": own[0]}),
            ("same trust domain", {"trustDomain": other.domain}),
            ("invalid", {"trustDomain": own[0].upper()}),
            ("invalid", {"trustDomain": "*.consul"}),
            ("invalid", {"roots": [*liar.roots, "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"]}),
            ("above 32 KiB", {"roots": liar.roots * 33}),
        ]:
            assert after() == (True, "")
            has_bundle, problem = after(**lies)
            assert not has_bundle and reason in problem, lies
        assert other.status()["PeerCAPems"] == theirs and mesh_of(server) == own


# MARK: a peer that is dialed


def test_an_acceptor_gets_only_its_exports(acceptor):
    acceptor.answers("PEER-PUSH", lambda: "hid" + "f" * 1000, times=5)
    told = b"".join(acceptor.heard)
    assert OURS.encode() in told and b"hidden" not in told


def test_wrong_answers_of_an_acceptor_leave_the_last_rows(server, acceptor):
    liar, new = acceptor.peer, line("new")
    rows, before = liar.rows(server, "db"), log_index(server)
    for data in (b"\x1b[2J", difference(new, To="1"), difference(new, line("db", instance("api"))), b"x" * 2 * PART):
        acceptor.answers("PEER-PULL", lambda data=data: data)
        assert liar.rows(server, "db") == rows and liar.rows(server, "new") == []
    # The server gives up on parts without an end, and begins again.
    acceptor.rest = field(2, field(1, "Rest") + field(2, "more"))
    acceptor.bodies["PEER-REST"] = lambda: b"x" * PART
    acceptor.answers("PEER-PULL", lambda: b"x" * PART)
    eventually(liar.status, lambda status: status["State"] == "FAILING" and status["Problem"])
    assert liar.rows(server, "db") == rows
    acceptor.rest = b""
    acceptor.answers("PEER-PULL", lambda: difference(new))
    eventually(lambda: liar.rows(server, "new"))
    assert_no_writes(server, before)


def test_false_facts_of_an_acceptor_are_reported(server, acceptor):
    liar = acceptor.peer
    for reason, has_bundle, lies in [
        ("malformed", True, {"link": liar.link | {"id": "another"}}),
        ("same trust domain", False, {"trustDomain": mesh_of(server)[0]}),
        ("invalid", False, {"roots": ["no certificate"]}),
    ]:
        acceptor.answers("PEER-HELLO", lambda lies=lies: json.dumps(liar.facts(**lies)))
        status = eventually(liar.status, lambda status, reason=reason: reason in status["Problem"])
        assert bool(status.get("PeerCAPems")) == has_bundle


# MARK: connections


@pytest.mark.parametrize("role", ["", "visitor"], ids=["peer", "visitor"])
def test_wrong_frames_close_the_connection_and_leave_the_log_file_small(server, liar, role):
    before = len(server.logged(""))
    for number in range(20):
        for reason, data in [
            ("exceeds the limit", struct.pack(">I", PART + 4097 + number) + b"x"),
            ("not a valid message", frame(b"\x0f" * 8)),
            ("may only send requests", frame(field(3, b""))),
        ]:
            with liar.connect(role) as connection:
                connection.socket.sendall(data)
                with pytest.raises(TurnedAway, match=reason):
                    connection.read()
                with contextlib.suppress(ConnectionResetError):
                    assert connection.input.read(1) == b""
    assert len(server.logged("")) - before < 20


def test_connections_and_open_requests_are_bounded(liar, other):
    wait = http("PEER-PULL", digest(liar.pull()))
    with other.peered(), contextlib.ExitStack() as stack:
        # The server may still count a closed one.
        connections = [stack.enter_context(eventually(liar.connect, seconds=5)) for _ in range(CONNECTIONS_MAX)]
        for _ in range(50):
            with pytest.raises(TurnedAway, match=f"may have {CONNECTIONS_MAX} connections"):
                liar.connect()
        for connection in connections:
            connection.send(*[wait] * 5)
        assert other.pull()
        errors = [connection.reply().error for connection in connections for _ in range(5)]
        assert set(errors) == {"", "the peer has too many open requests"}
        # On a slow machine, the first ones end before the last ones arrive.
        assert errors.count("") <= 2 * REQUESTS_MAX
    eventually(liar.pull)


def test_a_deleted_peer_is_refused(cluster, server, liar):
    liar.export(line("db"))
    eventually(lambda: liar.rows(cluster.agent(), "db"))
    with liar.connect() as connection:
        server.delete("/v1/peering/liar")
        with pytest.raises((TurnedAway, ConnectionError, ssl.SSLError)):
            connection.ask(http("PEER-PULL"))
    for _ in range(50):
        with pytest.raises(TurnedAway, match="has no link"):
            liar.connect()
    assert "a new peering token" in liar.redeem(liar.secret).error
    assert liar.visit(http("PEER-EXISTS", liar.id)).body == b"false"
    eventually(lambda: not any(liar.rows(node, "db") for node in cluster.nodes))
