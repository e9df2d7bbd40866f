# takes: 15 s
# needs: envoy 1.38.2, grpcio 1.86.1
"""Envoys send traces to a collector of OpenTelemetry."""

import concurrent.futures

import grpc
import pytest
from harness import eventually, free_port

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
