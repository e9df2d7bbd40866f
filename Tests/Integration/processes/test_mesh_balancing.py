# takes: 20 s
# needs: envoy 1.36.4
"""Envoy avoids a broken instance whose health checks pass, and keeps a user at one instance."""

import urllib.request

import pytest
from harness import eventually

ENVOY_VERSION = "1.36.4"


@pytest.fixture
def shop(mesh):
    """A caller, and the two instances that it reaches."""
    mesh.use_http()
    mesh.allow("web", "shop")
    instances = [mesh.service("shop", mesh.cluster.agent(2), id=id) for id in ("one", "two")]
    web = mesh.service("web", mesh.cluster.agent(1), upstreams=["shop"])
    eventually(lambda: set(texts(web)), lambda found: found == {"one", "two"})
    return web, *instances


def texts(web):
    return [web.call("shop").text for _ in range(40)]


def test_one_of_two_instances_is_ejected_but_never_the_last(shop):
    web, one, two = shop
    before = web.envoy.stat("upstream_cx_none_healthy")
    two.workload.respond = lambda _: (500, "two fails")
    eventually(lambda: texts(web), lambda found: set(found) == {"one"})
    assert web.envoy.stat("outlier_detection.ejections_active") == 1
    one.workload.respond = lambda _: (500, "one fails")
    assert set(texts(web)) == {"one fails"}

    # Only the ejected instance is left.
    one.workload.respond, two.workload.respond = lambda _: "one", lambda _: "two"
    one.node.put("/v1/agent/service/deregister/one", token=one.token)
    eventually(lambda: texts(web), lambda found: set(found) == {"two"})
    assert web.envoy.stat("upstream_cx_none_healthy") == before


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
