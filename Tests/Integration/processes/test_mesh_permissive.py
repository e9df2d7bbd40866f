# takes: 50 s
# needs: envoy 1.38.2
# root: the agent, Envoy and the service are different users
"""A service enters the mesh before its callers do. The test itself is the caller without a sidecar."""

import contextlib
import http.client

import advice
import doctor
import pytest
from harness import Setting, eventually, request
from harness.machines import OUTSIDE, MachineMesh, Machines
from harness.waiting import SECONDS

ENVOY_VERSION = "1.38.2"
PORT = 9090
STRICT = {"Kind": "service-defaults", "Name": "api", "Protocol": "http"}
PERMISSIVE = STRICT | {"MutualTLSMode": "permissive"}
CONSENT = {"Kind": "mesh", "AllowEnablingPermissiveMutualTLS": True}


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with Machines(tmp_path_factory.mktemp("machines"), Setting(agents=2)) as running:
        yield running


@pytest.fixture
def mesh(cluster, envoy):
    with MachineMesh(cluster, envoy) as running:
        yield running


@pytest.mark.parametrize("strict", [STRICT, {"Kind": "proxy-defaults", "Name": "global"}], ids=["own", "shared"])
def test_only_turning_it_on_needs_the_consent_of_the_mesh_entry(cluster, mesh, strict):
    permissive = strict | {"MutualTLSMode": "permissive"}

    def is_refused():
        answer = cluster.agent().ask("/v1/config", "PUT", permissive)
        return answer.status == 500 and "AllowEnablingPermissiveMutualTLS=false" in answer.text

    assert is_refused()
    mesh.write(CONSENT, permissive)
    mesh.delete("mesh", "mesh")
    mesh.write(permissive | {"Meta": {"owner": "shop"}}, strict)
    assert is_refused()


def test_plain_connections_arrive_and_are_shown_until_the_service_is_strict(cluster, mesh):
    mesh.write(CONSENT, STRICT)
    web = mesh.service("web", cluster.agent(1), upstreams=["api"])
    api = mesh.service("api", cluster.agent(2), port=PORT, proxy={"Mode": "transparent"})
    mesh.redirect(api)
    mesh.healthy("api")

    def call():
        return request(f"http://{api.node.host}:{PORT}/", timeout=5)

    assert not call().ok
    mesh.write(PERMISSIVE)
    eventually(call, lambda answer: answer.ok)
    eventually(lambda: web.call("api", timeout=5), lambda answer: answer.status == 403)
    mesh.allow("web", "api")
    web.reaches("api")

    server = cluster.any_server()
    path = "/v1/internal/ui/service-topology/api?traffic"
    shown = eventually(lambda: server.get(path), lambda found: found.get("PlainConnections"), seconds=60, pause=1)
    assert shown["MutualTLSMode"] == "permissive"
    assert [one["Name"] for one in shown["Downstreams"]] == ["web"]
    assert all(pair["Source"] for pair in server.get("/v1/internal/traffic")["Pairs"])
    finding = doctor.finds(server, "plain-connections", api.node, Summary="api")
    assert "Mutual TLS is permissive for api." in doctor.ask(server)["Notes"]

    with contextlib.closing(http.client.HTTPConnection(api.node.host, PORT, timeout=SECONDS)) as connection:
        connection.auto_open = False
        connection.connect()

        def is_open():
            try:
                connection.request("GET", "/")
                return connection.getresponse().read() == b"api"
            except (OSError, http.client.HTTPException):
                return False

        assert is_open()
        assert OUTSIDE in advice.follow(cluster, server, finding)
        mesh.write(STRICT)
        eventually(lambda: not is_open(), what="the plain connection is closed")
    assert not call().ok
    web.reaches("api")
    eventually(lambda: doctor.ask(server), lambda report: "plain-connections" not in str(report), pause=1)
