# takes: 45 s
"""Services register at a client agent, and all nodes find them over HTTP and DNS while they are healthy."""

import pytest
from harness import Workload, eventually, free_port, stays
from harness.names import NO_SUCH_NAME


def passing(node, service, token):
    return len(node.get(f"/v1/health/service/{service}?passing", token=token))


def critical_nodes(node):
    return {check["Node"] for check in node.get("/v1/health/state/critical")}


@pytest.fixture
def web(cluster):
    """An HTTP server with a check, which all nodes have found."""
    agent, token = cluster.agent(), cluster.service_token("web")
    with Workload(free_port(), lambda _: "hello") as workload:
        check = {"HTTP": f"http://127.0.0.1:{workload.port}/", "Interval": "1s", "Timeout": "5s"}
        service = {"Name": "web", "Port": workload.port, "Address": "127.0.0.1", "Check": check}
        agent.put("/v1/agent/service/register", service, token=token)
        for node in cluster.nodes:
            eventually(lambda node=node: passing(node, "web", token) and node.resolve("web.service.consul").count)
        yield workload
        agent.put("/v1/agent/service/deregister/web", token=token)


@pytest.mark.also_open
def test_every_node_finds_a_service_until_it_stops(cluster, web):
    for node in cluster.nodes:
        assert f" {web.port} " in node.dig("web.service.consul", "SRV")[0]
        assert f" {web.port} " in node.dig("_web._tcp.service.consul", "SRV")[0]
        assert node.dig("+tcp", "web.service.consul") == ["127.0.0.1"]
        assert node.dig(f"{cluster.agent()}.node.consul") == [cluster.agent().host]
        assert node.resolve("nobody.service.consul").code == NO_SUCH_NAME
    web.stop()
    for node in cluster.nodes:
        eventually(lambda node=node: passing(node, "web", cluster.service_token("web")) == 0)
        eventually(lambda node=node: node.resolve("web.service.consul").code == NO_SUCH_NAME)


def test_the_loss_of_the_leader_makes_no_other_node_critical(cluster, web):
    leader, token = cluster.leader(), cluster.service_token("web")
    leader.kill()
    left = [node for node in cluster.nodes if node is not leader]
    eventually(lambda: critical_nodes(left[0]), lambda names: leader.name in names)
    stays(lambda: critical_nodes(left[0]), lambda names: names == {leader.name}, seconds=4)
    for node in left:
        assert critical_nodes(node) == {leader.name}
        assert passing(node, "web", token) == 1
    leader.start()
    eventually(lambda: critical_nodes(leader), lambda names: not names)
    assert all(passing(node, "web", token) == 1 for node in cluster.nodes)
