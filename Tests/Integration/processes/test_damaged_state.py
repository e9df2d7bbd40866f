# takes: 40 s
"""Two pasts have the same indexes and terms. Only the hashes of the states tell them apart."""

import contextlib
import hashlib
import sqlite3
import struct

from harness import PRODUCTION, Cluster, eventually, run

OUTVOTED = "differs from that of a quorum"


def rewrite_log(server, old, new):
    """The checksums are right afterwards."""
    with contextlib.closing(sqlite3.connect(server.data / "raft/raft.db")) as log, log:
        first, *rest = log.execute("SELECT idx, term, kind, data, chain FROM log ORDER BY idx").fetchall()
        chain = first[-1]
        for index, term, kind, data, _ in rest:
            changed = data.replace(old, new)
            chain = hashlib.sha256(chain + struct.pack(">QQQ", index, term, kind) + changed).digest()[:16]
            log.execute("UPDATE log SET data = ?, chain = ? WHERE idx = ?", (changed, chain, index))


def test_a_leader_with_another_state_stops_and_the_majority_goes_on(folder):
    with Cluster(folder, PRODUCTION.sized(servers=3)) as cluster:
        cluster.expect(OUTVOTED)
        odd = cluster.leader()
        first, second = (server for server in cluster.servers if server is not odd)
        promise = (odd.data / "raft/promise").read_bytes()
        odd.put("/v1/kv/past", 11111111)
        assert first.get("/v1/kv/past?raw") == 11111111
        first.kill()
        odd.put("/v1/kv/longer")
        odd.kill()
        second.kill()
        rewrite_log(odd, b"11111111", b"22222222")
        (odd.data / "raft/promise").write_bytes(promise)
        odd.start(wait=False)
        first.start()
        assert cluster.leader() is odd
        second.start(wait=False)

        eventually(lambda: odd.logged(OUTVOTED) and not odd.is_running)
        assert eventually(lambda: second.get("/v1/kv/past?raw&consistent")) == 11111111
        run("sh", "-c", "mv -T" + odd.logged("mv -T")[-1].split("mv -T")[1])
        odd.start()
        assert eventually(lambda: odd.get("/v1/kv/past?raw&consistent")) == 11111111

        # A hash that a quorum has goes into the log.
        for number in range(1024):
            first.put(f"/v1/kv/filler/{number}")
        eventually(lambda: "stateHash" in first.serai("debug", "log", "-from", 1024).stdout)
        assert all(server.is_running for server in cluster.servers)
