# takes: 50 s
"""Causes a fault, follows doctor's advice, and sees the finding go."""

import shlex

import doctor
from harness import PRODUCTION, SERAI, Cluster, Mesh, eventually, run
from machines import followers


def follow(command, node):
    """Runs a printed command of Serai. All machines are this one, and the test's user owns their files."""
    words = shlex.split(command)
    return node.serai(*words[words.index("serai") + 1 :]).stdout


def test_a_server_that_has_missed_a_new_key(folder):
    with Cluster(folder, PRODUCTION.sized(3, 1)) as cluster:
        cluster.expect("refus", "key was replaced without this")
        late = followers(cluster)[0]
        late.kill()
        cluster.agent().serai("cluster", "rotate-key", "-force")
        late.start(wait=False)
        finding = doctor.finds(cluster.agent(), "server-unreachable", late, Remedy="has missed a new key")
        (late.folder / "join.token").write_text(follow(finding["Command"], cluster.agent()))
        late.config["join_token_file"] = str(late.folder / "join.token")
        late.stop()
        late.start()
        doctor.is_well(cluster.agent())


def test_two_of_three_machines_were_replaced(folder):
    with Cluster(folder, PRODUCTION.sized(3, 0)) as cluster:
        cluster.expect("refus", "is reserved by node")
        survivor, *others = cluster.servers
        survivor.put("/v1/kv/kept", 1)
        assert survivor.get("/v1/kv/kept?raw") == 1
        for server in others:
            server.wipe()
        eventually(lambda: not survivor.known_leader())
        for server in others:
            server.start(wait=False)
        finding = doctor.finds(survivor, "no-leader", Command="raft recover")
        run(SERAI, *follow(finding["Command"], survivor).split("\n  serai ")[-1].split())
        eventually(survivor.voters, lambda names: len(names) == 3, seconds=60)
        assert eventually(lambda: others[0].get("/v1/kv/kept?raw")) == 1
        doctor.is_well(survivor)


def test_an_instance_without_weight_gets_no_calls_and_all_say_so(folder):
    with Cluster(folder, PRODUCTION.sized(1, 1)) as cluster, Mesh(cluster) as mesh:
        agent = cluster.agent()
        check = {"CheckID": "load", "Name": "Load", "TTL": "10m", "Status": "passing"}
        sidecar = {"Weights": {"Passing": 1, "Warning": 0}, "Checks": [check]}
        mesh.service("api", Connect={"SidecarService": sidecar})
        web = mesh.service("web", upstreams=["api"])
        mesh.allow("web", "api")
        web.reaches("api")
        agent.put("/v1/agent/check/warn/load")
        eventually(lambda: not web.call("api").ok)
        doctor.finds(agent, "route-nowhere", "api")
        explained = agent.serai("connect", "explain", "web", "api", check=False)
        assert explained.returncode and "has a weight above 0" in explained.stdout, explained
        agent.put("/v1/agent/check/pass/load")
        web.reaches("api")
        doctor.is_well(agent)
