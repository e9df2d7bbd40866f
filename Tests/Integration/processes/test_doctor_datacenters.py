# takes: 25 s
"""The command line and the doctor with two linked datacenters."""

import json
import re

import advice
import doctor
import pytest
from harness import OPEN, Cluster, eventually


@pytest.fixture
def linked(folder):
    """The primary's cluster, its server, and the server of dc2."""
    first, second = Cluster(folder / "dc1", OPEN), Cluster(folder / "dc2", OPEN, {"datacenter": "dc2"})
    near, far = first.servers[0], second.servers[0]
    host = "127.0.0.31"
    far.config |= {"bind_addr": host, "client_addr": host, "retry_join": [f"{host}:{far.port('server')}"]}
    with first, second:
        for one in (first, second):
            one.expect("datacenter", "link")
        token = near.serai("datacenter", "token", "-name", "dc2").stdout.strip()
        pasted = far.serai("datacenter", "join", token, check=False)
        assert "Name a file" in pasted.stderr and token not in pasted.stderr
        assert "no datacenter token" in far.serai("datacenter", "join", "-", stdin="other", check=False).stderr
        (folder / "token").write_bytes(f"{token[:60]}\r\n{token[60:]}\r\n".encode("utf-8-sig"))
        assert "dc1 is active" in far.serai("datacenter", "join", folder / "token").stdout
        eventually(lambda: up(near) == [1])
        yield first, near, far


def up(server):
    text = server.ask("/v1/agent/metrics?format=prometheus").text
    return [float(value) for value in re.findall(r'(?m)^serai_datacenter_up\{.*remote="dc2".*\} (\S+)', text)]


def test_commands_and_watches_act_in_the_datacenter_that_they_name(linked, folder):
    _, near, far = linked
    near.serai("kv", "put", "-datacenter=dc2", "only-far", "1")
    assert far.ask("/v1/kv/only-far").ok and near.ask("/v1/kv/only-far").status == 404
    for words in (["leave"], ["force-leave", far.name], ["maint", "-enable"], ["members"]):
        assert "own datacenter, dc1" in near.serai(*words, "-datacenter=dc2", check=False).stderr
    near.serai("members", "-datacenter=dc1")
    seen = folder / "seen"
    near.config["watches"] = [{"type": "key", "key": "only-far", "datacenter": "dc2", "args": ["tee", str(seen)]}]
    near.reload()
    eventually(lambda: seen.exists() and "only-far" in seen.read_text())
    assert [row["Name"] for row in json.loads(far.serai("datacenter", "leave", "-format=json").stdout)] == ["dc2"]


def test_a_suspended_link_a_held_copy_and_a_failing_link_are_found(linked, folder):
    first, near, far = linked
    near.serai("snapshot", "save", folder / "backup")
    near.put("/v1/config", {"Kind": "service-defaults", "Name": "newer"})
    eventually(lambda: far.ask("/v1/config/service-defaults/newer").ok)
    near.serai("datacenter", "remove", "dc2")
    near.serai("snapshot", "restore", folder / "backup")
    said = advice.follow(first, near, doctor.finds(near, "datacenter-suspended", "dc2"))
    assert re.search(r"dc2 +secondary +suspended", said)
    near.serai("datacenter", "resume", "dc2")
    eventually(lambda: up(near) == [1])
    said = advice.follow(first, far, doctor.finds(far, "datacenter-copy", "dc2", Command="accept"))
    assert "With the records of dc1: 1 removed" in said
    assert re.search(r"(?m)^serai_datacenter_copy_current\S* 0", far.ask("/v1/agent/metrics?format=prometheus").text)
    far.kill()
    said = advice.follow(first, near, doctor.finds(near, "datacenter-unhealthy", "dc2", Summary="can't be reached"))
    assert re.search(r"dc2 +secondary +failing", said) and "Error: dc2: " in said
    eventually(lambda: up(near) == [0])


def test_a_silent_peer_is_found_and_misspelt_peers_are_warned_of(folder):
    first, second = Cluster(folder / "east", OPEN), Cluster(folder / "west", OPEN)
    near, far = first.servers[0], second.servers[0]
    host = "127.0.0.31"
    far.config |= {"bind_addr": host, "client_addr": host, "retry_join": [f"{host}:{far.port('server')}"]}
    with first, second:
        first.expect("a peering has a problem")
        token = near.serai("peering", "generate-token", "-name", "west").stdout.strip()
        far.serai("peering", "establish", "-name", "east", "-peering-token", token)
        for words in (["peering", "delete", "-name"], ["services", "export", "-name", "api", "-consumer-peers"]):
            assert "No peering has the name wset" in near.serai(*words, "wset").stderr
        eventually(lambda: near.get("/v1/peering/west")["State"] == "ACTIVE")
        far.kill()
        said = advice.follow(first, near, doctor.finds(near, "peering-unhealthy"))
        assert re.search(r"west +FAILING", said) and "the peer does not call" in said
        metrics = near.ask("/v1/agent/metrics?format=prometheus").text
        assert re.search(r'(?m)^serai_peering_healthy\S*peer_name="west"\S* 0', metrics)
        assert "no leader" not in near.serai("connect", "explain", "web", "api", "-peer", "west", check=False).stderr
