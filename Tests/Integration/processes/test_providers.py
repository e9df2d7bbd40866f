# takes: 20 s
"""Identity providers behind a proxy, with a private CA, with strict demands, and under a rush of logins.

Tests/Integration/providers has the tests with a real Kubernetes and a real Vault.
"""

import contextlib
import gzip
import json
import threading
import time

import pytest
from company import Certificates, WebProxy
from conftest import new_folder
from harness import Cluster, eventually
from identity_provider import IdentityProvider, Pages, QuietServer
from logins import add_method, login, logins_at_once, services


@pytest.fixture(scope="module")
def proxy():
    with WebProxy() as running:
        yield running


@pytest.fixture(scope="module")
def cluster(setting, proxy):
    with proxy.is_used_by(Cluster(new_folder(), setting), exceptions=".inside.test") as running:
        yield running


class Strict(Pages):
    """Demands what Kubernetes and firewalls do, and has its keys only compressed."""

    def do_GET(self):
        is_welcome = self.headers["User-Agent"] and "application/jwk-set+json" in self.headers["Accept"]
        self.send_response(200 if is_welcome else 406)
        self.send_header("Content-Encoding", "gzip")
        self.end_headers()
        self.wfile.write(gzip.compress(json.dumps(self.provider.keys).encode()))


@pytest.fixture(scope="module")
def certificates():
    return Certificates(new_folder(), "DNS:id.test,IP:192.0.2.1")


@pytest.fixture(scope="module")
def provider(certificates):
    with IdentityProvider(new_folder()) as running:
        running.switch_off()
        running.handler = Strict
        running.tls.load_cert_chain(certificates.chain, certificates.key)
        running.switch_on()
        yield running


@pytest.fixture
def outcome(cluster, provider, certificates):
    """Makes a method whose keys are at this host, and logs in with it."""
    cluster.expect("the identity provider can't be used")

    def try_method(host, authority=certificates.issuing):
        name = f"m{time.monotonic_ns()}"
        config = {"JWKSURL": f"https://{host}:{provider.port}/", "JWKSCACert": authority, "BoundAudiences": ["serai"]}
        add_method(cluster.agent(), name, "jwt", config, "web")
        return services(login(cluster.agent(), name, provider.token("serai")))

    return try_method


def test_a_provider_is_reached_through_the_proxy_and_trusted_by_its_issuing_ca(outcome, proxy, provider, certificates):
    for host in ("id.test", "192.0.2.1"):
        assert outcome(host) == ["web"]
        assert f"CONNECT {host}:{provider.port}" in proxy.requests
    assert outcome("id.test", certificates.root) == ["web"]
    assert "certificate verify failed" in outcome("id.test", provider.authority).text
    for host in ("other.test", "192.0.2.2"):
        assert f"the certificate is not valid for {host}" in outcome(host).text
    assert "can't be used" in outcome("id.inside.test").text
    assert not [line for line in proxy.requests if "inside.test" in line]


def test_a_refusal_of_the_proxy_is_told_without_the_password(cluster, outcome, proxy, monkeypatch):
    monkeypatch.setattr(proxy, "password", "another")
    refusal = outcome("id.test").text
    assert refusal.endswith(f"the proxy 127.0.0.1:{proxy.server_port}: it responds to CONNECT with the status 407")
    eventually(lambda: any(node.logged("status 407") for node in cluster.servers), what="a server logs the refusal")
    assert not any(node.logged("sesame") for node in cluster.nodes)


def test_an_http_check_uses_the_proxy_as_in_consul(cluster, proxy):
    agent = cluster.agent()
    agent.put("/v1/agent/check/register", {"Name": "far", "HTTP": "http://far.test/health", "Interval": "1s"})
    eventually(lambda: agent.get("/v1/agent/checks")["far"], lambda check: check["Status"] == "passing")
    agent.put("/v1/agent/check/deregister/far")
    assert "GET http://far.test/health" in proxy.requests


@contextlib.contextmanager
def pods(cluster, provider, name, reviewing):
    """Yields a token for the method of a Kubernetes that calls `reviewing` during each review."""

    class Kubernetes(Pages):
        def log_message(self, *_):
            pass

        def do_GET(self):
            self.tell(200, {})

        def do_POST(self):
            self.rfile.read(int(self.headers["Content-Length"]))
            reviewing()
            self.tell(201, {"status": {"authenticated": True, "user": {"username": "system:serviceaccount:shop:web"}}})

    with QuietServer(("127.0.0.1", 0), Kubernetes) as server:
        server.socket.listen(512)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        token = provider.token("kubernetes")
        config = {"Host": f"http://127.0.0.1:{server.server_port}", "CACert": provider.authority}
        add_method(cluster.agent(), name, "kubernetes", {**config, "ServiceAccountJWT": token + "\n"}, "web")
        yield token
        server.shutdown()


def test_more_logins_than_may_run_wait_for_their_turn(cluster, provider):
    with pods(cluster, provider, "many", lambda: time.sleep(0.5)) as token:
        answers = logins_at_once(cluster.agent(), "many", token, 250)
    assert not [answer for answer in answers if not answer.ok][:3]
    assert len({answer.json()["SecretID"] for answer in answers}) == 250


def test_a_login_outlives_the_server_that_it_waits_at(cluster, provider):
    address = cluster.agent().logged("using a server")[-1].rpartition("address=")[2].partition(":")[0]
    server = next(server for server in cluster.servers if server.host == address)
    with pods(cluster, provider, "moved", server.kill) as token:
        assert services(login(cluster.agent(), "moved", token)) == ["web"]
    server.start()
