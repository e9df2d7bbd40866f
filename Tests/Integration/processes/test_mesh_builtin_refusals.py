# takes: 40 s
"""The built-in proxy does not serve where an extension of Envoy would decide about access."""

import pytest
from harness import Mesh, eventually, stays

REFUSAL = "only Envoy can enforce"
SCRIPT = 'function envoy_on_request(call) call:respond({[":status"] = "403"}, "no") end'


@pytest.fixture
def mesh(cluster):
    with Mesh(cluster) as running:
        yield running


@pytest.fixture
def api(cluster, mesh):
    return mesh.service("api", cluster.agent(2))


@pytest.fixture
def web(cluster, mesh, api):
    mesh.use_http()
    mesh.allow("web", "api")
    instance = mesh.service("web", cluster.agent(1), upstreams=["api"])
    instance.reaches("api")
    return instance


def guarded(name, direction):
    lua = {"Name": "builtin/lua", "Required": True, "Arguments": {"Listener": direction, "Script": SCRIPT}}
    return {"Kind": "service-defaults", "Name": name, "EnvoyExtensions": [lua]}


def logs(instance, text, count=1):
    eventually(lambda: instance.proxy.process.output, lambda output: output.count(text) >= count, what=text)


def test_an_extension_stops_the_calls_in_its_direction(mesh, web, api):
    for instance, direction in ((api, "inbound"), (web, "outbound")):
        mesh.write(guarded(instance.name, direction))
        logs(instance, f"builtin/lua of service-defaults/{instance.name}")
        assert not web.call("api", timeout=5).ok
        mesh.healthy("api", 0 if direction == "inbound" else 1)
        mesh.delete("service-defaults", instance.name)
        web.reaches("api")

    mesh.write(guarded("api", "outbound") | {"MaxRequestHeadersKB": 96})
    logs(api, "MaxRequestHeadersKB of service-defaults/api has no effect")
    web.reaches("api")


def test_the_status_shows_the_proxy_while_it_runs(api):
    def status():
        return api.node.serai("connect", "status").stdout

    eventually(status, lambda text: "built-in" in text and "not connected" not in text)
    api.proxy.process.stop()
    eventually(status, lambda text: "not connected" in text)


def test_it_still_refuses_after_a_start_without_servers(cluster, mesh, web, api):
    mesh.write(guarded("api", "inbound"))
    eventually(lambda: web.call("api", timeout=5), lambda answer: not answer.ok)
    cluster.expect("could not leave the cluster")
    for server in cluster.servers:
        server.kill()
    api.node.stop()
    api.proxy.process.stop()
    before = api.proxy.process.output.count(REFUSAL)
    api.node.start(wait=False)
    eventually(lambda: api.node.ask("/").status, what="the agent listens")
    api.proxy.process.start()
    logs(api, REFUSAL, before + 1)
    stays(lambda: web.call("api", timeout=5), lambda answer: not answer.ok)
