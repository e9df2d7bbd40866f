# takes: 120 s
# needs: consul
"""Two federated datacenters of a real Consul move in. The tests run in their order, as the steps of the guide."""

import functools
import itertools
import json
import threading
import types

import pages
import pytest
from conftest import new_folder
from datacenters import LINK_WARNINGS, Datacenter, running
from harness import Mesh, Token, eventually, stays
from harness.consuls import ConsulCluster
from terminal import Terminal

PAGE = pages.read("docs/guides/from-consul-datacenters.md")
FEDERATED = {"primary_datacenter": "dc1"}


class Secondary(ConsulCluster):
    """Consul's dc2, at 127.0.4.x."""

    def __init__(self, folder, serai, primary):
        super().__init__(folder, serai, servers=0, agents=0, config=primary.config | {"datacenter": "dc2"})
        self.primary, self.hosts = primary, ["127.0.4.1"]
        self.servers, self.agents = [self.node("consul-2", "127.0.4.1", True)], [self.node("machine-2", "127.0.4.11")]
        config = self.servers[0].config
        config["retry_join_wan"] = primary.hosts
        config["acl"]["enable_token_replication"] = True
        config["acl"]["tokens"]["replication"] = config["acl"]["tokens"].pop("master")

    def start(self):
        server, machine = self.nodes
        for node in self.nodes:
            identity = {"NodeName": node.name, "Datacenter": "dc2"}
            self.primary.token(SecretID=node.config["acl"]["tokens"]["agent"], NodeIdentities=[identity])
        server.start(wait=False)
        server.wait_for_leader()
        eventually(lambda: server.get("/v1/acl/replication")["ReplicatedTokenIndex"], seconds=90)
        eventually(lambda: server.get("/v1/connect/ca/roots")["Roots"], seconds=90)
        machine.start(wait=False)
        machine.wait_for_leader()
        eventually(lambda: machine.get(f"/v1/health/node/{machine}"))


@pytest.fixture(scope="module")
def world():
    folder = new_folder()
    home, far = Datacenter(folder, 1), Datacenter(folder, 2)
    far.servers[0].config["acl"]["tokens"]["initial_management"] = home.operator.secret
    far.operate_with(home.operator)
    with (
        running(home, far),
        ConsulCluster(folder / "old-1", home, agents=1, config=FEDERATED) as first,
        Secondary(folder / "old-2", far, first) as second,
    ):
        here, there = first.agents[0], second.agents[0]
        upstream = {"DestinationName": "api", "Datacenter": "dc2"}
        first.service = Mesh(home).register("web", here, upstreams=[upstream], token=home.operator)
        second.service = Mesh(far).register("api", there, token=home.operator)
        for consul in (first, second):
            words = [consul.program, "connect", "proxy", f"-sidecar-for={consul.service.id}"]
            consul.proxy = consul.serai.spawn("proxy", words, consul.agents[0].environment())
        here.post("/v1/connect/intentions", {"SourceName": "web", "DestinationName": "api", "Action": "allow"})
        here.post("/v1/query", {"Name": "any", "Service": {"Service": "api", "Failover": {"Datacenters": ["dc2"]}}})
        yield types.SimpleNamespace(
            home=home, far=far, first=first, second=second, here=here, there=there, root=root(here)
        )
        for consul in (first, second):
            consul.service.workload.stop()


@pytest.fixture(autouse=True)
def _warnings(world):
    for cluster in (world.home, world.far):
        cluster.expect(LINK_WARNINGS, "the migration can't")


def root(node):
    roots = node.get("/v1/agent/connect/ca/roots")
    return roots["TrustDomain"], [one["RootCert"].strip() for one in roots["Roots"]]


def move(consul):
    """The new proxy gets its certificate from Serai."""
    consul.move(consul.agents[0])
    consul.proxy.kill()
    Mesh(consul.serai).sidecar(consul.service, envoy=False)


def finish(cluster):
    return cluster.any_server().serai("migrate", "finish", "-watch=1s", "-max-pause=20s", check=False)


def everything_crosses(world, step):
    here, there = world.here, world.there
    for source, target, name, service in ((here, there, "dc2", "api"), (there, here, "dc1", "web")):
        assert eventually(functools.partial(source.dig, f"{service}.service.{name}.consul")) == [target.host]
        assert source.put(f"/v1/kv/{step}?dc={name}", name) is True
        assert target.ask(f"/v1/kv/{step}?raw").text == source.ask(f"/v1/kv/{step}?raw&dc={name}").text == name
        assert source.ask(f"/v1/kv/{step}?dc={name}", "PUT", "x", token=Token()).status == 403
        assert [row["Node"] for row in source.get(f"/v1/catalog/service/{service}?dc={name}")] == [target.name]
        assert root(source) == world.root
    assert eventually(lambda: here.get("/v1/query/any/execute"), lambda found: found["Nodes"])["Datacenter"] == "dc2"
    assert world.first.service.reaches("api").text == "api"
    assert there.put("/v1/config", {"Kind": "service-defaults", "Name": step}) is True
    there.put("/v1/acl/token", {"Description": step})
    eventually(lambda: all(node.get(f"/v1/config/service-defaults/{step}") for node in (here, there)))


def test_the_check_names_the_primary_and_leaves_nothing_out(world):
    everything_crosses(world, "before")
    for consul in (world.first, world.second):
        old = consul.servers[0]
        done = old.serai("migrate", "check", "-consul", old.url, "-format=json")
        assert json.loads(done.stdout)["Obstacles"] == [] and "its primary is dc1" in done.stdout
        assert "link them" not in done.stdout


def test_no_machine_moves_before_all_datacenters_have_started_and_are_linked(world, folder):
    world.first.start_migration()
    assert "no link to dc2" in world.first.move(world.here, check=False).stderr
    world.second.start_migration()
    assert "Consul's primary is dc1" in world.home.try_to_join(world.far.invite("dc1")).text
    for cluster, block in ((world.home, PAGE.block("datacenter token")), (world.far, PAGE.block("datacenter join"))):
        with Terminal.at(cluster.any_server(), folder / cluster.name) as terminal:
            terminal.run(block.replacing({"dc2.token": folder / "dc2.token"}).code)
    world.home.sees(world.far, "active")
    world.far.sees(world.home, "active")


def test_one_datacenter_moves_and_cannot_finish_alone(world):
    world.local = world.second.token(at=world.there, Local=True)
    move(world.second)
    everything_crosses(world, "half")
    assert "still has client agents in dc1" in finish(world.far).stderr


def test_the_primary_cannot_finish_first(world):
    move(world.first)
    everything_crosses(world, "moved")
    eventually(lambda: finish(world.home).stderr, lambda text: "Run serai migrate finish in dc2 first" in text)


def finish_under_writes(world, cluster):
    """Each confirmed write of a far key or a shared record is there afterwards."""
    confirmed, over = [], threading.Event()

    def write():
        for number in itertools.count():
            name = f"{cluster.name}-{number}"
            for node, other in ((world.here, "dc2"), (world.there, "dc1")):
                if node.ask(f"/v1/kv/{name}?dc={other}", "PUT", "x").ok:
                    confirmed.append(f"/v1/kv/{name}?dc={other}")
            if world.there.ask("/v1/config", "PUT", {"Kind": "service-defaults", "Name": name}).ok:
                confirmed.append(f"/v1/config/service-defaults/{name}")
            if over.wait(0.1):
                return

    writer = threading.Thread(target=write)
    writer.start()
    try:
        # A write that began before the finish counts as a direct one.
        eventually(lambda: finish(cluster), lambda done: done.returncode == 0, seconds=60)
    finally:
        over.set()
        writer.join()
    world.far.copy_is("current")
    assert confirmed
    eventually(lambda: [path for path in confirmed if not world.there.ask(path).ok], lambda lost: not lost)


def test_a_finished_secondary_writes_through_the_primarys_consul(world):
    finish_under_writes(world, world.far)
    world.second.kill(world.second.servers[0])
    everything_crosses(world, "between")
    old = world.first.servers[0]
    entry = world.there.get("/v1/config/service-defaults/between")
    assert old.get("/v1/config/service-defaults/between")
    again = {"Kind": "service-defaults", "Name": "between"}
    assert "?dc=dc1" in world.there.ask(f"/v1/config?cas={entry['ModifyIndex']}", "PUT", again).text
    token = world.first.token()
    eventually(lambda: world.far.knows(token))
    old.delete(f"/v1/acl/token/{token.accessor}")
    eventually(lambda: not world.far.knows(token))
    assert "finished in dc2" in world.first.move_back(world.here, check=False).stderr
    eventually(lambda: world.far.servers[0].logged("has signed a new intermediate"))


def test_a_restore_at_consul_brings_no_revoked_token_to_a_finished_secondary(world):
    world.home.expect("Consul's records may have gone back")
    old, token = world.first.servers[0], world.first.token()
    eventually(lambda: world.far.knows(token))
    # The secondary looks at its tokens half a second after the revocation of the test before.
    stays(lambda: world.far.knows(token), seconds=1.5)
    backup = old.ask("/v1/snapshot").body
    old.delete(f"/v1/acl/token/{token.accessor}")
    eventually(lambda: not world.far.knows(token))
    assert old.ask("/v1/snapshot", "PUT", backup, timeout=30).ok
    world.far.copy_is("held")
    eventually(lambda: world.home.knows(token))
    assert not world.far.knows(token)
    assert "work again: delete them" in world.there.serai("datacenter", "accept").stderr
    world.far.copy_is("current")


def test_a_restore_at_consul_brings_no_deleted_intention_to_a_finished_secondary(world):
    old, allow = world.first.servers[0], {"SourceName": "guest", "DestinationName": "api", "Action": "allow"}
    made = old.post("/v1/connect/intentions", allow)
    eventually(lambda: "guest>api" in world.far.records())
    backup = old.ask("/v1/snapshot").body
    old.delete(f"/v1/connect/intentions/{made['ID']}")
    eventually(lambda: "guest>api" not in world.far.records())
    assert old.ask("/v1/snapshot", "PUT", backup, timeout=30).ok
    world.far.copy_is("held")
    assert "guest>api" not in world.far.records()
    world.there.serai("datacenter", "accept")
    world.far.copy_is("current")


def test_a_finished_secondary_is_behind_while_the_primary_lacks_its_consul(world):
    old = world.first.servers[0]
    world.home.expect("Consul")
    world.first.kill(old)
    assert "the migration in dc1 can't" in world.far.copy_is("behind")["Reason"]
    old.start(wait=False)
    old.wait_for_leader()
    world.far.copy_is("current")


def test_the_primary_finishes_and_nothing_is_lost(world):
    finish_under_writes(world, world.home)
    world.first.kill(world.first.servers[0])
    everything_crosses(world, "after")
    world.far.agrees_with(world.home)
    steps = {"before", "half", "moved", "between", "after"}
    for node in (world.here, world.there):
        assert steps <= {row["Description"] for row in node.get("/v1/acl/tokens")}
        assert steps <= {row["Name"] for row in node.get("/v1/config/service-defaults")}
        assert steps <= set(node.get("/v1/kv/?keys"))
        eventually(lambda node=node: "Primary" not in node.get("/v1/internal/migration/phase"))
    assert world.far.knows(world.local) and not world.home.knows(world.local)
