# takes: 130 s
# needs: consul, envoy
"""Serai follows a real Consul while two machines move. The tests run in their order, as the steps of one migration.

Tests/Integration/migration has the whole move under load, with Patroni and Vault.
"""

import concurrent.futures
import json
import signal
import time

import pytest
from harness import PRODUCTION, SERAI, Mesh, Token, Workload, eventually, free_port, request, run, stays
from harness.consuls import ConsulCluster, processes_of
from harness.waiting import SECONDS

SETTING = PRODUCTION.sized(servers=3, agents=1)
RULES = 'key_prefix "app/" { policy = "write" }\nsession_prefix "" { policy = "write" }'
#: Consul's indexes are below this one, and those of Serai's copy above it.
COPY = 1_000_000
ALIVE, LEFT = 1, 3


@pytest.fixture(scope="module")
def consul(cluster):
    old = ConsulCluster(cluster.folder / "consul", cluster)
    with Workload(free_port(), lambda _: "api") as api:
        # A service of the configuration, whose check runs too rarely to hide a critical start.
        check = {"tcp": f"127.0.0.1:{api.port}", "interval": "8s"}
        old.agents[0].config["service"] = {"name": "fixed", "check": check, "token": cluster.operator.secret}
        with old:
            old.api, old.app = api, old.service_token("app", RULES)
            eventually(lambda: old.servers[0].get("/v1/health/service/fixed?passing"))
            yield old


@pytest.fixture(autouse=True)
def _refusals(cluster):
    cluster.expect("the migration can't")


def status(cluster):
    return json.loads(cluster.any_server().serai("migrate", "status", "-format=json", check=False).stdout)


def agents(cluster):
    return {machine["Name"]: machine["Agent"] for machine in status(cluster)["Machines"]}


def members(node):
    return {member["Name"]: member["Status"] for member in node.get("/v1/agent/members")}


def finish(cluster):
    return cluster.agent().serai("migrate", "finish", "-watch=2s", "-max-pause=20s", check=False)


def test_nothing_moves_before_the_start_and_a_wrong_start_says_why(cluster, consul):
    machine, server = consul.agents[0], cluster.any_server()
    before = processes_of(machine)
    assert "run serai migrate start" in consul.move(machine, check=False).stderr
    machine.put("/v1/agent/token/default", {"Token": consul.app.secret})
    assert "default token is only in its memory" in consul.move(machine, check=False).stderr
    machine.put("/v1/agent/token/default", {"Token": cluster.dns_secret})
    assert processes_of(machine) == before
    for flags, token, reason in [
        (["-consul", machine.url], None, "is a client agent"),
        (["-consul", "127.0.3.9:8500"], None, "can't be reached"),
        (["-consul", consul.servers[0].url], consul.app, "global-management"),
    ]:
        done = server.serai("migrate", "start", *flags, token=token, check=False)
        assert done.returncode == 1 and reason in done.stderr
    server.put("/v1/kv/own", "x")
    assert "keys: 1" in server.serai("migrate", "start", "-consul", consul.servers[0].url, check=False).stderr
    server.delete("/v1/kv/own")
    foreign = {"Node": "foreign", "Address": "192.0.2.1", "Check": {"CheckID": "seraiHealth", "Name": "n"}}
    consul.servers[0].put("/v1/catalog/register", foreign)
    assert "Another cluster" in server.serai("migrate", "start", "-consul", consul.servers[0].url, check=False).stderr
    consul.servers[0].put("/v1/catalog/deregister", {"Node": "foreign"})
    assert "There is no migration" in server.serai("migrate", "status").stdout


def test_no_machine_moves_while_a_server_has_missed_the_start(cluster, consul):
    leader = cluster.leader()
    late = next(server for server in cluster.servers if server is not leader)
    late.send(signal.SIGSTOP)
    try:
        done = leader.serai("migrate", "start", "-consul", consul.servers[0].url, check=False)
        assert late.name in done.stdout + done.stderr
        assert consul.move(consul.agents[0], check=False).returncode == 1
    finally:
        late.send(signal.SIGCONT)


def test_a_lock_and_a_blocking_query_go_on_while_their_machine_moves(cluster, consul):
    machine, other = consul.agents
    consul.session = machine.put("/v1/session/create", token=consul.app)["ID"]
    assert machine.put(f"/v1/kv/app/lock?acquire={consul.session}", "1", token=consul.app) is True
    machine.put(
        "/v1/agent/service/register", {"Name": "app", "Check": {"TTL": "10m", "Status": "passing"}}, token=consul.app
    )
    machine.put("/v1/agent/check/pass/service:app", token=consul.app)
    consul.start_migration()
    eventually(lambda: [node.dig("fixed.service.consul") for node in (other, cluster.agent())], all)
    index = machine.ask("/v1/health/service/app").index
    with concurrent.futures.ThreadPoolExecutor() as pool:
        moved = pool.submit(consul.move, machine)
        stays(lambda: [node.dig("fixed.service.consul") for node in (other, cluster.agent())], all, seconds=3)
        assert "runs Serai now" in moved.result().stdout
    eventually(lambda: agents(cluster), lambda found: (found["machine-1"], found["machine-2"]) == ("serai", "consul"))
    assert index <= machine.ask("/v1/health/service/app?stale").index < COPY
    # Consul would find a missing agent within this time.
    stays(lambda: other.get("/v1/kv/app/lock")[0].get("Session"), consul.session.__eq__, seconds=15, pause=0.5)
    rival = other.put("/v1/session/create", token=consul.app)["ID"]
    assert other.put(f"/v1/kv/app/lock?acquire={rival}", token=consul.app) is False
    assert "already" in consul.move(machine).stdout


def test_consul_gets_no_request_that_it_would_take_in_a_wider_sense(cluster, consul):
    agent, old = cluster.agent(), consul.servers[0]
    old.put("/v1/kv/app/wide", "x")
    shared = old.ask("/v1/config/proxy-defaults/global").text
    for method, path, body in [
        ("DELETE", "/v1/kv/app/?recurse&filter=Key==other", None),
        *(("DELETE", f"/v1/kv/{name}", None) for name in ("/?recurse", "app//?recurse", "/app/wide?exact", "x/../app")),
        ("GET", "/v1/session/list?filter=Name==none", None),
        ("GET", "/v1/catalog/services?consistent&filter=ServiceName==none", None),
        ("PUT", "/v1/config", {"Kind": "proxy-defaults", "Name": "web"}),
        ("DELETE", "/v1/config/proxy-defaults/web", None),
        ("DELETE", "/v1/query/none?if-index=1", None),
    ]:
        assert agent.ask(path, method, body).status == 400, path
    assert agent.put("/v1/config?dry-run", {"Kind": "service-defaults", "Name": "dry"}) is True
    assert not old.ask("/v1/config/service-defaults/dry").ok
    assert agent.get("/v1/catalog/services?filter=ServiceName==none") == {}
    agent.put("/v1/config", {"Kind": "service-defaults", "Name": "gone"})
    entry = "/v1/config/service-defaults/gone"
    index = agent.get(entry)["ModifyIndex"]
    for cas, is_deleted, status in [(1, False, 200), (index, True, 404), (index, False, 404)]:
        assert (agent.delete(f"{entry}?cas={cas}"), old.ask(entry).status) == (is_deleted, status)
    assert agent.get("/v1/acl/tokens?servicename=none") == []
    assert old.name not in agent.ask("/v1/health/service/consul?peer=west").text
    assert agent.ask("/v1/kv/app/wi?recurse=false").status == 404
    assert old.ask("/v1/config/proxy-defaults/global").text == shared
    assert old.ask("/v1/kv/app/wide").ok
    old.delete("/v1/kv/app/wide")


def test_consul_decides_with_the_token_of_the_caller(cluster, consul):
    for node in (consul.agents[0], cluster.agent(), cluster.any_server()):
        assert node.put("/v1/kv/app/from", node.name, token=consul.app) is True
        assert consul.servers[0].ask("/v1/kv/app/from?raw").text == node.name
        assert node.ask("/v1/kv/app/from?raw&stale").text == node.name
        assert node.ask("/v1/kv/other", "PUT", "x", token=consul.app).status == 403
        for value, isLeft in (("false", True), ("0&dc=dc1", True), ("true", False)):
            assert node.put("/v1/kv/app/from-here", "x", token=consul.app) is True
            assert node.ask(f"/v1/kv/app/from?recurse={value}", "DELETE", token=consul.app).status == 200
            assert consul.servers[0].ask("/v1/kv/app/from").status == 404
            assert (consul.servers[0].ask("/v1/kv/app/from-here").status == 200) == isLeft
        assert node.put("/v1/kv/app/from", node.name, token=consul.app) is True
        # These nodes were never in Consul's gossip, or are now.
        session = node.put("/v1/session/create", {"Name": "of " + node.name}, token=consul.app)["ID"]
        assert consul.servers[0].get(f"/v1/session/info/{session}")[0]["Node"] == node.name
    # Consul's server has a default token that reads the catalog. Serai's has none.
    assert cluster.any_server().get("/v1/catalog/services", token=Token()) == {}
    assert cluster.agent().ask("/v1/kv/app/once", "PUT", "x", headers={"Idempotency-Key": "a/1/1"}).status == 400
    assert cluster.any_server().ask("/v1/snapshot?consul-is-lost", "PUT", b"x").status == 409
    leased = {"Node": "far", "Address": "192.0.2.1", "TTL": "5s"}
    assert cluster.agent().ask("/v1/catalog/register", "PUT", leased).status == 400
    # Consul gets the path that was routed.
    assert cluster.agent().put("/%761/kv/app/v1/agent/reload", "x") is True
    assert consul.servers[0].ask("/v1/kv/app/v1/agent/reload?raw").text == "x"
    # A new token works at once for the agent's own routes, and ends with its deletion in Consul.
    machine = consul.agents[0]
    token = consul.token('service "new" { policy = "write" }', at=machine)
    machine.put("/v1/agent/service/register", {"Name": "new", "Check": {"TTL": "10m"}}, token=token)
    machine.put("/v1/agent/check/pass/service:new", token=token)
    # The check is on its way to Consul. Serai waits 2 s for that, which a busy machine may need.
    begun = time.monotonic()
    assert machine.ask("/v1/session/create", "PUT", {"Checks": ["service:new"]}).ok or time.monotonic() - begun >= 2
    eventually(lambda: machine.put("/v1/session/create", {"Checks": ["service:new"]}))
    eventually(lambda: consul.agents[1].dig("new.service.consul"), [machine.host].__eq__)
    machine.put("/v1/agent/check/fail/service:new", token=token)
    eventually(lambda: consul.agents[1].dig("new.service.consul"), [].__eq__)
    consul.servers[0].delete(f"/v1/acl/token/{token.accessor}")
    eventually(lambda: machine.ask("/v1/agent/check/pass/service:new", "PUT", token=token).status == 403)
    machine.put("/v1/agent/service/deregister/new")
    eventually(lambda: "new" not in consul.servers[0].get("/v1/catalog/services"))


def test_a_moved_machine_serves_the_web_interface_and_backups_of_consul(consul, folder):
    machine = consul.agents[0]
    assert machine.get("/v1/health/overview") and machine.get("/v1/health/nodes")
    machine.serai("snapshot", "save", folder / "backup")
    assert "Index" in run(consul.program, "snapshot", "inspect", folder / "backup").stdout
    assert machine.ask("/v1/snapshot", token=consul.app).status == 403


def test_tags_of_a_moved_service_can_be_overridden(cluster, consul):
    machine, server = consul.agents[0], consul.servers[0]
    service = {"ID": "redis", "Tags": ["replica"], "EnableTagOverride": True}
    machine.put("/v1/agent/service/register", service | {"Name": "redis"})
    eventually(lambda: server.dig("replica.redis.service.consul"))
    changed = service | {"Service": "redis", "Tags": ["primary"]}
    server.put("/v1/catalog/register", {"Node": machine.name, "SkipNodeUpdate": True, "Service": changed})
    eventually(lambda: cluster.agent().dig("primary.redis.service.consul"))
    stays(lambda: server.dig("primary.redis.service.consul"))
    machine.put("/v1/agent/service/deregister/redis")


def test_an_envoy_of_serai_and_a_proxy_of_consul_obey_the_same_intentions(cluster, consul, envoy):
    old, token = consul.agents[1], consul.service_token("api")
    port = free_port()
    checks = [{"Name": "listens", "TCP": f"{old.host}:{port}", "Interval": "1s"}]
    sidecar = {"Port": port, "Checks": checks}
    old.put(
        "/v1/agent/service/register",
        {"Name": "api", "Port": consul.api.port, "Connect": {"SidecarService": sidecar}},
        token=token,
    )
    cluster.spawn("api", [consul.program, "connect", "proxy", "-sidecar-for=api"], old.environment(token))
    mesh = Mesh(cluster, envoy)
    # A token that is made at a moved machine is in the mirror when the answer comes.
    token = consul.token(at=consul.agents[0], ServiceIdentities=[{"ServiceName": "web"}])
    web = mesh.service("web", cluster.agent(), upstreams=["api"], token=token)
    try:
        eventually(lambda: cluster.any_server().dig("api.connect.consul"))
        stays(lambda: not web.call("api", timeout=3).ok)
        intention = {"SourceName": "web", "DestinationName": "api", "Action": "allow"}
        made = cluster.agent().post("/v1/connect/intentions", intention)
        assert web.reaches("api").text == "api"
        consul.servers[0].put(f"/v1/connect/intentions/{made['ID']}", intention | {"Action": "deny"})
        eventually(lambda: not web.call("api", timeout=3).ok)
    finally:
        for process in cluster.processes:
            process.kill()
        mesh.workloads[0].stop()


def test_a_machine_returns_with_what_was_registered_meanwhile(cluster, consul):
    machine = consul.agents[0]
    check = {"HTTP": f"http://127.0.0.1:{consul.api.port}", "Interval": "1s", "Header": {"X-A": ["b"]}}
    check["FailuresBeforeCritical"] = 3
    sidecar = {"Proxy": {"Upstreams": [{"DestinationName": "db", "LocalBindPort": 9191}], "Config": {"a": ""}}}
    late = {"ID": "app-2", "Name": "app", "Tags": ["late"], "Check": check, "Connect": {"SidecarService": sidecar}}
    machine.put("/v1/agent/service/register", late, token=consul.app)
    machine.put("/v1/agent/service/deregister/app", token=consul.app)
    assert "runs Consul now" in consul.move_back(machine).stdout
    assert machine.get("/v1/agent/self")["Config"]["Version"] == "1.8.7"
    assert set(machine.get("/v1/agent/services")) == {"fixed", "app-2", "app-2-sidecar-proxy"}
    assert len(machine.get("/v1/agent/checks")) == 4 and not machine.logged("Failed decoding")
    # Consul's checks are critical until their first result.
    eventually(lambda: machine.get("/v1/agent/checks")["service:app-2"]["Status"] == "passing")
    eventually(lambda: agents(cluster)["machine-1"] == "consul")
    eventually(lambda: "seraiHealth" not in consul.servers[0].ask(f"/v1/health/node/{machine}").text)
    eventually(lambda: [node.dig("late.app.service.consul") for node in (machine, cluster.agent())], all)
    # Serai's lease for the machine ends in this time.
    stays(lambda: cluster.agent().dig("late.app.service.consul"), seconds=12, pause=0.3)
    assert machine.get("/v1/kv/app/lock")[0]["Session"] == consul.session
    consul.move(machine)
    assert set(machine.get("/v1/agent/services")) == {"fixed", "app-2", "app-2-sidecar-proxy"}


def test_without_consul_discovery_goes_on_and_writes_fail_clearly(cluster, consul):
    machine, server = consul.agents[0], consul.servers[0]
    eventually(lambda: agents(cluster)["machine-1"] == "serai")

    def wait_for_change(answer):
        return machine.ask(f"/v1/health/service/fixed?index={answer.index}&wait=10m", timeout=SECONDS)

    def wait_for_copy(answer):
        """Before it stops, Consul may still answer with a change that the last move has caused."""
        while answer.ok and answer.index < COPY:
            answer = wait_for_change(answer)
        return answer

    first = eventually(lambda: machine.ask("/v1/health/service/fixed"), lambda answer: 0 < answer.index < COPY)
    with concurrent.futures.ThreadPoolExecutor() as pool:
        waiting = pool.submit(wait_for_copy, first)
        server.send(signal.SIGSTOP)
        try:
            high = waiting.result()
            assert high.json()[0]["Node"]["Node"] == machine.name and machine.dig("fixed.service.consul")
            for method in ("GET", "PUT"):
                answer = machine.ask("/v1/kv/app/lost", method)
                assert answer.status == 500 and "Consul" in answer.text
            assert cluster.any_server().serai("migrate", "status", check=False).returncode == 2
            assert "-consul-is-lost" in machine.ask("/v1/snapshot", "PUT", b"x").text
        finally:
            server.send(signal.SIGCONT)
    eventually(lambda: 0 < machine.ask("/v1/health/service/fixed").index < COPY)
    # Consul would wait for the mirror's index.
    assert wait_for_change(high).ok


def test_a_token_that_loses_its_rights_deletes_nothing(cluster, consul, folder):
    server = consul.servers[0]
    token = consul.token(Policies=[{"Name": "global-management"}])
    (folder / "token").write_text(token.secret)
    cluster.any_server().serai("migrate", "start", "-consul", server.url, "-consul-token-file", folder / "token")
    server.put(f"/v1/acl/token/{token.accessor}", {"Policies": []})
    server.put("/v1/catalog/register", {"Node": "far", "Address": "192.0.2.1", "Service": {"Service": "outside"}})
    eventually(
        lambda: "global-management" in str(status(cluster)["Troubles"]) or "403" in str(status(cluster)["Troubles"])
    )
    stays(lambda: cluster.agent().dig("machine-2.node.consul"), seconds=3)
    consul.start_migration()
    eventually(lambda: cluster.agent().dig("outside.service.consul"))
    eventually(lambda: cluster.any_server().serai("migrate", "status"))


def test_the_finish_names_those_who_still_use_consul(cluster, consul):
    server = consul.servers[0]
    session = server.put("/v1/session/create", {"Name": "direct"})["ID"]
    refusal = finish(cluster).stderr
    assert "client agents: machine-2" in refusal and "direct on consul-1" in refusal
    # A machine that reboots has left the gossip.
    rebooting = consul.node("rebooting", "127.0.3.20")
    rebooting.start()
    eventually(lambda: members(server).get("rebooting") == ALIVE)
    rebooting.stop()
    eventually(lambda: members(server).get("rebooting") == LEFT)
    assert "may come back: rebooting" in finish(cluster).stderr
    server.put("/v1/agent/force-leave/rebooting?prune")
    eventually(lambda: "rebooting" not in members(server))
    server.put(f"/v1/session/destroy/{session}")
    consul.move(consul.agents[1])
    eventually(lambda: agents(cluster)["machine-2"] == "serai")
    with concurrent.futures.ThreadPoolExecutor() as pool:
        finished = pool.submit(finish, cluster)
        while not finished.done():
            server.put("/v1/kv/bypass", str(time.time()))
            consul.agents[0].put("/v1/kv/app/through", str(time.time()))
            time.sleep(0.1)
    assert "key bypass" in finished.result().stderr and "through" not in finished.result().stderr
    with concurrent.futures.ThreadPoolExecutor() as pool:
        finished = pool.submit(finish, cluster)
        while not finished.done():
            for node, name in ((server, "bypass"), (consul.agents[0], "through")):
                row = {"Node": name, "Address": "192.0.2.1", "NodeMeta": {"at": str(time.time())}}
                node.put("/v1/catalog/register", row)
            consul.agents[0].put("/v1/acl/token", {})
            consul.agents[0].put("/v1/session/create", {})
    assert "without Serai: node bypass." in finished.result().stderr
    with concurrent.futures.ThreadPoolExecutor() as pool:
        finished = pool.submit(finish, cluster)
        # Each direct write is covered at once.
        while not finished.done():
            for node in (server, consul.agents[0]):
                node.put("/v1/kv/app/shared", str(time.time()))
            cluster.any_server().put("/v1/kv/app/through", str(time.time()))
            consul.agents[0].put("/v1/kv/app/through", str(time.time()))
            time.sleep(0.1)
    assert "without Serai: key app/shared." in finished.result().stderr
    assert status(cluster)["Phase"] == "following"


def test_after_the_finish_serai_owns_everything_with_the_same_indexes(cluster, consul):
    machine = consul.agents[0]
    session = machine.put("/v1/session/create", {"TTL": "1m"}, token=consul.app)["ID"]
    assert machine.put(f"/v1/kv/app/last?acquire={session}", token=consul.app) is True
    before = machine.ask("/v1/kv/?recurse")
    done = finish(cluster)
    assert done.returncode == 0 and "differ" not in done.stdout
    assert "finished" in consul.move_back(machine, check=False).stderr
    consul.kill(consul.servers[0])
    after = machine.ask("/v1/kv/?recurse")
    assert after.json() == before.json() and after.index > before.index
    (row,) = machine.get("/v1/kv/app/through")
    assert machine.put(f"/v1/kv/app/through?cas={row['ModifyIndex']}", "ours", token=consul.app) is True
    assert machine.put(f"/v1/session/renew/{session}", token=consul.app)[0]["NodeChecks"] == ["serfHealth"]
    assert not {"consul-1"} & {node["Node"] for node in machine.get("/v1/catalog/nodes")}
    eventually(lambda: request(f"http://{machine.host}:8301", timeout=1).was_sent is False, what="the gossip ends")
    # The session ends with its machine, as it would have in Consul.
    consul.kill(machine)
    eventually(lambda: not cluster.agent().get("/v1/kv/app/last")[0].get("Session"))
    machine.program = [SERAI]
    machine.start()
    eventually(lambda: cluster.agent().dig("fixed.service.consul"))
