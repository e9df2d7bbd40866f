# takes: 130 s
# needs: chromium, axe-core-python 0.1.0
"""The pages Keys, Nodes and Cluster. Nobody overwrites what another has saved, and nothing that was typed is lost."""

import base64
import json
import time
import urllib.parse

import pytest
from harness import READER, Interface, elements

ODD = 'odd/<img src=x onerror=alert(1)>//a b?c#d%20"ü/edit'
VALUE = "document.querySelector('#value')"
MISSING_KEY = "404.*/v1/kv/"


def put(cluster, key, value):
    assert cluster.any_server().put(f"/v1/kv/{urllib.parse.quote(key, safe='')}", value) is True


def stored(cluster, key):
    return cluster.any_server().ask(f"/v1/kv/{urllib.parse.quote(key, safe='')}?raw").body


@pytest.fixture(scope="module", autouse=True)
def content(cluster):
    put(cluster, "config/payments/db", '{\n  "pool": 20,\n  "idle": 10\n}')
    put(cluster, "logo.png", b"\x89PNG\r\n\x1a\n" + bytes(range(256)) * 4)
    check = {"Name": "disk", "Status": "critical", "Output": "no <b>space</b>"}
    node = {"Node": "eu-1", "Address": "10.0.0.1", "NodeMeta": {"zone": "a"}, "Service": {"Service": "web"}}
    cluster.any_server().put("/v1/catalog/register", {**node, "Check": check})


def keys(cluster, right, prefix=""):
    """A token for the pages, with this permission on keys."""
    return cluster.token(READER + f'key_prefix "{prefix}" {{ policy = "{right}" }}')


def test_who_edits_a_key_that_another_has_changed_sees_both_values(browser, cluster):
    first, second = (
        Interface(browser, node, "kv/config/payments/db", keys(cluster, "write", "config/"))
        for node in (cluster.any_server(), cluster.agent())
    )
    for page in (first, second):
        page.until(f"{VALUE}?.value.includes('\"pool\": 20')")
    second.fill("#value", '{\n  "pool": 200,\n  "idle": 10\n}')
    first.fill("#value", '{\n  "pool": 60,\n  "idle": 5\n}')
    first.shows("valid JSON")
    first.click("Save")
    first.shows("Saved, ")
    assert b'"pool": 60' in stored(cluster, "config/payments/db")
    second.shows("saved this key while you were editing")
    assert '"pool": 200' in second.evaluate(f"{VALUE}.value")
    second.has(".theirs button", 2)
    second.evaluate(f"{elements('.theirs button')}[1].click()")
    second.until(f"{VALUE}.value.includes('\"idle\": 5')")
    # The button waits for 0.7 s after its meaning has changed.
    time.sleep(1)
    second.click("Save yours")
    second.shows("Saved, ")
    assert json.loads(stored(cluster, "config/payments/db")) == {"pool": 200, "idle": 5}
    first.until(f"{VALUE}.value.includes('\"pool\": 200')")
    first.shows('"pool": 60', ".before del")


def test_what_was_typed_stays_while_one_looks_at_another_page(browser, cluster):
    browser.expect(MISSING_KEY)
    page = Interface(browser, cluster.agent(), "kv/config/draft", keys(cluster, "write", "config/"))
    page.shows("No key has this name")
    page.fill("#value", "not yet saved")
    page.click("config/")
    page.headline("config/")
    page.evaluate("history.back()")
    page.holds("#value", "not yet saved")
    page.ask("Input.dispatchKeyEvent", type="keyDown", key="s", modifiers=2)
    page.shows("Saved, ")
    page.holds("#value", "not yet saved")
    assert stored(cluster, "config/draft") == b"not yet saved"


def test_deleted_keys_and_folders_can_be_brought_back(browser, cluster):
    browser.expect(MISSING_KEY)
    put(cluster, "old/draft", "one")
    put(cluster, "old/payments/db", "two")
    page = Interface(browser, cluster.agent(), "kv/old/draft", keys(cluster, "write", "old/"))
    page.click("Delete key")
    page.click("Cancel", "dialog button")
    assert stored(cluster, "old/draft") == b"one"
    page.click("Delete key")
    page.click("Delete key", "dialog button")
    page.shows("deleted this key at")
    # The journal has the value after a reload, too.
    page.reload()
    page.click("Restore it")
    page.holds("#value", "one")
    assert stored(cluster, "old/draft") == b"one"
    page.load("kv/old/")
    page.click("Delete prefix")
    page.has("dialog button.main:disabled")
    page.type("old/")
    page.click("Delete prefix", "dialog button")
    page.shows("You deleted 2 keys")
    page.click("Restore them")
    page.until("!document.querySelector('main').innerText.includes('You deleted')")
    page.shows("2 keys.")
    assert stored(cluster, "old/payments/db") == b"two"


def test_names_are_never_markup_and_a_value_keeps_its_form(browser, cluster):
    put(cluster, ODD, "odd")
    put(cluster, "windows.ini", b"[a]\r\nb=1\r\n")
    page = Interface(browser, cluster.any_server(), "kv", keys(cluster, "write"))
    page.click("odd/")
    page.headline("odd/")
    page.settle()
    page.evaluate(f"{elements('.tree .folder button')}.at(-1).click()")
    page.load(f"kv/{urllib.parse.quote(ODD)}/edit")
    page.headline(ODD)
    page.holds("#value", "odd")
    assert page.evaluate("document.images.length") == 0
    page.visit("kv/windows.ini")
    page.holds("#value", "[a]\nb=1\n")
    page.fill("#value", "[a]\nb=2\n")
    page.click("Save")
    page.shows("Saved, ")
    assert stored(cluster, "windows.ini") == b"[a]\r\nb=2\r\n"
    page.visit("kv/logo.png")
    page.shows("89 50 4e 47")
    assert not page.evaluate(f"!!{VALUE}")


def test_a_long_folder_comes_in_parts_and_can_be_searched(browser, cluster):
    value = base64.b64encode(b"x").decode()
    for start in range(0, 2500, 50):
        names = [f"batch/{number:05}" for number in range(start, start + 50)]
        cluster.any_server().put("/v1/txn", [{"KV": {"Verb": "set", "Key": name, "Value": value}} for name in names])
    page = Interface(browser, cluster.agent(), "kv/batch/", keys(cluster, "read"))
    page.until("document.querySelectorAll('.tree a').length > 1000")
    page.click("Show more")
    page.until("document.querySelectorAll('.tree a').length > 2000")
    page.press("f")
    page.type("batch/0249")
    page.has(".tree a", 10)


def test_the_pages_say_what_the_token_may_not_do(browser, cluster):
    browser.expect("403.*/v1/(operator/servers|peerings)$")
    put(cluster, "config/a", "1")
    put(cluster, "secrets/b", "2")
    page = Interface(browser, cluster.agent(), "kv", cluster.token('key_prefix "config/" { policy = "read" }'))
    page.shows("config/")
    page.shows("Your token may not read all keys here")
    assert "secrets" not in page.text()
    page.click(among=".tree a")
    page.click("a")
    page.has("#value[readonly]")
    page.shows("may read this key, but not change it")
    page.click("Cluster", "header a")
    page.shows("need a token with the permission operator:read")


def test_a_failing_node_is_found_by_its_metadata(browser, cluster):
    page = Interface(browser, cluster.agent(), "nodes", cluster.token(READER))
    page.until("document.querySelector('tbody a')?.textContent == 'eu-1'")
    page.press("f")
    page.type("zone:a")
    page.has("tbody a", 1)
    page.press("Escape", "j", "Enter")
    page.headline("eu-1")
    page.until("document.querySelector('.out')?.textContent == 'no <b>space</b>'")
    page.shows("The node was registered")


def test_go_to_finds_nodes_and_keys_by_keyboard(browser, cluster):
    page = Interface(browser, cluster.agent(), "now", keys(cluster, "read", "config/"))
    for typed, name, kind in [("eu-1", "eu-1", "node"), ("config/payments/d", "config/payments/db", "key")]:
        page.press("/")
        page.has("dialog")
        page.type(typed)
        page.until(f"document.querySelector('dialog li')?.textContent == '{name}{kind}'")
        page.press("Enter")
        page.headline(name)
        page.has("dialog", 0)
    page.has("#value")


def test_the_pages_have_no_barriers_on_a_narrow_screen(browser, cluster):
    # The journal names 100 keys in a second. It only counts the last of these, so no link can lead to it.
    time.sleep(1.1)
    cluster.any_server().put("/v1/txn", [{"KV": {"Verb": "set", "Key": f"burst/{number}"}} for number in range(101)])
    browser.expect(MISSING_KEY)
    token = cluster.token(READER + 'key_prefix "" { policy = "write" }\noperator = "read"')
    page = Interface(browser, cluster.any_server(), "kv", token, width=360)
    paths = ["kv", "kv/config/", "kv/config/payments/db", "kv/logo.png", "kv/nothing", "nodes", "nodes/eu-1", "cluster"]
    for path in paths:
        assert page.barriers_at(path, "main section, tbody tr") == []


def test_the_page_cluster_tells_of_a_lost_server_and_its_return(browser, cluster):
    browser.expect("Failed to load resource.* status of 5")
    # Consul's address.
    page = Interface(browser, cluster.agent(), "overview/server-status", cluster.token(READER + 'operator = "read"'))
    page.shows("can lose one server", "h1")
    # Every server has told its own figures.
    page.until(f"{elements('.servers tbody tr')}.filter(row => row.innerText.includes(' GB of ')).length == 3")
    cluster.servers[2].kill()
    page.headline("server-3 does not respond")
    page.shows("can lose no other server")
    cluster.servers[2].start()
    page.shows("can lose one server", "h1", seconds=60)


def test_an_instance_of_another_node_is_removed_for_good(browser, cluster):
    agent = cluster.agent()
    for name in ("cart-1", "cart-2"):
        agent.put("/v1/agent/service/register", {"Name": "cart", "ID": name})
    token = cluster.token(READER, services=["cart"])
    page = Interface(browser, cluster.any_server(), f"services/cart/instances/{agent.name}/cart-1", token)
    page.click("Remove instance")
    page.has("dialog button.main:disabled")
    page.type("cart-1")
    page.click("Remove instance", "dialog button")
    page.shows("This instance is not there any more")
    assert set(agent.get("/v1/agent/services")) == {"cart-2"}
