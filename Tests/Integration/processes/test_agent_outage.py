# takes: 45 s
# needs: envoy
"""Client agents restart while no server answers. They go on with what they knew, and so do their proxies."""

import contextlib
import signal

import pytest
from harness import ROOT, SERAI, eventually, stays
from harness.names import NO_ERROR, SERVER_FAILURE, Resolution

FOUND = Resolution(NO_ERROR, 1)
REGISTER = "/v1/agent/service/register"


@contextlib.contextmanager
def outage(cluster, kind):
    cluster.expect("could not leave the cluster")
    for server in cluster.servers:
        server.kill() if kind == "dead" else server.send(signal.SIGSTOP)
    try:
        yield
    finally:
        for server in cluster.servers:
            server.send(signal.SIGCONT)


def restart(*agents):
    for agent in agents:
        agent.stop()
        assert agent.process.child.returncode == 0
        agent.start(wait=False)
    for agent in agents:
        eventually(lambda agent=agent: agent.ask("/").status, what=f"{agent} listens")


@pytest.mark.parametrize("kind", ["dead", "silent"])
def test_programs_and_proxies_go_on_when_everything_restarts_without_servers(cluster, mesh, kind):
    near, far = cluster.agents
    # Both runs use the same agents, which must have no views of these names.
    early, late = f"early-{kind}", f"late-{kind}"
    job, monitor = cluster.service_token(early, late), cluster.token('agent_prefix "" { policy = "read" }')
    near.put(REGISTER, {"Name": early, "Check": {"TTL": "10m"}}, token=job)
    near.get("/v1/agent/metrics", token=monitor)

    # Envoy calls the built-in proxy, and the other way round. With routes, the built-in proxy needs a second chain.
    mesh.write({"Kind": "proxy-defaults", "Name": "global", "Config": {"envoy_stats_flush_interval": "17s"}})
    mesh.write({"Kind": "service-defaults", "Name": "web", "Protocol": "http"})
    mesh.write({"Kind": "service-router", "Name": "web", "Routes": [{"Match": {"HTTP": {"PathPrefix": "/old"}}}]})
    api = mesh.service("api", far, envoy=False, upstreams=["web"])
    web = mesh.service("web", near, upstreams=["api"])
    guest = mesh.service("guest", near, envoy=False, upstreams=["api", "web"])
    for source, destination in [("web", "api"), ("api", "web"), ("guest", "*")]:
        mesh.allow(source, destination)
    for caller, upstream in [(web, "api"), (api, "web"), (guest, "api"), (guest, "web")]:
        caller.reaches(upstream)
    mesh.deny("guest", "*")
    eventually(lambda: not guest.call("api").ok and guest.call("web").status == 403, what="the denial binds")

    def is_authorized(source):
        uri = source.node.get(f"/v1/agent/connect/ca/leaf/{source.name}", token=source.token)["ServiceURI"]
        question = {"Target": "api", "ClientCertURI": uri}
        return far.post("/v1/agent/connect/authorize", question, token=api.token)["Authorized"]

    def restart_proxies():
        for one in (api, web, guest):
            one.proxy.process.stop()
            mesh.sidecar(one, envoy=one is web)
        web.reaches("api")
        api.reaches("web")
        assert '"17s"' in web.envoy.config()
        eventually(lambda: guest.call("web").status == 403, what="Envoy denies")
        assert not guest.call("api").ok
        assert is_authorized(web) and not is_authorized(guest)

    with outage(cluster, kind):
        restart_proxies()
        restart(near, far)
        near.put(f"/v1/agent/check/pass/service:{early}", token=job)
        near.get("/v1/agent/metrics", token=monitor)

        # Nobody has asked this agent for a name yet.
        assert near.resolve(f"{early}.service.consul") == FOUND
        assert near.resolve(f"{near}.node.consul") == FOUND
        assert near.resolve(f"{late}.service.consul").code == SERVER_FAILURE
        near.put(REGISTER, {"Name": late}, token=job)
        assert near.resolve(f"{late}.service.consul") == FOUND
        near.put(f"/v1/agent/service/deregister/{late}", token=job)
        near.put(f"/v1/agent/check/fail/service:{early}", token=job)
        assert {near.resolve(f"{name}.service.consul").code for name in (late, early)} == {SERVER_FAILURE}

        # The agent's own state counts for more than an old view, which has this sidecar.
        sidecar = "web-sidecar-proxy.service.consul"
        eventually(lambda: far.resolve("web.connect.consul") == FOUND and near.resolve(sidecar) == FOUND)
        restart_proxies()
        near.put("/v1/agent/service/deregister/web", token=web.token)
        assert near.resolve(sidecar).count == 0

    cluster.start()
    eventually(lambda: not cluster.any_server().get("/v1/catalog/service/web"), what="the catalog catches up")


def test_a_restart_with_the_settings_of_the_package_takes_nothing_out_of_the_catalog(cluster):
    agent, server = cluster.agent(), cluster.any_server()
    agent.put(REGISTER, {"Name": "db", "Check": {"TCP": f"{server.host}:{server.port('server')}", "Interval": "1s"}})
    agent.stop()
    defaults = ROOT / "packaging/files/00-defaults.hcl"
    agent.program = ["sh", "-c", f'shift; exec "$0" agent -config-file "{defaults}" "$@"', SERAI]
    agent.start()

    def indexes():
        rows = server.get("/v1/health/service/db?passing")
        return [(row["Service"]["ModifyIndex"], row["Node"]["CreateIndex"]) for row in rows]

    before = eventually(indexes)
    restart(agent)
    stays(indexes, lambda found: found == before)
