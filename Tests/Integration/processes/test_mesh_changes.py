# takes: 100 s
# needs: envoy, envoy 1.36.4, grpcio 1.86.1
"""Settings and certificates change under open calls. `SettingsTableTests` holds the same for each single field."""

import base64
import contextlib
import json
import queue
import socket
import socketserver
import threading
from concurrent.futures import ThreadPoolExecutor

import grpc
import pytest
from harness import PRODUCTION, Connection, eventually, find_envoy, free_port, run, stays, tls_context

SETTING = PRODUCTION.sized(servers=1, agents=2)
DRAIN = 4
HOST = "shop.test"
PROTOCOLS = {"api": "http", "talk": "grpc", "db": "tcp"}
SECRET = base64.urlsafe_b64encode(b"k" * 33).decode()


class Service(socketserver.BaseRequestHandler):
    """Answers requests, and echoes all other bytes. So the response to a chunked upload lasts as long as that."""

    def handle(self):
        with contextlib.suppress(OSError):
            while data := self.request.recv(65536):
                if data.startswith(b"GET /socket"):
                    data = b"HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n"
                elif data.startswith(b"POST "):
                    data = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n"
                elif data.startswith(b"GET "):
                    data = b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n"
                self.request.sendall(data)


def exchange(link, data):
    with contextlib.suppress(ConnectionError):
        link.sendall(data)
        return link.recv(4096)
    return b""


class Scene:
    """`web` and the gateway `edge` call a service of each protocol."""

    def __init__(self, mesh, folder, held):
        self.mesh, self.folder, self.held, self.port = mesh, folder, held, free_port()
        plain = socketserver.ThreadingTCPServer(("127.0.0.1", free_port()), Service)
        plain.daemon_threads = True
        threading.Thread(target=plain.serve_forever, daemon=True).start()
        held.callback(plain.server_close)
        held.callback(plain.shutdown)
        methods = {"Echo": grpc.stream_stream_rpc_method_handler(lambda words, _: words)}
        talk = grpc.server(ThreadPoolExecutor(8), handlers=[grpc.method_handlers_generic_handler("test.Talk", methods)])
        ports = dict.fromkeys(PROTOCOLS, plain.server_address[1])
        ports["talk"] = talk.add_insecure_port(f"127.0.0.1:{free_port()}")
        talk.start()
        held.callback(talk.stop, 0)
        mesh.write(everywhere(), *defaults(), *intentions(), self.certificate(), self.gateway(), route())
        self.services = {name: mesh.service(name, mesh.cluster.agent(2), Port=port) for name, port in ports.items()}
        self.web = mesh.service("web", upstreams=list(PROTOCOLS))
        self.edge = mesh.gateway("api", "edge")
        self.envoys = [self.edge, self.web.envoy, *(one.envoy for one in self.services.values())]
        for name in PROTOCOLS:
            mesh.healthy(name)
        self.web.reaches("api")
        self.web.reaches("db")
        self.settle()
        self.channel = held.enter_context(grpc.insecure_channel(f"127.0.0.1:{self.web.upstreams['talk']}"))
        self.calls = {}
        self.open_calls()

    def certificate(self):
        run(
            "openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", f"/CN={HOST}",
            "-addext", f"subjectAltName=DNS:{HOST}", "-keyout", self.folder / "key", "-out", self.folder / "pem",
        )  # fmt: skip
        self.roots, key = (self.folder / "pem").read_text(), (self.folder / "key").read_text()
        return {"Kind": "inline-certificate", "Name": "shop", "Certificate": self.roots, "PrivateKey": key}

    def gateway(self, kind="inline-certificate", **tls):
        listener = {
            "Port": self.port,
            "Protocol": "http",
            "TLS": {"Certificates": [{"Kind": kind, "Name": "shop"}], **tls},
        }
        return {"Kind": "api-gateway", "Name": "edge", "Listeners": [listener]}

    def connect(self, way):
        place = (self.edge.node.host, self.port) if way == "edge" else ("127.0.0.1", self.web.upstreams[way])
        link = self.held.enter_context(socket.create_connection(place, 10))
        if way == "edge":
            link = self.held.enter_context(tls_context(self.roots).wrap_socket(link, server_hostname=HOST))
        return link

    def open_calls(self):
        for way in ("api", "edge"):
            for name, start, fields, status in [
                ("request", "POST /", "Transfer-Encoding: chunked", b" 200 "),
                ("WebSocket", "GET /socket", "Connection: Upgrade\r\nUpgrade: websocket", b" 101 "),
            ]:
                link = self.calls[f"{name} to {way}"] = self.connect(way)
                assert status in exchange(link, f"{start} HTTP/1.1\r\nHost: {HOST}\r\n{fields}\r\n\r\n".encode())
        self.calls["TCP"] = self.connect("db")
        self.words = queue.Queue()
        self.held.callback(self.words.put, None)
        self.stream = self.channel.stream_stream("/test.Talk/Echo")(iter(self.words.get, None), timeout=300)
        assert not self.closed()

    def closed(self):
        self.words.put(b"?")
        assert next(self.stream) == b"?"
        return [name for name, link in self.calls.items() if b"?" not in exchange(link, b"1\r\n?\r\n")]

    def settle(self):
        for envoy in self.envoys:
            envoy.wait()

    def write(self, *entries):
        """Returns the warnings, once the Envoys have got something new."""

        def responses():
            return sum(kind["Answers"] for envoy in self.envoys for kind in envoy.stream()["Resources"])

        before = responses()
        said = [self.web.node.serai("config", "write", "-", stdin=json.dumps(entry)).stderr for entry in entries]
        eventually(lambda: responses() > before, what=f"{entries} reach an Envoy")
        self.settle()
        return "".join(said)


def everywhere(config=(), **fields):
    return {
        "Kind": "proxy-defaults",
        "Name": "global",
        "Config": {"local_request_timeout_ms": 0, **dict(config)},
        **fields,
    }


def defaults(**fields):
    return [
        {"Kind": "service-defaults", "Name": name, "Protocol": spoken, **fields} for name, spoken in PROTOCOLS.items()
    ]


def resolvers(**fields):
    return [{"Kind": "service-resolver", "Name": name, **fields} for name in PROTOCOLS]


def intentions(*others):
    sources = [{"Name": name, "Action": "allow"} for name in ("web", "edge", *others)]
    return [{"Kind": "service-intentions", "Name": name, "Sources": sources} for name in PROTOCOLS]


def route(**filters):
    rules = [{"Services": [{"Name": "api"}], "Filters": filters}]
    return {"Kind": "http-route", "Name": "shop", "Parents": [{"Name": "edge"}], "Rules": rules}


def provider(key):
    keys = json.dumps({"keys": [{"kty": "oct", "alg": "HS256", "kid": key, "k": SECRET}]}).encode()
    return {"Kind": "jwt-provider", "Name": "p", "JSONWebKeySet": {"Local": {"JWKS": base64.b64encode(keys).decode()}}}


@pytest.fixture
def scene(request, mesh, folder):
    mesh.envoy = find_envoy(getattr(request, "param", ""))
    with contextlib.ExitStack() as held:
        yield Scene(mesh, folder, held)


def test_calls_outlast_changes_that_do_not_forbid_them(scene, mesh, folder):
    token = {"Providers": [{"Name": "p"}]}
    limits = {"Limits": {"MaxConnections": 99}, "ConnectTimeoutMs": 4000, "PassiveHealthCheck": {"MaxFailures": 9}}
    lua = {"Name": "builtin/lua", "Arguments": {"ProxyType": "connect-proxy", "Listener": "inbound"}}
    lua["Arguments"]["Script"] = "function envoy_on_request(request) end"
    files = {"Certificate": str(folder / "pem"), "PrivateKey": str(folder / "key")}
    for entries in [
        [everywhere(AccessLogs={"Enabled": True})],
        [everywhere(AccessLogs={"Enabled": True, "Type": "file", "Path": str(folder / "log"), "TextFormat": "a"})],
        [everywhere({"opentelemetry_address": f"127.0.0.1:{free_port()}"})],
        [everywhere({"handshake_timeout_ms": 9000, "max_request_headers_kb": 96, "local_idle_timeout_ms": 0})],
        defaults(MaxInboundConnections=99),
        defaults(LocalConnectTimeoutMs=4000),
        defaults(RateLimits={"InstanceLevel": {"RequestsPerSecond": 999}})[:2],
        defaults(EnvoyExtensions=[lua])[:2],
        [{"Kind": "service-defaults", "Name": "web", "UpstreamConfig": {"Defaults": limits}}],
        resolvers(LoadBalancer={"Policy": "maglev", "HashPolicies": [{"SourceIP": True}]}),
        resolvers(DefaultSubset="all", Subsets={"all": {"OnlyPassing": True}}),
        [
            {
                "Kind": "service-splitter",
                "Name": "api",
                "Splits": [{"Weight": 100, "RequestHeaders": {"Set": {"a": "b"}}}],
            }
        ],
        [{"Kind": "service-router", "Name": "talk", "Routes": [{"Destination": {"NumRetries": 5}}]}],
        [{"Kind": "mesh", "TLS": {"Outgoing": {"TLSMinVersion": "TLSv1_3"}}}],
        intentions("monitor"),
        [scene.certificate()],
        [{"Kind": "file-system-certificate", "Name": "shop", **files}, scene.gateway("file-system-certificate")],
        [scene.gateway(MaxVersion="TLSv1_2")],
        [provider("first"), route(JWT=token)],
        [provider("second")],
    ]:
        assert scene.write(*entries) == "", entries
        assert not scene.closed(), entries
    leaves = [envoy.stat("sds.connect-leaf.update_success") for envoy in scene.envoys]
    key = run("openssl", "ecparam", "-name", "prime256v1", "-genkey", "-noout").stdout
    scene.web.node.put("/v1/connect/ca/configuration", {"Provider": "consul", "Config": {"PrivateKey": key}})
    for envoy, count in zip(scene.envoys, leaves, strict=True):
        eventually(lambda envoy=envoy, count=count: envoy.stat("sds.connect-leaf.update_success") > count, seconds=60)
    agents = [mesh.cluster.agent(1), mesh.cluster.agent(2)]
    stays(lambda: not scene.closed(), seconds=DRAIN)
    for node in agents:
        node.kill()
    mesh.write(everywhere(AccessLogs={"Enabled": True, "TextFormat": "while they were down"}))
    for node in agents:
        node.start()
    eventually(lambda: all("while they were down" in envoy.config() for envoy in scene.envoys))
    stays(lambda: not scene.closed(), seconds=DRAIN)
    assert not any(envoy.stat("update_rejected") for envoy in scene.envoys)
    # Envoy can't tell which open streams have had a token.
    said = scene.write({**intentions("monitor")[0], "JWT": token})
    assert "may stop some requests of edge to api" in said and "close" not in said
    eventually(lambda: scene.calls["WebSocket to edge"].recv(1) == b"")


@pytest.mark.parametrize("scene", ["", "1.36.4"], indirect=True)
def test_open_connections_get_new_settings_and_denies(scene, folder):
    log = folder / "log"
    with Connection(f"http://127.0.0.1:{scene.web.upstreams['api']}", None) as pooled:
        assert pooled.ask("/").ok
        line = "%PROTOCOL% %UPSTREAM_CLUSTER%"
        scene.write(everywhere(AccessLogs={"Enabled": True, "Type": "file", "Path": str(log), "TextFormat": line}))
        wanted = ["HTTP/1.1 api.", "HTTP/1.1 local_app", "HTTP/2 talk.", "HTTP/2 local_app"]
        failures = []

        def logged():
            failures.extend(response for response in [pooled.ask("/")] if not response.ok)
            assert list(scene.channel.stream_stream("/test.Talk/Echo")(iter([b"!"]), timeout=10)) == [b"!"]
            return log.read_text()

        eventually(logged, lambda text: all(start in text for start in wanted), seconds=90)
        assert not failures
        stays(lambda: not scene.closed(), seconds=DRAIN + 2)
    denied = {"Kind": "service-intentions", "Name": "db", "Sources": [{"Name": "web", "Action": "deny"}]}
    assert "close" not in scene.write(denied)
    eventually(scene.closed, ["TCP"].__eq__)
    assert f"TLS at port {scene.port} can close" in scene.write(scene.gateway(MinVersion="TLSv1_3"))
    del scene.calls["TCP"], scene.calls["request to edge"]
    assert scene.calls.pop("WebSocket to edge").recv(1) == b""
    assert not scene.closed()
