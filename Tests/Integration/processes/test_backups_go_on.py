# takes: 60 s
"""Scheduled backups go on after a new key of the cluster, and after a recovery."""

from backups import into, last, number, status, wait_for_more
from harness import PRODUCTION, SERAI, Cluster, eventually, run
from rivals import found


def test_after_a_new_key_and_a_recovery(folder):
    store = folder / "store"
    with Cluster(folder, PRODUCTION.sized(2)) as cluster:
        survivor, lost = cluster.servers
        eventually(lambda: survivor.get("/v1/connect/ca/roots")["ActiveRootID"])
        # The first leader writes these settings within a second.
        eventually(lambda: survivor.get("/v1/operator/autopilot/configuration")["ModifyIndex"])
        survivor.post("/v1/query", {"Name": "near", "Token": cluster.token().secret, "Service": {"Service": "db"}})
        survivor.serai("snapshot", "save", folder / "old.snap")
        # A recovery starts the server again in its process. It must keep what a reload has brought.
        for server in cluster.servers:
            server.config |= into(store, "1s", retain=2)
            server.reload()
        wait_for_more(survivor)

        survivor.serai("cluster", "rotate-key")
        wait_for_more(survivor)
        assert "nothing will be lost" in survivor.serai("snapshot", "restore", "-dry-run", folder / "old.snap").stdout

        cluster.expect("refus")
        lost.kill()
        eventually(lambda: not survivor.known_leader())
        pid, before = survivor.pid, last(survivor)
        run(SERAI, "operator", "raft", "recover", "-data-dir", survivor.data, "-allow-data-loss")
        wait_for_more(survivor, 3)
        assert survivor.pid == pid and status(survivor)["Last"]["Server"] == survivor.name
        # A backup that was under way at the loss starts a new series. The old one then stays for three intervals.
        eventually(lambda: min(map(number, store.glob("serai-*.snap"))), lambda oldest: oldest > before)


def test_the_last_backup_of_a_lost_past_is_named_and_kept(folder):
    store = folder / "store"
    with Cluster(folder, PRODUCTION.sized(3), into(store, "1s", retain=2)) as cluster:
        survivor, *lost = cluster.servers
        wait_for_more(survivor, 2)
        survivor.kill()
        wait_for_more(lost[0], 3)
        for server in lost:
            server.kill()
        newest = max(store.glob("serai-*.snap"), key=number)
        said = run(SERAI, "operator", "raft", "recover", "-data-dir", survivor.data, "-allow-data-loss").stdout
        assert "A scheduled backup may have the lost writes" in said
        survivor.start()
        eventually(lambda: last(survivor) > number(newest) + 3, seconds=90)
        assert newest.exists() and len(survivor.logged("may have writes that a recovery has lost")) == 1
        assert newest.name in survivor.logged("may have writes that a recovery has lost")[0]


def test_a_copy_that_gets_the_schedule_after_its_restore_begins_a_series_of_its_own(folder):
    store = folder / "store"
    with Cluster(folder, PRODUCTION.sized(1)) as cluster:
        cluster.expect("two clusters with the same key")
        original, (copy,) = cluster.servers[0], found(cluster)
        original.config |= into(store, "1h", retain=1)
        original.reload()
        kept = store / eventually(lambda: status(original).get("Last"))["Name"]
        original.serai("snapshot", "save", folder / "backup")
        assert "Last" not in status(copy)
        copy.serai("snapshot", "restore", folder / "backup")
        copy.config |= into(store, "1s", retain=1)
        copy.reload()
        wait_for_more(copy, 3)
        assert kept.exists()
