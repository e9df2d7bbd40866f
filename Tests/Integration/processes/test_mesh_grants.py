# takes: 15 s
# needs: envoy
"""A registration grants no more than a config entry would."""

import json

import pytest


def typed(kind, **fields):
    return {"name": "a", "typed_config": {"@type": f"type.googleapis.com/{kind}", **fields}}


def listener(*filters, **fields):
    kind = "envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager"
    return json.dumps({"filter_chains": [{"filters": [typed(kind, http_filters=filters, **fields)]}]})


def with_tls(**fields):
    kind = "envoy.extensions.transport_sockets.tls.v3.UpstreamTlsContext"
    return json.dumps({"name": "collector", "transport_socket": typed(kind, common_tls_context=fields)})


LUA, LISTENERS = typed("envoy.extensions.filters.http.lua.v3.Lua"), "envoy_extra_static_listeners_json"
CODE = [
    {LISTENERS: listener(LUA)},
    {LISTENERS.upper(): listener(LUA).replace("@", "\\u0040").replace("lua", "\\u006cua")},
    {LISTENERS: listener(LUA) + ","},
    {LISTENERS: listener(LUA).replace("type.googleapis.com", "a\\u0600")},
    {LISTENERS: listener(local_reply_config={"mappers": [{"body": {"filename": "token"}}]})},
    {LISTENERS: listener(local_reply_config={"mappers": [{"body": {"environmentVariable": "TOKEN"}}]})},
    {LISTENERS: listener(local_reply_config={"body_format": {"json_format": {"a": ["\u0600%ENVIRONMENT(TOKEN)%"]}}})},
    {LISTENERS: listener(tracing={"custom_tags": [{"tag": "a", "environment": {"name": "TOKEN"}}]})},
    {"envoy_extra_static_clusters_json": with_tls(key_log={"path": "keys"})},
    {LISTENERS: listener(typed("xds.type.v3.TypedStruct"))},
    {LISTENERS: listener({"name": "a", "configDiscovery": {"configSource": {"path": "/a"}}})},
    {LISTENERS: listener(access_log=[typed("envoy.extensions.access_loggers.file.v3.FileAccessLog")])},
    {"envoy_extra_static_clusters_json": json.dumps({"filters": [LUA]})},
    {"envoy_extra_stats_sinks_json": json.dumps(typed("envoy.extensions.stat_sinks.wasm.v3.Wasm"))},
    {"envoy_tracing_json": json.dumps({"http": typed("envoy.extensions.tracers.dynamic_modules.v3.Tracer")})},
]
HARMLESS = [
    {"envoy_extra_static_clusters_json": with_tls(validation_context={"trusted_ca": {"filename": "ca.pem"}})},
    {LISTENERS: listener(typed("envoy.extensions.filters.http.router.v3.Router"))},
    {"envoy_extra_static_clusters_json": json.dumps({"name": "evaluation", "type": "STRICT_DNS"})},
    {"envoy_extra_stats_sinks_json": json.dumps(typed("envoy.config.metrics.v3.StatsdSink"))},
    {"envoy_tracing_json": json.dumps({"http": typed("envoy.config.trace.v3.ZipkinConfig")})},
]


@pytest.fixture(params=["client agent", "server", "catalog", "transaction"])
def register(request, cluster, mesh):
    """Registers a service in one of the ways, and says whether the token may."""
    node = {"Node": "outside", "Address": "127.0.0.1"}
    cluster.agent().put("/v1/catalog/register", node)
    cluster.expect("Permission denied")

    def send(token, name, **fields):
        at = cluster.servers[0] if request.param == "server" else cluster.agent()
        row = {"ID": name, "Service": name, "Port": 9, **fields}
        path, body = {
            "catalog": ("/v1/catalog/register", {**node, "Service": row}),
            "transaction": ("/v1/txn", [{"Service": {"Verb": "set", "Node": "outside", "Service": row}}]),
        }.get(request.param, ("/v1/agent/service/register", {"Name": name, "Port": 9, **fields}))
        answer = at.ask(path, "PUT", body, token=token)
        assert answer.ok or "mesh:write" in answer.text, answer.text
        return answer.ok

    return send


def test_code_in_a_proxy_needs_mesh_write(cluster, register):
    owner = cluster.service_token("web")
    operator = cluster.token('mesh = "write"\nservice_prefix "web" { policy = "write" }')
    for config in HARMLESS + CODE:
        fields = {"Kind": "connect-proxy", "Proxy": {"DestinationServiceName": "web", "Config": config}}
        assert register(owner, "web-sidecar-proxy", **fields) == (config in HARMLESS), config
        assert register(operator, "web-sidecar-proxy", **fields), config


def test_a_service_does_not_join_the_mesh_gateways_of_another_name(cluster, register):
    def joins(name, token=None, port=9):
        return register(token or cluster.service_token(name), name, Kind="mesh-gateway", Port=port)

    assert joins("border")
    assert not joins("web") and cluster.agent().get("/v1/catalog/service/web") == []
    assert not joins("web-mesh-gateway", cluster.token('service_prefix "web" { policy = "write" }'))
    assert joins("mesh-gateway-east") and joins("border", port=10)
    assert joins("edge", cluster.service_token("edge", "border"))
    assert joins("exit", cluster.token('mesh = "write"\nservice "exit" { policy = "write" }'))
