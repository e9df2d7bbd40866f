# takes: 30 s
# root: each node has a machine of its own, and is process 1 there
"""The arguments in docs/guides/containers.md start servers and a client agent, each as process 1.

No engine takes part. The command and the configuration are those of the image, with the test's own folders.
../packages/run tests the image itself.
"""

import json
import pathlib
import re
import shlex
import shutil
import signal

import pages
import pytest
from harness import OPEN, ROOT, SERAI, eventually, run
from harness.machines import Machines

PAGE = pages.read("docs/guides/containers.md")
ENTRYPOINT = json.loads(re.search(r'"Entrypoint": (\[.*\])', (ROOT / "packaging/parts/image.py").read_text())[1])
#: An earlier release's manual gave these arguments to a StatefulSet. They must keep working.
RELEASED = ["-server", "-bootstrap-expect=3", "-bind=$(POD_IP)", "-retry-join=serai", "-join-token-file=/join/token"]


def contain(node, arguments):
    """The node will run like a container with these arguments. It ignores the configuration of the harness."""
    files = node.folder / "serai.d"
    files.mkdir(parents=True, exist_ok=True)
    node.data.mkdir(exist_ok=True)
    shipped = (ROOT / "packaging/files/serai.hcl").read_text()
    (files / "serai.hcl").write_text(shipped.replace("/var/lib/serai", str(node.data)))
    own = {"/usr/bin/serai": SERAI, "/etc/serai.d": str(files)}
    command = shlex.join([*(own.get(word, word) for word in ENTRYPOINT), *arguments])
    namespaces = ["unshare", "--pid", "--uts", "--fork", "--kill-child", "--mount-proc"]
    node.program = [*namespaces, "sh", "-ec", f"echo {node} >/proc/sys/kernel/hostname; exec {command}"]


def stop(node):
    """As an engine does it: process 1 gets SIGTERM, and must end with the status 0."""
    (first,) = pathlib.Path(f"/proc/{node.pid}/task/{node.pid}/children").read_text().split()
    assert re.search(r"(?m)^NSpid:.*\t1$", pathlib.Path(f"/proc/{first}/status").read_text())
    run("sh", "-c", f"kill -{signal.SIGTERM.value} {first}")
    assert node.process.child.wait(60) == 0


@pytest.fixture
def cluster(tmp_path_factory):
    made = Machines(tmp_path_factory.mktemp("cluster"), OPEN.sized(servers=3, agents=1))
    hosts = made.folder / "hosts"
    hosts.write_text("127.0.0.1 localhost\n" + "".join(f"{server.host} servers.example\n" for server in made.servers))
    run("mount", "--bind", hosts, "/etc/hosts")
    for server in made.servers:
        command = PAGE.block("-bootstrap-expect").replacing({"10.0.0.1": server.host, "\\\n": ""}).lines[0]
        contain(server, shlex.split(command.partition(" serai:VERSION ")[2]))
        shutil.copy(made.folder / "keys/server.token", server.data / "join.token")

    agent = made.agent()
    own = {"app-1": agent.name, "10.0.0.11": agent.host, "10.0.0.1": made.servers[0].host, "\\\n": ""}
    contain(agent, shlex.split(PAGE.block("-node app-1").replacing(own).lines[0].partition(" serai:VERSION ")[2]))
    shutil.copy(made.folder / "keys/agent.token", agent.data / "join.token")
    with made:
        yield made
    run("umount", "/etc/hosts")


def test_a_client_agent_keeps_its_services_during_a_restart(cluster):
    agent, server = cluster.agent(), cluster.servers[0]
    command = PAGE.block("docker exec").lines[-1].removeprefix("docker exec serai serai ")
    assert agent.serai(*command.split()).stdout.count(" alive ") == len(cluster.nodes)
    agent.put("/v1/agent/service/register", {"Name": "web", "Port": 9000})
    stop(agent)
    assert server.get("/v1/catalog/service/web")
    agent.start()
    assert "web" in agent.get("/v1/agent/services")


def test_the_servers_start_again_without_the_token(cluster):
    cluster.agent().put("/v1/kv/colour", "blue")
    for server in cluster.servers:
        (server.data / "join.token").unlink()
        stop(server)
    cluster.start()
    eventually(lambda: cluster.agent().ask("/v1/kv/colour?raw").text == "blue")


def test_the_released_stateful_set_starts_again_without_its_secret(tmp_path):
    made = Machines(tmp_path, OPEN.sized(servers=3, agents=0))
    hosts, secret = made.folder / "hosts", made.folder / "secret"
    # The name of the headless Service leads to all pods.
    hosts.write_text("127.0.0.1 localhost\n" + "".join(f"{server.host} serai\n" for server in made.servers))
    run("mount", "--bind", hosts, "/etc/hosts")
    shutil.copy(made.folder / "keys/server.token", secret)
    secret.chmod(0o440)
    for server in made.servers:
        words = [word.replace("$(POD_IP)", server.host).replace("/join/token", str(secret)) for word in RELEASED]
        contain(server, words)
    with made:
        made.servers[0].put("/v1/kv/colour", "blue")
        secret.unlink()
        for server in made.servers:
            stop(server)
        made.start()
        eventually(lambda: made.servers[1].ask("/v1/kv/colour?raw").text == "blue")
    run("umount", "/etc/hosts")
