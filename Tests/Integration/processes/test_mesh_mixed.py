# takes: 55 s
# needs: envoy
"""Envoy and the built-in proxy work with each other. So do Envoys that reach their agent in unusual ways."""

import contextlib
import http.client
import json
import select

import pytest
from harness import SERAI, eventually, free_port, run, stays
from harness.waiting import SECONDS

KINDS = {True: "envoy", False: "built-in"}


def connect(caller):
    """A connection to `api` that is never opened again."""
    connection = http.client.HTTPConnection("127.0.0.1", caller.upstreams["api"], timeout=SECONDS)
    connection.auto_open = False
    connection.connect()
    return contextlib.closing(connection)


def ask(connection):
    connection.request("GET", "/")
    return connection.getresponse().read() == b"api"


def has_ended(connection):
    """It sends nothing. The service speaks only when asked, so the only thing to read is the end."""
    return bool(select.select([connection.sock], [], [], 0)[0])


def wait_for_refusal(caller):
    eventually(lambda: caller.call("api"), lambda answer: not answer.ok, what=f"{caller.name} is refused")


@pytest.mark.parametrize("api_has_envoy", KINDS, ids=KINDS.get)
@pytest.mark.parametrize("callers_have_envoy", KINDS, ids=KINDS.get)
def test_a_caller_that_loses_its_intention_loses_its_open_connections(cluster, mesh, callers_have_envoy, api_has_envoy):
    """test_timed_mesh.py measures how soon."""
    mesh.service("api", cluster.agent(2), envoy=api_has_envoy)
    web, cron = (mesh.service(name, upstreams=["api"], envoy=callers_have_envoy) for name in ("web", "cron"))
    for name in ("api", "web", "cron"):
        mesh.healthy(name)
    for caller in (web, cron):
        assert not caller.call("api").ok
        mesh.allow(caller.name, "api")
        caller.reaches("api")

    with connect(web) as of_web, connect(cron) as of_cron:
        stays(lambda: ask(of_web) and ask(of_cron))
        web.node.serai("intention", "delete", "web", "api")
        eventually(lambda: has_ended(of_web), what="the connection of web ends")
        wait_for_refusal(web)
        cron.reaches("api")
        if not api_has_envoy:
            # Envoy ends all connections of a TCP service. The built-in proxy ends only the denied ones.
            assert ask(of_cron)
    cron.node.serai("intention", "delete", "cron", "api")
    wait_for_refusal(cron)


def test_an_envoy_may_ask_for_its_whole_configuration_each_time(cluster, mesh, envoy, folder):
    api = mesh.service("api", cluster.agent(2))
    web, admin = mesh.register("web", cluster.agent(1), upstreams=["api"]), free_port()
    words = ["connect", "envoy", "-sidecar-for=web", "-bootstrap", f"-admin-bind=127.0.0.1:{admin}"]
    bootstrap = json.loads(web.node.serai(*words, token=web.token).stdout)
    bootstrap["dynamic_resources"]["ads_config"]["api_type"] = "GRPC"
    (folder / "web.json").write_text(json.dumps(bootstrap))
    mesh.spawn("web-by-hand", [envoy, "-c", folder / "web.json", "--base-id", admin, "--concurrency", 1])
    mesh.allow("web", "api")
    web.reaches("api")
    streams = web.node.get("/v1/agent/connect/proxies")
    assert {one["ProxyID"]: one["Incremental"] for one in streams} == {"web-sidecar-proxy": False}

    api.envoy.process.stop()
    mesh.sidecar(api)
    web.reaches("api")


def test_an_envoy_starts_only_with_the_ca_of_its_agents_certificate_for_xds(cluster, mesh, folder):
    agent, certificate, key = cluster.add("agent"), folder / "grpc.pem", folder / "grpc.key"
    run("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", 30,
        "-subj", "/CN=agent", "-addext", f"subjectAltName=IP:{agent.host}",
        "-keyout", key, "-out", certificate)  # fmt: skip
    agent.config["tls"] = {"grpc": {"cert_file": str(certificate), "key_file": str(key)}}
    # With HTTPS, the command would take the CA of that for xDS, too.
    agent.config["ports"] |= {"http": agent.port("https"), "https": -1}
    agent.start()
    mesh.service("api", cluster.agent(2))
    web = mesh.register("web", agent, upstreams=["api"])
    mesh.allow("web", "api")

    without_ca = agent.environment(web.token)
    del without_ca["CONSUL_GRPC_CACERT"]
    refused = run(SERAI, "connect", "envoy", "-sidecar-for=web", "-bootstrap", env=without_ca, check=False)
    assert refused.returncode and "-grpc-ca-file" in refused.stderr
    mesh.sidecar(web, f"-grpc-ca-file={certificate}")
    web.reaches("api")
