"""Nomad on the machines of a cluster's client agents. The first one also runs Nomad's server, as `nomad.example`."""

import contextlib
import json
import os
import pathlib
import signal
import subprocess
import sys
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3] / "cluster/lib"))

from harness import Cluster, Failed, Node, Process, eventually, request, run
from harness.machines import AGENT, NETWORK, as_user
from harness.nomads import PROGRAMS, SHORT, machine_config, with_only

NOMAD_SERVER = f"{NETWORK}.11"
HOSTS = {"nomad.example": NOMAD_SERVER, "second.example": f"{NETWORK}.12"}


def end_tasks() -> None:
    """Nomad's tasks outlive it. They are the processes of this test that are in another network."""
    own = os.readlink("/proc/self/ns/net")
    for process in pathlib.Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            if os.readlink(process / "ns/net") != own:
                os.kill(int(process.name), signal.SIGKILL)


class Host:
    """The machine of a client agent, with the folders of the operator and of Nomad."""

    def __init__(self, cluster: Cluster, agent: Node) -> None:
        self.cluster, self.agent = cluster, agent
        self.folder = SHORT / f"m{agent.host.rpartition('.')[2]}"
        # Nomad would create its data directory so that a sidecar of another user can't enter it.
        for name in ("etc/serai.d", "etc/nomad.d", "nomad"):
            (self.folder / name).mkdir(parents=True)
        self.nomad: Process | None = None
        # The page must give the agent its DNS token and its port for Envoy.
        del agent.config["acl"]["tokens"]["dns"], agent.config["ports"]["grpc_tls"]
        command = f'exec {PROGRAMS}/serai "$@" -config-dir {self.folder}/etc/serai.d'
        agent.program = [*as_user(AGENT), "sh", "-c", command, "sh"]

    def write(self, path: str, text: str) -> None:
        """The path is that of a real machine, or a name in the operator's folder."""
        (self.folder / path.lstrip("/")).write_text(text)

    def shell(self, script: str, *, check: bool = True) -> subprocess.CompletedProcess[str]:
        """Runs commands as the operator, who has the management token."""
        variables = {
            "CONSUL_HTTP_ADDR": "https://127.0.0.1:8501",
            "CONSUL_CACERT": self.agent.ca_file,
            "CONSUL_HTTP_TOKEN_FILE": self.cluster.operator.file,
        }
        with self.agent.inside():
            return run(*with_only(variables), "bash", "-euc", f"cd {self.folder}\n{script}", check=check)

    def start_nomad(self) -> None:
        """Adds to the page's configuration what every Nomad needs. The client finds its server in Serai's catalog."""
        config = machine_config(self.agent, self.folder / "nomad")
        config["client"]["enabled"] = True
        if self.agent.host == NOMAD_SERVER:
            config["server"] |= {"enabled": True, "bootstrap_expect": 1}
        self.write("/etc/nomad.d/machine.json", json.dumps(config))
        words = [*with_only({}), "nomad", "agent", "-config", self.folder / "etc/nomad.d"]
        with self.agent.inside():
            self.nomad = self.cluster.spawn(f"nomad-{self.agent.name}", words)

    def stop_nomad(self) -> None:
        """Like Nomad's systemd unit, this leaves its children running. They take the output of the tasks."""
        if self.nomad:
            self.nomad.child.terminate()
            self.nomad.child.wait(60)

    def wait_for_nomad(self) -> None:
        def is_ready(nodes: Any) -> bool:
            return any(node["Name"] == self.agent.name and node["Status"] == "ready" for node in nodes)

        eventually(lambda: nomad("/v1/nodes"), is_ready, what=f"Nomad is ready on {self.agent}", seconds=90)


def nomad(path: str) -> Any:
    """Reads from the API of Nomad's server."""
    answer = request(f"http://{NOMAD_SERVER}:4646{path}")
    if not answer.ok:
        raise Failed(f"Nomad: GET {path}: {answer}")
    return answer.json()
