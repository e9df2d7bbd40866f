# takes: 60 s
"""`serai leave` on a server says what has happened, and a server that has left can come back."""

from harness import PRODUCTION, Cluster, Setting, eventually

SETTING = PRODUCTION.sized(servers=3)


def test_a_server_that_is_killed_after_its_removal_joins_again(cluster):
    cluster.expect("was removed from the cluster")
    leader = cluster.leader()
    server = next(one for one in cluster.servers if one is not leader)
    assert server.serai("leave").stdout == "Graceful leave complete\n"
    assert server.name not in leader.voters()
    eventually(lambda: not server.is_running)
    # This undoes the last step of its stop.
    (aside,) = server.data.glob("raft.left-*")
    aside.rename(server.data / "raft")
    server.start(wait=False)
    eventually(leader.voters, lambda names: len(names) == 3, seconds=60)
    assert server.logged("had left the cluster before this start")


def test_such_a_server_also_joins_after_the_others_have_moved(folder):
    with Cluster(folder, Setting(servers=2, agents=0, tls=False, subnet="127.0.1")) as cluster:
        cluster.expect("was removed from the cluster")
        other = cluster.leader()
        (server,) = (one for one in cluster.servers if one is not other)
        server.serai("leave")
        eventually(lambda: not server.is_running)
        (aside,) = server.data.glob("raft.left-*")
        aside.rename(server.data / "raft")
        other.stop()
        other.config |= {"bind_addr": "127.0.1.21", "client_addr": "127.0.1.21"}
        other.start()
        server.config["retry_join"] = [other.host]
        server.start(wait=False)
        eventually(other.voters, lambda names: len(names) == 2, seconds=60)


def test_a_server_that_is_killed_before_its_removal_stays(cluster):
    cluster.wait_until_healthy()
    server = cluster.servers[0]
    server.kill()
    before = set(server.data.glob("raft.left-*"))
    (server.data / "raft/leaving").touch()
    server.start()
    eventually(lambda: not (server.data / "raft/leaving").exists())
    assert set(server.data.glob("raft.left-*")) == before


def test_no_command_removes_a_server_that_the_quorum_needs(cluster):
    cluster.wait_until_healthy()
    leader = cluster.leader()
    living, dead = (one for one in cluster.servers if one is not leader)
    ids = {row["Node"]: row["ID"] for row in leader.get("/v1/operator/raft/configuration")["Servers"]}
    dead.kill()
    remove = ["operator", "raft", "remove-peer", "-id", ids[living.name]]
    for server, words in [(living, ["leave"]), (leader, ["leave"]), (living, remove), (leader, remove)]:
        done = server.serai(*words, check=False)
        assert done.returncode == 1 and f"no quorum without {dead}" in done.stderr, done
        assert living.put("/v1/kv/after", 1) and len(leader.voters()) == 3
    dead.start()


def test_a_server_without_a_majority_does_not_leave(cluster):
    cluster.wait_until_healthy()
    server, *others = cluster.servers
    for other in others:
        other.kill()
    done = server.serai("leave", check=False)
    assert done.returncode == 1 and not done.stdout and "can't leave" in done.stderr
    assert server.ask("/v1/catalog/nodes?stale").ok
