# takes: 75 s
"""Wrong input gets a clear error and does no damage.

It is malformed HTTP requests, random bytes and forged messages on the RPC port, invalid tokens, and data directories
that are in use or belong to another server, cluster or version. After each test the cluster works as before.
"""

import contextlib
import json
import random
import shutil
import socket
import sqlite3
import ssl
import struct
import time
import uuid

import pytest
from harness import OPEN, SERAI, Cluster, Node, Token, converse, eventually, run, stays
from harness.waiting import SECONDS, SEED


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with Cluster(tmp_path_factory.mktemp("cluster"), OPEN.sized(servers=3, agents=1)) as running:
        running.servers[0].put("/v1/kv/kept", "kept")
        yield running


@pytest.fixture
def server(cluster):
    return cluster.servers[0]


@pytest.fixture(autouse=True)
def no_damage(cluster):
    """Nothing starts a node again that has ended."""
    cluster.expect("refus", "may not")
    yield
    for node in cluster.nodes:
        assert node.is_running
        answer = eventually(lambda node=node: node.ask("/v1/kv/kept?raw"), lambda answer: answer.ok)
        assert answer.text == "kept"
        assert not node.logged("Fatal error") and not node.logged("invariant")


def noise(count):
    print(f"TEST_SEED={SEED}")
    return random.Random(SEED + count).randbytes(count)


def connect(node, port):
    return socket.create_connection((node.host, node.port(port)), timeout=SECONDS)


# MARK: HTTP and DNS

REGISTER = "/v1/agent/service/register"
LARGEST = "x" * 512 * 1024
REFUSALS = [
    (400, "Request decode failed", "PUT", REGISTER, '{"Name": 7}'),
    (400, "Missing service name", "PUT", REGISTER, "{}"),
    (400, 'invalid duration "soon"', "PUT", "/v1/agent/check/register", '{"Name": "c", "TTL": "soon"}'),
    (400, "", "PUT", REGISTER, '{"Name": "w", "Port": -1}'),
    (500, "must be between", "PUT", "/v1/session/create", '{"TTL": "1s"}'),
    (500, 'invalid duration "eternal"', "PUT", "/v1/session/create", '{"TTL": "eternal"}'),
    (500, "Missing node registration", "PUT", "/v1/session/create", '{"Node": "nobody"}'),
    (400, "Invalid wait time", "GET", "/v1/kv/a?index=1&wait=soon", None),
    (400, "Invalid index", "GET", "/v1/kv/a?index=-1", None),
    (400, "conflicting", "GET", "/v1/kv/a?stale&consistent", None),
    (500, "strconv", "PUT", "/v1/kv/a?cas=first", "x"),
    (400, "Missing key name", "PUT", "/v1/kv/", "x"),
    (404, "", "GET", "/v1/kv/nothing/there", None),
    (404, "Unknown service ID", "PUT", "/v1/agent/service/deregister/nobody", None),
    (404, "Unknown check ID", "PUT", "/v1/agent/check/pass/nobody", None),
    (404, "Session id", "PUT", f"/v1/session/renew/{uuid.UUID(int=7)}", None),
    (404, "", "GET", "/v1/nothing", None),
    (413, "too large", "PUT", "/v1/kv/large", LARGEST + "x"),
    (413, "too large", "PUT", REGISTER, "x" * (2 * 1024 * 1024 + 1)),
    (413, "operations", "PUT", "/v1/txn", [{"KV": {"Verb": "set", "Key": f"t/{n}", "Value": ""}} for n in range(129)]),
    (400, "", "GET", "/v1/kv/%zz", None),
    (400, "", "PUT", "/v1/catalog/register", "[" * 100_000),
]


def test_malformed_json(node):
    for path, body in {
        "/v1/catalog/register": '{"Node": ',
        "/v1/session/create": "{]",
        "/v1/txn": "[{]",
        REGISTER: '{"Name": "web", ',
        "/v1/agent/check/register": "\x00",
    }.items():
        answer = node.ask(path, "PUT", body)
        assert answer.status == 400 and ("decode failed" in answer.text or "parse body" in answer.text), path


def test_wrong_values(node):
    for status, text, method, path, body in REFUSALS:
        answer = node.ask(path, method, body)
        assert answer.status == status and text in answer.text, f"{method} {path}: {answer}"
    node.put("/v1/kv/largest", LARGEST)


def test_wrong_methods(node):
    for method, path in [
        ("POST", "/v1/kv/a"),
        ("PATCH", "/v1/kv/a"),
        ("GET", "/v1/session/create"),
        ("DELETE", "/v1/txn"),
        ("PUT", "/v1/catalog/nodes"),
        ("PUT", "/v1/internal/debug/log"),
    ]:
        answer = node.ask(path, method)
        assert answer.status == 405 and "not allowed" in answer.text, f"{method} {path}: {answer}"
        assert "OPTIONS" in answer.headers["Allow"]


def test_bytes_that_are_no_http(server):
    for data in [
        b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03" + bytes(range(256)),
        b"GET\r\n\r\n",
        bytes(4096),
        b"GET / HTTP/9.9\r\n\r\n",
        b"BREW /v1/agent/self HTTP/1.1\r\nHost: x\r\n\r\n",
        b"GET /" + b"a" * 200_000,
        b"GET / HTTP/1.1\r\nA: " + b"b" * 200_000,
        b"PUT /v1/kv/a HTTP/1.1\r\nHost: x\r\nContent-Length: -5\r\n\r\n",
        b"PUT /v1/kv/a HTTP/1.1\r\nHost: x\r\nContent-Length: 5\r\nContent-Length: 6\r\n\r\nabcdef",
    ]:
        # After 30 s the server would close the connection for its silence.
        answer = converse(connect(server, "http"), data, seconds=25)
        assert answer is not None, data[:40]
        assert answer == b"" or b" 4" in answer.split(b"\r\n")[0], data[:40]


def test_a_request_that_is_cut_off_is_not_carried_out(server):
    with connect(server, "http") as connection:
        connection.sendall(b"PUT /v1/kv/cut HTTP/1.1\r\nHost: x\r\nContent-Length: 100\r\n\r\nonly this")
    stays(lambda: server.ask("/v1/kv/cut"), lambda answer: answer.status == 404, seconds=0.5)


def test_bytes_that_are_no_question(server):
    loop = b"\x12\x34\x01\x00\x00\x01" + bytes(6) + b"\xc0\x0c" * 100
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as connection:
        connection.settimeout(1)
        for data in (b"", b"\x00", noise(12), b"\xff" * 512, loop):
            connection.sendto(data, (server.host, server.port("dns")))
            with contextlib.suppress(TimeoutError):
                assert connection.recv(4096)[3] & 15 in (1, 4, 5), data[:20]
    with connect(server, "dns") as connection:
        connection.sendall(b"\xff\xff" + noise(100))
    assert server.dig("server-1.node.consul") == [server.host]


# MARK: RPC


def varint(number):
    out = b""
    while number > 127:
        out += bytes([number & 127 | 128])
        number >>= 7
    return out + bytes([number])


def field(number, value):
    """A field of a protobuf message: a number, bytes or text."""
    if isinstance(value, int):
        return varint(number << 3) + varint(value)
    value = value.encode() if isinstance(value, str) else value
    return varint(number << 3 | 2) + varint(len(value)) + value


def frame(body):
    return struct.pack(">I", len(body)) + body


def question(body, number=1):
    return frame(field(1, number) + field(4, body))


class Peer:
    """Talks to the first server's RPC port in the name of the client agent."""

    def __init__(self, cluster):
        self.server, self.data = cluster.servers[0], cluster.agent().data
        self.cluster = json.loads(self.server.serai("debug", "log", "-format=json").stdout)["cluster"]
        self.id = int.from_bytes(uuid.UUID((self.data / "node-id").read_text().strip()).bytes[:8], "big")

    def hello(self, cluster=None, name="agent-1", role="agent", version=1, level=7):
        who = field(3, cluster or self.cluster) + field(4, self.id) + field(5, name) + field(6, role)
        return frame(field(2, field(1, version) + field(2, level) + who))

    def talk(self, *pieces, protocol="serai-peer-1", has_certificate=True, seconds=SECONDS):
        """As `converse`, over TLS."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        context.minimum_version = ssl.TLSVersion.TLSv1_3
        context.set_alpn_protocols([protocol])
        if has_certificate:
            context.load_cert_chain(self.data / "node.pem", self.data / "node-key.pem")
        return converse(context.wrap_socket(connect(self.server, "server")), *pieces, seconds=seconds)

    def is_turned_away(self, text, *pieces, **options):
        answer = self.talk(*pieces, **options)
        assert answer is not None and text.encode() in answer, f"{answer!r}, not {text!r}"

    def is_logged(self, text):
        eventually(lambda: self.server.logged(text))


@pytest.fixture(scope="module")
def peer(cluster):
    return Peer(cluster)


def test_connections_without_tls_are_closed(server, peer):
    for data in (b"GET / HTTP/1.1\r\n\r\n", noise(4096), bytes(100), peer.hello()):
        assert converse(connect(server, "server"), data, seconds=SECONDS) is not None, data[:16]


def test_silent_connections_are_closed(server, peer):
    assert converse(connect(server, "server"), seconds=SECONDS) == b""
    assert peer.talk() is not None
    assert peer.talk(peer.hello()[: len(peer.hello()) // 2]) is not None


def test_a_node_without_a_certificate_may_only_request_one(peer):
    peer.is_turned_away("certificate", peer.hello(), has_certificate=False)
    peer.is_logged("a certificate of this cluster is required")
    joining = {"protocol": "serai-join", "has_certificate": False}
    peer.is_turned_away("a node without a certificate may only request one", question(field(14, b"")), **joining)
    signing = field(1, b"no request") + field(2, "no token") + field(3, "agent-9") + field(4, 9) + field(5, "agent")
    peer.is_turned_away("token", question(field(12, signing)), **joining)


def test_wrong_frames(peer):
    peer.is_turned_away("a frame is not a valid message", frame(b"\x0f" + noise(63)))
    for text, data in {
        "exceeds the limit": struct.pack(">I", 2**31) + b"x",
        "the first frame must be a greeting": question(field(14, b"")),
    }.items():
        peer.is_turned_away(text, data)
        peer.is_logged(text)


def test_false_greetings(peer):
    peer.is_turned_away("belongs to cluster", peer.hello(cluster=str(uuid.uuid4())))
    peer.is_turned_away("does not match the certificate", peer.hello(role="server"))
    peer.is_turned_away("does not match the certificate", peer.hello(name="server-1"))
    peer.is_turned_away("protocol version 2", peer.hello(version=2))


def test_a_node_from_before_the_last_release_is_told_the_step(peer):
    peer.is_turned_away("upgrade all nodes to 0.6.0 first, or stop all nodes", peer.hello(level=6))
    peer.is_logged("agent-1 runs a version before 0.6.0")


def test_an_agent_may_not_do_what_servers_do(peer):
    vote = field(3, field(1, peer.id) + field(2, 1) + field(3, 10**6) + field(4, field(1, 10**6) + field(2, 10**6)))
    peer.is_turned_away("a client agent may not send Raft messages", peer.hello(), frame(vote))
    peer.is_logged("a client agent may not send Raft messages")
    # After a question that only servers may ask, the connection stays open.
    assert peer.talk(peer.hello(), question(field(13, field(1, 1)), number=5), seconds=2) is None


# MARK: tokens and directories


def stranger(model, folder, number, **more):
    """A node like `model`, which does not belong to the cluster and has no token."""
    host, home = f"127.0.0.{number}", folder / f"stranger-{number}"
    own = {"node_name": home.name, "data_dir": str(home / "data"), "bind_addr": host, "client_addr": host}
    config = {key: value for key, value in model.config.items() if key != "join_token_file"}
    return Node(home, config | own | more, Token())


def test_nodes_with_wrong_tokens_end_and_say_why(cluster, server, folder):
    def token(role, *more):
        return run(SERAI, "cluster", "token", "-role", role, "-key", server.data / "cluster.key", *more).stdout.strip()

    agent, good = cluster.agent(), token("agent")
    changed = good[:-5] + ("B" if good[-5] == "A" else "A") + good[-4:]
    short, expired = token("agent", "-ttl", "1s"), time.monotonic() + 2.5
    assert "join_token_file" in stranger(agent, folder, 31).refusal_to_start()
    assert "token" in stranger(agent, folder, 32, join_token="serai-agent-nonsense").refusal_to_start()
    assert "token" in stranger(agent, folder, 33, join_token=changed).refusal_to_start()
    assert "server" in stranger(agent, folder, 34, join_token=token("server")).refusal_to_start()
    assert "agent" in stranger(server, folder, 35, join_token=good).refusal_to_start()
    eventually(lambda: time.monotonic() > expired)
    assert "expired" in stranger(agent, folder, 36, join_token=short).refusal_to_start()


def test_nodes_of_another_cluster_keep_trying_and_say_why(cluster, server, folder):
    run(SERAI, "cluster", "init", "-out", folder / "keys")
    foreign_agent = stranger(cluster.agent(), folder, 37, join_token=(folder / "keys/agent.token").read_text())
    foreign_server = stranger(server, folder, 38, join_token=(folder / "keys/server.token").read_text())
    with contextlib.ExitStack() as running:
        for node in (foreign_agent, foreign_server):
            node.start(wait=False)
            running.callback(node.kill)
        eventually(lambda: foreign_agent.logged("CA") or foreign_agent.logged("cluster"))
        eventually(lambda: foreign_server.logged("another CA"))
        stays(lambda: foreign_agent.is_running and foreign_server.is_running, seconds=8)
    members = eventually(lambda: server.get("/v1/operator/raft/configuration"))["Servers"]
    assert foreign_server.name not in [member["Node"] for member in members]


def test_a_directory_has_only_one_process(cluster):
    text = cluster.servers[1].refusal_to_start()
    assert "is in use by another process" in text and str(cluster.servers[1].pid) in text
    assert "in use" in cluster.agent().refusal_to_start()


def test_directories_of_a_later_version_and_of_another_name_are_refused(cluster, folder):
    server = cluster.servers[1]
    server.stop(within=SECONDS)
    future = Node(folder, server.config | {"data_dir": str(folder / "data")}, Token())
    del future.config["join_token_file"]
    log = shutil.copytree(server.data, future.data) / "raft/raft.db"
    with contextlib.closing(sqlite3.connect(log)) as database, database:
        database.execute("PRAGMA user_version=99")
    before = log.read_bytes()
    assert "has format 99, this version knows up to" in future.refusal_to_start()
    is_untouched = log.read_bytes() == before
    assert is_untouched

    renamed = Node(folder, server.config | {"node_name": "server-7"}, Token())
    assert "belongs to the server 'server-2'" in renamed.refusal_to_start()
    server.start()
