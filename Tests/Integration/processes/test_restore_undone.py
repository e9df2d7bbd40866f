# takes: 10 s
"""A restore keeps the state from before, and another restore brings that back."""

import itertools
import json
import os
import pathlib

from harness import PRODUCTION, Load, eventually

SETTING = PRODUCTION.sized(servers=3, agents=1)


def restore(node, file):
    done = node.serai("snapshot", "restore", "-format=json", file)
    server, _, path = json.loads(done.stdout)["FormerState"].partition(":")
    return server, pathlib.Path(path), done.stderr


def test_a_restore_is_undone_with_the_file_that_it_names(cluster, node, folder):
    node.serai("snapshot", "save", folder / "old.snap")
    node.put(f"/v1/kv/late/{node}", 1)
    server, former, said = restore(node, folder / "old.snap")
    assert f"is kept in {server}:{former}" in said and former.stat().st_mode & 0o077 == 0
    assert node.ask(f"/v1/kv/late/{node}").status == 404
    restore(node, former)
    assert node.get(f"/v1/kv/late/{node}?raw") == 1


def test_no_write_is_acknowledged_between_the_two_states(cluster, node, folder):
    for number in range(10):
        node.put(f"/v1/kv/bulk/{number}", os.urandom(400_000))
    node.serai("snapshot", "save", folder / "old.snap")
    # The backup lacks this key, so no write succeeds in the restored state.
    present, numbers, acknowledged = f"present/{node}", itertools.count(), set()
    node.put(f"/v1/kv/{present}", 1)

    def write():
        key = f"order/{node}/{next(numbers)}"
        operations = [{"KV": {"Verb": "get", "Key": present}}, {"KV": {"Verb": "set", "Key": key}}]
        answer = cluster.agent().ask("/v1/txn", "PUT", operations)
        if answer.ok:
            acknowledged.add(key)
        return answer if answer.status != 409 else cluster.agent().ask("/v1/status/leader")

    with Load(write, pause=0):
        eventually(lambda: acknowledged)
        former = restore(node, folder / "old.snap")[1]
    restore(node, former)
    assert acknowledged <= set(node.get("/v1/kv/order/?keys"))
    node.delete("/v1/kv/bulk/?recurse")


def test_the_oldest_state_can_be_restored(cluster, folder):
    server = cluster.servers[0]
    server.serai("snapshot", "save", folder / "old.snap")
    server.put("/v1/kv/oldest", 1)
    kept = [restore(server, folder / "old.snap")[1] for _ in range(3)]
    restore(server, kept[0])
    assert server.get("/v1/kv/oldest?raw") == 1


def test_three_states_and_the_first_of_a_day_stay_and_a_refused_backup_adds_none(cluster, folder):
    server = cluster.servers[0]
    server.serai("snapshot", "save", folder / "old.snap")
    for earlier in restore(server, folder / "old.snap")[1].parent.iterdir():
        os.utime(earlier, (0, earlier.stat().st_mtime - 25 * 3600))
    kept = [restore(server, folder / "old.snap")[1] for _ in range(5)]
    assert server.ask("/v1/snapshot", "PUT", (folder / "old.snap").read_bytes()[:-100]).status == 400
    assert set(kept[0].parent.iterdir()) == {kept[0], *kept[2:]}
