# takes: 170 s
"""`raft recover` where a second thing is broken, and the way back from it."""

import json
import re
import shlex
import shutil

import advice
import doctor
import pytest
from harness import PRODUCTION, SERAI, Cluster, eventually, run
from keys import new_join_token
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


def test_a_running_server_whose_files_are_all_zeroed(folder):
    with Cluster(folder, PRODUCTION.sized(3, 0), SNAPSHOTS) as cluster:
        survivor = leave_one_server(cluster)
        key = (survivor.data / "cluster.key").read_text()
        (folder / "keys/server.token").unlink()
        for path in [survivor.data / "cluster.key", *survivor.data.glob("raft/snapshots/*")]:
            path.write_bytes(bytes(path.stat().st_size))
        with (survivor.data / "raft/raft.db").open("r+b") as file:
            file.write(bytes(4096))
        done = recover(survivor, "-allow-data-loss")
        assert done.returncode == 0, done
        survivor.kill()
        survivor.start()
        assert count(survivor) == KEYS and (survivor.data / "cluster.key").read_text() == key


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
        shows_writes = shlex.split(re.search(r"serai (debug log .*)", said)[1])
        assert "kvPut order" in run(SERAI, *shows_writes, check=False).stdout

        assert "Stop the server first" in run("sh", "-c", report["WayBack"], check=False).stdout
        for node in cluster.nodes:
            node.kill()
        for line in (report["WayBack"], said.splitlines()[-1]):
            run("sh", "-c", line)

        # A server has kept such a file, and stops the others again.
        (others[1].data / "generation").write_bytes((cluster.agent().data / "generation").read_bytes())
        cluster.expect("is from before")
        for node in cluster.nodes:
            node.start(wait=False)
        eventually(lambda: survivor.logged("before its own recovery") and others[1].logged("serves nothing"))
        for server in (survivor, others[1]):
            refused = run(SERAI, "operator", "raft", "rejoin", "-data-dir", server.data, check=False)
            assert refused.returncode == 1 and "was undone" in refused.stderr, refused
        for node in cluster.nodes:
            node.kill()
        for node in cluster.nodes:
            (node.data / "generation").unlink(missing_ok=True)
        cluster.start()
        for node in cluster.nodes:
            eventually(lambda node=node: node.get("/v1/kv/order?raw") == 1)
        doctor.is_well(cluster.agent())


def test_a_lost_key_is_not_replaced_by_the_one_before(folder):
    with Cluster(folder, PRODUCTION.sized(1, 0)) as cluster:
        server = cluster.servers[0]
        root = eventually(lambda: server.get("/v1/connect/ca/roots")["ActiveRootID"])
        server.serai("cluster", "rotate-key")
        server.kill()
        key = server.data / "cluster.key"
        key.rename(folder / "safe.key")
        done = recover(server, "-confirm")
        assert done.returncode == 1 and "Put a copy of the newest cluster.key there" in done.stderr, done
        assert "the join token has a key of the cluster that was replaced" in server.refusal_to_start()
        assert not key.exists()
        shutil.copy(folder / "keys/cluster.key", key)
        assert f"{key} has a key of the cluster that was replaced" in server.refusal_to_start()
        (folder / "safe.key").rename(key)
        server.start()
        assert server.get("/v1/connect/ca/roots")["ActiveRootID"] == root


def test_a_new_key_does_not_let_a_recovered_server_stop_those_that_have_made_it(folder):
    with Cluster(folder, PRODUCTION.sized(3, 0)) as cluster:
        cluster.expect("refus", "key was replaced")
        leader, (late, other) = cluster.leader(), followers(cluster)
        late.kill()
        leader.serai("cluster", "rotate-key", "-force")
        for server in (leader, other):
            server.kill()
        assert recover(late, "-allow-data-loss").returncode == 0
        for server in (leader, other):
            server.start(wait=False)
        eventually(lambda: leader.put("/v1/kv/kept", 1))
        new_join_token(leader, "server", late)
        run("sh", "-c", re.search(r"(?m)^  (mv .*)$", late.refusal_to_start())[1])
        cluster.start()
        assert late.get("/v1/kv/kept?raw") == 1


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
        finding = doctor.finds(survivor, "no-leader", Command="raft recover")
        following = advice.follow(cluster, survivor, finding).split("\n  serai ")[-1]
        run(SERAI, *following.split())
        eventually(survivor.voters, lambda names: len(names) == 3, seconds=60)
        assert eventually(lambda: others[0].get("/v1/kv/kept?raw")) == 1
