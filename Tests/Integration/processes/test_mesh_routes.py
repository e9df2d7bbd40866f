# takes: 90 s
# needs: envoy
"""Real Envoys follow routes, splits and failover: as sidecars and as ingress gateways, beside an agent and a server.

The tests share the proxies. The last one kills two of them.
"""

import collections
import concurrent.futures
import dataclasses
import threading

import pytest
from harness import Connection, Load, Mesh, eventually, free_port, request, stays

SUBSETS = {version: {"Filter": f"Service.Meta.version == {version}"} for version in ("v1", "v2")}
RESOLVER = {"Kind": "service-resolver", "Name": "api", "DefaultSubset": "v1", "Subsets": SUBSETS}
REQUESTS = 2000
CLIENTS = 8


@dataclasses.dataclass(frozen=True)
class Caller:
    """Asks `api` through an Envoy. An instance answers with its version or its service, and the path."""

    name: str
    url: str
    headers: dict[str, str]

    def ask(self, path="/", headers=None):
        return request(self.url + path, headers={**self.headers, **(headers or {})})

    def count(self, requests):
        with Connection(self.url) as connection:
            return collections.Counter(connection.ask(headers=self.headers).text for _ in range(requests))


def all_come_to(callers, wanted, path="/", headers=None):
    for caller in callers:
        eventually(
            lambda caller=caller: caller.ask(path, headers),
            lambda answer: answer.ok and answer.text == wanted,
            what=f"{caller.name}: {path} leads to {wanted}",
            pause=0.01,
        )


def report(instance, status):
    instance.node.put(f"/v1/agent/check/{status}/service:{instance.id}", token=instance.token)


@pytest.fixture(scope="module")
def mesh(cluster, envoy):
    with Mesh(cluster, envoy) as shared:
        shared.use_http()
        shared.write(RESOLVER)
        yield shared


@pytest.fixture(scope="module")
def instances(cluster, mesh):
    """Only `report` changes their health. No check notices a dead sidecar."""
    started = {}
    for id, service, agent, version in [
        ("api-1", "api", 1, "v1"),
        ("api-1b", "api", 2, "v1"),
        ("api-2", "api", 2, "v2"),
        ("admin", "admin", 1, ""),
        ("spare", "spare", 2, ""),
    ]:
        started[id] = mesh.service(
            service,
            cluster.agent(agent),
            id=id,
            respond=lambda asked, text=version or service: text + asked.path.rstrip("/"),
            Meta={"version": version},
            Check=None,
            Checks=[{"CheckID": f"service:{id}", "TTL": "30m", "Status": "passing"}],
            Connect={"SidecarService": {"Checks": [{"Name": "Its service", "AliasService": id}]}},
        )
        mesh.allow("*", service)
    for instance in started.values():
        instance.envoy.wait()
    mesh.healthy("api", 3)
    return started


@pytest.fixture(scope="module")
def callers(cluster, mesh, instances):
    found, port = [], free_port()
    listener = {"Port": port, "Protocol": "http", "Services": [{"Name": "api"}]}
    mesh.write({"Kind": "ingress-gateway", "Name": "edge", "Listeners": [listener]})
    for node in (cluster.agent(1), cluster.servers[0]):
        web = mesh.service("web", node, id=f"web-{node}", upstreams=["api"])
        found.append(Caller(f"the sidecar at {node}", f"http://127.0.0.1:{web.upstreams['api']}", {}))
        mesh.gateway("ingress", "edge", node)
        found.append(Caller(f"the gateway at {node}", f"http://{node.host}:{port}", {"Host": "api.ingress.consul"}))
    all_come_to(found, "v1")
    return found


@pytest.fixture
def failover(mesh, instances, callers):
    """`spare` stands in for `api`. All callers have shown that they know it."""
    first, second = instances["api-1"], instances["api-1b"]
    mesh.write({**RESOLVER, "Failover": {"*": {"Service": "spare"}}})
    for status, wanted in [("fail", "spare"), ("pass", "v1")]:
        report(first, status)
        report(second, status)
        all_come_to(callers, wanted)


def test_routes_choose_by_path_and_header(mesh, callers):
    routes = [
        {"Match": {"HTTP": {"PathPrefix": "/admin/"}}, "Destination": {"Service": "admin", "PrefixRewrite": "/"}},
        {"Match": {"HTTP": {"Header": [{"Name": "x-version", "Exact": "v2"}]}}, "Destination": {"ServiceSubset": "v2"}},
    ]
    mesh.write({"Kind": "service-router", "Name": "api", "Routes": routes})
    all_come_to(callers, "v2", headers={"x-version": "v2"})
    all_come_to(callers, "admin/users", "/admin/users")
    all_come_to(callers, "v1", headers={"x-version": "v3"})
    mesh.delete("service-router", "api")
    all_come_to(callers, "v1", headers={"x-version": "v2"})


def test_a_share_goes_to_a_new_version_and_no_request_fails_when_it_changes(mesh, callers):
    for share in (5, 50, 100):
        splits = [{"Weight": 100 - share, "ServiceSubset": "v1"}, {"Weight": share, "ServiceSubset": "v2"}]
        with Load(callers[0].ask, f"{callers[0].name}, while {share} % move"):
            mesh.write({"Kind": "service-splitter", "Name": "api", "Splits": splits})
            all_come_to(callers, "v2")
            stays(callers[0].ask, lambda answer: answer.ok, seconds=0.5)
        if share == 5:
            for caller in callers:
                found = caller.count(REQUESTS)
                assert set(found) == {"v1", "v2"}, caller.name
                assert 0.03 < found["v2"] / REQUESTS < 0.07, caller.name
    mesh.cluster.agent().serai("config", "delete", "-kind", "service-splitter", "-name", "api")
    all_come_to(callers, "v1")


def test_failover_begins_and_ends_with_the_last_instance(instances, callers, failover):
    """test_timed_mesh.py measures how soon."""
    report(instances["api-1"], "fail")
    stays(lambda: {caller.ask().text for caller in callers}, lambda found: found == {"v1"}, seconds=1)
    for caller in callers:
        assert caller.count(200) == {"v1": 200}, f"{caller.name}: one of two instances is left"
    for status, wanted in [("fail", "spare"), ("pass", "v1")] * 3:
        report(instances["api-1b"], status)
        all_come_to(callers, wanted)


def test_a_service_that_stands_in_decides_who_may_call_it(cluster, mesh, instances, callers, failover):
    report(instances["api-1"], "fail")
    report(instances["api-1b"], "fail")
    all_come_to(callers, "spare")
    cluster.agent().serai("intention", "delete", "*", "spare")
    for caller in callers:
        eventually(caller.ask, lambda answer: answer.status == 403, what=f"{caller.name} is denied")
    mesh.allow("*", "spare")
    all_come_to(callers, "spare")


def test_only_requests_in_flight_fail_when_all_sidecars_die_and_the_catalog_does_not_know(instances, callers, failover):
    answers, over = [], threading.Event()
    doomed = [instances[id].envoy for id in ("api-1", "api-1b")]

    def keep_asking():
        while not over.is_set():
            answers.append(callers[0].ask())

    def wait_for(text):
        eventually(lambda: sum(answer.text == text for answer in answers), lambda count: count >= 200, what=text)

    with concurrent.futures.ThreadPoolExecutor(CLIENTS) as pool:
        clients = [pool.submit(keep_asking) for _ in range(CLIENTS)]
        try:
            wait_for("v1")
            for envoy in doomed:
                envoy.process.kill()
            wait_for("spare")
        finally:
            over.set()
    for client in clients:
        client.result()
    # The two die one after the other.
    assert len([answer for answer in answers if not answer.ok]) <= 2 * CLIENTS
    for caller in callers:
        assert caller.count(100) == {"spare": 100}, caller.name
