# takes: 80 s
# needs: chromium
"""Long lists in the web interface cost little. On a wide screen, the chosen row opens beside the list."""

import math

import pytest
from harness import READER, Interface, elements, eventually, stays

SERVICES, PER_NODE = 2500, 50
# A window of 900 px shows 29 rows. Some more are drawn above and below it.
IN_SIGHT = 60
# As soon as nobody types, up to 50 more follow on each side.
AROUND = 100
ROWS = "document.querySelectorAll('tbody tr:not(.pad)').length"

# Counts the rows that each change of the page touches, the rows that the next one adds, and the long answers that the
# page reads.
PROBE = """
window.seen = { most: 0, touched: 0, added: null, read: 0 }
new MutationObserver(records => {
  const rows = new Set(records.flatMap(one => [one.target, ...one.addedNodes])
    .map(node => (node.closest ? node : node.parentElement)?.closest('tr, article')).filter(Boolean))
  seen.most = Math.max(seen.most, rows.size)
  seen.touched += rows.size
  seen.added ??= records.flatMap(one => [...one.addedNodes]).filter(node => node.nodeName == 'TR').length
}).observe(document.querySelector('main'), { subtree: true, childList: true, attributes: true, characterData: true })
const parse = JSON.parse
JSON.parse = (text, ...rest) => { if (text.length > 10000) seen.read += 1; return parse(text, ...rest) }
0
"""
# Counts anew, and returns the time in seconds. The page itself ends the count, because the test may look much later.
REST = """
seen.touched = seen.read = 0
window.rest = new Promise(done => setTimeout(() => done({ ...seen }), 22_000))
Date.now() / 1000
"""


def name(service):
    return f"batch-{service:04}"


def set_status(cluster, service, status):
    check = {"Node": f"n{service // PER_NODE}", "CheckID": name(service), "ServiceID": name(service), "Name": "up"}
    check |= {"Status": status, "Output": "no disk"}
    cluster.any_server().put("/v1/txn", [{"Check": {"Verb": "set", "Check": check}}])


@pytest.fixture(scope="module", autouse=True)
def catalog(cluster):
    for node in range(SERVICES // PER_NODE):
        register = [{"Node": {"Verb": "set", "Node": {"Node": f"n{node}", "Address": "10.0.0.1"}}}]
        for service in range(node * PER_NODE, (node + 1) * PER_NODE):
            one = {"Service": name(service), "ID": name(service), "Port": 80}
            register.append({"Service": {"Verb": "set", "Node": f"n{node}", "Service": one}})
        cluster.any_server().put("/v1/txn", register)
    set_status(cluster, 7, "critical")


@pytest.fixture(scope="module")
def reader(cluster):
    return cluster.token(READER)


def probed(page):
    """Waits until the page has all its scripts and answers, and then counts what it does."""
    page.has("main .critical")
    page.has_all_scripts()
    page.evaluate(PROBE)
    return page


def asked(page, since, seconds=math.inf):
    """The addresses that the page has asked in this time, by its own clock."""
    sent = page.events("Network.requestWillBeSent")
    return [one["request"]["url"] for one in sent if since <= one["wallTime"] < since + seconds]


def type_letters(page, text):
    """Returns the most rows that one letter has touched."""
    page.evaluate("seen.most = 0")
    for letter in text:
        page.press(letter)
        page.drawn()
    return page.evaluate("seen.most")


def click_with_mouse(page, text):
    """Links that scripts click count as opened by keyboard."""
    link = f"{elements('tbody a')}.find(one => one.textContent == '{text}')"
    page.until(link)
    page.settle()
    box = page.evaluate(f"{link}.getBoundingClientRect().toJSON()")
    for kind in ("mousePressed", "mouseReleased"):
        page.ask("Input.dispatchMouseEvent", type=kind, button="left", clickCount=1, x=box["x"] + 9, y=box["y"] + 9)


def test_a_letter_in_the_search_touches_only_the_rows_in_sight(browser, cluster, node, reader):
    page = probed(Interface(browser, node, "services", reader))
    assert page.evaluate("document.querySelectorAll('th').length") == 6, "there is no Prometheus to ask for traffic"
    page.press("f")
    page.drawn()
    # The rows of other services show those that fit. Up to eight that fit were there, and move. More follow later.
    page.evaluate("addEventListener('input', () => { seen.added = null }, { capture: true, once: true })")
    type_letters(page, "9")
    assert page.evaluate("document.querySelectorAll('tbody tr mark').length") > 20
    assert page.evaluate("seen.added") <= 8
    page.evaluate("document.activeElement.select()")
    assert 20 < type_letters(page, "batch-") <= IN_SIGHT
    page.until("document.querySelector('tbody mark')?.textContent == 'batch-'")
    assert page.evaluate(ROWS) <= IN_SIGHT + AROUND
    # Up to 1,000 rows are all there soon, for the browser's own search. They come in pieces.
    assert type_letters(page, "0") <= IN_SIGHT
    page.until(f"{ROWS} == 1000", 90)
    assert page.evaluate("seen.most") <= 2 * IN_SIGHT
    assert page.evaluate("document.querySelectorAll('tbody .pad').length") == 0
    # Rows stay where they are while somebody reads. One out of sight follows its service, and no other is touched.
    page.evaluate("scrollTo(0, 200)")
    page.settle()
    row = f"{elements('tbody tr')}.find(one => one.textContent.includes('{name(900)}'))"
    place = page.evaluate(f"window.row = {row}; seen.most = 0; row.getAttribute('aria-rowindex')")
    set_status(cluster, 900, "warning")
    page.until("row.isConnected && row.dataset.state == 'warning'")
    assert page.evaluate("row.getAttribute('aria-rowindex')") == place
    assert page.evaluate("seen.most") <= IN_SIGHT
    set_status(cluster, 900, "passing")
    page.until("row.dataset.state == 'passing'")


def test_the_chosen_row_opens_beside_the_list_if_there_is_room(browser, node, reader):
    page = Interface(browser, node, "services", reader, width=1792)
    beside = "document.querySelector('.peek')"
    click_with_mouse(page, name(7))
    page.until(f"{beside}.innerText.includes('no disk') && location.search == '?chosen={name(7)}'")
    page.reload()
    page.shows("no disk", ".peek")
    # The keyboard goes on from there.
    page.press("j")
    page.until(f"{beside}.innerText.startsWith('{name(0)}') && location.search == '?chosen={name(0)}'")
    page.press("ArrowUp")
    page.until(f"{beside}.innerText.startsWith('{name(7)}')")
    page.press("Escape")
    page.until(f"{beside}.hidden && location.search == ''")
    page.press("Enter")
    page.until(f"location.pathname == '/ui/dc1/services/{name(7)}'")
    # A node passes, but a service on it does not.
    page.visit("nodes")
    click_with_mouse(page, "n0")
    page.shows(f"{name(7)}: up", ".peek")
    page.shows("no disk", ".peek")
    # Without room, a click opens the page.
    page.resize(1791)
    page.until(f"!{beside}.checkVisibility()")
    click_with_mouse(page, "n1")
    page.until("location.pathname == '/ui/dc1/nodes/n1'")


def test_a_page_that_is_left_alone_asks_little_and_draws_only_ages(browser, cluster, reader):
    places = {"now": cluster.servers[0], "services": cluster.agent(), f"services/{name(7)}": cluster.servers[1]}
    pages = {path: Interface(browser, node, path, reader) for path, node in places.items()}
    for page in pages.values():
        probed(page)
    begun = {path: page.evaluate(REST) for path, page in pages.items()}
    for path, page in pages.items():
        seen, later = page.evaluate("rest"), asked(page, begun[path], 22)
        assert seen["read"] == 0, path
        # Only ages change.
        assert seen["touched"] <= 20, path
        # Is anybody there, and what do failing checks say.
        assert len(later) <= 10, path
        eventually(lambda page=page, path=path: len(asked(page, begun[path])) >= 2, what=path)
        # The hour before is read once. The page of a service asks every 30 s for what is new.
        assert [one for one in later if "journal" in one and not ("service=" in one and "&after=" in one)] == [], path


def test_a_hidden_tab_asks_nothing_and_goes_on_when_somebody_looks(browser, cluster, reader):
    page = probed(Interface(browser, cluster.agent(), f"services/{name(7)}", reader))
    hide = "Object.defineProperty(document, 'hidden', { value: %s, configurable: true })"
    turn = f"{hide}; document.dispatchEvent(new Event('visibilitychange'))"
    page.evaluate(turn % "true")
    # Who only looks at another tab for a moment misses nothing. After 10 s, requests that wait end.
    page.evaluate("new Promise(done => setTimeout(done, 12_000))")
    before = len(page.addresses())
    set_status(cluster, 8, "critical")
    stays(lambda: page.addresses()[before:], lambda later: later == [], seconds=12)
    page.evaluate(turn % "false")
    page.shows("2", "[data-page=now]")
    set_status(cluster, 8, "passing")
