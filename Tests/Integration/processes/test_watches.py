# takes: 30 s
"""Watches and blocking queries at a client agent."""

import base64
import concurrent.futures
import json

import pytest
from harness import eventually


def test_a_watch_handles_each_event_once_while_the_servers_restart(cluster, folder):
    agent, seen = cluster.agent(), folder / "seen"
    reader = cluster.token('event "deploy" { policy = "read" }')
    sender = cluster.token('event "deploy" { policy = "write" }')
    seen.touch()
    handler = ["/bin/sh", "-c", f"cat >>{seen}"]
    agent.config["watches"] = [{"type": "event", "name": "deploy", "token": reader.secret, "args": handler}]
    agent.stop()
    agent.start()

    def payloads():
        whole = seen.read_text().rpartition("\n")[0].splitlines()
        found = [base64.b64decode(event["Payload"]).decode() for line in whole for event in json.loads(line)]
        return [payload for payload in found if payload != "probe"]

    def fire(node, payload, *flags):
        node.serai("event", "-name", "deploy", *flags, payload, token=sender)

    # A watch passes over the events from before its first request.
    eventually(lambda: fire(agent, "probe") or seen.read_text(), pause=0.5)
    fire(cluster.servers[0], "one")
    eventually(payloads, lambda found: found == ["one"])
    fire(cluster.servers[1], "nobody", "-node=^server")
    fire(agent, "two", "-node=agent")
    eventually(payloads, lambda found: found == ["one", "two"])
    for number, server in enumerate(cluster.servers):
        server.stop()
        server.start()
        fire(cluster.servers[(number + 1) % 3], f"after-{number}")
    eventually(payloads, lambda found: found == ["one", "two", "after-0", "after-1", "after-2"])
    listed = json.loads(agent.serai("watch", "-type", "event", token=reader).stdout)
    assert [base64.b64decode(event["Payload"]).decode() for event in listed[-5:]] == payloads()


@pytest.mark.parametrize("role", ["agents", "servers"])
def test_a_node_that_stops_answers_its_blocking_queries(cluster, role):
    node, token = getattr(cluster, role)[-1], cluster.token('key "a" { policy = "write" }')
    node.put("/v1/kv/a", "old", token=token)
    index = node.ask("/v1/kv/a", token=token).index
    with concurrent.futures.ThreadPoolExecutor() as pool:
        waiting = pool.submit(node.ask, f"/v1/kv/a?raw&wait=5m&index={index}", token=token, timeout=60)
        assert not concurrent.futures.wait([waiting], timeout=2).done
        node.stop()
        assert (waiting.result().status, waiting.result().text) == (200, "old")
    node.start()


def test_a_handler_inherits_no_file_or_socket(cluster, folder):
    """An old glibc takes another way to close them: ../packages/oldest-glibc."""
    agent, seen = cluster.agent(), folder / "descriptors"
    reader = cluster.token('key "none" { policy = "read" }')
    handler = ["/bin/sh", "-c", f"ls /proc/self/fd >{seen}"]
    agent.config["watches"] = [{"type": "key", "key": "none", "token": reader.secret, "args": handler}]
    agent.stop()
    agent.start()
    # The last one is the directory that ls reads.
    assert eventually(lambda: seen.exists() and seen.read_text().split()) == ["0", "1", "2", "3"]


def test_a_watch_of_checks_follows_its_tags_and_refuses_a_flag_without_effect(cluster):
    agent, tag = cluster.agent(), 'a "b" \\'
    for name, tags in {"cart": [tag, "x"], "db": ["x"]}.items():
        agent.put("/v1/agent/service/register", {"Name": name, "Tags": tags, "Check": {"TTL": "1h"}})
    flags = ["-type=checks", "-state=critical", f"-tag={tag}", "-tag=x", '-filter=Name != "" or Name == ""']
    result = agent.serai("watch", *flags)
    assert [check["ServiceName"] for check in json.loads(result.stdout)] == ["cart"]
    refused = agent.serai("watch", *flags, "-key=k", check=False)
    assert (refused.returncode, refused.stdout) == (1, "") and "-type checks can't use -key" in refused.stderr
    watch = 'watches { type = "services", tag = "x", args = ["true"] }'
    refused = agent.serai("agent", "-dev", "-hcl", watch, check=False)
    assert refused.returncode and "watches.tag" in refused.stderr and "can't use it" in refused.stderr
