# takes: 20 s
# needs: envoy, grpcio 1.86.1
"""Gateways get their certificates from the operator's own SDS server."""

import json
from concurrent.futures import ThreadPoolExecutor

import grpc
import pytest
from harness import Connection, eventually, free_port, run, tls_context

SECRET = b"type.googleapis.com/envoy.extensions.transport_sockets.tls.v3.Secret"
HOSTS = {"shop-pair": "shop.test", "admin-pair": "a.admin.test"}


def field(number, content):
    """Protobuf, with a length of two bytes."""
    return bytes([number << 3 | 2, len(content) & 127 | 128, len(content) >> 7]) + content


@pytest.fixture
def roots(mesh, folder):
    """Runs the server, and returns the certificate of each host."""
    secrets = {}
    for name, host in HOSTS.items():
        run(
            "openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", f"/CN={host}",
            "-addext", f"subjectAltName=DNS:{host}", "-keyout", folder / "key", "-out", folder / host,
        )  # fmt: skip
        pair = field(1, field(2, (folder / host).read_bytes())) + field(2, field(2, (folder / "key").read_bytes()))
        secrets[name.encode()] = field(1, name.encode()) + field(2, pair)

    def stream(requests, _):
        first = next(requests)
        (secret,) = (secret for name, secret in secrets.items() if name in first)
        yield field(1, b"1") + field(2, field(1, SECRET) + field(2, secret)) + field(4, SECRET) + field(5, b"1")
        list(requests)

    methods = {"StreamSecrets": grpc.stream_stream_rpc_method_handler(stream)}
    service = grpc.method_handlers_generic_handler("envoy.service.secret.v3.SecretDiscoveryService", methods)
    server = grpc.server(ThreadPoolExecutor(4), handlers=[service])
    address = {"address": "127.0.0.1", "port_value": server.add_insecure_port(f"127.0.0.1:{free_port()}")}
    server.start()
    endpoints = [{"lb_endpoints": [{"endpoint": {"address": {"socket_address": address}}}]}]
    cluster = {
        "name": "sds",
        "http2_protocol_options": {},
        "load_assignment": {"cluster_name": "sds", "endpoints": endpoints},
    }
    config = {"protocol": "http", "envoy_extra_static_clusters_json": json.dumps(cluster)}
    mesh.write({"Kind": "proxy-defaults", "Name": "global", "Config": config})
    mesh.allow("edge", "*")
    mesh.service("shop")
    yield {host: (folder / host).read_text() for host in HOSTS.values()}
    server.stop(0)


def visit(gateway, port, roots, server_name, host=""):
    with Connection(f"http://{gateway.node.host}:{port}") as link:
        try:
            link.open()
            link.http.sock = tls_context(roots[server_name]).wrap_socket(link.http.sock, server_hostname=server_name)
        except OSError as error:
            return str(error)
        response = link.ask("/", headers={"Host": host or server_name})
    return response.text if response.ok else str(response.status)


def test_the_server_name_selects_the_certificate_and_the_service(mesh, roots):
    mesh.service("admin")
    services = [{"Name": "admin", "Hosts": ["*.Admin.test"], "TLS": {"SDS": {"CertResource": "admin-pair"}}}]
    services.append({"Name": "shop", "Hosts": ["shop.test"]})
    port, tls = free_port(), {"SDS": {"ClusterName": "sds", "CertResource": "shop-pair"}}
    listeners = [{"Port": port, "Protocol": "http", "Services": services}]
    mesh.write({"Kind": "ingress-gateway", "Name": "edge", "TLS": tls, "Listeners": listeners})
    gateway = mesh.gateway("ingress", "edge")
    eventually(lambda: [visit(gateway, port, roots, host) for host in HOSTS.values()], ["shop", "admin"].__eq__)
    assert visit(gateway, port, roots, "shop.test", "a.admin.test") == "404"


def test_an_api_gateway_takes_its_certificate_from_there(mesh, roots):
    port, tls = free_port(), {"SDS": {"ClusterName": "sds", "CertResource": "shop-pair"}}
    mesh.write(
        {"Kind": "api-gateway", "Name": "edge", "Listeners": [{"Port": port, "Protocol": "http", "TLS": tls}]},
        {"Kind": "http-route", "Name": "r", "Parents": [{"Name": "edge"}], "Rules": [{"Services": [{"Name": "shop"}]}]},
    )
    gateway = mesh.gateway("api", "edge")
    eventually(lambda: visit(gateway, port, roots, "shop.test"), "shop".__eq__)
