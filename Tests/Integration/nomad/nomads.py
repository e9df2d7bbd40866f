"""Nomad on the machines of a cluster's client agents. The first one also runs Nomad's server, as `nomad.example`."""

import contextlib
import json
import os
import pathlib
import shutil
import signal
import socket
import subprocess
import sys
from collections.abc import Mapping
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3] / "cluster/lib"))

from harness import SERAI, Cluster, Failed, Node, Process, eventually, find_envoy, request, run
from harness.machines import AGENT, NETWORK, as_user

NOMAD_SERVER = f"{NETWORK}.11"
PROGRAMS = pathlib.Path("/run/bin")
#: The test's folder by a short path, because a socket in an allocation may have only 107 bytes.
SHORT = pathlib.Path("/run/test")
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


def prepare_files(folder: pathlib.Path) -> None:
    """Gives the test the files that the page asks for, and keeps Nomad away from those of the real machine."""
    if b"isolated" not in pathlib.Path("/proc/1/cmdline").read_bytes() or os.geteuid() != 0:
        raise Failed("this test changes mounts and networks; run it with `make test-nomad`, which isolates it")
    if not (PLUGINS / "bridge").exists() or not shutil.which("iptables", path=PATH):
        raise Failed(f"iptables, or the CNI plugins in {PLUGINS}, are missing; install iptables and these plugins")
    # Without cgroups, Nomad can't move its tasks out of those of the test.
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
    for name, program in {"serai": SERAI, "envoy": find_envoy(), "nomad": os.environ["NOMAD"]}.items():
        bind(program, PROGRAMS / name)
    (PROGRAMS / "consul").symlink_to("serai")
    bind(PLUGINS, pathlib.Path("/run/plugins"))
    hide(PLUGINS)
    for name in ("bridge", "firewall", "host-local", "loopback", "portmap"):
        (PLUGINS / name).symlink_to(f"/run/plugins/{name}")
    (PLUGINS / "consul-cni").symlink_to(PROGRAMS / "serai")

    hosts = f"127.0.0.1 localhost {socket.gethostname()}\n{NOMAD_SERVER} nomad.example\n{NETWORK}.12 second.example\n"
    (folder / "hosts").write_text(hosts)
    bind(folder / "hosts", pathlib.Path("/etc/hosts"))
    if resolver.is_relative_to("/run"):
        resolver.parent.mkdir(parents=True, exist_ok=True)
        resolver.touch()


def end_tasks() -> None:
    """Nomad's tasks outlive it. They are the processes of this test that are in another network."""
    own = os.readlink("/proc/self/ns/net")
    for process in pathlib.Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            if os.readlink(process / "ns/net") != own:
                os.kill(int(process.name), signal.SIGKILL)


def with_only(variables: Mapping[str, object]) -> list[str]:
    """The words before a command. It gets no other variables: Nomad would give a token there to its templates."""
    return ["env", "-i", f"PATH={PATH}", *(f"{name}={value}" for name, value in variables.items())]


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
        config: dict[str, Any] = {
            "name": self.agent.name,
            "data_dir": str(self.folder / "nomad"),
            "advertise": dict.fromkeys(("http", "rpc", "serf"), self.agent.host),
            "disable_update_check": True,
            "client": {
                "enabled": True,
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
        if self.agent.host == NOMAD_SERVER:
            # A busy machine must not make the server give up a client.
            config["server"] = {"enabled": True, "bootstrap_expect": 1, "heartbeat_grace": "5m"}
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


def task_logs() -> str:
    """The last errors of all tasks."""
    logs = [log for log in sorted(SHORT.glob("m*/nomad/alloc/*/alloc/logs/*.stderr.0")) if log.stat().st_size]
    return "\n".join("\n".join([f"--- {log}", *log.read_text(errors="replace").splitlines()[-4:]]) for log in logs)
