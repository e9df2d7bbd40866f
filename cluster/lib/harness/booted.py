"""Machines whose Consul is a service of a real systemd. Each is a container with the test's network and this /usr."""

import json
import pathlib
import re
import shlex
import shutil
import signal
import subprocess
import uuid
from typing import Any

from .consuls import ConsulCluster
from .nodes import Node, Token
from .processes import ROOT, SERAI, Process, run
from .waiting import eventually

USERS = {"root": 0, "consul": 990, "serai": 991}
#: A stop leaves the cluster, which would end the sessions.
UNIT = """[Service]
Type=notify
User=consul
EnvironmentFile=/etc/consul.d/consul.env
ExecStart=/usr/bin/consul agent -config-dir=/etc/consul.d/ \\
    -bind=${ADDRESS}
KillMode=process
KillSignal=SIGINT
Restart=on-failure
LimitNOFILE=8192
TimeoutStartSec=infinity
"""


def new_cgroups() -> list[pathlib.Path]:
    """Creates one in each hierarchy in which systemd tracks processes. Two machines would mix up their services."""
    own = dict(line.split(":", 2)[1:] for line in pathlib.Path("/proc/self/cgroup").read_text().splitlines())
    name, found = f"serai-test-{uuid.uuid4().hex}", []
    for line in pathlib.Path("/proc/self/mounts").read_text().splitlines():
        _, place, kind, options, *_ = line.split()
        if kind == "cgroup2" or "name=systemd" in options:
            found.append(pathlib.Path(place + own["" if kind == "cgroup2" else "name=systemd"], name))
            found[-1].mkdir()
    return found


class BootedMachine(Node):
    """`start` boots it, and `kill` cuts its power. Its API keeps its address when `bind_addr` changes."""

    def __init__(self, folder: pathlib.Path, config: dict[str, Any], operator: Token, consul: str) -> None:
        super().__init__(folder, config, operator)
        self.root, self.consul, self.first = folder / "root", consul, ""
        for name in ("usr", "var/log", "opt/consul", "var/lib/serai", "etc/systemd/system/multi-user.target.wants"):
            (self.root / name).mkdir(parents=True)
        for name in ("bin", "sbin", "lib", "lib64"):
            (self.root / name).symlink_to(f"usr/{name}")
        shutil.chown(self.root / "opt/consul", USERS["consul"], USERS["consul"])
        self.write("/etc/passwd", "".join(f"{name}:x:{uid}:{uid}::/:/bin/sh\n" for name, uid in USERS.items()))
        self.write("/etc/group", "".join(f"{name}:x:{uid}:\n" for name, uid in USERS.items()))
        self.write("/etc/os-release", "ID=debian\n")
        self.write("/etc/machine-id", f"{uuid.uuid4().hex}\n")
        self.write("/etc/systemd/system/service.d/log.conf", "[Service]\nStandardOutput=append:/var/log/services\n")
        self.write("/etc/systemd/system/consul.service", UNIT)
        units = self.root / "etc/systemd/system"
        (units / "multi-user.target.wants/consul.service").symlink_to("../consul.service")
        for name in ("systemd-logind", "dbus", "console-getty", "ldconfig", "systemd-journal-catalog-update"):
            (units / f"{name}.service").symlink_to("/dev/null")
        (units / "dbus.socket").symlink_to("/dev/null")
        shutil.copy(ROOT / "packaging/files/serai.service", units)
        for file in (ROOT / "packaging/files").glob("*.hcl"):
            self.write(f"/etc/serai.d/{file.name}", file.read_text())
        (folder / "bin").mkdir()
        for name in ("serai", "consul"):
            (folder / "bin" / name).touch()
        self.cgroups: list[pathlib.Path] = []
        self.log = self.root / "var/log/services"

    @property
    def client_host(self) -> str:
        return str(self.config["client_addr"])

    def write(self, path: str, text: str) -> None:
        file = self.root / path.lstrip("/")
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)

    def start(self, *, wait: bool = True) -> None:
        if not self.is_running:
            if (self.root / "opt/consul").exists():
                config = {key: value for key, value in self.config.items() if key != "bind_addr"}
                self.write("/etc/consul.d/consul.json", json.dumps(config | {"data_dir": "/opt/consul"}))
                self.write("/etc/consul.d/consul.env", f"ADDRESS={self.host}\n")
            self.boot()
        if wait:
            self.wait_for_leader()

    def boot(self) -> None:
        words = ["systemd-nspawn", "--quiet", "--boot", "--register=no", "--keep-unit", f"--directory={self.root}"]
        words += [f"--machine=m{uuid.uuid4().hex}", f"--hostname={self}", "--resolv-conf=off", "--link-journal=no"]
        words += ["--bind-ro=/usr", f"--overlay-ro=/usr/bin:{self.folder}/bin:/usr/bin"]
        words += [f"--bind-ro={SERAI}:/usr/bin/serai", f"--bind-ro={self.consul}:/usr/bin/consul"]
        # Only the program of the packages contains Swift's libraries.
        libraries = re.findall(r"=> (\S+)/libswiftCore", run("ldd", SERAI, check=False).stdout)
        words += [f"--bind-ro={path}" for path in libraries]
        self.cgroups = new_cgroups()
        enter = "".join(f"echo 0 >{shlex.quote(str(group))}/cgroup.procs; " for group in self.cgroups) + 'exec "$@"'
        self.process = Process(["sh", "-ec", enter, "-", *words, "--", "systemd.unit=multi-user.target"], self.log)
        children = pathlib.Path(f"/proc/{self.pid}/task/{self.pid}/children")

        def is_up() -> bool:
            self.first = children.read_text().strip()
            status = run("cat", f"/proc/{self.first}/comm", check=False).stdout
            return status == "systemd\n" and self.shell("systemctl is-active basic.target", check=False).returncode == 0

        eventually(is_up, what=f"{self} boots", seconds=60)

    def kill(self) -> None:
        if self.process and self.is_running:
            run("pkill", "-KILL", "-P", self.pid)
            self.process.child.wait(30)
        while self.cgroups:
            run("find", self.cgroups.pop(), "-type", "d", "-delete", check=False)

    def send(self, number: signal.Signals) -> None:
        """Signals the agent, which systemd starts again if it ends."""
        self.shell(f"pkill -{number.value} -f '^/usr/bin/[a-z]+ agent'")

    def shell(self, script: str, token: Token | None = None, *, check: bool = True) -> subprocess.CompletedProcess[str]:
        """Runs as root in the directory /etc."""
        enter = [
            "nsenter",
            "-t",
            self.first,
            "-m",
            "-u",
            "-i",
            "-p",
            "-C",
            "env",
            "-C",
            "/etc",
            "PATH=/usr/bin:/usr/sbin",
        ]
        return run(*enter, "sh", "-ec", script, env=self.environment(token), check=check, timeout=120)


class BootedConsul(ConsulCluster):
    """Its client agents are booted machines. Without any, its servers are."""

    def __init__(self, *arguments: Any, **options: Any) -> None:
        super().__init__(*arguments, **options)
        group = self.agents or self.servers
        self.machines = [BootedMachine(node.folder, node.config, node.operator, self.program) for node in group]
        group[:] = self.machines
        for machine in self.machines:
            machine.write("/etc/agent.token", (self.serai.folder / "keys/agent.token").read_text())
