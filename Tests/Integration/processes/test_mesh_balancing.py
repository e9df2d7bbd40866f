# takes: 100 s
# needs: envoy 1.36.4
"""Envoy avoids a broken instance whose health checks pass, and keeps a user at one instance."""

import threading
import urllib.request

import pytest
from harness import eventually
from latency import distant_services

ENVOY_VERSION = "1.36.4"
#: Nobody checks such a sidecar, so it stays in the catalog when it is dead.
UNCHECKED = {"SidecarService": {"Checks": [{"Name": "none", "TTL": "1h", "Status": "passing"}]}}


@pytest.fixture
def shop(mesh):
    """A caller, and the two instances that it reaches."""
    mesh.use_http()
    mesh.allow("web", "shop")
    instances = [mesh.service("shop", mesh.cluster.agent(2), id=id, Connect=UNCHECKED) for id in ("one", "two")]
    web = mesh.service("web", mesh.cluster.agent(1), upstreams=["shop"])
    eventually(lambda: set(texts(web)), lambda found: found == {"one", "two"})
    return web, *instances


def texts(web, count=40):
    return [web.call("shop").text for _ in range(count)]


def test_failing_instances_are_ejected_and_get_calls_again_if_no_other_is_left(shop):
    web, one, two = shop
    before = web.envoy.stat("upstream_cx_none_healthy")
    two.workload.respond = lambda _: (500, "two fails")
    eventually(lambda: texts(web), lambda found: set(found) == {"one"})
    assert web.envoy.stat("outlier_detection.ejections_active") == 1
    one.workload.respond = lambda _: (500, "one fails")
    assert set(texts(web)) == {"one fails", "two fails"}
    assert web.envoy.stat("outlier_detection.ejections_enforced_total") >= 2

    # Only an ejected instance is left.
    one.workload.respond, two.workload.respond = lambda _: "one", lambda _: "two"
    one.node.put("/v1/agent/service/deregister/one", token=one.token)
    eventually(lambda: texts(web), lambda found: set(found) == {"two"})
    assert web.envoy.stat("upstream_cx_none_healthy") == before


def test_one_of_two_is_ejected_beside_a_failover_target_but_errors_cause_no_failover(mesh, shop):
    web, one, two = shop
    mesh.allow("web", "spare")
    # These get no calls, so they need no Envoy.
    spares = [mesh.register("spare", id=id, Connect=UNCHECKED) for id in ("spare-1", "spare-2")]
    mesh.healthy("spare", len(spares))
    mesh.write({"Kind": "service-resolver", "Name": "shop", "Failover": {"*": {"Service": "spare"}}})
    eventually(lambda: '"max_ejection_percent": 25' in web.envoy.config())
    eventually(lambda: web.envoy.stat("cluster_manager.warming_clusters") == 0)
    two.workload.respond = lambda _: (500, "two fails")
    eventually(lambda: texts(web), lambda found: set(found) == {"one"})
    one.workload.respond = lambda _: (500, "one fails")
    assert set(texts(web)) == {"one fails"}


def test_connections_avoid_a_dead_service_behind_a_living_sidecar(mesh):
    mesh.allow("web", "shop")
    with distant_services(mesh) as start:
        _, two = [start("shop", mesh.cluster.agent(2), id=id, Connect=UNCHECKED) for id in ("one", "two")]
        web = mesh.service("web", mesh.cluster.agent(1), upstreams=["shop"])
        eventually(lambda: set(texts(web, 10)), lambda found: found == {"one", "two"})
        two.workload.stop()
        assert set(texts(web, 20)) == {"one"}
        two.workload.start()
        eventually(lambda: "two" in texts(web, 5), seconds=30)


def test_sidecars_that_restart_in_turn_lose_no_request(mesh, shop):
    web, one, two = shop
    assert set(texts(web, 300)) == {"one", "two"}
    # In the second round, the other instance is still ejected.
    for restarted, other in [(one, two), (two, one)]:
        restarted.envoy.process.kill()
        assert set(texts(web, 16)) == {other.id}
        mesh.sidecar(restarted).wait()
        assert set(texts(web, 300)) <= {"one", "two"}
    eventually(lambda: not web.envoy.stat("outlier_detection.ejections_active"), seconds=45)
    assert set(texts(web, 300)) == {"one", "two"}


def test_an_instance_that_hangs_is_ejected(mesh, shop):
    web, _, two = shop
    mesh.write({"Kind": "service-resolver", "Name": "shop", "RequestTimeout": "500ms"})
    eventually(lambda: "0.500s" in web.envoy.config())
    over = threading.Event()
    two.workload.respond = lambda _: over.wait(60) and "two"
    eventually(lambda: texts(web, 10), lambda found: set(found) == {"one"}, seconds=60)
    over.set()


def test_a_sticky_cookie_holds_across_paths(mesh, shop):
    web, *_ = shop
    cookie = {"Field": "cookie", "FieldValue": "instance", "CookieConfig": {"TTL": "1h"}}
    balancer = {"Policy": "maglev", "HashPolicies": [cookie]}
    mesh.write({"Kind": "service-resolver", "Name": "shop", "LoadBalancer": balancer})
    eventually(lambda: web.call("shop").headers["Set-Cookie"])
    browser = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPCookieProcessor())
    seen = set()
    for number in range(30):
        with browser.open(f"http://127.0.0.1:{web.upstreams['shop']}/{number}/page", timeout=9) as page:
            seen.add(page.read())
    assert len(seen) == 1
