"""What the tests of scheduled backups share."""

import pathlib
import sys
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[4] / "cluster/lib"))

from harness import Node, eventually


def schedule(interval: str = "2s", retain: int = 3, **storage: object) -> dict[str, Any]:
    """The servers' configuration. `storage` is `local_storage=…` or `aws_storage=…`."""
    return {"snapshot_agent": {"snapshot": {"interval": interval, "retain": retain}, **storage}}


def into(folder: pathlib.Path, interval: str = "2s", retain: int = 3) -> dict[str, Any]:
    return schedule(interval, retain, local_storage={"path": str(folder)})


def number(name: object) -> int:
    """Of the backup with this name or path."""
    return int(pathlib.PurePath(str(name)).name.split("-")[2])


def status(node: Node) -> Any:
    return node.get("/v1/operator/backups")


def last(node: Node) -> int:
    """The number of the last good backup; 0 before the first."""
    found = eventually(lambda: [status(node)])[0]
    return number(found["Last"]["Name"]) if "Last" in found else 0


def wait_for_more(node: Node, count: int = 1) -> None:
    wanted = last(node) + count
    eventually(lambda: last(node), lambda found: found >= wanted, what=f"backup {wanted} is made", seconds=90)


def wait_for_failure(node: Node, words: str) -> Any:
    """Returns the status."""
    return eventually(
        lambda: status(node), lambda found: words in found.get("LastFailure", {}).get("Reason", ""), seconds=90
    )


def metrics(node: Node) -> dict[str, float]:
    """By their names for Prometheus, without `serai_backup_`."""
    lines = node.ask("/v1/agent/metrics?format=prometheus").text.splitlines()
    pairs = [line.removeprefix("serai_backup_").split() for line in lines if line.startswith("serai_backup_")]
    return {name: float(value) for name, value in pairs}
