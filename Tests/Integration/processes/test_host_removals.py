# takes: 70 s
"""An instance is removed for good through any node."""

import signal

import pytest
from harness import PRODUCTION, eventually, stays

SETTING = PRODUCTION.sized(servers=3, agents=2)


def remove(cluster, node, instance, token=None):
    return cluster.agent(2).ask("/v1/catalog/remove", "PUT", {"Node": node, "ServiceID": instance}, token=token)


def listed(cluster, node):
    return set(cluster.agent(2).get(f"/v1/catalog/node/{node}")["Services"])


def wait_until_failed(cluster, node):
    def status():
        rows = cluster.agent(2).get(f"/v1/health/node/{node.name}")
        return next(row["Status"] for row in rows if row["CheckID"] == "serfHealth")

    eventually(lambda: status() == "critical")


@pytest.mark.parametrize("role", ["agent", "server"])
def test_the_agent_forgets_the_instance_with_its_sidecar(cluster, role):
    cluster.expect("Permission denied")
    node = cluster.agent(1) if role == "agent" else cluster.servers[1]
    token, both = cluster.service_token("web"), {"Web/1", "Web/1-sidecar-proxy"}
    service = {"Name": "web", "ID": "Web/1", "Check": {"TTL": "1h"}, "Connect": {"SidecarService": {}}}
    for _ in range(2):
        node.put("/v1/agent/service/register", service, token=token)
        assert remove(cluster, node.name, "Web/1", cluster.service_token("other")).status == 403
        assert both <= listed(cluster, node.name)
        assert remove(cluster, node.name.upper(), "web/1", token).json() == {"Pending": False}
        assert not both & (listed(cluster, node.name) | set(node.get("/v1/agent/services")))
    assert remove(cluster, node.name, "Web/1", token).status == 404
    node.kill()
    node.start()
    assert not both & set(node.get("/v1/agent/services"))
    cluster.wait_until_healthy()


def test_an_instance_from_a_file_stays_and_the_file_is_named(cluster):
    node = cluster.agent(1)
    node.config["services"] = [{"name": "fixed", "token": cluster.service_token("fixed").secret}]
    node.reload()
    eventually(lambda: "fixed" in listed(cluster, node.name))
    for _ in range(2):
        response = remove(cluster, node.name, "fixed")
        assert response.status == 409 and str(node.write_config()) in response.text
        node.put("/v1/agent/service/register", {"Name": "fixed"})
    assert "fixed" in listed(cluster, node.name)
    assert remove(cluster, cluster.servers[0].name, "consul").status == 409


def test_a_direct_registration_is_removed_and_no_other_sense_is_taken(cluster):
    for node in ("outside", cluster.agent(1).name):
        row = {"Node": node, "Address": "192.0.2.1", "SkipNodeUpdate": True, "Service": {"Service": "direct"}}
        cluster.agent(2).put("/v1/catalog/register", row)
        for more in ({}, {"ServiceName": "direct"}, {"ServiceID": "direct", "CheckID": "c"}):
            assert cluster.agent(2).ask("/v1/catalog/remove", "PUT", {"Node": node} | more).status == 400
        assert remove(cluster, node, "direct").ok
        assert "direct" not in listed(cluster, node)


def test_a_row_in_the_catalog_gives_no_permission_over_another_service(cluster):
    node = cluster.agent(1)
    node.put("/v1/agent/service/register", {"Name": "db", "ID": "shared"})
    row = {"Node": node.name, "SkipNodeUpdate": True, "Service": {"Service": "web", "ID": "shared"}}
    cluster.expect("Permission denied")
    cluster.agent(2).put("/v1/catalog/register", row)
    # A full comparison may have corrected the row already.
    assert remove(cluster, node.name, "shared", cluster.service_token("web")).status in (403, 409)
    assert "shared" in node.get("/v1/agent/services")


def test_a_failed_agent_obeys_when_it_returns_but_keeps_a_later_registration(cluster):
    cluster.expect("registered again after its removal", "no server can be used")
    node, token = cluster.agent(1), cluster.service_token("gone", "again")
    for name in ("gone", "again"):
        node.put("/v1/agent/service/register", {"Name": name}, token=token)
    node.kill()
    wait_until_failed(cluster, node)
    for name in ("gone", "again"):
        assert remove(cluster, node.name, name, token).json() == {"Pending": True}
    assert not {"gone", "again"} & listed(cluster, node.name)
    backup = cluster.servers[0].ask("/v1/snapshot").body
    node.start(wait=False)
    eventually(lambda: node.ask("/v1/agent/service/register", "PUT", {"Name": "again"}, token=token).ok)
    eventually(lambda: "gone" not in node.get("/v1/agent/services") and "again" in listed(cluster, node.name))
    rows = [row for row in cluster.agent(2).get("/v1/operator/journal?service=gone") if row["Kind"] == "service"]
    assert sorted(row["Action"] for row in rows) == ["created", "deleted"]

    # The backup has both orders. After a restart, the agent no longer knows that its registration is newer.
    node.kill()
    node.start()
    cluster.servers[0].put("/v1/snapshot", backup)
    eventually(lambda: "again" in listed(cluster, node.name))
    stays(lambda: "again" in node.get("/v1/agent/services"), seconds=3)


def test_a_silent_agent_is_reported_and_gets_no_late_order(cluster):
    node = cluster.agent(1)
    cluster.wait_until_healthy()
    node.put("/v1/agent/service/register", {"Name": "quiet"})
    node.send(signal.SIGSTOP)
    try:
        assert remove(cluster, node.name, "quiet").status == 504
    finally:
        node.send(signal.SIGCONT)
    stays(lambda: node.ask("/v1/agent/service/quiet").status != 404, seconds=4)
