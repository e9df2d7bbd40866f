"""Uses of keys, sessions and the catalog."""

import itertools
import threading

from harness import Node, Token, eventually

from .deployment import Check, Deployment
from .tables import Where, use


def may_write(**prefixes: str) -> str:
    return "".join(f'{kind}_prefix "{prefix}" {{ policy = "write" }}\n' for kind, prefix in prefixes.items())


@use("kv", "tombstones", "table_indexes", where=Where.EACH_SITE)
def keys(site: Deployment) -> Check:
    node, token = site.agent(1), site.token(may_write(key="app/"))
    node.put("/v1/kv/app/count?flags=7", 0, token=token)
    counts = itertools.count()

    def check() -> None:
        count, (entry,) = next(counts), node.get("/v1/kv/app/count", token=token)
        assert entry["Flags"] == 7
        assert {one.get("/v1/kv/app/count?raw", token=token) for one in site.nodes} == {count}
        path = f"/v1/kv/app/count?flags=7&cas={entry['ModifyIndex']}"
        assert [node.put(path, count + 1, token=token) for _ in range(2)] == [True, False]
        node.put("/v1/kv/app/brief", token=token)
        before = node.ask("/v1/kv/app/?recurse", token=token).index
        node.delete("/v1/kv/app/brief", token=token)
        assert node.ask("/v1/kv/app/?recurse", token=token).index > before

    return check


@use("sessions", "lock_delays", where=Where.EACH_SITE)
def held_lock(site: Deployment) -> Check:
    node, token = site.agent(1), site.token(may_write(key="held/", session=site.agent(1).name))

    def session() -> str:
        terms = {"TTL": "1h", "NodeChecks": [], "LockDelay": "60s"}
        return str(node.put("/v1/session/create", terms, token=token)["ID"])

    holder = session()
    assert node.put(f"/v1/kv/held/always?acquire={holder}", token=token) is True

    def check() -> None:
        rival = session()
        node.put(f"/v1/session/renew/{holder}", token=token)
        assert node.put(f"/v1/kv/held/always?acquire={rival}", token=token) is False
        assert node.put(f"/v1/kv/held/{rival}?acquire={rival}", token=token) is True
        node.put(f"/v1/session/destroy/{rival}", token=token)
        assert node.put(f"/v1/kv/held/{rival}?acquire={holder}", token=token) is False

    return check


@use("sessions", where=Where.EACH_SITE)
def fence(site: Deployment) -> Check:
    node, token = site.agent(1), site.token(may_write(key="job/", session=site.agent(1).name))
    fences = [0]

    def check() -> None:
        fences.append(int(node.serai("lock", "job", "echo $SERAI_LOCK_FENCE", token=token).stdout))
        assert fences[-1] > fences[-2]

    return check


@use("history", "service_indexes", where=Where.EACH_SITE)
def watches(site: Deployment) -> Check:
    """Blocking queries stay open through all operations."""
    token = site.token(may_write(key="watched"), services=["watched"])
    paths = ["/v1/kv/watched?raw", "/v1/health/service/watched?stale"]
    seen = dict.fromkeys(itertools.product(site.agents, paths), "")
    rounds = itertools.count()

    def follow(node: Node, path: str) -> None:
        index = 0
        while not site.over.wait(0.2):
            response = node.ask(f"{path}&index={index}&wait=10m", token=token, timeout=700)
            index, seen[node, path] = response.index or index, response.text

    for watched in seen:
        threading.Thread(target=follow, args=watched, daemon=True).start()

    def check() -> None:
        mark = f"round-{next(rounds)}"
        site.agent(1).put("/v1/kv/watched", mark, token=token)
        site.agent(2).put("/v1/agent/service/register", {"Name": "watched", "Tags": [mark]}, token=token)
        eventually(lambda: {watch: text for watch, text in seen.items() if mark not in text}, lambda late: not late)

    return check


@use("nodes", "services", "checks", where=Where.EACH_SITE)
def dns(site: Deployment) -> Check:
    node, token = site.agent(2), site.service_token("cache")
    node.put("/v1/agent/service/register", {"Name": "cache", "Check": {"TTL": "24h"}}, token=token)

    def report(status: str, addresses: list[str]) -> None:
        node.put(f"/v1/agent/check/{status}/service:cache", token=token)
        asked = [*site.agents, site.servers[-1]]
        eventually(lambda: [one.dig("cache.service.consul") for one in asked], lambda found: found == [addresses] * 3)

    def check() -> None:
        report("fail", [])
        report("pass", [node.host])

    return check


@use("prepared-query", where=Where.EACH_SITE)
def prepared_query(site: Deployment) -> Check:
    """Only the encrypted token in the query lets an anonymous caller see the instances."""
    node, query = site.agent(1), {"Name": "best", "Service": {"Service": "api"}, "Token": site.web.token.secret}
    node.post("/v1/query", query, token=site.token(may_write(query="best")))

    def check() -> None:
        eventually(lambda: node.dig("best.query.consul"), lambda found: found == [site.api.node.host])
        assert [row["Service"]["ID"] for row in node.get("/v1/query/best/execute", token=Token())["Nodes"]] == ["api"]

    return check


@use("lease")
def registration_with_ttl(site: Deployment) -> Check:
    """The registration of the round before ends with its session."""
    node, token = site.agent(1), site.token(may_write(node="printer", session="printer", service="print"))
    registration = {"Node": "printer", "Address": "127.0.0.9", "Service": {"Service": "print"}, "TTL": "1h"}
    node.put("/v1/catalog/register", registration, token=token)

    def check() -> None:
        (session,) = node.get("/v1/session/node/printer", token=token)
        assert node.get("/v1/catalog/service/print", token=token)
        node.put(f"/v1/session/destroy/{session['ID']}", token=token)
        assert not node.get("/v1/catalog/service/print", token=token)
        node.put("/v1/catalog/register", registration, token=token)

    return check


@use("removal")
def removal_through_another_node(site: Deployment) -> Check:
    node, token = site.agent(2), site.service_token("batch")

    def check() -> None:
        node.put("/v1/agent/service/register", {"Name": "batch"}, token=token)
        site.agent(1).put("/v1/catalog/remove", {"Node": node.name, "ServiceID": "batch"}, token=token)
        eventually(lambda: node.get("/v1/agent/services", token=token), lambda found: "batch" not in found)

    return check


@use("event")
def event(site: Deployment) -> Check:
    token = site.token(may_write(event="deploy"))

    def check() -> None:
        fired = site.agent(1).put("/v1/event/fire/deploy", token=token)["ID"]
        eventually(lambda: site.agent(2).ask("/v1/event/list", token=token), lambda response: fired in response.text)

    return check


@use("coordinate")
def round_trip_time(site: Deployment) -> Check:
    token = site.token('node_prefix "" { policy = "read" }')

    def check() -> None:
        eventually(lambda: site.agent(1).serai("rtt", *site.agents, token=token), pause=1)

    return check
