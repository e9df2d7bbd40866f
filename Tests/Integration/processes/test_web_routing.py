# takes: 80 s
# needs: chromium, axe-core-python 0.1.0, envoy 1.36.4
"""The pages of services and gateways draw where calls go, with the calls that real Envoys have counted."""

import collections

import pytest
from harness import PRODUCTION, READER, Interface, Mesh, elements, eventually, free_port

ENVOY_VERSION = "1.36.4"
SETTING = PRODUCTION.sized(servers=1, agents=2)
MARKUP = "/<img src=x onerror=alert(1)>"
SUBSETS = {name: {"Filter": f"Service.Meta.version == {name}"} for name in ("v1", "v2", "v3")}


def split(first):
    legs = [{"Weight": first, "ServiceSubset": "v1"}, {"Weight": 100 - first, "ServiceSubset": "v2"}]
    return {"Kind": "service-splitter", "Name": "api", "Splits": legs}


def subsets_called(node):
    pairs = node.get("/v1/internal/traffic?subsets")["Pairs"]
    return {pair.get("Subset"): pair["Requests"] for pair in pairs if pair["Source"] == "web"}


@pytest.fixture(scope="module")
def shop(cluster, envoy):
    """web calls api, which has two versions and a standby. Yields the mesh, the instances, and who answered web."""
    with Mesh(cluster, envoy) as mesh:
        mesh.use_http()
        mesh.allow("web", "api")
        failover = {"v2": {"Service": "standby"}}
        canary = {"Match": {"HTTP": {"PathPrefix": MARKUP}}, "Destination": {"ServiceSubset": "v2", "NumRetries": 2}}
        mesh.write({"Kind": "service-resolver", "Name": "api", "Subsets": SUBSETS, "Failover": failover}, split(90))
        mesh.write({"Kind": "service-router", "Name": "api", "Routes": [canary]})
        mesh.write({"Kind": "service-resolver", "Name": "shop", "Redirect": {"Service": "standby"}})
        api = {
            version: mesh.service("api", cluster.agent(number), id=version, Meta={"version": version})
            for number, version in [(1, "v1"), (2, "v2")]
        }
        mesh.service("standby", cluster.agent(1), envoy=False)
        web = mesh.service("web", upstreams=["api"], proxy={"Config": {"envoy_stats_flush_interval": "1s"}})
        web.envoy.wait()
        # No call tries whether the mesh is ready, because it would be counted.
        for one in api.values():
            one.envoy.wait()
            endpoint = f"{one.node.host}:{one.sidecar_port}::health_flags::healthy"
            eventually(lambda endpoint=endpoint: endpoint in web.envoy.admin("/clusters").text)
        mesh.healthy("standby")
        answers = collections.Counter()
        eventually(lambda: answers.update(web.call("api").text for _ in range(40)) or answers["v2"] > 1)
        eventually(lambda: subsets_called(web.node), lambda found: found == answers, what="all calls are counted")
        yield mesh, api, answers


@pytest.fixture(scope="module")
def reader(cluster):
    return cluster.token(READER)


def shows_box(page, name, *texts):
    """Waits until the box of a target has these texts."""
    box = f"{elements('.target')}.find(one => one.querySelector('h3').textContent.trim() == {name!r})"
    for text in texts:
        page.until(f"{box}?.innerText.includes({text!r})")


def test_each_subset_has_its_share_its_instances_and_its_calls(browser, cluster, shop, reader):
    mesh, _, answers = shop
    page = Interface(browser, cluster.agent(), "services/api", reader, width=1360)
    shows_box(page, "v1", "1 instance passes", "agent-1", f"{answers['v1']} requests", "Service.Meta.version == v1")
    shows_box(page, "v2", "agent-2", f"{answers['v2']} requests", "Fails over to standby")
    shows_box(page, "standby", "Standby for v2")
    shows_box(page, "v3", "No instance matches", "No route leads here")
    page.shows(f"Path begins with {MARKUP} · 2 retries", ".ports")
    assert page.evaluate("document.images.length") == 0
    legs = f"{elements('.route li')}.map(one => one.textContent).join()"
    assert page.evaluate(legs) == "to v2,to v190 %,to v210 %"
    # Three legs, and the failover with its tip.
    page.has(".links path", 5)
    mesh.write(split(75))
    page.until(f"{legs} == 'to v2,to v175 %,to v225 %'")
    mesh.write(split(90))
    # Programs that know no subsets get one row for the pair.
    (pair,) = cluster.agent().get("/v1/internal/traffic")["Pairs"]
    assert pair["Requests"] == answers.total()


def test_a_failover_is_shown_while_it_lasts(browser, cluster, shop, reader):
    _, api, _ = shop
    page = Interface(browser, cluster.agent(), "services/api/routing", reader)
    for one in api.values():
        one.workload.stop()
    shows_box(page, "v2", "The only instance fails", "Its calls fail over to standby now")
    shows_box(page, "standby", "Takes the calls for v2 now")
    page.shows("Calls to v1 fail.", ".routing")
    page.has(".links .bad", 1)
    for one in api.values():
        one.workload.start()
    shows_box(page, "standby", "Standby for v2")
    page.has(".links .bad", 0)


@pytest.mark.usefixtures("shop")
def test_the_list_marks_routing_and_has_a_redirect_without_instances(browser, cluster, reader):
    page = Interface(browser, cluster.agent(), "services", reader)
    marked = f"{elements('tbody .routed')}.map(one => one.closest('td').textContent + ' ' + one.ariaLabel).join('; ')"
    page.until(f"{marked} == 'api has routes, split, subsets and failover; shop has redirect'")
    page.fill("#search", "routing:redirect")
    page.has("tbody a", 1)
    page.click("shop", "tbody a")
    page.shows("It has no instance of its own")
    page.shows("shop redirects to standby", ".route")
    page.click("standby", ".target a")
    page.shows("The routing of api, shop leads here")


@pytest.mark.usefixtures("shop")
def test_a_small_token_is_told_what_it_may_not_see(browser, cluster):
    token = cluster.token('service "api" { policy = "read" }\nnode_prefix "" { policy = "read" }')
    page = Interface(browser, cluster.agent(), "services/api", token)
    shows_box(page, "standby", 'Your token may not see its instances (service "standby", read)')
    shows_box(page, "v1", "No instance that your token may see")
    page.shows("instances and calls may be missing", ".routing")
    assert "fail." not in page.text(".routing"), "what is hidden is taken for what has failed"
    page.visit("services")
    page.has("tbody a", 1)


def test_gateways_show_their_listeners_and_routes(browser, cluster, shop, reader):
    mesh, _, _ = shop
    port = free_port()
    listeners = [{"Name": "site", "Port": port, "Protocol": "http"}, {"Name": "db", "Port": 5432, "Protocol": "tcp"}]
    rules = [{"Matches": [{"Path": {"Match": "prefix", "Value": "/old"}}], "Services": [{"Name": "web"}]}]
    rules.append({"Services": [{"Name": "standby"}]})
    parents = [{"Kind": "api-gateway", "Name": "front"}]
    inside = [{"Port": 8080, "Protocol": "http", "Services": [{"Name": "api", "Hosts": ["api.example.com"]}]}]
    mesh.write(
        {"Kind": "api-gateway", "Name": "front", "Listeners": listeners},
        {"Kind": "http-route", "Name": "site", "Parents": parents, "Hostnames": ["shop.example.com"], "Rules": rules},
        {"Kind": "ingress-gateway", "Name": "way-in", "Listeners": inside},
        {"Kind": "service-defaults", "Name": "bank", "Destination": {"Addresses": ["bank.example"], "Port": 443}},
        {"Kind": "terminating-gateway", "Name": "way-out", "Services": [{"Name": "bank", "CAFile": "/ca.pem"}]},
    )
    mesh.allow("front", "standby")
    mesh.gateway("api", "front")

    page = Interface(browser, cluster.agent(), "services/front", cluster.token(READER + 'mesh = "read"'))
    for text in [f"Port {port} · site · http", "shop.example.com", "Path begins with /old", "Nothing is reached"]:
        page.shows(text, ".ports")
    shows_box(page, "web", "The gateway may not call it")
    shows_box(page, "standby", "1 instance passes")
    page.shows("Calls to web fail.", ".routing")
    page.visit("services/way-in")
    page.shows("No instance of this gateway is registered")
    page.shows("api.example.com", ".ports")
    page.shows("90 %", ".ports")
    # The calls of web have not come through this gateway.
    shows_box(page, "api v1", "no calls")
    page.visit("services/way-out")
    page.shows("Calls to bank · with TLS", ".ports")
    shows_box(page, "bank", "bank.example:443", "which has no healthy instance")
    page.close()

    page = Interface(browser, cluster.agent(), "services/front", reader)
    page.shows(f"Port {port}", ".ports")
    page.shows('Your token may not read its routes (mesh = "read")', ".ports")
    assert "shop.example.com" not in page.text()


@pytest.mark.usefixtures("shop")
def test_the_drawing_has_no_barriers_on_narrow_and_wide_screens(browser, cluster, reader):
    page = Interface(browser, cluster.agent(), "now", reader)
    for width in (360, 1360):
        page.resize(width)
        assert page.barriers_at("services/api", ".target") == []
