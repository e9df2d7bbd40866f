# takes: 60 s
"""Service accounts of a real kube-apiserver log in: by a review of their tokens, and by its published keys."""

import json
import os
import pathlib
import secrets

import pytest
from company import Certificates
from conftest import new_folder
from harness import Token, eventually, free_port, request, tls_context
from identity_provider import openssl
from logins import add_method, login, logins_at_once, services

PROGRAMS = pathlib.Path(os.environ["PROVIDERS"])
RBAC = "/apis/rbac.authorization.k8s.io/v1"
ACCOUNTS = "/api/v1/namespaces/shop/serviceaccounts"


class Kubernetes:
    """Its certificate is from an issuing CA, and the auth methods know only this CA."""

    def __init__(self, cluster):
        folder, port = new_folder(), free_port()
        store, peers = (f"http://127.0.0.1:{free_port()}" for _ in range(2))
        self.url, self.admin = f"https://127.0.0.1:{port}", secrets.token_hex()
        certificates = Certificates(folder, "IP:127.0.0.1")
        self.authority, self.tls = certificates.issuing, tls_context(certificates.root)
        openssl("genrsa", "-out", folder / "accounts.key", "2048")
        (folder / "users.csv").write_text(f"{self.admin},admin,1,system:masters\n")
        etcd = {
            "data-dir": folder / "etcd",
            "listen-client-urls": store,
            "advertise-client-urls": store,
            "listen-peer-urls": peers,
            "initial-advertise-peer-urls": peers,
            "initial-cluster": f"default={peers}",
        }
        server = {
            "etcd-servers": store,
            "bind-address": "127.0.0.1",
            "advertise-address": "127.0.0.1",
            "endpoint-reconciler-type": "none",
            "secure-port": port,
            "tls-cert-file": certificates.chain,
            "tls-private-key-file": certificates.key,
            "token-auth-file": folder / "users.csv",
            "authorization-mode": "RBAC",
            "service-cluster-ip-range": "10.96.0.0/24",
            "service-account-issuer": self.url,
            "service-account-key-file": folder / "accounts.key",
            "service-account-signing-key-file": folder / "accounts.key",
        }
        for name, flags in {"etcd": etcd, "kube-apiserver": server}.items():
            cluster.spawn(name, [PROGRAMS / name, *(f"--{flag}={value}" for flag, value in flags.items())])
        eventually(lambda: self.ask("GET", "/readyz"), what="Kubernetes is ready", seconds=240, pause=1)
        self.create("/api/v1/namespaces", "shop")

    def ask(self, method, path, body=None):
        headers = {"Authorization": f"Bearer {self.admin}", "Content-Type": "application/json"}
        answer = request(self.url + path, method, body, headers=headers, tls=self.tls)
        assert answer.status in (200, 201), answer
        return answer.text

    def create(self, path, name, annotations=None, **fields):
        self.ask("POST", path, {"metadata": {"name": name, "annotations": annotations}, **fields})

    def allow(self, role, **subject):
        reference = {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": role}
        self.create(f"{RBAC}/clusterrolebindings", secrets.token_hex(4), roleRef=reference, subjects=[subject])

    def token(self, account, *audiences):
        made = self.ask("POST", f"{ACCOUNTS}/{account}/token", {"spec": {"audiences": audiences}})
        return json.loads(made)["status"]["token"]


@pytest.fixture(scope="module")
def kubernetes(cluster):
    """The method `pods` has a reviewer with exactly the rights that the manual names."""
    running = Kubernetes(cluster)
    for name in ("reviewer", "web"):
        running.create(ACCOUNTS, name)
    rules = [
        {"apiGroups": ["authentication.k8s.io"], "resources": ["tokenreviews"], "verbs": ["create"]},
        {"apiGroups": [""], "resources": ["serviceaccounts"], "verbs": ["get"]},
    ]
    running.create(f"{RBAC}/clusterroles", "reviewer", rules=rules)
    running.allow("reviewer", kind="ServiceAccount", namespace="shop", name="reviewer")
    running.allow("system:service-account-issuer-discovery", kind="Group", name="system:unauthenticated")
    config = {"Host": running.url, "CACert": running.authority, "ServiceAccountJWT": running.token("reviewer")}
    selector = "serviceaccount.namespace == shop"
    add_method(cluster.agent(), "pods", "kubernetes", config, "${serviceaccount.name}", selector)
    eventually(lambda: request(f"{running.url}/openid/v1/jwks", tls=running.tls).ok, what="the rights count")
    return running


def test_a_pod_gets_the_rights_of_its_service_and_no_others(kubernetes, node):
    answer = login(node, "pods", kubernetes.token("web"))
    assert services(answer) == ["web"]
    token = Token(answer.json()["SecretID"])
    node.put("/v1/agent/service/register", {"Name": "web"}, token=token)
    assert node.ask("/v1/agent/service/register", "PUT", {"Name": "db"}, token=token).status == 403
    node.put("/v1/agent/service/deregister/web", token=token)
    node.post("/v1/acl/logout", token=token)


def test_an_annotation_names_the_service_and_a_deleted_account_is_refused(kubernetes, node):
    kubernetes.create(ACCOUNTS, node.name, {"consul.hashicorp.com/service-name": "front"})
    token = kubernetes.token(node.name)
    assert services(login(node, "pods", token)) == ["front"]
    kubernetes.ask("DELETE", f"{ACCOUNTS}/{node.name}")
    # Kubernetes remembers a good review for ten seconds.
    eventually(lambda: login(node, "pods", token), lambda answer: "lookup failed" in answer.text, pause=1)


def test_a_token_for_another_audience_is_refused(kubernetes, node):
    assert "lookup failed" in login(node, "pods", kubernetes.token("web", "vault")).text


@pytest.mark.parametrize(("source", "path"), [("OIDCDiscovery", ""), ("JWKS", "/openid/v1/jwks")])
def test_a_token_is_checked_with_the_published_keys(kubernetes, node, source, path):
    name = f"{source}-{node.name}"
    config = {
        f"{source}URL": kubernetes.url + path,
        f"{source}CACert": kubernetes.authority,
        "BoundAudiences": ["serai"],
        "ClaimMappings": {"/kubernetes.io/serviceaccount/name": "account", "/kubernetes.io/pod/name": "pod"},
    }
    add_method(node, name, "jwt", config, "${value.account}")
    # This token belongs to no pod.
    rule = {"AuthMethod": name, "BindType": "service", "BindName": "db", "Selector": "value.pod matches `^db-`"}
    node.put("/v1/acl/binding-rule", rule)
    assert services(login(node, name, kubernetes.token("web", "serai"))) == ["web"]
    assert "aud claim does not match" in login(node, name, kubernetes.token("web")).text


def test_500_pods_log_in_at_once(kubernetes, node):
    answers = logins_at_once(node, "pods", kubernetes.token("web"), 500)
    assert not [answer for answer in answers if services(answer) != ["web"]][:3]
    assert len({answer.json()["SecretID"] for answer in answers}) == 500
