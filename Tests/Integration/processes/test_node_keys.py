# takes: 45 s
"""A machine with a join token gets neither the id nor the services of another node."""

import re
import shutil

import pytest
from harness import PRODUCTION, Token, eventually, stays
from newcomers import REFUSALS, catalog_id, enter, impostor, newcomer, node_id, token_of

SETTING = PRODUCTION.sized(servers=3, agents=1)
FOREIGN = "belongs to a node with another key"


@pytest.fixture(autouse=True)
def only_the_first_agent_stays(cluster):
    cluster.expect(*REFUSALS)
    yield
    for node in cluster.agents[1:]:
        node.kill()


@pytest.fixture
def token(cluster):
    return cluster.folder / "keys/agent.token"


def register(cluster, node, service):
    node.put("/v1/agent/service/register", {"Name": service, "Port": 80}, token=cluster.service_token(service))


def places(cluster, service):
    rows = cluster.any_server().get(f"/v1/health/service/{service}?passing")
    return [(row["Node"]["Node"], row["Node"]["ID"]) for row in rows]


def admissions(cluster, name):
    """The ids in the token's list, and the number of lines in the journal."""
    journal = cluster.any_server().serai("journal", "-kind", "admission").stdout
    ids = [use["ID"] for use in token_of(cluster, name)["Nodes"] if use["Node"] == name]
    return ids, journal.count(f" {name} joined with")


def test_another_key_does_not_get_the_id_of_a_node_that_lives_or_has_left(cluster, token):
    first = newcomer(cluster, token, "db-1")
    own = enter(cluster, first)
    register(cluster, first, "db")
    for name in ("db-1", "other"):
        assert FOREIGN in impostor(cluster, token, name, own).refusal_to_start()
    assert places(cluster, "db") == [("db-1", own)]
    assert any(server.logged(FOREIGN) for server in cluster.servers)

    first.stop()
    assert not catalog_id(cluster, "db-1")
    assert FOREIGN in impostor(cluster, token, "db-1", own).refusal_to_start()
    assert enter(cluster, first) == own
    assert admissions(cluster, "db-1") == ([own], 1)


def test_the_name_of_a_living_node_gives_no_power_over_it(cluster, token):
    cluster.expect("is reserved by node", "refus", "could not leave")
    first, second = cluster.agent(), newcomer(cluster, token, "agent-1")
    register(cluster, first, "cache")
    second.data.mkdir(parents=True)
    shutil.copy(first.data / "node-id", second.data)
    second.start()
    assert node_id(second) != node_id(first) and second.logged("of no use without its node-key.pem")
    eventually(lambda: second.logged("is reserved by node"))
    assert second.ask("/v1/agent/connect/ca/leaf/cache", token=Token()).status == 403
    eventually(lambda: admissions(cluster, "agent-1") == ([node_id(first), node_id(second)], 2))
    second.stop()
    assert places(cluster, "cache") == [("agent-1", node_id(first))]


def test_a_node_that_was_registered_by_hand_stays_until_the_operator_removes_it(cluster, token):
    server = cluster.any_server()
    server.put("/v1/catalog/register", {"Node": "bank", "Address": "192.0.2.9", "Service": {"Service": "ledger"}})
    agent = newcomer(cluster, token, "bank")
    for name, reason in [("bank", "without an agent"), ("agent-1", "a living client agent has the name")]:
        assert reason in newcomer(cluster, cluster.folder / "keys/server.token", name, "server").refusal_to_start()
        cluster.servers.pop()
        shutil.rmtree(cluster.folder / "server-4")
    command = re.search(r"remove that node first: serai (.*)", agent.refusal_to_start())
    assert places(cluster, "ledger") == [("bank", "")]
    server.serai(*command[1].split())
    enter(cluster, agent)
    assert places(cluster, "ledger") == []
    assert "a server has the name" in newcomer(cluster, token, "Server-2").refusal_to_start()


def test_a_name_that_is_registered_by_hand_while_its_agent_is_away_needs_the_operator(cluster, token):
    cluster.expect("has the name of this one", "refus")
    agent, server = newcomer(cluster, token, "shop"), cluster.any_server()
    own = enter(cluster, agent)
    agent.stop()
    server.put("/v1/catalog/register", {"Node": "shop", "Address": "192.0.2.8", "Service": {"Service": "till"}})
    agent.start()
    eventually(lambda: agent.logged("serai force-leave -prune"))
    assert agent.ask("/v1/agent/connect/ca/leaf/till", token=Token()).status == 403
    assert places(cluster, "till") == [("shop", "")]
    # With a passing check from the agent's lease, the node could not be removed.
    stays(lambda: server.get("/v1/health/node/shop") == [], seconds=2)
    server.serai("force-leave", "-prune", "shop")
    eventually(lambda: catalog_id(cluster, "shop") == own)


def test_an_agent_keeps_its_id_as_long_as_its_key(cluster, token):
    cluster.expect("is reserved by node", "refus")
    agent = newcomer(cluster, token, "web-1")
    old = enter(cluster, agent)
    register(cluster, agent, "web")
    agent.kill()
    (agent.data / "node.pem").unlink()
    assert enter(cluster, agent) == old

    agent.kill()
    (agent.data / "node-key.pem").unlink()
    new = enter(cluster, agent)
    assert new != old
    eventually(lambda: places(cluster, "web") == [("web-1", new)])
    eventually(lambda: admissions(cluster, "web-1") == ([old, old, new], 3))
