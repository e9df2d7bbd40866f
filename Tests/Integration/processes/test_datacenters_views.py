# takes: 35 s
"""Discovery in another datacenter: DNS, `?stale`, `?cached`, WAN addresses and the failover of prepared queries."""

import concurrent.futures
import signal
import time

import pytest
from datacenters import LINK_WARNINGS, NO_PATH, OPERATOR, UNREACHABLE, Datacenter, running
from harness import Token, eventually, stays
from harness.names import NO_SUCH_NAME, SERVER_FAILURE

CATALOG = 'node_prefix "" { policy = "read" }\nservice_prefix "" { policy = "read" }'
LAN, WAN = "127.0.1.50", "127.0.1.150"


def register(cluster, name, address=LAN, **fields):
    service = {"Service": name, "Port": 80, **fields}
    node = {"Node": "machine", "Address": address, "TaggedAddresses": {"wan": WAN}}
    cluster.any_server().put("/v1/catalog/register", {**node, "Service": service})


def link(home, far):
    far.join(home)
    eventually(lambda: home.agent().get("/v1/catalog/datacenters") == ["dc1", "dc2"])
    register(far, "web")
    failover = {"Datacenters": ["dc9", "dc2"]}
    template = {"Name": "any-", "Template": {"Type": "name_prefix_match"}}
    home.any_server().post("/v1/query", {**template, "Service": {"Service": "${name.suffix}", "Failover": failover}})


def health(name, mode="stale"):
    return f"/v1/health/service/{name}?dc=dc2&{mode}"


@pytest.fixture(scope="module")
def pair(tmp_path_factory):
    folder = tmp_path_factory.mktemp("pair")
    home, far = Datacenter(folder, 1, agents=1), Datacenter(folder, 2)
    home.agents[0].config["translate_wan_addrs"] = True
    far.servers[0].config["advertise_addr_wan"] = "127.0.1.101"
    with running(home, far):
        link(home, far)
        register(home, "web", "127.0.0.50")
        yield home, far


@pytest.fixture(params=["server", "agent"])
def node(request, pair):
    return pair[0].any_server() if request.param == "server" else pair[0].agent()


@pytest.fixture
def shown(node):
    return WAN if node.config.get("translate_wan_addrs") else LAN


def test_dns_keeps_the_datacenters_apart(node, shown):
    for name in ("web.service.dc2", "web.service.DC2.dc", "machine.node.dc2"):
        assert node.dig(f"{name}.consul") == [shown]
        assert node.dig("web.service.consul") == ["127.0.0.50"]
    target = "machine.node" if shown == LAN else "7f000196.addr"
    assert node.dig("_web._tcp.dc2.consul", "SRV") == [f"1 1 80 {target}.dc2.consul."]
    for name in ("none.service.dc2.consul", "web.service.dc9.consul"):
        assert node.resolve(name).code == NO_SUCH_NAME


@pytest.mark.parametrize("mode", ["stale", "cached", "consistent"])
def test_the_node_that_is_asked_decides_about_wan_addresses(node, shown, pair, mode):
    register(pair[1], "tagged", TaggedAddresses={"wan": {"Address": WAN, "Port": 81}})
    for _ in range(2):
        (row,) = node.get(health("tagged", mode))
        assert (row["Node"]["Address"], row["Service"]["Port"]) == (shown, 80 if shown == LAN else 81)
        assert node.get(f"/v1/catalog/service/web?{mode}")[0]["Address"] == "127.0.0.50"


def test_servers_have_wan_addresses_and_coordinates(pair):
    agent = pair[0].agent()
    eventually(lambda: agent.dig("server-1.node.dc2.consul") == ["127.0.1.101"])
    assert [area["Datacenter"] for area in agent.get("/v1/coordinate/datacenters")] == ["dc1", "dc2"]
    assert "WAN coordinates" in agent.serai("rtt", "-wan", "server-1.dc1", "server-1.dc2").stdout


def test_a_local_token_follows_changes_until_it_is_deleted(node, pair):
    (home, far), name = pair, f"new-{node.name}"
    token = home.token(CATALOG, Local=True)
    assert node.get(health("web", "stale&max_stale=1ns"), token=token)
    assert node.get(health("web"), token=Token()) == []
    with concurrent.futures.ThreadPoolExecutor() as pool:

        def wait():
            index = node.ask(health(name), token=token).index
            waiting = pool.submit(node.ask, health(name, f"stale&index={index}"), token=token, timeout=20)
            assert not concurrent.futures.wait([waiting], timeout=0.3).done
            return waiting

        waiting = wait()
        register(far, name)
        assert len(waiting.result().json()) == 1
        waiting = wait()
        home.any_server().delete(f"/v1/acl/token/{token.accessor}")
        assert waiting.result().status == 403


def test_a_read_that_nothing_would_wake_returns_soon(node, pair):
    token = pair[0].token(CATALOG, Local=True)
    index = node.ask(health("web"), token=token).index
    for mode in (f"stale&index={index + 10**6}", f"stale&max_stale=1ns&index={index}"):
        assert node.ask(health("web", mode), token=token, timeout=10).json()


def test_a_policy_counts_in_the_datacenters_that_it_names(node, pair):
    server, policy = pair[0].any_server(), {"Name": f"scoped-{node.name}", "Rules": CATALOG}
    made = server.put("/v1/acl/policy", policy)["ID"]
    token = pair[0].token(Policies=[{"ID": made}])

    def seen():
        return [name for name in ("dc1", "dc2") if node.get(f"/v1/health/service/web?stale&dc={name}", token=token)]

    for names in (["dc1", "dc2"], ["dc1"], ["dc2"]):
        server.put(f"/v1/acl/policy/{made}", {**policy, "Datacenters": names})
        eventually(seen, names.__eq__)


def test_a_query_fails_over_only_if_it_finds_nothing_here(node, shown, pair):
    register(pair[1], "db")
    for name, expected in (("web", ("dc1", 0, ["127.0.0.50"])), ("db", ("dc2", 1, [shown])), ("none", ("dc2", 1, []))):
        found = node.get(f"/v1/query/any-{name}/execute")
        addresses = [row["Node"]["Address"] for row in found["Nodes"]]
        assert (found["Datacenter"], found["Failovers"], addresses) == expected
        assert node.dig(f"any-{name}.query.consul") == addresses


def test_dns_executes_a_query_of_the_other_datacenter(node, shown, pair):
    query = {"Name": node.name, "Token": pair[1].token(CATALOG, Local=True).secret, "Service": {"Service": "web"}}
    pair[1].any_server().post("/v1/query", query)
    assert node.dig(f"{node.name}.query.dc2.consul") == [shown]
    assert node.resolve(f"{node.name}.query.consul").code == NO_SUCH_NAME


def test_rows_outlast_silence_but_not_the_link(folder):
    # The shared pair still has its addresses.
    with running(Datacenter(folder, 3, name="dc1", agents=1), Datacenter(folder, 4, name="dc2")) as (home, far):
        for cluster in (home, far):
            cluster.expect(LINK_WARNINGS, r"\[WARN\].*has no link")
        link(home, far)
        agent, there = home.agent(), far.any_server()
        assert agent.dig("web.service.dc2.consul") == [LAN]
        register(far, "spare")
        agent.post("/v1/query", {"Name": "never-asked", "Service": {"Service": "spare", "Failover": {"NearestN": 1}}})
        # Servers look for new queries once a second.
        stays(lambda: home.asks(far), lambda answer: answer.ok, seconds=3)
        there.post("/v1/query", {"Name": "far", "Token": far.token(CATALOG).secret, "Service": {"Service": "web"}})
        eventually(lambda: agent.dig("far.query.dc2.consul") == [LAN])
        there.send(signal.SIGSTOP)
        try:
            # Nobody has noticed the silence yet, and a DNS client gives up long before.
            began = time.monotonic()
            assert agent.dig("far.query.dc2.consul") == [LAN]
            assert time.monotonic() - began < 4
            home.sees(far, "failing")
            for node in home.nodes:
                assert node.dig("web.service.dc2.consul") == node.dig("any-web.query.consul") == [LAN]
                assert node.dig("never-asked.query.consul") == [LAN]
                assert node.get(health("web")) and node.get(health("web", "cached"))
                assert node.get(health("web", "stale&near=_agent"))
                assert node.get("/v1/query/any-web/execute")["LastContact"] > 10**9
                for name in ("other.service.dc2.consul", "any-other.query.consul"):
                    assert node.resolve(name).code == SERVER_FAILURE
                for target in (health("other"), health("web", "stale&max_stale=3s")):
                    assert node.ask(target).text.startswith(UNREACHABLE)
        finally:
            there.send(signal.SIGCONT)
        eventually(lambda: register(far, "web", "127.0.1.51") is None)
        eventually(lambda: agent.dig("web.service.dc2.consul") == ["127.0.1.51"])

        agent.delete(f"{OPERATOR}/link/dc2")
        eventually(lambda: all(node.ask(health("web")).text == NO_PATH for node in home.nodes))
        assert all(node.resolve("web.service.dc2.consul").code == NO_SUCH_NAME for node in home.nodes)
