# takes: 35 s
"""A client agent answers `?stale`, `?cached` and DNS from its own views, also without servers."""

import concurrent.futures
import itertools

import pytest
from harness import eventually

NUMBERS = itertools.count()


class Service:
    """Gets instances at a server, and is read at a client agent."""

    def __init__(self, cluster, name):
        self.cluster, self.name, self.agent, self.count = cluster, name, cluster.agent(), 0
        self.writer = cluster.token(f'node_prefix "{name}-" {{ policy = "write" }}', services=[name])
        self.reader = cluster.service_token("reader")

    def read(self, query="stale"):
        return self.agent.ask(f"/v1/health/service/{self.name}?{query}", token=self.reader, timeout=60)

    def is_current(self):
        answer = self.read()
        assert answer.ok, answer
        return len(answer.json()) == self.agent.resolve(f"{self.name}.service.consul").count == self.count

    def grow(self):
        """Returns when the agent shows the new instance."""
        self.count += 1
        row = {"Node": f"{self.name}-{self.count}", "Address": f"10.9.8.{self.count}"}
        row["Service"] = {"Service": self.name, "Port": 80}
        eventually(lambda: self.cluster.any_server().put("/v1/catalog/register", row, token=self.writer))
        eventually(self.is_current)


@pytest.fixture
def service(cluster):
    cluster.start()
    made = Service(cluster, f"web{next(NUMBERS)}")
    made.grow()
    return made


def test_a_view_is_counted_and_wakes_those_who_wait(service):
    gauges = {one["Name"]: one["Value"] for one in service.agent.get("/v1/agent/metrics")["Gauges"]}
    assert gauges["serai.views.count"] >= 1
    assert service.read("cached").headers["X-Cache"] == "HIT"
    with concurrent.futures.ThreadPoolExecutor() as pool:
        waiting = pool.submit(service.read, f"stale&index={service.read().index}&wait=10m")
        assert not concurrent.futures.wait([waiting], timeout=0.5).done
        service.grow()
        assert len(waiting.result().json()) == 2


def test_a_view_follows_after_the_death_of_its_server(cluster, service):
    stats = service.agent.get("/v1/agent/self")["Stats"].values()
    host = next(part["server_in_use"] for part in stats if "server_in_use" in part).partition(":")[0]
    next(server for server in cluster.servers if server.host == host).kill()
    service.grow()


def test_without_servers_a_view_answers_with_its_age_and_goes_on_later(cluster, service):
    def age():
        return int(service.read().headers["X-Consul-LastContact"])

    for server in cluster.servers:
        server.kill()
    eventually(age, lambda milliseconds: milliseconds >= 2000)
    assert service.is_current()
    first = age()
    eventually(age, lambda milliseconds: milliseconds >= first + 800)
    eventually(lambda: service.read().headers["X-Consul-KnownLeader"] == "false")
    assert service.read("").status == 500
    cluster.start()
    service.grow()
