# takes: 80 s
# needs: envoy, haproxy
"""The paths beside the mesh: from a service to its sidecar and back, and from a load balancer to a gateway."""

import socket
import threading
import time

import pytest
from harness import Envoy, eventually, free_port, request
from harness.processes import SERAI

#: The agent must then assume that the sidecar has a network and files of its own.
CONTAINED = {"Config": {"bind_address": "0.0.0.0"}}


@pytest.fixture
def api(mesh):
    mesh.use_http()
    mesh.allow("*", "*")
    return mesh.service("api")


@pytest.fixture
def web(mesh, api):
    instance = mesh.service("web", upstreams=["api"])
    instance.reaches("api")
    return instance


def upstream(instance):
    return instance.definition["Connect"]["SidecarService"]["Proxy"]["Upstreams"][0]


def call(port, method="GET"):
    return request(f"http://127.0.0.1:{port}/", method, timeout=5)


def is_reported(node, port):
    eventually(lambda: node.serai("connect", "status").stdout, lambda text: f"{port}': Address already in use" in text)


def register(node, name, block, **proxy):
    proxy["Upstreams"] = [{"DestinationName": "api", **block}]
    definition = {"ID": f"{name}-2", "Name": name, "Connect": {"SidecarService": {"Proxy": proxy}}}
    return node.ask("/v1/agent/service/register", "PUT", definition)


def test_a_port_at_which_another_registration_listens_is_refused(mesh, api, web):
    plain = mesh.workload(lambda _: "plain").port
    web.node.put("/v1/agent/service/register", {"Name": "plain", "Port": plain})
    own = {"LocalBindPort": web.upstreams["api"]}
    for port in (web.upstreams["api"], plain, api.workload.port):
        answer = register(web.node, "jobs", {"LocalBindPort": port})
        assert answer.status == 400 and f"can't have the port {port}" in answer.text
    assert register(web.node, "jobs", {**own, "LocalBindAddress": "127.0.0.2"}).ok
    assert register(web.node, "cart", own, Config={"bind_address": "0.0.0.0"}).ok
    # A new instance is registered before the old one stops. The old one may repeat its registration.
    assert register(web.node, "web", own).ok
    web.node.put("/v1/agent/service/register", web.definition, token=web.token)


@pytest.mark.parametrize("place", [{"LocalBindPort": 9191}, {"LocalBindSocketPath": "/run/mesh/api.sock"}], ids=str)
def test_sidecars_of_one_network_share_no_upstream_before_they_run(cluster, place):
    node, registered = cluster.agent(), []

    def attempt(name, address="", port=0, id="", upstream=None, **proxy):
        proxy["Upstreams"] = [{"DestinationName": "api", **place, **(upstream or {})}]
        sidecar = {"Port": port, "Proxy": proxy, "Check": {"TTL": "1h"}}
        definition = {"ID": id or name, "Name": name, "Address": address, "Connect": {"SidecarService": sidecar}}
        answer = node.ask("/v1/agent/service/register", "PUT", definition, token=cluster.service_token(name))
        assert answer.ok or (answer.status == 400 and "-sidecar-proxy has it" in answer.text), answer.text
        registered.extend([id or name] * answer.ok)
        return answer.ok

    assert attempt("one") and attempt("one")
    assert not attempt("two") and not attempt("two", node.host)
    assert attempt("one", id="one-next") and not attempt("one", id="one-far", upstream={"Datacenter": "dc2"})
    assert attempt("contained", **CONTAINED)
    # Pods have one port for the mesh, and may inherit an address.
    assert attempt("pod", "192.0.2.1", 20000) and attempt("heir", "192.0.2.1", 20000)
    assert attempt("neighbor", "192.0.2.2", 20000) and not attempt("beside", "192.0.2.2", 20001)
    for id in set(registered):
        node.put(f"/v1/agent/service/deregister/{id}")


def test_sidecars_in_files_share_no_upstream_but_may_exchange_them(cluster):
    node = cluster.agent()

    def configure(**ports):
        def service(name, port):
            upstreams = [{"destination_name": "api", "local_bind_port": port}]
            return {"name": name, "connect": {"sidecar_service": {"proxy": {"upstreams": upstreams}}}}

        node.config["services"] = [service(name, port) for name, port in ports.items()]
        node.write_config()
        return node.serai("reload", check=False)

    cluster.expect("can't have the port")
    token = cluster.token(services=["one", "one-sidecar-proxy", "two", "two-sidecar-proxy"])
    node.put("/v1/agent/token/config_file_service_registration", {"Token": token.secret})
    refused = configure(one=9191, two=9191)
    assert refused.returncode == 1 and "can't have the port 9191" in refused.stderr
    assert "one" not in node.get("/v1/agent/services")
    assert configure(one=9191, two=9192).returncode == 0
    assert configure(one=9192, two=9191).returncode == 0
    assert configure(one=9192, two=9192).returncode == 1
    assert configure().returncode == 0


def test_the_ports_of_a_gateway_and_of_the_agent_are_refused(cluster, mesh, api):
    node, port = cluster.agent(), free_port()
    listener = {"Port": port, "Protocol": "http", "Services": [{"Name": "api", "Hosts": ["*"]}]}
    mesh.write({"Kind": "ingress-gateway", "Name": "front", "Listeners": [listener]})
    mesh.gateway("ingress", "front").wait()
    eventually(lambda: request(f"http://{node.host}:{port}/").ok)
    for taken, holder in [(port, "front"), (node.port("dns"), "this agent")]:
        answer = register(node, "jobs", {"LocalBindAddress": node.host, "LocalBindPort": taken})
        assert answer.status == 400 and f"because {holder} listens there" in answer.text
    assert register(node, "jobs", {"LocalBindAddress": "127.0.0.2", "LocalBindPort": port}).ok


def test_a_port_that_is_taken_later_is_reported_and_never_shared(cluster, mesh, api, folder):
    cluster.expect("a proxy refused a new configuration")
    web = mesh.register("web", upstreams=["api"])
    port = web.upstreams["api"]
    mesh.service("cart")
    jobs = mesh.register("jobs", upstreams=[{"DestinationName": "cart", "LocalBindPort": port}], proxy=CONTAINED)
    later = jobs.node.serai(
        "connect", "envoy", "-sidecar-for=jobs", "-bootstrap", "-admin-bind=127.0.0.1:0", token=jobs.token
    )
    mesh.sidecar(web)
    web.reaches("api")
    for envoy in (True, False):
        refused = mesh.sidecar(jobs, envoy=envoy).process
        eventually(lambda refused=refused: not refused.is_running)
        assert f"127.0.0.1:{port} is in use, so the calls of jobs to cart" in refused.output
    # The next instance of the same service waits for the port.
    heir = mesh.service("web", id="web-next", upstreams=[{"DestinationName": "api", "LocalBindPort": port}])
    is_reported(web.node, port)
    heir.proxy.process.stop()
    web.node.put("/v1/agent/service/deregister/web-next")
    eventually(lambda: web.node.serai("connect", "status").stdout, lambda text: "already in use" not in text)

    (folder / "jobs.json").write_text(later.stdout)
    mesh.spawn("jobs-envoy", [mesh.envoy, "-c", folder / "jobs.json", "--disable-hot-restart", "--concurrency", 1])
    is_reported(web.node, port)
    assert {call(port).text for _ in range(30)} == {"api"}

    # The next agent changes the listener, and must know how it was opened.
    web.node.stop()
    mesh.write({"Kind": "service-defaults", "Name": "web", "MaxRequestHeadersKB": 90})
    web.node.start()
    eventually(web.envoy.config, lambda text: "max_request_headers_kb" in text)
    web.envoy.wait()
    web.proxy.process.stop()
    eventually(lambda: call(port).text, lambda text: text == "cart")


def test_a_taken_socket_is_refused_but_not_one_that_was_left(mesh, api, folder):
    def bootstrap(one):
        return one.node.serai("connect", "envoy", f"-sidecar-for={one.id}", "-bootstrap", token=one.token, check=False)

    block = {"DestinationName": "api", "LocalBindPort": 0, "LocalBindSocketPath": str(folder / "api.sock")}
    web, jobs = (mesh.register(name, upstreams=[block], proxy=CONTAINED) for name in ("web", "jobs"))
    first = mesh.sidecar(web)
    first.wait()
    eventually((folder / "api.sock").exists)
    (folder / "link").symlink_to(".")
    for path in ("api.sock", "/api.sock", "link/api.sock"):
        answer = register(web.node, "cart", {**block, "LocalBindSocketPath": f"{folder}/{path}"})
        assert "can't have the socket" in answer.text
    assert bootstrap(web).returncode == 0
    assert "api.sock is in use" in bootstrap(jobs).stderr
    second = mesh.sidecar(jobs)
    eventually(lambda: "api.sock is in use" in second.process.output)
    eventually(lambda: not second.process.is_running)
    first.process.kill()
    mesh.service("cart", upstreams=[block]).envoy.wait()


def test_an_upstream_keeps_its_port_until_the_new_one_is_free(cluster, web):
    cluster.expect("a proxy refused a new configuration")
    old, new = upstream(web)["LocalBindPort"], free_port()
    with socket.create_server(("127.0.0.1", new)):
        upstream(web)["LocalBindPort"] = new
        web.node.put("/v1/agent/service/register", web.definition, token=web.token)
        is_reported(web.node, new)
        assert call(old).ok
    eventually(lambda: call(new).ok and not call(old).ok)


def test_a_hot_restart_takes_over_the_ports(mesh, api):
    web, admin = mesh.register("web", upstreams=["api"]), free_port()
    words = [SERAI, "connect", "envoy", "-sidecar-for=web", f"-envoy-binary={mesh.envoy}"]
    words += [f"-admin-bind=127.0.0.1:{admin}", "--", "--concurrency", 2, "--parent-shutdown-time-s", 4]
    words += ["--base-id", admin, "--restart-epoch"]
    first = mesh.spawn("first", [*words, 0], web.node.environment(web.token))
    Envoy(web.node, "web-sidecar-proxy", first, admin).wait()
    web.reaches("api")
    mesh.spawn("second", [*words, 1], web.node.environment(web.token))
    answers = []
    eventually(lambda: answers.append(web.call("api")) or not first.is_running)
    assert all(answer.ok for answer in [*answers, web.call("api")])


def test_the_sidecar_closes_an_idle_connection_before_its_service_does(api, web):
    connection = threading.local()

    def respond(_):
        if time.monotonic() - getattr(connection, "used", time.monotonic()) > 2:
            raise ConnectionAbortedError
        connection.used = time.monotonic()
        return "api"

    api.workload.respond = respond
    assert web.call("api").ok
    time.sleep(3)
    assert call(upstream(web)["LocalBindPort"], "POST").ok


def test_only_safe_requests_are_repeated_when_the_service_closes_without_a_response(api, web):
    def respond(_):
        if len(api.workload.requests) == 1:
            raise ConnectionAbortedError
        return "api"

    api.workload.respond = respond
    for method in ("POST", "GET", "PUT", "HEAD", "PATCH", "OPTIONS", "DELETE"):
        api.workload.requests.clear()
        found = call(upstream(web)["LocalBindPort"], method).status, len(api.workload.requests)
        assert found == ((200, 2) if method in ("GET", "HEAD", "OPTIONS") else (503, 1)), method


def test_haproxy_checks_a_gateway_and_maintenance_drains_it(cluster, mesh, api, folder):
    node, port, ready, stats = cluster.agent(), free_port(), free_port(), free_port()
    listener = {"Port": port, "Protocol": "http", "Services": [{"Name": "api", "Hosts": ["*"]}]}
    mesh.write({"Kind": "ingress-gateway", "Name": "front", "Listeners": [listener]})
    mesh.gateway("ingress", "front", node, f"-envoy-ready-bind-port={ready}").wait()
    lines = ["defaults", "mode http", *(f"timeout {name} 5s" for name in ("connect", "client", "server"))]
    lines += ["listen front", f"bind 127.0.0.1:{stats}", "stats uri /stats", "option httpchk /ready"]
    for number, header in enumerate(["", "send-proxy", "send-proxy-v2"]):
        lines.append(f"server gateway{number} {node.host}:{ready} check inter 500ms {header}")
    (folder / "haproxy.cfg").write_text("\n".join(lines) + "\n")
    mesh.spawn("haproxy", ["/usr/sbin/haproxy", "-n", 100, "-f", folder / "haproxy.cfg"])

    def all_checks_get(result):
        eventually(lambda: request(f"http://127.0.0.1:{stats}/stats;csv").text, lambda text: text.count(result) == 3)

    all_checks_get("L7OK,200")
    mesh.healthy("api")
    for scope in (["-service=front"], []):
        node.serai("maint", "-enable", *scope)
        all_checks_get("L7STS,503")
        if scope:
            assert request(f"http://{node.host}:{port}/").ok
        node.serai("maint", "-disable", *scope)
        all_checks_get("L7OK,200")
    node.stop()
    assert request(f"http://{node.host}:{ready}/ready").ok


@pytest.mark.parametrize("form", [{}, {"TextFormat": "%REQ(:PATH)%"}, {"JSONFormat": '{"path":"%REQ(:PATH)%"}'}])
def test_access_logs_include_the_admin_interface(mesh, folder, form):
    log = folder / "access.log"
    sink = {"Type": "file", "Path": str(log)} if form else {}
    mesh.write({"Kind": "proxy-defaults", "Name": "global", "AccessLogs": {"Enabled": True, **sink, **form}})
    envoy = mesh.service("web").envoy
    envoy.wait()
    envoy.admin("/server_info")
    envoy.process.stop()
    assert "/server_info" in (log.read_text() if form else envoy.process.output)


def test_the_write_warns_when_a_gateway_moves_to_another_port(cluster, mesh, folder):
    entry = 'Kind = "api-gateway"\nName = "front"\nListeners = [{Name = "main", Protocol = "http", Port = %d}]'
    said = [cluster.agent().serai("config", "write", "-", stdin=entry % port).stderr for port in (8081, 8082)]
    assert ["port 8081 closes even if port 8082 is in use" in text for text in said] == [False, True]
