# takes: 35 s
# needs: envoy 1.38.2
# root: the agent, Envoy and the service are different users
"""Services call each other by names and addresses, as if there was no mesh (Consul: transparent proxies).

Each node has a machine of its own. `web` runs on the first client agent's, and instances of `api` on the other two.
"""

import contextlib
import http.client

import pytest
from harness import Setting, eventually, request, stays
from harness.machines import OUTSIDE, SERVICE, MachineMesh, Machines
from harness.waiting import SECONDS

ENVOY_VERSION = "1.38.2"
PORT, ADMIN_PORT, OUTSIDE_PORT = 9090, 9091, 9999
VIRTUAL, OUTSIDE_URL = "http://api.virtual.consul/", f"http://{OUTSIDE}:{OUTSIDE_PORT}/"
API_DEFAULTS = {"Kind": "service-defaults", "Name": "api", "Protocol": "http"}
TRANSPARENT = {"Mode": "transparent"}


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with Machines(tmp_path_factory.mktemp("machines"), Setting(agents=3)) as running:
        yield running


@pytest.fixture
def mesh(cluster, envoy):
    with MachineMesh(cluster, envoy) as running:
        running.write(API_DEFAULTS)
        running.workload(lambda _: "outside", port=OUTSIDE_PORT)
        yield running


@pytest.fixture
def web(mesh):
    instance = mesh.service("web", mesh.cluster.agent(1), proxy=TRANSPARENT)
    mesh.redirect(instance)
    return instance


@pytest.fixture
def first(mesh):
    return start_api(mesh, "first", mesh.cluster.agent(2))


def start_api(mesh, id, node):
    """Its usual port answers with its id and the caller's name."""

    def respond(call):
        caller = call.headers.get("X-Forwarded-Client-Cert", "").rpartition("/svc/")[2].partition(";")[0]
        return f"{id} {caller}"

    with node.inside():
        mesh.workload(lambda _: f"admin of {id}", port=ADMIN_PORT)
    ports = [{"Name": "http", "Port": PORT}, {"Name": "admin", "Port": ADMIN_PORT}]
    instance = mesh.service("api", node, id=id, port=PORT, respond=respond, proxy=TRANSPARENT, Port=0, Ports=ports)
    mesh.redirect(instance)
    return instance


def address(instance):
    return f"http://{instance.node.host}:{PORT}/"


def urls(instance):
    return VIRTUAL, f"http://api.service.consul:{PORT}/", address(instance)


def hears(mesh, caller, url, *texts):
    """Waits until eight calls get exactly these answers."""
    eventually(lambda: {mesh.call(caller, url).text for _ in range(8)}, lambda heard: heard == set(texts), what=url)


def test_names_and_addresses_lead_to_a_service_only_with_an_intention(mesh, web, first):
    mesh.healthy("api")
    hears(mesh, web, OUTSIDE_URL, "outside")
    for url in urls(first):
        assert not mesh.call(web, url).ok, url
    assert not first.workload.requests

    mesh.allow("web", "api")
    for url in urls(first):
        hears(mesh, web, url, "first web")
    for host in ("admin.api.virtual.consul", "api.virtual.consul", first.node.host):
        hears(mesh, web, f"http://{host}:{ADMIN_PORT}/", "admin of first")

    assert not request(address(first), timeout=5).ok, "a caller outside of the mesh reaches the service"
    first.node.serai("connect", "redirect-traffic", "-remove")
    assert request(address(first)).ok


def test_a_new_instance_ends_no_connection_and_can_be_dialed_directly(cluster, mesh, web, first):
    mesh.allow("web", "api")
    hears(mesh, web, VIRTUAL, "first web")
    with contextlib.closing(http.client.HTTPConnection("api.virtual.consul", timeout=SECONDS)) as connection:
        connection.auto_open = False
        with web.node.inside():
            connection.connect()

        def ask():
            connection.request("GET", "/")
            return connection.getresponse().read()

        assert ask() == b"first web"
        second = start_api(mesh, "second", cluster.agent(3))
        for url in urls(first):
            hears(mesh, web, url, "first web", "second web")
        # Longer than Envoy takes to close the connections of a listener that was replaced.
        stays(ask, lambda text: text.endswith(b" web"), seconds=5)

    mesh.write({**API_DEFAULTS, "TransparentProxy": {"DialedDirectly": True}})
    hears(mesh, web, address(first), "first web")
    hears(mesh, web, address(second), "second web")
    hears(mesh, web, VIRTUAL, "first web", "second web")


def test_with_mesh_destinations_only_other_addresses_need_an_exclusion(mesh, web, first):
    mesh.allow("web", "api")
    hears(mesh, web, OUTSIDE_URL, "outside")
    mesh.write({"Kind": "mesh", "TransparentProxy": {"MeshDestinationsOnly": True}})
    eventually(lambda: mesh.call(web, OUTSIDE_URL), lambda answer: not answer.ok)
    hears(mesh, web, VIRTUAL, "first web")

    for exclusion in (f"outbound-port={OUTSIDE_PORT}", f"outbound-cidr={OUTSIDE}/32", f"uid={SERVICE}"):
        mesh.redirect(web, f"-exclude-{exclusion}")
        hears(mesh, web, OUTSIDE_URL, "outside")
        mesh.redirect(web)
        assert not mesh.call(web, OUTSIDE_URL).ok, f"-exclude-{exclusion} stays in force"
    web.node.serai("connect", "redirect-traffic", "-remove")
    hears(mesh, web, OUTSIDE_URL, "outside")
