# takes: 90 s
# needs: envoy, grpcio 1.86.1
"""Envoy extensions take effect. A broken one opens no access, and holds up no deny."""

import concurrent.futures

import grpc
import pytest
from harness import eventually, free_port, request


def lua(code, listener="inbound"):
    script = f"function envoy_on_request(handle) {code} end"
    return {"Name": "builtin/lua", "Arguments": {"Listener": listener, "Script": script}}


def wasm(path, protocol="http"):
    plugin = {"Configuration": "{}", "VmConfig": {"Code": {"Local": {"Filename": str(path)}}}}
    return {
        "Name": "builtin/wasm",
        "Arguments": {"Protocol": protocol, "ListenerType": "inbound", "PluginConfig": plugin},
    }


def authz(service, target, **fields):
    config = {service: {"Target": {"Timeout": "10s", **target}, **fields}}
    return {"Name": "builtin/ext-authz", "Arguments": {"Config": config}}


def override(resource, path, value):
    patch = {"ResourceFilter": {"ResourceType": resource, "TrafficDirection": "inbound"}, "Op": "add"}
    return {"Name": "builtin/property-override", "Arguments": {"Patches": [{**patch, "Path": path, "Value": value}]}}


def required(extension):
    return {**extension, "Required": True}


def defaults(*extensions, protocol="http"):
    return {"Kind": "service-defaults", "Name": "api", "Protocol": protocol, "EnvoyExtensions": extensions}


def start(mesh, *extensions, protocol="http"):
    """A service that calls itself, and answers with the values of the header `x-mark`."""
    mesh.write(defaults(*extensions, protocol=protocol))
    mesh.allow("api", "api")
    return mesh.service("api", upstreams=["api"], respond=lambda one: ",".join(one.headers.get_all("x-mark", ["none"])))


def answers(api, status, text="", path="/"):
    eventually(lambda: api.call("api", path), lambda answer: answer.status == status and text in answer.text)


def shows(api, text):
    eventually(lambda: api.node.serai("connect", "status", check=False).stdout, lambda status: text in status)


def module():
    """A Proxy-Wasm module that adds `x-mark: wasm` to each request. All its lengths fit into one byte."""

    def sized(content):
        return bytes([len(content)]) + content

    def section(number, *items):
        return bytes([number]) + sized(bytes([len(items)]) + b"".join(items))

    def signature(parameters, results):
        return b"\x60" + sized(b"\x7f" * parameters) + sized(b"\x7f" * results)

    functions = {
        b"proxy_abi_version_0_2_1": b"",
        b"malloc": b"\x41\x20",
        b"proxy_on_context_create": b"",
        # Calls the import with the map of request headers, and with the place and length of the name and the value.
        b"proxy_on_request_headers": b"\x41\x00\x41\x08\x41\x06\x41\x0e\x41\x04\x10\x00",
    }
    exports = [sized(name) + bytes([0, place]) for place, name in enumerate(functions, 1)]
    return (
        b"\0asm\1\0\0\0"
        + section(1, signature(5, 1), signature(0, 0), signature(1, 1), signature(2, 0), signature(3, 1))
        + section(2, sized(b"env") + sized(b"proxy_add_header_map_value") + b"\0\0")
        + section(3, b"\1", b"\2", b"\3", b"\4")
        + section(5, b"\0\1")
        + section(7, sized(b"memory") + b"\2\0", *exports)
        + section(10, *(sized(b"\0" + code + b"\x0b") for code in functions.values()))
        + section(11, b"\0\x41\x08\x0b" + sized(b"x-markwasm"))
    )


@pytest.fixture
def grpc_server():
    """Collects logs and allows all calls. Yields itself, its address and the messages that it has got."""
    address, received = f"127.0.0.1:{free_port()}", []
    handler = grpc.unary_unary_rpc_method_handler(lambda message, _: received.append(message) or b"\x0a\x00")
    methods = {
        "opentelemetry.proto.collector.logs.v1.LogsService": "Export",
        "envoy.service.auth.v3.Authorization": "Check",
    }
    handlers = [grpc.method_handlers_generic_handler(name, {method: handler}) for name, method in methods.items()]
    server = grpc.server(concurrent.futures.ThreadPoolExecutor(2), handlers)
    server.add_insecure_port(address)
    server.start()
    yield server, address, received
    server.stop(None)


def test_scripts_and_modules_run_in_order_and_an_override_applies(mesh, tmp_path):
    (tmp_path / "mark.wasm").write_bytes(module())
    mark = "handle:headers():add('x-mark', '{}')".format
    extensions = [required(lua(mark("in"))), wasm(tmp_path / "mark.wasm"), lua(mark("out"), "outbound")]
    api = start(mesh, *extensions)
    answers(api, 200, "out,in,wasm")
    mesh.write(defaults(*extensions, override("route", "/request_headers_to_remove", ["x-mark"])))
    answers(api, 200, "none")
    mesh.write(defaults(required(lua("error('broken')"))))
    answers(api, 500, "a required script has failed")
    mesh.write(defaults())
    answers(api, 200)
    mesh.write(defaults(required(lua("end function envoy_on_response(handle) error('broken')"))))
    answers(api, 500, "a required script has failed")


def test_a_removed_extension_refuses_no_call_on_a_pooled_connection(mesh):
    api = start(mesh, authz("HttpService", {"URI": f"localhost:{mesh.workload(lambda _: '').port}"}))
    api.reaches("api")
    mesh.write(defaults())
    eventually(lambda: api.envoy.stat("cluster_manager.cluster_removed"), seconds=60)
    api.envoy.wait()
    assert [api.call("api").status for _ in range(3)] == [200] * 3


@pytest.mark.parametrize("protocol", ["http", "http2"])
def test_overrides_set_slow_start_and_close_idle_connections(mesh, protocol):
    patches = [
        override("cluster", "/round_robin_lb_config/slow_start_config/slow_start_window", "7s"),
        override("cluster", "/common_http_protocol_options", {"idle_timeout": "200ms"}),
    ]
    for one in patches:
        one["Arguments"]["Patches"][0]["ResourceFilter"]["TrafficDirection"] = "outbound"
    api = start(mesh, *patches, protocol=protocol)
    eventually(lambda: api.call("api") is not None and api.envoy.stat("http.public_listener.downstream_rq_total"))
    eventually(lambda: api.envoy.stat("consul.upstream_cx_idle_timeout"))
    assert '"slow_start_window": "7s"' in api.envoy.config()


def test_an_upstream_decides_and_collects_logs(mesh, grpc_server):
    _, address, received = grpc_server
    target = {"Service": {"Name": "judge"}}
    config = {"GrpcService": {"Target": target}, "Body": "from %DYNAMIC_METADATA(consul:service)%"}
    logs = {"Name": "builtin/otel-access-logging", "Arguments": {"ProxyType": "connect-proxy", "Config": config}}
    mesh.write({**defaults(protocol="grpc"), "Name": "judge"}, defaults(authz("GrpcService", target), logs))
    mesh.allow("api", "*")
    mesh.service("judge", Port=int(address.split(":")[1]))
    api = mesh.service("api", upstreams=["api", "judge"])
    eventually(lambda: api.call("api").ok and any(b"from api" in one for one in received))
    assert any(b"/svc/api" in one for one in received)


def test_an_api_gateway_runs_its_extensions(mesh):
    start(mesh)
    port, script = free_port(), lua("handle:headers():add('x-mark', 'edge')")
    script["Arguments"]["ProxyType"] = "api-gateway"
    mesh.write(
        {**defaults(script), "Name": "edge"},
        {"Kind": "api-gateway", "Name": "edge", "Listeners": [{"Port": port, "Protocol": "http"}]},
        {"Kind": "http-route", "Name": "r", "Parents": [{"Name": "edge"}], "Rules": [{"Services": [{"Name": "api"}]}]},
    )
    mesh.allow("edge", "api")
    url = f"http://{mesh.gateway('api', 'edge').node.host}:{port}/"
    eventually(lambda: request(url).text, "edge".__eq__)


def test_a_script_gets_no_request_past_the_intentions(mesh):
    api = start(mesh, lua("local h = handle:headers() h:replace(':path', h:get('x-path') or h:get(':path'))"))
    api.reaches("api")
    source = {"Name": "api", "Permissions": [{"Action": "allow", "HTTP": {"PathPrefix": "/open"}}]}
    source["Permissions"].append({"Action": "deny", "HTTP": {"PathPrefix": "/"}})
    mesh.write({"Kind": "service-intentions", "Name": "api", "Sources": [source]})
    answers(api, 403, path="/secret")
    for path, changed, status in [("/open", "/open/2", 200), ("/open", "/secret", 403), ("/secret", "/open", 403)]:
        assert api.call("api", path, headers={"x-path": changed}).status == status


def test_an_http_server_decides_and_calls_fail_without_it(mesh):
    judge = mesh.workload(lambda one: (200, "") if one.path == "/check/yes" else (401, "who are you"))
    good = authz("HttpService", {"URI": f"localhost:{judge.port}"}, PathPrefix="/check")
    api = start(mesh, good)
    answers(api, 401, "who are you")
    for target in [{"URI": f"127.0.0.1:{free_port()}"}, {"Service": {"Name": "unknown"}}]:
        mesh.write(defaults(good))
        api.reaches("api", "/yes")
        mesh.write(defaults(authz("HttpService", target)))
        answers(api, 403, path="/yes")
    shows(api, "unknown is no upstream")


@pytest.mark.parametrize("protocol", ["http", "tcp"])
def test_a_grpc_server_decides_and_gets_access_logs(mesh, grpc_server, protocol):
    server, address, received = grpc_server
    config = {
        "GrpcService": {"Target": {"URI": address}},
        "Body": "to %UPSTREAM_CLUSTER%",
        "Attributes": {"team": "shop"},
    }
    logs = {"Name": "builtin/otel-access-logging", "Arguments": {"Config": config}}
    api = start(mesh, authz("GrpcService", {"URI": address}), logs, protocol=protocol)
    api.reaches("api")
    assert any(b"/svc/api" in message for message in received)
    eventually(lambda: api.call("api").ok and any(b"to local_app" in one and b"shop" in one for one in received))
    server.stop(None).wait()
    eventually(lambda: api.call("api"), lambda answer: not answer.ok)


@pytest.mark.parametrize(
    ("extension", "protocol", "reason"),
    [
        (lua("this is no Lua"), "http", "script load error"),
        (lua("end while true do"), "http", "takes too long to load"),
        (lua("end do envoy_on_request = nil"), "http", "neither envoy_on_request"),
        (wasm("/missing/filter.wasm", "tcp"), "tcp", "filter.wasm"),
        (override("cluster", "/connect_timeout/seconds", 0), "tcp", "ConnectTimeout"),
    ],
)
def test_a_broken_extension_stops_neither_calls_nor_a_deny(mesh, extension, protocol, reason):
    mesh.cluster.expect("refuse")
    api = start(mesh, extension, protocol=protocol)
    api.reaches("api")
    shows(api, reason)
    mesh.deny("api", "api")
    eventually(lambda: api.call("api"), lambda answer: not answer.ok)


def test_a_broken_required_script_denies_calls_until_it_is_repaired(mesh):
    mesh.cluster.expect("refuse")
    api = start(mesh)
    api.reaches("api")
    mesh.write(defaults(required(lua("this is no Lua"))))
    answers(api, 403)
    shows(api, "script load error")
    mesh.write(defaults(required(lua(""))))
    api.reaches("api")
    # An earlier filter chain keeps the name of a removed script in use.
    mesh.write(defaults())
    eventually(api.envoy.config, lambda text: "a required script has failed" not in text)
    mesh.write(defaults(required(lua("this is no Lua"))))
    answers(api, 403)
    mesh.write(defaults(required(lua(""))))
    api.reaches("api")
    mesh.write(defaults(required(lua("this is no Lua")), required(lua(""))))
    answers(api, 403)


def test_code_needs_the_permission_for_the_whole_mesh(cluster, mesh):
    cluster.expect("lacks permission", "[Dd]enied")
    own = 'service "api" { policy = "write" }\n'
    owner, operator = cluster.token(own), cluster.token(own + 'mesh = "write"')
    for extension, status in [(lua(""), 403), (wasm("/a.wasm"), 403), (authz("HttpService", {"URI": ":9191"}), 200)]:
        assert cluster.any_server().ask("/v1/config", "PUT", defaults(extension), token=owner).status == status
        assert cluster.any_server().ask("/v1/config", "PUT", defaults(extension), token=operator).ok
