# takes: 10 s
"""`serai leave` on a client agent says what has happened."""

from harness import PRODUCTION, Cluster, eventually


def test_an_agent_without_servers_says_that_it_has_not_left(folder):
    with Cluster(folder, PRODUCTION.sized(1, 2)) as cluster:
        cluster.expect("could not leave the cluster")
        (server,), (first, second) = cluster.servers, cluster.agents
        assert first.serai("leave").stdout == "Graceful leave complete\n"
        assert not server.get(f"/v1/catalog/node/{first}")
        # The agent must know the token.
        second.get("/v1/agent/self")
        server.kill()
        done = second.serai("leave", check=False)
        assert done.returncode == 1 and f"serai force-leave -prune {second}" in done.stderr, done
        eventually(lambda: not second.is_running)
