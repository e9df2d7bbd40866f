# takes: 30 s
"""A token that has ended stays dead, and no secret is readable in the files of a node."""

import concurrent.futures
import gzip
import uuid

import pytest
from folders import files_in
from harness import Token, eventually

SELF = "/v1/agent/self"
AGENT_RULES = 'agent_prefix "" { policy = "read" }'


@pytest.fixture(scope="module")
def node_config():
    return {"log_level": "debug", "acl": {"enable_token_persistence": True}}


def test_a_wait_for_the_next_private_key_ends_with_its_token(cluster, node):
    token, path = cluster.token(services=["web"]), "/v1/agent/connect/ca/leaf/web"
    index = eventually(lambda: node.get(path, token=token))["ModifyIndex"]
    with concurrent.futures.ThreadPoolExecutor() as pool:
        waiting = pool.submit(node.ask, f"{path}?index={index}&wait=10m", token=token, timeout=60)
        # Another token is a change, too. It must not end the wait.
        cluster.token()
        assert not concurrent.futures.wait([waiting], timeout=0.5).done
        cluster.any_server().delete(f"/v1/acl/token/{token.accessor}")
        assert (waiting.result().status, waiting.result().text) == (403, "ACL not found")


def test_a_reload_takes_the_tokens_of_the_file_and_keeps_those_of_the_api(cluster):
    node, token = cluster.agent(2), cluster.token(AGENT_RULES)
    node.put("/v1/agent/token/dns", {"Token": cluster.dns_secret})
    for default, status in [(token.secret, 200), ("", 403)]:
        node.config["acl"]["tokens"] |= {"default": default, "dns": ""}
        node.reload()
        assert node.ask(SELF, token=Token()).status == status
        assert node.dig("consul.service.consul")
    assert token.secret not in (node.folder / "data/acl-tokens.json").read_text()


def test_no_secret_is_readable_in_logs_backups_or_shared_files(cluster):
    node, server = cluster.agent(), cluster.any_server()
    token, password = cluster.token('node_prefix "" { policy = "read" }', services=["db"]), uuid.uuid4().hex
    check = {
        "HTTP": f"http://name:{password}@127.0.0.1:9/?token={token.secret}",
        "Header": {"Authorization": [password]},
        "Interval": "1s",
    }
    node.put("/v1/agent/service/register", {"Name": "db", "Check": check}, token=token)
    eventually(lambda: "refused" in server.get("/v1/health/checks/db")[0]["Output"])
    node.post("/v1/query", {"Name": "servers", "Token": token.secret, "Service": {"Service": "consul"}})
    assert len(node.get("/v1/query/servers/execute", token=Token())["Nodes"]) == 3
    assert node.get("/v1/query")[0]["Token"] == token.secret
    node.put("/v1/agent/token/dns", {"Token": cluster.token().secret})
    assert (len(node.dig("servers.query.consul")), node.dig("consul.service.consul")) == (3, [])
    for path in ["/v1/acl/token/", "/v1/acl/info/", "/v1/kv/a?%74oken="]:
        node.ask(path + token.secret)
    joined = node.serai("join", f"provider=none secret_access_key={password}", check=False)
    assert "cloud provider" in joined.stderr

    texts = {"backup": gzip.decompress(server.ask("/v1/snapshot").body), "join": joined.stderr.encode()}
    for each in cluster.nodes:
        texts[f"log of {each}"] = each.log.read_bytes()
        for file in files_in(each.data):
            if file.path.name != "reserve" and ("raft" in file.path.parts or not file.is_private):
                texts[str(file.path)] = file.content
    secrets = [secret.encode() for secret in (token.secret, password, cluster.operator.secret)]
    assert [name for name, text in texts.items() if any(secret in text for secret in secrets)] == []


def test_an_agent_without_servers_refuses_a_token_that_has_ended_unused(cluster):
    node = cluster.agent()
    ended, living, sign = (cluster.token(AGENT_RULES) for _ in range(3))
    # The agent keeps no answer that crosses the news of a change, and that of the new tokens may be on its way.
    for token in (sign, ended, living) * 3:
        node.get(SELF, token=token)

    def questions():
        return sum(len(server.logged(f"have ended or changed: agent={node.name}")) for server in cluster.servers)

    before = questions()
    cluster.any_server().delete(f"/v1/acl/token/{ended.accessor}")
    eventually(lambda: questions() > before, what="the agent has asked about its tokens")
    # The answer to this one comes after it.
    node.get(SELF, token=sign)
    cluster.expect(".")
    for server in cluster.servers:
        server.kill()
    assert node.ask(SELF, token=ended).status == 500
    assert node.ask(SELF, token=living).status == 200
