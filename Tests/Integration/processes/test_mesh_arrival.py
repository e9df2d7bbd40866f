# takes: 90 s
# needs: envoy
"""Whoever writes a deny learns which proxies lack it, at any agent and with a small token."""

import json
import signal

import advice
import doctor
import logins
import pytest
from datacenters import Datacenter, gauge, running
from harness import Mesh, Token, eventually
from workloads import Signer

OLD = "may still enforce old intentions"
NAMED = f"api-sidecar-proxy {OLD} for api"
METRIC = "serai.mesh.proxy.outdated"
DENY = ("intention", "create", "-replace", "-deny", "api", "api")
#: A Proxy-Wasm module whose `_start` is an endless loop.
HANGING = (
    b"\0asm\1\0\0\0"
    b"\1\x09\2\x60\0\0\x60\1\x7f\1\x7f"
    b"\3\4\3\0\1\0"
    b"\5\3\1\0\1"
    b"\7\x36\4\6memory\2\0\x17proxy_abi_version_0_2_1\0\0\6malloc\0\1\6_start\0\2"
    b"\x0a\x11\3\2\0\x0b\4\0\x41\x20\x0b\7\0\3\x40\x0c\0\x0b\x0b"
)


@pytest.fixture
def owner(cluster):
    """Runs a command at the agent without proxies."""
    cluster.expect(OLD, "refused a proxy", "ACL not found")
    token = cluster.token('service "api" { policy = "read" intentions = "write" }')
    return lambda *words, **more: cluster.agent(2).serai(*words, token=token, **more)


@pytest.fixture(scope="module")
def reader(cluster):
    return cluster.token('operator = "read"\nservice_prefix "" { policy = "read" }')


def start(mesh, protocol="http", **sidecar):
    """A service that calls itself."""
    mesh.write({"Kind": "service-defaults", "Name": "api", "Protocol": protocol})
    mesh.allow("api", "api")
    api = mesh.register("api", upstreams=["api"])
    mesh.sidecar(api, **sidecar)
    api.reaches("api")
    return api


def check(owner):
    return owner("intention", "check", "api", "api", check=False)


def extended(*extensions):
    return json.dumps({"Kind": "service-defaults", "Name": "api", "Protocol": "http", "EnvoyExtensions": extensions})


@pytest.mark.parametrize(("protocol", "is_envoy"), [("http", True), ("tcp", True), ("tcp", False)])
def test_only_a_proxy_that_lacks_the_deny_is_named(mesh, owner, protocol, is_envoy):
    api = start(mesh, protocol, envoy=is_envoy)
    assert OLD not in owner(*DENY).stderr
    assert not api.call("api").ok
    assert not owner("intention", "create", "-replace", "api", "api").stderr
    api.proxy.process.send(signal.SIGSTOP)
    assert NAMED in owner(*DENY).stderr
    api.proxy.process.send(signal.SIGCONT)
    eventually(lambda: not check(owner).stderr)
    api.proxy.process.kill()
    mesh.allow("api", "api")
    eventually(lambda: not check(owner).stderr)


def test_each_command_names_a_hanging_proxy_whose_token_is_deleted(cluster, mesh, owner, reader):
    token, server = cluster.token(services=["api"]), cluster.any_server()
    api = start(mesh, token=token)
    api.proxy.process.send(signal.SIGSTOP)
    server.delete(f"/v1/acl/token/{token.accessor}")
    eventually(lambda: not api.envoy.stream())
    mesh.deny("api", "other")
    assert not check(owner).stderr
    entry = json.dumps({"Kind": "service-intentions", "Name": "api", "Sources": [{"Name": "api", "Action": "deny"}]})
    for words in [
        DENY,
        ("intention", "delete", "api", "api"),
        ("config", "write", "-"),
        ("config", "delete", "-kind=service-intentions", "-name=api"),
        ("connect", "status"),
    ]:
        done = owner(*words, stdin=entry)
        assert f"{NAMED}: its agent refuses it" in done.stderr
        assert OLD not in done.stdout
    done = check(owner)
    assert (done.returncode, done.stdout, NAMED in done.stderr) == (1, "Denied\n", True)
    assert gauge(api.node, METRIC, proxy="api-sidecar-proxy") == 1
    finding = doctor.finds(server, "proxy-unconfigured", api.node, token=reader, Summary=OLD)
    assert OLD in advice.follow(cluster, server, finding, {"operator.token": reader.secret})
    mesh.healthy("api")

    def seen_with(rules):
        return server.get("/v1/connect/outdated-proxies", token=cluster.token(rules))["Proxies"]

    assert seen_with('service "other" { policy = "write" }') == []
    assert seen_with('service "api" { policy = "read" }') == [{"Service": "api", "Reason": "refused", "Pending": False}]
    assert api.node.ask("/v1/internal/connect/held").status == 403

    api.node.stop()
    api.node.start()
    eventually(lambda: NAMED in check(owner).stderr)
    api.proxy.process.send(signal.SIGCONT)
    eventually(lambda: not check(owner).stderr and gauge(api.node, METRIC) is None)


def test_a_proxy_whose_auth_method_is_deleted_serves_until_a_deny(cluster, mesh, owner, folder):
    signer, node = Signer(folder), cluster.agent(1)
    config = {"JWTValidationPubKeys": [signer.pem], "BoundAudiences": ["consul.io"]}
    logins.add_method(node, "jobs", "jwt", config, "api")
    api = start(mesh, token=Token(logins.login(node, "jobs", signer.workload()).json()["SecretID"]))
    node.delete("/v1/acl/auth-method/jobs")
    eventually(lambda: not api.envoy.stream())
    assert api.call("api").ok
    owner(*DENY)
    eventually(lambda: not check(owner).stderr)
    assert api.call("api").status == 403


def test_a_module_that_hangs(mesh, owner, folder):
    api = start(mesh)
    (folder / "loop.wasm").write_bytes(HANGING)
    plugin = {"VmConfig": {"Code": {"Local": {"Filename": f"{folder}/loop.wasm"}}}}
    arguments = {"Protocol": "http", "ListenerType": "inbound", "PluginConfig": plugin}
    done = api.node.serai("config", "write", "-", stdin=extended({"Name": "builtin/wasm", "Arguments": arguments}))
    assert "a Wasm module that hangs" in done.stderr
    eventually(lambda: any(one["Type"] == "filters" and one["Waiting"] for one in api.envoy.stream()["Resources"]))
    assert NAMED in owner(*DENY).stderr
    eventually(lambda: gauge(api.node, METRIC))


def test_an_agent_that_does_not_hear_of_the_deny(cluster, mesh, owner, reader):
    api = start(mesh)
    assert not check(owner).stderr
    api.node.kill()
    assert NAMED in owner(*DENY).stderr
    eventually(lambda: "does not reach the servers" in check(owner).stderr)
    assert NAMED in cluster.agent(2).serai("doctor", token=reader, check=False).stderr
    eventually(lambda: any(gauge(server, METRIC, proxy_node=api.node.name) for server in cluster.servers))
    api.node.start()
    eventually(lambda: not check(owner).stderr)


def test_a_terminating_gateway_is_named_for_its_service(mesh, owner):
    destination = {"Addresses": ["127.0.0.1"], "Port": mesh.workload(lambda _: "").port}
    mesh.write(
        {"Kind": "service-defaults", "Name": "api", "Destination": destination},
        {"Kind": "terminating-gateway", "Name": "exit", "Services": [{"Name": "api"}]},
    )
    gateway = mesh.gateway("terminating", "exit", services=["api"])
    gateway.wait()
    assert not owner("intention", "create", "api", "api").stderr
    gateway.process.send(signal.SIGSTOP)
    assert f"exit {OLD} for api" in owner(*DENY).stderr
    assert f"exit {OLD} for api" in owner("connect", "status").stderr


def test_a_proxy_in_another_datacenter(envoy, folder):
    with running(Datacenter(folder, 2), Datacenter(folder, 3, agents=1)) as (primary, far):
        far.expect(OLD)
        far.join(primary)
        with Mesh(far, envoy) as mesh:
            api = start(mesh)
            assert not primary.any_server().serai("intention", "create", "web", "api").stderr
            api.proxy.process.send(signal.SIGSTOP)
            assert f"datacenter dc3: api-sidecar-proxy on {api.node} {OLD}" in primary.any_server().serai(*DENY).stderr


def test_a_guard_beyond_the_limit_of_extensions_denies(mesh):
    mesh.cluster.expect("has room for 256")
    api = start(mesh)
    script = {"Name": "builtin/lua", "Arguments": {"Listener": "inbound", "Script": "function envoy_on_request() end"}}
    guard = {**script, "Required": True}
    for extensions, status in [([script] * 256 + [guard], 403), ([guard] + [script] * 256, 200)]:
        assert "only 256" in api.node.serai("config", "write", "-", stdin=extended(*extensions)).stderr
        eventually(lambda status=status: api.call("api").status == status)
        assert "has room for 256 of its 257" in api.node.serai("connect", "status").stdout
    assert "only 256" not in api.node.serai("config", "write", "-", stdin=extended(*[script] * 255, guard)).stderr
    eventually(lambda: "has room" not in api.node.serai("connect", "status").stdout)
    api.reaches("api")
