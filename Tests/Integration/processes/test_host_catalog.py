# takes: 100 s
"""The catalog has what an agent has acknowledged, and no result from before a failure."""

import http.server
import random
import signal
import threading

import pytest
from harness import PRODUCTION, eventually, stays
from harness.waiting import SEED

SETTING = PRODUCTION.sized(servers=3, agents=1)


class Application(http.server.BaseHTTPRequestHandler):
    """The path is `/STATUS/TEXT`. The text comes behind a long beginning, and in two pieces."""

    works = threading.Event()

    def do_GET(self):
        self.works.wait()
        _, status, text = self.path.split("/")
        self.send_response(int(status))
        self.end_headers()
        for piece in ("." * 100_000, text[:2], text[2:], "." * 10_000):
            self.wfile.write(piece.encode())

    def log_message(self, *_):
        pass


@pytest.fixture
def url():
    Application.works.set()
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Application) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}"
        Application.works.set()
        server.shutdown()


def checks(node, service):
    """The statuses of the service's own checks. None if the catalog lacks the service."""
    rows = node.get(f"/v1/health/service/{service}")
    return {one["CheckID"]: one["Status"] for one in rows[0]["Checks"] if one["ServiceID"]} if rows else None


@pytest.mark.parametrize("role", ["agent", "server"])
def test_an_acknowledged_change_is_in_the_catalog_whatever_was_removed_there(cluster, role):
    cluster.expect("Missing service registration")
    node, dice = (cluster.agent() if role == "agent" else cluster.servers[1]), random.Random(SEED)
    name = f"web-{role}"
    token, reader = cluster.service_token(name), cluster.servers[0]
    service = {"Name": name, "Port": 1, "Check": {"TTL": "1h", "CheckID": f"{name}-own"}}
    more = {"Name": f"{name}-more", "ServiceID": name, "TTL": "1h"}
    node.put("/v1/agent/service/register", service, token=token)
    node.put("/v1/agent/check/register", more, token=token)
    for step in range(60):
        if removed := dice.choice([None, {"ServiceID": name}, {"CheckID": f"{name}-own"}, {"CheckID": f"{name}-more"}]):
            reader.put("/v1/catalog/deregister", {"Node": node.name} | removed)
        local = {key: row["Status"] for key, row in node.get("/v1/agent/checks").items() if row["ServiceID"] == name}
        action = dice.choice(["same", "changed", "check", "heartbeat"])
        if action == "check":
            node.put("/v1/agent/check/register", more, token=token)
            assert f"{name}-more" in checks(reader, name), step
        elif action == "heartbeat":
            status = "passing" if local[f"{name}-own"] == "critical" else "critical"
            node.put(f"/v1/agent/check/update/{name}-own", {"Status": status}, token=token)
            assert checks(reader, name)[f"{name}-own"] == status, step
        else:
            service["Port"] += action == "changed"
            node.put("/v1/agent/service/register", service, token=token)
            assert checks(reader, name) == local, step


def test_tags_from_the_catalog_stay_until_the_registration_has_others(cluster):
    agent = cluster.agent()
    token = cluster.service_token("db")
    service = {"name": "db", "enable_tag_override": True, "tags": ["new"], "token": token.secret}

    def configure(**fields):
        agent.config["service"] = service | fields
        agent.reload()
        return eventually(
            lambda: agent.get("/v1/catalog/service/db"), lambda rows: rows and rows[0]["ServicePort"] == fields["port"]
        )[0]["ServiceTags"]

    def override(name, port):
        row = {"Service": name, "Port": port, "Tags": ["primary"], "EnableTagOverride": True}
        agent.put("/v1/catalog/register", {"Node": agent.name, "SkipNodeUpdate": True, "Service": row})

    assert configure(port=1) == ["new"]
    override("db", 1)
    assert configure(port=2) == ["primary"]
    assert configure(port=3, tags=["other"]) == ["other"]
    registration = {"Name": "db", "ID": "db", "Port": 3, "EnableTagOverride": True, "Tags": ["new"]}
    agent.put("/v1/agent/service/register", registration, token=token)
    override("db", 3)
    for _ in range(2):
        agent.put("/v1/agent/service/register", registration, token=token)
    assert agent.get("/v1/catalog/service/db")[0]["ServiceTags"] == ["primary"]


def test_an_http_check_expects_statuses_and_a_text(cluster, url):
    agent = cluster.agent()
    cases = [
        ("200/ready", {}, "passing"),
        ("401/ready", {"ExpectedStatus": "200, 400-403"}, "passing"),
        ("401/ready", {"ExpectedStatus": [200, 401]}, "passing"),
        ("200/ready", {"ExpectedStatus": 401}, "critical"),
        ("429/ready", {"ExpectedStatus": "200"}, "warning"),
        ("200/ready", {"ExpectedBody": "ready"}, "passing"),
        ("200/busy", {"ExpectedBody": "ready"}, "critical"),
        ("500/ready", {"ExpectedBody": "ready"}, "critical"),
    ]
    defined = [
        {"CheckID": f"case-{number}", "HTTP": f"{url}/{path}", "Interval": "1s"} | fields
        for number, (path, fields, _) in enumerate(cases)
    ]
    agent.put("/v1/agent/service/register", {"Name": "shop", "Checks": defined})
    eventually(lambda: all(agent.get("/v1/agent/checks")[one["CheckID"]]["Output"] for one in defined))
    wanted = {f"case-{number}": status for number, (*_, status) in enumerate(cases)}
    eventually(lambda: checks(agent, "shop"), lambda found: found == wanted)
    assert "without the expected text" in agent.get("/v1/agent/checks")["case-6"]["Output"]
    for wrong in ("2xx", "99", "300-200", "200,", "200-300-400"):
        answer = agent.ask("/v1/agent/check/register", "PUT", defined[0] | {"Name": "x", "ExpectedStatus": wrong})
        assert answer.status == 400 and "ExpectedStatus must be statuses" in answer.text
    agent.put("/v1/agent/service/deregister/shop")


def test_an_alias_of_a_node_without_checks_passes_while_the_node_exists(cluster):
    agent = cluster.agent()
    agent.put("/v1/catalog/register", {"Node": "far", "Address": "192.0.2.1"})
    alias = {"CheckID": "far", "AliasNode": "far"}
    agent.put("/v1/agent/service/register", {"Name": "near", "Check": alias})
    eventually(lambda: checks(agent, "near") == {"far": "passing"})
    agent.put("/v1/catalog/deregister", {"Node": "far"})
    eventually(lambda: agent.get("/v1/agent/checks")["far"]["Output"] == "Node far could not be found")


@pytest.mark.parametrize("role", ["agent", "server"])
def test_a_result_outlasts_a_restart_but_no_failure(cluster, url, role):
    reader = cluster.leader()
    node = cluster.agent() if role == "agent" else next(one for one in cluster.servers if one is not reader)
    name, check = f"slow-{role}", {"HTTP": f"{url}/200/ready", "Interval": "1s", "Timeout": "1h"}
    node.put("/v1/agent/service/register", {"Name": name, "Check": check}, token=cluster.service_token(name))

    def is_alive():
        return any(row["Status"] == "passing" for row in reader.get(f"/v1/health/node/{node}") if not row["ServiceID"])

    eventually(lambda: checks(reader, name) == {f"service:{name}": "passing"})
    node.kill()
    Application.works.clear()
    node.start()
    stays(lambda: reader.get(f"/v1/health/service/{name}?passing"), seconds=3)
    node.kill()
    eventually(lambda: not is_alive())
    node.start()
    eventually(is_alive)
    eventually(lambda: checks(reader, name) == {f"service:{name}": "critical"})
    Application.works.set()
    eventually(lambda: reader.get(f"/v1/health/service/{name}?passing"))


def test_a_result_does_not_outlast_a_suspension(cluster, url):
    agent, reader = cluster.agent(), cluster.leader()
    check = {"HTTP": f"{url}/200/ready", "Interval": "1s", "Timeout": "1h"}
    agent.put("/v1/agent/service/register", {"Name": "frozen", "Check": check})
    eventually(lambda: reader.get("/v1/health/service/frozen?passing"))
    agent.send(signal.SIGSTOP)
    Application.works.clear()
    eventually(lambda: not reader.get("/v1/health/service/frozen?passing"))
    stays(lambda: checks(reader, "frozen") == {"service:frozen": "passing"})
    agent.send(signal.SIGCONT)
    eventually(lambda: checks(reader, "frozen") == {"service:frozen": "critical"})
    Application.works.set()
    eventually(lambda: reader.get("/v1/health/service/frozen?passing"))


def test_a_ttl_check_of_a_file_has_its_initial_status_until_its_first_report(cluster):
    agent = cluster.agent()
    agent.config["checks"] = [{"name": "initial", "ttl": "1h", "status": "passing"}]
    agent.reload()
    agent.kill()
    agent.start()
    assert agent.get("/v1/agent/checks")["initial"]["Status"] == "passing"


def test_a_check_follows_its_session_as_consul_esm_expects(cluster):
    agent = cluster.agent()
    token = cluster.token(" ".join(f'{kind} "esm" {{ policy = "write" }}' for kind in ("node", "service", "session")))
    check = {"CheckID": "alive", "Status": "critical", "Type": "session", "Definition": {"SessionName": "esm/1"}}
    row = {"Node": "esm", "Address": "esm-1", "Service": {"Service": "esm"}, "Checks": [check]}
    agent.put("/v1/catalog/register", row, token=token)

    def create(name):
        return agent.put("/v1/session/create", {"Node": "esm", "Name": name, "NodeChecks": ["alive"]}, token=token)[
            "ID"
        ]

    create("leader")
    assert not agent.get("/v1/health/service/esm?passing")
    own = create("esm/1")
    assert agent.get("/v1/health/service/esm?passing")
    eventually(lambda: agent.get("/v1/health/service/esm?passing&stale"))
    agent.put(f"/v1/session/destroy/{own}", token=token)
    assert not agent.get("/v1/health/service/esm?passing") and not agent.get("/v1/session/node/esm")
    eventually(lambda: not agent.get("/v1/health/service/esm?passing&stale"))


def test_a_short_update_interval_brings_outputs_into_views(cluster):
    agent = cluster.agent()
    agent.config["check_update_interval"] = "2s"
    agent.kill()
    agent.start()
    agent.put("/v1/agent/service/register", {"Name": "noted", "Check": {"TTL": "1h"}})
    for note in ("one", "two"):
        agent.put(f"/v1/agent/check/pass/service:noted?note={note}")
        eventually(lambda note=note: f'"{note}"' in agent.ask("/v1/health/service/noted?stale").text)
