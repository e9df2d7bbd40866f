# takes: 90 s
# needs: envoy, traefik
"""A real Traefik with the policy and the configuration of docs/guides/traefik.md, at a client agent."""

import json

import pages
import pytest
from harness import Load, eventually, find_program, free_port, request, run, stays
from terminal import Terminal

PAGE = pages.read("docs/guides/traefik.md")
TAGS = json.loads(PAGE.block("traefik.enable").code)
MESH_TAG = PAGE.span("traefik.consulcatalog.connect")
#: Lines of the block `providers` follow the page's.
FOR_TESTS = """\
  providersThrottleDuration: 100ms
global:
  checkNewVersion: false
  sendAnonymousUsage: false
"""


class Traefik:
    def __init__(self, cluster, folder):
        self.node, self.port = cluster.agent(1), free_port()
        own = {
            '":80"': f'"127.0.0.1:{self.port}"',
            "127.0.0.1:8501": self.node.url.removeprefix("https://"),
            "TRAEFIK-SECRET-ID": cluster.token(PAGE.block("service_prefix").code).secret,
            "/etc/traefik/serai-ca.pem": self.node.ca_file,
        }
        file = folder / "traefik.yml"
        file.write_text(PAGE.block("entryPoints").replacing(own).code + FOR_TESTS)
        words = ["env", "-i", f"HOME={folder}", find_program("traefik"), f"--configFile={file}"]
        self.process = cluster.spawn("traefik", words)

    def visit(self, name="shop", path="/"):
        return request(f"http://127.0.0.1:{self.port}{path}", headers={"Host": f"{name}.example.com"}, timeout=10)

    def serves(self, *texts, name="shop"):
        """Waits until eight visits get exactly these answers."""
        eventually(lambda: {self.visit(name).text for _ in range(8)}, lambda seen: seen == set(texts))

    def answers(self, status, name="shop", path="/"):
        eventually(lambda: self.visit(name, path), lambda answer: answer.status == status)


@pytest.fixture(scope="module")
def traefik(cluster, tmp_path_factory):
    return Traefik(cluster, tmp_path_factory.mktemp("traefik"))


@pytest.fixture
def terminal(cluster, folder):
    with Terminal.at(cluster.agent(1), folder) as shell:
        yield shell


def register(mesh, id, node):
    """An instance of `shop` without a sidecar."""
    port = mesh.workload(lambda _: id, node.host).port
    service = {"ID": id, "Name": "shop", "Port": port, "Tags": TAGS, "Check": {"TTL": "1h", "Status": "passing"}}
    node.put("/v1/agent/service/register", service, token=mesh.cluster.service_token("shop"))


def test_routes_follow_the_tags_and_the_checks_of_services(cluster, mesh, traefik):
    traefik.answers(404)
    register(mesh, "first", cluster.agent(1))
    register(mesh, "second", cluster.agent(2))
    traefik.serves("first", "second")
    cluster.agent(2).put("/v1/agent/check/fail/service:second")
    traefik.serves("first")
    cluster.agent(2).put("/v1/agent/check/pass/service:second")
    cluster.agent(1).put("/v1/agent/service/deregister/first")
    traefik.serves("second")
    cluster.agent(2).put("/v1/agent/service/deregister/second")
    traefik.answers(404)


def test_routes_follow_keys(cluster, mesh, traefik, terminal):
    old, new = (f"http://127.0.0.1:{mesh.workload(lambda _, text=text: text).port}" for text in ("old", "new"))
    terminal.run(PAGE.block("serai kv put").replacing({"http://10.0.0.7:8080": old}).code)
    traefik.serves("old", name="blog")
    cluster.agent(2).put("/v1/kv/traefik/http/services/blog/loadbalancer/servers/0/url", new)
    traefik.serves("new", name="blog")
    cluster.agent(2).delete("/v1/kv/traefik/http/routers/blog/?recurse")
    traefik.answers(404, "blog")


@pytest.fixture
def shop(cluster, mesh):
    """Answers with the certificate of its caller, as the sidecar describes it."""
    mesh.use_http()

    def respond(call):
        return call.headers["X-Forwarded-Client-Cert"]

    return mesh.service("shop", cluster.agent(2), respond=respond, Tags=[*TAGS, MESH_TAG])


def test_intentions_decide_what_traefik_reaches_in_the_mesh(cluster, mesh, traefik, terminal, shop):
    traefik.answers(403)
    assert not shop.workload.requests
    terminal.run(PAGE.block("serai intention create").code)
    traefik.answers(200)
    assert "/dc/dc1/svc/traefik" in traefik.visit().text
    assert "traefik" not in cluster.any_server().get("/v1/catalog/services")

    source = {"Name": "traefik", "Permissions": [{"Action": "allow", "HTTP": {"PathPrefix": "/public"}}]}
    mesh.write({"Kind": "service-intentions", "Name": "shop", "Sources": [source]})
    traefik.answers(403, path="/admin")
    assert traefik.visit(path="/public/a").ok
    mesh.delete("service-intentions", "shop")
    mesh.deny("traefik", "shop")
    traefik.answers(403, path="/public/a")


def test_no_request_fails_while_the_root_changes(cluster, mesh, traefik, shop):
    mesh.allow("traefik", "shop")
    traefik.answers(200)
    caller, callee = traefik.visit().text, mesh.identity(shop)
    settings = cluster.agent().get("/v1/connect/ca/configuration")
    settings["Config"]["PrivateKey"] = run("openssl", "ecparam", "-name", "prime256v1", "-genkey", "-noout").stdout
    with Load(traefik.visit):
        cluster.agent().put("/v1/connect/ca/configuration", settings)
        eventually(lambda: traefik.visit().text != caller, what="Traefik shows a new certificate", seconds=90)
        eventually(lambda: mesh.identity(shop) != callee, what="the sidecar has a new certificate", seconds=90)
        stays(traefik.visit, lambda answer: answer.ok)


def test_traefik_follows_changes_after_the_leader_was_killed_and_its_agent_restarted(cluster, mesh, traefik, shop):
    mesh.allow("traefik", "shop")
    traefik.answers(200)
    with Load(traefik.visit):
        cluster.leader().kill()
        cluster.leader()
        traefik.node.kill()
        traefik.node.start()
    mesh.service("shop", cluster.agent(2), id="second", Tags=[*TAGS, MESH_TAG])
    shop.node.put("/v1/agent/service/deregister/shop")
    traefik.serves("second")
