# takes: 105 s
# needs: envoy
"""One mesh across two datacenters, with Envoy and the built-in proxy."""

import json
import signal

import doctor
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


def test_proxies_explain_doctor_and_the_web_interface_agree_on_a_far_target(meshes):
    home, far = meshes
    home.allow("web", "api")
    home.write(resolver("api", Failover={"*": {"Datacenters": ["dc2"]}}))
    api, web = far.service("api"), home.service("web", upstreams=["api"])
    node = web.node

    def verdicts():
        explained = node.serai("connect", "explain", "web", "api", "-format=json", check=False)
        assert "no leader" not in explained.stderr and json.loads(explained.stdout)
        (target,) = (row for row in node.get("/v1/internal/ui/routing/api")["Targets"] if "Datacenter" in row)
        is_dead = any(finding["Code"] == "route-nowhere" for finding in doctor.ask(node)["Findings"])
        return target["Health"], explained.returncode, is_dead, answers([web], "api")

    for is_down, wanted in [("true", ("unhealthy", 1, True, {None})), ("false", ("healthy", 0, False, {"api"}))]:
        api.node.put(f"/v1/agent/service/maintenance/api-sidecar-proxy?enable={is_down}")
        eventually(verdicts, wanted.__eq__, what=wanted[0], pause=0.5)
    far.cluster.any_server().send(signal.SIGSTOP)
    eventually(verdicts, ("unknown", 2, False, {"api"}).__eq__, what="unknown", pause=0.5)


@pytest.mark.parametrize("mode", ["remote", "local"])
def test_a_gateway_with_a_host_name_gets_calls(meshes, mode):
    home, far = meshes
    port = free_port()
    home.write({"Kind": "proxy-defaults", "Name": "global", "MeshGateway": {"Mode": mode}})
    home.allow("web", "api")
    far.service("api")
    home.gateway("mesh", "mesh-gateway")
    own = f"{far.cluster.agent().host}:{port}"
    flags = [f"-address={own}", f"-bind-address=lan={own}", f"-bind-address=wan=127.0.0.1:{port}"]
    far.gateway("mesh", "mesh-gateway", None, *flags, f"-wan-address=localhost:{port}")
    web = home.service("web", upstreams=[FAR_API])
    come_to([web], "api", "api")
    eventually(lambda: web.node.serai("connect", "status", check=False).stdout, lambda text: "host name" not in text)
