# takes: 70 s
# needs: envoy, grpcio 1.86.1
# root: each service has a network namespace
"""`Expose.Checks`, for services in containers. The agent reaches them from a bridge, not its advertised address."""

import concurrent.futures
import itertools
import os

import doctor
import grpc
import pytest
from harness import Envoy, eventually, request, run, stays
from harness.machines import entering, ip, new_network
from harness.processes import SERAI

BRIDGE = "10.8.0.1"
NUMBERS = itertools.count(2)
EXPOSED = {"Expose": {"Checks": True}}
SERVING, NOT_SERVING = b"\x08\x01", b"\x08\x02"


@pytest.fixture(scope="module")
def agent(cluster):
    """Containers reach it over Unix sockets."""
    ip("link add containers type bridge", "link set containers up", f"address add {BRIDGE}/24 dev containers")
    node = cluster.agent()
    node.stop()
    node.config["addresses"] = {name: f"unix://{node.folder}/{name}" for name in ("http", "grpc")}
    node.config["ports"] |= {"http": 8500, "grpc": 8502, "expose_min_port": 22000, "expose_max_port": 22009}
    node.start()
    return node


class Container:
    """All have the same ports."""

    def __init__(self, mesh, agent, name, listens="127.0.0.1"):
        number = next(NUMBERS)
        self.mesh, self.agent, self.name, self.host = mesh, agent, name, f"10.8.0.{number}"
        self.token = mesh.cluster.service_token(name)
        self.namespace = new_network(f"container{number}", "containers")
        with entering(self.namespace):
            ip(f"address add {self.host}/24 dev eth0", f"route add default via {BRIDGE}")
            self.workload = mesh.workload(lambda _: name, listens or self.host, port=8080)

    def start(self, proxy):
        sidecar = {"Port": 21000, "Proxy": {"Upstreams": [{"DestinationName": "db", "LocalBindPort": 7001}], **proxy}}
        service = {"Name": self.name, "Address": self.host, "Port": 8080, "Connect": {"SidecarService": sidecar}}
        self.agent.put("/v1/agent/service/register", service, token=self.token)
        id = f"{self.name}-sidecar-proxy"
        env = {f"CONSUL_{name.upper()}_ADDR": place for name, place in self.agent.config["addresses"].items()}
        env["CONSUL_HTTP_TOKEN"] = self.token.secret
        with entering(self.namespace):
            if proxy.get("Mode"):
                run(
                    SERAI,
                    "connect",
                    "redirect-traffic",
                    f"-proxy-id={id}",
                    "-proxy-uid=1234",
                    "-exclude-uid=0",
                    env=env,
                )
            words = [SERAI, "connect", "envoy", f"-proxy-id={id}", f"-envoy-binary={self.mesh.envoy}"]
            self.envoy = Envoy(self.agent, id, self.mesh.spawn(id, [*words, "--", "--concurrency", 1], env), 19000)

    def add_check(self, name, **target):
        check = {"Name": name, "ServiceID": self.name, "Interval": "1s", "Timeout": "5s", **target}
        self.agent.put("/v1/agent/check/register", check, token=self.token)


@pytest.fixture
def container(mesh, agent):
    made = []

    def make(*arguments):
        made.append(Container(mesh, agent, *arguments))
        return made[-1]

    yield make
    for one in made:
        os.close(one.namespace)


def hang_up(_):
    raise ConnectionAbortedError


def becomes(agent, name, status, text=""):
    return eventually(
        lambda: agent.get("/v1/agent/checks")[name], lambda check: check["Status"] == status and text in check["Output"]
    )


@pytest.mark.parametrize("mode", [{}, {"Mode": "transparent"}], ids=["direct", "transparent"])
def test_checks_reach_services_that_listen_only_on_loopback(mesh, agent, container, mode):
    script = 'function envoy_on_request(call) call:respond({[":status"] = "403"}, "no") end'
    guard = {"Name": "builtin/lua", "Required": True, "Arguments": {"Listener": "inbound", "Script": script}}
    mesh.write({"Kind": "service-defaults", "Name": "cart", "Protocol": "http", "EnvoyExtensions": [guard], **EXPOSED})
    shop, cart = container("shop"), container("cart")
    shop.start(mode | EXPOSED)
    cart.start(mode)
    shop.add_check("shop", HTTP=f"http://{shop.host}:8080/health?full=1")
    cart.add_check("cart", HTTP="http://localhost:8080/health")
    port = becomes(agent, "shop", "passing", "Output: shop")["ExposedPort"]
    becomes(agent, "cart", "passing", "Output: cart")
    seen = shop.workload.requests[-1]
    assert (seen.path, seen.headers["Host"]) == ("/health?full=1", f"{shop.host}:8080")
    assert 22000 <= port <= 22009
    assert not [kind for one in (shop, cart) for kind in one.envoy.stream()["Resources"] if kind["Refusals"]]

    assert request(f"http://{shop.host}:{port}/orders").status in (403, 404)
    assert [request(f"http://{shop.host}:{port}/health/{rest}").ok for rest in ("", "a")] == [True, False]
    with entering(cart.namespace):
        assert request(f"http://{shop.host}:{port}/health").status == 403

    shop.workload.respond = lambda _: (429, "busy")
    becomes(agent, "shop", "warning", "busy")
    cart.add_check("cart", HTTP="http://localhost:8080/other")
    becomes(agent, "cart", "passing", "/other")

    # The agent's machine has another program at that address.
    mesh.workload(lambda _: "stranger", port=8080)
    cart.workload.respond = hang_up
    becomes(agent, "cart", "critical", "503")


@pytest.mark.parametrize("mode", [{}, {"Mode": "transparent"}], ids=["direct", "transparent"])
def test_a_first_guard_leaves_a_running_check_alone(mesh, agent, container, mode):
    entry = {"Kind": "service-defaults", "Name": "shop", "Protocol": "http", **EXPOSED}
    mesh.write(entry)
    shop = container("shop")
    shop.start(mode)
    shop.add_check("shop", HTTP=f"http://{shop.host}:8080/health")
    becomes(agent, "shop", "passing", "Output: shop")
    script = 'function envoy_on_request(call) call:respond({[":status"] = "403"}, "no strangers") end'
    guard = {"Name": "builtin/lua", "Required": True, "Arguments": {"Listener": "inbound", "Script": script}}
    mesh.write({**entry, "EnvoyExtensions": [guard]})
    with entering(shop.namespace):
        eventually(lambda: "spare:" in (text := shop.envoy.config()) and text.count("no strangers") > 1)
    asked = len(shop.workload.requests)
    eventually(lambda: len(shop.workload.requests) > asked + 2)
    assert agent.get("/v1/agent/checks")["shop"]["Status"] == "passing"


def test_a_grpc_check_goes_through_the_sidecar_even_after_a_restart_of_the_agent(agent, container):
    shop, status = container("shop"), [SERVING]
    methods = {"Check": grpc.unary_unary_rpc_method_handler(lambda *_: status[-1])}
    health = grpc.method_handlers_generic_handler("grpc.health.v1.Health", methods)
    with entering(shop.namespace):
        server = grpc.server(concurrent.futures.ThreadPoolExecutor(2), handlers=[health])
        server.add_insecure_port("127.0.0.1:9090")
        server.start()
    try:
        shop.start({"Mode": "transparent"} | EXPOSED)
        shop.add_check("grpc", GRPC=f"{shop.host}:9090/shop")
        port = becomes(agent, "grpc", "passing")["ExposedPort"]
        agent.stop()
        # Envoy can't connect again.
        socket = agent.config["addresses"]["grpc"]
        agent.config["addresses"]["grpc"] = f"{socket}2"
        agent.start()
        assert becomes(agent, "grpc", "passing")["ExposedPort"] == port
        status.append(NOT_SERVING)
        becomes(agent, "grpc", "critical", "NOT_SERVING")
    finally:
        server.stop(0)


def test_checks_that_the_sidecar_cannot_relay_go_directly(mesh, agent, container):
    shop, other = container("shop", ""), container("other", "")
    shop.start(EXPOSED)
    shop.add_check("own", HTTP=f"http://{shop.host}:8080/")
    shop.add_check("other", HTTP=f"http://{other.host}:8080/")
    becomes(agent, "own", "passing", "did not respond through its sidecar")
    assert becomes(agent, "other", "passing", "Output: other")["ExposedPort"] == 0
    shop.envoy.process.kill()
    becomes(agent, "own", "passing", "connection refused")


def test_doctor_names_the_check_that_strict_mode_would_shut_out(cluster, mesh, agent, container):
    entry = {"Kind": "service-defaults", "Name": "shop", "MutualTLSMode": "permissive"}
    mesh.write({"Kind": "mesh", "AllowEnablingPermissiveMutualTLS": True}, entry)
    shop = container("shop")
    shop.start({"Mode": "transparent"})
    shop.add_check("alive", HTTP=f"http://{shop.host}:8080/")
    finding = doctor.finds(cluster.any_server(), "plain-connections", agent, Summary="not exposed: alive")
    assert "Expose.Checks" in finding["Remedy"]
    mesh.write(entry | EXPOSED)
    eventually(lambda: agent.get("/v1/agent/checks")["alive"]["ExposedPort"])
    mesh.write(entry | EXPOSED | {"MutualTLSMode": "strict"})
    eventually(lambda: request(f"http://{shop.host}:8080/"), lambda answer: not answer.ok)
    stays(lambda: agent.get("/v1/agent/checks")["alive"], lambda check: check["Status"] == "passing")
