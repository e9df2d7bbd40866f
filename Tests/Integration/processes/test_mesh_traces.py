# takes: 45 s
# needs: envoy 1.38.2, envoy 1.36.4, envoy 1.40.2, grpcio 1.86.1
"""Envoys send traces to collectors of OpenTelemetry and Zipkin."""

import concurrent.futures
import json
import uuid

import grpc
import pages
import pytest
from harness import eventually, find_envoy, free_port, request

PAGE = pages.read("docs/guides/mesh/envoy.md")
ENVOY_VERSION = "1.38.2"
TRACE = "4bf92f3577b34da6a3ce929d0e0e4736"


@pytest.fixture
def collector():
    """Its address, and the messages that it has got."""
    address, received = f"127.0.0.1:{free_port()}", []
    export = grpc.unary_unary_rpc_method_handler(lambda message, _: received.append(message) or b"")
    service = "opentelemetry.proto.collector.trace.v1.TraceService"
    server = grpc.server(concurrent.futures.ThreadPoolExecutor(2))
    server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler(service, {"Export": export})])
    server.add_insecure_port(address)
    server.start()
    yield address, received
    server.stop(None)


def test_both_sidecars_of_a_call_send_their_part_of_its_trace(cluster, collector, mesh):
    address, received = collector
    config = {"protocol": "http", "opentelemetry_address": address}
    mesh.write({"Kind": "proxy-defaults", "Name": "global", "Config": config})
    mesh.service("api", cluster.agent(2))
    web = mesh.service("web", cluster.agent(1), upstreams=["api"])
    mesh.allow("web", "api")
    web.reaches("api")
    assert web.call("api", headers={"traceparent": f"00-{TRACE}-00f067aa0ba902b7-01"}).ok

    def senders():
        parts = [message for message in received if bytes.fromhex(TRACE) in message]
        return {name for name in ("web", "api") if any(name.encode() in part for part in parts)}

    eventually(senders, lambda names: names == {"web", "api"}, seconds=60)


class Zipkin:
    """A collector for version 2 of Zipkin's API, in JSON."""

    def __init__(self, mesh):
        self.server = mesh.workload(lambda _: (202, ""))
        own = {"zipkin.example.com": "127.0.0.1", "9411": self.server.port}
        mesh.cluster.agent().serai("config", "write", "-", stdin=PAGE.block("zipkin").replacing(own).code)
        #: `Config` of the page's entry.
        self.config = mesh.cluster.agent().get("/v1/config/proxy-defaults/global")["Config"]
        assert "protocol" not in self.config, "the example would stop TCP services"

    def spans(self):
        batches = [json.loads(one.body) for one in list(self.server.requests) if one.path == "/api/v2/spans"]
        return [span for batch in batches for span in batch]

    def senders(self, **tags):
        return {span["localEndpoint"]["serviceName"] for span in self.spans() if tags.items() <= span["tags"].items()}


def write_defaults(mesh, **config):
    mesh.write({"Kind": "proxy-defaults", "Name": "global", "Config": {"protocol": "http", **config}})


def sampled():
    return {"x-b3-traceid": uuid.uuid4().hex, "x-b3-spanid": "00f067aa0ba902b7", "x-b3-sampled": "1"}


def test_gateways_and_sidecars_send_sampled_requests_to_zipkin_and_then_all(cluster, mesh):
    zipkin = Zipkin(mesh)
    share = zipkin.config.pop("envoy_listener_tracing_json")
    # As in files from the time of Envoy 1.16.
    zipkin.config["envoy_tracing_json"] = zipkin.config["envoy_tracing_json"].replace(".v3.", ".v2.")
    write_defaults(mesh, **zipkin.config)
    node, port = cluster.agent(1), free_port()
    listener = {"Port": port, "Protocol": "http", "Services": [{"Name": "api", "Hosts": ["api.example.com"]}]}
    mesh.write({"Kind": "ingress-gateway", "Name": "edge", "Listeners": [listener]})
    mesh.allow("edge", "api")
    mesh.service("api", node, envoy=find_envoy("1.36.4"))
    mesh.gateway("ingress", "edge", node)

    def visit(path, headers):
        return request(f"http://{node.host}:{port}{path}", headers={"Host": "api.example.com", **headers})

    def senders(headers, **tags):
        assert visit("/", headers).ok
        return zipkin.senders(**tags)

    eventually(lambda: visit("/unmarked", {}), lambda answer: answer.ok)
    eventually(lambda: senders(sampled()), lambda names: names == {"edge", "api"})
    assert [span for span in zipkin.spans() if "/unmarked" in span["tags"]["http.url"]] == []

    write_defaults(mesh, **zipkin.config, envoy_listener_tracing_json=share.replace("5", "100"))
    # Envoy 1.36 keeps a pooled connection, with its settings, for 30 s.
    eventually(lambda: senders({"x-customer": "ada"}, customer="ada"), {"edge", "api"}.__eq__, seconds=70)


def test_envoy_reads_each_field_of_a_registration_s_text_as_it_was_written(cluster, mesh):
    zipkin = Zipkin(mesh)
    provider = json.loads(zipkin.config["envoy_tracing_json"])["http"]
    write_defaults(mesh, envoy_extra_static_clusters_json=zipkin.config["envoy_extra_static_clusters_json"])
    key = {"key": "a", "path": [{"key": "b"}, {"key": "c"}]}
    fields = {
        "client_sampling": {"value": 12.5},
        "random_sampling": {"value": 100},
        "overall_sampling": {"value": 99},
        "verbose": True,
        "max_path_tag_length": 300,
        "spawn_upstream_span": True,
        "operation": "own",
        "upstream_operation": "next",
        "no_context_propagation": True,
        "custom_tags": [
            {"tag": "team", "literal": {"value": "shop"}},
            {"tag": "job", "environment": {"name": "NO_SUCH_VARIABLE", "default_value": "none"}},
            {"tag": "customer", "request_header": {"name": "x-customer", "default_value": "nobody"}},
            {"tag": "method", "value": "%REQ(:METHOD)%"},
            *(
                {"tag": kind, "metadata": {"kind": {kind: {}}, "metadata_key": key, "default_value": "d"}}
                for kind in ("request", "route", "cluster", "host")
            ),
        ],
    }
    manager = "type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager"
    text = json.dumps({"@type": f"{manager}.Tracing", "provider": provider, **fields})
    text = text.replace("typed_config", "typedConfig").replace("default_value", "defaultValue")
    mesh.allow("api", "api")
    api = mesh.service("api", envoy=find_envoy("1.40.2"), proxy={"Config": {"envoy_listener_tracing_json": text}})
    client = mesh.client(mesh.identity(api))

    def senders():
        assert request(api.sidecar_url, tls=client).ok
        return zipkin.senders(team="shop", job="none", customer="nobody", method="GET", route="d")

    eventually(senders, lambda names: names == {"api"})
    (listener,) = api.envoy.admin("/config_dump?resource=dynamic_listeners").json()["configs"]
    tracing = listener["active_state"]["listener"]["filter_chains"][0]["filters"][-1]["typed_config"]["tracing"]
    del tracing["provider"]
    assert tracing == fields


def test_settings_that_serai_does_not_know_reach_the_provider(cluster, collector, mesh):
    address, received = collector
    # This makes the cluster `opentelemetry`.
    write_defaults(mesh, opentelemetry_address=address)
    detector = "type.googleapis.com/envoy.extensions.tracers.opentelemetry.resource_detectors.v3"
    own = {"@type": f"{detector}.StaticConfigResourceDetectorConfig", "attributes": {"team": "own-team"}}
    settings = {
        "@type": "type.googleapis.com/envoy.config.trace.v3.OpenTelemetryConfig",
        "grpcService": {"envoyGrpc": {"clusterName": "opentelemetry"}, "timeout": "5s"},
        "maxCacheSize": 100,
        "resourceDetectors": [{"name": "own", "typedConfig": own}],
    }
    text = json.dumps({"provider": {"name": "envoy.tracers.opentelemetry", "typedConfig": settings}})
    mesh.allow("api", "api")
    api = mesh.service("api", upstreams=["api"], proxy={"Config": {"envoy_listener_tracing_json": text}})
    eventually(lambda: api.reaches("api") and any(b"own-team" in message for message in received))


@pytest.mark.parametrize(
    "key,field,type,reason",
    [
        ("envoy_tracing_json", "http", "example.Tracer", "example.Tracer"),
        ("envoy_tracing_json", "http", "envoy.config.trace.v3.DatadogConfig", "ServiceName"),
        ("envoy_listener_tracing_json", "provider", "example.Tracer", "example.Tracer"),
    ],
)
def test_a_text_that_envoy_refuses_stops_neither_requests_nor_intentions(cluster, mesh, key, field, type, reason):
    cluster.expect("refuse")
    provider = {"name": "own", "typed_config": {"@type": f"type.googleapis.com/{type}", "collector_cluster": "nowhere"}}
    write_defaults(mesh, **{key: json.dumps({field: provider})})
    mesh.allow("api", "api")
    api = mesh.service("api", upstreams=["api"])
    api.reaches("api")
    eventually(lambda: api.node.serai("connect", "status", check=False).stdout, lambda text: reason in text)
    mesh.deny("api", "api")
    eventually(lambda: api.call("api"), lambda answer: answer.status == 403)


def test_a_wrong_text_is_refused_in_an_entry_and_left_out_of_a_registration(cluster, mesh):
    config = {"envoy_listener_tracing_json": '{"random_sampling": {"value": 200}}'}
    cause = "random_sampling.value must be a number from 0 to 100"
    answer = cluster.agent().ask("/v1/config", "PUT", {"Kind": "proxy-defaults", "Name": "global", "Config": config})
    assert not answer.ok and f"Config.envoy_listener_tracing_json: {cause}" in answer.text

    mesh.use_http()
    mesh.allow("api", "api")
    api = mesh.service("api", upstreams=["api"], proxy={"Config": {**config, "envoy_tracing_json": "{"}})
    api.reaches("api")
    causes = [cause, "envoy_tracing_json has no effect: it is not JSON"]
    eventually(
        lambda: api.node.serai("connect", "status", check=False).stdout, lambda text: all(c in text for c in causes)
    )
