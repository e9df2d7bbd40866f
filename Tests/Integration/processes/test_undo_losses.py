# takes: 40 s
"""Undo says when old values are missing, and finds them at another server."""

import random

import backups
import pytest
from harness import PRODUCTION, eventually
from undoing import history, last_index, tree, undo, write_tree

SETTING = PRODUCTION.sized(servers=3, agents=1)


@pytest.fixture(scope="module")
def node_config(tmp_path_factory):
    """A server that was away gets a snapshot instead of the log."""
    limits = {"raft_snapshot_threshold": 100, "raft_trailing_logs": 20, "journal_value_bytes": 8 << 20}
    return limits | backups.into(tmp_path_factory.mktemp("store"), retain=100)


def test_the_named_backup_has_what_did_not_fit(cluster):
    agent, dice = cluster.agent(), random.Random(1)
    keys = {f"large/{number}": (dice.randbytes(500_000), 0) for number in range(18)}
    for key, (value, _) in keys.items():
        agent.put(f"/v1/kv/{key}", value)
    backups.wait_for_more(agent, 3)
    agent.delete("/v1/kv/large/?recurse")
    index = agent.get("/v1/operator/journal?key=large/")[0]["Index"]
    missing = undo(agent, index, status=2)["Missing"]
    assert "journal_value_bytes" in missing["Reason"]
    assert missing["Backup"] in agent.serai("undo", index, check=False).stderr
    agent.serai("snapshot", "restore", "-only", "key:large/", missing["Backup"])
    assert tree(agent, "large/") == keys
    agent.delete("/v1/kv/large/?recurse")


def test_a_server_that_was_away_asks_another_and_has_no_erased_value(cluster):
    agent, dice = cluster.agent(), random.Random(2)
    absent = next(server for server in cluster.servers if server is not cluster.leader())
    keys = {f"away/{number}": (dice.randbytes(2000), number) for number in range(1500)}
    write_tree(agent, keys)
    for value in (b"hunter2", b"new"):
        agent.put("/v1/kv/password", value)
    assert "aHVudGVyMg" in str(history(absent, "key:password"))
    absent.stop()
    assert f"no confirmation from {absent.name}." in agent.serai("kv", "history", "-erase", "password").stderr
    agent.delete("/v1/kv/away/?recurse")
    index = last_index(agent, "key:away/")
    for number in range(300):
        agent.put("/v1/kv/count", number)
    absent.start()
    own = eventually(lambda: absent.get("/v1/operator/journal/history?key=password&relayed"))
    assert own["Changes"] == [] and own["Missing"]
    assert all(change["Erased"] for change in history(absent, "key:password")["Changes"])
    undo(absent, index)
    assert tree(agent, "away/") == keys


def test_changes_before_a_restore_may_be_missing(cluster, folder):
    agent, author = cluster.agent(), cluster.token('key_prefix "restored/" { policy = "write" }')
    agent.put("/v1/kv/restored/a", 1, token=author)
    agent.serai("snapshot", "save", folder / "saved.snap")
    agent.serai("snapshot", "restore", folder / "saved.snap")
    report = undo(agent, "-by", author.accessor, "-since", "1h", status=2)
    assert "backup replaced" in report["Missing"]["Reason"] and tree(agent, "restored/") == {}


def test_a_budget_of_zero_keeps_nothing(cluster):
    agent = cluster.agent()
    for server in cluster.servers:
        server.config["journal_value_bytes"] = 0
        server.stop()
        server.start()
        cluster.wait_until_healthy()
    for value in (1, 2):
        agent.put("/v1/kv/forgotten", value)
    found = history(agent, "key:*")
    assert found["Changes"] == [] and found["Missing"]["Reason"] == "journal_value_bytes is 0"
    assert not any("Value" in row for row in agent.get("/v1/operator/journal?values&kind=key"))
