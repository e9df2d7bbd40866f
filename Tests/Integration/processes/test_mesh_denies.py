# takes: 280 s
# needs: envoy, envoy 1.37.0, envoy 1.38.2
"""A deny ends the traffic of its caller, and no other.

A seed chooses intentions and faults, while callers hold connections on which they only listen. Envoy has its own drain
time of ten minutes, as under Nomad, unless it can't run the Wasm filter.
DENY_STEPS sets the length of each sequence.
"""

import base64
import concurrent.futures
import contextlib
import itertools
import json
import os
import random
import resource
import socket
import time

import pytest
from feeds import CALLERS, GRACE, Listener, Scene, feed
from harness import PRODUCTION, Load, Token, eventually, find_envoy, free_port, run, stays
from harness.waiting import SEED

SETTING = PRODUCTION.sized(servers=1, agents=1)
STEPS = int(os.environ.get("DENY_STEPS", "5"))


@pytest.fixture(autouse=True)
def _long_drain(mesh):
    mesh.drain_seconds = 600


@contextlib.contextmanager
def address_space(size):
    """Programs that start meanwhile inherit the limit."""
    before = resource.getrlimit(resource.RLIMIT_AS)
    resource.setrlimit(resource.RLIMIT_AS, (size, before[1]))
    try:
        yield
    finally:
        resource.setrlimit(resource.RLIMIT_AS, before)


@pytest.mark.parametrize(
    ("protocol", "proxy", "envoy_kind"),
    [
        *itertools.product(["tcp", "http"], ["envoy", "terminating"], [""]),
        ("tcp", "built-in", ""),
        ("tcp", "terminating", "1.38.2"),
        ("http", "terminating", "1.37.0"),
        ("tcp", "envoy", "1.37.0"),
        ("http", "envoy", "limited"),
    ],
)
def test_only_allowed_callers_are_served(cluster, mesh, protocol, proxy, envoy_kind):
    cluster.expect("refused a proxy", "ACL not found", "may still enforce old intentions")
    dice = random.Random(f"{SEED} {protocol} {proxy}")
    drains = envoy_kind in ("1.37.0", "limited")
    mesh.envoy, mesh.drain_seconds = find_envoy(envoy_kind.removeprefix("limited")), None if drains else 600
    with feed(protocol) as port:
        with address_space(16 << 30 if envoy_kind == "limited" else resource.RLIM_INFINITY):
            scene = Scene(mesh, protocol, proxy, port)
        scene.is_exact = not drains
        scene.check()
        for command in (["connect", "status"], ["doctor"]):
            done = scene.node.serai(*command, check=False)
            assert ("runs no Wasm filter" in done.stdout + done.stderr) == drains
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
        stays(scene.holds_all, seconds=GRACE)


@pytest.mark.parametrize(("proxy", "source"), [("envoy", "*"), ("terminating", "shop")])
def test_a_deny_of_some_requests_ends_only_the_streams_that_may_be_among_them(mesh, proxy, source):
    long = "/feed/" + "x" * 90
    # Each deny is added to the earlier ones.
    steps = [
        (
            {"PathPrefix": "/feed/admin/"},
            ["/feed/admin", "/feed/Admin/a", "/feed//admin/", "/feed%2Fadmin/a", "/feed;a/admin/a"],
        ),
        ({"Methods": ["DELETE"]}, []),
        ({"PathExact": "/feed/chat", "Methods": ["GET"]}, ["/feed/chat?room=/feed/admin/%2F"]),
        ({"PathPrefix": long}, [long + "/a"]),
        ({"PathRegex": "/feed/[0-9]+"}, ["/feed/7", "/feed/me%40x"]),
    ]

    def write(denies):
        permissions = [{"Action": "deny", "HTTP": one} for one in denies]
        permissions.append({"Action": "allow", "HTTP": {"PathPrefix": "/"}})
        sources = [{"Name": source, "Permissions": permissions}]
        mesh.write({"Kind": "service-intentions", "Name": "feed", "Sources": sources})

    def listen(path):
        greeting = f"GET {path} HTTP/1.1\r\nHost: feed\r\n\r\n".encode()
        return Listener(scene.address, scene.clients["shop"], scene.server_name, greeting)

    def running():
        return {path for path, one in streams.items() if not one.ended.is_set()}

    with feed("http") as port:
        scene = Scene(mesh, "http", proxy, port)
        scene.check()
        write([])
        streams = {path: listen(path) for _, paths in steps for path in paths}
        assert all(one.is_served() for one in streams.values())
        left = set(streams)
        for number, (_, ended) in enumerate(steps, start=1):
            write(deny for deny, _ in steps[:number])
            left -= set(ended)
            eventually(running, left.issuperset)
            stays(lambda left=left: running() == left, seconds=GRACE if left else 0)

        write([])
        eventually(lambda: listen("/feed/7").is_served())
        kept = {"/feed/chat/a%20b", "/feed/one?a=b"}
        streams = {path: listen(path) for path in [*kept, "/feed/Chat", "/feed/one/more", "/feed/put"]}
        assert all(one.is_served() for one in streams.values())
        narrow = [{"PathPrefix": "/feed/chat"}, {"PathExact": "/feed/one", "Methods": ["GET"]}, {"Methods": ["PUT"]}]
        sources = [{"Name": source, "Permissions": [{"Action": "allow", "HTTP": one} for one in narrow]}]
        mesh.write({"Kind": "service-intentions", "Name": "feed", "Sources": sources})
        eventually(running, kept.issuperset)
        stays(lambda: running() == kept, seconds=GRACE)


def test_thousands_of_denies_below_a_wildcard_hold_in_the_handshake(mesh):
    dice = random.Random(SEED)
    others = {"".join(dice.choices("abcdefghijklmnopqrstuvwxyz", k=20)): "deny" for _ in range(4400)}
    with feed("tcp") as port:
        scene = Scene(mesh, "tcp", "envoy", port)
        scene.hold()
        scene.write({"*": "allow", "shop": "deny", **others})
        scene.check()


def test_neither_slow_reading_nor_a_late_handshake_keeps_a_denied_connection(mesh):
    def drains(link):
        """Reads more slowly than the service writes, so Envoy's buffer is never empty."""
        end = time.monotonic() + 30
        with contextlib.suppress(OSError):
            while link.recv(16384):
                time.sleep(0.002)
                if time.monotonic() > end:
                    return False
        return True

    with feed("tcp", b"record\n" * 100_000) as port:
        scene = Scene(mesh, "tcp", "envoy", port)
        slow, late = (socket.create_connection(scene.address, 30) for _ in range(2))
        with scene.clients["shop"].wrap_socket(slow) as link, late:
            assert link.recv(1)
            scene.write({})
            assert drains(link)
            with contextlib.suppress(OSError), scene.clients["shop"].wrap_socket(late) as second:
                assert drains(second)


@pytest.mark.parametrize("protocol", ["tcp", "http"])
def test_streams_end_when_a_gateway_gives_up_their_service(mesh, protocol):
    with feed(protocol) as port:
        scene = Scene(mesh, protocol, "terminating", port)
        scene.check()
        scene.hold()
        # Some of these begin while Envoy has only a part of the change.
        with concurrent.futures.ThreadPoolExecutor() as pool:
            write = pool.submit(mesh.write, {"Kind": "terminating-gateway", "Name": "exit", "Services": []})
            late = []
            for _ in range(100):
                late += scene.connect("shop")
                time.sleep(0.001)
            write.result()
        for one in itertools.chain(late, *scene.held.values()):
            eventually(one.ended.is_set)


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
        stays(scene.holds_all, seconds=GRACE)
        with contextlib.ExitStack() as loads:
            for _ in range(8):
                loads.enter_context(Load(lambda: web.call("feed", "/order", "POST")))
            # The caller of the load loses a path that it does not use.
            for rules in ({"*": "allow", "shop": "deny"}, {"sh": "paths", "web": "paths"}):
                scene.write(rules)
                scene.check()
                scene.hold()
            stays(scene.holds_all, seconds=GRACE)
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
