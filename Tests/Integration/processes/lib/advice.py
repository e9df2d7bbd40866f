"""Runs the command of a finding in a shell, as `serai doctor` has printed it.

All machines of a test are this one. So small scripts stand in for the programs that reach or manage a machine.
"""

import contextlib
import os
import pathlib
import pty
import shlex
import sys
import tempfile
from collections.abc import Iterator, Mapping
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[4] / "cluster/lib"))

from harness import SERAI, Cluster, Mesh, Node, Token, run
from harness.processes import Process
from machines import set_clock

#: A login by `ssh` knows its machine's agent. Neither it nor `sudo` takes the operator's token along.
PROGRAMS = {
    "ssh": 'unset CONSUL_HTTP_TOKEN; . "$MACHINES/$1"; shift; exec $ENTER sh -c "cd \\"\\$FOLDER\\" && $*"',
    "sudo": 'unset CONSUL_HTTP_TOKEN; exec "$@"',
    "systemctl": 'echo "$MACHINE $*" >> "$MACHINES/asked"',
    "timedatectl": 'echo "$MACHINE $*" >> "$MACHINES/asked"',
    "journalctl": """case "$*" in
        "-u serai -n 50") tail -n 50 "$FOLDER/log" ;;
        "-k -n 50") tail -n 50 "$FOLDER/kernel.log" ;;
        *) echo "no stand-in for journalctl $*" >&2; exit 1 ;;
    esac""",
    "serai": f'exec {shlex.quote(SERAI)} "$@"',
}

#: Its arguments are the node's folder, the data directory of all machines, and the program.
INSTALL = """
mount --bind "$1/data" "$2"
mount -t tmpfs tmpfs /run
mkdir /run/serai
export RUNTIME_DIRECTORY=/run/serai
mkdir -p "$1/etc/serai.d"
cp /etc/hosts /etc/passwd "$1/etc"
cp "$1/config.json" "$1/etc/serai.d"
mount --bind "$1/etc" /etc
shift 2
exec "$@"
"""


def install(node: Node) -> Node:
    """Gives a node the files of the package: /etc/serai.d, /run/serai/ca.pem, and the same `data_dir` as the others.

    Only the node and the commands on its machine see them. Call it before the node starts, in a file with `# root:`.
    """
    common = node.folder.parent / "data"
    for folder in (common, node.folder, node.data):
        folder.mkdir(mode=0o700, exist_ok=True)
    node.config["data_dir"] = str(common)
    node.program = ["unshare", "--mount", "sh", "-ec", INSTALL, "install", node.folder, common, *node.program]
    return node


def login(node: Node) -> dict[str, str]:
    def differs(kind: str) -> bool:
        return os.stat(f"/proc/{node.pid}/ns/{kind}").st_ino != os.stat(f"/proc/thread-self/ns/{kind}").st_ino

    flags = {"net": "--net", "mnt": "--mount"} if node.is_running else {}
    own = [flag for kind, flag in flags.items() if differs(kind)]
    enter = f"nsenter --target {node.pid} {' '.join(own)}" if own else ""
    return node.environment(Token()) | {"MACHINE": node.name, "FOLDER": str(node.folder), "ENTER": enter}


def obey(node: Node, request: str) -> None:
    if request == "set-ntp true":
        set_clock(node, 0)
        return
    assert request in ("start serai", "stop serai", "restart serai"), request
    if request != "start serai":
        node.kill()
    if request != "stop serai":
        node.start(wait=False)


def prepare(
    cluster: Cluster,
    asked: Node,
    finding: Mapping[str, Any],
    files: Mapping[str, str] | None,
    programs: Mapping[str, str] | None,
) -> dict[str, str]:
    """Returns the variables of the operator's shell. They have no token."""
    place = pathlib.Path(tempfile.mkdtemp(dir=cluster.folder))
    for name, script in PROGRAMS.items():
        (place / name).write_text(f"#!/bin/sh\n{script}\n")
        (place / name).chmod(0o700)
    for name, path in (programs or {}).items():
        (place / name).symlink_to(path)
    (place / "asked").touch()
    for node in cluster.nodes:
        exports = [f"export {key}={shlex.quote(value)}\n" for key, value in login(node).items()]
        (place / node.host).write_text("".join(exports))
        for name, text in (files or {}).items():
            assert name in finding["Remedy"] or name in finding["Command"], finding
            (node.folder / name).write_text(text)
    return login(asked) | {"MACHINES": str(place), "PATH": f"{place}:{os.environ['PATH']}"}


def shell(finding: Mapping[str, Any], keyboard: str = "/dev/null") -> list[str]:
    return ["sh", "-c", f'exec $ENTER sh -c "$0" < {keyboard}', f'cd "$FOLDER" && {finding["Command"]}']


@contextlib.contextmanager
def terminal(typed: str) -> Iterator[str]:
    """The path of a terminal at which this line was typed."""
    keys, line = pty.openpty()
    try:
        os.write(keys, f"{typed}\n".encode())
        yield os.ttyname(line)
    finally:
        os.close(keys)
        os.close(line)


def follow(
    cluster: Cluster,
    asked: Node,
    finding: Mapping[str, Any],
    files: Mapping[str, str] | None = None,
    *,
    token: Token | None = None,
    programs: Mapping[str, str] | None = None,
    variables: Mapping[str, str] | None = None,
    typed: str = "",
) -> str:
    """The operator types the command on the machine of `asked`. It must succeed. Returns its output.

    `files` are those that the finding asks for. They lie in the operator's folder on each machine. The shell has no
    token but `token`: name the smallest that the remedy or the guide gives. `programs` are the paths of others than
    Serai, by their names, and `variables` their settings. `typed` answers the command's question.
    """
    own = prepare(cluster, asked, finding, files, programs) | asked.environment(token or Token())
    with terminal(typed) if typed else contextlib.nullcontext("/dev/null") as keyboard:
        done = run(*shell(finding, keyboard), env=own | dict(variables or {}))
    for line in pathlib.Path(own["MACHINES"], "asked").read_text().splitlines():
        name, request = line.split(" ", 1)
        obey(next(node for node in cluster.nodes if node.name == name), request)
    return done.stdout


def keep_running(mesh: Mesh, asked: Node, finding: Mapping[str, Any], files: Mapping[str, str]) -> Process:
    """Like `follow`, for a command that starts an Envoy. It ends with the mesh."""
    assert mesh.envoy
    return mesh.spawn("advice", shell(finding), prepare(mesh.cluster, asked, finding, files, {"envoy": mesh.envoy}))
