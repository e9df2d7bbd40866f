# takes: 170 s
# needs: envoy, envoy 1.37.0
"""A deny ends traffic. A seed chooses intentions and faults, while callers hold connections on which they only listen.

DENY_STEPS sets the length of each sequence.
"""

import base64
import contextlib
import itertools
import json
import os
import random
import socket
import socketserver
import threading
import time

import pytest
from harness import PRODUCTION, Load, Token, eventually, find_envoy, free_port, run, stays
from harness.waiting import SEED

SETTING = PRODUCTION.sized(servers=1, agents=1)
#: One name begins with another, and one needs an escape in its certificate.
CALLERS = ["shop", "shop-eu", "sh", "till 1"]
STEPS = int(os.environ.get("DENY_STEPS", "5"))
#: `serai connect envoy` lets Envoy drain a changed chain for 3 s.
DRAIN = 3.5
GREETINGS = {
    "tcp": [b""],
    "http": [
        b"GET /feed HTTP/1.1\r\nHost: feed\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n\r\n",
        b"GET /feed HTTP/1.1\r\nHost: feed\r\n\r\n",
    ],
}


class Feed(socketserver.StreamRequestHandler):
    """Sends records without end. With HTTP, a request for another path than /feed gets a short response."""

    def handle(self):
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
                self.wfile.write(b"record\n")
                time.sleep(0.1)


class Listener:
    """One connection of a caller that needs no sidecar, because it has its certificate."""

    def __init__(self, address, tls, server_name, greeting):
        self.received, self.ended = b"", threading.Event()
        self.thread = threading.Thread(target=self.read, args=(address, tls, server_name, greeting), daemon=True)
        self.thread.start()

    def read(self, address, tls, server_name, greeting):
        with (
            contextlib.suppress(OSError),
            tls.wrap_socket(socket.create_connection(address, 30), server_hostname=server_name) as link,
        ):
            link.sendall(greeting)
            while not self.ended.is_set() and (data := link.recv(4096)) and b" 403 " not in data:
                self.received += data
        self.ended.set()

    def is_served(self):
        eventually(lambda: self.ended.is_set() or b"record" in self.received, pause=0.02)
        return b"record" in self.received


@contextlib.contextmanager
def feed(protocol):
    with socketserver.ThreadingTCPServer(("127.0.0.1", free_port()), Feed) as server:
        server.protocol, server.daemon_threads = protocol, True
        threading.Thread(target=server.serve_forever, args=(0.1,), daemon=True).start()
        yield server.server_address[1]
        server.shutdown()


class Scene:
    def __init__(self, mesh, protocol, proxy, port):
        self.mesh, self.protocol, self.node = mesh, protocol, mesh.cluster.agent()
        mesh.write({"Kind": "service-defaults", "Name": "feed", "Protocol": protocol, "LocalRequestTimeoutMs": 10**6})
        self.rules, self.held = {}, {}
        self.write({"shop": "allow", "sh": "allow"})
        self.token = mesh.cluster.token(services=["feed", "exit"])
        if proxy == "terminating":
            row = {"Node": "outside", "Address": "127.0.0.1", "Service": {"Service": "feed", "Port": port}}
            self.node.put("/v1/catalog/register", row)
            mesh.write({"Kind": "terminating-gateway", "Name": "exit", "Services": [{"Name": "feed"}]})
            mesh.gateway("terminating", "exit", services=["feed"]).wait()
            self.id, self.faults = "exit", ["deregister", "restart"]
        else:
            program = {"envoy": True, "built-in": False}.get(proxy) if proxy[0] != "1" else find_envoy(proxy)
            self.envoy = mesh.sidecar(mesh.register("feed", Port=port, Check=None), envoy=program, token=self.token)
            self.envoy.wait()
            self.id, self.faults = "feed-sidecar-proxy", ["end token", "deregister", "restart"]
        self.address = self.node.host, self.node.get(f"/v1/agent/service/{self.id}")["Port"]
        self.server_name = "feed.default.dc1.internal." + self.node.get("/v1/connect/ca/roots")["TrustDomain"]
        leaves = {name: self.node.get("/v1/agent/connect/ca/leaf/" + name.replace(" ", "%20")) for name in CALLERS}
        self.clients = {name: mesh.client(leaf["CertPEM"] + leaf["PrivateKeyPEM"]) for name, leaf in leaves.items()}

    def write(self, rules):
        """`paths` allows all but the feed. The service `web` is always allowed."""
        permissions = [
            {"Action": "deny", "HTTP": {"PathExact": "/feed"}},
            {"Action": "allow", "HTTP": {"PathPrefix": "/"}},
        ]
        sources = [
            {"Name": name, **({"Permissions": permissions} if rule == "paths" else {"Action": rule})}
            for name, rule in {**rules, "web": "allow"}.items()
        ]
        self.mesh.write({"Kind": "service-intentions", "Name": "feed", "Sources": sources})
        self.rules = rules

    def allows(self, name):
        return self.rules.get(name, self.rules.get("*")) == "allow"

    def connect(self, name):
        return [Listener(self.address, self.clients[name], self.server_name, one) for one in GREETINGS[self.protocol]]

    def strike(self, fault):
        if fault == "end token":
            self.node.delete(f"/v1/acl/token/{self.token.accessor}")
            eventually(lambda: self.id not in self.node.ask("/v1/agent/connect/proxies").text)
        elif fault == "deregister":
            self.node.put(f"/v1/agent/service/deregister/{self.id}")
        else:
            self.node.stop()
            self.node.start()

    def check(self):
        """Open connections of denied callers end, and new ones get no byte. Allowed callers are served."""
        for name in CALLERS:
            if not self.allows(name):
                for one in self.held.pop(name, []):
                    eventually(one.ended.is_set, what=f"a connection of {name} ends")
        for name in CALLERS:

            def is_right(name=name):
                links = self.connect(name)
                served = [one.is_served() for one in links]
                for one in links:
                    one.ended.set()
                return served == [self.allows(name)] * len(links)

            eventually(is_right, what=f"{name} is {'served' if self.allows(name) else 'refused'}")

    def hold(self):
        for name in filter(self.allows, CALLERS):
            for one in self.held.get(name, []):
                one.ended.set()
            self.held[name] = self.connect(name)
            assert all(one.is_served() for one in self.held[name])

    def holds_all(self):
        return not any(one.ended.is_set() for links in self.held.values() for one in links)


@pytest.mark.parametrize(
    ("protocol", "proxy"),
    [*itertools.product(["tcp", "http"], ["envoy", "1.37.0", "terminating"]), ("tcp", "built-in")],
)
def test_only_allowed_callers_are_served(cluster, mesh, protocol, proxy):
    cluster.expect("refused a proxy", "ACL not found", "may still enforce old intentions")
    dice = random.Random(f"{SEED} {protocol} {proxy}")
    with feed(protocol) as port:
        scene = Scene(mesh, protocol, proxy, port)
        scene.check()
        faults = dice.sample(scene.faults + [None] * (STEPS - len(scene.faults)), STEPS)
        for fault in faults:
            scene.hold()
            if fault:
                scene.strike(fault)
                assert scene.holds_all(), fault
            choices = ["allow", "deny", None] + ["paths"] * (protocol == "http")
            rules = {name: rule for name in [*CALLERS, "*"] if (rule := dice.choice(choices))}
            print(fault, rules)
            scene.write(rules)
            scene.check()
            # The connections that were closed with those of a denied caller are gone after this time.
            time.sleep(DRAIN if scene.held and proxy != "built-in" and scene.holds_all() else 0)


def test_thousands_of_denies_below_a_wildcard_hold_in_the_handshake(mesh):
    dice = random.Random(SEED)
    others = {"".join(dice.choices("abcdefghijklmnopqrstuvwxyz", k=20)): "deny" for _ in range(4400)}
    with feed("tcp") as port:
        scene = Scene(mesh, "tcp", "envoy", port)
        scene.write({"*": "allow", "shop": "deny", **others})
        scene.check()


def test_only_a_revocation_ends_streams_and_no_short_request_fails(cluster, mesh):
    cluster.expect("refused a proxy", "ACL not found")
    with feed("http") as port:
        scene = Scene(mesh, "http", "envoy", port)
        web = mesh.service("web", upstreams=["feed"])
        web.reaches("feed")
        scene.hold()
        scene.write({"shop": "allow", "sh": "allow", "shop-eu": "paths", "till 1": "deny"})
        scene.check()
        scene.write({"*": "allow"})
        scene.check()
        scene.strike("end token")
        stays(scene.holds_all, seconds=DRAIN)
        with contextlib.ExitStack() as loads:
            for _ in range(8):
                loads.enter_context(Load(lambda: web.call("feed", "/order", "POST")))
            for rules in ({"*": "allow", "shop": "deny"}, {"sh": "paths"}):
                scene.write(rules)
                scene.check()
                scene.hold()
        assert "It gets new intentions" in scene.node.serai("connect", "status").stdout


@pytest.mark.parametrize("is_new_token", [False, True])
def test_an_ended_token_gets_no_key_and_starts_no_proxy(cluster, mesh, is_new_token):
    cluster.expect("refused a proxy", "ACL not found")
    api, token = mesh.register("api", upstreams=["db"]), cluster.token(services=["api"])
    first = mesh.sidecar(api, token=token)
    first.wait()
    bootstrap = api.node.serai(
        "connect", "envoy", "-sidecar-for=api", "-bootstrap", f"-admin-bind=127.0.0.1:{free_port()}", token=token
    ).stdout
    cluster.any_server().delete(f"/v1/acl/token/{token.accessor}")
    eventually(lambda: "It gets new intentions" in api.node.serai("connect", "status").stdout)
    db = mesh.service("db")
    db.envoy.wait()

    def leaves(envoy):
        return {
            one["cert_chain"][0]["serial_number"]
            for one in envoy.admin("/certs").json()["certificates"]
            if one["cert_chain"]
        }

    before, others = leaves(first), leaves(db.envoy)
    cluster.any_server().put("/v1/connect/ca/rotate", {})
    eventually(lambda: leaves(db.envoy) != others)
    mesh.healthy("db")
    mesh.allow("db", "api")
    eventually(lambda: "svc/(?:db)" in first.config())
    assert f":{db.sidecar_port}" not in first.admin("/clusters").text and leaves(first) == before
    first.process.kill()
    if is_new_token:
        mesh.sidecar(api).wait()
        assert "refuses" not in api.node.serai("connect", "status").stdout
        return
    mesh.spawn("envoy", [mesh.envoy, "--config-yaml", bootstrap, "--disable-hot-restart", "--concurrency", 1])
    status = eventually(
        lambda: api.node.serai("connect", "status").stdout, lambda text: "refuses" in text and "It gets" not in text
    )
    assert "ACL not found" in status


def test_an_ended_token_gets_a_deny_but_no_secret_of_a_provider(cluster, mesh):
    def provide(key):
        keys = json.dumps({"keys": [{"kty": "oct", "alg": "HS256", "k": key * 44}]}).encode()
        local = {"Local": {"JWKS": base64.b64encode(keys).decode()}}
        mesh.write({"Kind": "jwt-provider", "Name": "login", "JSONWebKeySet": local})

    def permit(shop):
        guarded = {"Action": "allow", "HTTP": {"PathExact": "/"}, "JWT": {"Providers": [{"Name": "login"}]}}
        sources = [{"Name": "web", "Permissions": [guarded]}, {"Name": "shop", "Action": shop}]
        mesh.write(
            {"Kind": "service-intentions", "Name": "feed", "Sources": [*sources, {"Name": "sh", "Action": "allow"}]}
        )
        scene.rules = {"shop": shop, "sh": "allow"}
        scene.check()

    cluster.expect("refused a proxy", "ACL not found", "may still enforce old intentions")
    with feed("http") as port:
        scene = Scene(mesh, "http", "envoy", port)
        provide("a")
        permit("allow")
        reloads = "extension_config_discovery.http_filter.tokens_public_listener.config_reload"
        before = eventually(lambda: scene.envoy.stat(reloads))
        scene.hold()
        scene.strike("end token")
        provide("b")
        permit("deny")
        assert scene.envoy.stat(reloads) == before


def test_only_the_key_of_a_service_reads_its_rules_without_a_token(cluster, mesh, folder):
    node = cluster.agent()
    mesh.allow("web", "api")

    def ask(service, certificate, key):
        (folder / "key").write_text(key)
        signature = run(
            "sh",
            "-c",
            f"printf %s 'serai: read the rules of my service' | openssl dgst -sha256 -sign {folder}/key | base64 -w0",
        ).stdout
        return node.ask(
            f"/v1/internal/connect/rules/{service}",
            "POST",
            {"CertPEM": certificate, "Signature": signature},
            token=Token("none"),
        )

    api, web = (node.get(f"/v1/agent/connect/ca/leaf/{name}") for name in ("api", "web"))
    assert ask("api", api["CertPEM"], api["PrivateKeyPEM"]).json()["Sources"] == {"web": True}
    (folder / "key").write_text(web["PrivateKeyPEM"])
    own = run(
        "openssl",
        "req",
        "-x509",
        "-key",
        folder / "key",
        "-subj",
        "/CN=api",
        "-addext",
        f"subjectAltName=URI:{api['ServiceURI']}",
    ).stdout
    for certificate in (api["CertPEM"], web["CertPEM"], own, ""):
        assert ask("api", certificate, web["PrivateKeyPEM"]).status == 403
