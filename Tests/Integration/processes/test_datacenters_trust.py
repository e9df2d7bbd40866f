# takes: 100 s
# needs: envoy
"""The trust in a root or a removed datacenter ends at once. A datacenter gets another trust domain or name."""

import json

import pages
import pytest
from datacenters import LINK_WARNINGS, Datacenter, running
from harness import Load, Mesh, eventually, stays

CERTIFICATES = pages.read("docs/guides/mesh/certificates.md")
DATACENTERS = pages.read("docs/guides/datacenters.md")
WARNINGS = (LINK_WARNINGS, r"\[WARN\].*(has no link|\b[Pp]eer(ing)?\b|no healthy instance|a proxy waits)")
API = {"DestinationName": "api", "Datacenter": "dc1"}


def roots(node):
    found = node.get("/v1/agent/connect/ca/roots")
    return found["TrustDomain"], *sorted(root["ID"] for root in found["Roots"])


def link(home, far):
    far.join(home)
    nodes = home.nodes + far.nodes
    eventually(lambda: {roots(node) for node in nodes}, lambda found: len(found) == 1, what="one root")
    eventually(lambda: all(len(node.get("/v1/catalog/datacenters")) == 2 for node in nodes))


@pytest.fixture
def start(folder, envoy):
    """Returns the meshes of running clusters. Their proxies end with them."""
    meshes = []

    def make(*clusters):
        for cluster in clusters:
            cluster.expect(*WARNINGS)
            meshes.append(Mesh(cluster, envoy))
        return meshes

    yield make
    for workload in (workload for mesh in meshes for workload in mesh.workloads):
        workload.stop()


def test_one_command_ends_the_calls_of_a_removed_datacenter_and_no_others(folder, start):
    with running(Datacenter(folder, 1, servers=3, agents=2), Datacenter(folder, 2, agents=1)) as (first, second):
        home, far = start(first, second)
        link(first, second)
        home.allow("web", "api")
        home.service("api")
        near, removed = (mesh.service("web", upstreams=[API]) for mesh in (home, far))
        absent = home.service("absent", first.agent(2))
        for web in (near, removed):
            web.reaches("api")
        node = first.agent()
        assert "There is no old root" in node.serai("connect", "ca", "distrust").stdout
        first.expect("agent-2")
        absent.node.kill()
        # The removed datacenter must not notice, or its proxy would drop the instances by itself.
        second.any_server().kill()
        node.serai("datacenter", "remove", "dc2")
        removed.reaches("api")

        def dependents(token=None):
            return json.loads(node.serai("connect", "ca", "distrust", "-dry-run", "-format=json", token=token).stdout)

        with Load(lambda: near.call("api"), "the local caller", 0.05):
            node.serai("connect", "ca", "rotate")
            assert "the proxy of absent on agent-2" in dependents()["Dependents"]
            assert "absent" not in str(dependents(first.token('operator = "read"')))
            removed.reaches("api")
            said = node.serai(*CERTIFICATES.block("connect ca distrust").code.split()[1:]).stdout
            assert "the proxy of absent on agent-2" in said and "the proxy of web" not in said, said
            eventually(lambda: not removed.call("api", timeout=2).ok, seconds=10)
            stays(lambda: not removed.call("api", timeout=2).ok, seconds=2)
        assert len(roots(node)) == 2


def test_a_former_member_becomes_a_peer(folder, start):
    with running(Datacenter(folder, 1), Datacenter(folder, 2, agents=1)) as (first, second):
        _, far = start(first, second)
        link(first, second)
        far.allow("web", "db")
        far.service("db")
        web, node = far.service("web", upstreams=["db"]), second.agent()
        web.reaches("db")
        leave, rotate = (line.split()[1:] for line in DATACENTERS.block("new-trust-domain").code.splitlines())
        assert "share one trust domain" in node.serai(*rotate, check=False).stderr
        node.serai(*leave)
        token = first.agent().serai("peering", "generate-token", "-name", "west").stdout.strip()
        establish = ["peering", "establish", "-name", "east", "-peering-token", token]
        assert "-new-trust-domain" in node.serai(*establish, check=False).stderr
        node.serai(*rotate)
        node.serai(*establish)
        domain = eventually(lambda: roots(node)[0], lambda found: found != roots(first.agent())[0])
        eventually(lambda: domain in web.envoy.admin("/certs").text)
        web.reaches("db")
        assert node.get("/v1/peering/east")["State"] == "ACTIVE"


def test_a_renamed_datacenter_keeps_its_mesh_and_joins_its_namesake(folder, start):
    with running(Datacenter(folder, 1), Datacenter(folder, 2, name="dc1", agents=1)) as (first, second):
        _, far = start(first, second)
        far.allow("web", "db")
        # The join replaces the global tokens.
        token = second.token(services=["web", "db"], Local=True)
        far.service("db", token=token)
        web = far.service("web", upstreams=["db"], token=token)
        web.reaches("db")
        second.agent().put("/v1/catalog/register", {"Node": "outside", "Address": "10.0.0.1", "Datacenter": "dc1"})
        second.name = "dc2"
        for node in (*second.agents, *second.servers):
            node.stop()
            node.config["datacenter"] = "dc2"
        second.start()
        eventually(lambda: "/dc/dc2/" in web.envoy.admin("/certs").text)
        web.reaches("db")
        eventually(
            lambda: {row["Datacenter"] for row in second.agent().get("/v1/catalog/nodes") if row["Node"] != "outside"},
            {"dc2"}.__eq__,
        )
        link(first, second)
