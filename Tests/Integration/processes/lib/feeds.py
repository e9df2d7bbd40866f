"""A service that sends without end, and callers that only listen to it."""

import contextlib
import itertools
import pathlib
import socket
import socketserver
import ssl
import sys
import threading
import time
from collections.abc import Iterator

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[4] / "cluster/lib"))
from harness import Mesh, eventually, free_port

#: One name begins with another, and one needs an escape in its certificate.
CALLERS = ["shop", "shop-eu", "sh", "till 1"]
#: The streams of a denied caller end after 3 s.
GRACE = 3.5
GREETINGS = {
    "tcp": [b""],
    "http": [
        b"GET /feed HTTP/1.1\r\nHost: feed\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n\r\n",
        b"GET /feed HTTP/1.1\r\nHost: feed\r\n\r\n",
    ],
}


class FeedServer(socketserver.ThreadingTCPServer):
    daemon_threads = True
    protocol: str
    record: bytes


class Feed(socketserver.StreamRequestHandler):
    """Sends records without end. With HTTP, a request for another path than /feed gets a short response."""

    server: FeedServer

    def handle(self) -> None:
        with contextlib.suppress(OSError):
            while self.server.protocol == "http":
                head = b"".join(iter(lambda: self.rfile.readline().rstrip(), b"")).lower()
                if not head:
                    return
                if b"websocket" in head:
                    self.wfile.write(b"HTTP/1.1 101 OK\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n\r\n")
                    break
                if head.startswith(b"get /feed"):
                    self.wfile.write(b"HTTP/1.1 200 OK\r\n\r\n")
                    break
                time.sleep(0.2)
                self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")
            while True:
                self.wfile.write(self.server.record)
                time.sleep(0.1 if len(self.server.record) < 1000 else 0)


class Listener:
    """One connection of a caller that needs no sidecar, because it has its certificate."""

    def __init__(self, address: tuple[str, int], tls: ssl.SSLContext, server_name: str, greeting: bytes) -> None:
        self.received, self.ended = b"", threading.Event()
        self.thread = threading.Thread(target=self.read, args=(address, tls, server_name, greeting), daemon=True)
        self.thread.start()

    def read(self, address: tuple[str, int], tls: ssl.SSLContext, server_name: str, greeting: bytes) -> None:
        with (
            contextlib.suppress(OSError),
            tls.wrap_socket(socket.create_connection(address, 30), server_hostname=server_name) as link,
        ):
            link.sendall(greeting)
            while not self.ended.is_set() and (data := link.recv(4096)) and b" 403 " not in data:
                self.received += data
        self.ended.set()

    def is_served(self) -> bool:
        eventually(lambda: self.ended.is_set() or b"record" in self.received, pause=0.02)
        return b"record" in self.received


@contextlib.contextmanager
def feed(protocol: str, record: bytes = b"record\n") -> Iterator[int]:
    with FeedServer(("127.0.0.1", free_port()), Feed) as server:
        server.protocol, server.record = protocol, record
        threading.Thread(target=server.serve_forever, args=(0.1,), daemon=True).start()
        yield server.server_address[1]
        server.shutdown()


class Scene:
    def __init__(self, mesh: Mesh, protocol: str, proxy: str, port: int) -> None:
        self.mesh, self.protocol, self.node = mesh, protocol, mesh.cluster.agent()
        mesh.write({"Kind": "service-defaults", "Name": "feed", "Protocol": protocol, "LocalRequestTimeoutMs": 10**6})
        #: False if a deny ends the streams of other callers, too.
        self.is_exact: bool = True
        self.rules: dict[str, str] = {}
        self.held: dict[str, list[Listener]] = {}
        self.write({"shop": "allow", "sh": "allow"})
        self.token = mesh.cluster.token(services=["feed", "exit"])
        if proxy == "terminating":
            row = {"Node": "outside", "Address": "127.0.0.1", "Service": {"Service": "feed", "Port": port}}
            self.node.put("/v1/catalog/register", row)
            # Its first Wasm filter arrives when its threads run already.
            mesh.gateway("terminating", "exit", services=["feed"]).wait()
            mesh.write({"Kind": "terminating-gateway", "Name": "exit", "Services": [{"Name": "feed"}]})
            self.id, self.faults = "exit", ["deregister", "restart"]
        else:
            instance = mesh.register("feed", Port=port, Check=None)
            self.envoy = mesh.sidecar(instance, envoy=proxy == "envoy", token=self.token)
            self.envoy.wait()
            self.id, self.faults = "feed-sidecar-proxy", ["end token", "deregister", "restart"]
        self.address = self.node.host, self.node.get(f"/v1/agent/service/{self.id}")["Port"]
        self.server_name = "feed.default.dc1.internal." + self.node.get("/v1/connect/ca/roots")["TrustDomain"]
        leaves = {name: self.node.get("/v1/agent/connect/ca/leaf/" + name.replace(" ", "%20")) for name in CALLERS}
        self.clients = {name: mesh.client(leaf["CertPEM"] + leaf["PrivateKeyPEM"]) for name, leaf in leaves.items()}

    def write(self, rules: dict[str, str]) -> None:
        """`paths` allows all but the feed. The service `web` is allowed by default."""
        permissions = [
            {"Action": "deny", "HTTP": {"PathExact": "/feed"}},
            {"Action": "allow", "HTTP": {"PathPrefix": "/"}},
        ]
        sources = [
            {"Name": name, **({"Permissions": permissions} if rule == "paths" else {"Action": rule})}
            for name, rule in {"web": "allow", **rules}.items()
        ]
        self.mesh.write({"Kind": "service-intentions", "Name": "feed", "Sources": sources})
        self.rules = rules

    def allows(self, name: str) -> bool:
        return self.rules.get(name, self.rules.get("*")) == "allow"

    def connect(self, name: str) -> list[Listener]:
        return [Listener(self.address, self.clients[name], self.server_name, one) for one in GREETINGS[self.protocol]]

    def strike(self, fault: str) -> None:
        if fault == "end token":
            self.node.delete(f"/v1/acl/token/{self.token.accessor}")
            eventually(lambda: self.id not in self.node.ask("/v1/agent/connect/proxies").text)
        elif fault == "deregister":
            self.node.put(f"/v1/agent/service/deregister/{self.id}")
        else:
            self.node.stop()
            self.node.start()

    def check(self) -> None:
        """Open connections of denied callers end, and new ones get no byte. Allowed callers keep theirs."""
        for name in CALLERS:
            if not self.allows(name):
                for one in self.held.pop(name, []):
                    eventually(one.ended.is_set, what=f"a connection of {name} ends")
        for name in CALLERS:

            def is_right(name: str = name) -> bool:
                links = self.connect(name)
                served = [one.is_served() for one in links]
                for one in links:
                    one.ended.set()
                return served == [self.allows(name)] * len(links)

            eventually(is_right, what=f"{name} is {'served' if self.allows(name) else 'refused'}")
        if not self.is_exact:
            # The connections that close with those of a denied caller are gone after this time.
            time.sleep(GRACE)
            for one in itertools.chain(*self.held.values()):
                one.ended.set()
            self.held = {}
        assert self.holds_all()

    def hold(self) -> None:
        """Adds to the connections of earlier steps."""
        for name in filter(self.allows, CALLERS):
            self.held.setdefault(name, []).extend(self.connect(name))
            assert all(one.is_served() for one in self.held[name])

    def holds_all(self) -> bool:
        return not any(one.ended.is_set() for links in self.held.values() for one in links)
