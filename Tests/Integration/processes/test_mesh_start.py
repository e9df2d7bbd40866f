# takes: 40 s
# needs: envoy
"""Envoy opens its listeners, whatever changes while it starts."""

import signal

import pytest
from harness import PRODUCTION, eventually

SETTING = PRODUCTION.sized(servers=1, agents=1)


@pytest.mark.parametrize("was_healthy", [False, True])
def test_a_sidecar_starts_while_the_gateway_of_its_failover_targets_changes(cluster, mesh, was_healthy):
    """With a healthy gateway, these clusters carry their endpoints. Without one, Envoy discovers them."""
    agent, server = cluster.agent(), cluster.any_server()
    upstreams = [f"db{number}" for number in range(3)]
    names = [name + ending for name in upstreams for ending in ("", "-spare")]
    mesh.use_http()
    for name in names:
        mesh.allow("web", name)
        service = {"Service": name, "Port": mesh.workload(lambda _, name=name: name).port}
        server.put("/v1/catalog/register", {"Node": "beyond", "Address": "127.0.0.1", "Service": service})
    for name in upstreams:
        mesh.write({"Kind": "service-resolver", "Name": name, "Failover": {"*": {"Service": f"{name}-spare"}}})
    mesh.write({"Kind": "terminating-gateway", "Name": "exit", "Services": [{"Name": name} for name in names]})
    mesh.gateway("terminating", "exit", services=names).wait()
    web = mesh.register("web", upstreams=upstreams)

    def set_gateway(is_healthy):
        agent.put(f"/v1/agent/service/maintenance/exit?enable={str(not is_healthy).lower()}")

    for _ in range(3):
        set_gateway(was_healthy)
        process = mesh.sidecar(web).process
        eventually(lambda process=process: "cds: response" in process.output, pause=0.002)
        set_gateway(not was_healthy)
        web.envoy.wait()
        set_gateway(True)
        assert web.reaches("db0").text == "db0"
        process.stop(signal.SIGKILL)
        process.log.write_text("")
