# takes: 40 s
"""Requests with harmless extra fields or parameters do what was meant."""

import pytest
from harness import PRODUCTION, eventually

SETTING = PRODUCTION.sized(servers=1, agents=1)
NODE = {"Node": "outside", "Address": "192.0.2.1"}


@pytest.mark.parametrize("field", ["ExpectedStatus", "expected_body"])
def test_an_unusable_expectation_is_refused_by_name(cluster, field):
    agent = cluster.agent()
    for value in (200, "200", "x" * 300, True, {"a": 1}):
        check = {"Name": "up", "TTL": "1h", field: value}
        for kind, body in (("check", check), ("service", {"Name": "web", "Checks": [check]})):
            answer = agent.ask(f"/v1/agent/{kind}/register", "PUT", body)
            assert answer.status == 400 and "expected" in answer.text.lower(), answer
    assert not agent.get("/v1/agent/checks")
    # A client that writes all fields of its struct sends an empty one.
    for empty in ("", None):
        agent.put("/v1/agent/check/register", {"Name": "up", "TTL": "1h", field: empty})
    agent.put("/v1/agent/check/deregister/up")


def test_fields_that_drop_no_check_are_accepted(cluster):
    agent, check = cluster.agent(), {"TTL": "1h"}
    for extra in (
        {"LastCheck": {"Time": 1}},
        {"HealthCheck": {"HTTP": "", "Interval": "0s"}},
        {"Check": check, "HealthCheck": check},
        {"TTL": "0s"},
    ):
        agent.put("/v1/agent/service/register", {"Name": "harmless"} | extra)
    eventually(lambda: agent.logged("LastCheck has no effect"))
    agent.put("/v1/catalog/register", NODE | {"Service": {"Service": "db", "Check": {"Name": ""}}})
    agent.put("/v1/agent/check/register", check | {"Name": "disk", "Status": "passing"})
    agent.put("/v1/session/create", {"NodeChecks": ["disk"], "node_checks": ["disk"]})


def test_a_removal_that_means_the_whole_node_works_and_can_be_repeated(cluster):
    agent, whole = cluster.agent(), NODE | {"Service": {"Service": "db"}, "Check": {"Name": "up"}}
    for extra in ({"ID": "outside"}, {"RemoveServices": True}, {"ServicePort": 0}, whole):
        agent.put("/v1/catalog/register", whole)
        for _ in range(2):
            agent.put("/v1/catalog/deregister", {"Node": "outside"} | extra)
        assert agent.get("/v1/catalog/node/outside") is None
    for name in ("db", "other"):
        agent.put("/v1/catalog/register", NODE | {"Service": {"Service": name}})
    assert agent.ask("/v1/catalog/deregister", "PUT", whole).status == 400


def test_deleting_all_keys_counts_them_on_standard_error(cluster):
    for key in ("a", "b/c", "b/d"):
        cluster.agent().put(f"/v1/kv/{key}")
    done = cluster.agent().serai("kv", "delete", "-recurse", "")
    assert done.stdout == "Success! Deleted keys with prefix: \n" and done.stderr.endswith("deleted: 3\n")


def test_merged_lists_outlast_the_servers(cluster):
    agent, server = cluster.agent(), cluster.servers[0]
    proxy = {"Kind": "connect-proxy", "Name": "side", "Port": 21000, "Proxy": {"DestinationServiceName": "shop"}}
    for service in ({"Name": "shop"}, proxy):
        agent.put("/v1/agent/service/register", service)
    paths = [
        f"/v1/{area}/service/{name}?merge-central-config&{mode}"
        for area in ("health", "catalog")
        for name in ("shop", "side")
        for mode in ("cached", "stale")
    ]
    eventually(lambda: all(agent.get(path) for path in paths))
    server.kill()
    for path in paths:
        eventually(lambda path=path: len(agent.get(path)) == 1)
    eventually(lambda: agent.logged("merge-central-config has no effect"))
    cluster.start()
