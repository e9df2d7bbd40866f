# takes: 150 s
# needs: previous
# root: it mounts a small disk
"""An erased value is gone from each file of each server."""

import concurrent.futures
import gzip
import os
import pathlib
import random
import shutil
import time
import zlib

import backups
import pytest
from disks import mount_small_disk
from harness import OPEN, PRODUCTION, SERAI, Cluster, eventually, find_previous, run
from machines import delay_syncs, equip, followers
from undoing import history

SECRET = b"leaked-secret"


def files_with(node, text):
    def has(file):
        try:
            content = file.read_bytes()
        except FileNotFoundError:
            return False
        # A running server may have written only a part of it.
        return text in (zlib.decompressobj(31).decompress(content) if content.startswith(b"\x1f\x8b\x08") else content)

    # `rglob` fails if a running server removes a folder.
    files = [pathlib.Path(place, name) for place, _, names in os.walk(node.data) for name in names]
    return [str(file.relative_to(node.data)) for file in files if has(file)]


def leave_free(node, mebibytes):
    (node.data / "other").unlink(missing_ok=True)
    disk = os.statvfs(node.data)
    with open(node.data / "other", "wb") as file:
        os.posix_fallocate(file.fileno(), 0, disk.f_bavail * disk.f_frsize - (mebibytes << 20))


def test_running_servers_lose_it_at_once_and_the_others_when_they_start(folder):
    with Cluster(folder, PRODUCTION.sized(3, 1), {"raft_snapshot_threshold": 20}) as cluster:
        agent = cluster.agent()
        agent.put("/v1/kv/db/password", bytes(5000) + SECRET)
        agent.put("/v1/config", {"Kind": "service-defaults", "Name": "db", "Meta": {"key": SECRET.decode()}})
        agent.serai("snapshot", "save", folder / "saved.snap")
        agent.put("/v1/kv/only-before", "precious")
        for server in cluster.servers:
            server.serai("snapshot", "restore", folder / "saved.snap")
        for number in range(60):
            agent.put("/v1/kv/count", number)
        agent.put("/v1/kv/db/password", "new")
        agent.put("/v1/config", {"Kind": "service-defaults", "Name": "db", "Meta": {"key": "new"}})
        for server in cluster.servers:
            found = " ".join(files_with(server, SECRET))
            assert all(place in found for place in ("raft/raft.db", "raft/snapshots/", "before-restore/")), found
        absent = next(server for server in cluster.servers if server is not cluster.leader())
        absent.stop()

        agent.serai("history", "-erase", "config:service-defaults/db")
        token = cluster.token('operator = "write"\nkey "db/password" { policy = "write" }')
        done = agent.serai("kv", "history", "-erase", "db/password", token=token)
        assert f"no confirmation from {absent.name}." in done.stderr
        assert [files_with(server, SECRET) for server in cluster.servers if server is not absent] == [[], []]
        absent.start()
        eventually(lambda: files_with(absent, SECRET), lambda found: not found)
        assert history(agent, "key:count")["Changes"][0]["Before"]["Value"] == "NTg="

        # The way back from the first restore has lost nothing else.
        first = cluster.servers[0]
        first.serai("snapshot", "restore", first.data / "before-restore/0.snap")
        assert agent.ask("/v1/kv/only-before?raw").text == "precious"
        assert agent.ask("/v1/kv/db/password?raw").text == "new"
        assert agent.get("/v1/config/service-defaults/db")["Meta"] == {"key": "new"}


def test_the_command_waits_for_a_server_that_is_too_slow_to_reply(folder):
    with equip(Cluster(folder, PRODUCTION.sized(3))) as cluster, concurrent.futures.ThreadPoolExecutor() as pool:
        cluster.expect("disk is slow")
        leader, slow = cluster.leader(), followers(cluster)[0]
        for value in (SECRET, "new"):
            leader.put("/v1/kv/password", value)
        eventually(lambda: files_with(slow, SECRET))
        delay_syncs(slow, 9000)
        erasure = pool.submit(leader.serai, "kv", "history", "-erase", "password", check=False)
        time.sleep(10)
        assert not erasure.done() or erasure.result().returncode
        delay_syncs(slow, 0)
        assert erasure.result().returncode or not files_with(slow, SECRET)
        eventually(lambda: not files_with(slow, SECRET))


def test_a_server_that_misses_an_erasure_and_a_restore_loses_it(folder):
    with Cluster(folder, PRODUCTION.sized(3, 1)) as cluster:
        agent = cluster.agent()
        absent = next(server for server in cluster.servers if server is not cluster.leader())
        agent.put("/v1/kv/password", "first")
        agent.serai("snapshot", "save", folder / "saved.snap")
        agent.put("/v1/kv/password", SECRET)
        absent.serai("snapshot", "restore", folder / "saved.snap")
        assert "before-restore/0.snap" in files_with(absent, SECRET)
        absent.stop()
        agent.serai("kv", "history", "-erase", "password")
        agent.put("/v1/kv/password", "later")
        leader = cluster.leader()
        leader.serai("snapshot", "restore", folder / "saved.snap")
        way_back = max((leader.data / "before-restore").glob("*.snap"), key=lambda file: int(file.stem))
        absent.start()
        eventually(lambda: files_with(absent, SECRET), lambda found: not found)

        # The order takes no value that is newer than itself.
        leader.serai("snapshot", "restore", way_back)
        assert agent.ask("/v1/kv/password?raw").text == "later"


def test_the_logs_that_a_recovery_has_set_aside_become_backups_without_it(folder):
    with Cluster(folder, PRODUCTION.sized(3, 1)) as cluster:
        cluster.expect("refus", "from before the recovery")
        agent, (survivor, returning, lost) = cluster.agent(), cluster.servers
        agent.put("/v1/kv/password", SECRET)
        survivor.get("/v1/kv/password?consistent")
        survivor.kill()
        eventually(lambda: returning.put("/v1/kv/lost-write", "precious"))
        for server in (returning, lost):
            server.kill()
        run(SERAI, "operator", "raft", "recover", "-data-dir", survivor.data, "-allow-data-loss")
        survivor.start()
        eventually(lambda: agent.put("/v1/kv/password", "new"))
        run(SERAI, "operator", "raft", "rejoin", "-data-dir", returning.data)
        returning.start()
        eventually(survivor.voters, lambda names: len(names) == 2)
        for server, place in [(survivor, "raft.before-recovery-1/"), (returning, "raft.left-")]:
            assert place in " ".join(files_with(server, SECRET))

        agent.serai("kv", "history", "-erase", "password")
        assert [files_with(server, SECRET) for server in (survivor, returning)] == [[], []]
        # A later erasure reaches these backups, too.
        agent.put("/v1/kv/password", "newest")
        agent.serai("kv", "history", "-erase", "password")
        (backup,) = returning.data.glob("before-repair/raft.left-*.snap")
        agent.serai("snapshot", "restore", backup)
        assert agent.ask("/v1/kv/lost-write?raw").text == "precious"
        assert agent.ask("/v1/kv/password?raw").text == "newest"


def test_a_recovery_after_an_erasure_keeps_its_way_back_and_the_erasure(folder):
    with Cluster(folder, PRODUCTION.sized(3, 1)) as cluster:
        cluster.expect("refus", "from before the recovery")
        agent, absent = cluster.agent(), next(one for one in cluster.servers if one is not cluster.leader())
        survivor, other = (server for server in cluster.servers if server is not absent)
        for value in (SECRET, "new"):
            agent.put("/v1/kv/password", value)
        absent.get("/v1/kv/password?consistent")
        absent.kill()
        eventually(lambda: agent.serai("kv", "history", "-erase", "password"))
        for server in (survivor, other):
            server.kill()
        run(SERAI, "operator", "raft", "recover", "-data-dir", survivor.data, "-allow-data-loss")
        survivor.start()
        eventually(lambda: survivor.put("/v1/kv/after", "1"))
        for server in (absent, other):
            run(SERAI, "operator", "raft", "rejoin", "-data-dir", server.data)
            server.start()
            eventually((server.data / "raft/erased-values").exists)
        assert [files_with(server, SECRET) for server in cluster.servers] == [[], [], []]
        assert list(survivor.data.glob("raft.before-recovery-1/raft.db")) and list(other.data.glob("raft.left-*"))


def test_a_rescued_state_and_an_unfinished_snapshot_lose_it(folder):
    with Cluster(folder, PRODUCTION.sized(1, 1)) as cluster:
        agent, server = cluster.agent(), cluster.servers[0]
        agent.put("/v1/kv/password", SECRET)
        agent.serai("snapshot", "save", folder / "saved.snap")
        state = (folder / "saved.snap").read_bytes()
        server.stop()
        rescued = server.data / "rescued-0123456789abcdef-20/backup.snap"
        rescued.parent.mkdir()
        for file in (rescued, server.data / "raft/snapshots/writing.tmp"):
            file.write_bytes(state)
        server.start()
        eventually(lambda: agent.put("/v1/kv/password", "new"))
        agent.serai("kv", "history", "-erase", "password")
        assert files_with(server, SECRET) == []
        agent.serai("snapshot", "restore", rescued)
        assert agent.ask("/v1/kv/password?raw").text == "new"


@pytest.mark.parametrize("is_upgraded", [False, True])
def test_a_value_in_the_result_of_a_transaction_is_erased(folder, is_upgraded):
    cluster = Cluster(folder, PRODUCTION.sized(3, 1))
    for node in cluster.nodes if is_upgraded else []:
        node.program = [find_previous()]

    def upgrade(node):
        node.stop()
        node.program = [SERAI]
        node.start()
        eventually(lambda: node.ask("/v1/kv/password?consistent").ok)

    with cluster:
        agent, server = cluster.agent(), cluster.servers[0]
        agent.put("/v1/kv/password", SECRET)
        agent.put("/v1/txn", [{"KV": {"Verb": "set", "Key": "read"}}, {"KV": {"Verb": "get", "Key": "password"}}])
        # A further write of the agent would drop the result.
        server.put("/v1/kv/password", "new")
        if is_upgraded:
            for one in cluster.servers[:2]:
                upgrade(one)
            done = server.serai("kv", "history", "-erase", "password", check=False)
            assert done.returncode == 1 and "the result of a transaction" in done.stderr, done.stderr
            upgrade(cluster.servers[2])
        server.serai("snapshot", "save", folder / "later.snap")
        assert SECRET not in (folder / "later.snap").read_bytes()
        server.serai("kv", "history", "-erase", "password")
        assert [files_with(one, SECRET) for one in cluster.servers] == [[]] * 3
        assert agent.put("/v1/kv/other", "1")


def test_an_erasure_of_the_previous_version_reaches_the_log_after_the_upgrade(folder):
    cluster = Cluster(folder, PRODUCTION.sized(1, 0))
    server = cluster.servers[0]
    server.program = [find_previous()]
    with cluster:
        for value in (SECRET, "new"):
            server.put("/v1/kv/password", value)
        server.delete("/v1/operator/journal/history?key=password")
        server.stop()
        assert files_with(server, SECRET)
        former = shutil.copytree(server.data / "raft", server.data / "raft.before-recovery-1")
        server.program = [SERAI]
        server.start()
        eventually((server.data / "raft/erased-values").exists)
        # Nobody has asked this version to give up the way back from a recovery.
        assert {pathlib.Path(file).parts[0] for file in files_with(server, SECRET)} == {former.name}
        server.serai("kv", "history", "-erase", "password")
        assert files_with(server, SECRET) == []
        assert server.ask("/v1/kv/password?raw").text == "new"


def test_the_pieces_of_an_interrupted_restore_lose_it(folder):
    with Cluster(folder, PRODUCTION.sized(1, 0)) as cluster:
        server, dice = cluster.servers[0], random.Random(1)
        server.put("/v1/kv/a/password", SECRET)
        for number in range(120):
            server.put(f"/v1/kv/z/{number}", dice.randbytes(400_000))
        server.serai("snapshot", "save", folder / "saved.snap")
        server.delete("/v1/kv/z/?recurse")
        server.put("/v1/kv/a/password", "new")
        server.serai("kv", "history", "-erase", "a/password")
        logs = [server.data / "raft/raft.db", server.data / "raft/raft.db-wal"]
        with concurrent.futures.ThreadPoolExecutor(1) as threads:
            threads.submit(server.serai, "snapshot", "restore", folder / "saved.snap", check=False)
            eventually(lambda: any(SECRET in log.read_bytes() for log in logs), pause=0.005)
            server.kill()
        server.start()
        assert eventually(lambda: server.ask("/v1/kv/a/password?raw"), lambda answer: answer.ok).text == "new"
        server.serai("kv", "history", "-erase", "a/password")
        assert files_with(server, SECRET) == []


def test_a_value_that_the_journal_has_lost_is_erased(folder):
    with Cluster(folder, PRODUCTION.sized(1, 1), {"journal_value_bytes": 1 << 20}) as cluster:
        agent, server = cluster.agent(), cluster.servers[0]
        assert agent.serai("kv", "history", "-erase", "pasword", check=False).returncode == 1
        agent.put("/v1/kv/password", SECRET)
        agent.put("/v1/kv/password", "new")
        dice = random.Random(1)
        for number in range(60):
            agent.put(f"/v1/kv/other/{number % 2}", dice.randbytes(50_000))
        assert not history(agent, "key:password")["Changes"] and files_with(server, SECRET)
        assert "check that the names are right" in agent.serai("kv", "history", "-erase", "password").stderr
        assert files_with(server, SECRET) == []


def test_the_command_names_the_backups_that_have_it(folder):
    store = folder / "store"
    with Cluster(folder, OPEN, backups.into(store, retain=100)) as cluster:
        node = cluster.agent()
        backups.wait_for_more(node, 2)
        node.put("/v1/kv/password", SECRET)
        backups.wait_for_more(node, 2)
        node.put("/v1/kv/password", "new")
        backups.wait_for_more(node, 2)
        said = node.serai("kv", "history", "-erase", "password").stderr
        files = sorted(store.glob("*.snap"))
        leaking = [file for file in files if SECRET in gzip.decompress(file.read_bytes())]
        assert leaking and all(file.name in said for file in leaking)
        assert files[0].name not in said and files[-1].name not in said
        assert "if Serai 0.6.0 or older wrote them" in said


def test_a_tight_disk_goes_on_and_a_tighter_one_is_named(folder):
    cluster = Cluster(folder, OPEN)
    node, dice = cluster.servers[0], random.Random(1)
    mount_small_disk(node.data, "200M")

    with cluster:
        cluster.expect("erased values are still")
        for _ in range(80):
            node.put("/v1/kv/state", dice.randbytes(400_000))
        for number in range(20):
            node.put(f"/v1/kv/lasting/{number}", dice.randbytes(400_000))
        for value in (SECRET, "new"):
            node.put("/v1/kv/password", value)
        history(node, "key:password")
        leave_free(node, 5)
        refused = node.serai("kv", "history", "-erase", "password", check=False)
        assert refused.returncode == 1 and "free space there" in refused.stderr
        assert node.put("/v1/kv/during", 1) is True

        # The journal is larger than this.
        leave_free(node, 24)
        node.serai("kv", "history", "-erase", "password")
        assert files_with(node, SECRET) == []
        assert history(node, "key:state", 1)["Changes"][0]["Before"]["Size"] == 400_000
        leave_free(node, 24)
        node.serai("kv", "history", "-erase", "state")
        assert history(node, "key:password")["Changes"]
        assert node.put("/v1/kv/after", 1) is True


def test_a_server_that_returns_without_room_for_the_snapshot_says_so_and_waits(folder):
    cluster = Cluster(folder, PRODUCTION.sized(3, 0))
    (first, _, tight), dice = cluster.servers, random.Random(1)
    mount_small_disk(tight.data, "200M")
    with cluster:
        cluster.expect("does not fit on its disk")
        for number in range(60):
            first.put(f"/v1/kv/lasting/{number}", dice.randbytes(400_000))
        for value in (SECRET, "new"):
            first.put("/v1/kv/password", value)
        tight.get("/v1/kv/password?consistent")
        tight.stop()
        leave_free(tight, 16)
        # A few entries could still reach it from the leader's queue.
        for _ in range(20):
            eventually(lambda: first.put("/v1/kv/missed", dice.randbytes(400_000)))
        first.serai("kv", "history", "-erase", "password")
        tight.start()
        eventually(lambda: tight.logged("does not fit on its disk"))
        eventually(lambda: first.serai("doctor", check=False).stdout, lambda said: "disk-full" in said)
        eventually(lambda: first.get("/v1/operator/autopilot/state")["FailureTolerance"] == 0)
        disk = os.statvfs(tight.data)
        assert disk.f_bavail * disk.f_frsize > 4 << 20

        (tight.data / "other").unlink()
        eventually(lambda: files_with(tight, SECRET), lambda found: not found)
        assert eventually(lambda: tight.ask("/v1/kv/password?raw"), lambda answer: answer.ok).text == "new"
        assert "disk-full" not in first.serai("doctor", check=False).stdout
        cluster.wait_until_healthy()
