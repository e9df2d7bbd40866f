# takes: 40 s
# needs: envoy
"""Under default deny, proxies at client agents work with the token of their service, and with no other one."""

import pytest
from harness import Failed, eventually, free_port, request, stays

PROXIES = pytest.mark.parametrize("is_envoy", [True, False], ids=["envoy", "built-in"])


@pytest.fixture(scope="module")
def node_config():
    """An agent that is not told of a change would keep the old rights for an hour."""
    return {"acl": {"token_ttl": "1h"}}


@PROXIES
@pytest.mark.also_open
def test_a_call_passes_only_while_an_intention_allows_it(cluster, mesh, is_envoy):
    cluster.expect("connection denied")
    api = mesh.service("api", cluster.agent(2), envoy=is_envoy)
    web = mesh.service("web", cluster.agent(1), envoy=is_envoy, upstreams=["api"])
    mesh.healthy("api")
    mesh.healthy("web")
    stays(lambda: web.call("api"), lambda answer: not answer.ok, seconds=1)
    assert not api.workload.requests
    mesh.allow("web", "api")
    assert web.reaches("api").text == "api"
    mesh.deny("web", "api")
    eventually(lambda: web.call("api"), lambda answer: not answer.ok)


def test_a_gateway_reaches_a_service_at_another_agent(cluster, mesh):
    port = free_port()
    mesh.write(
        {"Kind": "ingress-gateway", "Name": "edge", "Listeners": [{"Port": port, "Services": [{"Name": "api"}]}]}
    )
    mesh.service("api", cluster.agent(2))
    mesh.gateway("ingress", "edge", cluster.agent(1))
    mesh.allow("edge", "api")
    eventually(lambda: request(f"http://{cluster.agent(1).host}:{port}/"), lambda answer: answer.text == "api")


def test_the_token_of_another_service_gets_no_configuration(cluster, mesh):
    cluster.expect("refused a proxy")
    api = mesh.register("api")
    envoy = mesh.sidecar(api, token=cluster.service_token("other"))
    eventually(lambda: api.node.logged("refused a proxy"))
    assert envoy.stream() is None
    assert "local_app" not in envoy.admin("/clusters").text


def test_a_deleted_token_ends_the_stream_but_envoy_keeps_its_configuration(cluster, mesh):
    cluster.expect("ACL not found")
    api, token = mesh.register("api"), cluster.token(services=["api"])
    envoy = mesh.sidecar(api, token=token)
    envoy.wait()
    cluster.any_server().delete(f"/v1/acl/token/{token.accessor}")
    eventually(envoy.stream, lambda stream: stream is None)
    assert "local_app" in envoy.admin("/clusters").text


def test_a_refusal_that_nobody_expected_fails_a_test(cluster, mesh):
    api = mesh.register("api")
    before = len(api.node.logged("refused a proxy"))
    envoy = mesh.sidecar(api, token=cluster.service_token("stranger"))
    eventually(lambda: len(api.node.logged("refused a proxy")) > before)
    envoy.process.kill()
    with pytest.raises(Failed, match="refused a proxy"):
        cluster.check_logs()
    cluster.expect("refused a proxy")
