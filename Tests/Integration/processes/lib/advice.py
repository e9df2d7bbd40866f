"""Runs the command of a finding in a shell, as `serai doctor` has printed it.

All machines of a test are this one. So small scripts stand in for the programs that reach or manage a machine.
"""

import os
import pathlib
import shlex
import sys
import tempfile
from collections.abc import Mapping
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[4] / "cluster/lib"))

from harness import SERAI, Cluster, Node, Token, run
from machines import set_clock

#: A login by `ssh` knows its machine's agent, and has no token.
PROGRAMS = {
    "ssh": 'unset CONSUL_HTTP_TOKEN; . "$MACHINES/$1"; shift; cd "$FOLDER" && exec $ENTER sh -c "$*"',
    "sudo": 'exec "$@"',
    "systemctl": 'echo "$MACHINE $*" >> "$MACHINES/asked"',
    "timedatectl": 'echo "$MACHINE $*" >> "$MACHINES/asked"',
    "journalctl": 'tail -n 50 "$FOLDER/log"',
    "serai": f'exec {shlex.quote(SERAI)} "$@"',
}


def login(node: Node) -> dict[str, str]:
    here = os.stat("/proc/thread-self/ns/net").st_ino
    with node.inside():
        is_elsewhere = os.stat("/proc/thread-self/ns/net").st_ino != here
    enter = f"nsenter --net=/proc/{node.pid}/ns/net" if is_elsewhere else ""
    return node.environment(Token()) | {"MACHINE": node.name, "FOLDER": str(node.folder), "ENTER": enter}


def obey(node: Node, request: str) -> None:
    if request == "set-ntp true":
        set_clock(node, 0)
        return
    assert request in ("start serai", "restart serai"), request
    if request == "restart serai":
        node.kill()
    node.start(wait=False)


def follow(
    cluster: Cluster, asked: Node, finding: Mapping[str, Any], files: Mapping[str, str] | None = None, status: int = 0
) -> str:
    """The operator types the command on the machine of `asked`. Returns its output.

    `files` are those that the remedy asks for. They lie in the operator's folder on each machine.
    """
    place = pathlib.Path(tempfile.mkdtemp(dir=cluster.folder))
    for name, script in PROGRAMS.items():
        (place / name).write_text(f"#!/bin/sh\n{script}\n")
        (place / name).chmod(0o700)
    (place / "asked").touch()
    for node in cluster.nodes:
        exports = [f"export {key}={shlex.quote(value)}\n" for key, value in login(node).items()]
        (place / node.host).write_text("".join(exports))
        for name, text in (files or {}).items():
            assert name in finding["Remedy"], finding
            (node.folder / name).write_text(text)
    variables = login(asked) | asked.environment() | {"MACHINES": str(place), "PATH": f"{place}:{os.environ['PATH']}"}
    done = run("sh", "-c", f'cd "$FOLDER" && {finding["Command"]}', env=variables, check=False)
    assert done.returncode == status, done
    for line in (place / "asked").read_text().splitlines():
        name, request = line.split(" ", 1)
        obey(next(node for node in cluster.nodes if node.name == name), request)
    return done.stdout
