# takes: 130 s
"""10,000 logins in a minute without a logout. After the tokens have expired, all their data must be gone.

LOGINS=N makes fewer, for slow builds.
"""

import concurrent.futures
import os
import time

from harness import Connection, Setting, eventually
from workloads import Signer

SETTING = Setting("plain", servers=1, agents=0, tls=False)
LOGINS = int(os.environ.get("LOGINS", "10000"))
CLIENTS = 16
#: In seconds: the shortest life of a token, and the time until the leader looks for expired ones.
LIFE, ROUND = 60, 30


def test_expired_tokens_leave_nothing_behind(cluster, folder):
    def log_in(jwt):
        with Connection(server.url, timeout=60) as connection:
            for _ in range(LOGINS // CLIENTS):
                answer = connection.ask("/v1/acl/login", "POST", {"AuthMethod": "ci", "BearerToken": jwt})
                assert answer.ok, answer

    def tokens():
        return server.get("/v1/acl/auth-methods")[0]["TokenCount"]

    def size_of_backup():
        answer = server.ask("/v1/snapshot", timeout=60)
        assert answer.ok
        return len(answer.body)

    server, signer = cluster.servers[0], Signer(folder)
    config = {"JWTValidationPubKeys": [signer.pem], "BoundAudiences": ["consul.io"]}
    server.put("/v1/acl/auth-method", {"Name": "ci", "Type": "jwt", "MaxTokenTTL": f"{LIFE}s", "Config": config})
    server.put("/v1/acl/binding-rule", {"AuthMethod": "ci", "BindType": "service", "BindName": "web"})
    before = size_of_backup()

    with concurrent.futures.ThreadPoolExecutor(CLIENTS) as pool:
        list(pool.map(log_in, [signer.workload() for _ in range(CLIENTS)]))
    deadline = time.monotonic() + LIFE + 2 * ROUND
    count = tokens()
    assert count > 0 and size_of_backup() - before > count * 50

    eventually(tokens, lambda count: count == 0, seconds=deadline - time.monotonic(), pause=5)
    eventually(size_of_backup, lambda size: size - before <= 4096, seconds=deadline - time.monotonic(), pause=5)
