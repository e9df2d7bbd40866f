# takes: 35 s
"""Access control in a cluster: all nodes decide in the same way, also after a change of rights and without servers.

No secret may stand in a log or in what servers store.
"""

import pytest
from folders import files_in
from harness import Setting, Token, eventually, stays

SETTING = Setting("bootstrapped", tls=False, bootstrap=True)
NOBODY, RECOVERY = Token(), Token("5f0d4c53-1d5c-4c0a-9d8e-6a1f0a3c2b11")
REGISTER = "/v1/agent/service/register"


@pytest.fixture(scope="module")
def node_config():
    """An agent that is not told of a change would keep the old rights for an hour."""
    return {"acl": {"token_ttl": "1h", "tokens": {"agent_recovery": RECOVERY.secret}}}


@pytest.fixture(autouse=True)
def secrets_are_nowhere(cluster):
    """Only an agent's own database has some: it keeps the tokens of its registrations."""
    yield
    secrets = [file.read_bytes() for file in cluster.folder.glob("keys/*.token")]
    assert cluster.operator.secret.encode() in secrets
    for file in (file for node in cluster.nodes for file in files_in(node.folder)):
        if not file.path.name.startswith("local.db"):
            assert not any(secret in file.content for secret in secrets), f"the secret of a token stands in {file.path}"


def make_token(cluster, **grants):
    made = cluster.agent().put("/v1/acl/token", grants)
    return cluster.keep(made["SecretID"], made["AccessorID"])


def dns_token(cluster):
    return make_token(cluster, TemplatedPolicies=[{"TemplateName": "builtin/dns"}])


@pytest.fixture(scope="module")
def web(cluster):
    """The token of a service that runs on the first agent and on the first server."""
    token = make_token(cluster, ServiceIdentities=[{"ServiceName": "web"}])
    for node in (cluster.agent(), cluster.servers[0]):
        node.put(REGISTER, {"Name": "web", "ID": f"web-{node}", "Port": 80}, token=token)
    return token


def test_only_the_first_token_may_write(cluster):
    for node in cluster.nodes:
        assert node.ask("/v1/kv/a", "PUT", 1, token=NOBODY).status == 403
        assert node.ask("/v1/kv/a", "PUT", 1).ok


def test_a_new_token_works_everywhere_until_it_is_deleted(cluster):
    def wait_for_refusal(node, token):
        eventually(lambda: node.ask("/v1/catalog/nodes", token=token).status == 403, pause=0.01)

    for _ in range(10):
        token = dns_token(cluster)
        for node in cluster.nodes:
            assert "server-1" in [row["Node"] for row in node.get("/v1/catalog/nodes", token=token)]
        cluster.servers[1].delete(f"/v1/acl/token/{token.accessor}")
        for node in cluster.nodes:
            wait_for_refusal(node, token)


@pytest.mark.parametrize(("place", "path"), [(0, "/v1/kv/limited"), (3, "/v1/kv/limited"), (4, "/v1/agent/self")])
def test_wrong_tokens_are_limited_for_each_address_also_behind_an_agent(cluster, place, path):
    cluster.expect("unknown tokens")
    node, wrong = cluster.nodes[place], Token("5f0d4c53-1d5c-4c0a-9d8e-6a1f0a3c2b12")
    node.put("/v1/kv/limited", 1)
    source = node.host.replace("127.0.0", "127.0.1")
    found = [node.ask(path, token=wrong, source=source).status for _ in range(200)]
    assert set(found[:100]) == {403} and 429 in found[100:]
    assert node.ask(path, source=source).ok
    assert node.ask(path, token=wrong).status == 403


def test_services_need_their_right(cluster, web):
    cluster.agent().put("/v1/kv/hidden", 1)
    for node in (cluster.agent(), cluster.servers[0]):
        refused = node.ask(REGISTER, "PUT", {"Name": "db", "Port": 81}, token=web)
        assert refused.status == 403 and "service:write" in refused.text
        assert node.ask(REGISTER, "PUT", {"Name": "web", "ID": f"web-{node}", "Port": 80}, token=NOBODY).status == 403
    for node in cluster.nodes:
        assert len(node.get("/v1/health/service/web", token=web)) == 2
        assert node.get("/v1/health/service/web", token=NOBODY) == []
        assert node.get("/v1/health/service/web?stale", token=NOBODY) == []
        assert node.ask("/v1/kv/?keys&stale", token=web).text == "[]"


@pytest.mark.usefixtures("web")
def test_dns_needs_a_token_on_each_node(cluster):
    def try_at(node):
        hidden = node.resolve("web.service.consul")
        assert hidden.code >= 0 and hidden.count == 0
        node.put("/v1/agent/token/dns", {"Token": token.secret})
        eventually(lambda: node.resolve("web.service.consul").count == 2)

    token = dns_token(cluster)
    for node in cluster.nodes:
        try_at(node)


def test_rules_and_files_may_name_the_default_namespace_and_partition(cluster, folder):
    agent, flags = cluster.agent(), ("-namespace", "default", "-partition", "default")
    rules = """
        partition "default" {
          namespace_prefix "" { service "ours" { policy = "write" } }
          namespace "team" { service "theirs" { policy = "write" } }
        }"""
    made = agent.serai("acl", "policy", "create", *flags, "-name", "blocks", "-rules", rules)
    assert 'Warning: the rules in namespace "team" have no effect' in made.stderr
    token = cluster.token(Policies=[{"Name": "blocks"}])
    file = folder / "service.hcl"
    file.write_text('service { name = "ours", namespace = "default", partition = "default" }')
    agent.serai("services", "register", *flags, file, token=token)
    assert agent.ask(REGISTER, "PUT", {"Name": "theirs"}, token=token).status == 403
    agent.serai("services", "deregister", *flags, file, token=token)


def test_rights_survive_a_change_of_leaders(cluster, web):
    leader = cluster.leader()
    leader.kill()
    eventually(lambda: cluster.any_server().ask("/v1/kv/a", "PUT", 1), lambda answer: answer.ok)
    for node in cluster.nodes:
        if node is not leader:
            assert node.ask("/v1/kv/a", "PUT", 1, token=web).status == 403
    leader.start()
    eventually(lambda: leader.get("/v1/kv/a"))


def test_an_agent_goes_on_without_servers(cluster, web):
    agent, path = cluster.agent(), "/v1/agent/service/web-agent-1"
    assert agent.ask(path, token=web).ok
    for server in cluster.servers:
        server.kill()
    stays(lambda: agent.ask(path, token=web), lambda answer: answer.ok, seconds=1)
    assert agent.ask(path, token=NOBODY).status not in (0, 200)
    assert agent.ask("/v1/agent/self", token=web).status == 403
    assert agent.ask("/v1/agent/self", token=RECOVERY).ok
