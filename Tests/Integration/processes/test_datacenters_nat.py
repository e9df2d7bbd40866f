# takes: 10 s
# root: each datacenter has a network of its own
"""The servers of two clusters reach each other only at their `advertise_addr_wan`, through NAT."""

import pytest
from datacenters import running
from harness import eventually, run
from harness.machines import ip
from islands import Island, links_cut


@pytest.fixture
def pair(folder):
    ip("link add wan type bridge", "link set wan up")
    clusters = [Island(folder, number, agents=0) for number in (1, 2)]
    for number, cluster in enumerate(clusters, 1):
        server, wan = cluster.servers[0], f"10.8.{number}.200"
        server.config["advertise_addr_wan"] = wan
        with server.inside():
            ip(f"address add {wan}/16 dev eth0")
            chain = f"chain in {{ type nat hook prerouting priority -100; ip daddr {wan} dnat to {server.host}; }}"
            run("nft", "-f", "-", stdin=f"table ip edge {{\n{chain}\n}}\n")
    with links_cut(*clusters), running(*clusters):
        for cluster in clusters:
            eventually(lambda one=cluster: "200" in str(one.any_server().get("/v1/catalog/nodes")))
        yield clusters


def test_a_peering_and_then_a_link_need_no_further_address(pair):
    first, second = pair
    for cluster in pair:
        cluster.expect(r"\[WARN\].*(\b[Pp]eer(ing)?\b|another cluster was refused)")
    token = eventually(lambda: first.agent().post("/v1/peering/token", {"PeerName": "west"}))
    second.agent().post("/v1/peering/establish", {"PeerName": "east", **token})
    eventually(lambda: second.agent().get("/v1/peering/east")["State"] == "ACTIVE")
    second.agent().delete("/v1/peering/east")
    first.agent().delete("/v1/peering/west")

    second.join(first)
    assert first.knows(second.token())
    for own, other in (pair, pair[::-1]):
        own.reaches(other)
        assert own.links()[other.name]["LastError"] == ""
