# takes: 10 s
# needs: envoy 1.36.4
"""Rate limits of a service in its Envoy."""

import time

from harness import Connection, eventually

ENVOY_VERSION = "1.36.4"


def test_a_service_takes_so_many_requests_a_second_and_fewer_for_one_path(cluster, mesh):
    mesh.use_http()
    api, web = mesh.service("api", cluster.agent(2)), mesh.register("web", cluster.agent(1))
    mesh.allow("web", "api")
    client = mesh.client(mesh.identity(web))
    seen = set()

    def burst(path):
        """Sends 60 requests, one after another. Returns how many got through."""
        with Connection(api.sidecar_url, client) as connection:
            statuses = [connection.ask(path).status for _ in range(60)]
        seen.update(statuses)
        return statuses.count(200)

    api.envoy.wait()
    eventually(lambda: burst("/"), lambda passed: passed == 60, what="all requests pass without a limit")
    routes = [{"PathPrefix": "/slow", "RequestsPerSecond": 2}]
    limits = {"InstanceLevel": {"RequestsPerSecond": 10, "RequestsMaxBurst": 20, "Routes": routes}}
    mesh.write({"Kind": "service-defaults", "Name": "api", "Protocol": "http", "RateLimits": limits})
    eventually(lambda: burst("/"), lambda _: 429 in seen, what="there is a limit")
    seen.clear()
    buckets, excesses = [("/", 20, 10), ("/slow/page", 2, 2)], []

    def unfilled():
        # The bucket fills again in 2 s, or later on a busy machine. A request to look at it would drain it.
        time.sleep(3)
        found = {}
        for path, most, rate in buckets:
            begun = time.monotonic()
            passed = burst(path)
            if passed < most:
                found[path] = passed
            # A new second may begin just before and just after the requests.
            if passed > most + rate * (time.monotonic() - begun + 2):
                excesses.append((path, passed))
        return found

    eventually(unfilled, lambda found: not found, what="a full bucket lets its burst through")
    assert excesses == [] and seen == {200, 429}
