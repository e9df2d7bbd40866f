# takes: 40 s
# needs: envoy, vault
"""A real Vault behind a proxy: identity tokens log in and pass sidecars, and people use its OIDC provider."""

import re
import secrets
import urllib.parse

import pytest
from company import Certificates, WebProxy
from conftest import new_folder
from harness import SERAI, Cluster, Token, eventually, request
from harness.vaults import ServerCertificate, Vault
from logins import add_method, login, services

BACK = "http://localhost:8550/oidc/callback"
CLAIMS = '{"name": {{identity.entity.name}}, "groups": {{identity.entity.groups.names}}}'
MAPPINGS = {"ClaimMappings": {"name": "name"}, "ListClaimMappings": {"groups": "groups"}}


@pytest.fixture(scope="module")
def cluster(setting):
    with WebProxy() as proxy, proxy.is_used_by(Cluster(new_folder(), setting)) as running:
        yield running


class Provider(Vault):
    """Only the proxy knows its name. Ada is in the group `ops`, and Bob in none."""

    def __init__(self, cluster):
        folder = new_folder()
        certificates = Certificates(folder, "DNS:vault.test,IP:127.0.0.1")
        self.authority = certificates.issuing
        served = ServerCertificate(certificates.chain, certificates.key, certificates.root)
        super().__init__(cluster, folder, public_host="vault.test", certificate=served)
        self.open()
        self.ask("sys/auth/userpass", {"type": "userpass"})
        self.ask("sys/policy/people", {"policy": 'path "identity/oidc/token/*" { capabilities = ["read"] }'})
        self.ask("identity/oidc/key/serai", {"allowed_client_ids": ["*"]})
        self.ask("identity/oidc/role/serai", {"key": "serai", "client_id": "serai", "template": CLAIMS})
        people = {name: self.person(name) for name in ("ada", "bob")}
        self.ask("identity/group", {"name": "ops", "member_entity_ids": [people["ada"]["entity_id"]]})
        self.people = {name: person["client_token"] for name, person in people.items()}

    def person(self, name):
        password = secrets.token_hex()
        self.ask(f"auth/userpass/users/{name}", {"password": password, "token_policies": ["people"]})
        session = self.ask(f"auth/userpass/login/{name}", {"password": password})["auth"]
        self.ask(f"identity/entity/id/{session['entity_id']}", {"name": name})
        return session

    def identity_token(self, name):
        return self.ask("identity/oidc/token/serai", token=self.people[name])["data"]["token"]


@pytest.fixture(scope="module")
def vault(cluster):
    return Provider(cluster)


@pytest.mark.parametrize(("source", "path"), [("OIDCDiscovery", ""), ("JWKS", "/.well-known/keys")])
def test_an_identity_token_logs_in_also_after_a_change_of_keys(vault, node, source, path):
    name = f"{source}-{node.name}"
    config = {f"{source}URL": f"{vault.url}/v1/identity/oidc{path}", f"{source}CACert": vault.authority}
    config |= {**MAPPINGS, "BoundAudiences": "serai"}
    add_method(node, name, "jwt", config, "${value.name}", "ops in list.groups")
    assert services(login(node, name, vault.identity_token("ada"))) == ["ada"]
    assert login(node, name, vault.identity_token("bob")).status == 403
    # Vault publishes the next key in advance, so only the one after it is unknown.
    for _ in range(2):
        vault.ask("identity/oidc/key/serai/rotate", {"verification_ttl": "1h"})
    token = vault.identity_token("ada")
    eventually(lambda: services(login(node, name, token)), lambda found: found == ["ada"], pause=1)


@pytest.fixture(scope="module")
def people(cluster, vault):
    """An auth method for the OIDC provider of Vault."""
    vault.ask("identity/oidc/scope/person", {"template": CLAIMS})
    vault.ask("identity/oidc/client/serai", {"redirect_uris": [BACK], "assignments": ["allow_all"], "key": "serai"})
    client = vault.ask("identity/oidc/client/serai")["data"]
    vault.ask("identity/oidc/provider/shop", {"allowed_client_ids": ["*"], "scopes_supported": ["person"]})
    config = {
        "OIDCDiscoveryURL": f"{vault.url}/v1/identity/oidc/provider/shop",
        "OIDCDiscoveryCACert": vault.authority,
        "OIDCClientID": client["client_id"],
        "OIDCClientSecret": client["client_secret"],
        "OIDCScopes": ["person"],
        "AllowedRedirectURIs": [BACK],
    }
    add_method(cluster.agent(), "people", "oidc", {**config, **MAPPINGS}, "${value.name}", "ops in list.groups")
    return "people"


@pytest.mark.parametrize("person", ["ada", "bob"])
def test_a_person_logs_in_with_the_command(cluster, vault, people, node, folder, person):
    words = [SERAI, "login", "-type=oidc", "-method", people, "-token-sink-file", folder / "token"]
    # Without a PATH the command finds no browser.
    command = cluster.spawn(f"login-{person}-{node.name}", words, {**node.environment(Token()), "PATH": str(folder)})
    query = eventually(lambda: re.search(r"https://vault.test\S+\?(\S+)\n", command.output), what="an address")[1]
    # This is what Vault's page does in the browser.
    granted = vault.ask(f"identity/oidc/provider/shop/authorize?{query}", token=vault.people[person])
    request(f"{BACK}?{urllib.parse.urlencode(granted)}")
    if person == "bob":
        assert command.child.wait(60) != 0
        assert "Permission denied" in command.output
        return
    assert command.child.wait(60) == 0, command.output
    token = Token((folder / "token").read_text().strip())
    assert services(node.ask("/v1/acl/token/self", token=token)) == ["ada"]


def test_a_sidecar_checks_identity_tokens(cluster, vault, mesh):
    issuer = f"{vault.url}/v1/identity/oidc"
    trust = {"TLSCertificates": {"TrustedCA": {"InlineString": vault.authority}}}
    keys = {"Remote": {"URI": f"{issuer}/.well-known/keys", "JWKSCluster": trust}}
    mesh.use_http()
    mesh.write({"Kind": "jwt-provider", "Name": "vault", "Issuer": issuer, "JSONWebKeySet": keys})
    demand = {"JWT": {"Providers": [{"Name": "vault"}]}, "Sources": [{"Name": "web", "Action": "allow"}]}
    mesh.write({"Kind": "service-intentions", "Name": "api", **demand})
    url = mesh.service("api", cluster.agent(1)).sidecar_url
    client = mesh.client(mesh.identity(mesh.register("web", cluster.agent(2))))
    headers = {"Authorization": f"Bearer {vault.identity_token('ada')}"}
    eventually(lambda: request(url, headers=headers, tls=client), lambda answer: answer.ok)
    assert request(url, tls=client).status == 401
