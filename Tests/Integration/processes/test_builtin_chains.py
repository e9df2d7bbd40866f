# takes: 25 s
"""The built-in proxy follows resolvers: subsets, redirects, failover. `connect explain` says the same."""

import json

import pages
import pytest
from harness import Load, Mesh, eventually

SUBSETS = {version: {"Filter": f"Service.Meta.version == {version}"} for version in ("v1", "v2")}


def resolver(version, **fields):
    return {"Kind": "service-resolver", "Name": "api", "Subsets": SUBSETS, "DefaultSubset": version, **fields}


def texts(web, calls, upstream="api"):
    return {web.call(upstream).text for _ in range(calls)}


def only(wanted, web, upstream="api", **options):
    """Waits until one instance answers all of several connections."""
    eventually(lambda: texts(web, 4, upstream), lambda found: found == {wanted}, what=f"only {wanted}", **options)


def explain(web, *flags):
    """Returns the exit status and the report."""

    def ask():
        done = web.node.serai("connect", "explain", "-format=json", *flags, "web", "api", token=web.token, check=False)
        assert done.stdout, done.stderr
        return done.returncode, json.loads(done.stdout)

    # Each test begins with calls of this pair that fail. Together they can count as an outage.
    return eventually(ask, lambda found: "Failing" not in found[1], seconds=120, pause=1)


@pytest.fixture
def mesh(cluster):
    with Mesh(cluster) as without_envoy:
        yield without_envoy


@pytest.fixture
def api(cluster, mesh):
    """The version is metadata of the service alone; its sidecar must get it from there."""
    return [mesh.service("api", cluster.agent(2), id=f"api-{one}", Meta={"version": f"v{one}"}) for one in (1, 2)]


@pytest.fixture
def web(cluster, mesh, api):
    web = mesh.service("web", cluster.agent(1), upstreams=["api", "old-api"])
    mesh.allow("web", "api")
    eventually(lambda: texts(web, 20), lambda found: found == {"api-1", "api-2"}, what="all instances answer")
    return web


def test_calls_go_to_the_default_subset_and_none_fails_when_it_changes(mesh, web):
    mesh.write(resolver("v1"))
    only("api-1", web)
    status, report = explain(web)
    assert (status, report["Ways"][0]["Targets"][0]["Subset"]) == (0, "v1")
    with Load(lambda: web.call("api"), "while the default subset changes"):
        for version in (2, 1, 2):
            mesh.write(resolver(f"v{version}"))
            only(f"api-{version}", web)


def test_a_redirect_gives_a_subset_another_name(mesh, web):
    assert web.call("old-api").status == 0
    redirect = {"Service": "api", "ServiceSubset": "v2"}
    mesh.write(resolver("v1"), {"Kind": "service-resolver", "Name": "old-api", "Redirect": redirect})
    only("api-2", web, "old-api")


@pytest.fixture
def spare(cluster, mesh, web):
    """Stands in for version 1."""
    mesh.service("spare", cluster.agent(2), Meta={"version": "v1"})
    mesh.allow("web", "spare")
    # A redirect shows when calls get through to it.
    mesh.write({"Kind": "service-resolver", "Name": "old-api", "Redirect": {"Service": "spare"}})
    only("spare", web, "old-api")
    mesh.write(resolver("v1", Failover={"v1": {"Service": "spare"}}))
    only("api-1", web)


def test_failover_begins_when_no_sidecar_accepts_connections_before_a_check_fails(api, web, spare):
    api[0].proxy.process.stop()
    assert texts(web, 100) == {"spare"}
    api[0].proxy.process.start()
    only("api-1", web)


def test_failover_lasts_while_a_check_fails_and_the_service_that_stands_in_decides(mesh, api, web, spare):
    api[0].workload.stop()
    mesh.healthy("api", 1)
    only("spare", web, seconds=5)
    status, report = explain(web)
    targets = report["Ways"][0]["Targets"]
    assert (status, [target["Service"] for target in targets]) == (0, ["api", "spare"])
    assert targets[0]["Problem"]
    web.node.serai("intention", "delete", "web", "spare")
    eventually(lambda: web.call("api"), lambda answer: answer.status == 0)
    assert explain(web)[0] == 1
    mesh.allow("web", "spare")
    api[0].workload.start()
    only("api-1", web)


def test_the_proxy_ignores_splits_and_says_so_once(mesh, web):
    # The log of an earlier test's proxy is in the same file.
    before, warning = len(web.proxy.process.output), "ignores the routes and splits"
    splits = [{"Weight": 50, "ServiceSubset": version} for version in SUBSETS]
    mesh.write(
        resolver("v1"),
        {"Kind": "service-defaults", "Name": "api", "Protocol": "http"},
        {"Kind": "service-splitter", "Name": "api", "Splits": splits},
        resolver("v2"),
    )
    only("api-2", web)
    assert eventually(lambda: web.proxy.process.output[before:].count(warning)) == 1
    status, report = explain(web, "-path=/a")
    assert (status, [way["Share"] for way in report["Ways"]]) == (0, [50, 50])


def test_the_entries_of_the_guide_are_accepted_in_their_order_and_do_what_it_says(web):
    for entry in pages.read("docs/guides/mesh/routing.md").entries:
        web.node.serai("config", "write", "-", stdin=entry)
    status, report = explain(web, "-path=/cart", "-header=X-Canary:1")
    assert (status, report["Route"]["Place"], report["Ways"][0]["Targets"][0]["Subset"]) == (0, 1, "v2")
    status, report = explain(web)
    assert (status, [way["Share"] for way in report["Ways"]]) == (0, [95, 5])
