# takes: 40 s
"""Two pasts have the same indexes and terms. Only the hashes of the states tell them apart."""

import shutil

from harness import PRODUCTION, Cluster, eventually, run

OUTVOTED = "differs from that of the majority"


def go_back(server, image):
    server.wipe()
    shutil.copytree(image / server.name, server.data, dirs_exist_ok=True)


def save(cluster, image):
    for server in cluster.servers:
        server.kill()
    for server in cluster.servers:
        shutil.copytree(server.data, image / server.name)


def test_a_leader_with_another_state_stops_and_the_majority_goes_on(folder):
    with Cluster(folder, PRODUCTION.sized(servers=3)) as cluster:
        cluster.expect(OUTVOTED)
        save(cluster, folder / "start")
        # An election may take two terms, so pasts are made until two have the same one. Each is longer than the last.
        pasts = {}
        for past in range(1, 6):
            for server in cluster.servers:
                go_back(server, folder / "start")
            cluster.start()
            cluster.leader().put("/v1/kv/past", past)
            for number in range(30 * past):
                cluster.leader().put(f"/v1/kv/filler/{number}")
            assert [server.get("/v1/kv/past?raw") for server in cluster.servers] == [past] * 3
            shorter = pasts.setdefault(cluster.leader().get("/v1/agent/self")["Stats"]["raft"]["term"], past)
            save(cluster, folder / str(past))
            if shorter != past:
                break
        odd, first, second = cluster.servers
        for server in (first, second):
            go_back(server, folder / str(shorter))
        odd.start(wait=False)
        first.start()
        assert cluster.leader() is odd
        second.start(wait=False)

        eventually(lambda: odd.logged(OUTVOTED) and not odd.is_running)
        assert eventually(lambda: second.get("/v1/kv/past?raw&consistent")) == shorter
        run("sh", "-c", "mv -T" + odd.logged("mv -T")[-1].split("mv -T")[1])
        odd.start()
        assert eventually(lambda: odd.get("/v1/kv/past?raw&consistent")) == shorter

        # A hash that a quorum has goes into the log.
        for number in range(1024):
            first.put(f"/v1/kv/filler/{number}")
        eventually(lambda: "stateHash" in first.serai("debug", "log", "-from", 1024).stdout)
        assert all(server.is_running for server in cluster.servers)
