# takes: 45 s
# needs: envoy 1.36.4, grpcio 1.86.1
"""API and ingress gateways behind a load balancer, with TLS, and with wildcard hosts."""

import socket
import struct
from concurrent.futures import ThreadPoolExecutor

import grpc
import pytest
from harness import Connection, eventually, free_port, run, tls_context

ENVOY_VERSION = "1.36.4"
HOST, BALANCER, STRANGER, CLIENT = "shop.test", "127.7.0.1", "127.8.0.1", "192.0.2.7"
FORWARDED = {"X-Forwarded-Proto": "https", "X-Forwarded-For": "192.0.2.1, 192.0.2.2", "X-Request-Id": "given"}
#: Envoy refuses a range that it gets twice.
TRUSTED = ["127.7.0.0/16", "127.7.9.9/16", "fd00::1"]


def describe(asked):
    names = ("X-Forwarded-Proto", "X-Envoy-External-Address")
    return " ".join([*(asked.headers[name] for name in names), str(asked.headers["X-Request-Id"] == "given")])


def route(name, hosts, **rule):
    rules = [{"Services": [{"Name": "shop"}], **rule}]
    return {"Kind": "http-route", "Name": name, "Parents": [{"Name": "edge"}], "Hostnames": hosts, "Rules": rules}


class Edge:
    """A gateway for the service `shop`, with a plain port and one with TLS."""

    def __init__(self, kind, mesh, folder):
        self.mesh, self.node, self.plain, self.secure = mesh, mesh.cluster.agent(1), free_port(), free_port()
        self.configure()
        listeners = [{"Port": port, "Protocol": "http"} for port in (self.plain, self.secure)]
        if kind == "ingress":
            self.roots = mesh.roots()
            listeners = [{**one, "Services": [{"Name": "shop", "Hosts": [HOST]}]} for one in listeners]
            listeners[1]["TLS"] = {"Enabled": True}
        else:
            run(
                "openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", f"/CN={HOST}",
                "-addext", f"subjectAltName=DNS:{HOST}", "-keyout", folder / "key", "-out", folder / "pem",
            )  # fmt: skip
            self.roots, name = (folder / "pem").read_text(), {"Kind": "inline-certificate", "Name": "shop"}
            mesh.write({**name, "Certificate": self.roots, "PrivateKey": (folder / "key").read_text()})
            mesh.write(route("shop", [HOST]))
            listeners[1] |= {"Name": "secure", "TLS": {"Certificates": [name]}}
        mesh.write({"Kind": f"{kind}-gateway", "Name": "edge", "Listeners": listeners})
        mesh.allow("edge", "shop")
        self.envoy = mesh.gateway(kind, "edge", self.node)

    def configure(self, **keys):
        config = {"protocol": "http", **{f"envoy_gateway_{key}": value for key, value in keys.items()}}
        self.mesh.write({"Kind": "proxy-defaults", "Name": "global", "Config": config})

    def visit(self, source=STRANGER, headers=(), path="/", *, secure=False, first=b""):
        with Connection(f"http://{self.node.host}:{self.secure if secure else self.plain}", source=source) as link:
            try:
                link.open()
                link.http.sock.sendall(first)
                if secure:
                    link.http.sock = tls_context(self.roots).wrap_socket(link.http.sock, server_hostname=HOST)
            except OSError:
                return "closed"
            response = link.ask(path, headers={"Host": HOST, **dict(headers)})
        if response.status in (0, 200):
            return response.text if response.ok else "closed"
        return f"{response.status} {response.headers['Location'] or ''}".strip()

    def gives(self, expected, *words, **options):
        eventually(lambda: self.visit(*words, **options), lambda found: found == expected)


@pytest.fixture(params=["api", "ingress"])
def edge(request, mesh, folder):
    mesh.service("shop", mesh.cluster.agent(2), respond=describe)
    edge = Edge(request.param, mesh, folder)
    edge.gives(f"http {BALANCER} False", BALANCER, FORWARDED)
    return edge


def test_only_trusted_proxies_speak_for_a_client(edge):
    edge.configure(trusted_proxies=TRUSTED)
    edge.gives("https 192.0.2.2 True", BALANCER, FORWARDED)
    assert edge.visit(STRANGER, FORWARDED) == f"http {STRANGER} False"
    edge.configure(trusted_proxies=["0.0.0.0/0"], trusted_hops=2)
    edge.gives("https 192.0.2.1 True", STRANGER, FORWARDED)

    edge.configure(trusted_proxies=TRUSTED, proxy_protocol=True)
    text = f"PROXY TCP4 {CLIENT} 192.0.2.8 4000 443\r\n".encode()
    addresses = socket.inet_aton(CLIENT) + socket.inet_aton("192.0.2.8") + struct.pack(">HH", 4000, 443)
    for first in (text, b"\r\n\r\n\0\r\nQUIT\n\x21\x11\0\x0c" + addresses):
        edge.gives(f"http {CLIENT} False", BALANCER, FORWARDED, first=first)
        edge.gives(f"https {CLIENT} False", BALANCER, FORWARDED, first=first, secure=True)
    assert edge.visit(STRANGER, first=text.replace(CLIENT.encode(), BALANCER.encode())) == "closed"
    assert edge.visit(BALANCER) == "closed"
    assert edge.envoy.stat("update_rejected") == 0


def test_plain_requests_are_redirected_without_a_loop(edge):
    edge.configure(trusted_proxies=TRUSTED, https_redirect_port=443)
    edge.gives(f"308 https://{HOST}/cart?item=1", STRANGER, FORWARDED, "/cart?item=1")
    assert edge.visit(BALANCER, {"Host": f"{HOST}:8080"}) == f"308 https://{HOST}/"
    edge.gives("https 192.0.2.2 True", BALANCER, FORWARDED)
    edge.gives(f"https {STRANGER} False", headers={"Host": f"{HOST.upper()}.:443"}, secure=True)
    assert edge.visit(headers={"Host": "other.test"}) == "404"
    edge.configure(https_redirect_port=8443)
    edge.gives(f"308 https://{HOST}:8443/")


def test_http2_and_large_headers_reach_the_service(edge, mesh):
    url = f"https://{edge.node.host}:{edge.secure}/"
    edge.gives(f"https {STRANGER} False", secure=True)
    words = ["curl", "-skm9", "-o/dev/null", "-w%{http_version} %{http_code}", "-H", f"Host: {HOST}", url]
    assert run(*words).stdout == "2 200"
    large = dict.fromkeys("AB", "x" * 40_000)
    assert edge.visit(headers=large) in ("431", "closed")
    mesh.write(*({"Kind": "service-defaults", "Name": name, "MaxRequestHeadersKB": 128} for name in ("edge", "shop")))
    edge.gives(f"http {STRANGER} False", headers=large)


def test_a_grpc_client_connects_over_tls(mesh, folder):
    methods = {"Say": grpc.unary_unary_rpc_method_handler(lambda word, _: word.upper())}
    server = grpc.server(ThreadPoolExecutor(2), handlers=[grpc.method_handlers_generic_handler("test.Talk", methods)])
    port = server.add_insecure_port(f"127.0.0.1:{free_port()}")
    server.start()
    mesh.write({"Kind": "service-defaults", "Name": "shop", "Protocol": "grpc"})
    mesh.service("shop", Port=port).envoy.wait()
    mesh.healthy("shop")
    edge = Edge("api", mesh, folder)
    edge.envoy.wait()
    trust, options = grpc.ssl_channel_credentials(edge.roots.encode()), [("grpc.ssl_target_name_override", HOST)]
    with grpc.secure_channel(f"{edge.node.host}:{edge.secure}", trust, options) as channel:
        assert channel.unary_unary("/test.Talk/Say")(b"word", timeout=20, wait_for_ready=True) == b"WORD"
    server.stop(0).wait()


def test_a_request_falls_back_to_the_routes_of_wildcards(mesh, folder):
    mesh.service("shop", respond=lambda asked: asked.headers["X-Route"] or "")
    edge = Edge("api", mesh, folder)
    for name, hosts, path in [("own", [f"a.{HOST}"], "/x/y"), ("wild", [f"*.{HOST}"], "/x"), ("any", [], "/")]:
        matches = [{"Path": {"Match": "prefix", "Value": path}}, {"Path": {"Match": "exact", "Value": f"/x/y/{name}"}}]
        mesh.write(route(name, hosts, Matches=matches, Filters={"Headers": [{"Set": {"X-Route": name}}]}))
    for host, path, name in [
        ("a", "/", "any"), ("a", "/x", "wild"), ("a", "/x/y", "own"), ("a", "/x/y/wild", "own"),
        ("b.c", "/x/y", "wild"), ("b", "/x/y/any", "wild"), ("b", "/", "any"),
    ]:  # fmt: skip
        edge.gives(name, headers={"Host": f"{host}.{HOST}"}, path=path)
