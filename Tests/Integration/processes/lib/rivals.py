"""A second cluster with the key of the first, and a firewall between the two."""

import contextlib
import pathlib
import shlex
import sys
from collections.abc import Iterator, Sequence
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[4] / "cluster/lib"))

from harness import SERAI, Cluster, Node, eventually, run


def addresses(servers: Sequence[Node]) -> list[str]:
    return [f"{server.host}:{server.port('server')}" for server in servers]


@contextlib.contextmanager
def walled(servers: Sequence[Node]) -> Iterator[None]:
    """These servers get no new connections. The open ones stay."""
    hosts, port = ", ".join(server.host for server in servers), servers[0].port("server")
    run("nft", "add table ip wall; add chain ip wall in { type filter hook input priority 0; }")
    try:
        rule = f"ip daddr {{ {hosts} }} tcp dport {port} tcp flags & (syn|ack) == syn reject with tcp reset"
        run("nft", f"add rule ip wall in {rule}")
        yield
    finally:
        run("nft", "delete table ip wall")


def found(cluster: Cluster, count: int = 1, knows: Sequence[Node] = (), **config: Any) -> list[Node]:
    """Starts new servers, which found an empty cluster."""
    new = [cluster.add("server") for _ in range(count)]
    for server in new:
        server.config |= {"retry_join": addresses([*new, *knows]), "bootstrap_expect": count, **config}
        server.start(wait=False)
    eventually(lambda: all(server.get("/v1/acl/token/self") for server in new))
    return new


def add_agent(cluster: Cluster, servers: Sequence[Node], **config: Any) -> Node:
    agent = cluster.add("agent")
    agent.config |= {"retry_join": addresses(servers), **config}
    agent.start()
    return agent


def take_over(printed: str) -> str:
    """Runs the command that a restore into new servers has printed."""
    (command,) = (line for line in printed.splitlines() if line.startswith("  serai operator raft take-over"))
    return run(SERAI, *shlex.split(command)[1:]).stdout


def side(node: Node) -> object:
    """Tells which cluster serves this node."""
    response = node.ask("/v1/kv/side?raw")
    return response.text if response.ok else response.status
