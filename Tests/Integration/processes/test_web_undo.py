# takes: 80 s
# needs: chromium, axe-core-python 0.1.0
"""The history of keys and entries, and its button. Screenshots go to the folder in SCREENSHOTS, if that is set."""

import base64
import json
import os
import pathlib
import urllib.parse

import pytest
from harness import PRODUCTION, READER, Interface, elements

SETTING = PRODUCTION.sized(1, 1)
MISSING_KEY = "404.*/v1/kv/"
CHANGES = ".before li"


@pytest.fixture(scope="module")
def server(cluster):
    return cluster.any_server()


@pytest.fixture(scope="module")
def writer(cluster):
    return cluster.token('key_prefix "shop/" { policy = "write" }', Description="deploys")


def path(key):
    return f"kv/{urllib.parse.quote(key)}"


def stored(server, key):
    (row,) = server.get(f"/v1/{path(key)}")
    return base64.b64decode(row["Value"] or ""), row["Flags"]


def undo(page, place=0):
    """Opens the question for a change. The latest is the first."""
    page.click("Undo…", f"{CHANGES}:nth-child({place + 1}) button")
    page.has("dialog")


def lines(page, within):
    """Those that go, and those that come."""
    return [page.evaluate(f"{elements(f'{within} {name}')}.map(one => one.textContent)") for name in ("del", "ins")]


def picture(page, name):
    if folder := os.environ.get("SCREENSHOTS"):
        page.drawn()
        pathlib.Path(folder, f"{name}.png").write_bytes(base64.b64decode(page.ask("Page.captureScreenshot")["data"]))


def test_a_change_of_a_key_is_shown_and_undone(browser, cluster, server, writer):
    key, old, new = "shop/a b&c*", b"host = a\nport = 1\n", b"host = <img src=x>\nport = 1\n"
    server.put(f"/v1/{path(key)}", old)
    page = Interface(browser, cluster.agent(), path(key), writer)
    page.has(CHANGES, 1)
    assert server.ask(f"/v1/{path(key)}", "PUT", new, token=writer).ok
    page.has(CHANGES, 2)
    page.shows("changed by ", CHANGES)
    assert lines(page, f"{CHANGES}:first-child") == [["host = a"], ["host = <img src=x>"]]
    assert page.evaluate("document.images.length") == 0
    undo(page)
    assert lines(page, "dialog") == [["host = <img src=x>"], ["host = a"]]
    picture(page, "key-question")
    page.click("Cancel", "dialog button")
    assert stored(server, key) == (new, 0)
    undo(page)
    page.click("Undo", "dialog button")
    page.shows("Undone", "#undone")
    assert stored(server, key) == (old, 0)
    page.holds("#value", old.decode())
    page.has(CHANGES, 3)
    picture(page, "key")
    page.click("Edit this")
    page.holds("#value", new.decode())
    assert stored(server, key) == (old, 0)
    page.click("Undo changes")


def test_a_deleted_key_comes_back_with_its_flags(browser, cluster, server, writer):
    browser.expect(MISSING_KEY)
    value, flags = bytes(range(256)), 2**64 - 1
    server.put(f"/v1/kv/shop/old/logo?flags={flags}", value)
    server.put("/v1/kv/shop/old/other", b"stays deleted")
    server.delete("/v1/kv/shop/old/?recurse")
    page = Interface(browser, cluster.agent(), "kv/shop/old/logo", writer)
    page.shows("Not plain text. Before: 256 bytes, flags ", CHANGES)
    picture(page, "deleted")
    page.click("Restore it")
    page.shows("00 01 02 03")
    assert stored(server, "shop/old/logo") == (value, flags)
    assert server.ask("/v1/kv/shop/old/other").status == 404


def test_a_later_change_is_overwritten_only_on_request_and_only_if_it_was_shown(browser, cluster, server, writer):
    browser.expect("409.*/v1/txn")
    for value in (b"one", b"two", b"three"):
        server.put("/v1/kv/shop/count", value)
    page = Interface(browser, cluster.agent(), "kv/shop/count", writer)
    page.has(CHANGES, 3)
    undo(page, 1)
    page.shows("It was changed again later", "dialog")
    assert lines(page, "dialog") == [["three"], ["one"]]
    picture(page, "conflict")
    server.put("/v1/kv/shop/count", b"four")
    page.click("Overwrite later changes", "dialog button")
    page.shows("Not undone: somebody has just changed it", "#undone")
    assert stored(server, "shop/count") == (b"four", 0)
    page.has(CHANGES, 4)
    undo(page, 2)
    assert lines(page, "dialog") == [["four"], ["one"]]
    page.click("Overwrite later changes", "dialog button")
    page.shows("Undone", "#undone")
    assert stored(server, "shop/count") == (b"one", 0)


def test_large_values_are_shortened_and_older_changes_come_on_request(browser, cluster, server, writer):
    for number in range(10):
        server.put("/v1/kv/shop/large", f"version {number}".encode())
    server.put("/v1/kv/shop/large", "".join(f"{number}\n" for number in range(70_000)).encode())
    for word in ("early", "late"):
        server.put("/v1/kv/shop/large", f"{'x' * 200_000}{word}{'x' * 200_000}".encode())
    page = Interface(browser, cluster.agent(), "kv/shop/large", writer)
    page.shows("xlatex", ".before ins")
    page.shows("and 69,981 more lines", ".before")
    assert len(page.text(".before")) < 10_000
    page.click("Show older")
    page.has(CHANGES, 13)
    assert "Show older" not in page.text()


def test_the_page_of_a_service_undoes_a_change_of_its_entry(browser, cluster, server):
    server.put("/v1/catalog/register", {"Node": "n", "Address": "10.0.0.1", "Service": {"Service": "web"}})
    for protocol in ("http", "grpc"):
        server.put("/v1/config", {"Kind": "service-defaults", "Name": "web", "Protocol": protocol})
    token = cluster.token(READER + 'service "web" { policy = "write" }')
    page = Interface(browser, cluster.agent(), "services/web", token)
    page.shows("service-defaults/web changed", CHANGES)
    page.shows('"grpc"', ".before ins")
    undo(page)
    page.shows('"http"', "dialog ins")
    page.click("Undo", "dialog button")
    page.shows("Undone", "#undone")
    assert server.get("/v1/config/service-defaults/web")["Protocol"] == "http"
    page.has(CHANGES, 3)
    picture(page, "service")
    # The undo of its creation deletes it. The later changes cancel out, so they are no conflict.
    undo(page, 2)
    page.shows("service-defaults/web will be deleted", "dialog")
    page.click("Undo", "dialog button")
    page.shows("service-defaults/web deleted", CHANGES)
    assert server.ask("/v1/config/service-defaults/web").status == 404


@pytest.mark.parametrize("address", ["intentions", "intentions?destination=api", "services/api"])
def test_deleted_intentions_are_found_and_come_back(browser, cluster, server, address):
    browser.expect("403.*/v1/connect/intentions/check")
    sources = [{"Name": "web", "Action": "allow"}, {"Name": "batch", "Action": "deny"}]
    server.put("/v1/config", {"Kind": "service-intentions", "Name": "api", "Sources": sources})
    server.delete("/v1/config/service-intentions/api")
    token = cluster.token('service "api" { policy = "read" intentions = "write" }')
    page = Interface(browser, cluster.agent(), address, token)
    page.shows("service-intentions/api deleted", CHANGES)
    assert "service-defaults/web" not in page.text()
    undo(page)
    page.shows("service-intentions/api will come back", "dialog")
    picture(page, "intentions-question")
    page.click("Undo", "dialog button")
    page.shows("service-intentions/api created", CHANGES)
    back = server.get("/v1/config/service-intentions/api")["Sources"]
    assert {one["Name"]: one["Action"] for one in back} == {"web": "allow", "batch": "deny"}
    if address.startswith("intentions"):
        page.shows("batch", ".intentions")
    picture(page, urllib.parse.quote(address, safe=""))


def test_a_token_that_only_reads_sees_the_differences_and_no_button(browser, cluster, server):
    browser.expect(MISSING_KEY)
    server.put("/v1/kv/shop/gone", b"was here")
    server.delete("/v1/kv/shop/gone")
    server.put("/v1/config", {"Kind": "service-defaults", "Name": "db", "Protocol": "tcp"})
    token = cluster.token(READER + 'key_prefix "shop/" { policy = "read" }')
    page = Interface(browser, cluster.agent(), "kv/shop/gone", token)
    for address, text in [("kv/shop/gone", "was here"), ("services/db", '"tcp"'), ("intentions", '"tcp"')]:
        page.visit(address)
        page.shows(text, ".before .difference")
        page.settle()
        assert page.evaluate(f"{elements(f'{CHANGES} button')}.length") == 0
        assert "Restore it" not in page.text()


def test_the_page_tells_of_gaps(browser, cluster, server, writer):
    """The page itself makes up these answers."""
    server.put("/v1/kv/shop/plain", b"here")
    page = Interface(browser, cluster.agent(), "kv/shop/plain", writer)
    page.has(CHANGES)

    def answer(status, body):
        made = f"Promise.resolve(new Response({json.dumps(json.dumps(body))}, {{ status: {status} }}))"
        page.evaluate("void (window.real ??= fetch)")
        page.evaluate(f"void (fetch = (to, more) => to.includes('/journal/history') ? {made} : real(to, more))")
        page.visit("kv/shop/plain")
        page.holds("#value", "here")
        page.settle()

    time = "2027-01-04T10:00:00.120Z"
    erased = {"Index": 7, "Time": time, "Kind": "key", "Name": "shop/plain", "Action": "changed", "Erased": True}
    answer(200, {"Changes": [erased], "More": False, "Missing": {"Until": time, "Reason": "the budget is used up"}})
    page.shows("may be missing: the budget is used up.", ".before")
    page.shows("An operator has erased the content.", CHANGES)
    page.has(".before button", 0)


def test_the_history_and_its_question_have_no_barriers_on_a_narrow_screen(browser, cluster, server, writer):
    for value in (b"short", b"long" * 100):
        server.put("/v1/kv/shop/narrow", value)
    page = Interface(browser, cluster.agent(), "kv/shop/narrow", writer, width=360)
    page.has(CHANGES, 2)
    assert page.barriers() == []
    undo(page)
    assert page.barriers() == []
    picture(page, "narrow")
