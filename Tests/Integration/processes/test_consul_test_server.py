# takes: 10 s
"""Programs made for Consul expect more than the API.

They start a node with the configuration file of Consul's test server, send unusual requests, and read the log, the
metrics and the address to join. All tests run with a server and with a client agent.
"""

import json
import os
import signal
import socket
import time

import pytest
from harness import SERAI, Connection, Node, Token, converse, eventually, run, tls_context

#: As `sdk/testutil` has it. A client agent is such a server with `conf.Server = false`.
CONFIGURATION = {
    "node_id": "bbdd2322-2d27-3ace-e8a1-7ce2a0693a40", "performance": {"raft_multiplier": 1}, "segments": None,
    "disable_update_check": True, "log_level": "info", "addresses": {}, "acl": {"tokens": {}}, "enable_syslog": True,
    "connect": {"enabled": True, "ca_config": {"cluster_id": "11111111-2222-3333-4444-555555555555"}},
    "skip_leave_on_interrupt": True, "peering": {"enabled": True},
    "ports": {
        "dns": 8600, "http": 8500, "https": 8501, "serf_lan": 8301, "serf_wan": 8302, "server": 8300, "grpc": 8502,
        "grpc_tls": 8503,
    },
}  # fmt: skip


class AsConsul(Node):
    """`consul agent -config-file FILE`, as a test server is started."""

    def __init__(self, home, name, address, **more):
        own = {"node_name": name, "data_dir": str(home / name / "data"), "bind_addr": address, "client_addr": address}
        super().__init__(home / name, CONFIGURATION | own | more, Token())
        self.program = [home / "consul"]
        self.started = 0.0

    @property
    def url(self):
        return f"http://{self.host}:8500"

    def write_config(self):
        """As an editor on Windows leaves it."""
        file = super().write_config()
        file.write_bytes(json.dumps(self.config, indent=1).replace("\n", "\r\n").encode("utf-8-sig"))
        return file

    def join(self):
        self.started = time.time()
        self.start()
        eventually(lambda: self.name in [row["Node"] for row in self.get("/v1/catalog/nodes")])


@pytest.fixture(scope="module")
def nodes(tmp_path_factory):
    """Both must end well after an interrupt."""
    home = tmp_path_factory.mktemp("nodes")
    (home / "consul").symlink_to(SERAI)
    server = AsConsul(home, "server", "127.0.0.1", server=True, bootstrap=True)
    agent = AsConsul(home, "agent", "127.0.0.11", retry_join=["127.0.0.1"], join_token_file=str(home / "agent.token"))
    agent.config["node_id"] = "0C7E11F0-5A1B-4C2D-9E3F-0123456789AB"
    try:
        server.join()
        run(SERAI, "cluster", "token", "-key", server.data / "cluster.key", "-out", home / "agent.token")
        agent.join()
        yield {"server": server, "agent": agent}
        for node in (agent, server):
            node.send(signal.SIGINT)
            assert node.process.child.wait(30) == 0
    finally:
        agent.kill()
        server.kill()


@pytest.fixture(params=["server", "agent"])
def node(request, nodes):
    return nodes[request.param]


def test_the_mesh_has_the_configured_id(node):
    roots = eventually(lambda: node.get("/v1/agent/connect/ca/roots"), lambda found: found.get("Roots"))
    assert roots["TrustDomain"] == "11111111-2222-3333-4444-555555555555.consul" and len(roots["Roots"]) == 1


def test_https_and_xds_use_the_certificate_of_the_node(node):
    for port in (8501, 8503):
        with Connection(f"https://{node.host}:{port}", tls_context(node.ca_file.read_text())) as connection:
            connection.open()
            assert connection.certificate


def test_a_node_may_join_itself(node):
    assert node.get("/v1/agent/self")["DebugConfig"]["SerfAdvertiseAddrLAN"] == f"tcp://{node.host}:8300"
    node.put(f"/v1/agent/join/{node.host}:8300")


def test_a_node_shows_its_configured_id_and_takes_it_back(node):
    chosen = node.config["node_id"].lower()
    own = node.get("/v1/agent/self")
    assert own["Config"]["NodeID"] == own["Member"]["Tags"]["id"] == chosen
    [row] = eventually(lambda: node.get(f"/v1/catalog/nodes?filter=ID%3D%3D%22{chosen}%22"))
    assert row["Node"] == node.name and node.get(f"/v1/catalog/node/{node}")["Node"]["ID"] == chosen
    for route in ("node", "node-services"):
        for text in (chosen, chosen[:8].upper()):
            assert node.get(f"/v1/catalog/{route}/{text}")["Node"] == row
    for named in ({"ID": chosen}, {"ID": chosen, "Node": node.name}):
        assert node.put("/v1/txn", [{"Node": {"Verb": "get", "Node": named}}])["Results"][0]["Node"] == row
    answer = node.ask("/v1/txn", "PUT", [{"Node": {"Verb": "cas", "Node": row}}])
    assert json.loads(answer.body)["Results"][0]["Node"] == row and not warnings(answer)
    node.put("/v1/catalog/register", row | {"NodeMeta": row["Meta"]})
    assert node.get(f"/v1/catalog/node/{node}")["Node"] == row
    # The id of a node without an agent is what its registration says.
    node.put("/v1/catalog/register", {"Node": "copy", "Address": "127.0.0.99", "NodeMeta": row["Meta"]})
    assert node.get("/v1/catalog/node/copy")["Node"]["ID"] == ""


def warnings(answer):
    return answer.headers.get("X-Serai-Warning") or ""


def test_sessions_and_transactions_name_each_field_without_effect(node):
    name, session = node.name, node.put("/v1/session/create")["ID"]
    operations = {
        "Node": {"Verb": "set", "Node": {"Node": "far", "Address": "127.0.0.99"}},
        "Service": {"Verb": "set", "Node": "far", "Service": {"ID": "db", "Service": "db"}},
        "Check": {"Verb": "set", "Check": {"Node": "far", "CheckID": "up"}},
        "Session": {"Verb": "delete", "Session": {"ID": session}},
    }
    for value, wanted in (("", False), ("0s", False), ("red", True)):
        answer = node.ask("/v1/session/create", "PUT", {"Node": name, "Colour": value})
        assert answer.ok and ("Colour has no effect" in warnings(answer)) == wanted
        for kind, fields in operations.items():
            for odd in (fields | {"Colour": value}, fields | {kind: fields[kind] | {"Colour": value}}):
                answer = node.ask("/v1/txn", "PUT", [{kind: odd}])
                assert ("Colour has no effect" in warnings(answer)) == wanted, (odd, answer)
    both = {"KV": {"Verb": "get-tree", "Key": "a"}, "Node": operations["Node"]}
    assert "only the first" in warnings(node.ask("/v1/txn", "PUT", [both]))


def test_each_duplicate_causes_a_warning(node, tmp_path):
    entry = b'{"Kind":"service-intentions","Name":"db","Sources":[{"Name":"web","Action":"deny","Action":"allow"}]}'
    assert "Action occurs twice" in warnings(node.ask("/v1/config", "PUT", entry))
    checks = [{"CheckID": "up", "Status": status} for status in ("critical", "passing")]
    registration = {"Node": "twice", "Address": "127.0.0.99", "Checks": checks}
    assert "two checks have the id up" in warnings(node.ask("/v1/catalog/register", "PUT", registration))
    (tmp_path / "entry.json").write_bytes(entry)
    written = run(SERAI, "config", "write", f"-http-addr={node.url}", tmp_path / "entry.json")
    assert "Action is set twice" in written.stderr
    (tmp_path / "agent.hcl").write_text(f'data_dir = "{tmp_path}"\nservice {{ name = "a", port = 1, port = 2 }}')
    validated = run(SERAI, "validate", tmp_path / "agent.hcl", check=False)
    assert "agent.hcl:2:33: port is set twice" in validated.stderr


@pytest.mark.parametrize(
    ("text", "name"),
    [
        ('server = true, acl { default_policy = "deny" }', "acl.default_policy"),
        ("server = true, limits { request_limits { read_rate = 1 } }", "read_rate"),
        ("log_rotate_bytes = 1", "log_rotate_bytes"),
        ("autopilot { min_quorum = 3 }", "autopilot"),
        ('journal_retention = "1h"', "journal_retention"),
    ],
)
def test_an_idle_setting_is_named(tmp_path, text, name):
    (tmp_path / "agent.hcl").write_text(f'data_dir = "{tmp_path}"\n{text}')
    assert f"{name} has no effect" in run(SERAI, "validate", tmp_path / "agent.hcl", check=False).stderr


def test_the_services_of_gateways(node):
    assert node.get("/v1/catalog/gateway-services/none") == []
    outside = {"Node": f"outside-{node}", "SkipNodeUpdate": True, "Service": {"Service": "outside"}}
    node.put("/v1/catalog/register", outside)
    gateway = {"Kind": "terminating-gateway", "Name": f"out-{node}", "Services": [{"Name": "*", "SNI": "inside"}]}
    node.put("/v1/config", gateway)
    behind = {row["Service"]["Name"]: row for row in node.get(f"/v1/catalog/gateway-services/out-{node}")}
    assert behind["outside"]["SNI"] == "inside" and "consul" not in behind


def test_the_check_of_a_node_has_no_tags(node):
    check = {"Node": node.name, "CheckID": "seen", "Name": "seen", "Status": "passing"}
    answer = node.put("/v1/txn", [{"Check": {"Verb": "set", "Check": check}}])
    assert answer["Results"][0]["Check"]["ServiceTags"] is None


def metrics(node):
    text = node.ask("/v1/agent/metrics?format=prometheus").text
    return dict(line.rsplit(" ", 1) for line in text.splitlines() if line[0] != "#")


def test_unusual_requests_are_answered_and_counted(node):
    def status(text):
        return converse(socket.create_connection((node.host, 8500)), text.encode()).split()[1]

    lines = ["PUT /v1/kv/a HTTP/1.1", "Host: x", "Content-Length: 1", "Content-Length: 1", "Connection: close", "", "a"]
    for end in ("\n", "\r\n"):
        assert status(end.join(lines)) == b"200"
    assert status("GET / HTTP/1.1\r\n\r\n") == b"400"
    assert metrics(node)['consul_api_http_count{method="PUT",path="v1_kv_"}'] == "2"


def test_the_log_has_the_lines_of_consul(node):
    wanted = {b"Request finished: ", b"Synced service: service=web"}
    with Connection(node.url) as connection:
        monitor = connection.follow("/v1/agent/monitor?loglevel=debug")
        node.put("/v1/agent/service/register", {"Name": "web", "Port": 80})
        while wanted and (line := monitor.readline()):
            wanted = {text for text in wanted if text not in line}
    assert not wanted


def test_the_metrics_of_the_process(node):
    assert "consul.runtime.alloc_bytes" in [row["Name"] for row in node.get("/v1/agent/metrics")["Gauges"]]
    rows = metrics(node)
    assert abs(float(rows["process_start_time_seconds"]) - node.started) < 5
    for name in ("cpu_seconds_total", "max_fds", "virtual_memory_bytes", "resident_memory_bytes"):
        assert float(rows[f"process_{name}"]) > 0
    # Connections may open and close between the two looks.
    eventually(lambda: abs(float(metrics(node)["process_open_fds"]) - len(os.listdir(f"/proc/{node.pid}/fd"))) <= 3)
