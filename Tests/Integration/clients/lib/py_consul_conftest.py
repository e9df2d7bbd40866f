"""Takes the place of the conftest.py of py-consul's own tests, which starts Consul in containers: each test gets an agent of
ours of its own."""
import collections
import contextlib
import json
import os
import socket
import subprocess
import time
import urllib.request

import pytest

ConsulInstance = collections.namedtuple("ConsulInstance", ["container", "port", "version"])
MANAGEMENT = "00000001-1111-4111-8111-111111111111"


def free_ports(count):
    sockets = [socket.socket() for _ in range(count)]
    for one in sockets:
        one.bind(("127.0.0.1", 0))
    ports = [one.getsockname()[1] for one in sockets]
    for one in sockets:
        one.close()
    return ports


@contextlib.contextmanager
def running_agent(folder, more=None, token=""):
    dns, server = free_ports(2)
    # Some of the tests have the agent check itself, and know no other port.
    http = 8500
    settings = folder / "settings.json"
    settings.write_text(json.dumps({
        "ports": {"http": http, "dns": dns, "server": server, "grpc": -1}, "enable_script_checks": True, **(more or {}),
    }))

    def ask(path):
        request = urllib.request.Request(f"http://127.0.0.1:{http}/v1{path}", headers={"X-Consul-Token": token})
        with urllib.request.urlopen(request, timeout=2) as answer:
            return json.load(answer)

    with open(folder / "log", "wb") as log:
        agent = subprocess.Popen(
            [os.environ["SERAI"], "agent", "-dev", "-config-file", str(settings)], stdout=log, stderr=log)
    try:
        end = time.monotonic() + 20
        nodes = None
        while True:
            assert agent.poll() is None, (folder / "log").read_text()
            assert time.monotonic() < end, "the agent has no leader after 20 s"
            try:
                # Some tests compare the node of the agent, which the agent writes twice at its start.
                before, nodes = nodes, ask("/status/leader") and ask("/catalog/nodes")
                if nodes and nodes == before:
                    break
            except OSError:
                pass
            time.sleep(0.1)
        yield ConsulInstance(None, http, ask("/agent/self")["Config"]["Version"])
    finally:
        agent.kill()
        agent.wait()


@pytest.fixture
def consul_instance(tmp_path):
    with running_agent(tmp_path) as instance:
        yield instance


@pytest.fixture
def acl_consul_instance(tmp_path):
    acl = {"enabled": True, "default_policy": "deny", "tokens": {"initial_management": MANAGEMENT}}
    with running_agent(tmp_path, {"acl": acl}, MANAGEMENT) as instance:
        yield instance, MANAGEMENT


@pytest.fixture
def consul_port(consul_instance):
    return consul_instance.port, consul_instance.version
