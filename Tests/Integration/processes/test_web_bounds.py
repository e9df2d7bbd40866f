# takes: 180 s
# needs: chromium
"""What holds for all pages of the web interface: old addresses, the keyboard, size, contrast, and lists that rest."""

import itertools
import re
import urllib.parse

import pytest
from harness import READER, Interface, Load, Token, eventually, stays

MOST_BYTES = 100_000
SERVICES = 300
# The scripts of the other pages come when the browser is idle. This holds them back.
HOLD = """
window.held = [], window.whenIdle = requestIdleCallback
window.requestIdleCallback = call => held.push({ call, time: performance.now() })
"""

# Each address with the page's headline, and the section that stands in sight.
ADDRESSES = [
    *((path, "a is failing", "") for path in ["", "/overview", "/overview/catalog-health", "/license", "/now"]),
    ("/services", "Services", ""),
    *((f"/services/a{rest}", "a", "instances") for rest in ["", "/instances", "/services"]),
    *((f"/services/a/{part}", "a", "calls") for part in ["topology", "upstreams"]),
    ("/services/a/intentions", "a", "callers"),
    ("/services/a/tags", "a", "about"),
    *((f"/services/a/instances/n/a-1{rest}", "a", "instance") for rest in ["", "/health-checks", "/metadata"]),
    ("/services/a/n/a-1", "a", "instance"),
    ("/nodes", "Nodes", ""),
    *((f"/nodes/n{rest}", "n", "services") for rest in ["", "/service-instances"]),
    ("/nodes/n/metadata", "n", "about"),
    ("/kv", "Keys", ""),
    ("/kv/config/", "config/", ""),
    ("/kv/config/color/edit", "config/color", "value"),
    ("/kv/config/create", "config/", "asked"),
    ("/intentions", "Who may call whom", "try"),
    ("/intentions/create", "Who may call whom", "try"),
    ("/overview/server-status", "", "servers"),
]


def set_checks(server, states):
    """`states` has at most 64 pairs: the number of a service, and the status of its check."""
    checks = [{"Node": "m", "CheckID": f"c{one}", "ServiceID": f"s{one:03}", "Status": state} for one, state in states]
    return server.ask("/v1/txn", "PUT", [{"Check": {"Verb": "set", "Check": check}} for check in checks])


def let_all_pass(server):
    for start in range(0, SERVICES, 60):
        assert set_checks(server, [(number, "passing") for number in range(start, start + 60)]).ok


@pytest.fixture(scope="module", autouse=True)
def catalog(cluster):
    """A service `a` that fails, with a sidecar that calls `b`, and many others."""
    server = cluster.any_server()
    node = {"Node": "n", "Address": "10.0.0.1", "NodeMeta": {"zone": "x"}}
    check = {"CheckID": "http", "Name": "http", "ServiceID": "a-1", "Status": "critical", "Output": "no answer"}
    service = {"ID": "a-1", "Service": "a", "Tags": ["t"]}
    server.put("/v1/catalog/register", {**node, "Service": service, "Check": check})
    calls = [{"DestinationName": "b", "LocalBindPort": 9}]
    proxy = {"DestinationServiceName": "a", "DestinationServiceID": "a-1", "Upstreams": calls}
    sidecar = {"Kind": "connect-proxy", "Service": "a-proxy", "Port": 1, "Proxy": proxy}
    server.put("/v1/catalog/register", {**node, "Service": sidecar})
    server.put("/v1/catalog/register", {"Node": "m", "Address": "10.0.0.2"})
    for start in range(0, SERVICES, 60):
        services = [{"ID": f"s{number:03}", "Service": f"s{number:03}"} for number in range(start, start + 60)]
        server.put("/v1/txn", [{"Service": {"Verb": "set", "Node": "m", "Service": one}} for one in services])
    let_all_pass(server)
    server.put("/v1/kv/config/color", "red")


@pytest.fixture(scope="module")
def reader(cluster):
    return cluster.token(READER)


@pytest.fixture(scope="module")
def editor(cluster):
    """Sees all pages but Access, and changes keys."""
    return cluster.token(READER + 'key_prefix "config/" { policy = "write" }\noperator = "read"')


def luminance(colour):
    parts = [int(colour[place : place + 2], 16) / 255 for place in (0, 2, 4)]
    red, green, blue = (part / 12.92 if part <= 0.04045 else ((part + 0.055) / 1.055) ** 2.4 for part in parts)
    return 0.2126 * red + 0.7152 * green + 0.0722 * blue


def test_text_and_signs_have_enough_contrast_on_every_ground(cluster):
    """In the light and the dark theme (WCAG 1.4.3 and 1.4.11)."""
    style = cluster.agent().ask("/ui/assets/x/style.css", token=Token()).text
    found = re.findall(r"--([a-z0-9-]+): light-dark\(#([0-9a-f]{6}), #([0-9a-f]{6})\);", style)
    colours = {name: (luminance(light), luminance(dark)) for name, light, dark in found}
    grounds = ["ground", "sunken", "raised", "hover"]
    text = ["ink", "ink-2", "accent", "critical", "warning", "passing"]
    signs = ["critical-fill", "warning-fill", "passing-fill", "accent-fill", "edge"]
    pairs = [(name, ground, 4.5) for name in text for ground in grounds]
    pairs += [(name, ground, 3.0) for name in signs for ground in grounds]
    pairs += [("ink", f"{tint}-tint", 4.5) for tint in ("accent", "warning", "critical")]
    for name, ground, least in [*pairs, ("on-fill", "accent-fill", 4.5)]:
        for one, other in zip(colours[name], colours[ground], strict=True):
            contrast = (max(one, other) + 0.05) / (min(one, other) + 0.05)
            assert contrast >= least, f"{name} on {ground} has a contrast of {contrast:.2f}"


def test_addresses_of_consuls_interface_lead_to_the_right_section(browser, node, editor):
    page = Interface(browser, node, "/ui/", editor)
    page.headline("a is failing")
    for path, headline, section in ADDRESSES:
        page.visit(f"/ui/dc1{path}")
        if headline:
            page.headline(headline)
        page.has("h1:not(:empty)")
        if section:
            top = f"document.getElementById('{section}')?.getBoundingClientRect().top"
            page.until(f"{top} >= 0 && {top} < innerHeight")
        assert page.evaluate("location.pathname") == f"/ui/dc1{path}", "the address has changed"
    page.visit(f"intentions/{urllib.parse.quote('default:b:default:a')}")
    page.shows("b may", ".answer")


@pytest.mark.also_open
def test_the_page_access_says_whether_access_control_is_on(browser, cluster):
    page = Interface(browser, cluster.agent(), "/ui/", cluster.token(READER + 'acl = "read"'))
    page.headline("a is failing")
    for path in ["acls/tokens", "acls/auth-methods"]:
        page.visit(path)
        page.headline("Who may do what" if cluster.setting.acl else "Everybody may do everything")
        assert page.evaluate("location.pathname") == f"/ui/dc1/{path}", "the address has changed"


def test_the_tab_key_reaches_each_control_in_sight_and_leaves_it_again(browser, node, editor):
    controls = "[...document.querySelectorAll('a[href], button, input, select, textarea')]"
    wanted = f"{controls}.filter(one => one.checkVisibility() && !one.disabled && one.tabIndex >= 0)"
    hidden = """(() => {
        const one = document.activeElement, { top, bottom } = one.getBoundingClientRect()
        reached.add(one)
        const bar = document.querySelector('.top').getBoundingClientRect().bottom
        const isIn = one.closest('.top') || one.closest('.rows thead')
        return one != document.body && !isIn && (bottom <= bar || top >= innerHeight) ? one.outerHTML : ''
    })()"""
    page = Interface(browser, node, "/ui/", editor)
    paths = ["now", "services?filter=s00", "services/a", "nodes", "nodes/n", "kv/config/color", "intentions", "cluster"]
    for path in paths:
        page.visit(path)
        page.has("main section, main article, main tbody tr")
        page.settle()
        page.evaluate("window.reached = new Set(), document.activeElement.blur()")
        for _ in range(page.evaluate(f"{wanted}.length") + 20):
            page.press("Tab")
            assert page.evaluate(hidden) == "", f"{path}: the focus is out of sight"
        missed = page.evaluate(f"{wanted}.filter(one => !reached.has(one)).map(one => one.outerHTML.slice(0, 200))")
        assert missed == [], path


def test_the_address_of_an_unlinked_datacenter_opens_no_key_of_this_one(browser, node, editor):
    page = Interface(browser, node, "now", editor)
    page.visit("/ui/dc2/kv/config/color")
    page.headline("No link to dc2")
    assert not page.evaluate("!!document.querySelector('#value')")
    page.click("Keys", "[data-page]")
    page.headline("Keys")


def test_keys_that_are_single_characters_can_be_turned_off_and_on(browser, node, reader):
    page = Interface(browser, node, "now", reader)
    page.headline("a is failing")
    page.press("?")
    page.click(among="dialog [type=checkbox]:checked")
    page.press("Escape")
    page.click(among="dialog button")
    page.press("]", "/")
    assert page.evaluate("location.pathname") == "/ui/dc1/now"
    assert not page.evaluate("!!document.querySelector('dialog')")
    # The way back needs no such key.
    page.click(among="#find")
    page.type("keyb")
    page.press("Enter")
    page.click(among="dialog [type=checkbox]:not(:checked)")
    page.click(among="dialog button")
    page.press("]")
    page.headline("Services")


def test_the_first_page_loads_few_scripts_and_all_pages_are_small(browser, node, reader):
    page = Interface(browser, node, "now", reader)
    page.settle()
    page.ask("Network.clearBrowserCache")
    page.ask("Page.addScriptToEvaluateOnNewDocument", source=HOLD)
    page.load("now?size")
    page.headline("a is failing")
    page.until("held.length")
    page.settle()
    first = page.evaluate("performance.getEntries().map(one => one.name.split('/').pop())")
    first = {name for name in first if name.endswith(".js")}
    page.evaluate("requestIdleCallback = whenIdle, held.forEach(one => one.call())")
    page.has_all_scripts()
    files = page.evaluate("performance.getEntries().filter(one => one.name.includes('/ui/')).map(one => one.toJSON())")
    scripts = {one["name"].rpartition("/")[2]: one for one in files if one["name"].endswith(".js")}
    assert page.evaluate("held[0].time") >= scripts["main.js"]["responseEnd"] + 1500, "the others come too early"
    assert len(scripts) >= 25, "one can't go to other pages when nobody answers any more"
    # Only access control needs these two.
    assert 5 < len(first - {"login.js", "tokens.js"}) < 15
    assert 10_000 < sum(one["encodedBodySize"] for one in files) < MOST_BYTES


def test_a_list_stands_still_while_thousands_of_checks_change(browser, cluster, node, reader):
    """Who reads it keeps the row before their eyes, and the text that they have selected."""
    server, numbers = cluster.any_server(), itertools.count(1)

    def change():
        number, states = next(numbers), ["passing", "critical", "warning"]
        return set_checks(
            server, [((number * 64 + one) % SERVICES, states[(2 * number + one) % 3]) for one in range(64)]
        )

    page = Interface(browser, node, "services", reader)
    page.until(f"document.querySelectorAll('tbody a').length > {SERVICES}")
    page.evaluate("scrollTo(0, 3000)")
    page.settle()
    link = "document.elementFromPoint(300, 400).closest('tr').querySelector('a')"
    name = page.evaluate(f"getSelection().selectAllChildren({link}), {link}.textContent")
    with Load(change, pause=0.12) as load:
        place = f"[scrollY, {link}.textContent]"
        stays(lambda: page.evaluate(place), lambda found: found == [3000, name], seconds=8)
        eventually(lambda: load.count * 64 > 2000)
        page.has("tbody .critical")
        page.has("#again")
    assert page.evaluate(f"[scrollY, {link}.textContent, String(getSelection())]") == [3000, name, name]
    page.press("n")
    page.until("scrollY == 0 && document.querySelector('tbody tr').dataset.state == 'critical'")
    page.close()
    let_all_pass(server)
