# takes: 70 s
# needs: envoy
"""One mesh across two datacenters, with Envoy and the built-in proxy."""

import signal

import pytest
from datacenters import LINK_WARNINGS, Datacenter, running
from harness import Load, Mesh, eventually, free_port, request, stays

FAR_API = {"DestinationName": "api", "Datacenter": "dc2"}


@pytest.fixture
def meshes(folder, envoy):
    def trust(node):
        roots = node.get("/v1/agent/connect/ca/roots")
        return roots["TrustDomain"], roots["ActiveRootID"]

    with running(Datacenter(folder, 1, agents=1), Datacenter(folder, 2, agents=1)) as (home, far):
        for cluster in (home, far):
            cluster.expect(LINK_WARNINGS)
        far.join(home)
        nodes = home.nodes + far.nodes
        eventually(lambda: {trust(node) for node in nodes}, lambda found: len(found) == 1, what="one root")
        eventually(lambda: all(len(node.get("/v1/catalog/datacenters")) == 2 for node in nodes))
        # The proxies end with their clusters.
        pair = Mesh(home, envoy), Mesh(far, envoy)
        yield pair
        for workload in pair[0].workloads + pair[1].workloads:
            workload.stop()


def resolver(name, **fields):
    return {"Kind": "service-resolver", "Name": name, **fields}


def callers(mesh, *upstreams):
    """An Envoy and a built-in proxy of `web`, with a local token."""
    token = mesh.cluster.token(services=["web"], Local=True)
    return [
        mesh.service("web", id=id, envoy=id == "envoy", upstreams=upstreams, token=token) for id in ("envoy", "plain")
    ]


def answers(webs, name):
    """None stands for a failed call."""
    found = [web.call(name, timeout=5) for web in webs for _ in range(3)]
    return {answer.text if answer.ok else None for answer in found}


def come_to(webs, name, *wanted):
    eventually(lambda: answers(webs, name), lambda found: found == set(wanted), what=f"{name} leads to {wanted}")


def behind_nat(mesh, name, **options):
    """Its sidecar listens only on the port of its WAN address."""
    one = mesh.register(name, **options)
    sidecar = one.definition["Connect"]["SidecarService"]
    sidecar |= {"Port": free_port(), "TaggedAddresses": {"wan": {"Address": one.node.host, "Port": one.sidecar_port}}}
    sidecar["Proxy"]["Config"] = {"bind_port": one.sidecar_port}
    one.node.put("/v1/agent/service/register", one.definition, token=one.token)
    mesh.sidecar(one)


def test_upstreams_redirects_and_gateways_reach_the_other_datacenter(meshes):
    home, far = meshes
    port = free_port()
    listener = {"Port": port, "Protocol": "tcp", "Services": [{"Name": "shop"}]}
    home.write(
        resolver("api", Subsets={"blue": {"Filter": "blue in Service.Tags"}}),
        resolver("shop", Redirect={"Service": "api", "ServiceSubset": "blue", "Datacenter": "dc2"}),
        {"Kind": "ingress-gateway", "Name": "front", "Listeners": [listener]},
    )
    home.allow("web", "api")
    home.allow("front", "api")
    behind_nat(far, "api", id="blue", Tags=["blue"])
    green = far.service("api", id="green", envoy=False, upstreams=[{"DestinationName": "web", "Datacenter": "dc1"}])
    webs = callers(home, FAR_API, "shop")
    gateway = home.gateway("ingress", "front")
    for web in webs:
        come_to([web], "api", "blue", "green")
    come_to(webs, "shop", "blue")
    eventually(lambda: request(f"http://{gateway.node.host}:{port}/", timeout=5).text, lambda text: text == "blue")
    assert "To api in dc2, subset blue" in gateway.node.serai("connect", "explain", "web", "shop").stdout

    assert answers([green], "web") == {None}
    home.allow("api", "web")
    come_to([green], "web", "envoy", "plain")
    home.deny("web", "api")
    come_to(webs, "api", None)


def test_resolvers_and_queries_fail_over_and_return(meshes):
    home, far = meshes
    home.use_http()
    home.allow("web", "api")
    home.write(resolver("api", Failover={"*": {"Targets": [{"Datacenter": "dc9"}, {"Datacenter": "dc2"}]}}))
    query = {"Name": "live", "Service": {"Service": "api", "Failover": {"Datacenters": ["dc2"]}}}
    home.cluster.any_server().post("/v1/query", query)
    near = home.service("api", id="near")
    behind_nat(far, "api", id="far")
    webs = callers(home, "api", {"DestinationName": "live", "DestinationType": "prepared_query"})
    for is_down, wanted in [("false", "near"), ("true", "far"), ("false", "near")]:
        near.node.put(f"/v1/agent/service/maintenance/near-sidecar-proxy?enable={is_down}")
        come_to(webs, "api", wanted)
        come_to(webs[:1], "live", wanted)


def test_a_silent_datacenter_keeps_its_endpoints_and_holds_up_nothing(meshes):
    home, far = meshes
    home.allow("web", "*")
    far.service("api")
    webs = callers(home, FAR_API, "db")
    come_to(webs, "api", "api")
    far.cluster.any_server().send(signal.SIGSTOP)

    # Nobody has followed these services of dc2 before.
    home.write(
        resolver("db", Redirect={"Service": "store"}), resolver("store", Failover={"*": {"Datacenters": ["dc2"]}})
    )
    home.service("store", upstreams=[{"DestinationName": "mail", "Datacenter": "dc2"}])
    come_to(webs, "db", "store")
    home.deny("web", "store")
    come_to(webs, "db", None)
    eventually(
        lambda: webs[0].node.serai("connect", "status", check=False).stdout,
        lambda text: "from the datacenter dc2" in text,
    )
    home.cluster.sees(far.cluster, "failing")
    stays(lambda: answers(webs, "api"), lambda found: found == {"api"})


def test_a_failover_leaves_a_silent_datacenter_and_returns(meshes):
    home, far = meshes
    home.allow("web", "*")
    home.write(resolver("api", Failover={"*": {"Targets": [{"Datacenter": "dc2"}, {"Service": "spare"}]}}))
    far.service("api")
    home.service("spare")
    web = home.service("web", upstreams=["api"])
    come_to([web], "api", "api")
    # The sidecar there still responds, so only the agent can have moved the calls.
    with Load(lambda: web.call("api")):
        far.cluster.any_server().send(signal.SIGSTOP)
        come_to([web], "api", "spare")
        far.cluster.any_server().send(signal.SIGCONT)
        come_to([web], "api", "api")
