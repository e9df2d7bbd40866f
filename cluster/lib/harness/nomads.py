"""Lets Nomad run as root on `Machines`, with bridge networks and Envoy, and keeps it away from the real machine."""

import os
import pathlib
import shutil
import socket
from collections.abc import Mapping
from typing import Any

from .nodes import Node
from .processes import SERAI, run
from .proxies import find_envoy
from .waiting import Failed

PROGRAMS = pathlib.Path("/run/bin")
#: The folder of `prepare_files` by a short path, because a socket in an allocation may have only 107 bytes.
SHORT = pathlib.Path("/run/own")
PLUGINS = pathlib.Path("/usr/lib/cni")
PATH = f"{PROGRAMS}:/usr/sbin:/usr/bin:/sbin:/bin"


def hide(folder: str | pathlib.Path) -> None:
    """Lays an empty folder over this one."""
    os.makedirs(folder, exist_ok=True)
    run("mount", "-t", "tmpfs", "-o", "mode=755", "none", folder)


def bind(source: str | pathlib.Path, target: pathlib.Path) -> None:
    if pathlib.Path(source).is_dir():
        target.mkdir()
    elif not target.exists():
        target.touch()
    run("mount", "--bind", source, target)


def prepare_files(folder: pathlib.Path, programs: Mapping[str, str], hosts: Mapping[str, str]) -> None:
    """Puts `serai`, `consul`, `envoy` and `programs` into `PATH`. `hosts` has addresses by their names."""
    if b"isolated" not in pathlib.Path("/proc/1/cmdline").read_bytes() or os.geteuid() != 0:
        raise Failed("Nomad changes mounts and networks; use `make test-nomad` or `make platform`, which isolate it")
    if not (PLUGINS / "bridge").exists() or not shutil.which("iptables", path=PATH):
        raise Failed(f"iptables, or the CNI plugins in {PLUGINS}, are missing; install iptables and these plugins")
    # Without cgroups, Nomad can't move its tasks out of those of the caller.
    run("umount", "--recursive", "--lazy", "/sys/fs/cgroup", check=False)
    hide("/sys/fs")
    os.mkdir("/sys/fs/cgroup")
    hide("/var/lib/cni")
    # This file may be a link into /run.
    resolver = pathlib.Path("/etc/resolv.conf").resolve()
    hide("/run")
    os.umask(0o022)
    folder.chmod(0o755)
    bind(folder, SHORT)

    PROGRAMS.mkdir()
    # By a mount, because other users may be unable to enter the folder of the checkout.
    for name, program in {"serai": SERAI, "envoy": find_envoy(), **programs}.items():
        bind(program, PROGRAMS / name)
    (PROGRAMS / "consul").symlink_to("serai")
    bind(PLUGINS, pathlib.Path("/run/plugins"))
    hide(PLUGINS)
    for name in ("bridge", "firewall", "host-local", "loopback", "portmap"):
        (PLUGINS / name).symlink_to(f"/run/plugins/{name}")
    (PLUGINS / "consul-cni").symlink_to(PROGRAMS / "serai")

    lines = [f"127.0.0.1 localhost {socket.gethostname()}", *(f"{address} {name}" for name, address in hosts.items())]
    (folder / "hosts").write_text("\n".join(lines) + "\n")
    bind(folder / "hosts", pathlib.Path("/etc/hosts"))
    if resolver.is_relative_to("/run"):
        resolver.parent.mkdir(parents=True, exist_ok=True)
        resolver.touch()


def with_only(variables: Mapping[str, object]) -> list[str]:
    """The words before a command. It gets no other variables: Nomad would give a token there to its templates."""
    return ["env", "-i", f"PATH={PATH}", *(f"{name}={value}" for name, value in variables.items())]


def machine_config(node: Node, data: pathlib.Path) -> dict[str, Any]:
    """What Nomad needs on this node's machine. It asks for no update and no cloud. It enables neither role."""
    return {
        "name": node.name,
        "data_dir": str(data),
        "advertise": dict.fromkeys(("http", "rpc", "serf"), node.host),
        "disable_update_check": True,
        # A busy machine must not make a server give up a client.
        "server": {"heartbeat_grace": "5m"},
        "client": {
            "network_interface": "eth0",
            "cpu_total_compute": 40000,
            "memory_total_mb": 16000,
            "gc_disk_usage_threshold": 100,
            "gc_inode_usage_threshold": 100,
            "options": {
                "fingerprint.denylist": "env_aws,env_gce,env_azure,env_digitalocean,vault",
                "driver.allowlist": "raw_exec",
            },
        },
    }


def task_logs() -> str:
    """The last errors of all tasks. Nomad's data must be in `SHORT/MACHINE/nomad`."""
    logs = [log for log in sorted(SHORT.glob("*/nomad/alloc/*/alloc/logs/*.stderr.0")) if log.stat().st_size]
    return "\n".join("\n".join([f"--- {log}", *log.read_text(errors="replace").splitlines()[-4:]]) for log in logs)
