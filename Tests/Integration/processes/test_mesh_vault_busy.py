# takes: 5 s
"""Requests to a stand-in for Vault that is busy at first."""

import pytest
from harness import OPEN, Workload, free_port

SETTING = OPEN


@pytest.mark.parametrize("statuses", [[412, 429, 403], [500, 503, 403], [501], [502, 504, 503, 503]])
def test_passing_failures_are_repeated_three_times(cluster, statuses):
    port, left = free_port(), iter(statuses)
    config = {"Address": f"http://127.0.0.1:{port}", "RootPKIPath": "root", "Token": "made-up"}
    with Workload(port, lambda _: (next(left), '{"errors": ["no"]}')) as vault:
        wish = {"Provider": "vault", "Config": config}
        assert f"{statuses[-1]} no" in cluster.any_server().ask("/v1/connect/ca/configuration", "PUT", wish).text
        assert len(vault.requests) == len(statuses)
