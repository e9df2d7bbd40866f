"""Clusters of the harness whose data is packed into archives, or comes from them.

The servers of a log are found at the addresses that the log names, so these never change: 127.0.0.1 and on, with the
ports 21300 for RPC, 21500 for HTTP, 21502 for xDS and 21600 for DNS. Clusters that run side by side differ in `subnet`.
"""

import dataclasses
import pathlib
import re
import shutil
import signal
import sys
import tarfile
import uuid
from collections.abc import Mapping, Sequence
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[4] / "cluster/lib"))
from harness import OPEN, ROOT, SERAI, Cluster, Envoy, Failed, Node, Token, free_port, run
from harness.clusters import merged

RELEASED = ROOT / "Tests/Integration/upgrades/released"
PORTS = {"server": 21300, "http": 21500, "grpc": 21502, "dns": 21600}


class StrictNode(Node):
    def demand(self, path: str, method: str, body: object, token: Token | None) -> Any:
        """A write that answers `false` has stored nothing."""
        if (found := super().demand(path, method, body, token)) is False:
            raise Failed(f"{self}: {method} {path}: false")
        return found


class StoredCluster(Cluster):
    """It writes nothing by itself, not even a token for DNS. Its nodes stop in order at the end of the block.

    `folder` has keys/, server-1/data/, agent-1/data/ and so on. They come from `archive`, if there is one.
    `program` is the command for all nodes and keys.
    """

    def __init__(
        self,
        folder: pathlib.Path,
        servers: int,
        agents: int = 0,
        config: Mapping[str, Any] | None = None,
        *,
        archive: pathlib.Path | None = None,
        program: Sequence[object] = (SERAI,),
        subnet: str = OPEN.subnet,
    ) -> None:
        self.program, self.keys = program, folder / "keys"
        join = [f"{subnet}.{number + 1}:{PORTS['server']}" for number in range(servers)]
        setting = dataclasses.replace(OPEN.sized(servers, agents), subnet=subnet)
        super().__init__(folder, setting, {"ports": PORTS, "retry_join": join, **(config or {})})
        # Nodes warn of expired certificates, and of each other while they start and stop. Errors still count.
        self.expect(r"\[WARN\]", "could not leave the cluster")
        shutil.rmtree(self.keys)
        if archive:
            unpack(archive, folder)
        else:
            run(*program, "cluster", "init", "-out", self.keys)
        for node in self.nodes:
            node.data.mkdir(parents=True, exist_ok=True)
            node.data.chmod(0o700)

    def add(self, role: str) -> Node:
        plain = super().add(role)
        group = self.servers if role == "server" else self.agents
        group[-1] = StrictNode(plain.folder, plain.config, self.operator)
        group[-1].program = self.program
        return group[-1]

    def deny_by_default(self) -> None:
        """Turns access control on, with the management token of the archive or a new one."""
        file = self.keys / "management.token"
        self.operate_with(self.keep(file.read_text().strip() if file.exists() else str(uuid.uuid4())))
        acl = {"enabled": True, "default_policy": "deny", "tokens": {"initial_management": self.operator.secret}}
        for node in self.nodes:
            node.config = merged(node.config, {"acl": {**acl, "enable_token_persistence": True}})

    def start(self) -> None:
        """Returns when all nodes know a leader."""
        for node in self.nodes:
            node.start(wait=False)
        for node in self.nodes:
            node.wait_for_leader()

    def stop(self) -> None:
        """All at once, so that nobody waits for a new leader."""
        for node in self.nodes:
            node.send(signal.SIGTERM)
        for node in self.nodes:
            if node.process:
                # This only waits. A second SIGTERM could cut the node's last steps short.
                node.process.stop(signal.SIGCONT)

    def __exit__(self, kind: object, *_: object) -> None:
        if kind is None:
            self.stop()
        super().__exit__(kind)

    def serai(self, *words: object) -> str:
        return run(*self.program, *words, env=self.servers[0].environment()).stdout

    def start_envoy(self, service: str, envoy: str) -> Envoy:
        """The sidecar of a service of the first client agent. That agent need not have a server."""
        agent, admin = self.agents[0], free_port()
        words = [*self.program, "connect", "envoy", f"-sidecar-for={service}", f"-envoy-binary={envoy}"]
        words += [f"-admin-bind=127.0.0.1:{admin}", "-no-central-config", "--", "--concurrency", 1]
        return Envoy(agent, f"{service}-sidecar-proxy", self.spawn("envoy", words, agent.environment()), admin)


def hosts(envoy: Envoy) -> list[str]:
    """`cluster address:port` of everything that it knows a way to; empty while it does not answer."""
    answer = envoy.admin("/clusters?format=json")
    found = []
    for cluster in answer.json().get("cluster_statuses", []) if answer.ok else []:
        for host in cluster.get("host_statuses", []):
            address = host["address"].get("socket_address", {})
            found.append(f"{cluster['name']} {address.get('address')}:{address.get('port_value')}")
    return sorted(found)


# MARK: archives

def pack(folder: pathlib.Path, names: list[str], archive: pathlib.Path) -> None:
    """With each file's mode, without owners."""
    def plain(entry: tarfile.TarInfo) -> tarfile.TarInfo:
        entry.uid = entry.gid = 0
        entry.uname = entry.gname = "root"
        return entry

    with tarfile.open(archive, "w:xz", preset=9) as target:
        for name in names:
            target.add(folder / name, name, filter=plain)


def unpack(archive: pathlib.Path, folder: pathlib.Path) -> None:
    folder.mkdir(parents=True, mode=0o700, exist_ok=True)
    with tarfile.open(archive) as source:
        for entry in source.getmembers():
            if not re.fullmatch(r"[\w./-]+", entry.name) or ".." in entry.name or not (entry.isfile() or entry.isdir()):
                raise Failed(f"{archive}: {entry.name} is no file of a fixture")
        source.extractall(folder, filter="data")
