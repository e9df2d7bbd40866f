# takes: 60 s
# needs: consul
"""Servers of Consul hang, refuse or are lost while Serai passes requests on to them."""

import concurrent.futures
import signal

import pytest
from harness import OPEN, Cluster, Workload, eventually, free_port, stays
from harness.consuls import ConsulCluster, processes_of
from harness.waiting import SECONDS


@pytest.fixture
def serai(folder):
    with Cluster(folder, OPEN, {"default_intention_policy": "allow"}) as cluster:
        cluster.expect("the migration can't")
        yield cluster


def test_the_holder_of_a_lock_does_not_wait_at_a_silent_server(serai):
    # A busy machine must not cause an election.
    config = {"performance": {"raft_multiplier": 3}}
    with (
        concurrent.futures.ThreadPoolExecutor() as pool,
        ConsulCluster(serai.folder / "consul", serai, servers=3, agents=0, config=config) as consul,
    ):
        node, address = serai.any_server(), consul.servers[0].known_leader()
        consul.servers.sort(key=lambda server: address.startswith(f"{server.host}:"))
        follower, _, leader = consul.servers
        consul.start_migration()
        session = leader.put("/v1/session/create", {"TTL": "1h"})["ID"]
        assert node.put(f"/v1/kv/lock?acquire={session}") is True

        def watch():
            def until_changed(index):
                while True:
                    answer = node.ask(f"/v1/kv/lock?index={index}&wait=10m", timeout=SECONDS)
                    if not answer.ok or answer.index != index:
                        return answer

            waiting = pool.submit(until_changed, leader.ask("/v1/kv/lock").index)
            stays(lambda: not waiting.done(), seconds=1)
            return waiting

        waiting = watch()
        follower.send(signal.SIGSTOP)
        assert node.put(f"/v1/session/renew/{session}")[0]["ID"] == session
        leader.put(f"/v1/session/destroy/{session}")
        assert not waiting.result().json()[0].get("Session")

        waiting = watch()
        for server in consul.servers:
            server.send(signal.SIGSTOP)
        assert waiting.result().status == 500


def test_a_server_at_its_limit_is_passed_over(serai):
    with ConsulCluster(serai.folder / "consul", serai, agents=0) as consul:
        old, node = consul.servers[0], serai.any_server()

        def answer(request):
            is_free = request.path in ("/v1/agent/self", "/v1/status/leader")
            return old.ask(request.path).text if is_free else (429, "rate limit exceeded")

        with Workload(free_port(), answer) as limited:
            node.serai("migrate", "start", "-consul", f"127.0.0.1:{limited.port}", "-consul", old.url)
            assert node.put("/v1/kv/passed", "x") is True
            assert node.ask("/v1/kv/passed?raw").text == old.ask("/v1/kv/passed?raw").text == "x"


def test_the_copy_outlives_an_empty_consul_and_follows_a_restored_one(serai):
    with ConsulCluster(serai.folder / "consul", serai, agents=1) as consul:
        old, machine, node = consul.servers[0], consul.agents[0], serai.any_server()

        def register(address):
            old.put("/v1/catalog/register", {"Node": "far", "Address": address, "Service": {"Service": "db"}})

        def troubles():
            return str(node.get("/v1/operator/migration")["Troubles"])

        old.put("/v1/kv/kept", "x")
        backup = consul.backup()
        for number in range(200):
            old.put("/v1/kv/later", str(number))
        register("127.0.9.1")
        consul.start_migration()
        consul.move(machine)

        old.wipe()
        before = processes_of(machine)
        eventually(lambda: machine.get("/v1/internal/migration/phase")["Consul"] == "away")
        assert "Consul's servers are away" in consul.move_back(machine, check=False).stderr
        assert processes_of(machine) == before

        old.start()
        eventually(troubles, lambda text: "run serai migrate start again" in text)
        early = serai.spawn("start", [*node.program, "migrate", "start", "-consul", old.url], node.environment())
        eventually(troubles, lambda text: "none of the copy's keys" in text)
        early.kill()
        assert machine.dig("db.service.consul") == ["127.0.9.1"]

        old.put("/v1/snapshot", backup.read_bytes())
        register("127.0.9.2")
        eventually(lambda: machine.dig("db.service.consul"), ["127.0.9.2"].__eq__)
