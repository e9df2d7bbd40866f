"""Gives nodes a clock and a disk that a test can set, with the libraries of chaos/shims."""

import pathlib
import struct
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[4] / "cluster/lib"))

from doctor import shim
from harness import SERAI, Cluster, Node

DAY = 86_400


def equip(cluster: Cluster) -> Cluster:
    """Call it before the cluster starts."""
    libraries = f"LD_PRELOAD={shim('sync', cluster.folder)} {shim('clock', cluster.folder)}"
    for node in cluster.nodes:
        node.folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        (node.folder / "clock").write_bytes(bytes(8))
        controls = [f"SYNC_CONTROL={node.folder}/sync", f"CLOCK_CONTROL={node.folder}/clock"]
        node.program = ["env", libraries, *controls, SERAI]
    return cluster


def set_clock(node: Node, seconds: int) -> None:
    """The node's wall clock is then so far ahead."""
    with (node.folder / "clock").open("r+b") as file:
        file.write(struct.pack("q", seconds))


def delay_syncs(node: Node, milliseconds: int) -> None:
    (node.folder / "sync").write_text(str(milliseconds))


def followers(cluster: Cluster) -> list[Node]:
    leader = cluster.leader()
    return [server for server in cluster.servers if server is not leader]
