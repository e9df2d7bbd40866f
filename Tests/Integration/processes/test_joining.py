# takes: 50 s
"""Nodes find their servers by Consul's gossip port and by programs. ../platform/test_aws.py has `provider=aws`."""

import pathlib
import uuid

import pages
import pytest
from harness import OPEN, PRODUCTION, SERAI, Cluster, eventually, run, stays

PAGE = pages.read("docs/guides/joining.md")
SECRET = uuid.uuid4().hex


def program(path, text):
    path.write_text(f"#!/bin/sh\n{text}\n")
    path.chmod(0o755)
    return path


def is_served(agent):
    return agent.ask("/v1/kv/probe", "PUT", "a", timeout=2).ok


def test_three_servers_and_their_agents_meet_by_the_gossip_port(folder):
    cluster = Cluster(folder, PRODUCTION, {"retry_join": [f"127.0.0.{number}:8301" for number in (1, 2, 3)]})
    own = cluster.agent(2)
    own.config["ports"]["serf_lan"] = 9301
    own.config["retry_join"] = ["127.0.0.2:9301"]
    with cluster:
        assert own.logged("127.0.0.2:9301 is Consul's gossip port")
        assert own.serai("join", "127.0.0.3:8301").stdout == "Successfully joined cluster by contacting 1 nodes.\n"
        eventually(lambda: cluster.agent(1).get("/v1/agent/self")["Stats"]["consul"]["known_servers"] == "3")


@pytest.mark.parametrize("item", ["127.0.0.1:8301", "localhost:8301", "exec=echo 127.0.0.1:8301"])
def test_a_single_server_does_not_wait_for_its_own_gossip_port(folder, item):
    with Cluster(folder, OPEN, {"retry_join": [item]}) as cluster:
        assert cluster.servers[0].voters() == ["server-1"]


def test_a_server_may_listen_on_the_gossip_port(folder):
    cluster = Cluster(folder, OPEN.sized(1, 1), {"retry_join": ["127.0.0.1:8301"]})
    cluster.servers[0].config["ports"]["server"] = 8301
    with cluster:
        eventually(lambda: is_served(cluster.agent()))


def test_a_single_server_joins_a_cluster_that_listens_on_the_gossip_port(folder):
    cluster = Cluster(folder, OPEN, {"retry_join": ["127.0.0.1:8301"]})
    cluster.servers[0].config["ports"]["server"] = 8301
    with cluster:
        second = cluster.add("server")
        second.config["bootstrap_expect"] = 1
        second.start(wait=False)
        eventually(lambda: second.logged("this server was added to the cluster"))
        assert not second.logged("created the cluster")


def test_new_servers_create_no_cluster_while_an_item_may_still_find_one(folder):
    mark = folder / "mark"
    slow = program(folder / "slow", f"while kill -0 $PPID && [ ! -e {mark} ]; do sleep 0.2; done; exit 1")
    cluster = Cluster(folder, OPEN.sized(3), {"retry_join": ["127.0.0.1", "127.0.0.2", "127.0.0.3", f"exec={slow}"]})
    try:
        for server in cluster.servers:
            server.start(wait=False)
        eventually(lambda: all(server.logged("may still find an existing cluster") for server in cluster.servers))
        stays(lambda: not any(server.logged("created the cluster") for server in cluster.servers), seconds=2)
        mark.touch()
        cluster.servers[0].wait_for_leader()
    finally:
        for server in cluster.servers:
            server.kill()


def test_a_program_finds_the_servers_again_when_all_have_moved(folder):
    listed = folder / "listed"
    listed.write_text("127.0.0.1\n127.0.0.2\n127.0.0.3\n")
    program(folder / "list", f"cat {listed}")
    program(folder / "fail", 'echo "no luck with $1" >&2; exit 3')
    # It never answers. A killed node can't end it, so it ends itself then.
    program(folder / "hang", "while kill -0 $PPID; do sleep 1; done")
    cluster = Cluster(folder, PRODUCTION.sized(3, 1), {"retry_interval": "2s"})
    for node in cluster.nodes:
        node.config["retry_join"] = [f"exec={folder}/fail {SECRET}", f"exec={folder}/list"]
    agent = cluster.agent()
    agent.config["retry_join"].insert(0, f"exec={folder}/hang")
    with cluster:
        eventually(lambda: agent.logged("exit status 3; its standard error: no luck with <hidden>"))
        for server in cluster.servers:
            server.kill()
        listed.write_text("127.0.0.31 127.0.0.32 127.0.0.33")
        for number, server in enumerate(cluster.servers, 31):
            server.config |= {"bind_addr": f"127.0.0.{number}", "client_addr": f"127.0.0.{number}"}
            server.start(wait=False)
        eventually(lambda: is_served(agent), seconds=90)
        assert not any(node.logged(SECRET) for node in cluster.nodes)


def test_an_agent_with_a_server_asks_nothing(folder):
    runs = folder / "runs"
    cluster = Cluster(folder, OPEN.sized(1, 1), {"retry_interval": "1s"})
    lister = program(folder / "list", f"echo >>{runs}; echo 127.0.0.1")
    cluster.agent().config["retry_join"] = [f"exec={lister}"]
    with cluster:
        eventually(lambda: is_served(cluster.agent()))
        # One question may still be under way.
        before = len(runs.read_text())
        stays(lambda: len(runs.read_text()) <= before + 1, seconds=4)


def test_a_single_server_creates_no_cluster_before_its_items_have_answered(folder):
    cluster = Cluster(folder, OPEN, {"retry_join": [f"exec=cat {folder}/listed"], "retry_interval": "1s"})
    server = cluster.servers[0]
    server.start(wait=False)
    try:
        eventually(lambda: server.logged("the servers at exec=cat may already have a cluster"))
        (folder / "listed").write_text("127.0.0.1 127.0.0.2")
        eventually(lambda: server.logged("the servers at 127.0.0.2:8300 may already have a cluster"))
        assert not server.logged("created the cluster")
        (folder / "listed").write_text("127.0.0.1")
        server.wait_for_leader()
    finally:
        server.kill()


@pytest.mark.parametrize("role", ["server", "agent"])
def test_a_program_ends_with_its_node_and_retry_max_names_it(folder, role):
    started = folder / "started"
    slow = program(folder / "slow", f"echo $$ >>{started}; exec sleep 600")
    node = Cluster(folder, OPEN.sized(3), {"retry_join": [f"exec={slow}"]}).add(role)
    node.start(wait=False)
    try:
        eventually(lambda: started.exists() and started.read_text().endswith("\n") and node.logged("agent running"))
    finally:
        node.stop()
    assert not any(pathlib.Path("/proc", number).exists() for number in started.read_text().split())
    node.config |= {"retry_join": [f"exec=false {SECRET}"], "retry_max": 1, "retry_interval": "200ms"}
    said = node.refusal_to_start()
    assert "(retry_max times retry_interval) at exec=false" in said and SECRET not in said


def test_only_the_configuration_can_name_a_program(folder):
    mark = folder / "mark"
    item = f"exec=touch {mark}"
    with Cluster(folder, OPEN) as cluster:
        node = cluster.servers[0]
        answer = node.ask("/v1/agent/join/" + item.replace(" ", "%20"), "PUT")
        assert answer.status == 400 and "Only retry_join" in answer.text
        assert "Only retry_join" in node.serai("join", item, check=False).stderr
        node.config["retry_join"] = [item]
        assert "valid" in run(SERAI, "validate", node.write_config()).stdout
        assert not mark.exists()


def test_the_examples_of_the_guide_pass_their_arguments(folder, monkeypatch):
    """Programs of this test stand in for gcloud and az."""
    for name in ("gcloud", "az"):
        program(folder / name, f'printf "%s\\n" "$@" >>{folder}/{name}.words; [ "$1" = login ] || echo 127.0.0.1')
    monkeypatch.setenv("PATH", str(folder), prepend=":")
    (folder / "servers.sh").write_text(PAGE.block("az login").code)
    blocks = [PAGE.block("exec=gcloud"), PAGE.block("exec=sh").replacing({"/etc/serai.d": folder})]
    with Cluster(folder, OPEN) as cluster:
        for number, block in enumerate(blocks):
            (folder / f"{number}.hcl").write_text(block.code)
            agent = cluster.add("agent")
            del agent.config["retry_join"]
            files = ["-config-file", agent.write_config(), "-config-file", folder / f"{number}.hcl"]
            cluster.spawn(agent.name, [SERAI, "agent", *files])
            eventually(lambda agent=agent: is_served(agent))
    assert "tags.items=serai-server AND status=RUNNING" in (folder / "gcloud.words").read_text().splitlines()
    assert "[?tags.serai=='server'].ipConfigurations[].privateIPAddress" in (folder / "az.words").read_text()
