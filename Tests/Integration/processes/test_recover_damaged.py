# takes: 110 s
"""`raft recover` where a second thing is broken, and the way back from it."""

import json
import re

import doctor
import pytest
from harness import PRODUCTION, SERAI, Cluster, eventually, run
from machines import DAY, equip, followers, set_clock

SNAPSHOTS = {"raft": {"snapshot_threshold": 40, "trailing_logs": 5}}
KEYS = 100


def recover(server, *flags):
    return run(SERAI, "operator", "raft", "recover", "-data-dir", server.data, *flags, check=False)


def count(node):
    return len(node.get("/v1/kv/stock/?keys&stale"))


def leave_one_server(cluster):
    cluster.expect("refus", "damaged", "are missing on its disk")
    survivor, *others = cluster.servers
    for number in range(KEYS):
        survivor.put(f"/v1/kv/stock/{number}", "a-plain-value")
    eventually(lambda: count(survivor) == KEYS and len(list(survivor.data.glob("raft/snapshots/*.meta"))) == 2)
    for server in others:
        server.kill()
    return survivor


def damage(files):
    """Changes the file in place, as a disk would."""
    for path in files:
        with path.open("r+b") as file:
            text = file.read().replace(b"a-plain-value", b"b-plain-value")
            file.seek(0)
            file.write(text)


@pytest.mark.parametrize("files", ["raft/snapshots/*.db", "raft/**/*.db*"], ids=["snapshots", "snapshots and log"])
def test_a_running_server_keeps_what_its_memory_has(folder, files):
    with Cluster(folder, PRODUCTION.sized(3, 0), SNAPSHOTS) as cluster:
        survivor = leave_one_server(cluster)
        damage(survivor.data.glob(files))
        done = recover(survivor, "-allow-data-loss")
        assert done.returncode == 0, done
        survivor.kill()
        survivor.start()
        values = survivor.get("/v1/kv/stock/?recurse")
        assert len(values) == KEYS and {row["Value"] for row in values} == {"YS1wbGFpbi12YWx1ZQ=="}
        assert (survivor.data / "raft/snapshots/damaged.db").exists()


def test_a_stopped_server_says_what_its_damaged_snapshot_costs(folder):
    with Cluster(folder, PRODUCTION.sized(3, 0), SNAPSHOTS) as cluster:
        survivor = leave_one_server(cluster)
        survivor.kill()
        damage([max(survivor.data.glob("raft/snapshots/*.db"), key=lambda path: int(path.name.split("-")[1]))])
        before = {path: path.read_bytes() for path in survivor.data.glob("raft/**/*.db*")}
        done = recover(survivor, "-allow-data-loss")
        assert done.returncode == 1 and "damaged: snapshot-" in done.stdout, done
        had, left = map(int, re.search(r"entries up to (\d+), but only those up to (\d+)", done.stderr).groups())
        assert left < KEYS < had and before == {path: path.read_bytes() for path in before}

        assert f"with everything up to entry {left}." in recover(survivor, "-allow-data-loss", "-force").stdout
        copy = survivor.data / "raft.before-recovery-1"
        assert before == {path: (copy / path.relative_to(survivor.data / "raft")).read_bytes() for path in before}


def test_the_printed_way_back_brings_the_lost_servers_writes_back(folder):
    with Cluster(folder, PRODUCTION.sized(3, 1)) as cluster:
        cluster.expect("refus")
        survivor, *others = cluster.servers
        survivor.kill()
        eventually(lambda: others[0].put("/v1/kv/order", "1"))
        for server in others:
            server.kill()
        report = json.loads(recover(survivor, "-allow-data-loss", "-format=json").stdout)
        survivor.start()
        eventually(lambda: cluster.agent().ask("/v1/kv/order").status == 404)
        said = run(SERAI, "operator", "raft", "rejoin", "-data-dir", others[0].data).stdout
        others[0].start()
        eventually(survivor.voters, lambda names: len(names) == 2)

        for node in cluster.nodes:
            node.kill()
            if node is not survivor:
                (node.data / "generation").unlink(missing_ok=True)
        for line in (report["WayBack"], said.splitlines()[-1]):
            run("sh", "-c", line)
        cluster.start()
        for node in cluster.nodes:
            eventually(lambda node=node: node.get("/v1/kv/order?raw") == 1)
        doctor.is_well(cluster.agent())


def test_a_server_whose_certificate_the_others_refuse_is_not_recovered(folder):
    with equip(Cluster(folder, PRODUCTION.sized(3, 0))) as cluster:
        cluster.expect("refus")
        leader, (early, _) = cluster.leader(), followers(cluster)
        early.kill()
        set_clock(early, 2 * DAY)
        early.start(wait=False)
        eventually(lambda: early.logged("TLS failed") or early.logged("reset by peer"))
        done = recover(early, "-allow-data-loss")
        assert done.returncode == 1 and re.search("run and refuse this one|needs no recovery", done.stderr), done
        early.kill()
        done = recover(early, "-allow-data-loss")
        assert done.returncode == 1 and "needs no recovery" in done.stderr, done
        assert leader.put("/v1/kv/still", 1) is True


def test_the_advice_of_doctor_after_two_logs_were_lost(folder):
    with Cluster(folder, PRODUCTION.sized(3, 0)) as cluster:
        cluster.expect("refus", "damaged", "are missing on its disk", "is from before")
        survivor, *others = cluster.servers
        survivor.put("/v1/kv/kept", 1)
        eventually(lambda: survivor.get("/v1/kv/kept?raw&stale") == 1)
        # The file `promise` notes the last entry once a second.
        for server in others:
            eventually(lambda server=server: server.get("/v1/internal/debug/log")["promisedIndex"] > 1)
        for server in others:
            server.kill()
        for server in others:
            for path in server.data.glob("raft/raft.db*"):
                path.unlink()
        eventually(lambda: not survivor.known_leader())
        for server in others:
            server.start(wait=False)
        command = doctor.finds(survivor, "no-leader", Command="raft recover")["Command"]
        assert command == f"ssh {survivor.host} sudo serai operator raft recover -data-dir {survivor.data}"
        following = run(SERAI, *command.split()[4:]).stdout.split("\n  serai ")[-1]
        run(SERAI, *following.split())
        eventually(survivor.voters, lambda names: len(names) == 3, seconds=60)
        assert eventually(lambda: others[0].get("/v1/kv/kept?raw")) == 1
