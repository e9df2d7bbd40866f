# takes: 60 s
"""A node that is shut out stays out, until the operator lets it in again."""

import json
import time

import pytest
from conftest import new_folder
from harness import PRODUCTION, Cluster, Node, eventually, stays
from newcomers import REFUSALS, audit_everything, audited, catalog_id, enter, newcomer, node_id, offline_token, token_of
from releases import program_at

# Each request checks the certificate that the node has now.
Node.keeps_connections = False

SETTING = PRODUCTION.sized(servers=3, agents=1)
TOLD = "was shut out of the cluster by an operator"


@pytest.fixture(scope="module")
def cluster(setting):
    made = Cluster(new_folder(), setting)
    audit_everything(made)
    with made:
        yield made


@pytest.fixture(autouse=True)
def only_the_first_agent_stays(cluster):
    cluster.expect(*REFUSALS)
    yield
    for node in cluster.agents[1:]:
        node.kill()


def shut_out(cluster, *words, **options):
    return cluster.agent().serai("cluster", "shut-out", *words, **options)


def agent_with_service(cluster, service):
    agent = newcomer(cluster, offline_token(cluster))
    enter(cluster, agent)
    agent.put("/v1/agent/service/register", {"Name": service, "Port": 80}, token=cluster.service_token(service))
    assert instances(cluster, service) == [agent.name]
    return agent


def instances(cluster, service):
    return [row["Node"] for row in cluster.any_server().get(f"/v1/catalog/service/{service}")]


def wait_until_refused(node):
    eventually(lambda: node.ask("/v1/kv/any"), lambda answer: answer.status == 500 and TOLD in answer.text)


def test_a_running_agent_is_cut_off_and_comes_back_when_that_is_undone(cluster):
    agent, token = agent_with_service(cluster, "web"), cluster.service_token("mail")
    refused = shut_out(cluster, agent.name, token=cluster.token('operator = "read"'), check=False)
    assert refused.returncode == 1 and "Permission denied" in refused.stderr
    text = shut_out(cluster, agent.name, token=cluster.token('operator = "write"')).stdout
    assert f"serai cluster revoke-token {token_of(cluster, agent.name)['ID']}" in text and '"web"' not in text
    assert cluster.agent().get("/v1/operator/shut-out")[0]["Services"] == ["web"]
    assert instances(cluster, "web") == [] and not catalog_id(cluster, agent.name)
    wait_until_refused(agent)
    assert agent.logged(TOLD)
    assert not agent.ask("/v1/agent/connect/ca/leaf/mail", token=token).ok
    assert instances(cluster, "web") == []
    (row,) = json.loads(shut_out(cluster, "-list", "-format=json").stdout)
    assert (row["Node"], row["Role"], row["Refused"]) == (agent.name, "agent", True)
    assert all(len(server.logged(TOLD)) <= 2 for server in cluster.servers), "its attempts don't fill the logs"

    shut_out(cluster, "-undo", agent.name)
    eventually(lambda: instances(cluster, "web") == [agent.name])
    assert shut_out(cluster, "-list").stdout == ""
    journal = cluster.agent().serai("journal", "-node", agent.name).stdout
    assert f"({row['ID']}) shut out" in journal and f"({row['ID']}) let in again" in journal
    assert audited(cluster) >= {(f"{verb} /v1/operator/shut-out/", agent.name, "done") for verb in ("PUT", "DELETE")}


def test_it_holds_through_restarts_without_a_leader_and_a_restore(cluster, folder):
    agent = agent_with_service(cluster, "db")
    cluster.agent().serai("snapshot", "save", folder / "backup")
    # A node that has left is still known by its name.
    agent.stop()
    certificate = (agent.data / "node.pem").read_text()
    leader = cluster.leader()
    shut_out(cluster, agent.name)
    for server in cluster.servers:
        server.kill()

    leader.start(wait=False)
    # Its renewal is due.
    agent.program = program_at(int(time.time()) + 40 * 86400, folder)
    agent.start(wait=False)
    wait_until_refused(agent)
    assert not leader.known_leader()

    for server in cluster.servers:
        server.start(wait=False)
    eventually(lambda: cluster.agent().ask("/v1/kv/up", "PUT", "1").ok)
    cluster.wait_until_healthy()
    cluster.agent().serai("snapshot", "restore", folder / "backup")
    stays(lambda: instances(cluster, "db") == [] and not catalog_id(cluster, agent.name))
    wait_until_refused(agent)
    assert (agent.data / "node.pem").read_text() == certificate
    agent.kill()
    (agent.data / "node.pem").unlink()
    assert TOLD in agent.refusal_to_start()


def test_a_rebuilt_machine_joins_under_the_same_name(cluster):
    stolen = agent_with_service(cluster, "cache")
    first = node_id(stolen)
    shut_out(cluster, stolen.name)
    cluster.agent().serai("cluster", "revoke-token", token_of(cluster, stolen.name)["ID"])
    assert "revoke-token" not in shut_out(cluster, first).stdout
    rebuilt = newcomer(cluster, offline_token(cluster, "-node", stolen.name, "-once"), stolen.name)
    second = enter(cluster, rebuilt)

    # Undoing a later mistake does not let the thief in.
    shut_out(cluster, stolen.name)
    wait_until_refused(rebuilt)
    assert first not in shut_out(cluster, "-undo", stolen.name).stdout
    eventually(lambda: catalog_id(cluster, stolen.name) == second)
    wait_until_refused(stolen)
    stolen.wipe()
    assert "was revoked" in stolen.refusal_to_start()


def test_mistakes_are_named(cluster):
    cluster.agent().put("/v1/catalog/register", {"Node": "printer", "Address": "192.0.2.1"})
    for words, text in {
        (): "name one node",
        ("nobody",): "no node nobody is known",
        ("printer",): "has no agent",
        ("-undo", "agent-1"): "no such node is shut out",
    }.items():
        done = shut_out(cluster, *words, check=False)
        assert done.returncode == 1 and text in done.stderr


def test_the_leader_is_shut_out_at_its_own_api_and_let_in_again(cluster):
    cluster.wait_until_healthy()
    leader = cluster.leader()
    other = next(server for server in cluster.servers if server is not leader)
    assert "serai cluster rotate-key" in leader.serai("cluster", "shut-out", leader.name).stdout
    eventually(lambda: leader.name not in other.voters() and leader.logged(TOLD))
    eventually(lambda: other.get(f"/v1/catalog/node/{leader}") is None)
    eventually(lambda: cluster.agent().ask("/v1/kv/without", "PUT", "1").ok)
    assert not leader.ask("/v1/kv/without?stale").ok

    other.serai("cluster", "shut-out", "-undo", leader.name)
    eventually(lambda: leader.name in other.voters() and leader.ask("/v1/kv/without?stale").ok)


def test_a_server_is_not_shut_out_at_the_cost_of_the_majority(cluster):
    cluster.wait_until_healthy()
    leader = cluster.leader()
    dead, living = (server for server in cluster.servers if server is not leader)
    dead.kill()
    eventually(lambda: not leader.ask("/v1/operator/autopilot/health").ok)
    eventually(lambda: leader.get(f"/v1/health/node/{dead}")[0]["Status"] == "critical")
    assert f"no quorum without {dead}" in leader.serai("cluster", "shut-out", living.name, check=False).stderr
    assert "Its certificate is refused" in leader.serai("cluster", "shut-out", dead.name).stdout
    assert leader.voters() == sorted([leader.name, living.name])
    # A single server has no leader, and refuses it all the same.
    for server in (leader, living):
        server.kill()
    leader.start(wait=False)
    told = len(dead.logged(TOLD))
    dead.start(wait=False)
    eventually(lambda: len(dead.logged(TOLD)) > told)
    living.start()
    dead.wipe()
    dead.start()
    eventually(lambda: dead.name in leader.voters())
