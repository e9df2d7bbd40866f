# takes: 50 s
# needs: chromium
"""The web interface with two linked datacenters. Screenshots go to the folder in SCREENSHOTS, or else to the test's."""

import base64
import os
import pathlib

import pytest
from harness import PRODUCTION, Cluster, Interface, element, eventually

SETTING = PRODUCTION.sized(1)
LINKS = "[aria-labelledby=datacenters]"


@pytest.fixture
def second(cluster, folder):
    """dc2, which has joined `cluster`."""
    other, host = Cluster(folder / "dc2", SETTING, {"datacenter": "dc2"}), "127.0.0.31"
    near, far = cluster.servers[0], other.servers[0]
    far.config |= {"bind_addr": host, "client_addr": host, "retry_join": [f"{host}:{far.port('server')}"]}
    other.dns_secret = far.config["acl"]["tokens"]["dns"] = cluster.dns_secret
    with other:
        for one in (cluster, other):
            one.expect("datacenter", "link", "Remote DC", "anonymous")
        token = near.put("/v1/operator/datacenter/token", {"Name": "dc2"})["Token"]
        joined = far.ask("/v1/operator/datacenter/join", "PUT", {"Token": token, "Replace": True}, timeout=40)
        assert joined.ok, joined
        other.operate_with(cluster.operator)
        eventually(lambda: near.ask("/v1/catalog/nodes?dc=dc2", token=other.operator).ok)
        yield other


def switch(page, name):
    page.has("#datacenter")
    choose = f"menu.value = '{name}', menu.dispatchEvent(new Event('input'))"
    page.evaluate(f"setTimeout(menu => ({choose}), 0, {element('#datacenter')})")
    page.holds("#datacenter", name)


def take_picture(page, folder, name):
    file = pathlib.Path(os.environ.get("SCREENSHOTS", folder), f"{name}.png")
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_bytes(base64.b64decode(page.ask("Page.captureScreenshot")["data"]))


def register_with_sidecar(server, name, upstreams=()):
    proxy = {"DestinationServiceName": name, "Upstreams": upstreams}
    for service in ({"Service": name}, {"Service": f"{name}-proxy", "Kind": "connect-proxy", "Proxy": proxy}):
        server.put("/v1/catalog/register", {"Node": "n", "Address": "10.0.0.1", "Service": service | {"Port": 80}})


def test_pages_read_and_write_only_the_chosen_datacenter(second, browser, cluster, folder):
    def picture(name):
        take_picture(page, folder, name)

    near, far = cluster.servers[0], second.servers[0]
    for server, name in [(near, "near"), (far, "far")]:
        server.put("/v1/kv/place", name.encode())
        server.put("/v1/catalog/register", {"Node": "n", "Address": "10.0.0.1", "Service": {"Service": f"{name}-shop"}})
    register_with_sidecar(far, "api")
    ports = {"api": 81, "db": 82}
    upstreams = [{"DestinationName": name, "Datacenter": "dc2", "LocalBindPort": ports[name]} for name in ports]
    register_with_sidecar(near, "web", upstreams)
    page = Interface(browser, near, "services", cluster.operator)
    page.visit("/ui/dc1/services/web")
    for text in ("api in dc2", "takes calls", "db in dc2", "takes no calls"):
        page.shows(text, ".calls")
    picture("remote-upstreams")
    page.visit("/ui/dc1/services")
    page.shows("near-shop")
    switch(page, "dc2")
    page.log_in(second.operator)
    page.shows("far-shop")
    page.shows("For serai doctor and numbers of requests, open an agent of dc2", "#far")
    assert page.evaluate("location.pathname") == "/ui/dc2/services" and "near-shop" not in page.text()
    picture("far-services")

    page.visit("/ui/dc2/kv/place")
    page.holds("#value", "far")
    far.put("/v1/kv/place", b"followed")
    page.holds("#value", "followed")
    page.fill("#value", "edited")
    page.click("Save")
    page.shows("Saved, ")
    assert [server.ask("/v1/kv/place?raw").text for server in (near, far)] == ["near", "edited"]
    for name in ["Now", "Nodes", "Mesh", "Access", "Cluster"]:
        page.click(name, "[data-page]")
        page.has("main h1")
        page.settle()
    page.shows("active", LINKS)
    page.shows(" ms", LINKS)
    page.shows("config entries is current", LINKS)
    picture("far-cluster")
    sent = page.events("Network.requestWillBeSent")
    asked = [one["request"]["url"] for one in sent if one["loaderId"] == sent[-1]["loaderId"]]
    assert [one for one in asked if "/v1/" in one and (not one.endswith("dc=dc2") or "doctor" in one)] == []

    browser.expect(r"status of 50\d.*dc=dc2")
    far.kill()
    page.shows("No response from dc2", "#notes", 60)
    page.reload()
    page.headline("dc2 can't be reached")
    picture("unreachable")
    # The login at home has stayed.
    switch(page, "dc1")
    page.click("Cluster", "[data-page]")
    page.shows("failing", LINKS, 60)
    page.has(f"{LINKS} .wires .bad")
    page.has(f"{LINKS} td small")
    picture("failing-link")
    page.resize(380)
    page.drawn()
    picture("failing-link-narrow")
