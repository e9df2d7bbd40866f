# takes: 60 s
"""The commands of docs/guides/leaks.md and join-tokens.md do what the pages say. They come from the pages' text.

../platform/test_vault_ca.py runs those that need Vault.
"""

import shutil

import pages
import pytest
from harness import PRODUCTION, Node, Token, eventually, run
from keys import has_only_the_newest_key
from newcomers import REFUSALS, catalog_id, enter, listed, newcomer, offline_token, token_of
from terminal import Terminal

# Each request checks the certificate that the node has now.
Node.keeps_connections = False

LEAKS = pages.read("docs/guides/leaks.md")
TOKENS = pages.read("docs/guides/join-tokens.md")
SETTING = PRODUCTION.sized(servers=3, agents=1)


@pytest.fixture
def terminal(cluster, folder):
    cluster.expect(*REFUSALS)
    with Terminal.at(cluster.agent(), folder) as made:
        yield made
    for node in cluster.agents[1:]:
        node.kill()


def test_a_node_joins_is_shut_out_and_comes_back(cluster, terminal):
    terminal.follow(TOKENS.block("-once -ttl"))
    node = newcomer(cluster, terminal.folder / "web-7.token", "web-7")
    own = enter(cluster, node)
    assert "node web-7, one use" in terminal.run(TOKENS.block("list-tokens").code)
    assert terminal.run(TOKENS.block("shut-out -list").code).count(own) == 2
    eventually(lambda: node.logged("was shut out"))
    terminal.follow(TOKENS.block("-undo"))
    eventually(lambda: catalog_id(cluster, "web-7") == own)


def test_the_join_token_of_agents(cluster, terminal):
    shutil.copy(cluster.folder / "keys/agent.token", terminal.folder)
    assert "agent-1" in terminal.run(LEAKS.block("new-agent.token").code)
    assert "was revoked" in newcomer(cluster, terminal.folder / "agent.token").refusal_to_start()
    enter(cluster, newcomer(cluster, terminal.folder / "new-agent.token"))


def test_the_machine_of_an_agent(cluster, terminal):
    node = newcomer(cluster, offline_token(cluster), "web-8")
    enter(cluster, node)
    told = terminal.run(LEAKS.block("shut-out web-7").replacing({"web-7": node.name}).code)
    (step,) = [line for line in told.splitlines() if LEAKS.span("serai cluster revoke-token") in line]
    terminal.run(step)
    node.wipe()
    assert "was revoked" in node.refusal_to_start()


def test_an_acl_token(cluster, terminal):
    cluster.expect("ACL not found")
    token = cluster.token('key_prefix "" { policy = "write" }')
    cluster.agent().put("/v1/kv/forged", "1", token=token)
    (terminal.folder / "leaked.token").write_text(token.secret)
    assert "key forged created" in terminal.run(LEAKS.block("leaked.token").code)
    eventually(lambda: cluster.agent().ask("/v1/kv/forged", token=token).status == 403)


def test_a_backup_and_the_credentials_for_s3(cluster, terminal):
    cluster.agent().put("/v1/kv/shop/db/password", "1")
    terminal.follow(LEAKS.block("fresh.snap"))
    assert "shop/db/password" in terminal.run(LEAKS.block("-kvdetails").replacing({"backup.snap": "fresh.snap"}).code)


def test_the_key_of_a_service(cluster, terminal):
    terminal.run("serai intention create -allow web db")
    terminal.follow(LEAKS.block("intention create"))
    eventually(lambda: not cluster.agent().get("/v1/connect/intentions/check?source=web&destination=db")["Allowed"])


def test_the_key_of_the_mesh(cluster, terminal):
    old = eventually(lambda: cluster.agent().get("/v1/connect/ca/roots")["ActiveRootID"])
    terminal.follow(LEAKS.block("openssl ecparam"))
    roots = eventually(lambda: cluster.agent().get("/v1/connect/ca/roots"), lambda roots: roots["ActiveRootID"] != old)
    assert old in [root["ID"] for root in roots["Roots"]], "the page warns of this"


def test_the_key_of_a_gateway(cluster, terminal):
    pem, key = terminal.folder / "shop.pem", terminal.folder / "shop.key"
    for _ in ("leaked", "new"):
        names = "-subj", "/CN=shop.example.com", "-addext", "subjectAltName=DNS:shop.example.com"
        run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", *names, "-keyout", key, "-out", pem)
        terminal.follow(LEAKS.block("serai config write"))
        assert cluster.agent().get("/v1/config/inline-certificate/shop")["PrivateKey"] == key.read_text()


def test_the_management_token(cluster, terminal):
    cluster.expect("ACL not found")
    old = cluster.operator
    terminal.follow(LEAKS.block("global-management"))
    cluster.operate_with(Token((terminal.folder / "management.token").read_text().strip()))
    eventually(lambda: cluster.agent().ask("/v1/acl/tokens", token=old).status == 403)
    assert cluster.agent().get("/v1/acl/tokens")


def test_the_machine_of_a_server_and_the_key_of_the_cluster(cluster, terminal):
    stolen = cluster.servers[2]
    assert LEAKS.span("serai cluster rotate-key") in terminal.run(LEAKS.block("shut-out server-3").code)
    eventually(lambda: stolen.name not in cluster.servers[0].voters() and stolen.logged("was shut out"))
    stolen.kill()
    eventually(lambda: cluster.agent().ask("/v1/kv/up", "PUT", "1").ok)
    terminal.follow(LEAKS.block("revoke-token -all"))
    assert {token["State"] for token in listed(cluster).values()} == {"revoked"}

    # The command would wait for the agents of the tests above, which are off.
    for node in cluster.agents[1:]:
        if catalog_id(cluster, node.name):
            terminal.run(f"serai cluster shut-out {node.name}")
    terminal.run(LEAKS.span("serai cluster rotate-key"))
    eventually(lambda: has_only_the_newest_key(cluster, 2))
    assert (stolen.data / "cluster.key").read_text() == (cluster.folder / "keys/cluster.key").read_text()

    # This token has both the history of the keys and limits.
    token = terminal.folder / "server.token"
    cluster.servers[0].serai("cluster", "token", "-role=server", "-node=rebuilt", "-once", "-out", token)
    enter(cluster, newcomer(cluster, token, "rebuilt", role="server"))
    assert token_of(cluster, "rebuilt")["State"] == "used"
