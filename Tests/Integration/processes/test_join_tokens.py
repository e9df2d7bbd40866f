# takes: 50 s
"""Join tokens are listed, limited and revoked. A node that once had a wrong one takes the right one."""

import json
import shutil

import pytest
from conftest import new_folder
from harness import PRODUCTION, SERAI, Cluster, Node, Token, eventually, run
from newcomers import REFUSALS, audit_everything, audited, enter, listed, newcomer, offline_token, token_of

# Each request checks the certificate that the node has now.
Node.keeps_connections = False

SETTING = PRODUCTION.sized(servers=3, agents=1)
FOREIGN = "another CA|another cluster|not signed by"


@pytest.fixture(scope="module")
def cluster(setting):
    made = Cluster(new_folder(), setting)
    audit_everything(made)
    with made:
        yield made


@pytest.fixture(autouse=True)
def only_the_first_nodes_stay(cluster):
    cluster.expect(*REFUSALS)
    yield
    for node in cluster.servers[3:] + cluster.agents[1:]:
        node.kill()


def command(cluster, *words, **options):
    return cluster.agent().serai("cluster", *words, **options)


def test_tokens_of_cluster_init_are_listed_with_their_nodes_and_without_secrets(cluster):
    servers = {server.name for server in cluster.servers}
    eventually(lambda: {use["Node"] for use in token_of(cluster, "server-1")["Nodes"]} == servers)
    assert [token_of(cluster, "agent-1")[field] for field in ("Role", "State")] == ["agent", "valid"]
    text = command(cluster, "list-tokens", token=cluster.token('operator = "read"')).stdout
    assert "agent-1" in text and "serai-" not in text
    assert "Permission denied" in command(cluster, "list-tokens", token=Token(), check=False).stderr


def test_a_token_for_one_name_is_made_through_the_api(cluster, folder):
    operator, file = cluster.token('operator = "write"'), folder / "token"
    flags = "-node", "only", "-ttl", "1h", "-out", file, "-format=json"
    made = json.loads(command(cluster, "token", *flags, token=operator).stdout)
    assert listed(cluster)[made["ID"]] == made and made["Node"] == "only" and made["Nodes"] == []
    assert file.stat().st_mode & 0o777 == 0o600
    assert "only for the node only" in newcomer(cluster, file, "other").refusal_to_start()
    enter(cluster, newcomer(cluster, file, "only"))

    lines = {
        ("PUT /v1/operator/join-token", f"only {made['ID']}", "done"),
        ("join", "only", "done"),
        ("join", "other", "refused"),
    }
    eventually(lambda: audited(cluster) >= lines)
    journal = cluster.agent().serai("journal", "-kind", "admission").stdout
    assert f"join token {made['ID']} created" in journal and f"only joined with the join token {made['ID']}" in journal


def test_a_server_token_needs_all_rights(cluster):
    refused = command(cluster, "token", "-role", "server", token=cluster.token('operator = "write"'), check=False)
    assert refused.returncode == 1 and "acl:write" in refused.stderr
    assert command(cluster, "token", "-role", "server").stdout.startswith("serai-server-1.")


def test_one_use_holds_when_nodes_race_at_different_servers(cluster):
    token = offline_token(cluster, "-once")
    racers = [newcomer(cluster, token) for _ in cluster.servers[:3]]
    for number, racer in enumerate(racers):
        racer.config["retry_join"] = racer.config["retry_join"][number : number + 1]
        racer.start(wait=False)
    eventually(lambda: sum(racer.is_running for racer in racers) == 1)
    (winner,) = [racer for racer in racers if racer.is_running]
    assert all(racer.logged(f"node {winner} has used it") for racer in racers if racer is not winner)
    enter(cluster, winner)
    assert token_of(cluster, winner.name)["State"] == "used"

    # Without its certificate, the node is one whose answer was lost.
    winner.kill()
    (winner.data / "node.pem").unlink()
    enter(cluster, winner)
    winner.kill()
    for name in ("node.pem", "node-key.pem"):
        (winner.data / name).unlink()
    assert "is for one use" in winner.refusal_to_start()


def test_a_token_is_revoked_by_its_id_or_its_file_and_a_restore_does_not_bring_it_back(cluster, folder):
    used, unused, other = (offline_token(cluster) for _ in range(3))
    member = newcomer(cluster, used)
    enter(cluster, member)
    cluster.agent().serai("snapshot", "save", folder / "backup")
    id = token_of(cluster, member.name)["ID"]
    assert command(cluster, "revoke-token", id, token=cluster.token('operator = "read"'), check=False).returncode == 1
    text = command(cluster, "revoke-token", id[:8]).stdout
    assert member.name in text and "rotate-key" not in text
    (folder / "saved").write_bytes(unused.read_text().replace("\n", "\r\n").encode("utf-8-sig"))
    command(cluster, "revoke-token", "-file", folder / "saved")
    cluster.agent().serai("snapshot", "restore", folder / "backup")

    for token in (used, unused):
        assert "was revoked" in newcomer(cluster, token).refusal_to_start()
    member.kill()
    enter(cluster, member)
    enter(cluster, newcomer(cluster, other))
    assert listed(cluster)[id]["State"] == "revoked"
    assert ("DELETE /v1/operator/join-token/", id, "done") in audited(cluster)


def test_mistakes_in_a_revocation_are_named(cluster, folder):
    run(SERAI, "cluster", "init", "-out", folder)
    secret = (folder / "agent.token").read_text().strip()
    for words, text in {
        (): "name one token",
        ("-all", "0123abcd"): "name one token",
        ("0123abcd",): "no known join token",
        ("abc",): "32 hexadecimal digits",
        ("agent-1",): "neither the id",
        ("-file", folder / "cluster.key"): "malformed join token",
        (secret,): "another cluster",
    }.items():
        done = command(cluster, "revoke-token", *words, check=False)
        assert done.returncode == 1 and text in done.stderr and secret not in done.stderr
    answer = cluster.agent().ask(f"/v1/operator/join-token/{secret}", "DELETE")
    assert answer.status == 400 and secret not in answer.text


def test_a_server_obeys_the_limits_and_the_revocation_of_its_token(cluster):
    revoked = offline_token(cluster, "-role", "server")
    assert "serai cluster rotate-key" in command(cluster, "revoke-token", revoked).stdout
    server = newcomer(cluster, revoked, role="server")
    assert "was revoked" in server.refusal_to_start()
    revoked.unlink()
    assert "was revoked" in server.refusal_to_start(), "the key that the token has left behind is no way in"

    server.config["join_token_file"] = str(offline_token(cluster, "-role", "server", "-node", "another"))
    assert "only for the node another" in server.refusal_to_start()
    once = offline_token(cluster, "-role", "server", "-once")
    server.config["join_token_file"] = str(once)
    enter(cluster, server)
    assert f"node {server} has used it" in newcomer(cluster, once, role="server").refusal_to_start()
    cluster.expect("was removed from the cluster")
    eventually(lambda: server.name in cluster.any_server().voters())
    server.serai("leave")
    eventually(lambda: not server.is_running)


@pytest.mark.parametrize("role", ["agent", "server"])
def test_a_node_that_once_had_a_wrong_token_takes_the_right_one(cluster, folder, role):
    cluster.expect(FOREIGN, "was removed from the cluster")
    run(SERAI, "cluster", "init", "-out", folder)
    shutil.copy(folder / f"{role}.token", folder / "join.token")
    node = newcomer(cluster, folder / "join.token", role=role)
    node.start(wait=False)
    eventually(lambda: node.logged("another cluster") or node.logged("another CA"))
    node.kill()
    shutil.copy(cluster.folder / f"keys/{role}.token", folder / "join.token")
    # The test must not trust the CA of the wrong token.
    node.ca_file.unlink(missing_ok=True)
    own = enter(cluster, node)

    # Now it has data.
    node.kill()
    shutil.copy(folder / f"{role}.token", folder / "join.token")
    assert "move the data directory aside" in node.refusal_to_start()
    (folder / "join.token").unlink()
    assert enter(cluster, node) == own
    if role == "server":
        (old,) = node.data.glob("raft.unused-*/cluster.key")
        assert old.read_text() == (folder / "cluster.key").read_text()
        eventually(lambda: node.name in cluster.any_server().voters())
        node.serai("leave")
        eventually(lambda: not node.is_running)


def test_revoking_all_ends_unknown_tokens_too_but_no_later_ones(cluster, folder):
    unknown = offline_token(cluster)
    assert "rotate-key" in command(cluster, "revoke-token", "-all").stdout
    later = offline_token(cluster)
    assert {token["State"] for token in listed(cluster).values()} == {"revoked"}
    assert "revoked together with all others" in newcomer(cluster, unknown).refusal_to_start()
    enter(cluster, newcomer(cluster, later))
    assert "all join tokens revoked" in cluster.agent().serai("journal").stdout
