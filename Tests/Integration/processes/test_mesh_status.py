# takes: 50 s
# needs: envoy
"""`connect status` shows the present state of each proxy: nothing is missing, and nothing outlives its cause."""

import json

from harness import eventually, free_port, request, run, tls_context


def status(node):
    return node.serai("connect", "status").stdout


def refusals(envoy):
    """The reasons, by the names of the resources. None without a stream."""
    stream = envoy.stream()
    return stream and {one["Name"]: one["Reason"] for kind in stream["Resources"] for one in kind["Refusals"]}


def make_certificate(folder):
    run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-days", 30, "-subj", "/CN=shop",
        "-keyout", folder / "shop.key", "-out", folder / "shop.pem")  # fmt: skip


def test_a_registered_proxy_without_an_envoy_is_listed(mesh):
    web = mesh.register("web")
    assert "No Envoy is connected for web-sidecar-proxy." in status(web.node)
    (proxy,) = json.loads(web.node.serai("connect", "status", "-format=json").stdout)
    assert (proxy["ProxyID"], proxy["Connected"], proxy["Since"]) == ("web-sidecar-proxy", False, "")
    assert web.node.get("/v1/agent/connect/proxies") == []
    assert web.node.get("/v1/agent/connect/proxies?refused", token=mesh.cluster.token()) == []
    mesh.sidecar(web).wait()
    assert "No Envoy" not in status(web.node)


def test_a_refusal_is_one_line_and_ends_with_its_resource(mesh):
    mesh.cluster.expect("a proxy refused a new configuration")
    web = mesh.service("web")
    web.envoy.wait()
    # Envoy allows at most 108 bytes in the path of a socket.
    upstream = {"DestinationName": "api", "LocalBindSocketPath": "/" + "x" * 200}
    changed = json.loads(json.dumps(web.definition))
    changed["Connect"]["SidecarService"]["Proxy"]["Upstreams"] = [upstream]
    web.node.put("/v1/agent/service/register", changed, token=web.token)
    (reason,) = eventually(lambda: refusals(web.envoy)).values()
    assert "\n" not in reason
    web.node.put("/v1/agent/service/register", web.definition, token=web.token)
    eventually(lambda: refusals(web.envoy), lambda found: found == {})


def test_a_missing_certificate_file_is_shown_until_it_exists(mesh, folder):
    mesh.cluster.expect("a proxy refused a new configuration")
    port, file = free_port(), {"Kind": "file-system-certificate", "Name": "shop"}
    listener = {"Name": "secure", "Port": port, "Protocol": "http", "TLS": {"Certificates": [file]}}
    front = {"Kind": "api-gateway", "Name": "front"}
    mesh.use_http()
    mesh.write(
        {**file, "Certificate": f"{folder}/shop.pem", "PrivateKey": f"{folder}/shop.key"},
        {**front, "Listeners": [listener]},
        {"Kind": "http-route", "Name": "shop", "Parents": [front], "Rules": [{"Services": [{"Name": "shop"}]}]},
    )
    gateway = mesh.gateway("api", "front")
    before = eventually(lambda: refusals(gateway))
    assert f"{folder}/shop." in before["file-system-certificate/shop"]
    gateway.node.stop()
    gateway.node.start()
    eventually(lambda: refusals(gateway), lambda found: found == before)
    make_certificate(folder)
    eventually(lambda: refusals(gateway), lambda found: found == {})
    client = tls_context((folder / "shop.pem").read_text(), checks_name=False)
    url = f"https://{gateway.node.host}:{port}/"
    # The handshake succeeds. The route's service has no instance.
    eventually(lambda: request(url, tls=client), lambda answer: answer.status == 503)


def test_a_missing_ca_file_is_shown_until_the_entry_no_longer_names_it(mesh, folder):
    mesh.cluster.expect("a proxy refused a new configuration")
    for name in ["bank", "post"]:
        destination = {"Addresses": ["127.0.0.1"], "Port": free_port()}
        mesh.write({"Kind": "service-defaults", "Name": name, "Destination": destination})
    bank, post = {"Name": "bank", "CAFile": f"{folder}/none.pem"}, {"Name": "post", "CAFile": f"{folder}/none.pem"}
    entry = {"Kind": "terminating-gateway", "Name": "exit"}
    mesh.write({**entry, "Services": [bank, post]})
    gateway = mesh.gateway("terminating", "exit", services=["bank", "post"])
    eventually(lambda: refusals(gateway), lambda found: len(found or {}) == 2)
    mesh.write({**entry, "Services": [bank]})
    (name,) = eventually(lambda: refusals(gateway), lambda found: len(found) == 1)
    assert "bank" in name
    make_certificate(folder)
    mesh.write({**entry, "Services": [{**bank, "CAFile": f"{folder}/shop.pem"}]})
    eventually(lambda: refusals(gateway), lambda found: found == {})
    gateway.wait()


def test_a_gateway_says_that_the_token_of_its_registration_has_ended(mesh):
    mesh.cluster.expect("may not represent", "ACL not found")
    node, token = mesh.cluster.agent(), mesh.cluster.token(services=["exit", "bank"])
    mesh.write(
        {"Kind": "service-defaults", "Name": "bank", "Destination": {"Addresses": ["127.0.0.1"], "Port": free_port()}},
        {"Kind": "terminating-gateway", "Name": "exit", "Services": [{"Name": "bank"}]},
    )
    definition = {"Kind": "terminating-gateway", "Name": "exit", "Address": node.host, "Port": free_port()}
    node.put("/v1/agent/service/register", definition, token=token)
    flags = ["-gateway=terminating", "-proxy-id=exit"]
    mesh.start_envoy(node, "exit", mesh.cluster.service_token("exit"), flags).wait()
    mesh.cluster.any_server().delete(f"/v1/acl/token/{token.accessor}")
    eventually(lambda: status(node), lambda text: "the token that registered the gateway was deleted" in text)
    node.put("/v1/agent/service/register", definition, token=mesh.cluster.service_token("exit", "bank"))
    eventually(lambda: status(node), lambda text: "may not represent" not in text)
