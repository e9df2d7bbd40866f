# takes: 45 s
# needs: envoy 1.38.2
"""Callers show a token of an identity provider. Sidecars beside an agent and a server check it, and an API gateway."""

import base64
import json
from functools import partial

import pytest
from harness import Load, eventually, free_port, request, stays
from identity_provider import IdentityProvider

ENVOY_VERSION = "1.38.2"
STAFF = {"Providers": [{"Name": "staff"}]}
ADMINS = {"Providers": [{"Name": "staff", "VerifyClaims": [{"Path": ["perms", "role"], "Value": "admin"}]}]}
ROLES = {"role": ["user", "admin"]}


def bearer(token):
    return {"Authorization": f"Bearer {token}"} if token else {}


@pytest.fixture
def provider(mesh, folder):
    with IdentityProvider(folder) as provider:
        trust = {"TLSCertificates": {"TrustedCA": {"InlineString": provider.authority}}}
        remote = {"URI": f"{provider.url}/keys", "CacheDuration": "1s", "JWKSCluster": trust}
        issuer = {"Issuer": provider.url, "Audiences": ["shop"], "JSONWebKeySet": {"Remote": remote}}
        mesh.use_http()
        mesh.write({"Kind": "jwt-provider", "Name": "staff", **issuer})
        yield provider


class Guarded:
    """A service that demands a token from `web`, and a claim for /admin."""

    def __init__(self, mesh, node):
        permissions = [
            {"Action": "allow", "HTTP": {"PathPrefix": "/admin"}, "JWT": ADMINS},
            {"Action": "allow", "HTTP": {"PathPrefix": "/"}},
        ]
        sources = [{"Name": "web", "Permissions": permissions}]
        mesh.write({"Kind": "service-intentions", "Name": "api", "JWT": STAFF, "Sources": sources})
        self.instance = mesh.service("api", node)
        self.client = mesh.client(mesh.identity(mesh.register("web", mesh.cluster.agent(2))))

    def ask(self, token, path="/"):
        return request(self.instance.sidecar_url + path, headers=bearer(token), tls=self.client)

    def comes_to(self, status, token, path="/"):
        eventually(lambda: self.ask(token, path), lambda answer: answer.status == status, what=f"{path}: {status}")


@pytest.mark.parametrize("place", ["agents", "servers"])
def test_a_sidecar_checks_tokens_with_the_current_keys_of_the_provider(cluster, mesh, provider, place):
    api, guest = Guarded(mesh, getattr(cluster, place)[0]), provider.token("shop")
    api.comes_to(200, guest)
    assert api.ask("").status == 401
    assert api.ask(guest, "/admin").status == 403
    assert api.ask(provider.token("shop", perms=ROLES), "/admin").status == 200
    assert api.ask(provider.token("shop", exp=1)).status == 401
    assert api.ask(provider.token("shop", iss=None)).status == 401
    assert api.ask(guest, "/ADMIN;x").status == 403
    assert api.ask(provider.token("bank")).status == 403
    assert not any("Authorization" in asked.headers for asked in api.instance.workload.requests)
    provider.rotate_keys()
    api.comes_to(401, guest)
    api.comes_to(200, provider.token("shop"))


def test_an_agent_that_restarts_without_the_provider_still_has_its_latest_keys(cluster, mesh, provider):
    api = Guarded(mesh, cluster.agent(1))
    api.comes_to(200, provider.token("shop"))
    provider.rotate_keys()
    token = provider.token("shop")
    api.comes_to(200, token)
    provider.switch_off()
    cluster.agent(1).stop()
    cluster.agent(1).start()
    api.instance.envoy.wait()
    stays(lambda: api.ask(token), lambda answer: answer.ok)


def test_an_api_gateway_demands_a_token_only_where_a_rule_says_so(cluster, mesh, provider):
    node, port, page = cluster.agent(1), free_port(), {"Services": [{"Name": "page"}]}
    front = {"Kind": "api-gateway", "Name": "front"}
    inside = {"Matches": [{"Path": {"Match": "prefix", "Value": "/staff"}}], "Filters": {"JWT": ADMINS}, **page}
    mesh.write(
        {**front, "Listeners": [{"Name": "open", "Port": port, "Protocol": "http"}]},
        {"Kind": "http-route", "Name": "page", "Parents": [front], "Rules": [inside, page]},
    )
    mesh.service("page", cluster.agent(2))
    mesh.allow("front", "page")
    mesh.gateway("api", "front", node)

    def visit(path, token=""):
        return request(f"http://{node.host}:{port}{path}", headers=bearer(token))

    admin = provider.token("shop", perms=ROLES)
    eventually(lambda: visit("/"), lambda answer: answer.ok)
    eventually(lambda: visit("/staff", admin), lambda answer: answer.ok)
    assert [visit("/staff", token).status for token in ("", provider.token("shop"), admin)] == [401, 403, 200]


def test_the_first_demand_fails_no_valid_token_and_a_silent_provider_only_delays_it(cluster, mesh, provider):
    cluster.expect("the keys for tokens are unknown")
    mesh.allow("api", "api")
    api, token = mesh.service("api", upstreams=["api"]), provider.token("shop")
    api.reaches("api")
    intentions = {"Kind": "service-intentions", "Name": "api", "Sources": [{"Name": "api", "Action": "allow"}]}
    provider.delay = 0.5
    with Load(lambda: api.call("api", headers=bearer(token))):
        mesh.write({**intentions, "JWT": STAFF})
        eventually(lambda: api.call("api").status == 401)
    mesh.write(intentions)
    api.reaches("api")
    provider.delay = 60
    mesh.write({**intentions, "JWT": STAFF})
    eventually(lambda: api.call("api", headers=bearer(token)).status == 403)


@pytest.mark.parametrize("headers", [("x-user", "x-user"), ("x-user", "x-partner")])
def test_the_service_gets_only_the_payloads_of_valid_tokens(cluster, mesh, provider, headers):
    keys = {"Local": {"JWKS": base64.b64encode(json.dumps(provider.keys).encode()).decode()}}
    names = dict(zip(["one", "two"], headers, strict=True))
    for name, header in names.items():
        settings = {"Issuer": name, "JSONWebKeySet": keys, "Forwarding": {"HeaderName": header}}
        mesh.write({"Kind": "jwt-provider", "Name": name, **settings})
    either, port = {"Providers": [{"Name": name} for name in names]}, free_port()
    rule = {"Filters": {"JWT": either}, "Services": [{"Name": "page"}]}
    mesh.write(
        {"Kind": "service-intentions", "Name": "api", "JWT": either, "Sources": [{"Name": "api", "Action": "allow"}]},
        {"Kind": "api-gateway", "Name": "front", "Listeners": [{"Port": port, "Protocol": "http"}]},
        {"Kind": "http-route", "Name": "page", "Parents": [{"Name": "front"}], "Rules": [rule]},
    )
    mesh.allow("front", "page")

    def seen(call):
        return json.dumps({name: call.headers[name] for name in (*headers, "Authorization") if name in call.headers})

    api = mesh.service("api", upstreams=["api"], respond=seen)
    mesh.service("page", respond=seen)
    gateway = f"http://{mesh.gateway('api', 'front').node.host}:{port}/"
    for name, header in names.items():
        token = provider.token("shop", iss=name)
        sent = bearer(token) | dict.fromkeys(headers, "claimed")
        for call in (partial(api.call, "api", headers=sent), partial(request, gateway, headers=sent)):
            assert eventually(call, lambda answer: answer.ok).json() == {header: token.split(".")[1]}
