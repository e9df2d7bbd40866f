# takes: 80 s
# root: it mounts small disks
"""Servers make backups into a folder, on a schedule."""

import json
import shutil
import time

from backups import into, last, metrics, number, status, wait_for_failure, wait_for_more
from disks import fill, mount_small_disk
from harness import OPEN, PRODUCTION, SERAI, Cluster, eventually, run, stays


def backups(store):
    return sorted(store.glob("serai-*.snap"))


def configure(cluster, config):
    for server in cluster.servers:
        server.config |= config
    return cluster


def reload(cluster, config):
    for server in configure(cluster, config).servers:
        server.reload()


def test_a_backup_goes_to_standard_output(folder):
    with Cluster(folder, PRODUCTION.sized(1, 1)) as cluster:
        agent = cluster.agent()
        agent.put("/v1/kv/kept", "x")
        script = f'cd "{folder}" && "$0" snapshot save - >piped.snap && ! "$0" snapshot save - >/dev/full'
        done = run("bash", "-c", script, SERAI, env=agent.environment())
        assert "Saved and verified" in done.stderr and "No space left" in done.stderr
        assert not (folder / "-").exists()
        agent.delete("/v1/kv/kept")
        agent.serai("snapshot", "restore", folder / "piped.snap")
        assert agent.serai("kv", "get", "kept").stdout.strip() == "x"


def test_a_cluster_makes_one_backup_for_each_interval_whoever_leads(folder):
    store = folder / "store"
    with configure(Cluster(folder, PRODUCTION.sized(3, 1)), into(store, "1h")) as cluster:
        agent = cluster.agent()
        eventually(lambda: last(agent) == 1)
        made = time.monotonic()
        assert backups(store)[0].stat().st_mode & 0o777 == 0o600 and store.stat().st_mode & 0o777 == 0o700
        assert metrics(agent) == {}

        cluster.leader().serai("operator", "raft", "transfer-leader")
        for server in cluster.servers:
            server.kill()
        cluster.start()
        stays(lambda: len(list(store.iterdir())) == 1, seconds=5)
        for server in cluster.servers:
            least = int(time.monotonic() - made)
            found = metrics(server)
            assert least <= found.pop("age_seconds") < least + 120
            assert found == {"interval_seconds": 3600, "failures": 0}

        # Another server takes over, and the backups are not more frequent for that.
        began = time.monotonic()
        reload(cluster, into(store, "2s", retain=0))
        wait_for_more(agent)
        maker = next(server for server in cluster.servers if server.name == status(agent)["Last"]["Server"])
        maker.kill()
        wait_for_more(agent, 2)
        assert status(agent)["Last"]["Server"] != maker.name
        assert len(backups(store)) <= 2 + (time.monotonic() - began) / 2

        reader = cluster.token('operator = "read"')
        assert str(backups(store)[0]) in agent.serai("snapshot", "list", token=reader).stdout
        assert "operator:read" in agent.serai("snapshot", "list", token=cluster.token(), check=False).stderr
        cluster.expect("operator:read")


def test_only_the_oldest_of_its_own_series_are_deleted(folder):
    store = folder / "store"
    with configure(Cluster(folder, OPEN), into(store, "1h", retain=2)) as cluster:
        server = cluster.any_server()
        eventually(lambda: last(server) == 1)
        first = backups(store)[0]
        _, own, _, _, series = first.stem.split("-")
        strangers = [
            "notes.txt", f"{first.name}.keep", f"serai-00000000-00000001-20200101T000000Z-{series}.snap",
            f"serai-{own}-00000001-20200101T000000Z-00000000.snap",
        ]  # fmt: skip
        # A clock was far ahead for one backup, and a server was killed during another.
        doomed = [f"serai-{own}-00000001-20990101T000000Z-{series}.snap", f".{first.name}.unverified"]
        for name in strangers + doomed:
            shutil.copy(first, store / name)
        reload(cluster, into(store, "1s", retain=2))
        eventually(lambda: last(server) >= 4)
        reload(cluster, into(store, "1h", retain=2))

        def kept():
            return sorted(number(path) for path in store.iterdir() if path.name not in strangers)

        eventually(lambda: kept() == [last(server) - 1, last(server)])
        assert all((store / name).exists() for name in strangers)


def test_new_servers_leave_the_old_backups_until_one_is_restored(folder):
    store = folder / "store"
    with configure(Cluster(folder, PRODUCTION.sized(1)), into(store, "1s", retain=2)) as cluster:
        server = cluster.any_server()
        for count in range(100):
            server.put("/v1/kv/kept", count)
        wait_for_more(server, 3)
        server.wipe()
        old = backups(store)

        cluster.start()
        eventually(lambda: last(server) >= number(old[-1]) + 3)
        assert all(path.exists() for path in old)
        listed = run(SERAI, "snapshot", "list", store)
        assert str(old[-1]) in listed.stdout and "The newest may be empty" in listed.stderr

        cluster.expect("ACL not found")
        server.serai("snapshot", "restore", old[-1])
        assert server.get("/v1/kv/kept?raw") == 99
        # Each earlier series must have missed three of its backups.
        eventually(lambda: [path for path in old if path.exists()] == old[-1:])
        wait_for_more(server, 3)
        eventually(lambda: len(backups(store)) == 4)
        reload(cluster, into(store, "1h", retain=2))
        # The newest of the old servers and that of the empty ones stay.
        eventually(lambda: [number(path) for path in backups(store)[2:]] == [last(server) - 1, last(server)])
        assert "nothing will be lost" in server.serai("snapshot", "restore", "-dry-run", backups(store)[-1]).stdout


def test_a_full_folder_is_a_warning_and_loses_no_backup(folder):
    store = folder / "store"
    mount_small_disk(store, "4M")
    filler = fill(store)
    with configure(Cluster(folder, OPEN), into(store, "1s", retain=1)) as cluster:
        server = cluster.any_server()
        assert "Last" not in wait_for_failure(server, "no space left")
        eventually(lambda: metrics(server), lambda found: found["age_seconds"] >= 2 and found["failures"] >= 1)
        findings = {one["Code"]: one for one in server.get("/v1/operator/doctor")["Findings"]}
        assert "no space left" in findings["backup-failing"]["Summary"]
        assert "no good backup yet" in server.serai("snapshot", "list").stdout
        assert str(store) in server.logged("the scheduled backup has failed")[0]

        filler.unlink()
        wait_for_more(server)
        assert metrics(server)["failures"] == 0
        eventually(lambda: fill(store) and status(server)["Failures"], pause=0.05)
        assert [number(path) for path in backups(store)] == [last(server)]
        assert run(SERAI, "snapshot", "inspect", backups(store)[0])
        server.put("/v1/kv/still", "writable")


def test_backups_leave_the_log_its_room(folder):
    cluster = Cluster(folder, OPEN)
    server = cluster.any_server()
    mount_small_disk(server.data, "160M")
    with configure(cluster, into(server.data / "backup-daily", "1s", retain=0)):
        wait_for_more(server)
        (server.data / "other").mkdir()
        (server.data / "other/file").write_bytes(bytes(shutil.disk_usage(server.data).free - (50 << 20)))
        wait_for_failure(server, "the log needs them")
        server.put("/v1/kv/still", "writable")
        # A start removes the server's own scratch folders, which have similar names.
        before = backups(server.data / "backup-daily")
        server.kill()
        server.start()
        assert backups(server.data / "backup-daily") == before != []


def test_the_command_of_consuls_agent_leads_to_a_configuration_that_works(folder):
    done = run(SERAI, "snapshot", "agent", "-interval", "1h", "-config-file=agent.json", check=False)
    assert done.returncode == 1
    block = done.stderr[done.stderr.index("snapshot_agent {") : done.stderr.index("For S3")]
    (folder / "server.hcl").write_text(block.replace("/var/lib/serai", str(folder)))
    (folder / "backups").mkdir()
    listed = run(SERAI, "snapshot", "list", "-format=json", "-config-dir", folder / "server.hcl")
    assert json.loads(listed.stdout) == []
    assert "snapshot_agent {" in run(SERAI, "snapshot", "agent", "-help").stdout
