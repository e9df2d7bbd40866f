# takes: 330 s
"""Peering without the mesh. All clusters are named dc1. East makes the token, and west dials."""

import concurrent.futures
import contextlib
import json
import socket
import threading

import pages
import pytest
from conftest import new_folder
from datacenters import Datacenter, Line, gauge, running
from harness import Token, eventually, stays
from harness.names import NO_SUCH_NAME, SERVER_FAILURE
from rivals import found as found_cluster
from rivals import take_over
from terminal import Terminal

GUIDE = pages.read("docs/guides/peering.md")
WARNINGS = r"\[WARN\].*(\b[Pp]eer(ing)?\b|another cluster was refused)"
NODES, SERVICES = 'node_prefix "" { policy = "read" }\n', 'service_prefix "" { policy = "read" }\n'
NEW_TOKEN = "a new peering token must be generated"
#: Each shows the exported instance of `api`, or its node.
ROUTES = [
    "catalog/services", "catalog/service/api", "catalog/nodes", "catalog/node/machine", "catalog/node-services/machine",
    "health/service/api", "health/checks/api", "health/node/machine", "health/state/any", "health/state/passing",
]  # fmt: skip
#: Each would show what is not exported.
EMPTY_ROUTES = [
    "catalog/service/hidden", "catalog/service/consul", "catalog/connect/hidden", "catalog/node/hidden-node",
    "catalog/node-services/hidden-node", "health/service/hidden", "health/connect/hidden", "health/ingress/hidden",
    "health/checks/hidden", "health/node/hidden-node", "health/node/server-1", "health/state/critical",
]  # fmt: skip
#: The instance of `api` in a restored copy.
COPIED = {"Service": "api", "Port": 9}
both_ways = pytest.mark.parametrize("step", [1, -1], ids=["acceptor", "dialer"])


class Side(Datacenter):
    """`peer` is its name for the other side."""

    def __init__(self, folder, number, peer, servers=1):
        super().__init__(folder, number, name="dc1", servers=servers, agents=1)
        self.peer, self.address, self.port = peer, f"{self.setting.subnet}.50", 1000

    @property
    def alive(self):
        return [node for node in self.nodes if node.is_running]

    def manage(self, verb, **fields):
        token = self.token('peering = "write"')
        body = {"PeerName": self.peer, **fields}
        return self.agent().ask(f"/v1/peering/{verb}", "POST", body, token=token, timeout=60)

    def generate(self, **fields):
        # A new cluster needs a moment for its feature level.
        return eventually(lambda: self.manage("token", **fields), lambda answer: answer.ok).json()["PeeringToken"]

    def establish(self, token, **fields):
        answer = self.manage("establish", PeeringToken=token, **fields)
        assert answer.ok, answer

    def shows(self, state):
        return eventually(
            lambda: [node.get(f"/v1/peering/{self.peer}") for node in self.alive],
            lambda rows: all(row["State"] == state for row in rows),
            what=f"{self.peer} is {state} at all nodes",
        )[0]

    def export(self, *names):
        services = [{"Name": name, "Consumers": [{"Peer": self.peer}]} for name in names]
        services.append({"Name": "hidden", "Consumers": [{"Peer": "third"}]})
        entry = {"Kind": "exported-services", "Name": "default", "Services": services}
        assert self.agent().put("/v1/config", entry, token=self.token('mesh = "write"')) is True

    def register(self, name, node="machine", status="passing", output="hidden output"):
        service = {"Service": name, "Port": self.port, "Tags": ["blue"], "Meta": {"version": "2"}}
        check = {"CheckID": f"hidden-{name}", "Name": "hidden", "ServiceID": name, "Status": status, "Output": output}
        body = {"Node": node, "Address": self.address, "Service": service, "Check": check}
        eventually(lambda: self.any_server().ask("/v1/catalog/register", "PUT", body), lambda answer: answer.ok)

    def read(self, node, route="health/service/api", query="&stale", token=None):
        """With `stale`, an agent answers from its own view."""
        return node.ask(f"/v1/{route}?peer={self.peer}{query}", token=token or self.service_token("web"))

    def instances(self, node, name="api"):
        answer = self.read(node, f"health/service/{name}")
        assert answer.ok, (node, answer)
        return [(row["Node"]["Address"], row["Service"]["Port"]) for row in answer.json()]

    def imports(self, other, name="api"):
        """Waits until all nodes have the other side's latest instance. With None, until they have no instance."""
        wanted = [(other.address, other.port)] if other else []
        eventually(
            lambda: {node: self.instances(node, name) for node in self.alive},
            lambda found: all(rows == wanted for rows in found.values()),
            what=f"{name} of {self.peer} is {wanted}",
            seconds=20,
            pause=0.03,
        )

    def domain(self, name="api.service"):
        return f"{name}.{self.peer}.peer.consul"

    def last_index(self):
        return max(row.get("LastIndex", 0) for row in self.agent().get("/v1/operator/raft/configuration")["Servers"])


class Balancer(Line):
    """Leads all connections to one server: the first of `servers` that listens."""

    def __init__(self, servers):
        super().__init__(servers[0])
        self.servers, self.lock = servers, threading.Lock()

    def serve(self):
        with contextlib.suppress(OSError):
            while True:
                client = self.listener.accept()[0]
                with self.lock:
                    self.connect(client)

    def connect(self, client):
        for server in self.servers:
            with contextlib.suppress(OSError):
                ends = [client, socket.create_connection((server.host, server.port("server")))]
                self.sockets += ends
                for pair in (ends, ends[::-1]):
                    threading.Thread(target=self.carry, args=pair, daemon=True).start()
                return
        client.close()

    def lead_to(self, servers):
        """Also ends the open connections."""
        with self.lock:
            self.servers = servers
            self.end(*self.sockets)


def changes_cross(first, second):
    for side in (first, second):
        side.port += 1
        side.register("api")
    first.imports(second)
    second.imports(first)


def peer(east, west, **fields):
    west.establish(east.generate(**fields))
    for side in (east, west):
        side.export("api")
    changes_cross(east, west)


def is_refused(answer, text):
    return answer.status >= 400 and text in answer.text


def is_empty(answer):
    found = answer.json() if answer.ok else answer
    return not (any(found.values()) if isinstance(found, dict) and "Node" in found else found)


@pytest.fixture(scope="module")
def shared():
    folder = new_folder()
    with running(Side(folder, 1, "west", servers=3), Side(folder, 2, "east")) as both:
        for side in both:
            side.register("hidden", status="critical")
            side.register("hidden", "hidden-node")
        yield both


@pytest.fixture(scope="module")
def balancer(shared):
    with Balancer(shared[0].servers) as line:
        peer(*shared, ServerExternalAddresses=[line.address])
        yield line


@pytest.fixture
def pair(shared, balancer):
    """East has three servers behind the balancer. What an earlier test has changed is put back."""
    balancer.servers = shared[0].servers
    for side in shared:
        side.expect(WARNINGS)
        side.start()
        eventually(lambda side=side: side.export("api") is None)
    changes_cross(*shared)
    return shared


@pytest.fixture
def strangers(folder):
    with running(Side(folder, 3, "west"), Side(folder, 4, "east")) as both:
        for side in both:
            side.expect(WARNINGS)
        yield both


def test_the_guide_leads_to_a_peering_and_ends_it(strangers, folder):
    east, west = strangers
    with (
        Terminal.at(east.agent(), folder / "east", east.token('peering = "write"\nmesh = "write"')) as at_east,
        Terminal.at(west.agent(), folder / "west") as at_west,
    ):
        east.register("api")
        at_east.follow(GUIDE.block("peering generate-token"))
        (at_east.folder / "west.token").rename(at_west.folder / "west.token")
        at_west.follow(GUIDE.block("peering establish"))
        for terminal in (at_east, at_west):
            eventually(lambda one=terminal: one.run(GUIDE.span("serai peering list")), lambda text: "ACTIVE" in text)
        at_east.follow(GUIDE.block("services export"))
        west.imports(east)
        assert "api" in at_west.run(GUIDE.span("serai services imported"))
        eventually(lambda: west.agent().dig(GUIDE.span("api.service")), [east.address].__eq__)
        assert west.agent().get(GUIDE.span("/v1/health"))
        assert "ACTIVE" in at_west.run(GUIDE.span("serai peering read"))
        eventually(lambda: gauge(west.any_server(), GUIDE.span("serai.peering"), peer_name="east") == 1)
        at_west.run(GUIDE.span("serai peering delete"))
        east.shows("TERMINATED")


def test_only_the_newest_token_works_and_only_once(strangers, folder):
    east, west = strangers
    void, token = east.generate(), east.generate(Meta={"team": "shop"})
    assert east.shows("PENDING")["Meta"] == {"team": "shop"}
    assert is_refused(west.manage("establish", PeeringToken=void), NEW_TOKEN)
    west.establish(token)
    own, other = east.shows("ACTIVE"), west.shows("ACTIVE")
    assert (own["PeerID"], other["PeerID"], own["Remote"]["Datacenter"]) == (other["ID"], own["ID"], "dc1")
    with Side(folder, 5, "east") as third:
        third.expect(WARNINGS)
        assert is_refused(third.manage("establish", PeeringToken=token), NEW_TOKEN)
        assert third.agent().get("/v1/peerings") == []
        assert is_refused(east.manage("establish", PeeringToken=third.generate()), "expecting to be dialed")
    assert is_refused(west.manage("token"), "already an established peering")
    peer(east, west)
    assert (east.shows("ACTIVE")["ID"], west.shows("ACTIVE")["ID"]) == (own["ID"], other["ID"])
    assert not any(node.logged(token) for node in east.nodes + west.nodes)


def test_mistakes_and_missing_permissions_are_refused(strangers):
    east, west = strangers
    token, agent = east.generate(), east.agent()
    assert is_refused(east.manage("token", PeerName=""), "PeerName is required")
    for name in ("West", "a.b", "*", "a" * 64):
        assert is_refused(east.manage("token", PeerName=name), "is not a valid peer name"), name
    assert is_refused(east.manage("establish", PeerName="self", PeeringToken=token), "within the same cluster")
    for wrong in ("", "nonsense", token[: len(token) // 2]):
        assert is_refused(west.manage("establish", PeeringToken=wrong), "oken")
    assert west.agent().get("/v1/peerings") == [] and west.agent().ask("/v1/peering/east").status == 404
    west.agent().delete("/v1/peering/east")

    reader, name = east.token('peering = "read"'), {"PeerName": "west"}
    for verb, body in (("token", name), ("resume", name), ("establish", {**name, "PeeringToken": token})):
        assert agent.ask(f"/v1/peering/{verb}", "POST", body, token=reader).status == 403, verb
    assert agent.ask("/v1/peering/west", "DELETE", token=reader).status == 403
    assert [row["Name"] for row in agent.get("/v1/peerings", token=reader)] == ["west"]
    for route in ("peerings", "peering/west", "peering/none", "exported-services"):
        assert agent.ask(f"/v1/{route}", token=Token()).status == 403, route


@both_ways
def test_a_deletion_ends_both_sides_and_frees_the_name(strangers, step):
    peer(*strangers)
    own, other = strangers[::step]
    own.agent().delete(f"/v1/peering/{own.peer}")
    assert own.agent().get("/v1/peerings") == []
    other.shows("TERMINATED")
    for side in strangers:
        side.imports(None)
        eventually(lambda side=side: {node.resolve(side.domain()).code for node in side.nodes}, {NO_SUCH_NAME}.__eq__)
        eventually(lambda side=side: not list(side.any_server().data.glob("peers/*")), what="the saved rows are gone")
    other.agent().delete(f"/v1/peering/{other.peer}")
    peer(*strangers)


def test_a_deletion_reaches_the_acceptor_when_the_link_returns(strangers):
    east, west = strangers
    with Balancer(east.servers) as line:
        peer(east, west, ServerExternalAddresses=[line.address])
        line.lead_to([])
        west.agent().delete("/v1/peering/east")
        eventually(lambda: west.any_server().logged("a deleted peer was not told"))
        assert "A deleted peer has not responded" in west.agent().serai("doctor", check=False).stdout
        west.any_server().kill()
        west.start()
        line.lead_to(east.servers)
        east.shows("TERMINATED")
        east.imports(None)


@both_ways
def test_a_cluster_that_is_rebuilt_from_its_backup_keeps_its_peer(strangers, folder, step):
    peer(*strangers)
    own, other = strangers[::step]
    server = own.any_server()
    server.serai("snapshot", "save", folder / "backup")
    own.agent().kill()
    server.wipe()
    server.start()
    eventually(lambda: server.get("/v1/peerings") == [])
    other.shows("FAILING")
    stays(lambda: other.agent().get(f"/v1/peering/{other.peer}")["State"], "FAILING".__eq__, seconds=3)
    other.imports(own)
    server.serai("snapshot", "restore", folder / "backup")
    server.serai(*GUIDE.span("serai peering resume").split()[1:-1], own.peer)
    own.start()
    changes_cross(own, other)


@both_ways
def test_a_deletion_during_a_rebuild_reaches_the_acceptor(strangers, folder, step):
    peer(*strangers)
    (east, west), own = strangers, strangers[::step][0]
    server = own.any_server()
    server.serai("snapshot", "save", folder / "backup")
    own.agent().kill()
    server.wipe()
    server.start()
    eventually(lambda: server.get("/v1/peerings") == [])
    if own is east:
        west.any_server().delete("/v1/peering/east")
    printed = server.serai("snapshot", "restore", folder / "backup").stderr
    if own is west:
        server.delete("/v1/peering/east")
        # A test cluster may have the same addresses in another network.
        stays(lambda: "has deleted" not in str(east.any_server().get("/v1/peering/west")), seconds=5)
        take_over(printed)
    own.start()
    eventually(lambda: east.any_server().get("/v1/peering/west")["Problem"], lambda text: "has deleted" in text)


@both_ways
def test_a_peering_waits_for_the_original_and_returns_to_it(strangers, folder, step):
    (east, west), (own, other) = strangers, strangers[::step]
    original, judge = own.any_server(), other.any_server()
    own.expect("two clusters with the same key")

    def port():
        return other.instances(judge)[0][1]

    with Balancer(list(east.servers)) as first, Balancer(list(east.servers)) as second:
        second.lead_to([])
        peer(east, west, ServerExternalAddresses=[first.address, second.address])
        original.serai("snapshot", "save", folder / "backup")
        (copy,) = found_cluster(own)
        copy.serai("snapshot", "restore", folder / "backup")
        copy.put("/v1/catalog/register", {"Node": "machine", "Address": own.address, "Service": COPIED})
        copy.serai("peering", "resume", "-name", own.peer)
        if own is east:
            second.lead_to([copy])
        stays(port, own.port.__eq__, seconds=6)
        original.kill()
        stays(port, own.port.__eq__, seconds=8)
        eventually(port, COPIED["Port"].__eq__, seconds=90, pause=1)
        eventually(lambda: "take-over" in judge.get(f"/v1/peering/{other.peer}")["Problem"])
        original.start()
        eventually(port, own.port.__eq__)
        stays(port, own.port.__eq__, seconds=3)

        copy.delete(f"/v1/peering/{own.peer}")
        original.kill()
        stays(lambda: judge.get(f"/v1/peering/{other.peer}")["State"] != "TERMINATED", seconds=5)
        original.start()
        other.shows("ACTIVE")


@both_ways
def test_a_restore_keeps_present_peerings_and_opens_no_other(strangers, folder, step):
    own, other = strangers[::step]
    server = own.any_server()
    own.service_token("web")
    own.export("api")
    server.serai("snapshot", "save", folder / "without")
    peer(*strangers)
    server.serai("snapshot", "save", folder / "with")
    server.serai("snapshot", "restore", folder / "without")
    changes_cross(own, other)

    # The other side must not hear of the deletion.
    other.any_server().kill()
    server.delete(f"/v1/peering/{own.peer}")
    server.serai("snapshot", "restore", folder / "with")
    own.shows("TERMINATED")
    assert is_refused(own.manage("resume"), "deleted after the backup")
    other.any_server().start()
    own.imports(None)
    other.shows("TERMINATED")


@both_ways
def test_a_peering_outlasts_a_new_cluster_key(strangers, step):
    peer(*strangers)
    own, other = strangers[::step]
    own.agent().serai("cluster", "rotate-key")
    # Only a new connection checks the new certificate.
    other.any_server().kill()
    other.any_server().start()
    changes_cross(own, other)


@both_ways
def test_each_route_shows_what_is_exported_and_nothing_else(pair, step):
    own, other = pair[::step]
    for node in own.nodes:
        for mode in ("", "&stale", "&consistent", "&cached"):
            for route in ROUTES:
                answer = own.read(node, route, mode)
                assert answer.ok and not is_empty(answer), (node, route, mode, answer)
                assert not any(word in answer.text for word in ("hidden", "server-1", own.address)), answer.text
                assert f'"{own.peer}"' in answer.text or route == "catalog/services", (route, answer.text)
            for route in EMPTY_ROUTES:
                assert is_empty(own.read(node, route, mode)), (node, route, mode)
        for route in ROUTES:
            assert is_empty(node.ask(f"/v1/{route}?peer=unknown")), (node, route)
            assert other.address not in node.ask(f"/v1/{route}?stale").text, (node, route)
            assert not node.ask(f"/v1/{route}?stale&dc={own.peer}.peer").ok, (node, route)
        (row,) = own.read(node).json()
        assert (row["Service"]["Tags"], row["Service"]["Meta"]) == (["blue"], {"version": "2"})
        assert [(check["CheckID"], check["Output"]) for check in row["Checks"]] == [("api:overall-check", "")]
        assert node.get("/v1/catalog/datacenters") == ["dc1"]


def test_imported_rows_need_a_service_or_the_whole_catalog(pair):
    west, one = pair[1], 'service "api" { policy = "read" }'
    enough = ['service "any" { policy = "write" }', NODES + SERVICES]
    for rules in (*enough, "", NODES, SERVICES, NODES + one, 'peering = "write"'):
        token = west.token(rules)
        for node in west.nodes:
            for route in ROUTES:
                answer = west.read(node, route, token=token)
                assert answer.ok and is_empty(answer) != (rules in enough), (rules, node, route, answer)


@both_ways
def test_dns_has_the_healthy_instances_of_the_peer(pair, step):
    own, other = pair[::step]
    for node in own.nodes:
        eventually(
            lambda node=node: node.dig(own.domain(), "SRV"), [f"1 1 {other.port} {own.domain('machine.node')}."].__eq__
        )
        assert node.dig(own.domain()) == node.dig(own.domain("machine.node")) == [other.address]
        assert node.dig("api.service.consul") == node.dig("api.service.dc1.consul") == [own.address]
        for name in (own.domain("hidden.service"), own.domain("hidden-node.node"), "api.service.unknown.peer.consul"):
            assert node.resolve(name).code == NO_SUCH_NAME, (node, name)
    other.register("api", status="critical")
    eventually(lambda: not any(node.dig(own.domain()) for node in own.nodes))
    assert own.instances(own.agent()) and is_empty(own.read(own.agent(), query="&stale&passing"))


def test_a_query_fails_over_to_the_peer(pair):
    east, west = pair
    failover = json.loads(GUIDE.span('{"Targets"'))
    west.agent().post("/v1/query", {"Name": "any-api", "Service": {"Service": "api", "Failover": failover}})

    def results(node):
        found = node.get("/v1/query/any-api/execute", token=west.service_token("web"))
        return found["Failovers"], [row["Node"]["Address"] for row in found["Nodes"]], node.dig("any-api.query.consul")

    for status, failovers, side in (("critical", 1, east), ("passing", 0, west)):
        west.register("api", status=status)
        for node in west.nodes:
            eventually(lambda node=node: results(node), (failovers, [side.address], [side.address]).__eq__)


@both_ways
def test_only_exported_changes_wake_a_blocking_read(pair, step):
    own, other = pair[::step]
    routes = ("health/service/api", "catalog/node/machine", "health/state/any")
    reads = [(node, route) for node in (own.servers[-1], own.agent()) for route in routes]

    def indexes():
        return [own.read(*read).index for read in reads]

    # The agent's views may still lack the fixture's change.
    stays(indexes, all, seconds=0.5)
    before = indexes()
    with concurrent.futures.ThreadPoolExecutor(len(reads)) as pool:
        waiting = [pool.submit(own.read, *read, f"&stale&index={at}") for read, at in zip(reads, before, strict=True)]
        other.register("hidden-too")
        other.register("hidden", "hidden-newcomer")
        other.register("api", output="hidden, and changed")
        other.agent().put("/v1/kv/hidden", "1")
        assert not concurrent.futures.wait(waiting, timeout=2).done
        assert indexes() == before
        other.port += 1
        other.register("api", status="warning")
        assert all(one.result().index > index for one, index in zip(waiting, before, strict=True))


@both_ways
def test_changes_add_nothing_to_the_importers_log(pair, step):
    own, other = pair[::step]

    def growth():
        before = own.last_index()
        assert before > 0
        for _ in range(5):
            other.port += 1
            other.register("api")
            own.imports(other)
        return own.last_index() - before

    # A cluster also writes entries of its own now and then.
    eventually(growth, lambda entries: entries == 0, seconds=10)


@both_ways
def test_a_wildcard_exports_all_but_consul_until_it_is_withdrawn(pair, step):
    own, other = pair[::step]
    name = f"only-at-{own.peer}"
    other.register(name)
    for side in pair:
        side.export("*")
    own.imports(other, name)
    changes_cross(own, other)
    assert own.instances(own.agent(), "consul") == []
    assert other.instances(other.agent(), name) == [], "an imported service was exported again"
    other.export("api")
    own.imports(None, name)
    other.agent().delete("/v1/config/exported-services/default")
    own.imports(None)
    eventually(lambda: all(is_empty(own.read(node, route)) for node in own.nodes for route in ROUTES))
    eventually(lambda: own.agent().resolve(own.domain()).code, NO_SUCH_NAME.__eq__)
    own.shows("ACTIVE")


def test_one_reachable_server_is_enough_also_after_the_leader_is_lost(pair, balancer):
    east, west = pair
    leader = east.leader()
    followers = [server for server in east.servers if server is not leader]
    for servers in (followers[:1], [leader, *followers]):
        balancer.lead_to(servers)
        changes_cross(east, west)
    leader.kill()
    changes_cross(east, west)
    leader.start()
    east.imports(west)
    east.shows("ACTIVE")
    assert west.shows("ACTIVE")["PeerServerAddresses"] == [balancer.address]


def restart_without_the_link(pair, balancer, damaged=None):
    balancer.lead_to([])
    for side in pair:
        assert side.shows("FAILING")["Problem"]
    # Servers save the rows within 5 s.
    stays(lambda: all(side.instances(node) for side in pair for node in side.nodes), seconds=3)
    nodes = [node for side in pair for node in side.nodes]
    for node in nodes:
        node.kill()
    if damaged:
        (file,) = damaged.data.glob("peers/*")
        content = bytearray(file.read_bytes())
        content[len(content) // 2] ^= 1
        file.write_bytes(content)
    for node in nodes:
        node.start(wait=False)
    for side in pair:
        side.start()


def test_rows_outlast_the_link_and_a_restart(pair, balancer):
    restart_without_the_link(pair, balancer)
    for own, other in (pair, pair[::-1]):
        own.imports(other)
        for node in own.nodes:
            eventually(lambda node=node, own=own: node.dig(own.domain()), [other.address].__eq__)
        own.shows("FAILING")
    balancer.lead_to(pair[0].servers)
    changes_cross(*pair)


def test_a_damaged_file_never_becomes_an_empty_list(pair, balancer):
    east, west = pair
    damaged = east.servers[0]
    restart_without_the_link(pair, balancer, damaged)
    assert not is_empty(east.read(damaged))
    found = damaged.resolve(east.domain())
    assert found.count == 1 or found.code == SERVER_FAILURE, found
    # It gets the rows from another server.
    east.imports(west)
    balancer.lead_to(east.servers)
    changes_cross(east, west)
