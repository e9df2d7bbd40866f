# takes: 20 s
# needs: envoy 1.36.4
"""Visitors from outside come through an ingress gateway or an API gateway, and reach services at another agent."""

import json
import ssl

import pytest
from harness import Connection, Envoy, eventually, free_port, request, run, tls_context

ENVOY_VERSION = "1.36.4"
WWW, SHOP = "www.example.com", "shop.example.com"
NEW_CERTIFICATE = ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-days", "30"]


def is_from(text):
    return lambda answer: answer.ok and answer.text == text


def test_an_ingress_gateway_as_nomad_starts_it_serves_the_hosts_of_its_entry(cluster, mesh, folder):
    """Nomad registers the port for visitors as that of the gateway, and runs Envoy with a printed bootstrap."""
    node, token = cluster.agent(1), cluster.service_token("edge")
    plain, secure, admin = free_port(), free_port(), free_port()
    browser = ssl.create_default_context(cadata=mesh.roots())
    browser.verify_flags &= ~ssl.VERIFY_X509_STRICT

    def write_entry(*hosts):
        services = [{"Name": "api", "Hosts": [f"{WWW}:{plain}", *hosts]}]
        listeners = [
            {"Port": plain, "Protocol": "http", "Services": services},
            {"Port": secure, "Protocol": "http", "Services": services, "TLS": {"Enabled": True}},
        ]
        mesh.write({"Kind": "ingress-gateway", "Name": "edge", "Listeners": listeners})

    def visit(host):
        url = f"https://{node.host}:{secure}/"
        return request(url, headers={"Host": f"{host}:{secure}"}, tls=browser, server_name=host)

    mesh.use_http()
    mesh.service("api", cluster.agent(2))
    mesh.allow("edge", "api")
    write_entry()
    definition = {"Kind": "ingress-gateway", "ID": "task-edge", "Name": "edge", "Port": plain, "Address": node.host}
    node.put("/v1/agent/service/register", definition, token=token)
    flags = ["-bootstrap", "-gateway", "ingress", "-proxy-id", "task-edge", f"-admin-bind=127.0.0.1:{admin}"]
    bootstrap = node.serai("connect", "envoy", *flags, token=token).stdout
    assert json.loads(bootstrap), "standard output has the bootstrap alone"
    (folder / "gateway.json").write_text(bootstrap)
    words = [mesh.envoy, "-c", folder / "gateway.json", "--concurrency", 1, "--disable-hot-restart"]
    gateway = Envoy(node, "task-edge", mesh.spawn("edge", words), admin)
    gateway.wait()

    for host in (f"{WWW}:{plain}", WWW):
        eventually(lambda host=host: request(f"http://{node.host}:{plain}/", headers={"Host": host}), is_from("api"))
    eventually(lambda: visit(WWW), is_from("api"))
    write_entry(SHOP)
    eventually(lambda: visit(SHOP), is_from("api"))
    assert "mismatch" in visit("other.example.com").text, "the certificate has only the hosts of the entry"
    assert "global_downstream_max_connections" in gateway.admin("/stats?filter=overload").text


class Front:
    """An API gateway with two hosts. The certificate of one is stored in the cluster, the other is in a file."""

    def __init__(self, mesh, folder):
        self.folder, self.port, self.node = folder, free_port(), mesh.cluster.agent(1)
        run(*NEW_CERTIFICATE, "-subj", "/CN=Test CA", "-keyout", folder / "ca.key", "-out", folder / "ca.pem")
        self.browser = tls_context((folder / "ca.pem").read_text())
        (www, www_key), (shop, shop_key) = self.issue(WWW), self.issue(SHOP)
        stored, file = (
            {"Kind": "inline-certificate", "Name": "www"},
            {"Kind": "file-system-certificate", "Name": "shop"},
        )
        listener = {"Name": "secure", "Port": self.port, "Protocol": "http", "TLS": {"Certificates": [stored, file]}}
        mesh.use_http()
        mesh.write(
            {**stored, "Certificate": www.read_text(), "PrivateKey": www_key.read_text()},
            {**file, "Certificate": str(shop), "PrivateKey": str(shop_key)},
            {"Kind": "api-gateway", "Name": "front", "Listeners": [listener]},
        )
        for name, host in [("web", WWW), ("shop", SHOP)]:
            target = {"Services": [{"Name": name}]}
            old = {"Matches": [{"Path": {"Match": "prefix", "Value": "/old/"}}]}
            rules = [target, {**old, "Filters": {"URLRewrite": {"Path": "/new/"}}, **target}]
            parents = [{"Kind": "api-gateway", "Name": "front"}]
            mesh.write({"Kind": "http-route", "Name": name, "Parents": parents, "Hostnames": [host], "Rules": rules})
            mesh.service(name, mesh.cluster.agent(2), respond=lambda asked, name=name: f"{name} {asked.path}")
        mesh.gateway("api", "front", self.node).wait()

    def issue(self, host):
        """Returns the files of a new certificate and its key. Old ones are replaced at once."""
        folder = self.folder
        run(
            *NEW_CERTIFICATE, "-subj", f"/CN={host}", "-CA", folder / "ca.pem", "-CAkey", folder / "ca.key",
            "-addext", f"subjectAltName=DNS:{host}", "-addext", "basicConstraints=critical,CA:false",
            "-keyout", folder / "new.key", "-out", folder / "new.pem",
        )  # fmt: skip
        key = (folder / "new.key").rename(folder / f"{host}.key")
        return (folder / "new.pem").rename(folder / f"{host}.pem"), key

    def connect(self, host):
        return Connection(f"https://{self.node.host}:{self.port}", self.browser, server_name=host)

    def visit(self, host, path="/"):
        with self.connect(host) as connection:
            return connection.ask(path, headers={"Host": f"{host}:{self.port}"})

    def certificate(self, host):
        with self.connect(host) as connection:
            connection.ask()
            return connection.certificate


@pytest.fixture
def front(mesh, folder):
    return Front(mesh, folder)


def test_an_api_gateway_routes_by_host_and_path_once_an_intention_allows_it(cluster, mesh, front):
    reader = cluster.token('mesh = "read"')
    assert "PRIVATE KEY" not in json.dumps(cluster.agent().get("/v1/config/inline-certificate/www", token=reader))
    eventually(lambda: front.visit(WWW), lambda answer: answer.status == 403)
    mesh.allow("front", "web")
    mesh.allow("front", "shop")
    eventually(lambda: front.visit(WWW), is_from("web /"))
    eventually(lambda: front.visit(SHOP), is_from("shop /"))
    assert front.visit(WWW, "/old/page").text == "web /new/page"


def test_an_api_gateway_shows_a_renewed_certificate_from_a_file(mesh, front):
    mesh.allow("front", "shop")
    eventually(lambda: front.visit(SHOP), is_from("shop /"))
    renewed = ssl.PEM_cert_to_DER_cert(front.issue(SHOP)[0].read_text())
    eventually(lambda: front.certificate(SHOP) == renewed, what="the gateway shows the new certificate")
    assert front.visit(SHOP).text == "shop /"
