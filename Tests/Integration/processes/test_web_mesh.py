# takes: 110 s
# needs: chromium, axe-core-python 0.1.0
"""The pages Mesh and Access say which rule decides, and change it. Pages from elsewhere can change nothing."""

import json
import urllib.parse

import pytest
from harness import READER, Interface, Token, Workload, elements, free_port

SERVICES = {"web": ["api", "search"], "api": ["db"], "search": ["db"], "db": []}


def tell_rates(request):
    """As a Prometheus: web sends 212 requests per second to search, of which 53 fail."""
    asked = urllib.parse.urlparse(request.path)
    if asked.path != "/api/v1/query" or request.headers["X-Team"] != "shop" or "token" in asked.query:
        return 400, "unexpected request"
    pair = {"consul_source_service": "web", "consul_destination_service": "search"}
    rate = "53" if 'envoy_response_code_class="5"' in urllib.parse.parse_qs(asked.query)["query"][0] else "212"
    return json.dumps({"data": {"result": [{"metric": pair, "value": [0, rate]}]}})


@pytest.fixture(scope="module")
def node_config():
    with Workload(free_port(), tell_rates) as prometheus:
        headers = [{"name": "X-Team", "value": "shop"}]
        yield {
            "ui_config": {"metrics_proxy": {"base_url": f"http://127.0.0.1:{prometheus.port}", "add_headers": headers}}
        }


@pytest.fixture(scope="module", autouse=True)
def services(cluster):
    """With sidecars and intentions."""
    server, node = cluster.any_server(), {"Node": "n", "Address": "10.0.0.1"}
    for name, upstreams in SERVICES.items():
        server.put("/v1/catalog/register", {**node, "Service": {"Service": name, "Port": 80}})
        calls = [{"DestinationName": one, "LocalBindPort": 9100 + port} for port, one in enumerate(upstreams)]
        proxy = {"DestinationServiceName": name, "Upstreams": calls}
        sidecar = {"Kind": "connect-proxy", "Service": f"{name}-sidecar-proxy", "Port": 21000, "Proxy": proxy}
        server.put("/v1/catalog/register", {**node, "Service": sidecar})
    server.put("/v1/config", {"Kind": "service-defaults", "Name": "search", "Protocol": "http"})
    permissions = [
        {"Action": "deny", "HTTP": {"PathPrefix": "/admin"}},
        {"Action": "allow", "HTTP": {"PathPrefix": "/", "Methods": ["GET"]}},
    ]
    exact = "/v1/connect/intentions/exact"
    server.put(f"{exact}?source=web&destination=search", {"Permissions": permissions})
    server.put(f"{exact}?source=*&destination=db", {"Action": "allow"})
    server.put(f"{exact}?source=search&destination=db", {"Action": "deny", "Description": "reads its own files"})


@pytest.fixture(scope="module")
def web_token(cluster):
    rules = 'key_prefix "web/" { policy = "write" } key "web/secret" { policy = "deny" }'
    cluster.any_server().put("/v1/acl/policy", {"Name": "web-config", "Rules": rules})
    return cluster.token(services=["web"], Description="web", Policies=[{"Name": "web-config"}])


@pytest.fixture(scope="module")
def reader(cluster):
    return cluster.token(READER)


@pytest.fixture(scope="module")
def administrator(cluster):
    return cluster.token(READER + 'acl = "write"')


def owner(cluster, service):
    """A token that may change who calls this service."""
    return cluster.token(READER + f'service "{service}" {{ policy = "read" intentions = "write" }}')


def is_allowed(node, source, destination):
    return node.get(f"/v1/connect/intentions/check?source={source}&destination={destination}")["Allowed"]


def tab_to(page, text):
    """Moves the focus until it is on the control with this text."""
    for _ in range(60):
        if page.evaluate("document.activeElement.textContent") == text:
            return
        page.press("Tab")
    pytest.fail(f"the Tab key does not reach {text!r}")


def test_pages_from_elsewhere_and_under_a_foreign_name_change_nothing(node):
    foreign = f"foreign.example:{node.port('https')}"
    for path in ["/ui/", "/ui/dc1/services"]:
        answer = node.ask(path, headers={"Host": foreign})
        assert answer.status == 403
        assert "http_config.allowed_hosts" in answer.text
    for headers in [{"Host": foreign, "Origin": f"https://{foreign}"}, {"Origin": "https://foreign.example"}]:
        assert node.ask("/v1/kv/a", "PUT", 1, headers=headers).status == 403, headers
    assert node.ask("/v1/kv/a", "PUT", 1, headers={"Host": foreign}).ok, "programs come under any name"
    assert node.ask("/v1/kv/a", "PUT", 1, headers={"Origin": node.url}).ok


def test_a_refused_call_is_allowed_and_undone_by_keyboard(browser, cluster, node):
    browser.expect("404.*/v1/config/service-intentions/api$")
    page = Interface(browser, node, "intentions?source=web&destination=api", owner(cluster, "api"))
    page.shows("No, web may not call api.")
    page.shows("nothing matches", ".decides")
    tab_to(page, "Allow this call…")
    page.press("Enter")
    page.shows("no intention", ".plan")
    assert not is_allowed(node, "web", "api"), "it was allowed before somebody said so"
    tab_to(page, "Allow it")
    page.press("Enter")
    page.shows("Yes, web may call api.")
    assert is_allowed(node, "web", "api")
    page.until("document.activeElement.textContent == 'Undo'")
    page.press("Enter")
    page.shows("No, web may not call api.")
    assert not is_allowed(node, "web", "api")
    assert node.ask("/v1/config/service-intentions/api").status == 404, "something is left of it"


def test_the_answer_for_a_request_and_each_cell_are_those_of_the_servers(browser, node, reader):
    page = Interface(browser, node, "intentions?source=web&destination=search&path=/admin/x", reader)
    page.shows("paths that begin with /admin: no", ".decides")
    page.fill("[name=path]", "/find")
    page.shows("Yes, web may call search with this request.")
    page.shows("GET of paths that begin with /: yes", ".decides")
    page.until("location.search.includes('path=%2Ffind')")
    page.has(".matrix button", len(SERVICES) * (len(SERVICES) - 1))
    for cell in page.evaluate(f"{elements('.matrix button')}.map(one => one.ariaLabel)"):
        pair, answer = cell.split(": ")
        assert is_allowed(node, *pair.split(" to ")) == answer.startswith("yes"), cell


def test_services_show_their_traffic_and_lead_to_the_reason_of_a_refusal(browser, node, reader):
    page = Interface(browser, node, "services", reader)
    row = f"{elements('tbody tr')}.find(one => one.querySelector('a').textContent == 'search')"
    page.until(f"{row}?.innerText.includes('212') && {row}.innerText.includes('25 %')")
    page.click("Requests/s", "th button")
    page.until("location.search == '?sort=Requests'")
    page.reload()
    page.until(f"{row}?.innerText.includes('212') && {row} == document.querySelector('tbody tr')")
    page.resize(950)
    page.until(f"!{row}.innerText.includes('212')")
    page.resize(1280)
    page.visit("services/search")
    page.shows("212, 25 % fail")
    page.has(".wires .bad")
    page.click(among=".refused")
    page.shows("No, search may not call db.")
    page.shows("search → db", ".decides")


def test_nothing_is_saved_if_another_changes_the_intention_at_the_same_time(browser, cluster, node):
    page = Interface(browser, node, "intentions?source=search&destination=db", owner(cluster, "db"))
    page.shows("No, search may not call db.")
    page.click(among=".change button")
    page.has(".plan")
    # Without a time to hear of it, as if both were saved in the same moment.
    page.evaluate("""(async () => {
      const headers = {'X-Consul-Token': sessionStorage['serai-token']}, original = fetch
      const entry = await (await fetch('/v1/config/service-intentions/db', {headers})).json()
      entry.Sources[0].Description = `somebody was here at ${Date.now()}`
      window.fetch = async (path, options) => {
        if (options?.method === 'PUT') {
          window.fetch = original
          await fetch('/v1/config', {method: 'PUT', headers, body: JSON.stringify(entry)})
        }
        return original(path, options)
      }
    })()""")
    page.click(among=".plan .main")
    page.shows("Somebody else has just changed this", ".plan")
    assert not is_allowed(node, "search", "db")


def test_the_page_of_a_token_says_which_rule_decides(browser, cluster, node, web_token):
    page = Interface(browser, node, "acls/tokens", cluster.token(READER + 'acl = "read"'))
    page.click("web", "td a")
    page.until(f"location.pathname == '/ui/dc1/acls/tokens/{web_token.accessor}'")
    page.fill("#right", "web/secret")
    page.shows("No, web may not read the key web/secret.")
    assert 'policy = "deny"' in page.text(".decides")
    # The text of a refused request is a question, too.
    page.fill("#right", f"token with AccessorID '{web_token.accessor}' lacks permission 'service:write' on \"api\"")
    page.shows("No, web may not write the service api.")


@pytest.mark.usefixtures("web_token")
def test_the_secret_of_a_new_token_is_shown_once(browser, cluster, node, administrator):
    page = Interface(browser, node, "acls/tokens/create", administrator)
    page.has(".choice input")
    page.fill("[name=name]", f"made at {node}")
    page.evaluate(f"{elements('.choice')}.find(one => /web-config/.test(one.textContent)).click()")
    page.press("Enter")
    made = Token(page.text("main .secret"))
    assert node.get("/v1/acl/token/self", token=made)["Policies"][0]["Name"] == "web-config"
    page.load("acls/tokens")
    page.shows(f"made at {node}")
    html = page.evaluate("document.documentElement.outerHTML")
    assert not [one for one in (made, administrator, cluster.operator) if one.secret in html], "the list shows secrets"


def test_the_pages_have_no_barriers_on_a_narrow_screen(browser, cluster, administrator, web_token):
    page = Interface(browser, cluster.agent(), "intentions", administrator, width=360)
    asked = urllib.parse.urlencode({"right": "key:read", "name": "web/secret"})
    for path, selector in {
        "services/search": ".wires path",
        "intentions?source=web&destination=search&path=/admin": ".decides",
        "acls/tokens": "td a",
        "acls/policies": "td a",
        f"acls/tokens/{web_token.accessor}?{asked}": ".decides",
        "acls/tokens/create": ".choice",
        "acls/policies/create": "textarea",
    }.items():
        assert page.barriers_at(path, selector) == []
