# takes: 30 s
# needs: envoy
"""Which rule of an API gateway gets a request, and what a write says of rules that get none."""

import itertools
import json
from collections import Counter

import doctor
import pytest
from harness import eventually, free_port, request

SHOP = [{"Name": "shop"}]
JWT = {"Providers": [{"Name": "missing"}]}


def path(kind, value):
    return {"Path": {"Match": kind, "Value": value}}


def header(kind, **value):
    return {"Headers": [{"Match": kind, "Name": "x-role", **value}]}


def route(name, *rules, host=None):
    parts = {"Parents": [{"Name": "front"}], "Hostnames": [f"{host or name}.test"], "Rules": rules}
    return {"Kind": "http-route", "Name": name, **parts}


def report_on(mesh):
    return str(eventually(lambda: doctor.ask(mesh.cluster.agent(1)), lambda report: not report["Unseen"]))


#: Matches, each with a request that it must get: a path, and perhaps a role.
ORDERS = [
    [({}, "/v1"), (path("regex", "/v[0-9]+/admin/.*"), "/v1/admin/a")],
    [(path("prefix", "/api"), "/api/a"), (path("regex", r"^/api/\d+$"), "/api/1"), (path("regex", ".*"), "/")],
    [(path("prefix", "/v1"), "/v1/a.png"), (path("regex", r".*\.png"), "/a.png"), (path("prefix", "/"), "/")],
    [(path("regex", "/[a-z0-9/]+"), "/b"), (path("regex", "/a/[0-9]"), "/a/1"), (path("exact", "/a/2"), "/a/2")],
    [(path("prefix", "/a"), "/a"), (path("prefix", "/b"), "/b"), (path("regex", "/(a|b)/x"), "/a/x")],
    [(path("prefix", "/"), "/"), (header("present"), "/ guest"), (header("exact", Value="admin"), "/ admin")],
]


@pytest.fixture
def visit(mesh):
    node, port = mesh.cluster.agent(1), free_port()
    mesh.use_http()
    shop = mesh.service("shop", respond=lambda asked: asked.headers["x-rule"] or asked.path)
    mesh.allow("front", "shop")
    mesh.write({"Kind": "api-gateway", "Name": "front", "Listeners": [{"Port": port, "Protocol": "http"}]})
    mesh.gateway("api", "front", node)
    shop.envoy.wait()

    def visit(host, target, role=None):
        headers = {"Host": f"{host}.test"} | ({"x-role": role} if role else {})
        return request(f"http://{node.host}:{port}{target}", headers=headers)

    return visit


@pytest.fixture
def warnings(mesh, folder):
    def write(entry):
        (folder / "entry.json").write_text(json.dumps(entry))
        return mesh.cluster.agent(1).serai("config", "write", folder / "entry.json").stderr

    mesh.use_http()
    return write


def test_each_rule_gets_its_request_however_the_rules_are_written(mesh, visit):
    expected = []
    for number, order in enumerate(order for matches in ORDERS for order in itertools.permutations(matches)):
        rules = [
            {"Matches": [match], "Filters": {"Headers": [{"Set": {"x-rule": f"for {sent}"}}]}, "Services": SHOP}
            for match, sent in order
        ]
        mesh.write(route(f"a{number}", rules[0]), route(f"b{number}", *rules[1:], host=f"a{number}"))
        expected += [(f"a{number}", sent) for _, sent in order]
    eventually(
        lambda: [(host, sent) for host, sent in expected if visit(host, *sent.split()).text != f"for {sent}"],
        lambda wrong: not wrong,
    )
    assert "rule-unused" not in report_on(mesh)


def test_doctor_names_a_prefix_that_takes_some_requests_of_a_rule_with_a_token(mesh, visit):
    guarded = {"Matches": [path("regex", "/v[0-9]+/admin/.*")], "Filters": {"JWT": JWT}, "Services": SHOP}
    other = {"Matches": [path("prefix", "/v1/")], "Services": SHOP}
    mesh.write(route("a", guarded, other))
    eventually(lambda: visit("a", "/v1/admin/a").ok)
    assert "demands a JWT" in report_on(mesh)
    guarded["Matches"].append(path("regex", "/v1/admin/.*"))
    mesh.write(route("a", guarded, other))
    eventually(lambda: visit("a", "/v1/admin/a").status == 403)
    eventually(lambda: "demands a JWT" not in report_on(mesh))


def test_no_spelling_of_a_guarded_path_gets_through_an_open_rule(mesh, visit):
    def guarded(match):
        return {"Matches": [match], "Filters": {"JWT": JWT}, "Services": SHOP}

    mesh.write(route("a", guarded(path("prefix", "/v1/admin")), {"Services": SHOP}))
    mesh.write(route("b", guarded({}), {"Matches": [path("regex", "/users/[^/]+")], "Services": SHOP}))
    mesh.write(route("c", guarded({}), {"Matches": [path("prefix", "/open")], "Services": SHOP}))
    for host, target in [("a", "/v1/a%2Fb//c"), ("b", "/users/ann?next=%2F"), ("c", "/open/a%2Fb")]:
        eventually(lambda host=host, target=target: visit(host, target).text == target)
    slashes = ["/", "//", "/%2F", "/%5c", "/;x/", "/a/..%2F", "//a/"]
    spellings = [f"{first}v1{second}Admin" for first in slashes for second in ["%2f", *slashes[:-1]]]
    assert [target for target in spellings if visit("a", target).status != 403] == []
    assert [visit("b", "/users/ann%2Fdelete").status, visit("c", "/open/..%2Fadmin").status] == [403, 403]


@pytest.mark.parametrize("way", ["subset", "failover"])
def test_no_spelling_of_a_guarded_path_reaches_its_instances_under_another_name(mesh, visit, way):
    resolver = {"Kind": "service-resolver"}
    if way == "subset":
        mesh.write({**resolver, "Name": "shop", "Subsets": {"all": {"OnlyPassing": True}}})
        mesh.write({**resolver, "Name": "alias", "Redirect": {"Service": "shop", "ServiceSubset": "all"}})
    else:
        mesh.write({**resolver, "Name": "alias", "Failover": {"*": {"Service": "shop"}}})
    guarded = {"Matches": [path("prefix", "/admin")], "Filters": {"JWT": JWT}, "Services": SHOP}
    mesh.write(route("a", guarded, {"Services": [{"Name": "alias"}]}))
    eventually(lambda: visit("a", "//other").text == "//other")
    assert [visit("a", one).status for one in ("//admin", "/Admin", "/%2Fadmin")] == [403] * 3


@pytest.mark.parametrize("test", [("exact", "del"), ("regex", "del.*"), ("present", "")])
def test_no_spelling_of_a_guarded_query_gets_through_an_open_rule(mesh, visit, test):
    query = {"Match": test[0], "Name": "op", **({"Value": test[1]} if test[1] else {})}
    guarded = {"Matches": [{**path("prefix", "/q"), "Query": [query]}], "Filters": {"JWT": JWT}, "Services": SHOP}
    mesh.write(route("a", guarded, {"Services": SHOP}))
    for target in ["/other?op=%64el", "/q?top=del&a=%20&b%5B%5D=1"] + ["/q?op=get&a=%20"] * (test[0] != "present"):
        eventually(lambda target=target: visit("a", target).text, target.__eq__)
    queries = ["op=del", "op=%64el", "%6Fp=del", "op=a&op=del", "op&op=del", "a=b&o%70=de%6c&c", "a=b;op=del"]
    targets = [f"{start}?{one}" for start in ("/q", "//Q") for one in queries]
    assert [one for one in targets if visit("a", one).status != 403] == []


def test_a_rewrite_is_no_way_to_a_guarded_path_or_out_of_its_folder(mesh, visit):
    def rewriting(prefix, new, **filters):
        filters["URLRewrite"] = {"Path": new}
        return {"Matches": [path("prefix", prefix)], "Filters": filters, "Services": SHOP}

    mesh.write(route("a", rewriting("/api/admin", "/admin", JWT=JWT), rewriting("/api", "/")))
    mesh.write(route("b", rewriting("/", "/public/")))
    styles = {"Matches": [path("regex", r"/.*\.css")], "Services": SHOP}
    mesh.write(route("c", styles, {"Filters": {"JWT": JWT}, "Services": SHOP}))
    admin = {"Matches": [path("prefix", "/admin")], "Filters": {"JWT": JWT}, "Services": SHOP}
    mesh.write(route("d", admin, rewriting("/version1", "/"), rewriting("/meant", "/admin/docs")))
    honest = [
        ("d", "/version1/cart", "/cart"),
        ("d", "/meant/a", "/admin/docs/a"),
        ("a", "/api/a%2Fb", "/a%2Fb"),
        ("b", "/a%2F.git?next=/../b", "/public/a%2F.git?next=/../b"),
        ("c", "/a.css?v=1;2", "/a.css?v=1;2"),
    ]
    for host, target, seen in honest:
        eventually(lambda host=host, target=target: visit(host, target).text, seen.__eq__)
    evasive = [("a", f"/api{one}admin") for one in ["", "/", "//", "/%2F", "%2F", "/a/..%2F", "//x/", "//x//"]]
    evasive += [("d", f"/version1{one}admin") for one in ["", "/", "//", "/%2F", "//x/"]]
    evasive += [("b", one) for one in ["/..%2Fsecret", "/a%2F..?q", "/%252e%252e/secret"]]
    evasive += [("c", f"/admin{one}.css") for one in [";", "%3B", "%3F", "%23"]]
    assert [one for one in evasive if visit(*one).status != 403] == []
    # No rule is left for these.
    dots = [dot * count + end for dot in [".", "%2e", "%252E"] for count in (1, 2) for end in ["/", "%2F", ";x/"]]
    assert [one for one in dots if visit("a", f"/api{one}admin").status not in (403, 404)] == []
    assert [visit("a", one).text for one in ("/api.json", "/api//x/other")] == ["/.json", "//x/other"]
    # Newer versions of Envoy resolve these dots before the rewrite.
    answer = visit("b", "/..;/secret")
    assert answer.status == 403 or answer.text == "/public/secret"


def test_a_rule_without_a_token_passes_a_guarded_one_only_as_in_consul(mesh, visit, warnings):
    def rules(guarded, other):
        return {"Matches": [guarded], "Filters": {"JWT": JWT}, "Services": SHOP}, {"Matches": [other], "Services": SHOP}

    everything, admin = path("prefix", "/"), header("exact", Value="admin")
    assert "stays behind Rules[0]" in warnings(route("a", *rules(everything, admin)))
    assert "stays behind Rules[0]" in warnings(route("b", *rules(header("present"), admin)))
    assert "stays behind" not in warnings(route("c", *rules(everything, path("regex", "/open/.*"))))
    eventually(lambda: visit("c", "/open/a", "admin").ok)
    assert [visit(host, "/a", "admin").status for host in "abc"] == [403] * 3


def test_each_service_of_a_rule_has_its_weight_and_its_rewrite(mesh, visit):
    weights = {"/off": 0, "/a": 20_000, "/b": 20_000, "/c": 60_000}
    services = [{**SHOP[0], "Weight": weights[to], "Filters": {"URLRewrite": {"Path": to}}} for to in weights]
    mesh.write(route("a", {"Services": services}), route("b", {"Services": services[:1]}))
    eventually(lambda: visit("b", "/x").text == "/off/x")
    seen = Counter(visit("a", "/x").text for _ in range(300))
    assert set(seen) == {"/a/x", "/b/x", "/c/x"} and 130 < seen["/c/x"] < 230


def test_a_write_names_only_the_rules_that_get_no_request(warnings):
    def router(*matches):
        return {"Kind": "service-router", "Name": "shop", "Routes": [{"Match": {"HTTP": one}} for one in matches]}

    def intentions(*matches):
        permissions = [{"Action": action, "HTTP": one} for action, one in zip(("deny", "allow"), matches, strict=True)]
        return {"Kind": "service-intentions", "Name": "shop", "Sources": [{"Name": "web", "Permissions": permissions}]}

    for wide, narrow in [
        ({"PathPrefix": "/a"}, {"PathExact": "/a/b"}),
        ({"PathPrefix": "/a"}, {"PathRegex": "/a/[0-9]+"}),
        ({"PathRegex": "/[a-z].*"}, {"PathPrefix": "/a"}),
        ({"Methods": ["GET", "PUT"]}, {"Methods": ["PUT"]}),
        ({"Header": [{"Name": "X", "Prefix": "a"}]}, {"Header": [{"Name": "x", "Regex": "ab+"}]}),
    ]:
        for entry in (router, intentions):
            assert "[0] takes all its requests" in warnings(entry(wide, narrow))
            assert "no effect" not in warnings(entry(narrow, wide))
    assert "no path matches" in warnings(router({"PathRegex": "admin/.*"}))
    assert "the same requests" in warnings(route("a", {"Services": SHOP}, {"Matches": [path("regex", "/.*")]}))
    intricate = [{"Matches": [path("regex", text)]} for text in ("/(.*a.{30}|.*)", "/.*")]
    assert "too intricate" in warnings(route("a", *intricate))


def test_a_write_warns_of_empty_unknown_fields_and_of_retries_that_are_off(warnings):
    assert '"TLS" has no effect' in warnings({"Kind": "api-gateway", "Name": "front", "TLS": {"Enabled": False}})
    retries = {"RetryFilter": {"NumRetries": 0, "RetryOn": ["5xx"]}}
    assert "RetryOn has no effect: NumRetries is 0" in warnings(route("a", {"Filters": retries, "Services": SHOP}))
    router = {"Kind": "service-router", "Name": "cart", "Routes": [{"Destination": retries["RetryFilter"]}]}
    assert "NumRetries is 0" in warnings(router)
    assert not warnings({"Kind": "service-defaults", "Name": "shop", "Protocol": "http"})
    assert "Protocol" in warnings({"Kind": "service-defaults", "Name": "shop", "Protocol": "tcp"})
