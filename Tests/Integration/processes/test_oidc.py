# takes: 50 s
# needs: chromium
"""Logins with an identity provider: signed tokens, people in a real browser, and service accounts of Kubernetes.

The provider changes its keys, disappears, and has a wrong clock. test_timed_cluster.py measures how long logins wait.
"""

import contextlib
import json
import re
import time
import urllib.parse
from http.server import BaseHTTPRequestHandler
from typing import ClassVar

import pytest
from harness import SERAI, Browser, Setting, Token, eventually, request
from identity_provider import IdentityProvider, Server, openssl
from logins import login

SETTING = Setting("bootstrapped", agents=1, tls=False, bootstrap=True)
#: A server asks for unknown keys at most once in so many seconds.
PAUSE = 5.0
BACK = "http://localhost:8550/oidc/callback"


def add(cluster, name, kind, config, *rules):
    cluster.agent().put("/v1/acl/auth-method", {"Name": name, "Type": kind, "MaxTokenTTL": "10m", "Config": config})
    for rule in rules:
        cluster.agent().put("/v1/acl/binding-rule", {"AuthMethod": name, **rule})


def refused(answer, text):
    assert answer.status not in (0, 200) and text in answer.text, answer


@pytest.fixture(scope="module")
def provider(cluster):
    """It stands behind the auth methods `programs` and `people`."""
    with IdentityProvider(cluster.folder / "provider") as running:
        discovery = {
            "OIDCDiscoveryURL": running.url,
            "OIDCDiscoveryCACert": running.authority,
            "ClaimMappings": {"name": "name"},
        }
        service = {"BindType": "service", "BindName": "${value.name}"}
        add(cluster, "programs", "jwt", {**discovery, "BoundAudiences": ["consul.io"]}, service)
        cluster.agent().put("/v1/acl/role", {"Name": "operators"})
        client = {
            "OIDCClientID": running.client,
            "OIDCClientSecret": running.secret,
            "AllowedRedirectURIs": [BACK],
            "ListClaimMappings": {"groups": "groups"},
        }
        role = {"BindType": "role", "BindName": "operators", "Selector": '"operators" in list.groups'}
        add(cluster, "people", "oidc", {**discovery, **client}, role)
        yield running


@pytest.fixture
def server(cluster):
    return cluster.servers[0]


# MARK: programs


def test_programs_log_in_with_signed_tokens(cluster, provider):
    for node in cluster.nodes:
        answer = login(node, "programs", provider.token("consul.io", name="web"))
        assert answer.ok and answer.json()["ServiceIdentities"] == [{"ServiceName": "web"}], answer
        node.get("/v1/acl/token/self", token=Token(answer.json()["SecretID"]))


def test_wrong_tokens_are_refused_with_the_reason(server, provider, folder):
    def token(**changes):
        return provider.token("consul.io", name="web", **changes)

    stranger = folder / "stranger.pem"
    openssl("genpkey", "-algorithm", "RSA", "-pkeyopt", "rsa_keygen_bits:2048", "-out", stranger)
    unknown = "no known key successfully validated the token signature"
    for credential, text in [
        (token(exp=int(time.time()) - 100), "token is expired (exp)"),
        (provider.token("vault", name="web"), "aud claim does not match any bound audience"),
        (token(iss="https://127.0.0.1:1"), "invalid issuer claim (iss)"),
        (token(key=stranger), unknown),
        (token(kid="other", key=stranger), unknown),
        ("x", "error parsing token"),
    ]:
        refused(login(server, "programs", credential), text)


def test_clocks_may_differ_by_a_minute(server, provider, monkeypatch):
    def login_with_clock(ahead):
        monkeypatch.setattr(provider, "clock", ahead)
        return login(server, "programs", provider.token("consul.io", name="web"))

    assert login_with_clock(60).ok
    assert login_with_clock(-60).ok
    refused(login_with_clock(300), "token not valid yet (nbf)")


def test_keys_change_and_the_provider_disappears(server, provider):
    old = provider.token("consul.io", name="web")
    provider.rotate_keys()
    new = provider.token("consul.io", name="web")
    # After this time, the first login must succeed.
    time.sleep(PAUSE)
    assert login(server, "programs", new).ok
    refused(login(server, "programs", old), "no known key")
    provider.switch_off()
    answer = login(server, "programs", new)
    provider.switch_on()
    assert answer.ok


class Strange(BaseHTTPRequestHandler):
    def log_message(self, *words: object) -> None:
        pass

    def do_GET(self) -> None:
        if self.path == "/silent":
            time.sleep(3600)
        elif self.path == "/elsewhere":
            self.send_response(302)
            self.send_header("Location", "http://127.0.0.1:9/")
            self.end_headers()
        else:
            self.send_response(200)
            self.end_headers()
            with contextlib.suppress(OSError):
                self.wfile.write(b" " * 2_000_000)


def test_strange_providers_are_refused(cluster, server, provider, folder):
    cluster.expect("the identity provider can't be used")
    credential = provider.token("consul.io")
    with Server(folder, Strange) as strange:
        for path, authority, text in [
            ("large", strange.authority, "longer than 1048576 bytes"),
            ("elsewhere", strange.authority, "redirected from https to http"),
            ("silent", strange.authority, "timed out"),
            ("unknown", "", "certificate verify failed"),
        ]:
            add(cluster, path, "jwt", {"JWKSURL": f"{strange.url}/{path}", "JWKSCACert": authority})
            refused(login(server, path, credential), text)


# MARK: people


def test_any_server_ends_a_login(cluster, provider):
    def ask(server, step, body):
        return cluster.servers[server].ask(f"/v1/acl/oidc/{step}", "POST", body, token=Token())

    begun = {"AuthMethod": "people", "RedirectURI": BACK, "ClientNonce": "mine", "Meta": {"host": "here"}}
    answer = ask(0, "auth-url", begun)
    assert answer.ok
    asked = dict(urllib.parse.parse_qsl(answer.json()["AuthURL"].partition("?")[2]))
    code = urllib.parse.parse_qs(provider.begin("ada", asked).partition("?")[2])["code"][0]
    ended = {"AuthMethod": "people", "State": asked["state"], "Code": code, "ClientNonce": "mine"}
    refused(ask(1, "callback", {**ended, "ClientNonce": "x"}), "nonce")
    answer = ask(1, "callback", ended)
    assert answer.ok
    assert [role["Name"] for role in answer.json()["Roles"]] == ["operators"]
    assert '{"host":"here"}' in answer.json()["Description"]
    refused(ask(1, "callback", ended), "invalid_grant")
    refused(ask(0, "auth-url", {**begun, "RedirectURI": "https://elsewhere.test/"}), "unauthorized redirect_uri")


def log_in_from_the_terminal(cluster, browser, name, sink):
    """Returns the exit status of the command, and all that it has said."""
    words = ["env", "-u", "DISPLAY", "-u", "BROWSER", SERAI, "login", "-type=oidc", "-method=people"]
    command = cluster.spawn(name, [*words, f"-token-sink-file={sink}"], cluster.agent().environment(Token()))
    address = eventually(lambda: re.search(r"(https://\S+)\n", command.output))[1]
    for path, status in [("/", 404), ("/oidc/callback", 400), ("/oidc/callback?code=x&state=y", 400)]:
        assert request(f"http://localhost:8550{path}").status == status
    page = browser.open(address)
    page.fill("[name=user]", name)
    page.press("Enter")
    page.until("['You are logged in', 'The login has failed'].includes(document.title)")
    return command.child.wait(30), command.output


def test_people_use_a_browser(cluster, provider, folder):
    with Browser(folder, [provider.certificate]) as browser:
        code, text = log_in_from_the_terminal(cluster, browser, "ada", folder / "ada")
        assert code == 0, text
        assert (folder / "ada").stat().st_mode & 0o777 == 0o600
        made = cluster.servers[2].get("/v1/acl/token/self", token=Token((folder / "ada").read_text().strip()))
        assert [role["Name"] for role in made["Roles"]] == ["operators"]
        # Whom no rule knows gets no token.
        code, text = log_in_from_the_terminal(cluster, browser, "eve", folder / "eve")
        assert code == 1 and "Permission denied" in text and not (folder / "eve").exists()


# MARK: Kubernetes


class Kubernetes(BaseHTTPRequestHandler):
    """The two requests that a login needs. It knows one token."""

    token = ""
    annotations: ClassVar[dict[str, str]] = {}

    def tell(self, status: int, content: object) -> None:
        body = json.dumps(content).encode()
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *words: object) -> None:
        pass

    def do_POST(self) -> None:
        review = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        is_right = self.path == "/apis/authentication.k8s.io/v1/tokenreviews" and review["kind"] == "TokenReview"
        if not is_right or self.headers["Authorization"] != "Bearer a.reviewer.token":
            return self.tell(403, {"kind": "Status"})
        if review["spec"]["token"] != self.token:
            return self.tell(201, {"kind": "TokenReview", "status": {"error": "invalid bearer token"}})
        user = {"username": "system:serviceaccount:shop:web", "uid": "7"}
        return self.tell(201, {"kind": "TokenReview", "status": {"authenticated": True, "user": user}})

    def do_GET(self) -> None:
        if self.path == "/api/v1/namespaces/shop/serviceaccounts/web":
            self.tell(200, {"kind": "ServiceAccount", "metadata": {"name": "web", "annotations": self.annotations}})
        else:
            self.tell(404, {"kind": "Status"})


def test_pods_log_in(cluster, server, provider, folder):
    Kubernetes.token = provider.token("kubernetes")
    with Server(folder, Kubernetes) as api:
        config = {"Host": api.url, "CACert": api.authority, "ServiceAccountJWT": "a.reviewer.token"}
        rule = {"BindType": "service", "BindName": "${serviceaccount.name}"}
        add(cluster, "pods", "kubernetes", config, {**rule, "Selector": "serviceaccount.namespace==shop"})
        for name in ("web", "front"):
            answer = login(server, "pods", Kubernetes.token)
            assert answer.ok and answer.json()["ServiceIdentities"] == [{"ServiceName": name}], answer
            Kubernetes.annotations = {"consul.hashicorp.com/service-name": "front"}
        refused(login(server, "pods", provider.token("x")), "invalid bearer token")
