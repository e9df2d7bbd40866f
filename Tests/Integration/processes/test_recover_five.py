# takes: 30 s
"""Three of five servers are lost. One command on one of the other two brings both back."""

import signal

from harness import PRODUCTION, SERAI, Cluster, eventually, run
from newcomers import offline_token


def test_the_second_survivor_of_five_joins_by_itself(folder):
    cluster = Cluster(folder, PRODUCTION.sized(servers=5))
    # The second survivor must not show its spent token again.
    for server in cluster.servers:
        server.config["join_token_file"] = str(offline_token(cluster, "-role=server", "-once"))
    with cluster:
        cluster.expect("from before the recovery", "refus")
        leader = cluster.leader()
        other, *lost = (server for server in cluster.servers if server is not leader)
        leader.put("/v1/kv/side", 0)
        eventually(lambda: other.get("/v1/kv/side?raw") == 0)
        # These don't even refuse connections.
        for server in lost:
            server.send(signal.SIGSTOP)
        flags = ["-data-dir", leader.data, "-allow-data-loss", "-force"]
        text = run(SERAI, "operator", "raft", "recover", *flags).stdout
        assert f"join again by themselves: {other}" in text
        eventually(leader.voters, lambda names: names == sorted([leader.name, other.name]), seconds=60)
        eventually(lambda: other.get("/v1/kv/side?raw") == 0)
        assert len(list(other.data.glob("raft.left-*"))) == 1
        for server in lost:
            server.send(signal.SIGCONT)
        eventually(lambda: all(server.logged("this server is from before") for server in lost))
        assert other.put("/v1/kv/side", 1) is True

        def outdated():
            findings = leader.get("/v1/operator/doctor")["Findings"]
            return [sorted(finding["Subjects"]) for finding in findings if finding["Code"] == "server-outdated"]

        eventually(outdated, lambda found: found == [sorted(server.name for server in lost)])
