# takes: 200 s
# needs: envoy
"""Nodes on arm64 and on x86-64 form one cluster, and read each other's files."""

import os
import pathlib
from concurrent.futures import ThreadPoolExecutor

import pytest
from answers import ask, differences, highest_index, questions, restored
from content import write_all
from harness import PRODUCTION, SERAI, Cluster, Mesh, eventually, run

PROGRAMS = {"arm64": os.environ["SERAI_ARM64"], "x86-64": SERAI}
SNAPSHOTS = {"raft": {"snapshot_threshold": 150, "trailing_logs": 20}}
both_ways = pytest.mark.parametrize(("one", "other"), [("arm64", "x86-64"), ("x86-64", "arm64")])


def cluster_of(folder, servers, agents=()):
    cluster = Cluster(folder, PRODUCTION.sized(len(servers), len(agents)), SNAPSHOTS)
    for node, architecture in zip(cluster.nodes, [*servers, *agents], strict=True):
        node.program = [PROGRAMS[architecture]]
    return cluster


def write_keys(node, count):
    with ThreadPoolExecutor(8) as pool:
        assert all(pool.map(lambda number: node.put(f"/v1/kv/{node}/{number % 8}", os.urandom(number)), range(count)))


def wait_for_equal_hashes(cluster):
    """Each server reports INDEX:HASH. The index must cover all writes until now."""
    written = highest_index(cluster.leader().get("/v1/kv/?recurse"))
    return eventually(
        lambda: {server.get("/v1/agent/self")["Stats"]["raft"]["state_hash"] for server in cluster.servers},
        lambda hashes: len(hashes) == 1 and int(min(hashes).partition(":")[0]) >= written,
        what="all servers have the same hash",
    )


def assert_same(before, after):
    pairs = list(zip(before, after, strict=True))
    assert len(pairs) > 50
    found = [f"{was['get']}: {text}" for was, now in pairs for text in differences(was, now)]
    # A follower's last contact with the leader is not part of the state.
    assert not [text for text in found if ".body.LastContact was" not in text]


def test_the_programs_differ_in_their_architecture():
    machines = {name: pathlib.Path(path).read_bytes()[18] for name, path in PROGRAMS.items()}
    assert machines == {"arm64": 183, "x86-64": 62}


@both_ways
def test_servers_agree_under_each_leader_and_after_a_snapshot_from_another(folder, one, other):
    with cluster_of(folder, [one, other, other], [one, other]) as cluster:
        write_all(cluster.agent())
        for server, agent in zip(cluster.servers, cluster.agents, strict=False):
            if cluster.leader() is not server:
                server.post(f"/v1/operator/raft/transfer-leader?id={server.get('/v1/agent/self')['Config']['NodeID']}")
            eventually(cluster.leader, lambda leader, server=server: leader is server)
            write_keys(agent, 600)
            wait_for_equal_hashes(cluster)

        absent = cluster.servers[0]
        known = absent.get("/v1/internal/debug/log")["lastIndex"]
        absent.kill()

        def first_entry():
            write_keys(cluster.leader(), 200)
            return min(server.get("/v1/internal/debug/log")["firstIndex"] for server in cluster.servers[1:])

        eventually(first_entry, lambda first: first > known + 50, what="only a snapshot has its entries", seconds=120)
        absent.start()
        wait_for_equal_hashes(cluster)
        paths = [path + ("&stale" if "?" in path else "?stale") for path in questions(absent) if path.startswith("/")]
        assert_same(ask(cluster.servers[1], paths), ask(absent, paths))


@both_ways
def test_data_directories_move_after_a_kill(folder, one, other):
    with cluster_of(folder, [one], [one]) as cluster:
        server, agent = cluster.nodes
        write_all(agent)
        web = {"Name": "web", "Port": 80, "Check": {"TTL": "1h"}}
        agent.put("/v1/agent/service/register", web, token=cluster.service_token("web"))
        agent.put("/v1/agent/check/pass/service:web", token=cluster.service_token("web"))
        eventually(lambda: write_keys(agent, 200) or server.get("/v1/internal/debug/snapshot"), what="a snapshot")
        agent.put("/v1/kv/last", "only in the log")
        paths = [*questions(server), "/v1/acl/policies"]
        before = ask(server, paths) + ask(agent, ["/v1/agent/services"])
        for node in reversed(cluster.nodes):
            node.kill()
            node.program = [PROGRAMS[other]]
        cluster.start()
        assert_same(before, ask(server, paths) + ask(agent, ["/v1/agent/services"]))
        assert agent.get("/v1/catalog/service/web", token=cluster.service_token("web"))
        assert agent.put("/v1/kv/last", "written after the move")


@both_ways
def test_a_backup_moves_to_a_new_cluster(folder, one, other):
    backup = folder / "backup.snap"
    with cluster_of(folder / "old", [one]) as old:
        server = old.servers[0]
        write_all(server)
        paths = list(questions(server))
        before = ask(server, paths)
        run(PROGRAMS[one], "snapshot", "save", backup, env=server.environment())
    new = cluster_of(folder / "new", [other])
    # Tokens work only with the cluster's key.
    new.servers[0].config["join_token_file"] = server.config["join_token_file"]
    with new:
        server = new.servers[0]
        server.put("/v1/kv/before", "to be replaced")
        run(PROGRAMS[other], "snapshot", "restore", backup, env=server.environment())
        new.operate_with(old.operator)
        server.put("/v1/agent/token/dns", {"Token": old.dns_secret})
        assert_same(restored(before), restored(ask(server, paths)))


@both_ways
def test_intentions_decide_calls_between_the_architectures(folder, envoy, one, other):
    with cluster_of(folder, [one], [one, other]) as cluster, Mesh(cluster, envoy) as mesh:
        mesh.service("api", cluster.agent(2))
        web = mesh.service("web", cluster.agent(1), upstreams=["api"])
        mesh.allow("web", "api")
        assert web.reaches("api").text == "api"
        mesh.deny("web", "api")
        eventually(lambda: web.call("api"), lambda answer: not answer.ok, what="web is refused")
