# takes: 70 s
# needs: envoy
"""`serai doctor` when tokens are refused, proxies get no configuration, and routes lead nowhere."""

import uuid

import advice
import doctor
import pytest
from harness import Token, eventually


@pytest.fixture(scope="module")
def reader(cluster):
    return cluster.token('operator = "read"\nservice_prefix "" { policy = "read" }')


@pytest.fixture(scope="module")
def blind(cluster):
    return cluster.token('operator = "read"')


def on_node(cluster, node, right):
    """The file with the token that a remedy asks for."""
    services = 'service_prefix "" { policy = "read" }' if right == "read" else ""
    return {"operator.token": cluster.token(f'agent "{node}" {{ policy = "{right}" }}\n{services}').secret}


def test_a_split_to_a_subset_without_instances(mesh, reader, blind):
    asked = mesh.cluster.agent(2)
    mesh.use_http()
    mesh.service("api", envoy=False, Meta={"version": "1"})
    subsets = {f"v{number}": {"Filter": f"Service.Meta.version == {number}"} for number in (1, 2)}
    splits = [{"Weight": 90, "ServiceSubset": "v1"}, {"Weight": 10, "ServiceSubset": "v2"}]
    mesh.healthy("api")
    mesh.write({"Kind": "service-resolver", "Name": "api", "Subsets": subsets})
    mesh.write({"Kind": "service-splitter", "Name": "api", "Splits": splits})
    finding = doctor.finds(asked, "route-nowhere", "api", token=reader, only=True, Summary="subset v2 of api")
    shown = advice.follow(mesh.cluster, asked, finding, token=reader)
    assert "service-splitter" in shown and '"v2"' in shown
    assert "api" not in str(doctor.is_well(asked, blind))
    mesh.service("api", id="api-2", Meta={"version": "2"})
    doctor.is_well(asked, reader)


def test_a_route_behind_a_wider_one(mesh, reader, blind):
    asked, router = mesh.cluster.agent(2), {"Kind": "service-router", "Name": "cart"}
    mesh.use_http()
    mesh.service("cart", envoy=False)
    mesh.healthy("cart")
    unless = {"PathRegex": "/v[12]/a", "Header": [{"Name": "x-role", "Exact": "guest", "Invert": True}]}
    routes = [{"Match": {"HTTP": match}} for match in ({"PathPrefix": "/v"}, unless)]
    mesh.write({**router, "Routes": routes})
    finding = doctor.finds(asked, "rule-unused", "cart", token=reader, only=True, Summary="takes all its requests")
    assert "/v[12]/a" in advice.follow(mesh.cluster, asked, finding, token=reader)
    assert "cart" not in str(doctor.is_well(asked, blind))
    mesh.write({**router, "Routes": routes[::-1]})
    doctor.is_well(asked, reader)


def test_an_upstream_that_only_one_sidecar_of_a_service_has(mesh, reader):
    agent = mesh.cluster.agent()
    for number, upstreams in enumerate([[], [{"DestinationName": "typo", "LocalBindPort": 9191}]]):
        proxy = {"DestinationServiceName": "shop", "Upstreams": upstreams}
        sidecar = {"ID": f"shop-{number}", "Name": "shop-proxy", "Kind": "connect-proxy", "Port": 21_100 + number}
        agent.put("/v1/agent/service/register", sidecar | {"Proxy": proxy})
    finding = doctor.finds(agent, "route-nowhere", "typo", token=reader, Summary="calls from shop to typo")
    assert finding["Command"] == "serai catalog nodes -service typo"
    # Without node:read, the list would always be empty.
    token = mesh.cluster.token('service "typo" { policy = "read" }\nnode_prefix "" { policy = "read" }')
    assert not advice.follow(mesh.cluster, agent, finding, token=token)
    mesh.service("typo", envoy=False)
    doctor.is_well(agent, reader)
    assert agent.name in advice.follow(mesh.cluster, agent, finding, token=token)


def test_a_proxy_that_does_not_run_and_then_has_the_wrong_token(mesh, reader, blind):
    # A check may change while the token has no rights.
    mesh.cluster.expect("refused a proxy", "the catalog refused", "lacks permission")
    asked, web = mesh.cluster.servers[0], mesh.register("web")
    finding = doctor.finds(asked, "proxy-unconfigured", web.node, token=reader, only=True, Command="web-sidecar")
    assert finding["Command"].endswith("serai connect envoy -token-file service.token -proxy-id web-sidecar-proxy")

    refused = advice.keep_running(mesh, asked, finding, {"service.token": web.token.secret})
    token = f"/v1/acl/token/{web.token.accessor}"
    mesh.healthy("web")
    doctor.is_well(asked, reader)
    asked.put(token, {"ServiceIdentities": []})
    finding = doctor.finds(asked, "proxy-unconfigured", token=reader, Summary="refuses")
    assert "web" in advice.follow(mesh.cluster, asked, finding, on_node(mesh.cluster, web.node, "read"))
    assert "web" not in str(doctor.ask(asked, blind))
    refused.kill()
    asked.put(token, {"ServiceIdentities": [{"ServiceName": "web"}]})
    # The command ends if its agent has not heard of that yet.
    eventually(lambda: web.node.get("/v1/agent/service/web-sidecar-proxy", token=web.token))
    mesh.sidecar(web)
    doctor.is_well(asked, reader)


def test_a_service_in_a_file_whose_token_lacks_the_right(cluster, reader, blind):
    cluster.expect("the catalog refused")
    agent, asked = cluster.agent(2), cluster.agent(1)
    agent.config["service"] = {"name": "billing", "token": cluster.service_token("other").secret}
    agent.write_config()
    agent.serai("reload", check=False)
    finding = doctor.finds(asked, "token-refused", agent, token=reader, only=True, Summary="billing")
    assert "billing" in advice.follow(cluster, asked, finding, on_node(cluster, agent, "read"))
    assert "billing" not in str(doctor.finds(asked, "token-refused", agent, token=blind))
    del agent.config["service"]
    agent.reload()
    doctor.is_well(asked, reader)


def test_an_agents_own_token_is_deleted(cluster, blind):
    agent, asked, token = cluster.agent(2), cluster.servers[0], cluster.token('node_prefix "" { policy = "read" }')
    agent.put("/v1/agent/token/dns", {"Token": token.secret})
    asked.delete(f"/v1/acl/token/{token.accessor}")
    finding = doctor.finds(asked, "token-refused", agent, token=blind, only=True, Summary="acl.tokens.dns")
    assert token.secret not in str(doctor.ask(asked, blind))
    advice.follow(cluster, asked, finding, on_node(cluster, agent, "write") | {"dns.token": cluster.dns_secret})
    doctor.is_well(asked, blind)


def test_a_client_that_keeps_sending_an_unknown_token(cluster, blind):
    agent, asked, unknown = cluster.agent(2), cluster.servers[0], Token(str(uuid.uuid4()))

    def look():
        for _ in range(5):
            agent.ask("/v1/kv/a", token=unknown)
        return [(one["Code"], one["Subjects"]) for one in doctor.ask(asked, blind)["Findings"]]

    eventually(look, lambda found: found == [("token-refused", ["agent-2"])])
    advice.follow(cluster, asked, doctor.finds(asked, "token-refused", token=blind))
    doctor.is_well(asked, blind)
