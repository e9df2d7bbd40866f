# takes: 30 s
# needs: envoy, envoy 1.36.4
"""A new check also holds on open connections, and commands say when connections close."""

import contextlib
import json
import shutil

import pytest
from harness import PRODUCTION, SERAI, Connection, Envoy, eventually, find_envoy, free_port, run

SETTING = PRODUCTION.sized(servers=1, agents=1)
DEFAULTS = {"Kind": "service-defaults", "Name": "api", "Protocol": "http"}


def with_long_drain(mesh, instance, version):
    node, admin = instance.node, free_port()
    words = [SERAI, "connect", "envoy", f"-sidecar-for={instance.id}", f"-envoy-binary={find_envoy(version)}"]
    words += [f"-admin-bind=127.0.0.1:{admin}", "--", "--concurrency", 1]
    words += ["--drain-time-s", 600, "--drain-strategy", "gradual"]
    process = mesh.spawn("envoy", words, node.environment(instance.token))
    return Envoy(node, f"{instance.id}-sidecar-proxy", process, admin)


@pytest.mark.parametrize("version", ["", "1.36.4"])
def test_no_request_on_an_open_connection_bypasses_a_new_check(mesh, version):
    judge = mesh.workload(lambda one: (401, "no") if one.path == "/secret" else "yes")
    config = {"HttpService": {"Target": {"URI": f"127.0.0.1:{judge.port}", "Timeout": "10s"}}}
    mesh.write(DEFAULTS)
    mesh.allow("web", "api")
    api, web = mesh.register("api"), mesh.service("web", upstreams=["api"])
    envoy = with_long_drain(mesh, api, version)
    web.reaches("api")
    port = api.definition["Connect"]["SidecarService"]["Port"]
    url, tls = f"https://{api.node.host}:{port}", mesh.client(mesh.identity(web))

    def refuses():
        return "use a new connection" in envoy.config()

    with contextlib.ExitStack() as held:
        links = [held.enter_context(Connection(url, tls)) for _ in range(2)]
        assert all(link.ask("/").ok for link in links)
        mesh.write({**DEFAULTS, "EnvoyExtensions": [{"Name": "builtin/ext-authz", "Arguments": {"Config": config}}]})
        eventually(lambda: envoy.stat("total_filter_chains_draining"))
        eventually(refuses)
        assert links[0].ask("/secret").status == 421
        # The caller's sidecar repeats the request on a new connection.
        assert web.call("api", "/secret").status == 401
        assert web.call("api").ok
        api.node.kill()
        api.node.start()
        envoy.wait()
        assert refuses() and not links[1].ask("/secret").ok
    assert "/secret" not in [one.path for one in api.workload.requests]
    # The first chain returns under its name.
    mesh.write(DEFAULTS)
    web.reaches("api", "/secret")


def test_a_chain_that_the_agent_has_forgotten_is_drained(mesh):
    mesh.write(DEFAULTS)
    mesh.allow("web", "api")
    api, web = mesh.register("api"), mesh.service("web", upstreams=["api"])
    envoy = with_long_drain(mesh, api, "")
    web.reaches("api")
    draining = envoy.stat("total_filter_chains_draining")
    mesh.write({**DEFAULTS, "MaxRequestHeadersKB": 80})
    eventually(lambda: "drainConnectionUponCompletion" in envoy.config())
    assert envoy.stat("total_filter_chains_draining") == draining
    api.node.kill()
    shutil.rmtree(api.node.data / "proxies")
    api.node.start()
    eventually(lambda: envoy.stat("total_filter_chains_draining") > draining)
    web.reaches("api")


def test_the_421_of_a_service_is_not_retried(mesh):
    mesh.write(DEFAULTS)
    mesh.allow("web", "api")
    api = mesh.service("api", respond=lambda one: (421, "no") if one.path == "/order" else "yes")
    web = mesh.service("web", upstreams=["api"])
    web.reaches("api")
    assert web.call("api", "/order").status == 421
    assert [one.path for one in api.workload.requests].count("/order") == 1


@pytest.mark.parametrize("protocol", ["http", "tcp"])
def test_a_revocation_warns_only_for_tcp(cluster, mesh, protocol):
    mesh.write({**DEFAULTS, "Protocol": protocol})
    for command in ["intention delete web api", "config delete -kind service-intentions -name api"]:
        mesh.allow("web", "api")
        said = cluster.any_server().serai(*command.split()).stderr
        assert ("closes the open connections" in said) == (protocol == "tcp"), command


def test_config_write_says_that_it_could_not_read_the_old_entry(mesh):
    agent = mesh.workload(lambda one: "true" if one.body else (500, "broken"))
    done = run(SERAI, "config", "write", f"-http-addr=http://127.0.0.1:{agent.port}", "-", stdin=json.dumps(DEFAULTS))
    assert "the old entry could not be read" in done.stderr
