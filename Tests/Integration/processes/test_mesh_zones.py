# takes: 35 s
# needs: envoy
"""With `PrioritizeByLocality`, calls stay in their zone, and leave it when its instances fail."""

from harness import eventually
from harness.processes import free_port
from harness.web import request

NEARBY = {"PrioritizeByLocality": {"Mode": "failover"}}
#: Nobody checks such a sidecar, so it stays in the catalog when it is dead.
UNCHECKED = {"SidecarService": {"Checks": [{"Name": "none", "TTL": "1h", "Status": "passing"}]}}


def locality(place):
    region, zone = place.split("-")[:2]
    return {"Region": region, "Zone": zone}


def instances(mesh, *places):
    node = mesh.cluster.agent(2)
    found = [mesh.service("api", node, id=place, Locality=locality(place), Connect=UNCHECKED) for place in places]
    for instance in found:
        instance.envoy.wait()
    return found


def caller(mesh, place):
    web = mesh.service("web", id=f"web-{place}", upstreams=["api"], Locality=locality(place))
    return lambda: web.call("api")


def comes_to(call, *wanted):
    eventually(lambda: {call().text for _ in range(12)}, lambda found: found == set(wanted))


def set_health(instance, is_healthy):
    path = f"/v1/agent/service/maintenance/{instance.id}-sidecar-proxy?enable={str(not is_healthy).lower()}"
    instance.node.put(path, token=instance.token)


def test_calls_go_to_the_zone_then_the_region_then_anywhere_then_the_failover_target(mesh):
    mesh.use_http()
    mesh.allow("web", "*")
    mesh.write({"Kind": "service-resolver", "Name": "api", "Failover": {"*": {"Service": "spare"}}, **NEARBY})
    zone, region, far = instances(mesh, "eu-a", "eu-b", "us-a")
    mesh.service("spare", Locality=locality("eu-a"))
    here, there = caller(mesh, "eu-a"), caller(mesh, "us-a")
    comes_to(here, "eu-a")
    comes_to(there, "us-a")
    assert str(zone.node.serai("connect", "explain", "web", "api")).count("go to 1 of 3 instances of api") == 2
    for failing, wanted in [(zone, "eu-b"), (region, "us-a"), (far, "spare")]:
        set_health(failing, False)
        comes_to(here, wanted)
    set_health(zone, True)
    comes_to(here, "eu-a")
    chain = zone.node.get("/v1/discovery-chain/api", token=zone.token)["Chain"]
    assert chain["Nodes"][chain["StartNode"]]["Resolver"]["PrioritizeByLocality"] == {"Mode": "failover"}


def test_a_gateway_follows_the_defaults_and_loses_no_request_when_its_zone_dies(mesh):
    port, node, token = free_port(), mesh.cluster.agent(), mesh.cluster.service_token("edge")
    listener = {"Port": port, "Protocol": "http", "Services": [{"Name": "api"}]}
    mesh.write({"Kind": "proxy-defaults", "Name": "global", "Config": {"protocol": "http"}, **NEARBY})
    mesh.write({"Kind": "ingress-gateway", "Name": "edge", "Listeners": [listener]})
    mesh.allow("edge", "api")
    zone, _ = instances(mesh, "eu-a", "eu-b")
    gateway = {"Kind": "ingress-gateway", "Name": "edge", "Address": node.host, "Port": free_port()}
    node.put("/v1/agent/service/register", {**gateway, "Locality": locality("eu-a")}, token=token)
    mesh.start_envoy(node, "edge", token, ["-gateway=ingress", "-service=edge", "-proxy-id=edge"])

    def call():
        return request(f"http://{node.host}:{port}/", headers={"Host": "api.ingress.consul"})

    comes_to(call, "eu-a")
    mesh.write({"Kind": "service-resolver", "Name": "api", "PrioritizeByLocality": {"Mode": "none"}})
    comes_to(call, "eu-a", "eu-b")
    mesh.delete("service-resolver", "api")
    comes_to(call, "eu-a")
    zone.envoy.process.kill()
    assert {call().text for _ in range(20)} == {"eu-b"}


def test_connections_leave_a_zone_whose_sidecars_have_died(mesh):
    mesh.allow("web", "api")
    mesh.write({"Kind": "service-resolver", "Name": "api", **NEARBY})
    *zone, _ = instances(mesh, "eu-a-1", "eu-a-2", "eu-b")
    call = caller(mesh, "eu-a")
    comes_to(call, "eu-a-1", "eu-a-2")
    for instance in zone:
        instance.envoy.process.kill()
    comes_to(call, "eu-b")
