# takes: 10 s
"""Who may register a script check from another machine."""

import pytest
from harness import OPEN, PRODUCTION, Cluster, run

#: Sources that are neither loopback nor the agent's own address, so it takes them for other machines.
NAMED, OTHER = "192.0.2.8", "192.0.2.9"
SCRIPT = {"Name": "job", "Args": ["true"], "Interval": "1h"}
WAYS = [
    ("check", SCRIPT),
    ("service", {"Name": "job", "Check": SCRIPT}),
    ("service", {"Name": "job", "Port": 80, "Connect": {"SidecarService": {"Checks": [SCRIPT]}}}),
]


@pytest.fixture(scope="module", autouse=True)
def _addresses():
    for address in (NAMED, OTHER):
        run("ip", "address", "add", f"{address}/32", "dev", "lo")


def statuses(node, **options):
    return {node.ask(f"/v1/agent/{kind}/register", "PUT", body, **options).status for kind, body in WAYS}


def test_without_default_deny_only_this_machine_may(folder):
    with Cluster(folder, OPEN, {"enable_script_checks": True}) as cluster:
        node = cluster.agent()
        assert statuses(node, source=OTHER) == {403}
        assert statuses(node, headers={"X-Forwarded-For": OTHER}) == {403}
        assert node.get("/v1/agent/checks") == {}
        assert node.ask("/v1/agent/check/register", "PUT", {"Name": "alive", "TTL": "1h"}, source=OTHER).ok
        assert statuses(node) == {200}


def test_an_address_that_may_write_may(folder):
    writers = {"allow_write_http_from": ["127.0.0.0/8", f"{NAMED}/32"]}
    with Cluster(folder, OPEN, {"enable_script_checks": True, "http_config": writers}) as cluster:
        assert [statuses(cluster.agent(), source=source) for source in (NAMED, OTHER)] == [{200}, {403}]


def test_with_default_deny_a_token_may(folder):
    with Cluster(folder, PRODUCTION.sized(servers=1, agents=1), {"enable_script_checks": True}) as cluster:
        kind, body = WAYS[1]
        token = cluster.service_token("job")
        assert cluster.agent().ask(f"/v1/agent/{kind}/register", "PUT", body, token=token, source=OTHER).ok
