# takes: 40 s
# root: a command gets a PID namespace of its own
"""No check uses up the open files, no file the memory of a command, and no text steers a terminal."""

import socket

import pytest
from harness import OPEN, PRODUCTION, SERAI, Cluster, Workload, eventually, free_port, run, stays
from terminal import typed_command

SETTING = OPEN


def test_hanging_checks_leave_files_for_the_node_and_for_other_checks(folder):
    cluster = Cluster(folder, PRODUCTION.sized(1, 1))
    with socket.create_server(("127.0.0.1", 0), backlog=4096) as silent:
        address = f"127.0.0.1:{silent.getsockname()[1]}"
        targets = [{"http": f"http://{address}/"}, {"grpc": address}, {"h2ping": address}]
        times = {"interval": "1s", "timeout": "2s"}
        for node in cluster.nodes:
            node.program = ["prlimit", "--nofile=256:256", SERAI]
        with cluster, Workload(free_port(), lambda _: "fine") as healthy:
            cluster.expect("checks run late")
            for node in cluster.nodes:
                node.config["checks"] = [{"name": f"c{n}"} | targets[n % 3] | times for n in range(300)]
                node.config["checks"].append({"name": "fine", "http": f"http://127.0.0.1:{healthy.port}/"} | times)
                node.reload()

            def results():
                return [check for node in cluster.nodes for check in node.get("/v1/agent/checks").values()]

            def is_right(checks):
                passing = [check["Name"] for check in checks if check["Status"] == "passing"]
                return passing == ["fine"] * 2 and not any("open files" in check["Output"] for check in checks)

            eventually(results, lambda checks: all(check["Output"] for check in checks), seconds=120)
            stays(results, is_right, seconds=3)
            assert all(node.put("/v1/kv/during", 1) is True and node.logged("LimitNOFILE") for node in cluster.nodes)


@pytest.mark.parametrize(
    "line",
    [
        "kv put key @FILE", "kv import @FILE", "config write FILE", "services register FILE", "validate FILE",
        "acl policy create -name p -rules @FILE", "members -token-file FILE", "members -ca-file FILE",
        "connect ca set-config -config-file FILE", "intention create -file FILE", "services deregister FILE",
    ],
)  # fmt: skip
def test_a_huge_file_is_refused_unread(cluster, tmp_path, line):
    with open(tmp_path / "huge.json", "wb") as file:
        file.truncate(3 << 30)
    variables = cluster.agent().environment() | ({"CONSUL_HTTP_SSL": "true"} if "-ca-file" in line else {})
    words = line.replace("FILE", file.name).split()
    done = run("prlimit", f"--data={1 << 30}", SERAI, *words, env=variables, check=False)
    assert done.returncode == 1 and "large" in done.stdout + done.stderr and "huge.json" in done.stdout + done.stderr


def test_an_endless_file_is_refused(cluster):
    assert "larger than 32 MiB" in cluster.agent().serai("kv", "put", "key", "@/dev/zero", check=False).stderr


def test_a_value_steers_no_terminal_and_reaches_a_program_unchanged(cluster):
    node, value = cluster.agent(), "a\x1b]0;title\x07\x9b2Jb"
    node.put("/v1/kv/steering", value.encode())
    for flags in ([], ["-raw"], ["-recurse"], ["-detailed"]):
        assert "a?]0;title??2Jb" in typed_command(node, b"", "kv", "get", *flags, "steering")[1]
    assert node.serai("kv", "get", "-raw", "steering").stdout == value


def test_the_proc_of_another_namespace_is_named():
    done = run("unshare", "--pid", "--fork", SERAI, "version", check=False)
    assert done.returncode == 1 and "another PID namespace" in done.stderr
    run("unshare", "--pid", "--fork", "--mount-proc", SERAI, "version")
