# takes: 15 s
# root: it gives an agent its own /etc/hosts
"""An input at a client agent takes effect, or its sender is told. Today's clients find what they look for."""

import json
import socket

import pytest
from harness import SERAI, eventually


def warning(node, path, body, **more):
    reply = node.ask(path, "PUT", body, **more)
    assert reply.status == 200, reply.text
    return reply.headers.get("X-Serai-Warning", "")


def test_a_registration_that_takes_the_check_of_another_service_is_told(cluster):
    agent, token = cluster.agent(), cluster.token('service_prefix "" { policy = "write" }')
    check = {"CheckID": "health", "Name": "alive", "TTL": "1h"}

    def register(kind, **body):
        return warning(agent, f"/v1/agent/{kind}/register", body, token=token)

    assert [register("service", Name="cart", Check=check) for _ in range(2)] == ["", ""]
    assert "the service cart has lost its check health" in register("service", Name="shop", Check=check)
    assert "the service shop has lost its check health" in register("check", ServiceID="cart", **check)
    assert "two checks have the id health" in register("service", Name="cart", Checks=[check, check])
    eventually(lambda: "the service cart has lost its check health" in agent.log.read_text())


def test_a_service_and_a_sidecar_with_one_id_are_told(cluster):
    agent, token = cluster.agent(), cluster.token('service_prefix "" { policy = "write" }')
    meshed, plain = {"Name": "till", "Port": 1, "Connect": {"SidecarService": {}}}, {"Name": "till-sidecar-proxy"}
    bodies = (meshed, meshed, plain, plain, meshed, meshed)
    warnings = [warning(agent, "/v1/agent/service/register", body, token=token) for body in bodies]
    assert ["have the id till-sidecar-proxy" in text for text in warnings] == [False, False, True, False, True, False]
    agent.put("/v1/agent/service/deregister/till", token=token)


@pytest.mark.parametrize(
    ("path", "body", "named"),
    [
        ("agent/service", {"Name": "a", "Tag": ["x"], "Later": {"On": False}}, "Tag"),
        ("agent/service", {"Name": "a", "Connect": {"SidecarService": {"Prot": 1}}}, "Connect.SidecarService.Prot"),
        ("agent/service", {"Name": "a", "Check": {"TTL": "1h", "ServiceID": "b"}}, "ServiceID"),
        ("agent/check", {"Name": "a", "TTL": "1h", "a\r\nb": 1}, "a??b"),
        ("catalog", {"Node": "far", "Address": "10.0.0.1", "Locality": {"Region": "r"}}, "Locality"),
        ("catalog", {"Node": "far", "Address": "10.0.0.1", "Check": {"Name": "a", "HTTP": "http://a"}}, "Check.HTTP"),
    ],
)
def test_a_field_without_effect_is_named(cluster, path, body, named):
    text = warning(cluster.agent(), f"/v1/{path}/register", body)
    assert text.startswith(f"{named} has no effect") and ";" not in text


def test_commands_print_the_warnings(cluster, folder):
    agent, check = cluster.agent(), {"name": "slow", "ttl": "1h", "timeout": "1s"}
    assert "-session has no effect without -acquire" in agent.serai("kv", "put", "-session=1", "a").stderr
    (folder / "b.json").write_text(json.dumps({"service": {"name": "b", "check": check}}))
    assert "Timeout has no effect on ttl checks" in agent.serai("services", "register", folder / "b.json").stderr
    agent.config["check"] = check | {"service_id": "missing"}
    file = agent.write_config()
    cluster.expect("no such service")
    assert agent.ask("/v1/agent/reload", "PUT").text.count(f"{file}:") == 1
    agent.config |= {"check": check, "log_level": "debug"}
    agent.write_config()
    assert "check slow: timeout has no effect on ttl checks" in agent.serai("reload").stderr
    settings = agent.get("/v1/agent/self")["DebugConfig"]
    assert (settings["Logging"]["LogLevel"], settings["BindAddr"]) == ("DEBUG", agent.config["bind_addr"])


def test_updates_take_the_newer_flags(cluster):
    def acl(*words):
        return json.loads(cluster.agent().serai("acl", *words, "-format=json").stdout)

    role = acl("role", "create", "-name=r", "-templated-policy=builtin/dns", "-service-identity=a")["ID"]
    for verb, count in (("append", 2), ("replace", 1)):
        found = acl("role", "update", "-id", role, f"-{verb}-templated-policy=builtin/node", f"-var=name:{verb}")
        assert len(found["TemplatedPolicies"]) == count and found["ServiceIdentities"]
    token = acl("token", "create", "-role-id", role)["AccessorID"]
    assert acl("token", "update", "-id", token, "-name=new")["Name"] == "new"


def test_an_oidc_method_may_name_pkce(cluster):
    config = {
        "OIDCDiscoveryURL": "https://127.0.0.1:1", "OIDCClientID": "a", "OIDCClientSecret": "b",
        "AllowedRedirectURIs": ["http://localhost:8550/oidc/callback"],
    }  # fmt: skip
    for name, uses in (("with", True), ("without", False)):
        method = {"Name": name, "Type": "oidc", "MaxTokenTTL": "1h", "Config": config | {"OIDCClientUsePKCE": uses}}
        assert ("PKCE" in warning(cluster.agent(), "/v1/acl/auth-method", method)) != uses


def test_responses_have_what_newer_clients_read(cluster):
    agent = cluster.agent()
    for kind in ("sameness-group", "control-plane-request-limit", "bound-api-gateway"):
        assert agent.get(f"/v1/config/{kind}") == [] and agent.ask(f"/v1/config/{kind}/a").status == 404
    agent.put("/v1/config", {"Kind": "service-defaults", "Name": "web", "Meta": {"team": "a"}})
    for path in ("/v1/discovery-chain/web", "/v1/discovery-chain/web?cached"):
        eventually(lambda path=path: agent.get(path)["Chain"].get("ServiceMeta") == {"team": "a"})
    assert agent.get("/v1/agent/connect/ca/roots")["Roots"][0]["SerialNumber"] < 2**63


@pytest.mark.parametrize(("family", "address"), [(socket.AF_INET, "127.0.0.1"), (socket.AF_INET6, "::1")])
def test_a_udp_check_tries_each_address_of_its_host(cluster, folder, family, address):
    agent = cluster.agent(2)
    (folder / "hosts").write_text("127.0.0.1 localhost\n::1 localhost\n")
    agent.stop()
    agent.program = ["unshare", "-m", "sh", "-c", 'mount --bind "$0" /etc/hosts && exec "$@"', folder / "hosts", SERAI]
    agent.start()
    with socket.socket(family, socket.SOCK_DGRAM) as service:
        service.bind((address, 5300))
        check = {"Name": family.name, "UDP": "localhost:5300", "Interval": "1s", "Timeout": "1s"}
        agent.put("/v1/agent/check/register", check)
        eventually(lambda: agent.get("/v1/agent/checks")[family.name]["Status"] == "passing")
    eventually(lambda: agent.get("/v1/agent/checks")[family.name]["Status"] == "critical")


def test_the_health_score_follows_the_contact_with_servers(cluster):
    nodes = (cluster.agent(), cluster.servers[0])
    eventually(lambda: all("health_score = 0" in node.serai("info").stdout for node in nodes))
    for server in cluster.servers:
        server.stop()
    eventually(lambda: "health_score = 1" in cluster.agent().serai("info").stdout)
