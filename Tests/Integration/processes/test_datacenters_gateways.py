# takes: 185 s
# needs: envoy
# root: each datacenter has a network of its own
"""Follows docs/guides/mesh/mesh-gateways.md in three datacenters whose addresses overlap.

The tests share one set-up, and run in their order. The last one ends dc2.
"""

import contextlib
import re
import socket
import ssl
import time

import pages
import pytest
from conftest import new_folder
from datacenters import LINK_WARNINGS, running
from harness import Connection, Load, converse, eventually, listens, run, stays
from harness.machines import MachineMesh, ip
from islands import Island, islands, links_cut

GUIDE = pages.read("docs/guides/mesh/mesh-gateways.md")
MODES, PORT, STORE_SIDECAR = ("local", "remote"), 8443, 21000
#: Who answers each upstream. `api` and `store` speak HTTP, and the others TCP.
FAR = {"api": {"api"}, "db": {"blue", "green"}, "blue-db": {"blue"}, "panel": {"admin"}, "billing": {"billing"}}
UPSTREAMS = [
    *({"DestinationName": name, "Datacenter": "dc2"} for name in ("api", "db", "billing")),
    {"DestinationName": "panel", "DestinationPort": "admin", "Datacenter": "dc2"},
    "blue-db",
    "store",
    "shelf",
]
MAINTENANCE = GUIDE.block("serai maint").code.split()[1:]


def trust(node):
    roots = node.get("/v1/agent/connect/ca/roots")
    return roots["TrustDomain"], roots["ActiveRootID"]


def start_gateways(mesh):
    printed = mesh.cluster.agent().serai(*GUIDE.block("acl token create").code.split()[1:]).stdout
    token = mesh.cluster.keep(re.search(r"SecretID: +(\S+)", printed)[1], "gateway")
    for node in mesh.cluster.agents:
        block = GUIDE.block("-gateway mesh").replacing({"10.1.0.11": node.host, "203.0.113.11": node.wan_host})
        yield mesh.start_envoy(node, "mesh-gateway", token, block.code.split()[3:])


def start_store(mesh):
    """Its sidecar has the same address and port in each datacenter."""
    listening = {"Name": "Listening", "TCP": f"{mesh.cluster.agent().host}:{STORE_SIDECAR}", "Interval": "1s"}
    checks = [listening, {"Name": "Its service", "AliasService": mesh.cluster.name}]
    sidecar = {"Port": STORE_SIDECAR, "Checks": checks}
    return mesh.service("store", id=mesh.cluster.name, Connect={"SidecarService": sidecar})


class World:
    def __init__(self, meshes):
        self.meshes, self.home, self.far = meshes, meshes[0], meshes[1]
        self.write_entries()
        self.gateways = [list(start_gateways(mesh)) for mesh in meshes]
        self.stores = [start_store(mesh) for mesh in meshes]
        self.shelves = [mesh.service("shelf", id=f"shelf-{mesh.cluster.name}", Check=None) for mesh in meshes[1:]]
        self.start_far_services()
        token = self.home.cluster.token(services=["web"], Local=True)
        self.webs = {}
        for mode in (*MODES, "none"):
            # The guide's proxy-defaults have the mode `local`.
            proxy = {} if mode == "local" else {"MeshGateway": {"Mode": mode}}
            self.webs[mode] = self.home.service("web", id=mode, upstreams=UPSTREAMS, proxy=proxy, token=token)
        for mesh in meshes:
            eventually(
                lambda mesh=mesh: mesh.cluster.any_server().get("/v1/health/state/critical"),
                lambda checks: not checks,
                what=f"all checks in {mesh.cluster.name} pass",
                seconds=60,
            )

    def write_entries(self):
        blue = {"Service": "db", "ServiceSubset": "blue", "Datacenter": "dc2"}
        self.home.write(
            *({"Kind": "service-defaults", "Name": name, "Protocol": "http"} for name in ("api", "store", "shelf")),
            {"Kind": "service-resolver", "Name": "db", "Subsets": {"blue": {"Filter": "blue in Service.Tags"}}},
            {"Kind": "service-resolver", "Name": "blue-db", "Redirect": blue},
            {"Kind": "service-resolver", "Name": "shelf", "Failover": {"*": {"Datacenters": ["dc2", "dc3"]}}},
            {"Kind": "terminating-gateway", "Name": "exit", "Services": [{"Name": "billing"}]},
        )
        for entry in GUIDE.entries:
            self.home.cluster.agent().serai("config", "write", "-", stdin=entry)
        for name in ("api", "db", "panel", "billing", "store", "shelf"):
            self.home.allow("web", name)

    def start_far_services(self):
        far = self.far
        self.api = far.service("api")
        for colour in ("blue", "green"):
            far.service("db", id=colour, Tags=[colour])
        with far.cluster.agent().inside():
            ports = {name: far.workload(lambda _, name=name: name).port for name in ("http", "admin", "billing")}
        billing = {"Service": "billing", "Port": ports.pop("billing")}
        far.cluster.agent().put("/v1/catalog/register", {"Node": "outside", "Address": "127.0.0.1", "Service": billing})
        far.gateway("terminating", "exit", services=["billing"])
        far.service("panel", Port=None, Ports=[{"Name": name, "Port": port} for name, port in ports.items()])

    def status(self):
        return " ".join(self.home.cluster.agent().serai("connect", "status", check=False).stdout.split())

    def answers(self, name, modes=MODES):
        """None stands for a failed call."""
        found = [self.webs[mode].call(name, timeout=3) for mode in modes for _ in range(4)]
        return {answer.text if answer.ok else None for answer in found}

    def leads(self, name, wanted, modes=MODES):
        try:
            eventually(lambda: self.answers(name, modes), wanted.__eq__, what=f"{name} leads to {wanted} in {modes}")
        except AssertionError:
            print(self.status(), *(self.webs[mode].call(name, timeout=3) for mode in modes), sep="\n")
            raise

    @contextlib.contextmanager
    def steady_calls(self):
        """HTTP and TCP in both modes, until 2 s after the block. No call may fail."""
        with contextlib.ExitStack() as stack:
            for name in ("api", "db"):
                self.leads(name, FAR[name])
                for web in (self.webs[mode] for mode in MODES):
                    stack.enter_context(Load(lambda web=web, name=name: web.call(name), f"{web.id} to {name}", 0.05))
            yield
            time.sleep(2)


@pytest.fixture(scope="module")
def world(envoy):
    with islands(new_folder(), agents=[2, 2, 1]) as clusters:
        for cluster in clusters[1:]:
            cluster.join(clusters[0])
        nodes = [node for cluster in clusters for node in cluster.nodes]
        eventually(lambda: {trust(node) for node in nodes}, lambda found: len(found) == 1, what="one root")
        eventually(lambda: all(len(node.get("/v1/catalog/datacenters")) == 3 for node in nodes), what="all links")
        # The proxies end with their clusters.
        meshes = [MachineMesh(cluster, envoy) for cluster in clusters]
        yield World(meshes)
        for workload in (workload for mesh in meshes for workload in mesh.workloads):
            workload.stop()


@pytest.fixture(autouse=True)
def link_warnings(world):
    for mesh in world.meshes:
        mesh.cluster.expect(LINK_WARNINGS, "a target behind mesh gateways comes last")


@pytest.mark.parametrize("name", FAR, ids=["http", "tcp", "subset", "named_port", "terminating_gateway"])
def test_calls_arrive_in_both_modes(world, name):
    for mode in MODES:
        world.leads(name, FAR[name], [mode])


def test_only_the_mode_local_uses_the_own_gateways(world):
    def connections():
        return sum(one.stat("mesh_gateway_remote.default.dc2.downstream_cx_total") for one in world.gateways[0])

    # The agent probes the way to `shelf` through the same gateways, every 2 s.
    calls = 60
    for mode in MODES:
        world.leads("db", FAR["db"], [mode])
        before = connections()
        assert all(world.webs[mode].call("db").ok for _ in range(calls))
        counted = connections() - before
        assert counted >= calls if mode == "local" else counted < calls / 4


def test_direct_calls_fail(world):
    world.leads("store", {"dc1"}, ["none"])
    assert world.answers("api", ["none"]) == world.answers("db", ["none"]) == {None}
    with world.home.cluster.agent().inside():
        assert not listens(world.api.node.host, world.api.sidecar_port)


@pytest.mark.parametrize("name", ["api", "db"])
def test_calls_need_an_intention(world, name):
    node = world.home.cluster.agent()
    for forbid in (lambda: node.serai("intention", "delete", "web", name), lambda: world.home.deny("web", name)):
        forbid()
        try:
            world.leads(name, {None})
        finally:
            world.home.allow("web", name)
        world.leads(name, FAR[name])


def test_a_gateway_closes_foreign_names_and_lends_no_identity(world):
    web, host = world.webs["local"], world.far.cluster.agent().wan_host
    domain = trust(web.node)[0]
    api = f"api.default.dc2.internal.{domain}"
    with web.node.inside():
        for caller, status in ((world.stores[0], 403), (web, 200)):
            tls = world.home.client(world.home.identity(caller))
            with Connection(f"https://{host}:{PORT}", tls, api) as connection:
                assert connection.ask("/").status == status, caller.name
        for name in ("local_agent", None, f"no-{api}", api.replace(".dc2.", ".dc9."), "api.default.dc2.internal.other"):
            with socket.create_connection((host, PORT), 5) as plain, pytest.raises(OSError) as ended:
                tls.wrap_socket(plain, server_hostname=name)
            assert isinstance(ended.value, ssl.SSLEOFError | ssl.SSLZeroReturnError | ConnectionError), name
        assert converse(socket.create_connection((host, PORT), 5), b"GET / HTTP/1.1\r\nHost: api\r\n\r\n") == b""


def test_an_open_connection_survives_a_new_service(world):
    web = world.webs["local"]
    with web.node.inside(), Connection(f"http://127.0.0.1:{web.upstreams['panel']}") as connection:
        assert connection.ask("/").ok
        first = connection.http.sock
        for mesh in (world.home, world.far):
            mesh.register("newcomer")
        for gateway in world.gateways[0] + world.gateways[1]:
            eventually(lambda one=gateway: "newcomer.default" in one.config(), what="the gateway has the new service")
        stays(lambda: connection.ask("/"), lambda answer: answer.ok and connection.http.sock is first, seconds=5)


def test_calls_fail_over_and_return(world):
    near = world.stores[0]
    world.leads("store", {"dc1"})
    near.workload.stop()
    begun = time.monotonic()
    world.leads("store", {"dc2"})
    seconds = time.monotonic() - begun
    print(f"failover took {seconds:.2f} s, with a check every second")
    with near.node.inside():
        near.workload.start()
    world.leads("store", {"dc1"})
    assert seconds < 15


def test_calls_leave_a_datacenter_whose_program_is_down_unnoticed(world):
    shelf = world.shelves[0]
    world.leads("shelf", {"shelf-dc2"})
    shelf.workload.stop()
    try:
        eventually(lambda: not shelf.envoy.stat("local_app.upstream_cx_active"))
        assert world.answers("shelf") == {"shelf-dc3"}
    finally:
        with shelf.node.inside():
            shelf.workload.start()
    world.leads("shelf", {"shelf-dc2"})


def test_calls_leave_a_datacenter_whose_gateways_are_cut_off(world):
    near, message = world.stores[0], GUIDE.span("a target behind")
    near.workload.stop()
    world.leads("store", {"dc2"})

    def change(verb):
        # Packets to a neighbour that does not exist are lost without an error.
        with near.node.inside():
            ip(*(f"route {verb} {node.wan_host}/32 via 10.8.99.99" for node in world.far.cluster.agents))

    with near.node.inside():
        ip("neighbour add 10.8.99.99 lladdr 02:00:00:00:00:99 dev eth0")
    change("add")
    begun = time.monotonic()
    try:
        for web in (world.webs[mode] for mode in MODES):
            eventually(lambda web=web: web.call("store", timeout=0.5).text == "dc3", what=f"{web.id} reaches dc3")
        seconds = time.monotonic() - begun
        print(f"calls have left the gateways of dc2 after {seconds:.2f} s; goal 10 s")
        assert message in world.status() and world.home.cluster.links()["dc2"]["State"] == "active"
        explained = near.node.serai("connect", "explain", "web", "store", check=False).stdout
        assert "nothing passes the mesh gateways to dc2" in " ".join(explained.split()) and "dc3" in explained
    finally:
        change("delete")
    world.leads("store", {"dc2"})
    with near.node.inside():
        near.workload.start()
    world.leads("store", {"dc1"})
    assert seconds < 15


def test_stopped_gateways_and_a_new_root_lose_no_call(world):
    def leaves(instance):
        rows = instance.envoy.admin("/certs").json()["certificates"]
        return {leaf["serial_number"] for row in rows for leaf in row.get("cert_chain", [])}

    before = [(one, leaves(one)) for one in (world.api, *(world.webs[mode] for mode in MODES))]
    key = run("openssl", "ecparam", "-name", "prime256v1", "-genkey", "-noout").stdout
    leaving = [world.gateways[0][1], world.gateways[1][1]]
    with world.steady_calls():
        for gateway in leaving:
            gateway.node.serai(*MAINTENANCE)
        time.sleep(13)
        for gateway in leaving:
            gateway.process.stop()
    with world.steady_calls():
        config = {"Provider": "consul", "Config": {"PrivateKey": key}}
        world.home.cluster.agent().put("/v1/connect/ca/configuration", config)
        eventually(
            lambda: [one.id for one, old in before if leaves(one) <= old],
            lambda waiting: not waiting,
            what="the sidecars have new leaves",
            seconds=90,
            pause=0.5,
        )


def test_the_status_names_a_datacenter_without_a_gateway(world):
    message = GUIDE.span("dc2 has no")
    for node in world.far.cluster.agents:
        node.serai(*MAINTENANCE)
    try:
        eventually(world.status, lambda text: message in text, what=message)
        world.leads("db", {None})
    finally:
        world.far.cluster.agent().serai(*GUIDE.span("serai maint -disable").split()[1:])
    world.leads("db", FAR["db"])
    eventually(world.status, lambda text: message not in text, what="the problem is gone")


def test_a_gateway_never_connects_to_itself(world):
    gateway, server, message = world.gateways[0][0], world.far.cluster.any_server(), GUIDE.span("a mesh gateway of")
    twin = {"Service": "twin", "Kind": "mesh-gateway", "Port": PORT}
    server.put("/v1/catalog/register", {"Node": "twin", "Address": gateway.node.host, "Service": twin})
    try:
        eventually(world.status, lambda text: message in text, what=message)
        stays(lambda: world.answers("blue-db", ["local"]), {"blue"}.__eq__, seconds=1)
        assert f"::{gateway.node.host}:{PORT}::" not in gateway.admin("/clusters").text
    finally:
        server.put("/v1/catalog/deregister", {"Node": "twin"})
    eventually(world.status, lambda text: message not in text, what="the problem is gone")


def test_a_peer_gets_only_an_address_without_the_names_of_the_federation(world):
    far, gateway, message = world.far, world.gateways[1][0], GUIDE.span("a mesh gateway has no")
    node = gateway.node
    with running(Island(new_folder(), 4, agents=1)) as (peer,):
        for cluster in (far.cluster, peer):
            cluster.expect(r"\[WARN\].*(\b[Pp]eer(s|ing)?\b|another cluster was refused)")
        token = node.post("/v1/peering/token", {"PeerName": "west"})
        eventually(lambda: peer.agent().ask("/v1/peering/establish", "POST", {"PeerName": "east", **token}).ok)
        node.serai("services", "export", "-name", "api", "-consumer-peers", "west")

        def announced():
            return [row["Service"]["Port"] for row in peer.agent().get("/v1/health/connect/api?peer=east")]

        def for_peers():
            rows = gateway.admin("/config_dump?resource=dynamic_listeners").json()["configs"]
            return [
                row["active_state"]["listener"]
                for row in rows
                if row["name"].endswith(":8444") and "active_state" in row
            ]

        eventually(lambda: peer.agent().get("/v1/health/service/api?peer=east"))
        eventually(lambda: message in " ".join(node.serai("connect", "status", check=False).stdout.split()))
        assert announced() == [] and ".external." not in gateway.config()
        world.leads("db", FAR["db"])

        block = GUIDE.block("-gateway mesh").replacing({"10.1.0.11": node.host, "203.0.113.11": node.wan_host})
        node.serai(*block.code.split()[1:], f"-peering-address={node.wan_host}:8444", "-bootstrap")
        eventually(announced, [8444].__eq__)
        (listener,) = eventually(for_peers)
        matcher = listener["filter_chain_matcher"]
        (name,) = matcher["matcher_tree"]["exact_match_map"]["map"]
        assert name.startswith("api.") and ".external." in name and "suffix" not in str(matcher)
        eventually(lambda: node.ask("/v1/agent/health/service/id/mesh-gateway").ok)
        world.leads("db", FAR["db"])
        node.delete("/v1/peering/west")


def test_calls_go_on_when_agents_restart_without_the_link(world):
    home, far = world.home.cluster, world.far.cluster
    with links_cut(home, far), world.steady_calls():
        home.sees(far, "failing")
        for node in (home.agent(), far.agent()):
            node.kill()
            node.start()
        for proxy in (world.gateways[0][0], world.gateways[1][0], *(world.webs[mode].envoy for mode in MODES)):
            proxy.wait()
    home.sees(far, "active")


def test_failover_moves_on_when_a_whole_datacenter_dies(world):
    world.stores[0].workload.stop()
    world.leads("store", {"dc2"})
    for program in (*world.far.cluster.nodes, *world.far.processes):
        program.kill()
    begun = time.monotonic()
    world.leads("store", {"dc3"})
    print(f"failover to dc3 took {time.monotonic() - begun:.2f} s")
