# takes: 30 s
"""Readers at a client agent miss no change of their rights, and keep their prepared queries in an outage."""

import concurrent.futures

import pytest
from harness import PRODUCTION, eventually

SETTING = PRODUCTION.sized(servers=1, agents=1)
NODES = 'node_prefix "" { policy = "read" }\n'
EXECUTE = "/v1/query/shop/execute?cached"


def register(node, service, tag="old"):
    row = {"Service": service, "Port": 80, "Tags": [tag]}
    node.put("/v1/catalog/register", {"Node": "outside", "Address": "192.0.2.1", "Service": row})


def grant(node, token, rules):
    policy = node.get(f"/v1/acl/token/{token.accessor}")["Policies"][0]
    node.put(f"/v1/acl/policy/{policy['ID']}", {"Name": policy["Name"], "Rules": rules})


@pytest.mark.parametrize("mode", ["stale", "consistent"])
def test_a_blocking_query_sees_a_change_of_rights_from_before_its_start(cluster, mode):
    agent, token = cluster.agent(), cluster.token(NODES)
    register(agent, mode)
    path = f"/v1/health/service/{mode}?{mode}"
    last = agent.ask(path, token=token)
    for level in ("read", "deny", "read"):
        grant(agent, token, f'{NODES}service "{mode}" {{ policy = "{level}" }}')
        eventually(lambda: agent.get(path, token=token), lambda rows, level=level: bool(rows) == (level == "read"))
        now = agent.ask(f"{path}&index={last.index}&wait=10m", token=token)
        assert now.index > last.index
        last = now
    with concurrent.futures.ThreadPoolExecutor() as pool:
        waiting = pool.submit(agent.ask, f"{path}&index={last.index}&wait=10m", token=token)
        register(agent, mode, "new")
        assert waiting.result().json()[0]["Service"]["Tags"] == ["new"]


def test_id_and_name_of_a_policy_must_agree(cluster):
    agent = cluster.agent()
    one, _ = (agent.put("/v1/acl/policy", {"Name": name})["ID"] for name in ("one", "other"))
    assert "use one of the two" in agent.serai("acl", "policy", "delete", "-id", one, "-name=other", check=False).stderr
    assert one in agent.serai("acl", "policy", "read", "-id", one, "-name=one").stdout
    assert "renamed" in agent.serai("acl", "policy", "update", "-id", one, "-name=renamed").stdout


def test_the_last_result_of_a_query_outlasts_the_servers(cluster):
    agent, server = cluster.agent(), cluster.any_server()
    cluster.expect("server")
    reader, other = (cluster.token(f'{NODES}service "{name}" {{ policy = "read" }}') for name in ("shop", "other"))
    register(agent, "shop")
    ids = {
        name: agent.post("/v1/query", {"Name": name, "Service": {"Service": "shop"}})["ID"] for name in ("shop", "gone")
    }
    for name in ids:
        eventually(lambda name=name: agent.dig(f"{name}.query.consul"))
        assert agent.get(f"/v1/query/{name}/execute?cached", token=reader)["Nodes"]
    agent.delete(f"/v1/query/{ids['gone']}")
    assert not agent.dig("gone.query.consul")
    assert agent.ask("/v1/query/gone/execute?cached", token=reader).status == 404
    assert agent.get("/v1/health/service/shop?cached", token=reader)
    assert agent.get("/v1/health/service/shop?cached", token=other) == []
    server.kill()
    try:
        eventually(lambda: agent.dig("SHOP.query.consul"), ["192.0.2.1"].__eq__)
        assert not agent.dig("gone.query.consul")
        repeated = agent.ask(EXECUTE, token=reader)
        assert repeated.json()["Nodes"] and repeated.headers["x-consul-knownleader"] == "false"
        lenient = {"Cache-Control": "max-age=0, stale-if-error=600"}
        for path in (EXECUTE, "/v1/health/service/shop?cached"):
            assert agent.ask(path, token=reader, headers=lenient).headers["x-cache"] == "HIT"
        with concurrent.futures.ThreadPoolExecutor() as pool:
            refused = [
                pool.submit(agent.ask, EXECUTE, token=other),
                pool.submit(agent.ask, EXECUTE, token=reader, headers={"Cache-Control": "max-age=0"}),
                pool.submit(agent.ask, "/v1/query/shop/execute", token=reader),
                pool.submit(agent.ask, "/v1/query/gone/execute?cached", token=reader),
            ]
            assert [one.result().status for one in refused] == [500] * 4
    finally:
        server.start()
