# takes: 70 s
# needs: envoy, envoy 1.36.4, grpcio 1.86.1
"""A new check also holds on open connections, and commands say when connections close."""

import contextlib
import json
import shutil
from concurrent.futures import ThreadPoolExecutor

import grpc
import pytest
from harness import PRODUCTION, SERAI, Connection, eventually, find_envoy, free_port, request, run
from harness.workloads import Handler

SETTING = PRODUCTION.sized(servers=1, agents=1)
HEADER = "x-serai-outdated-connection"
DEFAULTS = {"Kind": "service-defaults", "Name": "api", "Protocol": "http"}


def with_long_drain(mesh, instance, version):
    mesh.drain_seconds = 600
    return mesh.sidecar(instance, envoy=find_envoy(version))


def spiffe_id(instance):
    return instance.node.get(f"/v1/agent/connect/ca/leaf/{instance.name}", token=instance.token)["ServiceURI"]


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
        # An open connection has room for three.
        guards = [{"Name": "builtin/ext-authz", "Arguments": {"Config": config}}] * 4
        mesh.write({**DEFAULTS, "EnvoyExtensions": guards})
        eventually(lambda: envoy.stat("total_filter_chains_draining"))
        eventually(refuses)
        refusal = links[0].ask("/secret")
        assert (refusal.status, refusal.headers[HEADER]) == (421, spiffe_id(web))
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


def test_an_open_connection_keeps_a_new_check_when_the_agent_restarts(mesh):
    judge = mesh.workload(lambda one: (401, "no") if one.path == "/secret" else "yes")
    config = {"HttpService": {"Target": {"URI": f"127.0.0.1:{judge.port}", "Timeout": "10s"}}}
    mesh.write(DEFAULTS)
    mesh.allow("api", "api")
    api = mesh.service("api", upstreams=["api"])
    api.reaches("api")
    url = f"https://{api.node.host}:{api.definition['Connect']['SidecarService']['Port']}"
    tls = mesh.client(mesh.identity(api))
    with Connection(url, tls) as first, Connection(url, tls) as second:
        assert first.ask("/").ok and second.ask("/").ok
        mesh.write({**DEFAULTS, "EnvoyExtensions": [{"Name": "builtin/ext-authz", "Arguments": {"Config": config}}]})
        eventually(lambda: "drainConnectionUponCompletion" in api.envoy.config())
        api.node.stop()
        api.node.start()
        api.envoy.wait()
        assert (first.ask("/").status, second.ask("/secret").status) == (200, 401)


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


@pytest.mark.parametrize("version", ["", "1.36.4"])
def test_a_refused_grpc_call_is_repeated(mesh, version):
    seen = []
    methods = {"Echo": grpc.unary_unary_rpc_method_handler(lambda word, _: seen.append(word) or word)}
    server = grpc.server(ThreadPoolExecutor(2), handlers=[grpc.method_handlers_generic_handler("test.Talk", methods)])
    port = server.add_insecure_port(f"127.0.0.1:{free_port()}")
    mesh.write({**DEFAULTS, "Protocol": "grpc"})
    mesh.allow("web", "api")
    api, web = mesh.register("api", Port=port), mesh.service("web", upstreams=["api"])
    envoy = with_long_drain(mesh, api, version)
    with contextlib.ExitStack() as held:
        server.start()
        held.callback(server.stop, 0)
        channel = held.enter_context(grpc.insecure_channel(f"127.0.0.1:{web.upstreams['api']}"))
        echo = channel.unary_unary("/test.Talk/Echo")

        def answers():
            with contextlib.suppress(grpc.RpcError):
                return echo(b"first", timeout=5)

        eventually(answers)
        retries = web.envoy.stat("upstream_rq_retry")
        mesh.write({"Kind": "mesh", "TLS": {"Incoming": {"TLSMinVersion": "TLSv1_3"}}})
        eventually(lambda: "use a new connection" in envoy.config())
        assert echo(b"second", timeout=20) == b"second"
    assert seen.count(b"second") == 1
    assert web.envoy.stat("upstream_rq_retry") > retries


@pytest.mark.parametrize("callee", ["envoy", "built-in", "terminating"])
def test_the_refusal_of_a_service_is_not_retried(cluster, mesh, callee):
    class Imitator(Handler):
        def end_headers(self):
            self.send_header(HEADER, self.headers.get("Refused", "1"))
            super().end_headers()

    mesh.write(DEFAULTS)
    mesh.allow("*", "api")
    service = mesh.workload(lambda one: (421, "no") if one.method == "POST" else "yes")
    service.server.RequestHandlerClass = Imitator
    if callee == "terminating":
        row = {"Node": "outside", "Address": "127.0.0.1", "Service": {"Service": "api", "Port": service.port}}
        cluster.any_server().put("/v1/catalog/register", row)
        mesh.write({"Kind": "terminating-gateway", "Name": "exit", "Services": [{"Name": "api"}]})
        mesh.gateway("terminating", "exit", services=["api"])
    else:
        mesh.service("api", Port=service.port, envoy=callee == "envoy")
    web, port = mesh.service("web", upstreams=["api"]), free_port()
    listener = {"Port": port, "Protocol": "http", "Services": [{"Name": "api", "Hosts": ["*"]}]}
    mesh.write({"Kind": "ingress-gateway", "Name": "door", "Listeners": [listener]})
    mesh.gateway("ingress", "door")
    urls = {"web": f"http://127.0.0.1:{web.upstreams['api']}", "door": f"http://{web.node.host}:{port}"}
    for caller, url in urls.items():
        eventually(lambda url=url: request(url, timeout=5).ok)
        # A relayed refusal names the service. Only Envoy can remove one that names the caller.
        for name in ["api"] if callee == "built-in" else ["api", "exit", caller]:
            service.requests.clear()
            answer = request(url, "POST", "order", headers={"Refused": spiffe_id(web).removesuffix("web") + name})
            assert (answer.status, len(service.requests), answer.headers[HEADER]) == (421, 1, None), (caller, name)


def test_an_unreadable_intention_is_deleted(mesh):
    agent = mesh.workload(lambda _: "true")
    done = run(SERAI, "intention", "delete", f"-http-addr=http://127.0.0.1:{agent.port}", "web", "api")
    assert agent.requests[-1].method == "DELETE"
    assert "the old intention could not be read" in done.stderr


def test_config_write_says_that_it_could_not_read_the_old_entry(mesh):
    agent = mesh.workload(lambda one: "true" if one.body else (500, "broken"))
    done = run(SERAI, "config", "write", f"-http-addr=http://127.0.0.1:{agent.port}", "-", stdin=json.dumps(DEFAULTS))
    assert "the old entry could not be read" in done.stderr
