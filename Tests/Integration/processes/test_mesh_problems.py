# takes: 45 s
# needs: envoy
"""What keeps a proxy from working is one warning in the log, and `connect status` shows it."""

import json

import pytest
from harness import eventually, stays
from harness.processes import free_port

ATTEMPTS = "cluster.local_agent.upstream_rq_total"


def problems(node, id):
    """The texts of `connect status -format=json`."""
    proxies = json.loads(node.serai("connect", "status", "-format=json").stdout)
    return [problem["Text"] for proxy in proxies if proxy["ProxyID"] == id for problem in proxy["Problems"]]


def warnings(node, text):
    return [line for line in node.logged(text) if "[WARN]" in line]


def await_attempts(envoy, end_stream):
    """Returns when Envoy has another stream after this."""
    before = envoy.stat(ATTEMPTS)
    end_stream()
    eventually(lambda: envoy.stat(ATTEMPTS), lambda count: count > before, what="Envoy connects again")
    eventually(lambda: envoy.stat("control_plane.connected_state"))


def test_a_sidecar_that_is_deregistered_before_its_envoy_stops_is_no_warning(mesh):
    leaving = mesh.service("leaving")
    leaving.envoy.wait()
    await_attempts(leaving.envoy, lambda: leaving.node.put("/v1/agent/service/deregister/leaving", token=leaving.token))
    mesh.allow("web", "leaving")
    eventually(lambda: "svc/(?:web)" in leaving.envoy.config())
    assert warnings(leaving.node, "leaving") == []
    assert len(leaving.node.logged("is no longer registered")) == 1
    assert problems(leaving.node, "leaving-sidecar-proxy") == []


def test_a_proxy_whose_token_has_ended_is_reported_once_and_in_words(mesh):
    mesh.cluster.expect("refused a proxy")
    token = mesh.cluster.token(services=["revoked"])
    revoked = mesh.register("revoked")
    mesh.sidecar(revoked, token=token).wait()
    await_attempts(revoked.envoy, lambda: mesh.cluster.any_server().delete(f"/v1/acl/token/{token.accessor}"))
    text = "the agent refuses this proxy: ACL not found. It gets new intentions, but no instances or certificates"
    eventually(lambda: problems(revoked.node, "revoked-sidecar-proxy"), [text].__eq__)
    (line,) = warnings(revoked.node, "revoked-sidecar-proxy")
    assert "ACL not found" in line
    assert "denied(" not in line
    assert "revoked-sidecar-proxy: the agent refuses" in revoked.node.serai("connect", "status").stdout
    # The plain route lists only connected proxies.
    assert revoked.envoy.stream() is None


def test_upstreams_that_cannot_work_are_named(mesh):
    elsewhere = {"DestinationName": "far", "Datacenter": "dc9"}
    query = {"DestinationName": "nearest", "DestinationType": "prepared_query"}
    web = mesh.service("web", upstreams=[elsewhere, query])
    found = eventually(
        lambda: problems(web.node, "web-sidecar-proxy"),
        lambda texts: len(texts) == 2 and "(nearest): 404 Query not found" in texts[0],
    )
    assert "(far): the datacenter dc9 can't be reached" in found[1]
    mesh.allow("anyone", "web")
    stays(lambda: warnings(web.node, "an upstream of a proxy can't be used"), lambda lines: len(lines) == 1, seconds=1)
    assert len(warnings(web.node, "Query not found")) == 1


def test_the_built_in_proxy_names_the_settings_that_it_ignores(mesh):
    config = {"bind_adress": "127.0.0.1", "local_request_timeout_ms": 5, "protocol": "tcp"}
    upstream = {"DestinationName": "api", "Config": {"connect_timeout_ms": 5}}
    plain = mesh.service("plain", upstreams=[upstream], proxy={"Config": config}, envoy=False)
    log = eventually(lambda: plain.proxy.process.tail(20), lambda text: text.count("has no effect") == 3)
    assert "Config.bind_adress has no effect: Serai does not know this key" in log
    assert "Config.local_request_timeout_ms has no effect: only Envoy obeys it" in log
    assert "Upstreams[api].Config.connect_timeout_ms has no effect" in log


def test_a_gateway_without_an_entry_says_what_it_waits_for(mesh):
    gateway = mesh.gateway("terminating", "forgotten")
    reason = "there is no terminating-gateway entry"
    eventually(lambda: problems(gateway.node, "forgotten"), lambda found: found and reason in found[0])
    eventually(lambda: warnings(gateway.node, reason), lambda lines: len(lines) == 1)
    mesh.write({"Kind": "terminating-gateway", "Name": "forgotten"})
    eventually(lambda: problems(gateway.node, "forgotten"), lambda found: found == [])


@pytest.mark.parametrize("uses_envoy", [True, False], ids=["envoy", "built-in"])
def test_a_caller_refuses_the_sidecar_of_another_service(mesh, uses_envoy):
    """The catalog still has a sidecar of `api` at an address that now belongs to `other`."""
    mesh.allow("web", "*")
    other = mesh.service("other", mesh.cluster.agent(2))
    proxy = {"DestinationServiceName": "api", "LocalServicePort": free_port()}
    stale = {"Kind": "connect-proxy", "Service": "api-sidecar-proxy", "Port": other.sidecar_port, "Proxy": proxy}
    mesh.cluster.any_server().put(
        "/v1/catalog/register", {"Node": "gone", "Address": other.node.host, "Service": stale}
    )
    web = mesh.service("web", upstreams=["api", "other"], envoy=uses_envoy)
    assert web.reaches("other").text == "other"

    def has_refused():
        assert not web.call("api", "/for-api").ok
        return (
            web.envoy.stat("ssl.fail_verify_san")
            if uses_envoy
            else "is for other, not for api" in web.proxy.process.tail(20)
        )

    eventually(has_refused, what="the caller has refused the certificate")
    assert "/for-api" not in [request.path for request in other.workload.requests]


def test_an_agent_says_once_why_it_has_no_server(mesh):
    agent, message = mesh.cluster.agent(), "no server can be used"
    before = len(warnings(agent, message))
    for server in mesh.cluster.servers:
        server.kill()
    lines = eventually(lambda: warnings(agent, message)[before:])
    assert "can't reach" in lines[0]
    stays(lambda: warnings(agent, message)[before:], lambda found: found == lines[:1])


def test_limits_that_only_sidecars_have_are_named_for_a_gateway(mesh):
    limits = {"MaxInboundConnections": 5, "UpstreamConfig": {"Defaults": {"Limits": {"MaxConnections": 5}}}}
    mesh.write({"Kind": "service-defaults", "Name": "edge", **limits})
    node = mesh.gateway("ingress", "edge").node
    for name in ["MaxInboundConnections", "Limits"]:
        eventually(lambda: " ".join(problems(node, "edge")), lambda text, name=name: f"{name} has no effect" in text)
