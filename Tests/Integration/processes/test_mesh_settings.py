# takes: 35 s
# needs: envoy
"""Real Envoys obey the settings whose effect depends on Envoy's own rules. `SettingsTableTests` has all fields."""

import json
import time

from harness import eventually, free_port, request


def echo(name):
    return lambda got: f"{name} {got.path}"


def router(service, *routes):
    return {"Kind": "service-router", "Name": service, "Routes": list(routes)}


def rule(prefix, service=None, rewrite=None):
    return {
        "Matches": [{"Path": {"Match": "prefix", "Value": prefix}}] if prefix else [],
        "Services": [{"Name": service}] if service else [],
        "Filters": {"URLRewrite": {"Path": rewrite}} if rewrite else {},
    }


def answers(ask, expected):
    """Waits until each path gets its text, or its status."""

    def look():
        found = {path: ask(path) for path in expected}
        return {path: answer.text if answer.ok else answer.status for path, answer in found.items()}

    eventually(look, lambda found: found == expected)


def rewrite(prefix, replacement):
    return {"Match": {"HTTP": {"PathPrefix": prefix}}, "Destination": {"PrefixRewrite": replacement}}


def test_a_route_may_take_longer_than_the_default_of_the_sidecar(cluster, mesh):
    def respond(got):
        if got.path == "/slow":
            time.sleep(16)
        return "done"

    route = {"Match": {"HTTP": {"PathPrefix": "/slow"}}, "Destination": {"RequestTimeout": "60s"}}
    mesh.use_http()
    mesh.write(router("api", route))
    mesh.allow("web", "api")
    mesh.service("api", cluster.agent(2), respond=respond)
    web = mesh.service("web", cluster.agent(1), upstreams=["api"])
    web.reaches("api")
    assert web.call("api", "/slow", timeout=60).text == "done"


def test_paths_arrive_as_the_entries_say_and_denials_still_hold(cluster, mesh):
    kept = {"MergeSlashes": False, "PathWithEscapedSlashesAction": "IMPLEMENTATION_SPECIFIC_DEFAULT"}
    permissions = [
        {"Action": "deny", "HTTP": {"PathPrefix": "/v1/admin"}},
        {"Action": "allow", "HTTP": {"PathPrefix": "/"}},
    ]
    mesh.write(
        {"Kind": "proxy-defaults", "Name": "global", "Config": {"Protocol": "HTTP"}},
        {"Kind": "mesh", "HTTP": {"Incoming": {"RequestNormalization": kept}}},
        {"Kind": "service-intentions", "Name": "api", "Sources": [{"Name": "web", "Permissions": permissions}]},
        router("api", rewrite("/strip", "/"), rewrite("/old/", "/new")),
    )
    mesh.service("api", cluster.agent(2), respond=echo("api"))
    web = mesh.service("web", cluster.agent(1), upstreams=["api"])
    expected = {
        "/items/tools%2Fhammer": "api /items/tools%2Fhammer",
        "/copy/ftp://shelf": "api /copy/ftp://shelf",
        "/v1//admin": 403,
        "/v1%2Fadmin": 403,
        "/strip": "api /",
        "/strip/cart?a=1": "api /cart?a=1",
        "/old/": "api /new",
        "/old/cart": "api /new/cart",
    }
    answers(lambda path: web.call("api", path), expected)


def test_each_rule_of_a_gateway_keeps_its_requests(cluster, mesh):
    port, node = free_port(), cluster.agent(1)
    rules = [rule("/billing", "billing"), rule("/none"), rule("/docs", "pages", "/public/"), rule("", "pages", "/app")]
    mesh.write(
        {"Kind": "service-defaults", "Name": "pages", "Protocol": "http"},
        {"Kind": "api-gateway", "Name": "door", "Listeners": [{"Port": port, "Protocol": "http"}]},
        {"Kind": "http-route", "Name": "site", "Parents": [{"Name": "door"}], "Rules": rules},
    )
    for name in ["pages", "billing"]:
        mesh.allow("door", name)
        mesh.service(name, cluster.agent(2), respond=echo(name))
    mesh.gateway("api", "door", node)
    expected = {
        "/billing/7": "billing /billing/7",
        "/none": 503,
        "/docs/a": "pages /public/a",
        "/docs../secret": "pages /app/docs../secret",
        "/docs%2e%2e/secret": "pages /app/docs../secret",
        "/": "pages /app",
        "/cart": "pages /app/cart",
    }
    answers(lambda path: request(f"http://{node.host}:{port}{path}"), expected)
    assert "Rules[1] leads to no service" in json.dumps(node.get("/v1/config/http-route/site")["Status"])
    assert node.logged("Rules[1] leads to no service")


def test_a_rewrite_at_an_ingress_gateway_does_not_leave_its_folder(cluster, mesh):
    port, node = free_port(), cluster.agent(1)
    any_case = rewrite("/help", "/public/")
    any_case["Match"]["HTTP"]["CaseInsensitive"] = True
    listener = {"Port": port, "Protocol": "http", "Services": [{"Name": "pages", "Hosts": ["*"]}]}
    mesh.use_http()
    mesh.write(
        router("pages", rewrite("/docs", "/public/"), any_case),
        {"Kind": "ingress-gateway", "Name": "edge", "Listeners": [listener]},
    )
    mesh.allow("edge", "pages")
    mesh.service("pages", cluster.agent(2), respond=echo("pages"))
    mesh.gateway("ingress", "edge", node)
    expected = {
        "/docs/a": "pages /public/a",
        "/HELP/a": "pages /public/a",
        "/docs../secret": "pages /docs../secret",
        "/HELP../secret": "pages /HELP../secret",
    }
    answers(lambda path: request(f"http://{node.host}:{port}{path}"), expected)
    for path, route in [("/docs/a", 1), ("/docs../secret", 3)]:
        report = node.serai("connect", "explain", "-path", path, "edge", "pages", check=False).stdout
        assert f"{route} of 3" in report, report


def test_a_gateway_listens_where_its_config_says_and_names_what_it_ignores(cluster, mesh):
    port, node, token = free_port(), cluster.agent(1), cluster.service_token("edge")
    mesh.write(
        {"Kind": "ingress-gateway", "Name": "edge", "Listeners": [{"Port": port, "Services": [{"Name": "api"}]}]}
    )
    mesh.allow("edge", "api")
    mesh.service("api", cluster.agent(2))
    config = {
        "ENVOY_GATEWAY_NO_DEFAULT_BIND": "true",
        "envoy_gateway_bind_tagged_addresses": True,
        "envoy_gateway_bind_addresses": [{"own": [{"Address": "127.0.0.92"}]}],
        "envoy_gateway_bind_adresses": "misspelt",
    }
    definition = {"Kind": "ingress-gateway", "Name": "edge", "Port": free_port(), "Proxy": {"Config": config}}
    definition["TaggedAddresses"] = {"wan": {"Address": "127.0.0.91"}}
    node.put("/v1/agent/service/register", definition, token=token)
    mesh.start_envoy(node, "edge", token, ["-proxy-id=edge"])
    expected = {"127.0.0.91": "api", "127.0.0.92": "api", "127.0.0.93": 0}
    answers(lambda host: request(f"http://{host}:{port}/"), expected)
    assert len(node.logged("Config.envoy_gateway_bind_adresses has no effect")) == 1
