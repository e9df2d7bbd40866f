# takes: 25 s
"""The node that is asked decides the DNS response."""

import itertools
import socket
import socketserver
import threading

import pytest
from harness import PRODUCTION, eventually, run

SETTING = PRODUCTION.sized(servers=1, agents=1)
NAMES = [
    "web.service", "v1.web.service", "_web._tcp.service", "outside.service", "chained.service", "web.query",
    "outside.query", "n0.node", "host.node", "c0000201.addr.dc1", "ns", "nothing.service", "web.connect", "web.virtual",
]  # fmt: skip
OWN = {
    "domain": "first",
    "alt_domain": "second.test",
    "dns_config": {
        "node_ttl": "3s",
        "service_ttl": {"*": "7s"},
        "only_passing": True,
        "enable_additional_node_meta_txt": False,
        "soa": {"min_ttl": 9, "refresh": 11},
    },
}


@pytest.fixture
def recursor():
    """Starts name servers that know one address for all names."""
    servers = []

    def start(address):
        class Handler(socketserver.BaseRequestHandler):
            def handle(self):
                packet, sender = self.request
                question = packet[12 : packet.index(0, 12) + 5]
                record = bytes.fromhex("c00c00010001000000000004") + socket.inet_aton(address)
                header = packet[:2] + bytes.fromhex("81800001000100000000")
                sender.sendto(header + question + record, self.client_address)

        servers.append(socketserver.UDPServer(("127.0.0.1", 0), Handler))
        threading.Thread(target=servers[-1].serve_forever, daemon=True).start()
        return [f"127.0.0.1:{servers[-1].server_address[1]}"]

    yield start
    for server in servers:
        server.shutdown()
        server.server_close()


def register(node, name, address, service, status="passing", **fields):
    row = {"Node": name, "Address": address, "NodeMeta": {"rack": "1"}, "Service": {"Service": service} | fields}
    node.put("/v1/catalog/register", row | {"Check": {"Name": "own", "Status": status}})


def restart(node, config):
    node.kill()
    node.config |= config
    node.start()


def responses(node):
    """All sections of all responses, without what differs each time."""
    names = [f"{name}.{domain}" for name in NAMES for domain in ("first", "second.test")] + ["1.2.0.192.in-addr.arpa"]
    found = {}
    for kind in ("A", "SRV", "PTR", "ANY"):
        words = [word for name in names for word in (name, kind)]
        text = run("dig", f"@{node.host}", "-p", node.port("dns"), "+noall", "+comments", "+answer", "+authority",
                   "+additional", *words).stdout  # fmt: skip
        for name, response in zip(names, text.split(";; Got answer:")[1:], strict=True):
            lines = [line.split(", id:")[0].split() for line in response.splitlines()]
            found[name, kind] = sorted(line[:6] + line[7:] if "SOA" in line else line for line in lines)
    return found


def test_an_agent_answers_like_a_server_with_its_settings(cluster, recursor):
    (server,), agent = cluster.servers, cluster.agent()
    register(server, "n0", "192.0.2.1", "web", Tags=["v1"])
    register(server, "n1", "192.0.2.2", "web", "warning")
    proxy = {"Kind": "connect-proxy", "Port": 1, "Proxy": {"DestinationServiceName": "web"}}
    register(server, "n2", "192.0.2.3", "web-proxy", **proxy)
    register(server, "host", "db.cloud.test", "outside")
    register(server, "link", "host.node.first", "chained")
    for name in ("web", "outside"):
        server.post("/v1/query", {"Name": name, "Service": {"Service": name}})
    own = OWN | {"recursors": recursor("192.0.2.53")}
    restart(server, own)
    wanted = responses(server)
    assert ["web.query.second.test.", "7", "IN", "A", "192.0.2.1"] in wanted["web.query.second.test", "A"]
    assert ["db.cloud.test.", "0", "IN", "A", "192.0.2.53"] in wanted["outside.query.first", "SRV"]
    restart(server, {"domain": "consul", "alt_domain": "third", "dns_config": {}, "recursors": recursor("192.0.2.99")})
    restart(agent, own)
    for is_stale in (True, False):
        agent.config["dns_config"] = own["dns_config"] | {"allow_stale": is_stale}
        agent.reload()
        eventually(lambda: agent.dig("web.service.first"))
        assert responses(agent) == wanted

    # An agent without recursors has those of its server, and its domains.
    restart(agent, {"domain": "consul", "alt_domain": "", "dns_config": {}, "recursors": []})
    eventually(lambda: agent.dig("www.shop.test") == ["192.0.2.99"] and agent.dig("n0.node.third") == ["192.0.2.1"])
    agent.config["recursors"] = own["recursors"]
    agent.reload()
    assert agent.dig("www.shop.test") == ["192.0.2.53"]


def test_an_agent_prefers_its_zone_and_then_its_region(cluster):
    agent = cluster.agent()
    places = {"192.0.2.11": ("eu", "a"), "192.0.2.12": ("eu", "b"), "192.0.2.13": ("us", "a")}
    restart(agent, {"domain": "consul", "locality": {"region": "eu", "zone": "a"}})
    for is_stale, healthy in itertools.product((True, False), itertools.product((True, False), repeat=3)):
        agent.config["dns_config"] = {"prefer_locality": True, "allow_stale": is_stale}
        agent.reload()
        for (address, (region, zone)), passes in zip(places.items(), healthy, strict=True):
            status, locality = "passing" if passes else "critical", {"Region": region, "Zone": zone}
            register(agent, f"in-{region}-{zone}", address, "api", status, Locality=locality)
        up = list(itertools.compress(places, healthy))
        eventually(lambda: agent.dig("api.service.consul"), lambda found, up=up: found == up[:1])
        assert cluster.servers[0].dig("api.service.consul") == up
    # A new zone waits for a restart. The old one has no IPv6 address.
    agent.config["locality"]["zone"] = "b"
    agent.reload()
    for number, (address, zone) in enumerate({"192.0.2.11": "a", "192.0.2.12": "b", "2001:db8::1": "b"}.items()):
        register(agent, f"dual-{number}", address, "dual", "passing", Locality={"Region": "eu", "Zone": zone})
    eventually(lambda: agent.dig("dual.service.consul", "AAAA") == ["2001:db8::1"])
    assert agent.dig("dual.service.consul") == ["192.0.2.11"]
