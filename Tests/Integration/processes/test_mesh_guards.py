# takes: 100 s
# needs: envoy, envoy 1.36.4
"""A guard fails closed in any order of filters, and its changes fail no allowed call."""

import base64
import contextlib
import hmac
import itertools
import json
import socket
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from harness import PRODUCTION, Connection, eventually, find_envoy, free_port, request, stays

SETTING = PRODUCTION.sized(servers=1, agents=1)
GATEWAY = {"ProxyType": "api-gateway"}
REWRITE = "local h = handle:headers() h:replace(':path', h:get('x-path') or h:get(':path'))"


def lua(code, event="request", **arguments):
    script = f"function envoy_on_{event}(handle) {code} end"
    arguments = {"Listener": "inbound", "Script": script, **arguments}
    return {"Name": "builtin/lua", "Required": True, "Arguments": arguments}


def authz(target, service="HttpService", **arguments):
    place = {"Service": {"Name": target}} if isinstance(target, str) else {"URI": f"127.0.0.1:{target}"}
    config = {service: {"Target": {**place, "Timeout": "10s"}}}
    return {"Name": "builtin/ext-authz", "Arguments": {"Config": config, **arguments}}


def defaults(*extensions, name="api", protocol="http"):
    return {"Kind": "service-defaults", "Name": name, "Protocol": protocol, "EnvoyExtensions": extensions}


def start(mesh):
    """A service that calls itself, and responds with the header `x-mark`."""
    mesh.write(defaults())
    mesh.allow("*", "api")
    api = mesh.service("api", upstreams=["api"], respond=lambda one: one.headers.get("x-mark", "none"))
    api.reaches("api")
    return api


def write_gateway(mesh):
    """`/open` and `/secret` of the host `shop` lead to the service. So does `/admin`, with a token."""
    port, keys = free_port(), json.dumps({"keys": [{"kty": "oct", "alg": "HS256", "k": "a" * 44}]}).encode()
    rules = [
        {"Matches": [{"Path": {"Match": "prefix", "Value": path}}], "Services": [{"Name": "api"}], "Filters": filters}
        for path, filters in [("/open", {}), ("/secret", {}), ("/admin", {"JWT": {"Providers": [{"Name": "p"}]}})]
    ]
    mesh.write(
        {"Kind": "jwt-provider", "Name": "p", "JSONWebKeySet": {"Local": {"JWKS": base64.b64encode(keys).decode()}}},
        {"Kind": "api-gateway", "Name": "edge", "Listeners": [{"Port": port, "Protocol": "http"}]},
        {"Kind": "http-route", "Name": "r", "Parents": [{"Name": "edge"}], "Hostnames": ["shop"], "Rules": rules},
    )
    return port


def start_gateway(mesh):
    port, envoy = write_gateway(mesh), mesh.gateway("api", "edge")
    url = f"http://{envoy.node.host}:{port}"
    eventually(lambda: request(url + "/open", headers={"Host": "shop"}).ok)
    return envoy, url


def apply(mesh, envoy, entry):
    def responses():
        return sum(kind["Answers"] for kind in envoy.stream()["Resources"])

    before = responses()
    mesh.write(entry)
    eventually(lambda: responses() > before)
    envoy.wait()
    eventually(lambda: not envoy.stat("total_listeners_warming"))


def test_no_order_of_filters_skips_the_server_or_a_token(mesh):
    api = start(mesh)
    envoy, url = start_gateway(mesh)
    judge = mesh.workload(lambda one: "" if one.headers["Authorization"] else (401, "no"))
    script = lua(REWRITE + " h:replace(':authority', 'shop')", **GATEWAY)
    for order in itertools.permutations([authz(judge.port, **GATEWAY), script]):
        apply(mesh, envoy, defaults(*order, name="edge"))
        for host, path, goal, key in itertools.product(
            ["shop", "other"], ["/open", "/none"], ["/open", "/admin", "/none"], ["", "key"]
        ):
            api.workload.requests.clear()
            status = request(url + path, headers={"Host": host, "x-path": goal, "Authorization": key}).status
            assert status == ({"/open": 200, "/admin": 403, "/none": 404}[goal] if key else 401), (host, path, goal)
            assert len(api.workload.requests) == (status == 200)


def test_each_failure_of_a_required_script_stops_the_message(mesh):
    api = start(mesh)
    count = "local n = 0 for chunk in handle:bodyChunks() do n = n + chunk:length() end "
    failures = [
        count + "error('a')",
        "handle:trailers() error('a')",
        "coroutine.yield()",
        "for _ in pairs(handle:headers()) do error() end",
    ]
    for event, code in itertools.product(["request", "response"], failures):
        apply(mesh, api.envoy, defaults(lua(code, event)))
        api.workload.requests.clear()
        response = request(f"http://127.0.0.1:{api.upstreams['api']}", "POST", "order")
        assert (response.status, response.text) == (500, "a required script has failed"), (event, code)
        assert len(api.workload.requests) == (event == "response")
    apply(mesh, api.envoy, defaults(lua(count + "handle:headers():add('x-mark', n)")))
    assert request(f"http://127.0.0.1:{api.upstreams['api']}", "POST", "a" * 200_000).text == "200000"


def test_scripts_and_logs_know_the_caller(mesh, folder):
    api, log = start(mesh), folder / "log"
    code = """local c = handle:streamInfo():dynamicMetadata():get('consul')
        local all = {c.service, c.namespace, c.partition, c.datacenter, c['trust-domain']}
        handle:headers():replace('x-mark', table.concat(all, ' '))"""
    apply(mesh, api.envoy, defaults(lua(code)))
    domain = api.node.get("/v1/agent/connect/ca/roots")["TrustDomain"]
    claim = {"X-Forwarded-Client-Cert": f"URI=spiffe://{domain}/ns/default/dc/dc1/svc/billing"}
    # The first call takes a connection from before the script.
    for _ in range(2):
        assert api.call("api", headers=claim).text == f"api default default dc1 {domain}"
    line = "%DYNAMIC_METADATA(consul:service)% got %RESPONSE_CODE%"
    logs = {"Enabled": True, "Type": "file", "Path": str(log), "TextFormat": line}
    mesh.write(defaults(), {"Kind": "proxy-defaults", "Name": "global", "AccessLogs": logs})
    mesh.deny("api", "api")
    eventually(lambda: not api.call("api").ok and log.exists() and "api got 403" in log.read_text())


def test_a_script_on_an_earlier_connection_gets_no_request_past_the_intentions(mesh):
    api = start(mesh)
    rules = [{"Action": one, "HTTP": {"PathPrefix": path}} for one, path in [("deny", "/secret"), ("allow", "/")]]
    entry = {"Kind": "service-intentions", "Name": "api", "Sources": [{"Name": "api", "Permissions": rules}]}
    apply(mesh, api.envoy, entry)
    apply(mesh, api.envoy, defaults(lua(REWRITE)))
    assert api.call("api", headers={"x-path": "/secret"}).status == 403


@pytest.mark.parametrize(("place", "version"), [("inbound", ""), ("outbound", "1.36.4"), ("gateway", "")])
def test_changes_under_busy_and_idle_connections(mesh, place, version):
    def decide(one):
        time.sleep(0.03)
        return (401, "no") if one.path.startswith("/secret") else ""

    mesh.envoy = find_envoy(version)
    api = start(mesh)
    envoy, url, name = api.envoy, f"http://127.0.0.1:{api.upstreams['api']}", "api"
    of_server, of_script = {"ListenerType": place}, {"Listener": place}
    if place == "gateway":
        (envoy, url), name, of_server, of_script = start_gateway(mesh), "edge", GATEWAY, GATEWAY
    first, second = (authz(mesh.workload(decide).port, **of_server) for _ in range(2))
    code = "if handle:headers():get(':path'):find('^/secret') then handle:respond({[':status'] = '401'}) end"
    script, numbers = lua(code, **of_script), itertools.count()

    def post(link, path):
        return link.ask(f"{path}/{next(numbers)}", "POST", "order", headers={"Host": "shop"}).status

    def call(path, done):
        with Connection(url, None) as link:
            return {post(link, path) for _ in itertools.takewhile(lambda _: not done.wait(0.005), range(2000))}

    steps = [[], [first], [second], [script, second], [script], [first], [first, second], [second], []]
    for old, new in itertools.pairwise(steps):
        done = threading.Event()
        with ThreadPoolExecutor(12) as pool, contextlib.ExitStack() as held:
            held.callback(done.set)
            idle = [held.enter_context(Connection(url, None)) for _ in range(12)]
            assert set(pool.map(post, idle, ["/open"] * 12)) == {200}
            allowed = [pool.submit(call, "/open", done) for _ in range(3)]
            denied = [pool.submit(call, "/secret", done) for _ in range(2 if old and new else 0)]
            apply(mesh, envoy, defaults(*new, name=name))
            assert not new or post(idle.pop(), "/secret") == 401
            assert {post(link, "/open") for link in idle} == {200}
        assert all(one.result() == {200} for one in allowed), (old, new, [one.result() for one in allowed])
        assert all(one.result() == {401} for one in denied), (old, new, [one.result() for one in denied])
    paths = [one.path for one in api.workload.requests if one.method == "POST"]
    assert len(paths) == len(set(paths))
    assert not envoy.stat("update_rejected")


def test_a_valid_token_passes_while_its_demand_comes_and_goes(mesh):
    def encoded(data):
        return base64.urlsafe_b64encode(data).rstrip(b"=")

    def call(address):
        with Connection(address, None) as link:
            turns = itertools.takewhile(lambda _: not done.is_set(), range(20_000))
            return {link.ask("/admin", headers=headers).status for _ in turns}

    api, done = start(mesh), threading.Event()
    envoy, url = start_gateway(mesh)
    content = encoded(b'{"alg":"HS256"}') + b"." + encoded(b'{"sub":"a"}')
    token = content + b"." + encoded(hmac.digest(base64.b64decode("a" * 44), content, "sha256"))
    headers = {"Host": "shop", "Authorization": f"Bearer {token.decode()}"}
    demands = [{}, {"JWT": {"Providers": [{"Name": "p"}]}}]
    route = {"Kind": "http-route", "Name": "r", "Parents": [{"Name": "edge"}]}
    routes = [{**route, "Rules": [{"Services": [{"Name": "api"}], "Filters": one}]} for one in demands]
    entry = {"Kind": "service-intentions", "Name": "api", "Sources": [{"Name": "*", "Action": "allow"}]}
    intentions = [{**entry, **one} for one in reversed(demands)]
    for proxy, address, entries in [
        (envoy, url, routes),
        (api.envoy, f"http://127.0.0.1:{api.upstreams['api']}", intentions),
    ]:
        done.clear()
        with ThreadPoolExecutor(4) as pool, contextlib.ExitStack() as held:
            held.callback(done.set)
            results = pool.map(call, [address] * 4)
            for one in entries * 8:
                apply(mesh, proxy, one)
        assert list(results) == [{200}] * 4


def test_an_earlier_connection_obeys_the_mesh_entry(mesh):
    api = start(mesh)
    apply(mesh, api.envoy, {"Kind": "mesh", "HTTP": {"SanitizeXForwardedClientCert": True}})
    assert api.call("api").ok and not api.envoy.stat("http.public_listener.downstream_rq_4xx")
    assert not api.workload.requests[-1].headers["X-Forwarded-Client-Cert"]
    assert api.call("api", headers={"x_role": "admin"}).ok
    rules = {"RequestNormalization": {"HeadersWithUnderscoresAction": "REJECT_REQUEST"}}
    apply(mesh, api.envoy, {"Kind": "mesh", "HTTP": {"Incoming": rules}})
    assert api.call("api", headers={"x_role": "admin"}).status == 400


def test_only_a_removed_trusted_proxy_closes_connections(mesh):
    def trusting(*ranges):
        return {"Kind": "proxy-defaults", "Name": "global", "Config": {"envoy_gateway_trusted_proxies": ranges}}

    mesh.write(trusting("127.0.0.0/8"))
    start(mesh)
    envoy, url = start_gateway(mesh)
    with Connection(url, None) as kept, Connection(url, None) as revoked:
        assert all(link.ask("/open", headers={"Host": "shop"}).ok for link in (kept, revoked))
        apply(mesh, envoy, trusting("127.0.0.0/8", "192.0.2.1"))
        assert not envoy.stat("total_filter_chains_draining")
        assert kept.ask("/open", headers={"Host": "shop"}).ok
        apply(mesh, envoy, trusting("192.0.2.1"))
        assert not revoked.ask("/open", headers={"Host": "shop"}).ok


def test_a_guard_that_needs_http_hides_the_greeting_of_a_tcp_service(mesh):
    def greet():
        with contextlib.suppress(OSError):
            while True:
                with server.accept()[0] as link:
                    link.sendall(b"prices")

    def hears():
        with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", api.upstreams["api"]), 5) as link:
            return link.recv(9)

    with socket.create_server(("127.0.0.1", free_port())) as server:
        threading.Thread(target=greet, daemon=True).start()
        mesh.allow("api", "api")
        api = mesh.service("api", upstreams=["api"], Port=server.getsockname()[1])
        eventually(hears)
        apply(mesh, api.envoy, defaults(lua(""), protocol="tcp"))
        stays(lambda: not hears(), seconds=1)
        server.shutdown(socket.SHUT_RDWR)


def test_the_write_warns_of_a_guard_that_does_less_or_more(cluster, mesh):
    misplaced = authz(9191)
    misplaced["Arguments"]["Config"]["Timeout"] = "2s"
    mesh.write(defaults())
    write_gateway(mesh)
    mesh.write({"Kind": "terminating-gateway", "Name": "exit", "Services": [{"Name": "bank"}, {"Name": "*"}]})
    mesh.write({"Kind": "ingress-gateway", "Name": "entrance"})
    for entry, words in [
        (defaults(authz(9191, "GrpcService"), name="db", protocol="tcp"), "first bytes"),
        (defaults(authz(9191, "GrpcService")), ""),
        (defaults(lua("handle:bodyChunks()")), "whole body"),
        (defaults(authz(9191), name="edge"), "ProxyType api-gateway"),
        (defaults(authz("judge", **GATEWAY), name="edge"), "no route"),
        (defaults(authz("api", **GATEWAY), name="edge"), ""),
        (defaults(authz(9191), name="bank"), "through a terminating gateway"),
        (defaults(authz(9191), name="entrance"), "ingress gateway of this name"),
        (defaults(misplaced), "Use Target.Timeout"),
    ]:
        said = cluster.agent().serai("config", "write", "-", stdin=json.dumps(entry), check=False).stderr
        assert words in said and ("EnvoyExtensions[0]" in said) == bool(words)
