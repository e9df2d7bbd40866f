# takes: 50 s
"""Outputs of checks that change without a change of status reach every server, but not the log.

test_timed_cluster.py measures how soon.
"""

import time

import pytest
from harness import eventually


@pytest.fixture(scope="module")
def node_config():
    """Each node runs a program that prints another time each second. Coordinates would be written to the log."""
    clock = {"id": "clock", "name": "clock", "args": ["/bin/date", "+%s"], "interval": "1s"}
    return {"disable_coordinates": True, "enable_local_script_checks": True, "check": clock}


@pytest.fixture(scope="module")
def report(cluster):
    """Sets the status and the output of a TTL check, and waits until all servers show them."""
    agent = cluster.agent()
    token = cluster.token(f'node "{agent}" {{ policy = "write" }}')
    agent.put("/v1/agent/check/register", {"Name": "beat", "TTL": "1h"}, token=token)

    def report(status, text):
        agent.put("/v1/agent/check/update/beat", {"Status": status, "Output": text}, token=token)
        for server in cluster.servers:
            eventually(lambda server=server: output(server, agent, "beat"), lambda found: found == text)

    return report


def output(server, node, check):
    return next((one["Output"].strip() for one in server.get(f"/v1/health/node/{node}") if one["CheckID"] == check), "")


def last_index(cluster):
    return max(one["LastIndex"] for one in cluster.any_server().get("/v1/operator/raft/configuration")["Servers"])


def elections(cluster):
    return sum(len(server.logged("became the leader")) for server in cluster.servers)


def test_new_outputs_are_shown_and_only_a_new_status_is_logged(cluster, report):
    def index_at_rest():
        before = last_index(cluster)
        time.sleep(6)
        return before if last_index(cluster) == before else None

    def change_outputs():
        for number in range(3):
            now = int(time.time())
            report("passing", f"two-{number}")
            for server in cluster.servers:
                for node in cluster.nodes:
                    eventually(
                        lambda server=server, node=node: output(server, node, "clock"),
                        lambda said, now=now: said and int(said) >= now,
                    )
            time.sleep(2)

    report("passing", "one")
    # A new leader writes to the log, so an election spoils an attempt.
    for _ in range(3):
        elected = elections(cluster)
        before = eventually(index_at_rest, what="the log comes to rest", seconds=60)
        change_outputs()
        after = last_index(cluster)
        if elections(cluster) == elected:
            break
    assert after == before
    report("warning", "three")
    assert last_index(cluster) > before


def test_a_restarted_server_learns_the_outputs_again(cluster, report):
    report("critical", "in the log")
    report("critical", "beside the log")
    for server in cluster.servers:
        server.kill()
        server.start()
        eventually(lambda server=server: output(server, cluster.agent(), "beat"), lambda it: it == "beside the log")
