"""Datacenters in separate network namespaces. A test file that uses this module needs a `# root:` line.

Client agents have the same addresses everywhere, from 10.1.0.11 on, and no route leads to another datacenter's.
A bridge joins the WAN addresses. In dc2, the server has 10.8.2.1, and those from 10.8.2.11 on are for gateways.
"""

import contextlib
import os
import pathlib
import sys
from collections.abc import Iterator, Sequence
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[4] / "cluster/lib"))
from datacenters import Datacenter, running
from harness import Node
from harness.machines import entering, ip, new_network

LAN = "10.1.0"


class Islander(Node):
    def __init__(self, plain: Node, config: dict[str, Any], namespace: int) -> None:
        super().__init__(plain.folder, plain.config | config, plain.operator)
        self.namespace, self.wan_host = namespace, plain.host

    def inside(self) -> contextlib.AbstractContextManager[None]:
        return entering(self.namespace)


class Island(Datacenter):
    def __init__(self, folder: pathlib.Path, number: int, agents: int) -> None:
        self.namespace = new_network(f"dc{number}", "wan")
        with entering(self.namespace):
            # The first address is the source of outgoing connections. `links_cut` must not affect it.
            ip(f"address add 10.8.{number}.254/16 dev eth0")
        super().__init__(folder, number, agents=agents, subnet=f"10.8.{number}")

    def add(self, role: str) -> Node:
        plain = super().add(role)
        host, group = plain.host, self.servers
        with entering(self.namespace):
            ip(f"address add {host}/16 dev eth0")
            if role == "agent":
                host, group = f"{LAN}.{host.rpartition('.')[2]}", self.agents
                ip(f"address add {host}/32 dev lo")
        group[-1] = Islander(plain, {"bind_addr": host, "client_addr": host}, self.namespace)
        return group[-1]


@contextlib.contextmanager
def islands(folder: pathlib.Path, agents: Sequence[int]) -> Iterator[Sequence[Datacenter]]:
    """Runs a datacenter for each number of client agents. They are not linked yet."""
    ip("link add wan type bridge", "link set wan up")
    made = [Island(folder, number, count) for number, count in enumerate(agents, 1)]
    try:
        with running(*made) as clusters:
            yield clusters
    finally:
        for island in made:
            ip(f"link delete {island.name}")
            os.close(island.namespace)
        ip("link delete wan")


@contextlib.contextmanager
def links_cut(first: Island, second: Island) -> Iterator[None]:
    """Neither reaches the other's server during the block."""

    def change(verb: str) -> None:
        for own, other in ((first, second), (second, first)):
            with entering(own.namespace):
                ip(f"route {verb} unreachable {other.servers[0].host}/32")

    change("add")
    try:
        yield
    finally:
        change("delete")
