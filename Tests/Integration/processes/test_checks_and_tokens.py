# takes: 30 s
"""What the token of a service is enough for, and what goes on when it has ended."""

import concurrent.futures

import pytest
from harness import Mesh, Token, eventually, run

LEAF = "/v1/agent/connect/ca/leaf"


@pytest.fixture
def mesh(cluster):
    with Mesh(cluster) as running:
        yield running


def end(cluster, token, node):
    cluster.any_server().delete(f"/v1/acl/token/{token.accessor}")
    eventually(lambda: node.ask("/v1/agent/services", token=token), lambda answer: answer.status == 403)


def test_an_instance_leaves_dns_and_comes_back_after_its_token_has_ended(cluster, mesh):
    node, token = cluster.agent(), cluster.token(services=["batch"])
    workload = mesh.workload(lambda _: "batch")
    check = {"TCP": f"127.0.0.1:{workload.port}", "Interval": "1s"}
    node.put("/v1/agent/service/register", {"Name": "batch", "Check": check}, token=token)

    def is_found():
        return cluster.agent(2).dig("batch.service.consul") == [node.host]

    eventually(is_found)
    end(cluster, token, node)
    workload.stop()
    eventually(lambda: not is_found(), what="the dead instance has left DNS")
    workload.start()
    eventually(is_found, what="the instance is back")
    node.put("/v1/agent/service/maintenance/batch?enable=true")
    eventually(lambda: not is_found(), what="maintenance counts")
    node.put("/v1/agent/service/deregister/batch")
    assert cluster.any_server().get("/v1/catalog/service/batch") == []


def test_an_ended_token_registers_nothing(cluster, mesh):
    cluster.expect("the catalog refused")
    node, token = cluster.agent(), cluster.token(services=["batch"])
    node.put("/v1/agent/service/register", {"Name": "batch", "Check": {"TTL": "1h"}}, token=token)
    end(cluster, token, node)
    assert node.ask("/v1/agent/check/pass/service:batch", "PUT", token=token).status == 403
    # The operator may ask the agent, but the definitions name the ended token for the catalog.
    check = {"Name": "second", "ServiceID": "batch", "TTL": "1h", "Token": token.secret}
    assert "ACL not found" in node.ask("/v1/agent/check/register", "PUT", check).text
    service = {"Name": "batch", "Port": 81, "Token": token.secret}
    assert "ACL not found" in node.ask("/v1/agent/service/register", "PUT", service).text
    node.put("/v1/agent/check/pass/service:batch")
    [row] = cluster.any_server().get("/v1/health/service/batch")
    assert row["Service"]["Port"] == 0
    assert {one["CheckID"]: one["Status"] for one in row["Checks"] if one["ServiceID"]} == {"service:batch": "passing"}


@pytest.mark.parametrize("written", ["shop", "SHOP"])
def test_an_id_in_any_letter_case_needs_the_right_for_its_service(cluster, written):
    server, token = cluster.any_server(), cluster.service_token("mine")
    node = {"Node": "outside", "Address": "192.0.2.9"}
    server.put("/v1/catalog/register", {**node, "Service": {"Service": "shop"}})
    for part in [
        {"Service": {"ID": written, "Service": "mine"}},
        {"Check": {"Name": "down", "ServiceID": written, "ServiceName": "mine", "Status": "critical"}},
    ]:
        body = {**node, "SkipNodeUpdate": True, **part}
        assert server.ask("/v1/catalog/register", "PUT", body, token=token).status == 403
    removal = [{"Service": {"Verb": "delete", "Node": "outside", "Service": {"ID": written, "Service": "mine"}}}]
    assert not server.ask("/v1/txn", "PUT", removal, token=token).ok
    assert len(server.get("/v1/health/service/shop?passing")) == 1


@pytest.mark.parametrize("role", ["agents", "servers"])
def test_the_right_to_write_a_service_is_enough_for_its_certificate(cluster, role):
    node = getattr(cluster, role)[-1]
    token = cluster.token('service "traefik" { policy = "write" }')
    assert node.get(f"{LEAF}/traefik", token=token)["ServiceURI"].endswith("/svc/traefik")
    assert node.ask(f"{LEAF}/other", token=token).status == 403
    for stranger in [Token(), cluster.service_token("other")]:
        assert node.ask(f"{LEAF}/traefik", token=stranger).status == 403


def test_who_waits_gets_the_next_certificate_unless_the_token_has_ended(cluster):
    node, lasting, ending = cluster.agent(), cluster.token(services=["edge"]), cluster.token(services=["edge"])
    first = node.ask(f"{LEAF}/edge", token=ending)
    path = f"{LEAF}/edge?index={first.index}&wait=60s"
    with concurrent.futures.ThreadPoolExecutor() as pool:
        refused = pool.submit(node.ask, path, token=ending, timeout=70)
        assert node.ask(f"{LEAF}/edge?index={first.index}&wait=1s", token=lasting).body == first.body
        end(cluster, ending, node)
        renewed = pool.submit(node.ask, path, token=lasting, timeout=70)
        # With a new root, all certificates are renewed.
        key = run("openssl", "ecparam", "-name", "prime256v1", "-genkey", "-noout").stdout
        change = {"Provider": "consul", "Config": {"PrivateKey": key}}
        cluster.any_server().put("/v1/connect/ca/configuration", change)
        assert renewed.result().json()["SerialNumber"] != first.json()["SerialNumber"]
        assert refused.result().status == 403


@pytest.mark.parametrize("role", ["agents", "servers"])
def test_an_agent_neither_replaces_nor_removes_the_catalog_row_of_another_service(cluster, role):
    cluster.expect("the catalog refused")
    node, server, token = getattr(cluster, role)[-1], cluster.any_server(), cluster.service_token("mine")
    service = {"ID": "till-1", "Service": "till"}
    server.put("/v1/catalog/register", {"Node": node.name, "SkipNodeUpdate": True, "Service": service})
    taken = node.ask("/v1/agent/service/register", "PUT", {"ID": "TILL-1", "Name": "mine"}, token=token)
    assert taken.status == 403
    assert taken.text.startswith("the catalog refused the change, and the agent will try again: Permission denied: ")
    assert "lacks permission 'service:write' on \"till\"" in taken.text
    assert "TILL-1" in node.get("/v1/agent/services")
    node.put("/v1/agent/service/deregister/TILL-1", token=token)
    assert node.name in [row["Node"] for row in server.get("/v1/catalog/service/till")]


def test_commands_neither_take_nor_show_a_secret_in_place_of_an_id(cluster):
    node, token = cluster.agent(), cluster.token(services=["leaked"])
    for verb in ("delete", "read", "update", "clone"):
        done = node.serai("acl", "token", verb, "-id", token.secret, check=False)
        assert done.returncode == 1 and token.secret[9:] not in done.stdout + done.stderr
        assert (token.accessor if verb == "delete" else "acl token read -self") in done.stderr
    # Scripts repeat deletions.
    for kind in ("policy", "role", "binding-rule"):
        done = node.serai("acl", kind, "delete", "-id", token.secret)
        assert f"Nothing was deleted. No {kind.replace('-', ' ')} has the " in done.stderr
        assert done.stdout == "" and token.secret[9:] not in done.stderr
    for given, caller in [(token.secret, token), (token.secret[:-1], None)]:
        done = node.serai("acl", "token", "delete", "-id", given, token=caller, check=False)
        assert done.returncode == 1 and token.secret[9:-1] not in done.stderr
    assert "Nothing was deleted" in node.serai("acl", "auth-method", "delete", "-name", "none").stderr
    assert "deleted successfully" in node.serai("acl", "token", "delete", "-id", token.accessor).stdout
    assert "Nothing was deleted" in node.serai("acl", "token", "delete", "-id", token.accessor).stderr


def test_commands_show_the_warnings_about_an_auth_method(cluster):
    cluster.expect("an auth method has a doubtful setting")
    config = '{"JWKSURL": "https://u:SEKRET@127.0.0.1/keys"}'
    done = cluster.agent().serai("acl", "auth-method", "create", "-name", "ci", "-type", "jwt", "-config", config)
    assert done.stderr.startswith("Warning: JWKSURL contains a credential")
