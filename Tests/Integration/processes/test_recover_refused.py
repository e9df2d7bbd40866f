# takes: 50 s
"""`raft recover` where servers were shut out, have missed a new key, or have join tokens that no longer work."""

from harness import PRODUCTION, SERAI, Cluster, eventually, run, stays
from newcomers import REFUSALS, offline_token

SETTING = PRODUCTION.sized(servers=3, agents=0)
OUTDATED = "this server is from before"


def raft(verb, server, *flags, check=True):
    return run(SERAI, "operator", "raft", verb, "-data-dir", server.data, *flags, check=check)


def is_not_recovered_running_or_stopped(server, others):
    # A connection that is open ends some seconds later. Without a flag, the command changes nothing.
    eventually(
        lambda: raft("recover", server, check=False).stderr,
        lambda text: all(f"{other.name} at " in text for other in others),
    )
    for _ in range(2):
        done = raft("recover", server, "-allow-data-loss", check=False)
        assert done.returncode == 1 and "run and refuse this one" in done.stderr, done
        assert all(other.name in done.stderr for other in others)
        server.kill()
    assert not (server.data / "generation").exists()


def test_a_server_that_was_shut_out_does_not_stop_the_others(folder):
    with Cluster(folder, SETTING) as cluster:
        cluster.expect(*REFUSALS, "refus", "names an unusable recovery")
        leader = cluster.leader()
        other, outcast = (server for server in cluster.servers if server is not leader)
        leader.serai("cluster", "shut-out", outcast.name)
        eventually(lambda: outcast.logged("was shut out of the cluster"))
        is_not_recovered_running_or_stopped(outcast, [leader, other])

        raft("recover", outcast, "-allow-data-loss", "-force")
        outcast.start(wait=False)
        eventually(lambda: all(server.logged("names an unusable recovery") for server in (leader, other)))
        stays(lambda: not leader.logged(OUTDATED) and not other.logged(OUTDATED))
        assert other.put("/v1/kv/still", 1) is True
        assert not any((server.data / "generation").exists() for server in (leader, other))


def test_a_server_that_missed_a_new_key_does_not_take_the_others_for_lost(folder):
    with Cluster(folder, SETTING) as cluster:
        told = "the cluster's key was replaced without this node"
        cluster.expect(told)
        *others, late = cluster.servers
        late.kill()
        cluster.leader().serai("cluster", "rotate-key", "-force")
        late.start(wait=False)
        eventually(lambda: late.logged(told))
        eventually(lambda: late.logged("serves nothing"))
        for verb in ("recover", "rejoin"):
            assert told in raft(verb, late, check=False).stderr
        late.kill()
        is_not_recovered_running_or_stopped(late, others)


def test_servers_join_again_although_their_first_tokens_are_spent(folder):
    cluster = Cluster(folder, SETTING)
    for server in cluster.servers:
        server.config["join_token_file"] = str(offline_token(cluster, "-role=server", "-once"))
    with cluster:
        cluster.expect("from before the recovery", "refus")
        survivor, running, stopped = cluster.servers
        eventually(lambda: not any((server.data / "join-terms.json").exists() for server in cluster.servers))
        survivor.put("/v1/kv/kept", 1)
        for server in cluster.servers:
            eventually(lambda server=server: server.get("/v1/kv/kept?raw&stale") == 1)
        for server in cluster.servers:
            server.kill()
        raft("recover", survivor, "-allow-data-loss")
        survivor.start()
        raft("rejoin", stopped)
        running.start(wait=False)
        eventually(lambda: running.logged(OUTDATED))
        raft("rejoin", running)
        stopped.start(wait=False)
        eventually(survivor.voters, lambda names: len(names) == 3, seconds=60)
        eventually(lambda: running.get("/v1/kv/kept?raw") == 1)


def test_a_removed_server_whose_peers_are_gone_asks_at_retry_join(folder):
    with Cluster(folder, PRODUCTION.sized(servers=3)) as cluster:
        cluster.expect("refus", "removed")
        removed, *peers = cluster.servers
        removed.kill()
        path = f"/v1/operator/raft/peer?address={removed.host}:{removed.port('server')}"
        eventually(lambda: peers[0].ask(path, "DELETE").ok)
        new = cluster.add("server")
        new.start()
        eventually(lambda: len(new.voters()) == 3)
        for peer in peers:
            eventually(lambda peer=peer: peer.serai("leave"))
            eventually(lambda peer=peer: not peer.is_running)
        removed.config["retry_join"] = [f"{new.host}:{new.port('server')}"]
        removed.start(wait=False)
        eventually(lambda: removed.ask("/v1/status/leader").ok)
        done = run(SERAI, "operator", "raft", "recover", "-data-dir", removed.data, "-allow-data-loss", check=False)
        assert done.returncode == 1 and "was removed from the cluster" in done.stderr, done
