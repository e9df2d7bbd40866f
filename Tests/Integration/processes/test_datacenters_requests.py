# takes: 30 s
# needs: prometheus
"""Clients in dc1 ask dc2. Both have the same names with other contents, so a response shows where it was made."""

import base64
import concurrent.futures
import json
import os
import re

import doctor
import pytest
from datacenters import KEYS, NO_PATH, Datacenter, gauge, running, shared_token
from harness import ROOT, Connection, Token, eventually, free_port
from harness.monitors import Prometheus

CATALOG = 'node_prefix "" { policy = "read" }\nservice_prefix "" { policy = "read" }\n'
READS = CATALOG + 'acl = "read"\noperator = "read"\n'
READS += "".join(f'{kind}_prefix "" {{ policy = "read" }}\n' for kind in ("key", "session", "query", "event", "agent"))
SOURCES = "".join(file.read_text() for file in sorted((ROOT / "Sources/FrontEnds").rglob("*.swift")))
#: The GET routes that servers answer. Snapshots have a test of their own.
ROUTES = [
    found[1]
    for text in re.split(r"\bRoute\(", SOURCES)
    if (found := re.match(r'\s*\.get,\s+"([^"]+)"', text))
    and "answeredBy:" not in text.partition("\n\n")[0]
    and found[1] != "/v1/snapshot"
]
NODE_PATHS = dict(
    re.findall(r'let (\w+): StaticString = "(.*)"', next(ROOT.glob("Sources/**/NodePath.swift")).read_text())
)
NODE_ROUTES = [
    (method.upper(), NODE_PATHS[name]) for method, name in re.findall(r"Route\(\s*\.(\w+),\s+NodePath\.(\w+)", SOURCES)
]
#: Their responses have times or counters, which differ from one request to the next.
CHANGING = {
    "/v1/internal/acl/dry-run", "/v1/internal/acl/unused", "/v1/internal/server", "/v1/operator/autopilot/health",
    "/v1/operator/autopilot/state", "/v1/operator/datacenters", "/v1/operator/servers",
    "/v1/acl/replication",
}  # fmt: skip
#: The end of a target, by the end of its route. Each other `*` stands for `web`.
ENDS = {
    "/kv/*": "app/colour", "/keys/*": "app/", "/node/*": "machine", "/node-services/*": "machine", "/state/*": "any",
    "/config/*": "service-defaults/web", "/query/*": "web/execute", "/templated-policy/name/*": "builtin/dns",
    "/match": "?by=destination&name=web", "/check": "?source=shop&destination=web",
    "/exact": "?source=shop&destination=web", "/service-topology/*": "web?kind=",
}  # fmt: skip


@pytest.fixture(scope="module")
def pair(tmp_path_factory):
    folder = tmp_path_factory.mktemp("pair")
    home, far = Datacenter(folder, 1, agents=1), Datacenter(folder, 2, agents=1)
    for node in home.nodes + far.nodes:
        node.config["audit"] = {
            "enabled": True,
            "sink": {"test": {"type": "file", "path": f"{node.folder}/audit.json"}},
        }
    with running(home, far):
        far.join(home)
        eventually(lambda: home.agent().get("/v1/catalog/datacenters") == ["dc1", "dc2"])
        yield home, far


@pytest.fixture(scope="module")
def home(pair):
    return pair[0]


@pytest.fixture(scope="module")
def far(pair):
    return pair[1]


@pytest.fixture(params=["server", "agent"])
def node(request, home):
    return home.any_server() if request.param == "server" else home.agent()


@pytest.fixture(scope="module")
def reader(pair):
    return shared_token(READS, *pair)


@pytest.fixture(scope="module")
def writer(far):
    """dc1 does not know it."""
    return far.token(KEYS, Local=True)


def fill(cluster):
    """Returns the ids of what it has made, like `ENDS`."""
    mark, put = f"only-{cluster.name}", cluster.agent().put
    put("/v1/kv/app/colour", mark)
    put(f"/v1/kv/app/{mark}", mark)
    service = {"Service": "web", "Port": free_port(), "Tags": [mark], "Connect": {"Native": True}}
    check = {"CheckID": mark, "Name": mark, "ServiceID": "web", "Status": "passing"}
    put(
        "/v1/catalog/register",
        {"Node": "machine", "Address": f"{cluster.setting.subnet}.50", "Service": service, "Check": check},
    )
    cluster.agent().post("/v1/query", {"Name": "web", "Service": {"Service": "web", "Tags": [mark]}})
    return {
        "/session/info/*": put("/v1/session/create", {"Name": mark, "Node": "machine", "NodeChecks": [mark]})["ID"],
        "/token/*": cluster.token(Description=mark, Local=True).accessor,
    }


@pytest.fixture(scope="module", autouse=True)
def ends(home, far):
    fill(home)
    put = far.agent().put
    put("/v1/config", {"Kind": "service-defaults", "Name": "web"})
    put("/v1/connect/intentions/exact?source=shop&destination=web", {"Action": "allow"})
    shared = {f"/{kind}/*": put(f"/v1/acl/{kind}", {"Name": "web"})["ID"] for kind in ("policy", "role")}
    return ENDS | shared | fill(far)


def with_query(target, *parts):
    query = "&".join(part for part in parts if part)
    return f"{target}{'&' if '?' in target else '?'}{query}" if query else target


def test_the_routes_were_found():
    assert len(ROUTES) > 70 and {*CHANGING, "/v1/kv/*", "/v1/health/ingress/*"} <= set(ROUTES)
    assert {path for _, path in NODE_ROUTES} == set(NODE_PATHS.values())


@pytest.mark.parametrize("mode", ["", "stale", "cached", "consistent"])
def test_each_read_is_answered_by_the_other_datacenter(node, far, reader, ends, mode):
    def difference(route):
        end = next((end for suffix, end in ends.items() if route.endswith(suffix)), "web" if "*" in route else "")
        target = with_query(route.removesuffix("*") + end, mode)
        # The first request fills the caches and views at home. The second one uses them.
        for _ in range(2):
            node.ask(target, token=reader)
        before = far.any_server().ask(target, token=reader)
        answers = [node.ask(with_query(target, "dc=dc2"), token=reader) for _ in range(2)]
        after = far.any_server().ask(target, token=reader)
        for answer in answers:
            is_equal = any((answer.body, answer.index) == (one.body, one.index) for one in (before, after))
            if answer.status != after.status or "only-dc1" in answer.text or not (is_equal or route in CHANGING):
                return f"{target}: {answer} at {answer.index}, but dc2 says {after} at {after.index}"
            if re.findall(r"127\.0\.\d+\.\d+", answer.text)[:1] != re.findall(r"127\.0\.\d+\.\d+", after.text)[:1]:
                return f"{target}: {answer} has another address than {after}"
        return f"{target}: dc1 now shows data of dc2" if "only-dc2" in node.ask(target, token=reader).text else ""

    differences = [text for text in map(difference, ROUTES) if text]
    assert not differences, "\n".join(differences)


def until(stream, text):
    seen = ""
    while text not in seen:
        line = stream.readline()
        assert line, f"the stream has ended without {text}: {seen}"
        seen += line.decode()
    return seen


@pytest.mark.parametrize("target", ["/v1/health/service/web", "/v1/catalog/services?stale", "/v1/kv/app/only?recurse"])
def test_a_stream_has_the_rows_of_the_other_datacenter(node, reader, target):
    for name, other in (("dc1", "dc2"), ("dc2", "dc1")):
        with Connection(node.url) as connection:
            rows = until(
                connection.follow(with_query(target, f"stream&dc={name}&token={reader.secret}")), "event: ready"
            )
        assert f"only-{name}" in rows and f"only-{other}" not in rows


def test_a_stream_follows_changes(node, far, writer):
    with Connection(node.url) as connection:
        stream = connection.follow(f"/v1/kv/app/streamed/?recurse&stream&dc=dc2&token={writer.secret}")
        until(stream, "event: ready")
        far.agent().put(f"/v1/kv/app/streamed/{node}", "1")
        until(stream, f"app/streamed/{node}")


def test_agent_routes_stay_at_home_and_unknown_names_fail(node, reader):
    assert node.get("/v1/agent/self?dc=dc2", token=reader)["Config"]["Datacenter"] == "dc1"
    assert node.ask("/v1/agent/services?dc=dc2", token=reader).status == 400
    for method, query in (("GET", ""), ("GET", "&stale"), ("PUT", "")):
        answer = node.ask(f"/v1/kv/app/colour?dc=dc9{query}", method)
        assert (answer.status, answer.text) == (500, NO_PATH)


def test_keys_are_written_there_with_the_rights_of_there(node, home, far, writer):
    key = f"/v1/kv/app/written/{node}"
    assert node.put(f"{key}?dc=dc2", "1", token=writer) is True
    node.put(f"{key}?dc=dc2&token={writer.secret}", "2", token=Token())
    assert far.agent().get(f"{key}?raw") == 2
    node.put(
        "/v1/txn?dc=dc2", [{"KV": {"Verb": "set", "Key": f"app/written/{node}/more", "Value": "MQ=="}}], token=writer
    )
    assert len(far.agent().get(f"{key}?keys")) == 2 and node.ask(f"{key}?keys").status == 404
    assert node.ask("/v1/kv/other?dc=dc2", "PUT", "1", token=writer).status == 403
    for token in (Token(), home.token(KEYS, Local=True)):
        assert node.ask(f"{key}?dc=dc2", "DELETE", token=token).status == 403
    node.delete(f"{key}/more?datacenter=dc2", token=writer)
    assert len(far.agent().get(f"{key}?keys")) == 1
    node.delete(f"{key}?recurse&dc=dc2", token=writer)
    assert far.agent().ask(f"{key}?keys").status == 404


def test_entries_and_policies_for_the_secondary_return_to_the_primary(node, pair, far):
    token = shared_token(f'acl = "write"\nservice "{node}" {{ policy = "write" }}', *pair)
    node.put("/v1/config?dc=dc2", {"Kind": "service-defaults", "Name": node.name}, token=token)
    node.put("/v1/acl/policy?dc=dc2", {"Name": node.name}, token=token)
    entry = {"Kind": "service-defaults", "Name": node.name}
    assert node.ask("/v1/config?dc=nowhere", "PUT", entry, token=token).text == NO_PATH
    for path in (f"/v1/config/service-defaults/{node}", f"/v1/acl/policy/name/{node}"):
        assert far.agent().ask(path).ok and node.ask(path).ok


def test_a_session_needs_a_node_of_there(node, far):
    token = far.token('session_prefix "" { policy = "write" }')
    # dc2 has a node with the name of the one that is asked.
    refused = node.ask("/v1/session/create?dc=dc2", "PUT", {}, token=token)
    assert refused.status == 500 and "Missing node registration" in refused.text
    session = node.put("/v1/session/create?dc=dc2", {"Node": "agent-1", "TTL": "60s"}, token=token)["ID"]
    assert node.put(f"/v1/session/renew/{session}?dc=dc2", token=token)[0]["ID"] == session
    assert far.agent().get(f"/v1/session/info/{session}") and not node.get(f"/v1/session/info/{session}")


@pytest.mark.parametrize(("name", "query"), [("dc2", ""), ("dc2", "?dc=dc1"), ("dc1", "?dc=dc2")])
def test_the_datacenter_of_a_body_wins(node, pair, name, query):
    def holders():
        return [one.name for one in pair if one.agent().get(f"/v1/catalog/node/{body['Node']}")]

    token = shared_token('node_prefix "extern-" { policy = "write" }', *pair)
    body = {"Datacenter": name, "Node": f"extern-{node}-{name}-{len(query)}"}
    node.put(f"/v1/catalog/register{query}", {**body, "Address": "127.0.9.1"}, token=token)
    assert holders() == [name]
    node.put(f"/v1/catalog/deregister{query}", body, token=token)
    assert not holders()


def test_a_change_wakes_a_blocking_query(node, far, writer):
    far.agent().put("/v1/kv/app/watched", "old")
    target = "/v1/kv/app/watched?dc=dc2&raw"
    index = node.ask(target, token=writer).index
    with concurrent.futures.ThreadPoolExecutor() as pool:
        waiting = pool.submit(node.ask, f"{target}&index={index}&wait=5m", token=writer)
        assert node.ask(f"{target}&index={index}&wait=500ms", token=writer).text == "old"
        assert not waiting.done(), waiting.result()
        far.agent().put("/v1/kv/app/watched", "new")
        assert waiting.result().text == "new" and waiting.result().index > index


def test_a_client_that_leaves_frees_its_wait(node, far, writer):
    def waiting():
        return gauge(far.any_server(), "serai.http.waiting")

    index = node.ask("/v1/kv/app/colour?dc=dc2", token=writer).index
    # The agent of dc2 has a few waits of its own.
    before, connections = waiting(), [Connection(node.url) for _ in range(20)]
    try:
        for one in connections:
            one.http.request("GET", f"/v1/kv/app/colour?dc=dc2&index={index}&wait=5m&token={writer.secret}")
        eventually(waiting, lambda count: count >= before + 15, seconds=15)
    finally:
        for one in connections:
            one.http.close()
    eventually(waiting, lambda count: count <= before + 3, seconds=15)


def test_a_long_list_and_a_snapshot_arrive_whole(node, far, writer, folder):
    values = [os.urandom(500_000) for _ in range(10)]
    for number, value in enumerate(values):
        node.put(f"/v1/kv/app/large/{number}?dc=dc2", value, token=writer)
    rows = node.get("/v1/kv/app/large/?recurse&dc=dc2", token=writer)
    is_equal = [base64.b64decode(row["Value"]) for row in rows] == values
    assert is_equal
    node.serai("snapshot", "save", "-datacenter=dc2", folder / "backup", token=far.token('acl = "write"'))
    node.serai("snapshot", "inspect", folder / "backup")
    assert (folder / "backup").stat().st_size > 5_000_000


def test_a_local_token_does_not_travel(node, home, far):
    token = home.token(KEYS, Local=True)
    far.token(KEYS, SecretID=token.secret, Local=True)
    for query, headers in (
        ("", {"X-Consul-Token": token.secret}),
        ("", {"Authorization": f"Bearer {token.secret}"}),
        (f"&token={token.secret}", {}),
        (f"&token={token.secret}", {"X-Consul-Token": token.secret}),
    ):
        target = f"/v1/kv/app/colour?dc=dc2{query}"
        assert far.agent().ask(target, token=Token(), headers=headers).ok
        answer = node.ask(target, token=Token(), headers=headers)
        assert answer.status == 403 and "anonymous" in answer.text


def test_the_paths_of_nodes_are_refused(node, far):
    # The node that is asked answers the doctor's path itself.
    routes = [(method, path) for method, path in NODE_ROUTES if path != NODE_PATHS["doctor"]]
    answers = {path: node.ask(f"{path}?dc=dc2", method, token=far.operator) for method, path in routes}
    assert not {path: answer for path, answer in answers.items() if answer.status != 403}


def test_both_sides_write_an_audit_line(node, home, far, writer):
    def lines(cluster):
        texts = [text for one in cluster.nodes for text in (one.folder / "audit.json").read_text().split("\n")[:-1]]
        assert not any(writer.secret in text for text in texts)
        return [line for line in map(json.loads, texts) if line.get("resource") == f"app/audited/{node}"]

    node.put(f"/v1/kv/app/audited/{node}?dc=dc2", "1", token=writer)
    (there,), (here,) = eventually(lambda: lines(far), seconds=10), eventually(lambda: lines(home), seconds=10)
    assert (there["agent"], there["accessor"], there["outcome"]) == ("datacenter:dc1", writer.accessor, "done")
    assert (here["node"], here["action"], here["outcome"]) == (node.name, "PUT /v1/kv/ in dc2", "done")


def test_lists_know_both_datacenters(node, home, far, reader):
    assert node.serai("catalog", "datacenters", token=Token()).stdout.split() == ["dc1", "dc2"]
    eventually(lambda: far.agent().get("/v1/catalog/datacenters") == ["dc2", "dc1"])
    assert home.any_server().get("/v1/agent/self", token=reader)["Stats"]["consul"]["known_datacenters"] == "2"
    rows = [line.split() for line in node.serai("members", "-wan", token=reader).stdout.splitlines()[1:]]
    assert {row[0]: row[2] for row in rows} == {"server-1.dc1": "alive", "server-1.dc2": "alive"}
    assert not node.get("/v1/agent/members?wan=1", token=Token())


def test_metrics_and_the_doctor_show_a_working_link(home):
    assert gauge(home.any_server(), "serai.datacenter.up", remote="dc2") == 1
    assert gauge(home.any_server(), "serai.datacenter.round_trip_ms", remote="dc2") >= 0
    assert not [one for one in doctor.ask(home.agent())["Findings"] if "dc2" in str(one["Subjects"])]


@pytest.mark.parametrize("mode", ["", "&stale", "&cached", "&consistent"])
def test_a_token_need_not_exist_at_home(home, far, mode):
    token = far.token(CATALOG, Local=True)
    for node in home.nodes:
        for path in ("catalog/services", "catalog/service/web", "health/service/web"):
            assert "only-dc2" in node.ask(f"/v1/{path}?dc=dc2{mode}", token=token).text


def test_prometheus_finds_the_services_of_the_other_datacenter(home, far, folder):
    agent, token = home.agent(), far.token(CATALOG)
    catalog = {"server": agent.url.removeprefix("http://"), "datacenter": "dc2", "token": token.secret}
    labels = [{"source_labels": ["__meta_consul_dc", "__meta_consul_tags"], "target_label": "instance"}]
    job = {"job_name": "far", "consul_sd_configs": [catalog], "relabel_configs": labels}
    labels.append({"source_labels": ["__meta_consul_service"], "regex": "web", "action": "keep"})
    (folder / "prometheus.yml").write_text(json.dumps({"rule_files": ["alerts.yml"], "scrape_configs": [job]}))
    (folder / "alerts.yml").write_text(
        json.dumps({"groups": [{"name": "a", "rules": [{"record": "a", "expr": "up"}]}]})
    )
    prometheus = Prometheus(folder, agent)
    try:
        eventually(lambda: list(prometheus.targets("far")), lambda found: found == ["dc2;,only-dc2,"], pause=0.5)
    finally:
        prometheus.process.kill()
