# takes: 190 s
# needs: envoy, envoy 1.37.0
"""A call reaches a healthy instance of the service that was meant, as it was sent."""

import concurrent.futures
import contextlib
import http.server
import random
import socket
import ssl
import tempfile
import threading
import time

import pytest
from harness import PRODUCTION, eventually, find_envoy, free_port, request, run, stays
from harness.waiting import SEED
from harness.workloads import Handler
from latency import distant_services

SETTING = PRODUCTION.sized(servers=1, agents=1)


@pytest.fixture
def distant(mesh):
    with distant_services(mesh) as start:
        yield start


def pair(mesh, **options):
    mesh.use_http()
    mesh.allow("web", "api")
    api, web = mesh.service("api", Check=None, **options), mesh.service("web", upstreams=["api"])
    web.reaches("api")
    return api, web


def test_a_service_gets_its_path_as_sent_and_no_spelling_passes_a_permission(mesh):
    _, web = pair(mesh, respond=lambda one: one.path)
    permissions = [
        {"Action": "deny", "HTTP": {"PathPrefix": "/admin"}},
        {"Action": "allow", "HTTP": {"PathRegex": "/users/[^/]*"}},
        {"Action": "deny", "HTTP": {"PathPrefix": "/users"}},
        {"Action": "allow", "HTTP": {"PathPrefix": "/"}},
    ]
    mesh.write({"Kind": "service-intentions", "Name": "api", "Sources": [{"Name": "web", "Permissions": permissions}]})
    eventually(lambda: web.call("api", "/admin").status == 403)
    for path in ["/projects/group%2Fname", "/bucket/a//b", "/a%5Cb", "/users/ann", "/users/ann?next=//a%2Fb"]:
        assert web.call("api", path).text == path
    for path in [
        "//admin",
        "//x/admin",
        "/%2Fadmin",
        "/%5Cadmin",
        "/a/..%2Fadmin",
        "/a%2F%2e%2e%2fadmin",
        "/users/ann%2Fdelete",
        "/users/ann;delete",
    ]:
        assert web.call("api", path).status == 403, path
    route = {"Match": {"HTTP": {"PathPrefix": "/docs/"}}, "Destination": {"PrefixRewrite": "/public/"}}
    mesh.write({"Kind": "service-router", "Name": "api", "Routes": [route]})
    mesh.allow("web", "api")
    eventually(lambda: [web.call("api", path).text for path in ("/admin", "/docs/a")], ["/admin", "/public/a"].__eq__)
    assert web.call("api", "/docs/..%2Fsecret").status == 403


@pytest.mark.parametrize("has_empty_failover", [False, True])
def test_requests_go_around_programs_that_restart_in_turn(mesh, has_empty_failover):
    mesh.use_http()
    mesh.allow("web", "api")
    if has_empty_failover:
        mesh.write({"Kind": "service-resolver", "Name": "api", "Failover": {"*": {"Service": "spare"}}})
    instances = [mesh.service("api", id=f"api-{number}", Check=None) for number in (1, 2)]
    web = mesh.service("web", upstreams=["api"])
    for one in instances:
        eventually(lambda one=one: web.call("api").text == one.id)
    # From the second round on, the only running program is still ejected.
    for stopped, other in [instances, instances[::-1], instances]:
        stopped.workload.stop()
        # The sidecar closes its idle connections, which the workload would still answer.
        eventually(lambda stopped=stopped: not stopped.envoy.stat("cluster.local_app.upstream_cx_active"))
        answers = [web.call("api", "/", "POST", body="order").text for _ in range(40)]
        assert set(answers) == {other.id}
        stopped.workload.start()


@pytest.mark.parametrize(
    ("protocol", "stopping"),
    [("http", "outside"), ("tcp", "outside"), ("http", "sidecar"), ("tcp", "sidecar"), ("tcp", "program")],
)
def test_calls_reach_an_ejected_instance_when_the_other_one_refuses(cluster, mesh, distant, protocol, stopping):
    mesh.write({"Kind": "service-defaults", "Name": "api", "Protocol": protocol})
    mesh.allow("web", "api")
    web = mesh.service("web", upstreams=["api"])
    names, judge = ["api-0", "api-1"], web.envoy
    if stopping == "outside":
        programs = [mesh.workload(lambda _, name=name: name) for name in names]
        for name, one in zip(names, programs, strict=True):
            row = {"Service": "api", "ID": name, "Port": one.port}
            cluster.any_server().put("/v1/catalog/register", {"Node": "far", "Address": "127.0.0.1", "Service": row})
        mesh.write({"Kind": "terminating-gateway", "Name": "exit", "Services": [{"Name": "api"}]})
        judge = mesh.gateway("terminating", "exit", services=["api"])
    else:
        unchecked = {"SidecarService": {"Checks": [{"Name": "none", "TTL": "1h", "Status": "passing"}]}}
        start = distant if stopping == "program" else mesh.service
        instances = [start("api", id=name, Check=None, Connect=unchecked) for name in names]
        programs = [one.workload for one in instances]

    def calls():
        return [web.call("api").text for _ in range(20)]

    def stop(number):
        if stopping == "sidecar":
            instances[number].envoy.process.kill()
        else:
            programs[number].stop()
            # The workload would still answer on idle connections.
            eventually(lambda: not judge.stat(".consul.upstream_cx_active") or stopping != "outside")

    eventually(calls, lambda seen: set(seen) == set(names))
    stop(0)
    eventually(lambda: calls() and judge.stat("outlier_detection.ejections_active"))
    if stopping == "sidecar":
        mesh.sidecar(instances[0]).wait()
    else:
        programs[0].start()
    if stopping == "program":
        eventually(lambda: not instances[0].envoy.stat("local_app.outlier_detection.ejections_active"))
    stop(1)
    assert set(calls()) == {"api-0"}


@pytest.mark.parametrize("caller_is_envoy", [True, False])
@pytest.mark.parametrize("is_envoy", [True, False])
def test_rare_connections_go_around_a_program_that_is_down(mesh, distant, is_envoy, caller_is_envoy):
    mesh.allow("web", "db")
    one, two = (distant("db", id=name, Check=None, envoy=is_envoy) for name in ("one", "two"))
    web = mesh.service("web", upstreams=["db"], envoy=caller_is_envoy)
    eventually(lambda: {web.call("db").text for _ in range(9)}, {"one", "two"}.__eq__)
    for stopped, other in [(one, two), (two, one)]:
        stopped.workload.stop()
        answers = []
        for _ in range(10):
            answers.append(web.call("db").text)
            time.sleep(0.3)
        assert set(answers) == {other.id}, answers
        stopped.workload.start()
        if is_envoy:
            eventually(lambda one=stopped: not one.envoy.stat("local_app.outlier_detection.ejections_active"))


def test_the_built_in_proxy_passes_on_a_reply_that_ends_before_the_handshake(mesh):
    def serve():
        with contextlib.suppress(OSError):
            while True:
                with server.accept()[0] as link:
                    link.sendall(b"noon")

    def read(caller):
        address = "127.0.0.1", caller.upstreams["clock"]
        with contextlib.suppress(ConnectionRefusedError), socket.create_connection(address, 20) as link:
            return link.recv(100)

    # The path of a socket has at most 107 bytes.
    with (
        tempfile.TemporaryDirectory(dir="/tmp") as short,
        socket.create_server(path := f"{short}/clock", family=socket.AF_UNIX) as server,
    ):
        threading.Thread(target=serve, daemon=True).start()
        mesh.allow("web", "clock")
        mesh.service("clock", envoy=False, Check=None, proxy={"LocalServiceSocketPath": path})
        web, stranger = (mesh.service(name, envoy=False, upstreams=["clock"]) for name in ("web", "stranger"))
        eventually(lambda: (read(web), read(stranger)) == (b"noon", b""))
        assert {read(web) for _ in range(20)} == {b"noon"}
        assert {read(stranger) for _ in range(20)} == {b""}
        server.shutdown(socket.SHUT_RDWR)


def test_the_built_in_proxy_finds_the_last_of_many_instances(mesh):
    unchecked = {"SidecarService": {"Checks": [{"Name": "none", "TTL": "1h", "Status": "passing"}]}}
    mesh.allow("web", "db")
    for number in range(7):
        mesh.register("db", id=f"dead-{number}", Check=None, Connect=unchecked)
    mesh.service("db", envoy=False)
    mesh.healthy("db", 8)
    web = mesh.service("web", upstreams=["db"], envoy=False)
    web.reaches("db")
    assert {web.call("db").text for _ in range(16)} == {"db"}


def test_connections_fail_over_while_all_instances_refuse_them_and_return_soon(mesh):
    unchecked = {"SidecarService": {"Checks": [{"Name": "none", "TTL": "1h", "Status": "passing"}]}}
    mesh.write({"Kind": "service-resolver", "Name": "db", "Failover": {"*": {"Service": "spare"}}})
    for name in ("db", "spare"):
        mesh.allow("web", name)
    db, spare = (mesh.service(name, Check=None, Connect=unchecked) for name in ("db", "spare"))
    web = mesh.service("web", upstreams=["db"])
    spare.envoy.wait()
    eventually(lambda: web.call("db").text == "db" and web.envoy.stat(".consul.membership_total") == 2)
    db.workload.stop()
    eventually(lambda: web.call("db").text == "spare", pause=0.02)
    db.workload.start()
    # The usual ejection lasts 10 s or more.
    eventually(lambda: web.call("db").text == "db", seconds=8)


@pytest.mark.parametrize("protocol", ["http", "tcp"])
def test_calls_fail_over_when_a_service_behind_a_gateway_refuses_them(cluster, mesh, protocol):
    for name in ("db", "spare"):
        mesh.write({"Kind": "service-defaults", "Name": name, "Protocol": protocol})
        mesh.allow("web", name)
    program = mesh.workload(lambda _: "db")
    row = {"Node": "beyond", "Address": "127.0.0.1", "Service": {"Service": "db", "Port": program.port}}
    cluster.any_server().put("/v1/catalog/register", row)
    mesh.write(
        {"Kind": "terminating-gateway", "Name": "exit", "Services": [{"Name": "db"}]},
        {"Kind": "service-resolver", "Name": "db", "Failover": {"*": {"Service": "spare"}}},
    )
    gateway = mesh.gateway("terminating", "exit", services=["db"])
    spare = mesh.service("spare")
    spare.envoy.wait()
    web = mesh.service("web", upstreams=["db"])
    eventually(lambda: web.call("db").text == "db" and web.envoy.stat(".consul.membership_total") == 2)
    program.stop()
    eventually(lambda: not gateway.stat(".consul.upstream_cx_active"))
    if protocol == "tcp":
        # On one machine, a handshake can end before the gateway has tried to connect.
        eventually(lambda: web.call("db").text == "spare")
    else:
        assert {web.call("db", "/", "POST", body="order").text for _ in range(8)} == {"spare"}
        # With nowhere to go, the attempts of the caller and of the gateway multiply.
        spare.node.put("/v1/agent/service/deregister/spare")
        eventually(lambda: web.envoy.stat(".consul.membership_total") == 1)
        before = gateway.stat(".consul.upstream_cx_connect_fail")
        assert web.call("db").status == 503
        assert gateway.stat(".consul.upstream_cx_connect_fail") - before <= 21 * 9
    program.start()
    eventually(lambda: web.call("db").text == "db")
    cluster.any_server().put("/v1/catalog/deregister", {"Node": "beyond"})


@pytest.mark.parametrize("protocol", ["http", "tcp"])
@pytest.mark.parametrize("exits", [("exit", "exit", "exit"), ("exit", "other-exit", "exit"), ("exit", "other-exit")])
def test_calls_fail_over_between_services_behind_gateways(cluster, mesh, protocol, exits):
    server, linked = cluster.any_server(), dict(zip(("db", "spare", "last"), exits, strict=False))
    programs = {name: mesh.workload(lambda _, name=name: name) for name in linked}
    for name, program in programs.items():
        mesh.write({"Kind": "service-defaults", "Name": name, "Protocol": protocol})
        mesh.allow("web", name)
        row = {"Node": "beyond", "Address": "127.0.0.1", "Service": {"Service": name, "Port": program.port}}
        server.put("/v1/catalog/register", row)
    targets = [{"Service": name} for name in list(linked)[1:]]
    mesh.write({"Kind": "service-resolver", "Name": "db", "Failover": {"*": {"Targets": targets}}})
    gateways = []
    for gateway in sorted(set(exits)):
        names = [name for name in linked if linked[name] == gateway]
        mesh.write({"Kind": "terminating-gateway", "Name": gateway, "Services": [{"Name": name} for name in names]})
        gateways.append(mesh.gateway("terminating", gateway, services=names))
    web = mesh.service("web", upstreams=["db", "spare"])

    def stop(name):
        programs[name].stop()
        eventually(lambda: not any(gateway.stat(".consul.upstream_cx_active") for gateway in gateways))

    def reaches(name):
        eventually(lambda: web.call("db").text, name.__eq__, what=f"calls reach {name}")
        # On one machine, a handshake can end before the gateway has tried to connect.
        if protocol == "http":
            assert {web.call("db", "/", "POST", body="order").text for _ in range(8)} == {name}

    eventually(lambda: web.envoy.stat(".consul.membership_total") == len(linked) + 1)
    for name in linked:
        reaches(name)
        if name != "last":
            stop(name)
    # The second target's own intentions count, also at the gateway of the first.
    mesh.deny("web", "spare")
    programs["spare"].start()
    eventually(lambda: web.call("spare").text != "spare")
    stays(lambda: web.call("db").text != "spare", seconds=1)
    mesh.allow("web", "spare")
    # Without the first target, its gateway may not keep its name.
    programs["db"].start()
    reaches("db")
    server.put("/v1/catalog/deregister", {"Node": "beyond", "ServiceID": "db"})
    reaches("spare")
    server.put("/v1/catalog/deregister", {"Node": "beyond"})


def test_requests_reach_a_running_program_whichever_others_fail(mesh):
    mesh.use_http()
    mesh.allow("web", "api")
    instances = [mesh.service("api", id=f"api-{number}", Check=None) for number in range(4)]
    web = mesh.service("web", upstreams=["api"])
    eventually(lambda: {web.call("api").text for _ in range(9)}, lambda seen: seen == {one.id for one in instances})
    dice, running = random.Random(SEED), instances
    for _ in range(6):
        before, running = running, dice.sample(instances, dice.randint(1, 3))
        for one in instances:
            if one in running and one not in before:
                one.workload.start()
            elif one in before and one not in running:
                one.workload.stop()
                eventually(lambda one=one: not one.envoy.stat("cluster.local_app.upstream_cx_active"))
        answers = [web.call("api", "/", "POST", body="order").text for _ in range(40)]
        assert set(answers) <= {one.id for one in running}, answers


def test_only_a_route_that_asks_for_it_repeats_a_request_after_a_reset(mesh):
    def respond(one):
        if one.method == "POST" and [seen.path for seen in api.workload.requests].count(one.path) == 1:
            raise ConnectionResetError
        return "done"

    api, web = pair(mesh, respond=respond)
    route = {"Match": {"HTTP": {"PathPrefix": "/again"}}, "Destination": {"RetryOn": ["reset"]}}
    mesh.write({"Kind": "service-router", "Name": "api", "Routes": [route]})
    eventually(lambda: "/again" in web.envoy.config())
    assert [web.call("api", path, "POST").status for path in ("/again", "/once")] == [200, 503]
    assert [one.path for one in api.workload.requests if one.method == "POST"] == ["/again", "/again", "/once"]


def test_the_service_decides_whether_it_wants_an_upload(mesh):
    class Choosy(Handler):
        def handle_expect_100(self):
            self.send_response_only(100 if self.path == "/wanted" else 401)
            if self.path != "/wanted":
                self.send_header("Content-Length", "0")
            self.end_headers()
            self.wfile.flush()
            return self.path == "/wanted"

    api, web = pair(mesh)
    api.workload.server.RequestHandlerClass = Choosy
    eventually(lambda: not api.envoy.stat("cluster.local_app.upstream_cx_active"))
    for path, status in [(b"/wanted", b" 100 "), (b"/other", b" 401 ")]:
        with socket.create_connection(("127.0.0.1", web.upstreams["api"]), 20) as link:
            link.sendall(b"PUT %s HTTP/1.1\r\nHost: api\r\nContent-Length: 4\r\nExpect: 100-continue\r\n\r\n" % path)
            assert status in link.recv(4096)
            if status == b" 100 ":
                link.sendall(b"data")
                assert b" 200 " in link.recv(4096)


@pytest.mark.parametrize("version", ["", "1.37.0"])
def test_a_sidecar_waits_for_a_service_whose_listen_queue_is_full(mesh, version):
    class Busy(http.server.BaseHTTPRequestHandler):
        def do_POST(self):
            if self.path == "/busy":
                is_busy.set()
                time.sleep(2)
            self.send_response(200)
            self.end_headers()

        def log_message(self, *_):
            pass

    is_busy = threading.Event()
    with http.server.HTTPServer(("127.0.0.1", free_port()), Busy) as server, contextlib.ExitStack() as stack:
        threading.Thread(target=server.serve_forever, args=(0.1,), daemon=True).start()
        stack.callback(server.shutdown)
        mesh.use_http()
        mesh.allow("web", "api")
        api = mesh.service("api", envoy=find_envoy(version), Port=server.server_address[1], Check=None)
        web = mesh.service("web", upstreams=["api"])
        eventually(lambda: web.call("api", "/", "POST").ok)
        threads = stack.enter_context(concurrent.futures.ThreadPoolExecutor(11))
        threads.submit(web.call, "api", "/busy", "POST")
        assert is_busy.wait(20)
        assert list(threads.map(lambda _: web.call("api", "/", "POST").status, range(10))) == [200] * 10
        assert not api.envoy.stat("cluster.local_app.upstream_cx_connect_fail")


def test_a_terminating_gateway_without_a_name_checks_the_address(cluster, mesh, folder):
    def issue(name, *words):
        files = "-keyout", folder / f"{name}.key", "-out", folder / f"{name}.pem"
        run(
            "openssl",
            "req",
            "-x509",
            "-newkey",
            "ec",
            "-pkeyopt",
            "ec_paramgen_curve:P-256",
            "-nodes",
            "-subj",
            f"/CN={name}",
            *files,
            *words,
        )

    issue("ca")
    for name, holder in {"own": "IP:127.0.0.1", "stranger": "DNS:stranger.example"}.items():
        issue(name, "-CA", folder / "ca.pem", "-CAkey", folder / "ca.key", "-addext", f"subjectAltName={holder}")
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(folder / f"{name}.pem", folder / f"{name}.key")
        service = {"Service": name, "Port": mesh.workload(lambda _: "served", tls=tls).port}
        cluster.any_server().put(
            "/v1/catalog/register", {"Node": "outside", "Address": "127.0.0.1", "Service": service}
        )
        mesh.allow("web", name)
    services = [{"Name": name, "CAFile": f"{folder}/ca.pem"} for name in ("own", "stranger")]
    mesh.write({"Kind": "terminating-gateway", "Name": "exit", "Services": services})
    gateway = mesh.gateway("terminating", "exit", services=["own", "stranger"])
    web = mesh.service("web", upstreams=["own", "stranger"])
    web.reaches("own")
    eventually(lambda: web.call("stranger").ok or gateway.stat("ssl.fail_verify_san"))
    assert not web.call("stranger").ok


def test_a_sidecar_gets_no_port_that_its_service_needs(cluster):
    def register(**proxy):
        definition = {"Name": "web", "Port": 8080, "Connect": {"SidecarService": {"Port": 21000, "Proxy": proxy}}}
        return cluster.agent().ask("/v1/agent/service/register", "PUT", definition)

    def upstream(port, address=""):
        return [{"DestinationName": "db", "LocalBindPort": port, "LocalBindAddress": address}]

    exposed = {"Paths": [{"Path": "/metrics", "ListenerPort": 8080, "LocalPathPort": 9090}]}
    for proxy in [{"Upstreams": upstream(*place)} for place in [(8080,), (8080, "0.0.0.0"), (21000,)]] + [
        {"Expose": exposed}
    ]:
        answer = register(**proxy)
        assert answer.status == 400 and "can't have the port" in answer.text, proxy
    assert register(Upstreams=upstream(8080, "127.0.0.2")).ok
    assert register(Upstreams=upstream(8080), LocalServiceAddress="127.0.0.3").ok
    assert register(Upstreams=upstream(5432)).ok
    for fields, config, status in [
        ({}, {}, 400),
        ({"Address": "192.0.2.1"}, {}, 200),
        ({}, {"bind_address": "0.0.0.0"}, 200),
    ]:
        db = {
            "Name": "db",
            "Port": 5432,
            "Connect": {"SidecarService": {"Proxy": {"Config": config}, "Check": {"TTL": "1h"}}},
        }
        assert cluster.agent().ask("/v1/agent/service/register", "PUT", db | fields).status == status
    # An automatic port is not one of an upstream.
    assert register(Upstreams=upstream(21001)).ok
    cluster.agent().put("/v1/agent/service/register", {"Name": "cart", "Port": 8081, "Connect": {"SidecarService": {}}})
    for name in ("web", "db", "cart"):
        cluster.agent().put(f"/v1/agent/service/deregister/{name}")


@pytest.mark.parametrize("is_service_first", [True, False])
def test_an_upstream_gets_no_port_of_a_service_without_a_sidecar(cluster, is_service_first):
    agent, port = cluster.agent(), free_port()

    def web(local_port, **proxy):
        upstreams = [{"DestinationName": "db", "LocalBindPort": local_port}]
        sidecar = {"Proxy": {"Upstreams": upstreams, **proxy}, "Check": {"TTL": "1h"}}
        return {"Name": "web", "Port": 8080, "Connect": {"SidecarService": sidecar}}

    billing = {"Name": "billing", "Port": port}
    for service, caller, status in [
        (billing, web(port), 400),
        (billing | {"Address": "127.0.0.1"}, web(port), 400),
        (billing | {"Address": "192.0.2.1"}, web(port), 200),
        (billing, web(port, Config={"bind_address": "0.0.0.0"}), 200),
        (billing, web(port + 1), 200),
    ]:
        first, second = (service, caller) if is_service_first else (caller, service)
        agent.put("/v1/agent/service/register", first)
        answer = agent.ask("/v1/agent/service/register", "PUT", second)
        assert answer.status == status and (answer.ok or "can't have the port" in answer.text), second
        for name in ("web", "billing"):
            agent.ask(f"/v1/agent/service/deregister/{name}", "PUT")


def test_a_sidecar_gets_no_port_at_which_that_of_another_service_runs(mesh):
    api = mesh.service("api")
    api.envoy.wait()

    def register(name):
        sidecar = {"Port": api.sidecar_port, "Check": {"TTL": "1h"}}
        definition = {"Name": name, "ID": "second", "Port": 1, "Connect": {"SidecarService": sidecar}}
        answer = api.node.ask("/v1/agent/service/register", "PUT", definition)
        api.node.ask("/v1/agent/service/deregister/second", "PUT")
        return answer

    assert "because api-sidecar-proxy listens there" in register("other").text
    # A new instance may be registered before the old one stops.
    assert register("api").ok
    api.envoy.process.kill()
    eventually(lambda: register("other").ok)


def test_the_built_in_proxy_keeps_its_neighbors_while_the_agent_is_away(mesh):
    mesh.allow("web", "api")
    api, web = mesh.service("api", envoy=False), mesh.service("web", envoy=False, upstreams=["api"])
    web.reaches("api")
    api.node.serai("leave")
    eventually(lambda: not mesh.cluster.any_server().get("/v1/health/connect/api"))
    assert web.call("api").ok
    api.node.stop()
    api.node.start()
    # The checks are critical until they have run.
    stays(lambda: web.call("api").ok, seconds=3)
    mesh.healthy("api")
    api.node.put("/v1/agent/service/deregister/api")
    eventually(lambda: not request(f"http://127.0.0.1:{web.upstreams['api']}/").ok)


def test_the_built_in_proxy_drops_a_neighbor_that_returns_as_critical(mesh):
    mesh.allow("web", "api")
    api = mesh.service("api", envoy=False)
    web = mesh.service("web", envoy=False, upstreams=["api"])
    web.reaches("api")
    api.node.serai("leave")
    eventually(lambda: not mesh.cluster.any_server().get("/v1/health/connect/api"))
    api.node.stop()
    api.node.start()
    check = {"Name": "broken", "ServiceID": "api", "TTL": "1h"}
    eventually(lambda: api.node.ask("/v1/agent/check/register", "PUT", check).ok)
    eventually(lambda: not request(f"http://127.0.0.1:{web.upstreams['api']}/").ok)


def test_only_the_operator_takes_a_service_away_from_a_shared_guard(cluster, mesh):
    script = {"Listener": "inbound", "Script": "function envoy_on_request() end"}
    guard = {"Name": "builtin/lua", "Required": True, "Arguments": script}
    mesh.write({"Kind": "proxy-defaults", "Name": "global", "EnvoyExtensions": [guard]})
    node, owner = cluster.agent(), cluster.service_token("api")

    def write(protocol, token=owner):
        entry = {"Kind": "service-defaults", "Name": "api", "Protocol": protocol}
        return node.ask("/v1/config", "PUT", entry, token=token).status

    cluster.expect("Permission denied")
    assert [write(protocol) for protocol in ("tcp", "http", "grpc", "tcp", "")] == [200, 200, 200, 403, 403]
    assert node.ask("/v1/config/service-defaults/api", "DELETE", token=owner).status == 403
    assert write("tcp", cluster.token('mesh = "write"\nservice "api" { policy = "write" }')) == 200
    assert write("tcp") == 200


def test_a_registration_does_not_take_a_service_away_from_a_shared_guard(mesh):
    _, web = pair(mesh, proxy={"Config": {"protocol": "tcp"}})
    script = {"Listener": "inbound", "Script": "function envoy_on_request() end"}
    guard = {"Name": "builtin/lua", "Required": True, "Arguments": script}
    mesh.write({"Kind": "proxy-defaults", "Name": "global", "Config": {"protocol": "http"}, "EnvoyExtensions": [guard]})
    eventually(lambda: web.call("api").status == 503)
    mesh.write({"Kind": "service-defaults", "Name": "api", "Protocol": "tcp"})
    web.reaches("api")
