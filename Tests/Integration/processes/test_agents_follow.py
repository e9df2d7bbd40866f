# takes: 30 s
"""A client agent whose configuration says nothing about access control has that of its servers."""

import uuid
from concurrent.futures import ThreadPoolExecutor

import pytest
from harness import Cluster, Setting, Token, eventually

NOBODY = Token("anonymous")


@pytest.fixture
def pair(folder):
    """A server and such an agent. They do not run yet."""
    cluster = Cluster(folder, Setting(servers=1, agents=1))
    del cluster.agent().config["acl"]
    return cluster


def status(node, path):
    return node.ask(path, headers={"X-Consul-Token": ""}).status


def wait_for_mode(agent, mode):
    """The agent asks for the mode of its servers in the background, and then stores it."""
    file = agent.data / "access-mode"
    eventually(lambda: file.exists() and file.read_text(), lambda text: text == f"{mode}\n")


def test_it_is_closed_with_its_servers_also_after_a_restart_without_them(pair):
    with pair as cluster:
        server, agent = cluster.servers[0], cluster.agent()
        server.put("/v1/catalog/register", {"Node": "db1", "Address": "10.0.0.1", "Service": {"Service": "db"}})
        eventually(lambda: agent.get("/v1/health/service/db?stale"))
        assert agent.get("/v1/health/service/db?stale", token=NOBODY) == []
        assert agent.dig("+short", "db.service.consul") == []
        assert status(agent, "/v1/agent/self") == 403
        wait_for_mode(agent, "deny")
        assert agent.get("/v1/agent/self")["DebugConfig"]["ACLDefaultPolicy"] == "deny"
        assert agent.logged("differs from the servers")
        # A rule for a node also hides its longer name among datacenters.
        others = cluster.token('node_prefix "" { policy = "read" }\nnode "server-1" { policy = "deny" }')
        assert agent.get("/v1/agent/members?wan=1", token=others) == []
        server.kill()
        agent.kill()
        agent.start(wait=False)
        assert eventually(lambda: status(agent, "/v1/agent/self")) == 403
        assert agent.ask("/v1/agent/self", token=Token(str(uuid.uuid4()))).status == 500


def test_it_is_open_only_while_its_servers_are(pair):
    server, agent = pair.servers[0], pair.agent()
    with ThreadPoolExecutor() as threads, pair as cluster:
        closed = server.config.pop("acl")
        server.stop()
        server.start()
        eventually(lambda: status(agent, "/v1/agent/self"), lambda code: code == 200)
        wait_for_mode(agent, "off")
        assert agent.get("/v1/catalog/nodes?stale", token=NOBODY)
        waiting = threads.submit(agent.ask, "/v1/catalog/nodes?stale&index=999999&wait=5m", token=NOBODY, timeout=300)
        server.config["acl"] = closed
        server.stop()
        server.start()
        eventually(lambda: status(agent, "/v1/agent/self"), lambda code: code == 403)
        assert agent.get("/v1/catalog/nodes?stale", token=NOBODY) == []
        assert waiting.result(timeout=60).text == "[]"

        # Before it has ever reached a server, an agent answers only for itself.
        server.kill()
        agent.kill()
        data = cluster.folder / agent.name / "data"
        certificate = (data / "node.pem").rename(data / "node.pem.away")
        (data / "access-mode").unlink()
        for learned in ("proxy-rights.json", "views"):
            (data / learned).unlink(missing_ok=True)
        agent.start(wait=False)
        wait_for_mode(agent, "unknown")
        # As if it had died right after joining.
        agent.kill()
        certificate.rename(data / "node.pem")
        agent.start(wait=False)
        assert eventually(lambda: status(agent, "/v1/agent/services")) == 200
        assert status(agent, "/v1/agent/connect/ca/leaf/db") == 500
