# takes: 100 s
# needs: chromium, axe-core-python 0.1.0
"""The pages Now and Services follow a service without a reload, and go on after all servers were lost."""

import urllib.parse

import pytest
from harness import READER, Interface, Workload, elements, eventually, free_port

ODD = 'a/b?c#d%20"><img src=x onerror=alert(1)> ü'
NODE = {"Node": "n", "Address": "10.0.0.1"}


def register_shop(cluster, status):
    """A service that calls web."""
    check = {"CheckID": "shop", "ServiceID": "shop", "Status": status, "Output": "web is slow"}
    cluster.any_server().put("/v1/catalog/register", {**NODE, "Service": {"Service": "shop"}, "Check": check})
    calls = {"DestinationServiceName": "shop", "Upstreams": [{"DestinationName": "web", "LocalBindPort": 9001}]}
    proxy = {"Kind": "connect-proxy", "Service": "shop-sidecar-proxy", "Port": 9002, "Proxy": calls}
    cluster.any_server().put("/v1/catalog/register", {**NODE, "Service": proxy})


@pytest.fixture(scope="module")
def workload(cluster):
    with Workload(free_port(), lambda _: "well") as running:
        check = {"HTTP": f"http://127.0.0.1:{running.port}/", "Interval": "1s", "Status": "passing"}
        definition = {"Name": "web", "Port": running.port, "Check": check}
        cluster.agent().put("/v1/agent/service/register", definition, token=cluster.service_token("web"))
        cluster.any_server().put("/v1/catalog/register", {**NODE, "Service": {"Service": ODD}})
        yield running


@pytest.fixture(autouse=True)
def set_web(cluster, workload):
    """Makes the service web `passing` or `critical`. Each test begins while all is well."""

    def set_status(status):
        workload.respond = lambda _: (200 if status == "passing" else 503, "no <b>disk</b>")
        eventually(lambda: cluster.any_server().get("/v1/health/checks/web")[0]["Status"] == status)

    register_shop(cluster, "passing")
    set_status("passing")
    return set_status


@pytest.fixture(scope="module")
def reader(cluster):
    return cluster.token(READER)


@pytest.fixture(autouse=True)
def servers_are_hidden(browser):
    """While all is well, Now asks for the servers. Without operator:read it leaves them out."""
    browser.expect("403.*/v1/(operator/servers|peerings)$")


def test_now_tells_of_a_failure_what_changed_before_who_is_hit_and_its_end(browser, cluster, set_web):
    token = cluster.token(READER + 'key_prefix "config/" { policy = "read" }')
    cluster.any_server().put("/v1/kv/config/web/color", "red")
    pages = [Interface(browser, node, "/ui/", token) for node in (cluster.any_server(), cluster.agent(2))]
    for page in pages:
        page.headline("All is well")
        page.evaluate("window.isSame = true")
    set_web("critical")
    for page in pages:
        page.headline("web is failing")
        # The output is shown as text.
        page.shows("no <b>disk</b>", ".out")
        page.shows("since", ".since")
        assert page.evaluate("document.title") == "1 failing · Serai dc1"
        page.shows("config/web/color created", ".prior")
    register_shop(cluster, "critical")
    for page in pages:
        # What fails after something that it calls stands under that.
        page.shows("instance fails: web is slow", ".hits")
        page.headline("web is failing")
        page.has(".fail", 1)
    register_shop(cluster, "passing")
    for page in pages:
        # What has failed stays for a while.
        page.shows("shop is healthy again since", ".again")
    set_web("passing")
    for page in pages:
        page.headline("All is well")
        page.shows("web is healthy again", ".log")
        # The last day is only there while all is well.
        page.until("/^Last failureweb, .* for \\d+ (s|min)$/.test(document.querySelector('.ahead div')?.textContent)")
        page.has(".calm .sky .c")
        assert page.evaluate("window.isSame"), "the page was loaded again"


def test_the_keyboard_leads_to_a_service_back_and_to_its_intentions(browser, cluster, reader):
    page = Interface(browser, cluster.agent(), "/ui/", reader)
    page.headline("All is well")
    page.press("]")
    page.headline("Services")
    page.press("f")
    page.type("we")
    page.has("tbody a", 1)
    page.until("location.search == '?filter=we'")
    page.press("Escape")
    assert page.evaluate("document.querySelector('#search').value") == "we"
    page.press("j", "Enter")
    page.headline("web")
    page.has("td .sign.passing")
    assert page.evaluate("location.pathname") == "/ui/dc1/services/web"
    page.evaluate("history.back()")
    page.holds("#search", "we")
    page.has("tbody a", 1)
    page.press("j", ".")
    page.until("document.querySelector('dialog h2')?.textContent == 'web'")
    page.press("j", "j", "Enter")
    page.holds("[name=destination]", "web")
    assert page.evaluate("location.pathname + location.search") == "/ui/dc1/intentions?destination=web"


def test_services_are_found_by_node_and_address(browser, cluster, reader):
    """Only the servers know on which nodes a service is."""
    page = Interface(browser, cluster.agent(), "services", reader)
    searches = {"node:AGENT-1": ["web"], "10.0.0.1 sho": ["shop"], "node:agent 10.0.0.1": [], 'node:"x': []}
    for text, wanted in searches.items():
        page.load(f"services?filter={urllib.parse.quote(text)}")
        page.headline("Services")
        page.until("/^(\\d+ of|None of)/.test(document.querySelector('h1 + p').textContent)")
        assert page.evaluate(f"{elements('tbody a')}.map(one => one.textContent)") == wanted, text


def test_a_service_that_passes_again_shows_when_it_failed(browser, cluster, reader, set_web):
    set_web("critical")
    set_web("passing")
    page = Interface(browser, cluster.agent(), "services?filter=web", reader)
    page.has("tbody .hours .c")
    page.load("services/web")
    page.has("tbody .sky .c")


def test_go_to_finds_an_intention(browser, cluster, reader):
    cluster.any_server().put("/v1/connect/intentions/exact?source=shop&destination=web", {"Action": "allow"})
    page = Interface(browser, cluster.agent(), "services/web", reader)
    page.headline("web")
    page.press("/")
    page.until("document.activeElement.type == 'search'")
    page.type("shop →")
    page.until("document.querySelector('dialog li')?.textContent == 'shop → webintention'")
    page.press("Enter")
    page.holds("[name=source]", "shop")
    page.until("document.querySelector('.answer')?.textContent.startsWith('Yes')")


def test_bookmarks_of_consuls_interface_open_and_names_are_never_markup(browser, cluster, reader):
    page = Interface(browser, cluster.any_server(), "/ui/", reader)
    page.headline("All is well")
    for path, headline in {
        "overview/catalog-health": "All is well",
        "services?status=critical": "Services",
        "services/web/topology": "web",
        "/ui/_default/~default/dc1/services/web/instances/agent-1/web/health-checks": "web",
        "/ui/#/dc1/services/web": "web",
        f"services/{urllib.parse.quote(ODD, safe='')}": ODD,
    }.items():
        page.load(path)
        page.headline(headline)
        assert page.evaluate("document.images.length") == 0
    page.has("td .sign")


def test_the_pages_have_no_barriers_on_narrow_and_wide_screens(browser, cluster, reader):
    page = Interface(browser, cluster.agent(), "now", reader, width=360)
    for path in ["now", "services", "services/web"]:
        assert page.barriers_at(path, "h1") == []
    page.resize(1920)
    for path in ["services?chosen=web", "nodes?chosen=agent-1"]:
        assert page.barriers_at(path, ".peek:not(:empty, [hidden])") == []


def test_a_page_keeps_its_state_while_all_servers_are_lost_and_goes_on(browser, cluster, set_web):
    browser.expect("Failed to load resource.* status of 5")
    page = Interface(browser, cluster.agent(), "/ui/", cluster.token(READER + 'key_prefix "" { policy = "write" }'))
    page.headline("All is well")
    for server in cluster.servers:
        server.kill()
    page.until("document.querySelector('#notes').textContent.startsWith('No response from the servers since')", 60)
    assert page.text("h1") == "All is well"
    # What would change something is off.
    page.click("Keys", "header a")
    button = f"{elements('main button')}.find(one => one.textContent == 'New key…')"
    page.until(f"{button}?.disabled")
    cluster.start()
    page.until("document.querySelector('#notes').textContent == ''", 60)
    page.until(f"{button}?.disabled === false")
    page.click("Now", "header a")
    set_web("critical")
    page.headline("web is failing")
