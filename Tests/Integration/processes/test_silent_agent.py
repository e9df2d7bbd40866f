# takes: 75 s
"""An agent that is silent for `reconnect_timeout` leaves the catalog. A pause of the server does not count."""

import dataclasses
import signal
import time

from harness import PRODUCTION, Cluster, eventually

#: In seconds. Longer than `reconnect_timeout`, and than twice the TTL of the session.
PAUSE = 22


def test_a_silent_agent_is_removed_with_its_services_and_brings_them_back(folder):
    # With more servers, another one would lead during the pause.
    with Cluster(folder, dataclasses.replace(PRODUCTION, servers=1), {"reconnect_timeout": "20s"}) as cluster:
        server, silent = cluster.servers[0], cluster.agent(2)
        everybody = {"agent-1", "agent-2", "by-hand", "server-1"}

        def nodes():
            return {row["Node"] for row in server.get("/v1/catalog/nodes")}

        def instances():
            return [row["Node"]["Node"] for row in server.get("/v1/health/service/web")]

        server.put("/v1/catalog/register", {"Node": "by-hand", "Address": "10.0.0.1"})
        silent.put("/v1/agent/service/register", {"Name": "web", "Port": 80}, token=cluster.service_token("web"))
        assert (nodes(), instances()) == (everybody, ["agent-2"])
        # Without this check, the node would count as registered by hand, and would stay.
        assert "serfHealth" in [check["CheckID"] for check in server.get("/v1/health/node/agent-2")]

        holder = cluster.token('session "server-1" { policy = "write" }')
        begun = time.monotonic()
        session = server.put("/v1/session/create", {"TTL": "10s"}, token=holder)["ID"]
        server.send(signal.SIGSTOP)
        silent.kill()
        time.sleep(PAUSE)
        server.send(signal.SIGCONT)
        # A server that counted its pause would end both as soon as it writes again.
        eventually(lambda: server.put("/v1/kv/awake", "yes"))
        time.sleep(2)
        renewal, found = server.ask(f"/v1/session/renew/{session}", "PUT", token=holder), nodes()
        # On a busy machine, the time that does count may be over, too.
        counted = time.monotonic() - begun - PAUSE
        assert (renewal.ok and renewal.json()[0]["ID"] == session) or counted >= 10
        assert found == everybody or counted >= 20

        # The agent is critical after 10 s, and removed after 20 s more.
        eventually(nodes, lambda found: found == everybody - {"agent-2"}, seconds=60)
        assert instances() == []
        silent.start()
        eventually(instances, lambda found: found == ["agent-2"])
        assert nodes() == everybody
