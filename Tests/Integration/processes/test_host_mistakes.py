# takes: 50 s
"""A request does what its sender means, or nothing."""

import contextlib
import json
import os
import pathlib
import signal
import socket
import subprocess

import pytest
from harness import PRODUCTION, SERAI, eventually, free_port, listens, request, stays

SETTING = PRODUCTION.sized(servers=1, agents=1)
NODE = {"Node": "outside", "Address": "192.0.2.1", "ID": "11111111-2222-4333-8444-555555555555"}


def misspellings(name):
    for place in range(len(name) - 1):
        yield name[:place] + name[place + 1 :]
        yield name[:place] + name[place + 1] + name[place] + name[place + 2 :]
    yield from (name.replace("ID", end) for end in ("", "s", "Name", "_id", "-id", "IDs"))


def test_a_wrong_field_never_removes_the_whole_node(cluster):
    cluster.agent().put("/v1/catalog/register", NODE)
    wrong = {field: meant for meant in ("ServiceID", "CheckID") for field in misspellings(meant)}
    for field, meant in (wrong | {"ID": "ServiceID", "Name": "ServiceID"}).items():
        for node in cluster.nodes:
            response = node.ask("/v1/catalog/deregister", "PUT", {"Node": "outside", field: "web"})
            assert response.status == 400 and f"did you mean {meant}?" in response.text, field
    other = NODE | {"ID": NODE["ID"].replace("1", "9")}
    assert cluster.agent().ask("/v1/catalog/deregister", "PUT", other).status == 400
    assert cluster.agent().get("/v1/catalog/node/outside")


def test_harmless_fields_still_remove_it(cluster):
    agent = cluster.agent()
    agent.put("/v1/catalog/register", NODE)
    row = agent.get("/v1/catalog/node/outside")["Node"]
    for extra in (row, {"WriteRequest": {"Token": ""}}, {"ServiceID": "", "Service": None}, {"Name": "outside"}):
        agent.put("/v1/catalog/register", NODE)
        agent.put("/v1/catalog/deregister", {"Node": "outside"} | extra)
        assert agent.get("/v1/catalog/node/outside") is None


@pytest.mark.parametrize("holders", [1, 2])
def test_a_short_timeout_takes_a_free_lock(cluster, holders):
    agent = cluster.agent()
    assert agent.serai("lock", "-n", holders, "-timeout", "1ms", f"jobs/{holders}", "echo ran").stdout == "ran\n"
    eventually(lambda: agent.ask("/v1/kv/jobs/?keys").status == 404)


def test_a_short_timeout_does_not_wait_for_a_holder(cluster):
    agent = cluster.agent()
    session = agent.put("/v1/session/create", {})["ID"]
    assert agent.put(f"/v1/kv/held/.lock?flags={0x2DDCCBC058A50C18}&acquire={session}")
    done = agent.serai("lock", "-timeout", "1ms", "held", "echo ran", check=False)
    assert done.returncode == 1 and not done.stdout and "timeout" in done.stderr


def test_a_wrong_field_never_drops_a_check(cluster):
    agent, check = cluster.agent(), {"TTL": "1h"}
    wrong = [{name: check} for name in ("Chek", "Chekc", "HealthCheck", "health-check")]
    wrong += [{name: [check]} for name in ("Cheks", "Chekcs", "health_checks")]
    for body in wrong:
        for path, whole in (
            ("agent/service", {"Name": "web"} | body),
            ("agent/service", {"Name": "web", "Connect": {"SidecarService": body}}),
            ("catalog", NODE | {"Service": {"Service": "web"}} | body),
        ):
            response = agent.ask(f"/v1/{path}/register", "PUT", whole)
            assert response.status == 400 and f'"{next(iter(body))}": did you mean Check' in response.text, whole
    for field, meant in {"Script": "Args", "URL": "HTTP", "HTPP": "HTTP", "TLL": "TTL"}.items():
        for kind, body in (("check", {field: "x"}), ("service", {"Check": {field: "x"}})):
            response = agent.ask(f"/v1/agent/{kind}/register", "PUT", {"Name": "web"} | body)
            assert response.status == 400 and f'"{field}": did you mean {meant}?' in response.text
    for path, body in (
        ("agent/service/register", {"Name": "web", "Check": check, "Cheks": [check]}),
        ("agent/service/register", {"Name": "web"} | check),
        ("agent/service/register", {"Name": "web", "TCP": "127.0.0.1:1", "Interval": "1s"}),
        ("catalog/register", NODE | {"Service": {"Service": "web", "Check": {"Name": "up"}}}),
        ("session/create", {"NodeCheck": ["disk"]}),
        ("session/create", {"service_checks": [{"ID": "up"}]}),
    ):
        response = agent.ask(f"/v1/{path}", "PUT", body)
        assert response.status == 400 and "would be dropped" in response.text, body
    assert agent.get("/v1/catalog/service/web") == []
    for extra in ({"HealthCheck": None}, {"EnableCheck": True}, {"Check": {}}, {"Check": check | {"Script": "x"}}):
        agent.put("/v1/agent/service/register", {"Name": "harmless"} | extra)


@pytest.mark.parametrize(
    ("entry", "reason"),
    [
        ('{"key": "b", "value": "YQ==",}', "it is not JSON"),
        ('"b"', "an entry must be an object"),
        ('{"value": "YQ=="}', 'the field "key"'),
        ('{"key": "b", "vaule": "YQ=="}', 'did you mean "value"'),
        ('{"key": "b", "flags": "1"}', 'the field "flags" of b'),
        ('{"key": "b", "value": 7}', 'the field "value"'),
        ('{"key": "b", "value": "plain text!"}', 'the field "value"'),
    ],
)
def test_a_wrong_import_names_its_line_and_writes_nothing(cluster, entry, reason):
    done = cluster.agent().serai("kv", "import", "-", stdin=f'[\n{{"key": "a"}},\n{entry}\n]', check=False)
    assert done.returncode == 1 and "line 3: " in done.stderr and reason in done.stderr
    assert cluster.agent().ask("/v1/kv/a").status == 404


def state(pid):
    """The letter of ps(1). A process that has ended has none, even if nobody has collected it."""
    try:
        return pathlib.Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0].replace("Z", "")
    except OSError:
        return ""


@pytest.mark.parametrize("trap", ["", "trap '' TERM;"])
def test_the_command_of_a_lock_does_not_outlive_it(cluster, folder, trap):
    ids, usr1 = folder / f"ids-{len(trap)}", folder / f"usr1-{len(trap)}"
    script = f"{trap} trap '' USR1; sleep 600 & trap 'touch {usr1}' USR1; echo $$ $! >{ids}; wait; wait"
    words = [SERAI, "lock", f"parent/{len(trap)}", script]
    holder = cluster.spawn(f"lock-{len(trap)}", words, cluster.agent().environment())
    shell, grandchild = map(int, eventually(lambda: ids.exists() and ids.read_text().split()))
    # The guard is the last thing that `lock` sets up.
    eventually(lambda: sum(len(one.read_text().split()) for one in tasks(holder.child.pid)) == 2)
    holder.send(signal.SIGUSR1)
    eventually(usr1.exists)
    os.kill(holder.child.pid, signal.SIGTSTP)
    os.killpg(shell, signal.SIGTSTP)
    eventually(lambda: state(shell) == state(grandchild) == "S")
    stays(lambda: state(holder.child.pid) != "T", seconds=1)
    holder.kill()
    eventually(lambda: not state(shell) and not state(grandchild))


def test_a_lock_is_held_until_the_children_of_its_command_have_ended(cluster, folder):
    agent, pid = cluster.agent(), folder / "worker"
    script = f"""sh -c 'trap "" TERM; echo $$ >{pid}; exec sleep 600'; echo done"""
    holder = cluster.spawn("lock-worker", [SERAI, "lock", "worker", script], agent.environment())
    worker = int(eventually(lambda: pid.exists() and pid.read_text()))
    holder.send(signal.SIGTERM)
    eventually(lambda: agent.ask("/v1/kv/worker/.lock").status == 404)
    eventually(lambda: not state(worker))


#: What is typed, and what the screen then shows. 0x1a is Ctrl-Z.
DIALOGUE = [(b"", b"ready"), (b"one\n", b"got-one"), (b"\x1a", b"^Z"), (b"two\n", b"got-two")]


@pytest.mark.parametrize("passes", ["true", "false"])
def test_the_command_of_a_lock_has_the_terminal(cluster, passes):
    agent, (keyboard, terminal) = cluster.agent(), os.openpty()
    words = [
        "setsid",
        "--ctty",
        SERAI,
        "lock",
        f"-pass-stdin={passes}",
        "typed",
        "echo ready; exec sed -u s/^/got-/ /dev/tty",
    ]
    holder = subprocess.Popen(
        words, stdin=terminal, stdout=terminal, stderr=terminal, env=os.environ | agent.environment()
    )
    os.set_blocking(keyboard, False)
    screen = bytearray()

    def shows(text):
        with contextlib.suppress(BlockingIOError):
            screen.extend(os.read(keyboard, 4096))
        return text in screen

    try:
        for typed, text in DIALOGUE:
            os.write(keyboard, typed)
            eventually(lambda text=text: shows(text))
        os.write(keyboard, b"\x03")
        eventually(lambda: holder.poll() is not None)
        assert agent.ask("/v1/kv/typed/.lock").status == 404
    finally:
        holder.kill()
        holder.wait()
        os.close(keyboard)
        os.close(terminal)


def tasks(pid):
    return pathlib.Path(f"/proc/{pid}/task").glob("*/children")


def test_commands_that_change_something_print_json(cluster, folder):
    agent = cluster.agent()
    session = agent.put("/v1/session/create", {})["ID"]
    (folder / "entry.hcl").write_text('Kind = "service-defaults"\nName = "web"')
    (folder / "ca.json").write_text(json.dumps(eventually(lambda: agent.get("/v1/connect/ca/configuration"))))
    for command, arguments in [
        ("kv put", "a 1"),
        ("kv import", '[{"key":"a"},{"key":"b"}]'),
        ("kv delete", "a"),
        ("session renew", session),
        ("session destroy", session),
        ("services register", "-name web"),
        ("maint", "-enable -service web"),
        ("services deregister", "-id web"),
        ("config write", f"{folder}/entry.hcl"),
        ("config delete", "-kind service-defaults -name web"),
        ("intention create", "a b"),
        ("intention check", "a b"),
        ("intention delete", "a b"),
        ("connect ca set-config", f"-config-file {folder}/ca.json"),
        ("operator autopilot set-config", "-max-trailing-logs 300"),
        ("snapshot save", f"{folder}/saved.snap"),
        ("join", cluster.servers[0].config["retry_join"][0]),
        ("force-leave", "outside"),
        ("connect ca roots", "-pem"),
        ("connect redirect-traffic", "-show -proxy-uid 1234 -proxy-inbound-port 21000"),
        ("reload", ""),
    ]:
        agent.put("/v1/catalog/register", NODE)
        assert json.loads(agent.serai(*command.split(), "-format=json", *arguments.split()).stdout), command


def test_reload_names_what_needs_a_restart(cluster):
    agent = cluster.agent()
    agent.config |= {"alt_domain": "other", "log_level": "info"}
    agent.write_config()
    assert agent.serai("reload").stderr == "Warning: alt_domain was changed: restart the agent to apply this\n"
    assert json.loads(agent.serai("reload", "-format=json").stdout) == {"NeedsRestart": ["alt_domain"]}


def test_a_reload_tunes_snapshots_filters_metrics_and_adds_entries(cluster):
    server = cluster.servers[0]
    first, second = ({"Kind": "service-defaults", "Name": name} for name in ("first", "second"))
    with socket.socket(type=socket.SOCK_DGRAM) as collector:
        collector.bind(("127.0.0.1", 0))
        collector.settimeout(60)
        telemetry = {"statsd_address": f"127.0.0.1:{collector.getsockname()[1]}", "filter_default": False}
        server.config |= {"telemetry": telemetry, "config_entries": {"bootstrap": [first]}}
        server.kill()
        server.start()
        eventually(lambda: server.logged("created a configuration entry"))
        server.delete("/v1/config/service-defaults/first")
        telemetry["prefix_filter"] = ["+serai.clock"]
        server.config |= {"raft_snapshot_threshold": 16, "config_entries": {"bootstrap": [first, second]}}
        server.write_config()
        snapshots = pathlib.Path(server.config["data_dir"], "raft/snapshots")
        before = set(snapshots.glob("*"))
        assert not server.serai("reload").stderr
        eventually(lambda: server.get("/v1/config/service-defaults/second"))
        assert server.ask("/v1/config/service-defaults/first").status == 404
        eventually(lambda: server.put("/v1/kv/more", "1") and set(snapshots.glob("*")) - before)
        assert b"clock.seconds" in collector.recv(2048)


def test_dev_serves_all_addresses_with_a_warning_and_keeps_rpc_on_loopback(cluster):
    ports = {name: free_port() for name in ("http", "dns", "grpc", "server")}
    flags = [word for name, port in ports.items() for word in (f"-{name}-port", port)]
    dev = cluster.spawn("dev", [SERAI, "agent", "-dev", "-client", "0.0.0.0", *flags])
    eventually(lambda: request(f"http://127.0.0.99:{ports['http']}/v1/kv/a", "PUT").ok)
    assert "everybody who reaches 0.0.0.0" in dev.log.read_text()
    assert listens("127.0.0.1", ports["server"]) and not listens("127.0.0.99", ports["server"])
    dev.stop()
