# takes: 60 s
# root: the data belongs to another user
"""`operator raft recover` on stopped servers. test_guide_recovery.py has a running one, in the setting of production.

It refuses all that could lose more data than necessary, and leaves the files to their owner. With `-new-cluster`,
a member of the old cluster that returns with its old data is refused, with its old key and with the new token.
"""

import hashlib
import json
import os
import pathlib
import re
import shutil
import tempfile

import pytest
from harness import OPEN, SERAI, Cluster, eventually, request, run, stays
from terminal import Terminal

SETTING = OPEN.sized(servers=3, agents=1)
OWNER = 4321


def recover(*words):
    """Returns the exit status and all output."""
    done = run(SERAI, "operator", "raft", "recover", *words, check=False)
    return done.returncode, done.stdout + done.stderr


def cluster_of(data):
    return json.loads(run(SERAI, "debug", "log", "-data-dir", data, "-format=json").stdout)["cluster"]


def value(node, key):
    answer = node.ask(f"/v1/kv/{key}?raw")
    return answer.text if answer.ok else answer


def has(node, key, wanted):
    eventually(lambda: value(node, key), lambda found: found == wanted, what=f"{node} has {key}")


def log_files(data):
    return [path for path in (data / "raft/raft.db", data / "raft/raft.db-wal") if path.exists()]


def make_foreign_server(cluster, data):
    """Leaves the data of another cluster's only server."""
    flags = ["-server", "-bootstrap-expect", 1, "-data-dir", data, "-bind", "127.0.0.21", "-client", "127.0.0.21"]
    process = cluster.spawn("foreign", [SERAI, "agent", *flags, "-http-port", 8500, "-dns-port", -1])
    eventually(lambda: request("http://127.0.0.21:8500/v1/kv/a", "PUT", "1"), lambda answer: answer.ok)
    process.stop()


def try_what_could_lose_data(cluster, folder, one, two, behind):
    """`one`, `two` and `behind` are copies of the servers' data. No command may change them."""

    def contents():
        files = [path for data in (one, two, behind) for path in data.rglob("*") if path.is_file()]
        return {path: hashlib.sha256(path.read_bytes()).digest() for path in files if path.name != "lock"}

    def says(pattern, *words, succeeds=False):
        before = contents()
        code, text = recover(*words)
        assert (code == 0) == succeeds and re.search(pattern, text), f"{words}: {code} {text}"
        assert contents() == before

    says("use -allow-data-loss", "-data-dir", behind, "-confirm")
    says(re.escape(f"-data-dir {behind} -allow-data-loss"), "-data-dir", behind, succeeds=True)
    # Two of three hold all that was acknowledged. The leader may have appended more, so either log can be longer.
    is_second_longer = f"{two} has a longer log" in recover("-data-dir", one, "-survivor", two)[1]
    longer, shorter = (two, one) if is_second_longer else (one, two)
    says("No acknowledged write can be lost", "-data-dir", longer, "-survivor", shorter, succeeds=True)
    says("has a longer log", "-data-dir", behind, "-survivor", one)
    says("has a longer log", "-data-dir", behind, "-survivor", one, "-survivor", two, "-allow-data-loss")
    # One directory twice is one server.
    says("use -allow-data-loss", "-data-dir", one, "-survivor", one, "-confirm")
    says("never part of a cluster|no raft.db", "-data-dir", folder / "nothing", "-allow-data-loss")
    make_foreign_server(cluster, folder / "foreign")
    survivors = ["-survivor", two, "-survivor", folder / "foreign"]
    says("belongs to another cluster", "-data-dir", one, *survivors, "-allow-data-loss")

    # What stands behind damage in the middle of a log can't be trusted.
    whole = shutil.copytree(one, folder / "whole")
    assert any(b"well-kept" in path.read_bytes() for path in log_files(one))
    for path in log_files(one):
        path.write_bytes(path.read_bytes().replace(b"well-kept", b"WELL-KEPT", 1))
    says("damaged|shorter", "-data-dir", one, "-survivor", two, "-confirm")
    shutil.rmtree(one)
    whole.rename(one)


def make_new_cluster(survivor, old):
    """With the command that a dry run prints."""
    ask = f"serai operator raft recover -data-dir {survivor.data} -new-cluster"
    with Terminal(survivor.folder / "recover") as terminal:
        printed = re.search(r"(?m)serai operator raft recover .*-allow-data-loss$", terminal.run(ask))[0]
        text = terminal.run(printed)
    new = re.search(r"only server of cluster ([0-9a-f-]+)", text)[1]
    assert new != old and cluster_of(survivor.data) == new
    # With its old token it does not start, and says why.
    assert "cluster" in survivor.refusal_to_start()
    del survivor.config["join_token_file"]
    survivor.start(wait=False)
    has(survivor, "kept", "well-kept")
    assert survivor.put("/v1/kv/new", "yes") is True
    assert survivor.voters() == ["server-3"]
    assert survivor.ask("/v1/kv/late").status == 404


def grow_back(cluster):
    first, second, survivor = cluster.servers
    with Terminal(survivor.folder / "tokens") as terminal:
        for role in ("server", "agent"):
            terminal.run(f"serai cluster token -role {role} -key {survivor.data}/cluster.key -out {role}.token")

    def join(node, role):
        node.config["join_token_file"] = str(terminal.folder / f"{role}.token")
        node.wipe()
        node.start(wait=False)

    for server in (first, second):
        join(server, "server")
    eventually(survivor.voters, lambda names: len(names) == 3, seconds=60)
    for server in (first, second):
        has(server, "kept", "well-kept")
        assert value(server, "new") == "yes"
    join(cluster.agent(), "agent")
    has(cluster.agent(), "kept", "well-kept")
    # Any one of them may go.
    survivor.kill()
    eventually(lambda: first.put("/v1/kv/still", "here"))
    survivor.start(wait=False)
    has(survivor, "still", "here")


def bring_back_old_member(cluster, old_data, old):
    """With its old key nobody talks to it, and with the new token it does not start. Both times it says why."""
    member, second, third = cluster.servers
    member.wipe()
    shutil.copytree(old_data, member.data)
    token, logged = member.config.pop("join_token_file"), len(member.log.read_bytes())
    member.start(wait=False)
    eventually(lambda: member.log.read_bytes()[logged:], re.compile(b"another CA|another cluster|not signed by").search)
    stays(member.known_leader, lambda leader: not leader, seconds=5, pause=0.5)
    answer = member.ask("/v1/kv/kept")
    assert answer.status == 500 and "No cluster leader" in answer.text
    assert value(second, "kept") == "well-kept"
    assert third.put("/v1/kv/undisturbed", "yes") is True

    member.kill()
    member.config["join_token_file"] = token
    assert f"belongs to cluster {old}" in member.refusal_to_start()


def test_one_of_three_servers_becomes_a_new_cluster(cluster, folder):
    cluster.expect("refus", "another CA|another cluster|not signed by")
    first, second, survivor = cluster.servers
    assert first.put("/v1/kv/kept", "well-kept") is True
    eventually(lambda: any(b"well-kept" in path.read_bytes() for path in log_files(survivor.data)))
    # The third server misses two writes, so the other two know more.
    survivor.kill()
    assert first.put("/v1/kv/late", "after") is True
    assert second.put("/v1/kv/late", "again") is True
    cluster.agent().kill()
    code, text = recover("-data-dir", first.data, "-allow-data-loss")
    assert code and "needs no recovery" in text
    first.kill()
    code, text = recover("-data-dir", first.data, "-allow-data-loss")
    assert code and re.search("are a quorum|needs no recovery", text)
    second.kill()
    copies = [shutil.copytree(server.data, folder / server.name) for server in cluster.servers]
    try_what_could_lose_data(cluster, folder, *copies)

    old = cluster_of(copies[2])
    first.wipe()
    second.wipe()
    make_new_cluster(survivor, old)
    grow_back(cluster)
    bring_back_old_member(cluster, copies[0], old)


@pytest.fixture(params=[0o755, 0o700], ids=["the owner reaches it", "only root reaches it"])
def place(request):
    with tempfile.TemporaryDirectory(dir="/var/tmp") as name:
        os.chmod(name, request.param)
        yield pathlib.Path(name)


def test_root_leaves_the_files_to_their_owner_and_follows_no_link(folder, place):
    # The addresses of the file's cluster are in use.
    config = {"bind_addr": "127.0.0.31", "client_addr": "127.0.0.31", "retry_join": []}
    with Cluster(folder, OPEN, config) as cluster:
        server = cluster.servers[0]
        server.put("/v1/kv/kept", "well-kept")
        server.kill()
        data = shutil.copytree(server.data, place / "data")
        (data / "raft/lock").unlink()
        run("chown", "-R", f"{OWNER}:{OWNER}", data)

        def strangers():
            return [path for path in data.rglob("*") if (path.lstat().st_uid, path.lstat().st_gid) != (OWNER, OWNER)]

        victim = place / "victim"
        victim.write_text("untouched")
        for name in ("raft/lock", "raft/reserve.tmp", "raft/snapshots/writing.tmp"):
            (data / name).symlink_to(victim)
            code, text = recover("-data-dir", data, "-confirm")
            assert code and "is a link" in text
            (data / name).unlink()
        assert victim.read_text() == "untouched"

        for flags in ([], ["-confirm"], ["-confirm", "-new-cluster"]):
            code, text = recover("-data-dir", data, "-format=json", *flags)
            assert not code and json.loads(text)["Recovered"] == bool(flags), text
            assert not strangers()

        server.config["data_dir"] = str(data)
        del server.config["join_token_file"]
        server.start()
        has(server, "kept", "well-kept")
