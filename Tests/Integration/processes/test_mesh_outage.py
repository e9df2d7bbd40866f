# takes: 90 s
# needs: envoy, envoy 1.36.4
"""Calls go on while an agent, the leader or every server is gone. Afterwards intentions bind as before.

The two Envoys have different versions. Environment: OUTAGE is how many seconds all servers are gone (10).
"""

import os
import time

import pytest
from harness import Load, eventually, find_envoy, free_port

OLDER = "1.36.4"
OUTAGE = int(os.environ.get("OUTAGE", "10"))
INTENTION = "/v1/connect/intentions/exact?source=web&destination=api"


@pytest.fixture
def api(cluster, mesh):
    mesh.use_http()
    return mesh.service("api", cluster.agent(2), envoy=find_envoy(OLDER))


@pytest.fixture
def web(cluster, mesh, api):
    instance = mesh.service("web", cluster.agent(1), upstreams=["api"])
    mesh.allow("web", "api")
    instance.reaches("api")
    versions = {one.envoy.stream()["Envoy"] for one in (instance, api)}
    assert len(versions) == 2 and any(OLDER in one for one in versions)
    return instance


def wait_for_servers(node):
    eventually(lambda: node.ask("/v1/kv/?keys"), lambda answer: answer.status in (200, 404), what="servers answer")


def wait_until_saved(mesh, agents):
    """Agents save the configuration of their proxies some time after a change. One save may be under way already."""
    files = [agent.data / "proxies/mesh-certificates" for agent in agents]
    for other in ("first", "second"):
        since = time.time()
        mesh.allow(other, "api")
        eventually(lambda since=since: all(file.exists() and file.stat().st_mtime > since for file in files))


def check_that_intentions_bind(mesh, web):
    web.node.delete(INTENTION)
    eventually(lambda: web.call("api"), lambda answer: answer.status == 403)
    mesh.allow("web", "api")
    web.reaches("api")


def test_no_call_fails_while_an_agent_is_gone(web, api):
    with Load(lambda: web.call("api"), "without the agent of web"):
        web.node.kill()
        time.sleep(10)
        web.node.start()
        web.envoy.wait()
    # This one must be back within seconds. After that, the servers tell all callers that its services have failed.
    with Load(lambda: web.call("api"), "while the agent of api restarts"):
        api.node.kill()
        api.node.start()
        api.envoy.wait()


def test_no_call_fails_when_the_leader_dies(cluster, mesh, web):
    with Load(lambda: web.call("api")):
        cluster.leader().kill()
        wait_for_servers(web.node)
    check_that_intentions_bind(mesh, web)


def test_agents_that_start_without_any_server_configure_proxies_from_their_disks(cluster, mesh, web, api):
    wait_until_saved(mesh, cluster.agents)
    with Load(lambda: web.call("api")):
        for node in cluster.nodes:
            node.kill()
        for agent in cluster.agents:
            agent.start(wait=False)
        # The agents don't know the operator's token now.
        web.envoy.wait(web.token)
        api.envoy.wait(api.token)
        time.sleep(OUTAGE)
    web.envoy.process.stop()
    mesh.sidecar(web)
    web.reaches("api")

    cluster.start()
    wait_for_servers(web.node)
    check_that_intentions_bind(mesh, web)


def test_a_terminating_gateway_keeps_the_rights_of_its_registration_after_a_start_without_servers(cluster, mesh):
    """Nomad registers a gateway with its own token. Envoy's token has only the gateway's name."""
    node, own = cluster.agent(2), cluster.service_token("exit")
    destination = {"Addresses": ["127.0.0.1"], "Port": free_port()}
    mesh.write({"Kind": "service-defaults", "Name": "bank", "Destination": destination})
    mesh.write({"Kind": "terminating-gateway", "Name": "exit", "Services": [{"Name": "bank"}]})
    definition = {"Kind": "terminating-gateway", "Name": "exit", "Port": free_port()}
    node.put("/v1/agent/service/register", definition, token=cluster.service_token("exit", "bank"))

    def start_gateway():
        gateway = mesh.start_envoy(node, "exit", own, ["-gateway=terminating", "-proxy-id=exit"])
        gateway.wait(own)
        assert "bank-connect-leaf" in gateway.config()
        return gateway

    first = start_gateway()
    wait_until_saved(mesh, [node])
    for one in [*cluster.servers, node]:
        one.kill()
    node.start(wait=False)
    first.wait(own)
    first.process.stop()
    start_gateway()

    cluster.start()
    for agent in cluster.agents:
        wait_for_servers(agent)
