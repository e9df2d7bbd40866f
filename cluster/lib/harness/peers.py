"""Consul and etcd, to compare Serai with. Each is three servers on loopback addresses of its own, with new data."""

import abc
import json
import os
import pathlib
import shutil
import subprocess
from typing import Any

from .processes import ROOT, Process, run
from .waiting import Failed, eventually
from .web import Answer, request


def find_peer(name: str) -> tuple[str, str]:
    """Returns the path and the version of `consul` or `etcd`. It is Debian's, unless CONSUL or ETCD names another."""
    variable = name.upper()
    try:
        program = os.environ.get(variable) or run(ROOT / "scripts/fetch-debian", name, timeout=900).stdout.strip()
        return program, run(program, "--version").stdout.partition("\n")[0]
    except (Failed, OSError, subprocess.TimeoutExpired) as error:
        raise Failed(
            f"there is no {name} to compare with: {str(error).strip()}\n"
            f"Set {variable} to the path of a working one. Without {variable}, apt must reach a mirror of Debian."
        ) from error


def consul_config(name: str, host: str, data: pathlib.Path, is_server: bool, join: list[str]) -> dict[str, Any]:
    """What each Consul node in a cluster needs. It listens only on `host`, and calls nobody outside of the cluster."""
    return {
        "node_name": name,
        "data_dir": str(data),
        "server": is_server,
        "bind_addr": host,
        "client_addr": host,
        "retry_join": join,
        "retry_interval": "1s",
        "leave_on_terminate": False,
        "disable_update_check": True,
        "disable_anonymous_signature": True,
        # Consul recommends this for production. With the default, elections take five times as long.
        "performance": {"raft_multiplier": 1},
        "limits": {"http_max_conns_per_client": 4096},
    }


class Peer(abc.ABC):
    """Nodes are named by the address of their API, such as 127.0.3.1:8500. Other ports follow from `port`."""

    name: str
    #: The first three bytes of all addresses.
    network: str
    #: `up` sets these two.
    leader: str
    follower: str

    def __init__(self, folder: pathlib.Path, port: int) -> None:
        self.folder, self.port = folder / self.name, port
        self.program, self.version = find_peer(self.name)
        self.servers = [f"{self.network}.{number}:{port}" for number in (1, 2, 3)]
        self.nodes = list(self.servers)
        self.processes: dict[str, Process] = {}

    @abc.abstractmethod
    def arguments(self, node: str, folder: pathlib.Path) -> list[str]:
        """The command line after the program. `folder` is the node's own."""

    @abc.abstractmethod
    def serves(self, node: str) -> bool: ...

    @abc.abstractmethod
    def leads(self, node: str) -> bool: ...

    def up(self) -> None:
        """Returns when all nodes serve. Call `down` afterwards, also if this fails."""
        self.down()
        for node in self.nodes:
            if ask(node, "/").status:
                raise Failed(f"{self.name}: another program answers at {node}; stop it, or set BASEPORT")
            folder = self.folder / host_of(node)
            folder.mkdir(parents=True)
            # The kernel ends the node with this process. `down` would miss one whose start was interrupted.
            words = ["setpriv", "--pdeathsig", "KILL", self.program, *self.arguments(node, folder)]
            self.processes[node] = Process(words, folder / "log", session=True)

        def stopped() -> list[Process]:
            return [process for process in self.processes.values() if not process.is_running]

        eventually(lambda: stopped() or all(map(self.serves, self.nodes)), what=f"{self.name} serves", seconds=60)
        if ended := stopped():
            raise Failed(f"{self.name} has stopped:\n{ended[0].tail()}")
        self.leader = eventually(lambda: next(filter(self.leads, self.servers), ""), what=f"{self.name} has a leader")
        self.follower = next(server for server in self.servers if server != self.leader)

    def down(self) -> None:
        """Kills all nodes, and deletes their data."""
        while self.processes:
            self.processes.popitem()[1].kill()
        shutil.rmtree(self.folder, ignore_errors=True)

    def pids(self) -> list[int]:
        return [self.processes[server].child.pid for server in self.servers]


class Consul(Peer):
    """With a client agent."""

    name, network = "consul", "127.0.3"

    def __init__(self, folder: pathlib.Path, port: int) -> None:
        super().__init__(folder, port)
        self.agent = f"{self.network}.11:{port}"
        self.nodes.append(self.agent)
        self.ports = {"http": port, "dns": port + 100, "server": port - 200, "serf_lan": port - 199, "serf_wan": -1}

    def arguments(self, node: str, folder: pathlib.Path) -> list[str]:
        join = [f"{host_of(server)}:{self.ports['serf_lan']}" for server in self.servers]
        config = consul_config(name_of(node), host_of(node), folder / "data", node in self.servers, join)
        config |= {"ports": self.ports, "log_level": "warn"}
        if node in self.servers:
            config["bootstrap_expect"] = len(self.servers)
        file = folder / "config.json"
        file.write_text(json.dumps(config, indent=1))
        return ["agent", f"-config-file={file}"]

    def serves(self, node: str) -> bool:
        return "serfHealth" in ask(node, f"/v1/health/node/{name_of(node)}").text

    def leads(self, node: str) -> bool:
        return f'"{host_of(node)}:' in ask(node, "/v1/status/leader").text


class Etcd(Peer):
    name, network = "etcd", "127.0.4"

    def arguments(self, node: str, folder: pathlib.Path) -> list[str]:
        members = {name_of(server): f"http://{host_of(server)}:{self.port - 200}" for server in self.servers}
        return [
            f"--name={name_of(node)}",
            f"--data-dir={folder / 'data'}",
            f"--listen-client-urls=http://{node}",
            f"--advertise-client-urls=http://{node}",
            f"--listen-peer-urls={members[name_of(node)]}",
            f"--initial-advertise-peer-urls={members[name_of(node)]}",
            "--initial-cluster=" + ",".join(f"{name}={url}" for name, url in members.items()),
            "--log-level=warn",
        ]

    def serves(self, node: str) -> bool:
        return ask(node, "/health").ok

    def leads(self, node: str) -> bool:
        return "etcd_server_is_leader 1" in ask(node, "/metrics").text.splitlines()


def host_of(node: str) -> str:
    return node.partition(":")[0]


def name_of(node: str) -> str:
    return "node-" + host_of(node).rpartition(".")[2]


def ask(node: str, path: str) -> Answer:
    return request(f"http://{node}{path}", timeout=5)
