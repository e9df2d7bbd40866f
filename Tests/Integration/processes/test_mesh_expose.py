# takes: 45 s
# needs: envoy
"""`connect expose`, `connect proxy -register` and `?merge-central-config` at a client agent, with small tokens."""

import concurrent.futures
import json
import socket

import pages
import pytest
from harness import SERAI, eventually, free_port, request

BUILT_IN = pages.read("docs/guides/mesh/built-in-proxy.md")
ENTRY = "/v1/config/ingress-gateway/edge"
INTENTION = "/v1/connect/intentions/exact?source=edge&destination=api"
MERGE = "?merge-central-config"
FILTERED = "X-Consul-Results-Filtered-By-ACLs"


def rules(policy, *services):
    return "".join(f'service "{name}" {{ policy = "{policy}" }}\n' for name in services)


@pytest.fixture
def expose(cluster):
    def expose(*flags, service="api", intentions="write", check=True):
        own = f'service "{service}" {{\npolicy = "read"\nintentions = "{intentions}"\n}}'
        token = cluster.token('mesh = "write"\n' + rules("read", "edge") + own)
        words = ["connect", "expose", "-ingress-gateway=edge", f"-service={service}", *flags]
        return cluster.agent(1).serai(*words, token=token, check=check)

    return expose


def test_visitors_reach_exposed_services(cluster, mesh, expose):
    node, http, tcp = cluster.agent(1), free_port(), free_port()
    mesh.write(*({"Kind": "service-defaults", "Name": name, "Protocol": "http"} for name in ("api", "shop")))
    for name in ("api", "shop", "db"):
        mesh.service(name, cluster.agent(2))
    mesh.deny("edge", "api")
    assert "was a deny" in expose(f"-port={http}", "-protocol=http", "-host=api.example.com").stderr
    expose(f"-port={http}", "-protocol=http", "-host=shop.example.com", service="shop")
    assert json.loads(expose(f"-port={tcp}", "-format=json", service="db").stdout) is True
    mesh.gateway("ingress", "edge", node).wait()

    def reaches(name, port):
        url, headers = f"http://{node.host}:{port}/", {"Host": f"{name}.example.com"}
        eventually(lambda: request(url, headers=headers, timeout=5), lambda answer: answer.text == name)

    reaches("api", http)
    reaches("shop", http)
    reaches("db", tcp)


def test_exposing_does_not_override_the_permissions_for_all_callers(cluster, mesh, expose):
    source = {"Name": "*", "Permissions": [{"Action": "allow", "HTTP": {"PathPrefix": "/public"}}]}
    mesh.use_http()
    mesh.write({"Kind": "service-intentions", "Name": "api", "Sources": [source]})
    assert "Intention kept" in expose("-port=8080", "-protocol=http").stdout
    assert cluster.agent(1).ask(INTENTION).status == 404


def test_exposing_again_keeps_other_settings_and_permissions(cluster, mesh, expose):
    node = cluster.agent(1)
    service = {"Name": "api", "Hosts": ["old.example.com"], "PassiveHealthCheck": {"Interval": "5s"}}
    listener = {"Port": 8080, "Protocol": "http", "Services": [service], "TLS": {"Enabled": True}}
    source = {"Name": "edge", "Permissions": [{"Action": "allow", "HTTP": {"PathPrefix": "/public"}}]}
    mesh.use_http()
    mesh.write(
        {"Kind": "ingress-gateway", "Name": "edge", "Listeners": [listener], "Meta": {"team": "a"}},
        {"Kind": "service-intentions", "Name": "api", "Sources": [source]},
    )
    entry, intention = node.get(ENTRY), node.get(INTENTION)
    assert "Intention kept" in expose("-port=8080", "-protocol=http", "-host=new.example.com").stdout
    entry["Listeners"][0]["Services"][0]["Hosts"] = ["new.example.com"]
    assert node.get(ENTRY) | {"ModifyIndex": 0} == entry | {"ModifyIndex": 0}
    assert node.get(INTENTION) == intention


def test_wrong_values_expose_nothing(cluster, mesh, expose):
    node = cluster.agent(1)
    mesh.write({"Kind": "ingress-gateway", "Name": "edge", "Listeners": [{"Port": 80, "Services": [{"Name": "db"}]}]})
    before = node.get(ENTRY)
    for flags, reason in [
        ("", "-port is missing"),
        ("-port=70000", "from 1 to 65535"),
        ("-port=81 -protocol=udp", "for flag -protocol"),
        ("-port=81 -host=example.com", "-host needs -protocol"),
        ("-port=80 -protocol=http", "conflicting protocol"),
        ("-port=80", "leads to db"),
        ("-port=81 -protocol=http", "Error writing config entry"),
    ]:
        done = expose(*flags.split(), check=False)
        assert done.returncode == 1, flags
        assert reason in done.stderr
    assert node.get(ENTRY) == before
    assert node.ask(INTENTION).status == 404
    cluster.expect("lacks permission", "[Dd]enied")
    assert "entry is written. Run the command again" in expose("-port=81", intentions="read", check=False).stderr


def test_a_proxy_is_registered_while_it_runs_and_passes_when_it_listens(cluster, mesh):
    node, port, workload = cluster.agent(2), free_port(), mesh.workload(lambda _: "api")
    token = cluster.token(rules("write", "api", "api-proxy"))
    line = BUILT_IN.block("-register").code.replace("0.0.0.0:21000", f"{node.host}:{port}")
    words = [SERAI, *line.replace(":8080", f":{workload.port}").split()[1:], "-register-id", "a"]
    mesh.allow("web", "api")
    web = mesh.service("web", cluster.agent(1), upstreams=["api"])

    def check():
        return node.get("/v1/agent/checks").get("api-proxy-a-ttl", {})

    with socket.create_server((node.host, port)):
        proxy = mesh.spawn("api-proxy", words, node.environment(token))
        assert eventually(check, lambda found: "does not listen" in found.get("Output", ""))["Status"] == "critical"
    assert web.reaches("api").text == "api"
    assert check()["ServiceName"] == "api-proxy"
    node.put("/v1/agent/service/deregister/api-proxy-a")
    eventually(check, lambda found: found.get("Status") == "passing", what="the next heartbeat registers it again")
    proxy.stop()
    assert proxy.child.returncode == 0
    assert node.get("/v1/catalog/connect/api") == []


def test_a_proxy_that_cannot_register_says_why(cluster):
    node = cluster.agent(1)
    whole = f"-service=api -listen=127.0.0.1:{free_port()} -service-addr=127.0.0.1:{free_port()}"
    cluster.expect("lacks permission", "[Dd]enied")
    for flags, reason in [
        ("-register -sidecar-for=api", "-register needs"),
        (f"-register -service=api -upstream=db:{free_port()}", "-register needs"),
        (f"{whole} -register-id=a", "-register-id needs -register"),
        (f"{whole} -register", "followed by -proxy"),
    ]:
        done = node.serai("connect", "proxy", *flags.split(), token=cluster.service_token("api"), check=False)
        assert done.returncode == 1, flags
        assert reason in done.stderr
    assert node.get("/v1/catalog/connect/api") == []


def proxy_in(answer):
    assert answer.ok, answer
    body = answer.json()
    if isinstance(body, dict):
        return next(row["Proxy"] for row in body["Services"] if row.get("Kind"))
    return body[0].get("ServiceProxy") or body[0]["Service"]["Proxy"]


def reader(cluster, *services):
    return cluster.token(f'node "{cluster.agent(1).name}" {{ policy = "read" }}\n' + rules("read", *services))


@pytest.fixture
def lists(cluster, mesh):
    """The paths that show the sidecar of `web`. It has no checks, so only config entries change the index."""
    node = cluster.agent(1)
    upstreams = [{"DestinationName": "api", "LocalBindPort": 9191}]
    proxy = {"DestinationServiceName": "web", "Config": {"local_connect_timeout_ms": 3}, "Upstreams": upstreams}
    node.put("/v1/agent/service/register", {"Kind": "connect-proxy", "Name": "side", "Port": 21000, "Proxy": proxy})
    shared = {"protocol": "http", "max_inbound_connections": 1}
    central = {"Defaults": {"ConnectTimeoutMs": 4}, "Overrides": [{"Name": "api", "ConnectTimeoutMs": 5}]}
    own = {"MaxInboundConnections": 2, "LocalConnectTimeoutMs": 2, "UpstreamConfig": central}
    mesh.write(
        {"Kind": "proxy-defaults", "Name": "global", "Config": shared, "Mode": "transparent"},
        {"Kind": "service-defaults", "Name": "web", **own},
        {"Kind": "service-defaults", "Name": "api", "Protocol": "grpc"},
    )
    paths = [f"/v1/{area}/{rest}" for area in ("catalog", "health") for rest in ("service/side", "connect/web")]
    paths.append(f"/v1/catalog/node-services/{node.name}")
    for server in cluster.servers:
        # After a linearizable read, the stale ones of this server have all of the above.
        server.get(paths[0])
    return paths


def test_only_reads_that_ask_for_it_get_the_defaults(cluster, lists, node):
    token = reader(cluster, "side", "web", "api")
    for path in lists:
        for mode in ("", "", "&stale", "&cached"):
            merged = proxy_in(node.ask(path + MERGE + mode, token=token))
            assert merged["Config"] == {"protocol": "http", "max_inbound_connections": 2, "local_connect_timeout_ms": 3}
            assert merged["Mode"] == "transparent"
            configs = {one["DestinationName"]: one["Config"] for one in merged["Upstreams"]}
            assert configs == {"api": {"protocol": "grpc", "connect_timeout_ms": 5}, "*": {"connect_timeout_ms": 4}}
            plain = proxy_in(node.ask(path + mode.replace("&", "?"), token=token))
            assert plain["Config"] == {"local_connect_timeout_ms": 3}


def test_a_merged_read_wakes_when_an_entry_changes(cluster, mesh, lists, node):
    token = reader(cluster, "side", "web", "api")
    for change, spoken in [
        (lambda: mesh.write({"Kind": "service-defaults", "Name": "api", "Protocol": "tcp"}), "tcp"),
        (lambda: mesh.delete("service-defaults", "api"), "http"),
        (lambda: mesh.delete("proxy-defaults", "global"), None),
    ]:
        paths = [f"{path}{MERGE}&wait=60s&index={node.ask(path + MERGE, token=token).index}" for path in lists]
        with concurrent.futures.ThreadPoolExecutor(len(paths)) as pool:
            waiting = [pool.submit(node.ask, path, token=token) for path in paths]
            assert not concurrent.futures.wait(waiting, timeout=0.5).done
            change()
            for one in waiting:
                assert proxy_in(one.result(20))["Upstreams"][0]["Config"].get("protocol") == spoken


def test_entries_that_a_token_may_not_read_are_not_merged(cluster, lists):
    node, path = cluster.agent(1), lists[0] + MERGE
    assert FILTERED not in node.ask(path, token=reader(cluster, "side", "web", "api")).headers
    answer = node.ask(path, token=reader(cluster, "side"))
    assert answer.headers[FILTERED] == "true"
    assert proxy_in(answer)["Config"]["max_inbound_connections"] == 1
    assert [one["Config"] for one in proxy_in(answer)["Upstreams"]] == [{"protocol": "http"}]
    assert node.get(path, token=reader(cluster, "web")) == []


def test_a_gateway_gets_the_defaults_too(cluster, mesh, expose):
    node = cluster.agent(1)
    mesh.use_http()
    expose("-port=8080", "-protocol=http")
    node.put("/v1/agent/service/register", {"Kind": "ingress-gateway", "Name": "edge", "Port": 8443})
    answer = node.ask("/v1/health/ingress/api" + MERGE, token=reader(cluster, "edge", "api"))
    assert proxy_in(answer)["Config"] == {"protocol": "http"}
