# takes: 140 s
# needs: envoy
"""The record of calls equals the test's own count, at every node, whichever servers fail."""

import contextlib
import json
import re
import socket

import pages
import pytest
from harness import Mesh, eventually, free_port, request
from terminal import Terminal

PAGE = pages.read("docs/guides/mesh/intentions.md")
#: A service identity can't have a capital letter.
RULES_OF_CRON = """
service "Cron" { policy = "write" }
service "Cron-sidecar-proxy" { policy = "write" }
service_prefix "" { policy = "read" }
node_prefix "" { policy = "read" }
"""
OWNER = 'service "db" { policy = "write", intentions = "write" }'
#: Open, calls, denied and failed. The record has names in lower case.
COUNTS = {
    ("web", "api"): (0, 45, 0, 5),
    ("web", "bank"): (0, 4, 0, 0),
    ("web", "db"): (1, 8, 0, 0),
    ("web", "gone"): (0, 3, 0, 3),
    ("web", "small"): (0, 2, 0, 0),
    ("cron", "api"): (0, 1, 0, 0),
    ("cron", "bank"): (0, 2, 2, 0),
    ("cron", "db"): (0, 3, 3, 0),
    ("cron", "small"): (0, 1, 1, 0),
    ("small", "db"): (0, 6, 0, 0),
    ("edge", "api"): (0, 7, 0, 0),
}


def counts(node, query="", **options):
    pairs = node.get(f"/v1/connect/calls?since=30d{query}", **options)["Pairs"]
    return {(p["Source"], p["Destination"]): (p["Open"], p["Calls"], p["Denied"], p["Failed"]) for p in pairs}


def is_counted(node, wanted):
    eventually(lambda: counts(node), lambda found: found == wanted, what="all calls are counted", pause=0.5, seconds=45)


def attempts(instance, upstream, count, path="/"):
    """The statuses, and 0 for a connection that ends without one."""
    return [instance.call(upstream, path).status for _ in range(count)]


@pytest.fixture(scope="module", autouse=True)
def web(cluster, envoy):
    with Mesh(cluster, envoy) as mesh, contextlib.ExitStack() as stack:
        port = free_port()
        mesh.write(*({"Kind": "service-defaults", "Name": name, "Protocol": "http"} for name in ("api", "bank")))
        listener = {"Port": port, "Protocol": "http", "Services": [{"Name": "api", "Hosts": ["*"]}]}
        mesh.write({"Kind": "ingress-gateway", "Name": "edge", "Listeners": [listener]})
        mesh.write({"Kind": "terminating-gateway", "Name": "exit", "Services": [{"Name": "bank"}]})
        bank = {"Service": "bank", "Port": mesh.workload(lambda _: "bank").port}
        cluster.any_server().put("/v1/catalog/register", {"Node": "outside", "Address": "127.0.0.1", "Service": bank})
        for (source, destination), (_, _, denied, _) in COUNTS.items():
            if not denied:
                mesh.allow(source, destination)
        api = mesh.service("api", cluster.agent(2), respond=lambda call: (500 if call.path == "/bad" else 200, "api"))
        db = mesh.service("db", cluster.agent(2))
        small = mesh.service("small", cluster.agent(2), envoy=False, upstreams=["db"])
        web = mesh.service("web", cluster.agent(1), upstreams=["api", "bank", "db", "gone", "small"])
        upstreams = ["api", "bank", "db", "small"]
        cron = mesh.service("Cron", cluster.servers[0], token=cluster.token(RULES_OF_CRON), upstreams=upstreams)
        edge = mesh.gateway("ingress", "edge")
        # No call tries whether the mesh is ready, because it would be counted.
        for proxy in (api.proxy, db.proxy, small.proxy, web.proxy, cron.proxy, edge):
            proxy.wait()
        mesh.gateway("terminating", "exit", services=["bank"]).wait()
        for proxy, names in ((web.envoy, upstreams), (cron.envoy, upstreams), (edge, ["api"])):
            for name in names:
                healthy = re.compile(rf"^{name}\..*::health_flags::healthy", re.M)
                eventually(lambda: healthy.search(proxy.admin("/clusters").text))  # noqa: B023

        assert attempts(web, "api", 40) + attempts(web, "api", 5, "/bad") == [200] * 40 + [500] * 5
        assert attempts(web, "bank", 4) + attempts(web, "db", 7) + attempts(web, "small", 2) == [200] * 13
        assert attempts(cron, "api", 1) + attempts(cron, "bank", 2) == [200, 403, 403]
        assert attempts(web, "gone", 3) + attempts(cron, "db", 3) + attempts(cron, "small", 1) == [0] * 7
        assert attempts(small, "db", 6) == [200] * 6
        assert [request(f"http://{edge.node.host}:{port}/").status for _ in range(7)] == [200] * 7
        pool = stack.enter_context(socket.create_connection(("127.0.0.1", web.upstreams["db"])))
        pool.sendall(b"GET / HTTP/1.1\r\n\r\n")
        assert b"200" in pool.recv(999)
        is_counted(web.node, COUNTS)
        yield web


def test_every_node_knows_the_same_calls_and_that_none_is_missing(cluster):
    for node in cluster.nodes:
        assert counts(node) == COUNTS
    record = eventually(lambda: cluster.agent().get("/v1/connect/calls")["Record"], lambda found: not found["Silent"])
    assert len(record["Notes"]) == 1 and not record["Complete"], "the record is younger than a day"
    assert re.search(r"^web +gone +0 +3 +0 +3 \(no-instance\)", cluster.agent().serai("connect", "calls").stdout, re.M)


def test_the_topology_shows_the_calls(cluster):
    callers = cluster.agent().get("/v1/internal/ui/service-topology/api?traffic")["Downstreams"]
    failures = {caller["Name"]: caller.get("Traffic", {}).get("Failures") for caller in callers}
    assert failures["web"] == 5
    assert "Cron" in failures


def test_a_token_sees_the_pairs_that_it_may_read_and_the_callers_of_its_own_service(cluster):
    node, owner = cluster.agent(), cluster.token(OWNER)
    reader = cluster.token('service "db" { policy = "read" }\nservice "web" { policy = "read" }')
    assert set(counts(node, token=owner)) == {pair for pair in COUNTS if pair[1] == "db"}
    assert set(counts(node, token=reader)) == {("web", "db")}
    hides = [node.get("/v1/connect/calls?destination=db", token=one)["Record"]["MayHide"] for one in (owner, reader)]
    assert hides == [False, True]
    assert not counts(node, token=cluster.token('node_prefix "" { policy = "read" }'))


def test_a_plan_names_the_calls_that_files_and_deletions_would_cut(cluster, folder):
    def plan(*words, **options):
        done = cluster.agent().serai("intention", "plan", "-format=json", *words, check=False, **options)
        return done.returncode, [(row["Source"], row["Destination"], row["Then"]) for row in json.loads(done.stdout)]

    files = []
    for name, source in (("db", "web"), ("api", "web")):
        entry = {"Kind": "service-intentions", "Name": name, "Sources": [{"Name": source, "Action": "allow"}]}
        files.append(folder / f"{name}.json")
        files[-1].write_text(json.dumps(entry))
    assert plan(*files) == (3, [("cron", "api", "denied"), ("edge", "api", "denied"), ("small", "db", "denied")])
    assert plan("-delete", "web", "db", token=cluster.token(OWNER)) == (3, [("web", "db", "denied")])
    assert plan("-delete-entry", "small") == (3, [("web", "small", "denied")])
    assert plan("cron", "db") == (0, [("cron", "db", "allowed")])
    assert plan("web", "api") == (0, [])
    assert 'no service "wbe"' in cluster.agent().serai("intention", "plan", "-deny", "wbe", "api").stderr
    assert "stops the calls of small to db" in cluster.agent().serai("config", "write", "-dry-run", files[0]).stderr


def test_a_plan_looks_as_the_guide_shows_but_for_the_counts(cluster, folder):
    example = PAGE.block("$ serai intention plan").steps[0]
    with Terminal.at(cluster.agent(), folder) as terminal:
        found = terminal.run(f"{example.command} 2>/dev/null || true")
    texts = (re.sub(r"\d+", "N", re.sub(r"(\d+\w )+ago", "now", text)) for text in (found, example.output))
    found, shown = ([line.split() for line in text.splitlines()[:2]] for text in texts)
    assert found == shown


def test_the_record_outlasts_a_killed_leader_new_servers_and_a_restore(cluster, web, folder):
    wanted = dict(COUNTS)

    def call():
        assert attempts(web, "bank", 3) == [200] * 3
        wanted["web", "bank"] = (0, wanted["web", "bank"][1] + 3, 0, 0)
        is_counted(web.node, wanted)

    call()
    cluster.leader().kill()
    cluster.start()
    call()
    cluster.expect("refused a proxy: proxy=Cron")
    for server in cluster.servers:
        server.stop()
        server.wipe()
        cluster.start()
        cluster.wait_until_healthy()
    call()
    web.node.serai("snapshot", "save", folder / "backup")
    web.node.serai("snapshot", "restore", folder / "backup")
    is_counted(web.node, wanted)
    assert "calls of any service may be missing" in web.node.serai("connect", "calls").stdout


def test_the_proxies_of_a_killed_agent_are_named(cluster):
    cluster.agent(2).kill()
    note = f"Calls of db-sidecar-proxy on {cluster.agent(2).name} may be missing"
    eventually(lambda: note in cluster.agent().serai("connect", "calls", "-to", "db").stdout, seconds=60, pause=1)
    warnings = cluster.agent().serai("intention", "delete", "small", "db").stderr
    assert "stops the calls of small to db" in warnings and "may stop callers that are not known" in warnings
