# takes: 70 s
"""`serai doctor` when processes die or hang, with the smallest token. The guide's commands come from its text."""

import functools
import http.server
import json
import signal
import threading
import time
import uuid

import advice
import doctor
import pages
import pytest
from harness import SERAI, Token, eventually, run
from terminal import Terminal

PAGE = pages.read("docs/guides/doctor.md")
RECOVERY = Token(str(uuid.uuid4()))


@pytest.fixture(scope="module")
def node_config():
    return {"acl": {"tokens": {"agent_recovery": RECOVERY.secret}}}


@pytest.fixture(scope="module")
def reader(cluster):
    return cluster.token('operator = "read"')


@pytest.fixture(autouse=True)
def whole(cluster):
    yield
    for node in cluster.nodes:
        node.send(signal.SIGCONT)
    cluster.start()


def test_a_healthy_cluster_gets_one_line(node, reader):
    # A busy machine may leave parts of the cluster unseen.
    report = eventually(lambda: doctor.is_well(node, reader), lambda it: (it["Servers"], it["Agents"]) == (3, 2))
    assert "proxies and routes" in [unseen["What"] for unseen in report["Unseen"]]
    well = "All is well: 3 servers, 2 client agents"
    done = eventually(lambda: node.serai("doctor", token=reader), lambda done: done.stdout.startswith(well))
    assert (done.stdout.count("\n"), done.stderr) == (1, "")


def test_the_commands_of_the_guide(cluster, folder):
    with Terminal.at(cluster.agent(), folder) as terminal:
        terminal.run(PAGE.block("acl policy create").code)
        command = PAGE.block("serai doctor -token-file").code
        text = eventually(lambda: terminal.run(command), lambda text: "proxies and routes" not in text)
    assert text.startswith("All is well")


def test_other_tokens_are_refused(cluster, node, reader):
    for token, text in ((Token(), "operator:read"), (Token(str(uuid.uuid4())), "ACL not found"), (RECOVERY, "denied")):
        ask = functools.partial(node.ask, "/v1/operator/doctor", token=token)
        answer = eventually(ask, lambda answer: answer.status != 503)
        assert (answer.status, text in answer.text) == (403, True), answer
    finding = doctor.finds(node, "doctor-failed", token=Token(), Summary="operator:read")
    files = {"operator.token": reader.secret}
    assert eventually(lambda: advice.follow(cluster, node, finding, files)).startswith("All is well")
    assert node.ask("/v1/internal/doctor?examine").status == 403


def test_a_paused_server_is_named_by_the_others_and_its_own_command_gives_up(cluster, reader):
    paused = cluster.leader()
    paused.send(signal.SIGSTOP)
    other = next(server for server in cluster.servers if server is not paused)
    for node in (cluster.agent(), other):
        finding = doctor.finds(node, "server-unreachable", paused, token=reader, only=True, Command="restart")
        assert finding["Command"] == f"ssh {paused.host} sudo systemctl restart serai"
    doctor.finds(paused, "doctor-failed", token=reader, Summary="does not respond in time")
    advice.follow(cluster, other, finding)
    doctor.is_well(cluster.agent(), reader)


def test_the_agent_that_is_asked_hangs_or_is_down(cluster, reader):
    agent = cluster.agent()
    agent.send(signal.SIGSTOP)
    advice.follow(
        cluster, agent, doctor.finds(agent, "doctor-failed", token=reader, Summary="does not respond in time")
    )
    doctor.is_well(agent, reader)
    agent.kill()
    advice.follow(cluster, agent, doctor.finds(agent, "doctor-failed", token=reader, Summary="connection refused"))
    doctor.is_well(agent, reader)


def test_a_busy_agent_gets_more_time(cluster, reader):
    doctor.is_well(cluster.agent(), reader)
    report = cluster.agent().ask("/v1/operator/doctor", token=reader).text.encode()

    class Busy(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            time.sleep(6 if "doctor" in self.path else 0)
            self.send_response(200)
            self.send_header("Content-Length", str(len(report)))
            self.end_headers()
            self.wfile.write(report)

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Busy) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        done = run(SERAI, "doctor", "-http-addr", f"http://127.0.0.1:{server.server_port}", check=False)
        server.shutdown()
    assert done.stdout.startswith("All is well")


def test_dead_agents_are_one_finding(cluster, reader):
    for agent in cluster.agents:
        agent.kill()
    doctor.finds(cluster.agent(), "doctor-failed", token=reader, Summary="connection refused")
    finding = doctor.finds(cluster.servers[0], "agent-unreachable", *cluster.agents, token=reader, only=True)
    advice.follow(cluster, cluster.servers[0], finding)
    doctor.is_well(cluster.servers[0], reader)


def test_a_node_that_is_shut_out_is_told_how_to_come_back(cluster, reader):
    cluster.expect("shut out")
    agent = cluster.agent(2)
    cluster.leader().serai("cluster", "shut-out", agent.name)
    finding = doctor.finds(agent, "node-refused", token=reader, only=True, Summary="an operator has shut it out")
    advice.follow(cluster, cluster.leader(), finding, token=cluster.token('operator = "write"'))
    doctor.is_well(cluster.agent(), reader)
    eventually(lambda: agent.get("/v1/catalog/node/agent-2"), seconds=90)


@pytest.mark.parametrize("flaw", ["no CA", "no TLS"])
def test_a_mistake_about_tls_does_not_blame_the_agent(cluster, flaw):
    variables = cluster.agent().environment() | {"CONSUL_CACERT": ""}
    if flaw == "no TLS":
        variables["CONSUL_HTTP_ADDR"] = cluster.agent().url.replace("https", "http")
    done = run(SERAI, "doctor", env=variables, check=False)
    assert done.returncode == 2 and f"-http-addr {cluster.agent().url} -ca-file" in done.stdout


def test_a_variable_that_names_no_file(cluster, reader, folder):
    agent, mistake = cluster.agent(), {"CONSUL_HTTP_TOKEN_FILE": str(folder / "missing.token")}
    done = run(SERAI, "doctor", "-format=json", env=agent.environment(Token()) | mistake, check=False)
    (finding,) = json.loads(done.stdout)["Findings"]
    assert finding["Code"] == "doctor-failed" and "missing.token" in finding["Summary"]
    assert "CONSUL_HTTP_TOKEN_FILE" in advice.follow(cluster, agent, finding, variables=mistake)
    doctor.is_well(agent, reader)


def test_without_a_leader_and_without_servers(cluster):
    survivor, *lost = cluster.servers
    agent, stranger = cluster.agent(), Token(str(uuid.uuid4()))
    # No agent has ever seen this token.
    token = cluster.token('operator = "read"')
    eventually(lambda: survivor.get("/v1/operator/raft/configuration", token=token))
    for server in lost:
        server.kill()
    for node in (survivor, agent):
        assert doctor.finds(node, "no-leader", *lost, token=token, only=True)["Severity"] == "critical"
    addresses = [f"{server.host}:{server.port('server')}" for server in lost]
    doctor.finds(agent, "no-leader", *addresses, token=stranger)
    assert "server-" not in agent.serai("doctor", token=stranger, check=False).stdout

    survivor.kill()
    doctor.finds(agent, "no-server", token=stranger, only=True, Summary="connection refused")

    # After a start without a leader, a server knows no token but its own.
    survivor.start(wait=False)
    doctor.finds(survivor, "no-leader", *addresses, token=token)
    advice.follow(cluster, survivor, doctor.finds(survivor, "no-leader", *lost, token=RECOVERY))
    doctor.is_well(agent, token)
