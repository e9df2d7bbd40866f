# takes: 70 s
# needs: envoy
# root: the agent, Envoy and the service are different users
"""Calls reach services outside of the mesh through a terminating gateway, and never a service that was not meant.

Each node has a machine of its own. Callers run on the first client agent's, and gateways on the second one's.
"""

import json
import ssl

import pytest
from harness import eventually, stays
from harness.machines import OUTSIDE, MachineMesh, Machines
from harness.processes import free_port, run

TRANSPARENT = {"Mode": "transparent"}


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with Machines(tmp_path_factory.mktemp("machines")) as running:
        yield running


@pytest.fixture
def mesh(cluster, envoy):
    with MachineMesh(cluster, envoy) as running:
        yield running


def host(mesh, name, port, address=OUTSIDE, status="passing", **fields):
    """Registers a service that has no agent."""
    check = {"CheckID": "up", "Name": "up", "ServiceID": name, "Status": status}
    row = {"Node": f"{name}-host", "Address": address, "Service": {"Service": name, "Port": port, **fields}}
    mesh.cluster.any_server().put("/v1/catalog/register", {**row, "Check": check})


def hosted(mesh, name):
    port = mesh.workload(lambda _: name).port
    host(mesh, name, port)
    return port


def link(mesh, *services):
    mesh.write({"Kind": "terminating-gateway", "Name": "exit", "Services": [{"Name": name} for name in services]})


def destination(name, addresses, port, protocol):
    where = {"Addresses": addresses, "Port": port}
    return {"Kind": "service-defaults", "Name": name, "Protocol": protocol, "Destination": where}


def answers(call, text):
    eventually(call, lambda answer: answer.text == text, what=f"the answer is {text}")


def explain(node, *words):
    return node.serai("connect", "explain", *words, check=False)


def test_failover_redirect_and_split_lead_through_the_gateway(mesh):
    mesh.use_http()
    mesh.allow("web", "*")
    first = hosted(mesh, "first")
    hosted(mesh, "second")
    link(mesh, "first", "second")
    failover = {"*": {"Targets": [{"Service": "first"}, {"Service": "second"}]}}
    mesh.write({"Kind": "service-resolver", "Name": "mail", "Failover": failover})
    mesh.gateway("terminating", "exit", mesh.cluster.agent(2), services=["first", "second"])
    web = mesh.service("web", upstreams=["mail"])
    answers(lambda: web.call("mail"), "first")

    # The gateway stays healthy, but it has nothing to call for the first target.
    host(mesh, "first", first, status="critical")
    answers(lambda: web.call("mail"), "second")
    report = explain(web.node, "web", "mail")
    assert "none of 1 instances behind the terminating gateway exit is healthy" in report.stdout
    assert f"Failover to second: 1 instance, {OUTSIDE}:" in report.stdout
    assert "Through the terminating gateway exit" in report.stdout
    # Only the gateway's own agent knows its rights.
    assert (report.returncode, "Not certain: only its own agent knows" in report.stdout) == (2, True)
    assert explain(mesh.cluster.agent(2), "web", "mail").returncode == 0
    host(mesh, "first", first)
    answers(lambda: web.call("mail"), "first")

    mesh.write({"Kind": "service-resolver", "Name": "mail", "Redirect": {"Service": "second"}})
    answers(lambda: web.call("mail"), "second")
    splits = [{"Weight": 50, "Service": "first"}, {"Weight": 50, "Service": "second"}]
    mesh.write({"Kind": "service-splitter", "Name": "mail", "Splits": splits})
    eventually(lambda: {web.call("mail").text for _ in range(20)}, lambda seen: seen == {"first", "second"})


def test_a_gateway_that_starts_after_a_caller_at_its_agent_finds_a_host_name(mesh):
    node = mesh.cluster.agent(1)
    with node.inside():
        port = mesh.workload(lambda _: "named").port
    host(mesh, "named", port, address="localhost")
    link(mesh, "named")
    mesh.allow("web", "named")
    mesh.use_http()
    web = mesh.service("web", node, upstreams=["named"], proxy=TRANSPARENT)
    web.envoy.wait()
    assert "no terminating gateway that leads to it is registered" in explain(node, "web", "named").stdout
    gateway = mesh.gateway("terminating", "exit", node, services=["named"])
    assert web.reaches("named").text == "named"
    assert (gateway.stream()["Unreachable"], gateway.stream()["Problems"]) == ([], [])
    mesh.redirect(web)
    answers(lambda: mesh.call(web, f"http://{OUTSIDE}:{port}/", headers={"Host": "localhost"}), "named")


def test_the_token_of_the_registration_decides_which_keys_a_gateway_gets(mesh):
    """Nomad registers a gateway with its own token. Envoy's token has only the gateway's name."""
    cluster, node = mesh.cluster, mesh.cluster.agent(2)
    cluster.expect("may not represent")
    hosted(mesh, "billing")
    hosted(mesh, "secret")
    link(mesh, "billing", "secret")
    mesh.allow("web", "*")
    definition = {"Kind": "terminating-gateway", "Name": "exit", "Port": free_port()}
    node.put("/v1/agent/service/register", definition, token=cluster.service_token("exit", "billing"))
    own = cluster.service_token("exit")
    gateway = mesh.start_envoy(node, "exit", own, ["-gateway=terminating", "-proxy-id=exit"])
    web = mesh.service("web", upstreams=["billing", "secret"])
    assert web.reaches("billing").text == "billing"
    assert not web.call("secret").ok
    assert "billing-connect-leaf" in gateway.config()
    assert "secret-connect-leaf" not in gateway.config()
    assert [problem["Service"] for problem in gateway.stream()["Problems"]] == ["secret"]
    report = explain(node, "web", "secret")
    assert (report.returncode, "may not represent" in report.stdout) == (1, True)

    # Whoever may write only the gateway's name gains nothing by registering it anew.
    node.put("/v1/agent/service/register", definition, token=own)
    eventually(lambda: web.call("billing"), lambda answer: not answer.ok)
    assert len([line for line in node.logged("may not represent") if "secret" in line]) == 1


def test_a_transparent_proxy_finds_a_destination_by_its_host_name(mesh, tmp_path):
    node = mesh.cluster.agent(2)
    key = tmp_path / "server.pem"
    subject = ["-subj", "/CN=localhost", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256"]
    run("openssl", "req", "-x509", "-nodes", *subject, "-keyout", key, "-out", tmp_path / "certificate.pem")
    server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    server.load_cert_chain(tmp_path / "certificate.pem", key)
    client = ssl.create_default_context(cafile=tmp_path / "certificate.pem")
    # For the gateway, `localhost` is its own machine. The caller connects to another host, which has the same ports.
    with node.inside():
        plain = mesh.workload(lambda _: "plain").port
        secure = mesh.workload(lambda _: "secure", tls=server).port
    mesh.workload(lambda _: "another host", port=plain)
    mesh.write(destination("plain", ["localhost"], plain, "http"), destination("secure", ["localhost"], secure, "tcp"))
    link(mesh, "*")
    mesh.allow("web", "*")
    mesh.gateway("terminating", "exit", node, services=["plain", "secure"])
    web = mesh.service("web", proxy=TRANSPARENT)
    mesh.redirect(web)

    def call(name):
        return mesh.call(web, f"http://{OUTSIDE}:{plain}/", headers={"Host": f"{name}:{plain}"})

    answers(lambda: call("localhost"), "plain")
    answers(lambda: mesh.call(web, f"https://{OUTSIDE}:{secure}/", tls=client, server_name="localhost"), "secure")
    assert call("elsewhere.example").text == "another host"
    behind = node.get("/v1/catalog/gateway-services/exit")
    assert [row["Service"]["Name"] for row in behind] == ["plain", "secure"]
    report = json.loads(explain(node, "-format=json", "web", "plain").stdout)
    assert report["Ways"][0]["Targets"][0]["Instances"] == [{"Node": "", "Address": f"localhost:{plain}"}]

    mesh.write({"Kind": "mesh", "TransparentProxy": {"MeshDestinationsOnly": True}})
    eventually(lambda: call("elsewhere.example"), lambda answer: answer.status == 404)
    assert call("localhost").text == "plain"


def test_each_address_of_a_destination_gets_its_own_calls(mesh):
    node = mesh.cluster.agent(2)
    port = mesh.workload(lambda _: "by number").port
    with node.inside():
        mesh.workload(lambda _: "by name", port=port)
    mesh.write(destination("bank", [OUTSIDE, "localhost"], port, "http"))
    link(mesh, "bank")
    mesh.write({"Kind": "mesh", "TransparentProxy": {"MeshDestinationsOnly": True}})
    mesh.allow("web", "bank")
    mesh.gateway("terminating", "exit", node, services=["bank"])
    web = mesh.service("web", proxy=TRANSPARENT)
    mesh.redirect(web)

    def calls():
        by_name = mesh.call(web, f"http://192.0.2.1:{port}/", headers={"Host": "localhost"})
        return mesh.call(web, f"http://{OUTSIDE}:{port}/").text, by_name.text

    eventually(calls, lambda found: found == ("by number", "by name"))
    stays(calls, lambda found: found == ("by number", "by name"), seconds=1)


def test_explain_says_that_a_denied_call_may_go_around_the_gateway(mesh):
    port = mesh.workload(lambda _: "bank").port
    mesh.write(destination("bank", [OUTSIDE], port, "http"))
    mesh.write({"Kind": "service-defaults", "Name": "web", **TRANSPARENT})
    link(mesh, "bank")
    mesh.gateway("terminating", "exit", mesh.cluster.agent(2), services=["bank"])
    web = mesh.service("web")
    mesh.redirect(web)
    url = f"http://{OUTSIDE}:{port}/"
    answers(lambda: mesh.call(web, url), "bank")
    report = eventually(lambda: explain(web.node, "web", "bank"), lambda done: "Denied" in done.stdout)
    assert (report.returncode, "around the gateway" in report.stdout) == (2, True)

    mesh.write({"Kind": "mesh", "TransparentProxy": {"MeshDestinationsOnly": True}})
    eventually(lambda: mesh.call(web, url), lambda answer: not answer.ok)
    assert explain(web.node, "web", "bank").returncode == 1


def test_explain_status_and_the_log_name_a_host_that_does_not_resolve(mesh):
    node = mesh.cluster.agent(2)
    mesh.write(destination("bank", [OUTSIDE], 80, "http"), destination("mail", ["mail.invalid"], 25, "tcp"))
    link(mesh, "bank", "mail")
    mesh.allow("web", "bank")
    mesh.gateway("terminating", "exit", node, services=["bank", "mail"])
    eventually(lambda: explain(node, "web", "bank"), lambda done: done.returncode == 0)

    def status():
        return str(node.get("/v1/agent/connect/proxies?refused"))

    eventually(status, lambda text: "Envoy finds no address for mail.invalid" in text, seconds=90)
    mesh.write(destination("bank", ["bank.invalid"], 80, "http"))
    report = explain(node, "web", "bank")
    assert (report.returncode, "the host name bank.invalid does not resolve" in report.stdout) == (2, True)
    reason = "Envoy finds no address for bank.invalid"
    eventually(status, lambda text: reason in text, seconds=90)
    assert reason in node.serai("connect", "status").stdout
    assert len(node.logged(reason)) == 1
    mesh.write(destination("bank", [OUTSIDE], 80, "http"))
    eventually(status, lambda text: reason not in text)


def test_services_at_one_address_do_not_get_each_others_calls(mesh):
    """Nomad registers services in bridge mode at the node's address, with the port inside their own network."""
    node = mesh.cluster.agent(2)
    mesh.allow("web", "api")
    api = mesh.service("api", node)
    web = mesh.service("web", proxy=TRANSPARENT)
    mesh.redirect(web)
    url = f"http://{node.host}:{api.workload.port}/"
    answers(lambda: mesh.call(web, "http://api.virtual.consul/"), "api")
    assert mesh.call(web, url).text == "api"

    # `web` may not call this one, so its proxy has no upstream for it.
    other = mesh.register("other", node, Port=api.workload.port)
    eventually(lambda: mesh.call(web, url), lambda answer: answer.status == 0)
    assert mesh.call(web, "http://api.virtual.consul/").text == "api"
    assert "several services share an address" in web.node.serai("connect", "status").stdout
    assert len(web.node.logged("several services share an address")) == 1

    node.put(f"/v1/agent/service/deregister/{other.id}")
    answers(lambda: mesh.call(web, url), "api")
    assert web.envoy.stream()["Problems"] == []
