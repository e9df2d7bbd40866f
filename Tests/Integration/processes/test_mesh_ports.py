# takes: 25 s
# needs: envoy 1.36.4
"""A service has several ports: the catalog and DNS name them, and callers reach each of them through the mesh."""

import pytest
from harness import eventually, free_port, request

ENVOY_VERSION = "1.36.4"


@pytest.fixture
def ports(mesh):
    """Each answers with its name."""
    return {name: mesh.workload(lambda _, name=name: name).port for name in ("http", "admin")}


@pytest.fixture
def api(cluster, mesh, ports):
    named = [{"Name": name, "Port": port} for name, port in ports.items()]
    return mesh.register("api", cluster.agent(2), Port=None, Ports=named)


def test_dns_and_the_catalog_name_each_port(cluster, api, ports):
    listed = [{"Name": name, "Port": port, "Default": name == "http"} for name, port in ports.items()]
    for node in (cluster.agent(1), cluster.servers[0]):
        eventually(lambda node=node: node.dig("api.service.consul"), what="api is healthy")
        for name, port in ports.items():
            assert [record.split()[2] for record in node.dig(f"{name}.port.api.service.consul", "SRV")] == [str(port)]
            assert node.dig(f"{name}.port.api.service.consul") == [api.node.host]
        assert node.dig("old.port.api.service.consul", "SRV") == []
        found = node.get("/v1/health/service/api")[0]["Service"]
        assert (found["Port"], found["Ports"]) == (ports["http"], listed)


def test_a_proxy_may_name_its_ports_in_snake_case(cluster, mesh):
    proxy = {"destination_service_name": "other", "local_service_ports": [{"name": "admin", "port": 1}]}
    definition = {"name": "other-sidecar-proxy", "kind": "connect-proxy", "port": free_port(), "proxy": proxy}
    cluster.agent().put("/v1/agent/service/register", definition, token=cluster.service_token("other"))
    [found] = cluster.agent().get("/v1/catalog/service/other-sidecar-proxy")
    assert found["ServiceProxy"]["LocalServicePorts"] == [{"Name": "admin", "Port": 1}]


@pytest.mark.parametrize("web_has_envoy", [True, False], ids=["from envoy", "from built-in"])
@pytest.mark.parametrize("api_has_envoy", [True, False], ids=["to envoy", "to built-in"])
def test_callers_reach_each_port_while_an_intention_allows_it(cluster, mesh, api, api_has_envoy, web_has_envoy):
    mesh.use_http()
    # An instance with a wrong port must not hide the others.
    proxy = {"DestinationServiceName": "api", "LocalServicePorts": [{"Port": 1}]}
    wrong = {"Service": "api-wrong", "Kind": "connect-proxy", "Port": 1, "Proxy": proxy}
    check = {"Name": "alive", "Status": "critical"}
    cluster.agent().put(
        "/v1/catalog/register", {"Node": "elsewhere", "Address": "127.0.0.99", "Service": wrong, "Check": check}
    )
    # The port `old` does not exist.
    local = {name: free_port() for name in ("", "http", "admin", "old")}
    upstreams = [{"DestinationName": "api", "DestinationPort": name, "LocalBindPort": local[name]} for name in local]
    mesh.sidecar(api, envoy=api_has_envoy)
    mesh.service("web", cluster.agent(1), envoy=web_has_envoy, upstreams=upstreams)
    mesh.healthy("api")
    mesh.healthy("web")

    def open_upstreams():
        answers = {name: request(f"http://127.0.0.1:{port}/", timeout=5) for name, port in local.items()}
        return {name: answer.text for name, answer in answers.items() if answer.ok}

    assert open_upstreams() == {}
    mesh.allow("web", "api")
    eventually(open_upstreams, lambda found: found == {"": "http", "http": "http", "admin": "admin"})
    if api_has_envoy and web_has_envoy:
        # Rules for requests apply to the default port alone. So they open no other.
        sources = [{"Name": "web", "Permissions": [{"Action": "allow", "HTTP": {"PathPrefix": "/"}}]}]
        mesh.write({"Kind": "service-intentions", "Name": "api", "Sources": sources})
        eventually(open_upstreams, lambda found: found == {"": "http"})
    cluster.agent().serai("intention", "delete", "web", "api")
    eventually(open_upstreams, lambda found: found == {})
