# takes: 65 s
"""Readers at a client agent miss no change of their rights, and keep their prepared queries in an outage."""

import concurrent.futures
import itertools
import signal
import threading
import time

import pytest
from harness import PRODUCTION, eventually, stays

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


@pytest.mark.parametrize("first", ["rights", "list"])
def test_one_index_has_one_response_when_rights_and_a_list_change_together(cluster, first):
    agent, server, token = cluster.agent(), cluster.any_server(), cluster.token(NODES)
    policy = server.get(f"/v1/acl/token/{token.accessor}")["Policies"][0]
    register(server, first)
    path, done = f"/v1/health/service/{first}?stale", threading.Event()
    responses = {}

    def read(wait):
        index = 0
        while not done.is_set():
            answer = agent.ask(f"{path}&index={index}&wait=200ms" if wait else path, token=token)
            index = answer.index
            responses.setdefault(index, set()).add(answer.text)

    with concurrent.futures.ThreadPoolExecutor() as pool:
        readers = [pool.submit(read, wait) for wait in (True, False)]
        try:
            for number in range(120 if first == "rights" else 12):
                level, tags = ("read", "deny")[number % 2], [str(number)]
                rules = {"Name": policy["Name"], "Rules": f'{NODES}service "{first}" {{ policy = "{level}" }}'}
                if first == "list":
                    register(server, first, *tags)
                server.put(f"/v1/acl/policy/{policy['ID']}", rules)
                if first == "rights":
                    register(server, first, *tags)
                eventually(
                    lambda: [row["Service"]["Tags"] for row in agent.get(path, token=token)],
                    ([tags] if level == "read" else []).__eq__,
                    pause=0.002,
                )
        finally:
            done.set()
        for reader in readers:
            reader.result()
    assert len(responses) > 10
    assert {index: texts for index, texts in responses.items() if len(texts) > 1} == {}


@pytest.mark.parametrize("first", ["rights", "list"])
def test_a_watch_ends_with_the_final_list_although_the_server_stalls_between_two_changes(cluster, first):
    agent, server, token = cluster.agent(), cluster.leader(), cluster.token(NODES)
    policy, name = server.get(f"/v1/acl/token/{token.accessor}")["Policies"][0], f"stalled-{first}"
    register(server, name)
    path, done, shown = f"/v1/health/service/{name}?stale", threading.Event(), []

    def watch():
        """As Consul's watches do, it ignores a response with the index of the last one."""
        index = 0
        while not done.is_set():
            answer = agent.ask(f"{path}&index={index}&wait=500ms", token=token)
            if answer.ok and answer.index != index:
                index, shown[:] = answer.index, [row["Service"]["Tags"] for row in answer.json()]

    with concurrent.futures.ThreadPoolExecutor() as pool:
        watcher = pool.submit(watch)
        try:
            for number in range(4):
                level = ("read", "deny")[number == 2]
                rules = f'{NODES}service "{name}" {{ policy = "{level}" }}\nkey "{number}" {{ policy = "read" }}'
                # The server holds back the later changes of a busy view for a moment.
                for tag in ("busy", "busier", str(number)) if first == "list" else ():
                    register(server, name, tag)
                server.put(f"/v1/acl/policy/{policy['ID']}", {"Name": policy["Name"], "Rules": rules})
                if first == "rights":
                    register(server, name, str(number))
                for one in cluster.servers:
                    one.send(signal.SIGSTOP)
                time.sleep(1.2)
                for one in cluster.servers:
                    one.send(signal.SIGCONT)
                eventually(lambda: list(shown), ([[str(number)]] if level == "read" else []).__eq__)
                server = cluster.leader()
        finally:
            done.set()
        watcher.result()


def test_stale_reads_end_while_rights_keep_changing(cluster):
    agent, server, token = cluster.agent(), cluster.any_server(), cluster.token(NODES)
    with concurrent.futures.ThreadPoolExecutor() as pool:
        grant(server, token, f'{NODES}key "first" {{ policy = "read" }}')
        assert agent.get("/v1/catalog/nodes", token=token)
        paths = ("catalog/services?stale", "health/service/consul?cached", "catalog/nodes?stale&index=1&wait=1s")
        reads = [pool.submit(agent.get, f"/v1/{path}", token=token) for path in paths]
        rules = (f'{NODES}key "{number}" {{ policy = "read" }}' for number in itertools.count())
        eventually(lambda: grant(server, token, next(rules)) or all(read.done() for read in reads), pause=0.1)
        for read in reads:
            read.result()


def test_id_and_name_of_a_policy_must_agree(cluster):
    agent = cluster.agent()
    one, _ = (agent.put("/v1/acl/policy", {"Name": name})["ID"] for name in ("one", "other"))
    assert "use one of the two" in agent.serai("acl", "policy", "delete", "-id", one, "-name=other", check=False).stderr
    assert one in agent.serai("acl", "policy", "read", "-id", one, "-name=one").stdout
    assert "renamed" in agent.serai("acl", "policy", "update", "-id", one, "-name=renamed").stdout


def test_a_query_outlasts_the_servers_as_its_service_does(cluster):
    agent, server = cluster.agent(), cluster.any_server()
    cluster.expect("server|could not leave the cluster")
    reader, other, lent, ended = (
        cluster.token(f'{NODES}service "{name}" {{ policy = "read" }}') for name in ("shop", "other", "shop", "shop")
    )
    register(agent, "shop")
    check = {"CheckID": "up", "TTL": "1h", "Status": "passing"}
    own = {"Name": "shop", "Address": "192.0.2.2", "Port": 81, "Check": check}
    owner = cluster.token('service "shop" { policy = "write" }')
    agent.put("/v1/agent/service/register", own, token=owner)
    agent.put("/v1/agent/service/register", {"Name": "unasked", "Address": "192.0.2.3"})
    queries = {
        "unasked": {"Service": {"Service": "unasked"}},
        "shop": {},
        "gone": {},
        "old": {"Service": {"Service": "shop", "Tags": ["old"]}},
        "lent": {"Token": lent.secret},
        "ended": {"Token": ended.secret},
    }
    ids = {
        name: agent.post("/v1/query", {"Name": name, "Service": {"Service": "shop"}, **more})["ID"]
        for name, more in queries.items()
    }
    both = ["192.0.2.1", "192.0.2.2"]
    for name in ("shop.service", "shop.query", "gone.query"):
        eventually(lambda name=name: agent.dig(f"{name}.consul"), both.__eq__)
    assert agent.get("/v1/query/ended/execute?cached", token=other)["Nodes"]
    agent.delete(f"/v1/query/{ids['gone']}")
    agent.delete(f"/v1/acl/token/{ended.accessor}")
    assert agent.get("/v1/health/service/shop?cached", token=reader)
    assert agent.get("/v1/health/service/shop?cached", token=other) == []
    # A server holds changes of a view back for at most 250 ms.
    stays(lambda: not agent.dig("gone.query.consul"), seconds=2)

    def count(name, token):
        return len(agent.get(f"/v1/query/{name}/execute?cached", token=token)["Nodes"])

    def expect(addresses):
        for name in ("shop.service", "SHOP.query", "lent.query"):
            eventually(lambda name=name: agent.dig(f"{name}.consul"), addresses.__eq__)
            assert len(agent.dig(f"{name}.consul", "SRV")) == len(addresses)
        assert agent.dig("old.query.consul") == ["192.0.2.1"]
        assert not agent.dig("gone.query.consul")
        assert not agent.dig("ended.query.consul")
        known = len(agent.get("/v1/health/service/shop?cached&passing", token=reader))
        assert [count("shop", reader), count("shop", other), count("lent", other)] == [known, 0, known]
        assert agent.ask("/v1/query/gone/execute?stale", token=reader).status == 404

    # The agent responds before it has noticed that the server is silent.
    server.send(signal.SIGSTOP)
    try:
        assert agent.dig("shop.query.consul") == both
        answer = agent.ask(EXECUTE, token=reader)
        assert len(answer.json()["Nodes"]) == 2 and answer.headers["x-consul-knownleader"] == "true"
    finally:
        server.kill()
    try:
        # The agent has no view of this service, and its other views have not noticed the outage yet.
        assert agent.dig("unasked.query.consul") == ["192.0.2.3"]
        expect(both)
        agent.put("/v1/agent/check/fail/up", token=owner)
        expect(["192.0.2.1"])
        agent.stop()
        agent.start(wait=False)
        eventually(lambda: agent.ask("/v1/health/service/shop?cached", token=reader).ok)
        expect(["192.0.2.1"])
        assert agent.ask(EXECUTE, token=reader).headers["x-consul-knownleader"] == "false"
        lenient = {"Cache-Control": "max-age=0, stale-if-error=600"}
        for path in (EXECUTE, "/v1/health/service/shop?cached"):
            assert agent.ask(path, token=reader, headers=lenient).headers["x-cache"] == "HIT"
        with concurrent.futures.ThreadPoolExecutor() as pool:
            refused = [
                pool.submit(agent.ask, "/v1/query/ended/execute?cached", token=other),
                pool.submit(agent.ask, EXECUTE, token=reader, headers={"Cache-Control": "max-age=0"}),
                pool.submit(agent.ask, "/v1/query/shop/execute", token=reader),
            ]
            assert [one.result().status for one in refused] == [500] * 3
    finally:
        server.start()
