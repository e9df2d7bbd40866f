# takes: 145 s
# needs: envoy
# root: each cluster has a network of its own
"""Follows the mesh's part of docs/guides/peering.md. Both clusters are named dc1, and their addresses overlap.

West dials, and its `web` calls the services of east. The tests print their times beside the goals.
"""

import contextlib
import json
import time

import pages
import pytest
from conftest import new_folder
from datacenters import running
from harness import Connection, Load, eventually, listens, run, stays
from harness.machines import MachineMesh, ip
from islands import Island, links_cut

GUIDE = pages.read("docs/guides/peering.md")
WARNINGS = r"\[WARN\].*(\b[Pp]eer(ing)?\b|another cluster was refused)"
MODES, PORT, PEERS_PORT = ("remote", "local"), 8443, 8444
#: `db` speaks TCP, and the others HTTP. Only `store` also runs in west.
EXPORTED = ("api", "db", "store")
UPSTREAMS = [*({"DestinationName": name, "DestinationPeer": "east"} for name in ("api", "db")), "store"]
WEB = {"Name": "web", "Peer": "west", "Action": "allow"}
#: In seconds. The floor leaves room for other tests on the machine. It is below the 10 s of a pooled connection.
GOAL, FLOOR = 2, 6
both_protocols = pytest.mark.parametrize("name", ["api", "db"], ids=["http", "tcp"])


def export(mesh, peer, *names):
    services = [{"Name": name, "Consumers": [{"Peer": peer}]} for name in names]
    mesh.write({"Kind": "exported-services", "Name": "default", "Services": services})


def admit(mesh, name, *sources):
    mesh.write({"Kind": "service-intentions", "Name": name, "Sources": sources})


def start_gateway(mesh, node, relays):
    flags = ["-gateway=mesh", "-register", f"-address={node.host}:{PORT}", f"-wan-address={node.wan_host}:{PORT}"]
    if relays:
        flags.append(GUIDE.span("-peering-address=").replace("203.0.113.11", node.wan_host))
    return mesh.start_envoy(node, "mesh-gateway", mesh.cluster.service_token("mesh-gateway"), flags)


def shows(mesh, state):
    server = mesh.cluster.any_server()
    eventually(lambda: server.get("/v1/peerings"), lambda rows: rows[0]["State"] == state, what=state)


@contextlib.contextmanager
def timed(what):
    begun = time.monotonic()
    yield
    seconds = time.monotonic() - begun
    print(f"{what} after {seconds:.2f} s; goal {GOAL} s{'' if seconds <= GOAL else ': MISSED'}")
    assert seconds < FLOOR, what


class World:
    def __init__(self, east, west):
        self.east, self.west = east, west
        token = eventually(lambda: east.cluster.agent().post("/v1/peering/token", {"PeerName": "west"}))
        west.cluster.agent().post("/v1/peering/establish", {"PeerName": "east", **token})
        for mesh, names in ((east, ("api", "store")), (west, ("store",))):
            mesh.write(*({"Kind": "service-defaults", "Name": name, "Protocol": "http"} for name in names))
        west.cluster.agent().serai("config", "write", "-", stdin=GUIDE.block("service-resolver").code)
        west.cluster.agent().serai("config", "write", "-", stdin=GUIDE.block("service-defaults").code)
        west.allow("web", "store")
        self.permit()
        self.gateways = {
            mesh: [start_gateway(mesh, node, mesh is west) for node in mesh.cluster.agents] for mesh in (east, west)
        }
        self.api = east.service("api", upstreams=[{"DestinationName": "store", "DestinationPeer": "west"}, "db"])
        self.db = east.service("db")
        east.service("store", id="far")
        self.near = west.service("store", id="near")
        # The default mode for a peer is `remote`.
        proxies = {"remote": {}, "local": {"MeshGateway": {"Mode": "local"}}}
        self.webs = {mode: west.service("web", id=mode, upstreams=UPSTREAMS, proxy=proxies[mode]) for mode in MODES}
        for mesh in (east, west):
            eventually(
                lambda mesh=mesh: mesh.cluster.any_server().get("/v1/health/state/critical"),
                lambda checks: not checks,
                what="all checks pass",
                seconds=60,
            )

    def permit(self):
        export(self.east, "west", *EXPORTED)
        self.east.cluster.any_server().serai("config", "write", "-", stdin=GUIDE.block("service-intentions").code)
        for name in ("db", "store"):
            admit(self.east, name, WEB)
        self.east.delete("service-intentions", "*")

    def withdraw(self, what, name):
        if what == "export":
            export(self.east, "west", *(other for other in EXPORTED if other != name))
        else:
            self.east.delete("service-intentions", name)

    def answers(self, name, modes=MODES, path="/"):
        """None stands for a failed call."""
        found = [self.webs[mode].call(name, path, timeout=2) for mode in modes for _ in range(4)]
        return {answer.text if answer.ok else None for answer in found}

    def leads(self, name, wanted, modes=MODES):
        try:
            eventually(lambda: self.answers(name, modes), {wanted}.__eq__, what=f"{name} leads to {wanted}", seconds=20)
        except AssertionError:
            for mesh in (self.west, self.east):
                print(mesh.cluster.agent().serai("connect", "status", check=False).stdout)
            print({mode: self.webs[mode].call(name, timeout=2) for mode in modes})
            raise

    @contextlib.contextmanager
    def steady_calls(self, what):
        """HTTP and TCP in both modes, until 2 s after the block. No call may fail."""
        loads = []
        for name in ("api", "db"):
            self.leads(name, name)
            for web in self.webs.values():
                loads.append(Load(lambda web=web, name=name: web.call(name), f"{web.id} to {name}", 0.05))
        with contextlib.ExitStack() as stack:
            for load in loads:
                stack.enter_context(load)
            yield
            time.sleep(2)
        print(f"{what}: none of {sum(load.count for load in loads)} calls has failed")


@pytest.fixture(scope="module")
def shared(envoy):
    ip("link add wan type bridge", "link set wan up")
    folder = new_folder()
    clusters = [Island(folder, number, agents=2) for number in (1, 2)]
    for node in clusters[1].nodes:
        node.config["datacenter"] = "dc1"
    with running(*clusters):
        # The proxies end with their clusters.
        meshes = [MachineMesh(cluster, envoy) for cluster in clusters]
        yield World(*meshes)
        for workload in (workload for mesh in meshes for workload in mesh.workloads):
            workload.stop()


@pytest.fixture
def world(shared):
    """Exports and intentions that an earlier test has changed are put back."""
    for mesh in (shared.east, shared.west):
        mesh.cluster.expect(WARNINGS)
        mesh.cluster.start()
    shared.permit()
    shows(shared.west, "ACTIVE")
    return shared


@both_protocols
@pytest.mark.parametrize("mode", MODES)
def test_calls_arrive(world, name, mode):
    world.leads(name, name, [mode])


def test_sidecars_connect_only_to_the_gateways_of_their_mode(world):
    world.leads("db", "db")
    far, own = world.east.cluster.agent().wan_host, world.west.cluster.agent().host
    for mode, wanted in (("remote", far), ("local", own)):
        endpoints = world.webs[mode].envoy.admin("/clusters").text
        assert [host for host in (far, own) if f"::{host}:{PORT}::" in endpoints] == [wanted], mode
    with world.west.cluster.agent().inside():
        assert not listens(world.db.node.host, world.db.sidecar_port)


def test_only_a_gateway_in_the_mode_local_leads_to_the_peer(world):
    world.leads("db", "db")
    for mesh in (world.east, world.west):
        assert ("mesh_gateway_remote." in world.gateways[mesh][0].config()) == (mesh is world.west)


def test_the_acceptor_calls_the_dialer_too(world):
    admit(world.west, "store", {"Name": "web", "Action": "allow"}, {"Name": "api", "Peer": "east", "Action": "allow"})
    export(world.west, "east", "store")
    assert world.api.reaches("store").text == "near"
    rows = world.east.cluster.agent().get("/v1/health/connect/store?peer=west")
    assert {row["Service"]["Port"] for row in rows} == {PEERS_PORT}
    for row in world.gateways[world.west][0].admin("/config_dump?resource=dynamic_listeners").json()["configs"]:
        text, is_announced = json.dumps(row["active_state"]), row["name"].endswith(f":{PEERS_PORT}")
        assert ("mesh_gateway_local." in text, "mesh_gateway_remote." in text) == (is_announced, not is_announced)
    world.leads("db", "db")


def test_an_export_that_would_cut_calls_to_a_peer_is_refused(world):
    west, node = world.west, world.west.cluster.agent()
    west.delete("exported-services", "default")
    plain = {"Service": "mesh-gateway", "Kind": "mesh-gateway", "Port": PORT}
    words = ["services", "export", "-name", "store", "-consumer-peers", "east"]
    node.put("/v1/catalog/register", {"Node": "plain", "Address": node.host, "Service": plain})
    try:
        refused = node.serai(*words, check=False)
        assert refused.returncode == 1 and "calls of web" in refused.stderr and "-peering-address" in refused.stderr
        assert node.ask("/v1/config/exported-services/default").status == 404
    finally:
        node.put("/v1/catalog/deregister", {"Node": "plain"})
    with world.steady_calls("an export beside gateways with a port for peers"):
        node.serai(*words)


def test_a_change_of_the_mode_says_beforehand_which_calls_it_cuts(world):
    node, path = world.west.cluster.agent(), "/v1/config/service-defaults/mesh-gateway"
    before = node.ask(path).text
    entry = {"Kind": "service-defaults", "Name": "mesh-gateway", "MeshGateway": {"Mode": "remote"}}
    said = node.serai("config", "write", "-dry-run", "-", stdin=json.dumps(entry))
    assert "ends the calls of web" in said.stderr and "was not written" in said.stdout
    assert node.ask(path).text == before
    wrong = node.serai("config", "write", "-dry-run", "-", stdin=json.dumps(entry | {"Protokol": "http"}), check=False)
    assert wrong.returncode == 1 and "Protokol" in wrong.stderr


def test_a_deletion_of_the_gateways_mode_names_the_calls_that_it_cuts(world):
    node = world.west.cluster.agent()
    try:
        said = node.serai("config", "delete", "-kind", "service-defaults", "-name", "mesh-gateway").stderr
        assert "ends the calls of web" in said
    finally:
        node.serai("config", "write", "-", stdin=GUIDE.block("service-defaults").code)
    world.leads("db", "db")


def test_a_transparent_proxy_counts_as_a_caller_of_a_peer(world):
    node = world.west.cluster.agent()
    proxy = {"DestinationServiceName": "batch", "Mode": "transparent", "MeshGateway": {"Mode": "local"}}
    sidecar = {"Service": "batch-proxy", "Kind": "connect-proxy", "Port": 1, "Proxy": proxy}
    node.put("/v1/catalog/register", {"Node": "pod", "Address": node.host, "Service": sidecar})
    entry = json.dumps({"Kind": "service-defaults", "Name": "mesh-gateway"})
    said = node.serai("config", "write", "-dry-run", "-", stdin=entry).stderr
    node.put("/v1/catalog/deregister", {"Node": "pod"})
    assert "ends the calls of batch and 1 more" in said


def test_the_topology_has_the_upstreams_at_a_peer(world):
    found = world.west.cluster.agent().get("/v1/internal/ui/service-topology/web?kind=&traffic")["RemoteUpstreams"]
    assert found == [{"Name": name, "Peer": "east", "Health": "healthy"} for name in ("api", "db")]


def test_a_first_export_keeps_the_connections_of_local_callers(world):
    east = world.east
    east.service("queue")
    caller = east.service("worker", upstreams=["queue"])
    east.allow("worker", "queue")
    caller.reaches("queue")
    with caller.node.inside(), Connection(f"http://127.0.0.1:{caller.upstreams['queue']}") as connection:
        assert connection.ask().ok
        first = connection.http.sock
        export(east, "west", *EXPORTED, "queue")
        stays(connection.ask, lambda answer: answer.ok and connection.http.sock is first, seconds=6)


def test_a_peer_reaches_only_the_default_subset(world):
    east = world.east
    subsets = {name: {"Filter": f"{name} in Service.Tags"} for name in ("live", "empty")}
    east.service("db", id="live", Tags=["live"])
    resolver = {"Kind": "service-resolver", "Name": "db", "Subsets": subsets}
    try:
        east.write(resolver | {"DefaultSubset": "live"})
        world.leads("db", "live")
        stays(lambda: world.answers("db"), {"live"}.__eq__, seconds=1)
        east.write(resolver | {"DefaultSubset": "empty"})
        eventually(lambda: not world.west.cluster.agent().get("/v1/health/connect/db?peer=east&passing"))
    finally:
        east.cluster.agent().put("/v1/agent/service/maintenance/live-sidecar-proxy?enable=true")
        east.delete("service-resolver", "db")
    world.leads("db", "db")


def test_a_link_that_would_cut_calls_from_a_peer_is_refused(world):
    refused = world.east.cluster.agent().serai("datacenter", "token", "-name", "dc3", check=False)
    assert refused.returncode == 1 and "-peering-address" in refused.stderr
    world.leads("db", "db")


def test_a_gateway_without_an_address_for_peers_does_not_relay(world):
    node = world.east.cluster.agent()
    world.east.cluster.expect("a mesh gateway has no address for peers")
    node.serai("config", "write", "-", stdin=GUIDE.block("service-defaults").code)
    try:
        eventually(lambda: node.serai("connect", "status", check=False).stdout, lambda text: "-peering-address" in text)
        eventually(lambda: node.logged("-peering-address"))
        world.leads("db", "db")
        assert "mesh_gateway_remote." not in world.gateways[world.east][0].config()
    finally:
        world.east.delete("service-defaults", "mesh-gateway")


@both_protocols
@pytest.mark.parametrize("what", ["export", "intention"])
def test_calls_stop_after_a_withdrawal(world, what, name):
    world.leads(name, name)
    with timed(f"without the {what}, calls of {name} stop"):
        world.withdraw(what, name)
        world.leads(name, None)
    stays(lambda: world.answers(name), {None}.__eq__, seconds=0.5)


@pytest.mark.parametrize("what", ["export", "intention"])
def test_a_withdrawal_stops_calls_of_a_peer_that_does_not_hear_of_it(world, what):
    web = world.webs["remote"]
    world.leads("api", "api")
    with web.node.inside(), Connection(f"http://127.0.0.1:{web.upstreams['api']}", timeout=2) as connection:
        assert connection.ask().ok
        with links_cut(world.east.cluster, world.west.cluster), timed(f"without the {what} and the link, calls stop"):
            world.withdraw(what, "api")
            eventually(connection.ask, lambda answer: not answer.ok, seconds=20)
            world.leads("api", None)


@both_protocols
def test_only_an_intention_that_names_the_peer_admits_it(world, name):
    world.leads(name, name)
    local = [{"Name": source, "Action": "allow"} for source in ("web", "*")]
    admit(world.east, "*", *local)
    admit(world.east, name, *local, WEB | {"Peer": "third"}, WEB | {"Name": "other"})
    world.leads(name, None)
    stays(lambda: world.answers(name), {None}.__eq__, seconds=1)
    admit(world.east, name, {"Name": "web", "Action": "deny"}, WEB | {"Name": "*"})
    world.leads(name, name)
    admit(world.east, name, WEB | {"Action": "deny"}, WEB | {"Name": "*"})
    world.leads(name, None)


def test_an_intention_for_the_peer_admits_no_local_service(world):
    admit(world.east, "db", {"Name": "api", "Action": "allow"})
    world.api.reaches("db")
    admit(world.east, "db", WEB | {"Name": "api"}, WEB | {"Name": "*"})
    eventually(lambda: world.api.call("db", timeout=2), lambda answer: not answer.ok)
    world.leads("db", "db")
    assert not world.api.call("db", timeout=2).ok


def test_permissions_decide_each_request_of_a_peer(world):
    world.leads("api", "api")
    permission = {"Action": "allow", "HTTP": {"PathPrefix": "/open"}}
    admit(world.east, "api", {"Name": "web", "Peer": "west", "Permissions": [permission]})
    world.leads("api", None)
    eventually(lambda: world.answers("api", path="/open"), {"api"}.__eq__)
    assert world.webs["remote"].call("api").status == 403


def test_explain_says_what_is_missing(world):
    def says(mesh, flag, text, status=1):
        words = GUIDE.span(f"serai connect explain web api {flag}").split()[1:]
        eventually(
            lambda: mesh.cluster.agent().serai(*words, check=False),
            lambda done: done.returncode == status and text in " ".join(done.stdout.lower().split()),
            what=f"explain {flag} says {text!r}",
            seconds=10,
        )

    says(world.west, "-peer", "only east knows its intentions", status=2)
    says(world.east, "-source-peer", "west", status=0)
    world.withdraw("intention", "api")
    says(world.east, "-source-peer", "no intention")
    world.permit()
    world.withdraw("export", "api")
    says(world.west, "-peer", "not exported")
    says(world.east, "-source-peer", "not exported")


def test_calls_fail_over_to_the_peer_and_return(world):
    near = world.near
    world.leads("store", "near")
    near.workload.stop()
    try:
        eventually(lambda: near.node.ask("/v1/agent/health/service/id/near").status == 503, pause=0.02)
        with timed("the local check fails, and calls succeed at the peer"):
            world.leads("store", "far")
    finally:
        with near.node.inside():
            near.workload.start()
    world.leads("store", "near")


def test_dns_and_calls_go_on_when_the_importer_restarts_without_the_link(world):
    east, west = world.east.cluster, world.west.cluster
    with world.steady_calls("a restart without the link"), links_cut(east, west):
        shows(world.west, "FAILING")
        # Servers save the rows within 5 s.
        time.sleep(3)
        for node in west.nodes:
            node.kill()
        west.start()
        for node in west.nodes:
            eventually(lambda node=node: node.dig(GUIDE.span("api.service")), [world.api.node.host].__eq__)
        for proxy in (*world.gateways[world.west], *(web.envoy for web in world.webs.values())):
            proxy.wait()
        # A new Envoy has no configuration to keep.
        late = world.west.service("web", west.agent(2), id="late", upstreams=UPSTREAMS)
        assert [late.reaches(name).text for name in ("api", "db")] == ["api", "db"]
    shows(world.west, "ACTIVE")


@pytest.mark.parametrize("side", ["east", "west"])
def test_a_new_root_loses_no_call(world, side):
    def leaves(instance):
        rows = instance.envoy.admin("/certs").json()["certificates"]
        return {leaf["serial_number"] for row in rows for leaf in row.get("cert_chain", [])}

    mesh, instances = (world.east, [world.api, world.db]) if side == "east" else (world.west, world.webs.values())
    key = run("openssl", "ecparam", "-name", "prime256v1", "-genkey", "-noout").stdout
    with world.steady_calls(f"a new root in {side}"):
        before = [(one, leaves(one)) for one in instances]
        mesh.cluster.agent().put("/v1/connect/ca/configuration", {"Provider": "consul", "Config": {"PrivateKey": key}})
        eventually(
            lambda: [one.id for one, old in before if leaves(one) <= old],
            lambda waiting: not waiting,
            what="the sidecars have new leaves",
            seconds=90,
            pause=0.5,
        )


def test_a_gateway_that_stops_in_good_order_loses_no_call(world):
    leaving = [gateways[1] for gateways in world.gateways.values()]
    with world.steady_calls("one of two gateways stops on each side"):
        for gateway in leaving:
            gateway.node.serai("maint", "-enable", "-service", "mesh-gateway")
        time.sleep(13)
        for gateway in leaving:
            gateway.process.stop()


def test_calls_stop_while_peering_is_disabled(world):
    server = world.east.cluster.servers[0]
    world.leads("db", "db")
    for enabled in (False, True):
        server.kill()
        server.config["peering"] = {"enabled": enabled}
        server.start()
        for name in ("api", "db"):
            world.leads(name, name if enabled else None)


def test_calls_stop_when_the_peering_is_deleted(world):
    """It must be the last test."""
    for name in ("api", "db"):
        world.leads(name, name)
    with timed("without the peering, calls stop"):
        world.east.cluster.agent().delete("/v1/peering/west")
        for name in ("api", "db"):
            world.leads(name, None)
    shows(world.west, "TERMINATED")
    eventually(lambda: world.west.cluster.servers[0].logged("a peer has deleted its peering"))
    world.leads("store", "near")
