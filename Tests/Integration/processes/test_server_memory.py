# takes: 10 s
"""A server's memory does not grow with what it has once sent to its agents."""

import os
import pathlib
import re

from harness import PRODUCTION, eventually

SETTING = PRODUCTION.sized(servers=1, agents=6)


def megabytes(node):
    return int(re.search(r"RssAnon:\s+(\d+)", pathlib.Path(f"/proc/{node.pid}/status").read_text())[1]) // 1024


def test_a_large_answer_leaves_nothing_in_the_connection(cluster):
    server = cluster.any_server()
    for number in range(16):
        server.put(f"/v1/kv/app/{number}", os.urandom(500_000))
    token = cluster.token('key_prefix "app/" { policy = "read" }')
    before = megabytes(server)
    for agent in cluster.agents:
        assert len(agent.get("/v1/kv/app/?recurse", token=token)) == 16
    # Each answer has 10 MB. The allocator returns free pages within 10 s.
    eventually(lambda: megabytes(server) - before < 10, seconds=40)
