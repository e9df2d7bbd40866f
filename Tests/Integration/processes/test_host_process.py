# takes: 30 s
# root: some nodes get namespaces of their own
"""A node is a good process: with few files, with any signal, as process 1, and when nobody reads its output."""

import contextlib
import os
import pathlib
import signal
import socket
import subprocess
import time

import pytest
from harness import OPEN, PRODUCTION, SERAI, Cluster, Connection, eventually, free_port, run, stays


def test_clients_and_strangers_can_not_use_up_the_files_of_a_server(folder):
    cluster = Cluster(folder, PRODUCTION.sized(1, 1), {"raft": {"snapshot_threshold": 64}})
    server, agent = cluster.nodes
    server.program = ["prlimit", "--nofile=256:256", SERAI]
    server.config["ports"]["http"] = 8500
    with cluster, contextlib.ExitStack() as held:
        cluster.expect("refusing new")
        ports = [server.port(name) for name in ("dns", "grpc_tls", "server")]
        # Idle connections would make room, so these have a request.
        answers = []
        for number in range(200):
            connection = held.enter_context(Connection(f"http://{server.host}:8500", source=f"127.0.9.{number + 1}"))
            answers.append(connection.ask("/v1/status/leader"))
            if answers[-1].ok:
                connection.http.request("GET", "/v1/catalog/services?index=999999")
        assert answers[0].ok
        assert any(answer.status == 429 and "limit of open files" in answer.text for answer in answers)
        for port in ports * 100:
            held.enter_context(socket.create_connection((server.host, port), 5))
        # These writes make snapshots, which are new files.
        for number in range(200):
            assert agent.put(f"/v1/kv/during/{number}", "x") is True
        assert server.logged("LimitNOFILE")
        held.close()
        eventually(lambda: server.put("/v1/kv/after", "x"))


def test_only_the_signals_that_end_consul_end_a_node(folder):
    with Cluster(folder, OPEN) as cluster:
        node = cluster.agent()
        names = "USR1 USR2 ALRM VTALRM PROF XCPU XFSZ IO PWR PIPE WINCH URG CHLD RTMIN RTMAX HUP"
        for name in names.split():
            node.send(getattr(signal, f"SIG{name}"))
        stays(lambda: node.put("/v1/kv/alive", "x"), seconds=1)


def test_a_signal_in_the_first_moment_is_not_lost(folder):
    cluster = Cluster(folder, OPEN)
    node = cluster.servers[0]
    node.folder.mkdir(exist_ok=True)
    for _ in range(8):
        node.start(wait=False)
        status, end = pathlib.Path(f"/proc/{node.pid}/status"), time.monotonic() + 30
        try:
            # The signal comes as soon as the process has taken SIGTERM from the kernel, in either way.
            while time.monotonic() < end:
                lines = status.read_text().splitlines()
                masks = [line.split()[1] for line in lines if line[:6] in ("SigIgn", "SigCgt")]
                if any(int(mask, 16) >> (signal.SIGTERM - 1) & 1 for mask in masks):
                    break
            node.send(signal.SIGTERM)
            assert node.process.child.wait(30) == 0
        finally:
            node.kill()


def test_the_log_goes_to_a_folder_and_to_a_new_file_after_logrotate(folder):
    (folder / "logs").mkdir()
    with Cluster(folder, OPEN, {"log_file": str(folder / "logs")}) as cluster:
        file, moved = folder / "logs/consul.log", folder / "logs/consul.log.1"
        eventually(lambda: "agent running" in file.read_text())
        file.rename(moved)
        cluster.agent().send(signal.SIGHUP)
        eventually(lambda: file.exists() and "was reloaded" in file.read_text())
        assert "was reloaded" not in moved.read_text()


def test_the_log_goes_to_syslog(folder):
    cluster = Cluster(folder, OPEN, {"enable_syslog": True, "syslog_facility": "Local5"})
    # The node sees only this test's socket: /dev/log is missing, or a link into /run.
    assert not pathlib.Path("/dev/log").is_socket() or os.path.realpath("/dev/log").startswith("/run/")
    script = 'mount --bind "$0" /run && exec "$@"'
    cluster.agent().program = ["unshare", "--mount", "sh", "-c", script, folder, SERAI]
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as daemon, contextlib.chdir(folder):
        daemon.bind("syslog")
        daemon.settimeout(5)
        # The daemon reads nothing while the node starts.
        with cluster:
            assert daemon.recv(4096).decode().startswith((f"<{21 * 8 + 5}>consul[", f"<{21 * 8 + 4}>consul["))


def test_a_full_pipe_at_standard_output_stops_nothing(folder):
    node = Cluster(folder, OPEN, {"log_level": "debug"}).agent()
    with subprocess.Popen([SERAI, "agent", "-config-file", node.write_config()], stdout=subprocess.PIPE) as child:
        try:
            eventually(lambda: node.put("/v1/kv/a", "x"))
            with Connection(node.url, None) as connection:
                assert all(connection.ask("/v1/kv/" + "a" * 500).status == 404 for _ in range(1000))
            assert node.dig("consul.service.consul")
            child.terminate()
            assert child.wait(20) == 0
        finally:
            child.kill()


def test_as_process_1_a_node_collects_orphans_and_keeps_the_results_of_its_own_children(folder):
    cluster = Cluster(folder, OPEN, {"enable_script_checks": True})
    node = cluster.agent()
    node.program = ["unshare", "--pid", "--fork", "--kill-child", "--mount-proc", SERAI]
    with cluster:
        script = f"sleep 0.1 >/dev/null 2>&1 & echo >>{folder}/runs; exit 1"
        for number in range(10):
            node.put("/v1/agent/check/register", {"Name": f"c{number}", "Args": ["sh", "-c", script], "Interval": "1s"})

        def statuses():
            return {check["Status"] for check in node.get("/v1/agent/checks").values()}

        eventually(statuses, {"warning"}.__eq__)
        stays(statuses, {"warning"}.__eq__, seconds=3)
        for number in range(10):
            node.put(f"/v1/agent/check/deregister/c{number}")
        assert len((folder / "runs").read_text()) >= 20
        eventually(lambda: "Z" not in run("ps", "-e", "-o", "stat=").stdout, what="no zombie is left", seconds=5)


def test_nodes_start_after_fsgroup_but_not_with_a_key_that_everybody_can_read(folder):
    with Cluster(folder, PRODUCTION.sized(1, 1)) as cluster:
        for node in cluster.nodes:
            node.kill()
            run("chmod", "-R", "g+rwX", node.data)
        cluster.start()
        key = cluster.servers[0].data / "cluster.key"
        assert key.stat().st_mode & 0o777 == 0o600
        cluster.servers[0].kill()
        key.chmod(0o604)
        assert "chmod 600" in cluster.servers[0].refusal_to_start()


@pytest.mark.parametrize("key", ["statsd_address", "dogstatsd_addr"])
def test_a_collector_gets_the_metrics_that_the_filters_allow(folder, key):
    port = free_port()
    telemetry = {key: f"127.0.0.1:{port}", "metrics_prefix": "shop", "dogstatsd_tags": ["env:test"]}
    telemetry |= {"disable_hostname": True, "prefix_filter": ["-shop.raft", "+shop.raft.peers"]}
    with socket.socket(type=socket.SOCK_DGRAM) as collector:
        collector.bind(("127.0.0.1", port))
        collector.settimeout(15)
        with Cluster(folder, OPEN, {"telemetry": telemetry}):
            text, end = "", time.monotonic() + 15
            while "serai.http.waiting" not in text and time.monotonic() < end:
                text += collector.recv(1500).decode()
    assert "shop.raft.peers:1|g" + ("|#env:test\n" if key == "dogstatsd_addr" else "\n") in text
    assert "shop.raft.last_index" not in text and "consul." not in text
