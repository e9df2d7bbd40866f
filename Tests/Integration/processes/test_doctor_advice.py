# takes: 130 s
"""Causes a fault, follows doctor's advice, and sees the finding go."""

import shutil
import signal

import advice
import doctor
from harness import OPEN, PRODUCTION, SERAI, Cluster, Mesh, eventually, run
from logins import login
from machines import followers
from workloads import Signer


def test_a_server_and_an_agent_that_have_missed_a_new_key(folder):
    with Cluster(folder, PRODUCTION.sized(3, 2)) as cluster:
        cluster.expect("refus", "key was replaced without this")
        late = followers(cluster)[0]
        away, writer = cluster.agent(2), cluster.token('operator = "write"')
        late.kill()
        away.kill()
        cluster.agent().serai("cluster", "rotate-key", "-force")
        late.start(wait=False)
        away.start(wait=False)
        finding = doctor.finds(away, "node-refused", Summary="replaced without it")
        (folder / "keys/agent.token").write_text(advice.follow(cluster, cluster.agent(), finding, token=writer))
        finding = doctor.finds(cluster.agent(), "server-unreachable", late, Remedy="has missed a new key")
        (late.folder / "join.token").write_text(advice.follow(cluster, cluster.agent(), finding))
        late.config["join_token_file"] = str(late.folder / "join.token")
        late.stop()
        late.start()
        doctor.is_well(cluster.agent())
        doctor.is_well(away)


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
        run(SERAI, *advice.follow(cluster, survivor, finding).split("\n  serai ")[-1].split())
        eventually(survivor.voters, lambda names: len(names) == 3, seconds=60)
        assert eventually(lambda: others[0].get("/v1/kv/kept?raw")) == 1
        doctor.is_well(survivor)


def test_a_new_agent_with_the_token_of_a_replaced_key(folder):
    with Cluster(folder, OPEN.sized(1, 0)) as cluster:
        cluster.expect("refus")
        server, agent = cluster.servers[0], cluster.add("agent")
        server.serai("cluster", "rotate-key")
        agent.start(wait=False)
        finding = doctor.finds(agent, "node-refused", Summary="a replaced key")
        (folder / "keys/agent.token").write_text(advice.follow(cluster, server, finding))
        agent.wait_for_leader()
        doctor.is_well(agent)


def test_a_server_without_access_control_that_has_missed_a_new_key(folder):
    with Cluster(folder, OPEN.sized(3, 0)) as cluster:
        cluster.expect("refus", "key was replaced without this")
        asked, late = cluster.leader(), followers(cluster)[0]
        late.kill()
        asked.serai("cluster", "rotate-key", "-force")
        late.start(wait=False)
        finding = doctor.finds(asked, "server-unreachable", late, Remedy="has missed a new key")
        (folder / "keys/server.token").write_text(advice.follow(cluster, asked, finding))
        late.stop()
        late.start()
        doctor.is_well(asked)


def test_a_new_cluster_that_lacks_servers(folder):
    cluster = Cluster(folder, PRODUCTION.sized(3, 0))
    first = cluster.servers[0]
    first.start(wait=False)
    try:
        finding = doctor.finds(first, "no-leader", Summary="has joined a cluster")
        eventually(lambda: advice.follow(cluster, first, finding), lambda log: "no cluster yet" in log)
        with cluster:
            doctor.is_well(first)
    finally:
        first.kill()


def test_servers_from_an_image_with_a_used_data_directory(folder):
    cluster = Cluster(folder, PRODUCTION.sized(3, 0))
    first, *copies = cluster.servers
    for server in cluster.servers:
        # Of two servers with one id, the caller counts as the copy.
        server.config["retry_join"] = server.config["retry_join"][:1]
    try:
        first.start(wait=False)
        eventually(lambda: first.logged("no cluster yet"))
        first.kill()
        for server in copies:
            shutil.copytree(first.data, server.data)
        for server in cluster.servers:
            server.start(wait=False)
        finding = doctor.finds(first, "no-leader", Summary="Copies of another server's data directory")
        eventually(lambda: advice.follow(cluster, first, finding), lambda log: "for a new identity" in log)
    finally:
        for server in cluster.servers:
            server.kill()


def test_all_servers_hang_and_then_are_down(folder):
    with Cluster(folder, PRODUCTION.sized(3, 1)) as cluster:
        for server in cluster.servers:
            server.send(signal.SIGSTOP)
        finding = doctor.finds(cluster.agent(), "no-server", Command="journalctl")
        eventually(lambda: advice.follow(cluster, cluster.agent(), finding), lambda log: "no response in time" in log)
        for server in cluster.servers:
            server.kill()
        finding = doctor.finds(cluster.agent(), "no-server", Command="for host in")
        advice.follow(cluster, cluster.agent(), finding)
        doctor.is_well(cluster.agent())


def test_the_leader_keeps_changing_and_then_two_servers_are_left(folder):
    with Cluster(folder, PRODUCTION.sized(3, 1)) as cluster:
        agent = cluster.agent()

        def hand_over():
            agent.serai("operator", "raft", "transfer-leader", check=False)
            return [one for one in doctor.ask(agent)["Findings"] if one["Code"] == "leader-unstable"]

        assert "leader" in advice.follow(cluster, agent, eventually(hand_over)[0])
        doctor.is_well(agent)
        gone = followers(cluster)[0]
        gone.serai("leave")
        (folder / "keys/server.token").write_text(advice.follow(cluster, agent, doctor.finds(agent, "few-voters")))
        gone.wipe()
        gone.start()
        doctor.is_well(agent)


def test_a_replacement_of_the_key_that_has_waited_for_a_node(folder):
    with Cluster(folder, PRODUCTION.sized(1, 2)) as cluster:
        agent, away = cluster.agents
        away.kill()
        assert agent.serai("cluster", "rotate-key", "-timeout=1s", check=False).returncode == 2
        finding = doctor.finds(agent, "key-replacement-unfinished")
        advice.follow(cluster, agent, doctor.finds(agent, "agent-unreachable", away))
        advice.follow(cluster, agent, finding, token=cluster.token('acl = "write"\noperator = "read"'))
        doctor.is_well(agent)


def test_an_auth_method_whose_tokens_have_missed_their_logout(folder):
    with Cluster(folder, PRODUCTION.sized(1, 1)) as cluster:
        cluster.expect("is near its MaxTokens")
        agent, signer = cluster.agent(), Signer(folder)
        config = {"JWTValidationPubKeys": [signer.pem], "BoundAudiences": ["consul.io"]}
        agent.put("/v1/acl/auth-method", {"Name": "ci", "Type": "jwt", "MaxTokens": 5, "Config": config})
        agent.put("/v1/acl/binding-rule", {"AuthMethod": "ci", "BindType": "service", "BindName": "web"})
        for _ in range(4):
            assert login(agent, "ci", signer.workload()).ok
        finding = doctor.finds(agent, "login-tokens-high", "ci")
        advice.follow(cluster, agent, finding, token=cluster.token('acl = "write"'))
        doctor.is_well(agent)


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
