# takes: 40 s
# needs: chromium
"""The web interface shows peers, and keeps a peer's intentions apart from local ones."""

import pytest
from harness import PRODUCTION, Cluster, Interface

SETTING = PRODUCTION.sized(1)
PEERS = "[aria-labelledby=peers]"
MARKUP = "<img src=x>"


@pytest.fixture
def east(cluster, folder):
    other, host = Cluster(folder / "east", SETTING, {}), "127.0.0.31"
    far = other.servers[0]
    far.config |= {"bind_addr": host, "client_addr": host, "retry_join": [f"{host}:{far.port('server')}"]}
    with other:
        for one in (cluster, other):
            one.expect("peer", "anonymous")
        yield far


def test_the_cluster_page_follows_a_peering(east, browser, cluster):
    near = cluster.servers[0]
    page = Interface(browser, near, "peers", cluster.operator)
    page.has("[aria-labelledby=servers]")
    page.settle()
    assert not any(address.endswith("/peers.js") for address in page.addresses())
    token = near.serai("peering", "generate-token", "-name", "east").stdout.strip()
    page.shows("pending", PEERS)

    east.serai("peering", "establish", "-name", "west", "-peering-token", token)
    for server, name, peer in [(near, "shop", "east"), (east, MARKUP, "west")]:
        server.put("/v1/catalog/register", {"Node": "n", "Address": "10.0.0.1", "Service": {"Service": name}})
        server.serai("services", "export", "-name", "*", "-consumer-peers", peer)
    page.shows("active", PEERS)
    page.shows("shop", "[data-way=exported] a")
    page.shows(MARKUP, "[data-way=imported]")
    assert page.evaluate("document.querySelectorAll('[data-way=imported] *').length") == 0

    east.serai("peering", "delete", "-name", "west")
    page.shows("terminated", PEERS)
    page.shows("Nothing imported.", PEERS)
    page.shows(near.get("/v1/peering/east")["Problem"], PEERS)


def test_a_change_touches_only_the_source_that_it_names(browser, cluster):
    server = cluster.servers[0]
    sources = [{"Name": "web", "Peer": "north", "Action": "deny"}]
    server.put("/v1/config", {"Kind": "service-intentions", "Name": "api", "Sources": sources})
    page = Interface(browser, server, "intentions?destination=api", cluster.operator)
    page.shows("peer:north/web", "table.intentions")
    expected = {"north": "deny"}
    for peer in ["", "south", "north"]:
        source = f"peer:{peer}/web" if peer else "web"
        page.load(f"intentions?source={source}&destination=api")
        page.shows("peer:north/web", "table.intentions")
        page.shows(f"No, {source} may not call api.")
        page.click("Allow this call…")
        page.click("Allow it")
        page.shows(f"Yes, {source} may call api.")
        page.shows(f"{source} → api", ".decides")
        expected[peer] = "allow"
        stored = server.get("/v1/config/service-intentions/api")["Sources"]
        assert {one.get("Peer", ""): one["Action"] for one in stored if one["Name"] == "web"} == expected
