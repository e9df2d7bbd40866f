# takes: 30 s
# needs: consul
"""The agent is a service of a real systemd, in a container that shares the test's network and this machine's /usr."""

import json
import pathlib
import re
import shutil

import pytest
from harness import OPEN, SERAI, Cluster, eventually, run
from harness.consuls import ConsulCluster

FILES = {
    "etc/passwd": "root:x:0:0::/:/bin/sh\nconsul:x:990:990::/:/bin/false\n",
    "etc/group": "root:x:0:\nconsul:x:990:\n",
    "etc/systemd/system/consul.service": """[Unit]
DefaultDependencies=no
[Service]
Type=notify
User=consul
Restart=on-failure
LimitNOFILE=8192
StandardOutput=append:/var/agent.log
ExecStartPre=/bin/sleep 0.5
ExecStart=/opt/bin/consul agent -config-file=/etc/consul.json
""",
    "etc/systemd/system/app.service": """[Unit]
DefaultDependencies=no
BindsTo=consul.service
After=consul.service
[Service]
ExecStart=/bin/sleep infinity
""",
    # As on a busy machine.
    "opt/bin/systemctl": '#!/bin/sh\necho "$*" >>/etc/calls; sleep .02; exec /usr/bin/systemctl "$@"\n',
}


@pytest.fixture
def consul(folder):
    with (
        Cluster(folder, OPEN, {"default_intention_policy": "allow"}) as cluster,
        ConsulCluster(folder / "consul", cluster, agents=0) as old,
    ):
        cluster.expect("the migration can't")
        yield old


@pytest.fixture
def machine(consul):
    node, root = consul.node("machine", "127.0.3.11"), consul.folder / "root"
    for name in ("usr", "var", "etc/systemd/system", "opt/bin", "opt/consul"):
        (root / name).mkdir(parents=True)
    for name in ("bin", "sbin", "lib", "lib64"):
        (root / name).symlink_to(f"usr/{name}")
    for name, text in (FILES | {"etc/consul.json": json.dumps(node.config | {"data_dir": "/opt/consul"})}).items():
        (root / name).write_text(text)
    for file in ("/etc/os-release", consul.serai.folder / "keys/agent.token"):
        shutil.copy(file, root / "etc")
    (root / "opt/bin/systemctl").chmod(0o755)
    shutil.chown(root / "opt/consul", 990, 990)
    words = ["systemd-nspawn", "--quiet", "--boot", "--register=no", "--keep-unit", f"--directory={root}"]
    words += ["--resolv-conf=off", "--link-journal=no", "--bind-ro=/usr", f"--bind-ro={SERAI}:/opt/bin/serai"]
    # Only the program of the packages contains Swift's libraries.
    libraries = re.findall(r"=> (\S+)/libswiftCore", run("ldd", SERAI, check=False).stdout)
    words += [f"--bind-ro={path}" for path in libraries]
    words += [f"--bind-ro={consul.program}:/opt/bin/consul", "--", "systemd.unit=app.service"]
    container = consul.serai.spawn("container", words)
    eventually((root / "var/agent.log").exists, what="the container boots")
    first = pathlib.Path(f"/proc/{container.child.pid}/task/{container.child.pid}/children").read_text().strip()
    enter = ["nsenter", "-t", first, "-m", "-u", "-i", "-p", "-C", "env", "PATH=/opt/bin:/usr/bin"]
    node.run = lambda *command: run(*enter, *command, env=node.environment()).stdout
    yield node
    run("kill", "-KILL", first)
    container.child.wait()


def test_a_service_moves_and_returns_with_its_sessions_and_the_units_bound_to_it(consul, machine):
    session = eventually(lambda: machine.put("/v1/session/create"))["ID"]
    consul.start_migration()
    forth = [f"-retry-join={consul.serai.any_server().host}", "-join-token-file=/etc/agent.token"]
    for flags, program in ((forth, "serai"), (["-back"], "consul")):
        machine.run("rm", "-f", "/etc/calls")
        assert f"consul.service runs /opt/bin/{program}" in machine.run("serai", "migrate", "node", *flags)
        assert len(machine.run("cat", "/etc/calls").splitlines()) < 100
        eventually(lambda: machine.run("systemctl", "is-active", "app"))
        assert machine.get(f"/v1/session/info/{session}")
