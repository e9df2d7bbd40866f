# takes: 45 s
# needs: envoy
"""An upstream can be a prepared query, or have an `ExternalSNI`."""

import ssl

from harness import eventually


def upstream(name, **fields):
    return {"DestinationName": name, "DestinationType": "prepared_query", **fields}


def comes_to(web, name, *wanted):
    eventually(lambda: {web.call(name).text for _ in range(8)}, lambda found: found == set(wanted))


def reports(web, text):
    eventually(lambda: web.node.serai("connect", "status", check=False).stdout, lambda found: text in found)


def test_a_proxy_follows_a_query_and_the_health_of_its_instances(mesh):
    server, there = mesh.cluster.any_server(), mesh.cluster.agent(2)
    mesh.allow("web", "*")
    blue, _ = [mesh.service("api", there, id=tag, Tags=[tag]) for tag in ("blue", "green")]
    mesh.service("db", there)
    id = server.post("/v1/query", {"Name": "live", "Service": {"Service": "api", "Tags": ["blue"]}})["ID"]
    template = {"Name": "any-", "Template": {"Type": "name_prefix_match"}, "Service": {"Service": "${name.suffix}"}}
    server.post("/v1/query", template)
    web = mesh.service(
        "web", upstreams=[upstream("live", Config={"protocol": "http"}), upstream(id), upstream("any-api")]
    )
    comes_to(web, "live", "blue")
    comes_to(web, id, "blue")
    comes_to(web, "any-api", "blue", "green")
    blue.workload.stop()
    eventually(lambda: web.call("live").text, lambda text: "no healthy upstream" in text)

    server.put(f"/v1/query/{id}", {"Name": "live", "Service": {"Service": "db"}})
    comes_to(web, "live", "db")
    comes_to(web, id, "db")
    server.delete(f"/v1/query/{id}")
    reports(web, "(live): 404 Query not found")
    eventually(lambda: web.call("live").status == 503)
    mesh.deny("web", "api")
    eventually(lambda: not web.call("any-api").ok)


def test_the_token_of_the_query_decides_or_else_that_of_the_proxy(mesh):
    mesh.cluster.expect("does not get all instances of a prepared query")
    server = mesh.cluster.any_server()
    mesh.allow("web", "api")
    api = mesh.service("api", mesh.cluster.agent(2))
    server.post("/v1/query", {"Name": "plain", "Service": {"Service": "api"}})
    server.post("/v1/query", {"Name": "lent", "Token": api.token.secret, "Service": {"Service": "api"}})
    web = mesh.register("web", upstreams=[upstream("plain"), upstream("lent")])
    mesh.sidecar(web, token=mesh.cluster.token('service_prefix "web" { policy = "write" }'))
    comes_to(web, "lent", "api")
    reports(web, "(plain): the token of the query, or else of the proxy, lacks permission")
    assert not web.call("plain").ok


def test_an_external_server_name_is_sent_and_the_certificate_is_still_checked(mesh, tmp_path):
    server, node, names = mesh.cluster.any_server(), mesh.cluster.agent(2), []
    mesh.write({"Kind": "service-defaults", "Name": "mail", "ExternalSNI": "mail.example.com"})

    def serve_as(name):
        leaf = node.get(f"/v1/agent/connect/ca/leaf/{name}", token=mesh.cluster.service_token(name))
        (tmp_path / name).write_text(leaf["CertPEM"] + leaf["PrivateKeyPEM"])
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(tmp_path / name)
        context.sni_callback = lambda _socket, asked, _context: names.append(asked)
        workload = mesh.workload(lambda _: name, tls=context)
        service = {"Service": "mail", "Port": workload.port, "Connect": {"Native": True}}
        server.put("/v1/catalog/register", {"Node": "far", "Address": "127.0.0.1", "Service": service})
        return workload

    serve_as("mail")
    web = mesh.service("web", upstreams=["mail"])
    comes_to(web, "mail", "mail")
    assert names[-1] == "mail.example.com"
    other = serve_as("other")
    eventually(lambda: not web.call("mail").ok and web.envoy.stat("ssl.fail_verify_san"))
    assert not other.requests

    # A terminating gateway knows the service only by its name in the mesh.
    service = {"Service": "mail", "Port": mesh.workload(lambda _: "outside").port}
    server.put("/v1/catalog/register", {"Node": "far", "Address": "127.0.0.1", "Service": service})
    mesh.allow("web", "mail")
    mesh.write({"Kind": "terminating-gateway", "Name": "exit", "Services": [{"Name": "mail"}]})
    mesh.gateway("terminating", "exit", node, services=["mail"])
    comes_to(web, "mail", "outside")
