# takes: 45 s
# needs: previous
"""Client agents follow a service of another datacenter: several at once, during a cut, and while servers restart."""

import contextlib
import itertools
import secrets
import signal
import types

import pytest
from conftest import new_folder
from datacenters import KEYS, LINK_WARNINGS, Datacenter, Line, running
from harness import READER, Load, eventually, find_previous, stays
from harness.names import NO_ERROR, SERVER_FAILURE, Resolution

ONE_RECORD = Resolution(NO_ERROR, 1)


class CountingLine(Line):
    #: The bytes in both directions.
    carried = 0

    def carry(self, source, target):
        with contextlib.suppress(OSError):
            while piece := source.recv(65536):
                self.carried += len(piece)
                target.sendall(piece)
        self.end(source, target)


class OperatedAtServer(Datacenter):
    """A released agent lacks the routes for links."""

    def agent(self, *_):
        return self.any_server()


def publish(cluster, name, address, followers, **fields):
    """Returns when these nodes resolve the service to its new address."""
    service = {"Service": name, "Address": address, "Port": 80, **fields}
    node = {"Node": "machine", "Address": f"{cluster.setting.subnet}.50"}
    cluster.any_server().put("/v1/catalog/register", {**node, "Service": service})
    eventually(
        lambda: [one.dig(f"{name}.service.{cluster.name}.consul") for one in followers],
        lambda answers: all(answer == [address] for answer in answers),
    )


class TestThreeAgents:
    """The scope ends these clusters before the other tests need their addresses."""

    @pytest.fixture(scope="class")
    def linked(self):
        folder = new_folder()
        home, far = Datacenter(folder, 1, agents=3), Datacenter(folder, 2)
        for node in (home.any_server(), home.agent()):
            node.config["dns_config"] = {"max_stale": "5s"}
        with running(home, far), CountingLine(far.any_server()) as line:
            far.join(home, Addresses=[line.address])
            eventually(lambda: all(one.get("/v1/catalog/datacenters") == ["dc1", "dc2"] for one in home.agents))
            yield home, far, line

    def test_a_change_crosses_the_link_once(self, linked):
        home, far, line = linked
        home.expect(LINK_WARNINGS)
        far.expect(LINK_WARNINGS)
        publish(far, "large", "127.0.1.60", home.nodes)
        meta = {f"key{number}": secrets.token_hex(250) for number in range(60)}
        size, before = sum(map(len, meta.values())), line.carried
        publish(far, "large", "127.0.1.61", home.nodes, Meta=meta)
        stays(lambda: all(one.resolve("large.service.dc2.consul") == ONE_RECORD for one in home.nodes), seconds=0.5)
        # Probes add about 1 KB each second.
        assert size <= line.carried - before < 2 * size

    def test_max_stale_ends_the_last_known_instances_only_where_it_is_set(self, linked):
        home, far, _ = linked
        home.expect(LINK_WARNINGS)
        far.expect(LINK_WARNINGS)
        strict, name = [home.any_server(), home.agent()], "web.service.dc2.consul"
        publish(home, "web", "127.0.0.60", home.nodes)
        publish(far, "web", "127.0.1.60", home.nodes)
        far.any_server().send(signal.SIGSTOP)
        try:
            for node in strict:
                found = eventually(lambda node=node: node.resolve(name), lambda found: found != ONE_RECORD)
                assert found.code == SERVER_FAILURE
                assert node.dig("web.service.consul") == ["127.0.0.60"]
            assert home.agent(2).dig(name) == ["127.0.1.60"]
        finally:
            far.any_server().send(signal.SIGCONT)
        eventually(lambda: all(node.resolve(name) == ONE_RECORD for node in strict))


def test_shared_writes_and_far_names_outlast_a_rolling_restart_of_each_side(folder):
    def write():
        entry = {"Kind": "service-defaults", "Name": f"app-{next(numbers)}", "Protocol": "http"}
        answer = agent.ask("/v1/config", "PUT", entry, token=token, timeout=40)
        # This write has no number, so only its client may repeat it.
        if answer.text.startswith("outcome unknown"):
            return agent.ask("/v1/config", "PUT", entry, token=token, timeout=40)
        return answer

    def resolve():
        found = agent.resolve("web.service.dc1.consul")
        return types.SimpleNamespace(ok=found == ONE_RECORD, found=found)

    def link_errors():
        return [row["LastError"] for server in secondary.servers for row in secondary.links(server).values()]

    primary, secondary = Datacenter(folder, 1, servers=3), Datacenter(folder, 2, servers=3, agents=1)
    with running(primary, secondary) as both:
        for one in both:
            one.expect(LINK_WARNINGS)
            one.wait_until_healthy()
        secondary.join(primary)
        agent, token = secondary.agent(), secondary.token('service_prefix "app-" { policy = "write" }')
        numbers, addresses = itertools.count(), (f"127.0.0.{number}" for number in itertools.count(60))
        publish(primary, "web", next(addresses), [agent])
        with Load(write, "shared writes", pause=0.25), Load(resolve, "DNS", pause=0.1):
            # Each server stops once, so the agent loses its own.
            for one in both:
                for server in one.servers:
                    server.stop(within=30)
                    publish(primary, "web", next(addresses), [agent])
                    server.start()
                    one.wait_until_healthy()
                    eventually(link_errors, lambda errors: errors == [""] * 3)
        secondary.copy_is("current")
        secondary.agrees_with(primary)
        assert {f"app-{number}" for number in range(next(numbers))} <= secondary.records()


def test_an_agent_of_the_released_version_keeps_the_datacenters_apart(folder):
    def addresses(query):
        return [row["Service"]["Address"] for row in agent.get(f"/v1/health/service/web?{query}", token=token)]

    primary, secondary = Datacenter(folder, 1), OperatedAtServer(folder, 2, agents=1)
    (agent,) = secondary.agents
    agent.program = [find_previous()]
    near, far = "127.0.1.60", "127.0.0.60"
    with running(primary, secondary):
        for one in (primary, secondary):
            one.expect(LINK_WARNINGS)
        secondary.join(primary)
        token = secondary.token(READER + KEYS, services=["web"])
        publish(primary, "web", far, secondary.servers)
        agent.put("/v1/agent/service/register", {"Name": "web", "Address": near, "Port": 80}, token=token)
        eventually(lambda: agent.dig("web.service.consul") == [near])
        # The second round finds views and cached answers.
        for _ in range(2):
            for mode in ("stale", "cached", "consistent"):
                assert [addresses(mode), addresses(f"dc=dc1&{mode}")] == [[near], [far]], mode
            assert [agent.dig(f"web.service.{name}.consul") for name in ("dc2", "dc1")] == [[near], [far]]

        agent.put("/v1/config", {"Kind": "service-defaults", "Name": "web", "Protocol": "http"}, token=token)
        assert "web" in primary.records()
        domain = primary.agent().get("/v1/connect/ca/roots")["TrustDomain"]
        eventually(lambda: agent.get("/v1/agent/connect/ca/roots")["TrustDomain"] == domain)

        primary.any_server().kill()
        assert agent.put("/v1/kv/app/local", "1", token=token) is True
        leaf = eventually(lambda: agent.get("/v1/agent/connect/ca/leaf/web", token=token))
        assert leaf["ServiceURI"] == f"spiffe://{domain}/ns/default/dc/dc2/svc/web"
        assert [agent.dig(f"web.service.{name}.consul") for name in ("dc2", "dc1")] == [[near], [far]]
        assert [addresses("stale"), addresses("dc=dc1&stale")] == [[near], [far]]


def test_a_server_that_restarts_in_a_cut_keeps_the_far_instances(folder):
    with running(Datacenter(folder, 1), Datacenter(folder, 2)) as (home, far):
        server = home.any_server()
        for cluster in (home, far):
            cluster.expect(LINK_WARNINGS)
        far.join(home)
        publish(far, "api", "10.0.0.1", [server])
        # Any change is saved within 10 s.
        stays(lambda: server.dig("api.service.dc2.consul"), ["10.0.0.1"].__eq__, seconds=11)
        far.any_server().kill()
        server.kill()
        server.start()
        eventually(lambda: server.dig("api.service.dc2.consul"), ["10.0.0.1"].__eq__)
        assert server.ask("/v1/health/service/api?dc=dc2&stale").headers["x-consul-knownleader"] == "false"
        assert server.resolve("other.service.dc2.consul").code == SERVER_FAILURE
        far.start()
        publish(far, "api", "10.0.0.2", [server])
        far.agent().serai("datacenter", "leave")
        eventually(lambda: not list(server.data.glob("datacenters/*")), what="the saved rows are gone")
