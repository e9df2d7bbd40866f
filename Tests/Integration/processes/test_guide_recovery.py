# takes: 70 s
# needs: envoy
"""The commands of docs/guides/recovery.md, in the setting of production. Two of three servers are lost, and return."""

import json
import time

import pages
from harness import SERAI, Load, Token, eventually, run, stays
from terminal import Terminal

PAGE = pages.read("docs/guides/recovery.md")
FOLLOWS = "this agent follows the recovery on server-3"
OUTDATED = "this server is from before the recovery on server-3"


def follow(block, server):
    """Without a token, and without the address of the API."""
    with Terminal(server.folder / f"terminal-{time.monotonic_ns()}") as terminal:
        return terminal.run(block.replacing({"/var/lib/serai": server.data}).code)


def test_one_command_on_the_running_survivor_brings_everything_back(cluster, mesh):
    cluster.expect("from before the recovery", "refus")
    *lost, survivor = cluster.servers
    mesh.service("api", cluster.agent(2))
    web = mesh.service("web", cluster.agent(1), upstreams=["api"])
    mesh.allow("web", "api")
    web.reaches("api")
    writer = cluster.token('key_prefix "app/" { policy = "write" }')
    agent = cluster.agent(1)
    assert agent.put("/v1/kv/app/kept", 1, token=writer) is True
    session = agent.put("/v1/session/create", {"Name": "holder", "NodeChecks": []})["ID"]
    assert agent.put(f"/v1/kv/lock?acquire={session}") is True
    key, roots, pid = (survivor.data / "cluster.key").read_bytes(), mesh.roots(), survivor.pid
    chosen = cluster.token('node_prefix "" { policy = "read" }')
    survivor.put("/v1/agent/token/default", {"Token": chosen.secret})
    survivor.get("/v1/kv/lock?consistent")

    recover = [SERAI, "operator", "raft", "recover", "-data-dir", survivor.data]
    assert "needs no recovery" in run(*recover, "-allow-data-loss", check=False).stderr
    assert "knows of no recovery" in run(*recover[:3], "rejoin", *recover[4:], check=False).stderr
    for server in lost:
        server.kill()
    report = json.loads(run(*recover, "-format=json").stdout)
    assert not report["Recovered"] and report["Command"].endswith("-allow-data-loss")
    assert "use -allow-data-loss" in run(*recover, "-confirm", check=False).stderr
    assert survivor.get("/v1/kv/app/kept?raw&stale") == 1 and not survivor.known_leader()

    text = follow(PAGE.block("raft recover"), survivor)
    assert "It is the leader" in text and "server-1, server-2" in text
    assert survivor.pid == pid and survivor.voters() == ["server-3"]
    assert (survivor.data / "cluster.key").read_bytes() == key and mesh.roots() == roots
    assert survivor.get("/v1/catalog/nodes", token=Token()), "the default token that was set over the API is gone"
    eventually(lambda: agent.put("/v1/kv/app/new", 2, token=writer))
    assert agent.ask("/v1/kv/other", "PUT", 3, token=writer).status == 403
    assert agent.get("/v1/kv/app/kept?raw", token=writer) == 1
    assert agent.get("/v1/kv/lock")[0]["Session"] == session
    for name in ("api", "web"):
        mesh.healthy(name)
    web.reaches("api")
    # A new service gets a certificate that the old ones trust.
    late = mesh.service("late", cluster.agent(1), upstreams=["api"])
    mesh.allow("late", "api")
    late.reaches("api")

    with Load(lambda: agent.ask("/v1/kv/app/load", "PUT", 1, token=writer), pause=0.2):
        for server in lost:
            server.start(wait=False)
        for server in lost:
            eventually(lambda server=server: server.logged(f"raft rejoin -data-dir {server.data}"))
        stays(lambda: [server.known_leader() for server in lost], lambda leaders: not any(leaders))
        assert survivor.voters() == ["server-3"]
    assert lost[0].logged(OUTDATED) and all(node.logged(FOLLOWS) for node in cluster.agents)

    # One runs, and the other one is stopped. Neither has a join token.
    lost[1].kill()
    for server in lost:
        follow(PAGE.block("raft rejoin"), server)
    del lost[1].config["join_token_file"]
    lost[1].start(wait=False)
    eventually(survivor.voters, lambda names: len(names) == 3, seconds=60)
    survivor.kill()
    eventually(lambda: agent.put("/v1/kv/app/still", 4, token=writer))
    assert lost[0].get("/v1/kv/app/new?raw") == 2
