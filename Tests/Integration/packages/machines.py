"""Machines to install packages on: Debian 12 with systemd in containers, on a network that has no outside."""

import contextlib
import os
import pathlib
import re
import shutil
import signal
import subprocess
import time
from collections.abc import Callable, Iterator

ROOT = pathlib.Path(__file__).resolve().parents[3]
WORK = ROOT / ".build/packages"
PACKAGES = ["adduser", "ca-certificates", "dbus", "git", "man-db", "needrestart", "python3-venv", "systemd-sysv", "rpm"]
PLAIN = ["env", "-i", "PATH=/usr/sbin:/usr/bin:/sbin:/bin", "HOME=/tmp", "LC_ALL=C.UTF-8"]
PLAIN += ["DEBIAN_FRONTEND=noninteractive"]


class Wrong(Exception):
    """What is not as its users may expect."""


def check(holds: object, what: str) -> None:
    if not holds:
        raise Wrong(what)


def run(*command: str | os.PathLike[str], fails: bool = False, seconds: float = 300, text: str = "") -> str:
    """Standard output and standard error together. Raises when it ends otherwise than `fails` says."""
    words = [str(word) for word in command]
    pipe = subprocess.PIPE
    with subprocess.Popen(
        words, stdin=pipe, stdout=pipe, stderr=subprocess.STDOUT, text=True, start_new_session=True
    ) as process:
        try:
            output, _ = process.communicate(text, timeout=seconds)
        except BaseException as error:
            # With all that it started, which would keep the files below it busy.
            os.killpg(process.pid, signal.SIGKILL)
            if isinstance(error, subprocess.TimeoutExpired):
                raise Wrong(f"`{' '.join(words)}` is not done after {seconds} s: {error.output!r}") from error
            raise
    if bool(process.returncode) != fails:
        raise Wrong(f"`{' '.join(words)}` ended with {process.returncode}:\n{output}")
    return output


def eventually(what: str, holds: Callable[[], bool], seconds: float = 60) -> None:
    end = time.monotonic() + seconds
    while not holds():
        if time.monotonic() > end:
            raise Wrong(f"after {seconds} s still not so: {what}")
        time.sleep(0.2)


def mirror() -> str:
    """The one that this machine's apt uses."""
    lists = [pathlib.Path("/etc/apt/sources.list"), *sorted(pathlib.Path("/etc/apt/sources.list.d").glob("*"))]
    text = "\n".join(path.read_text() for path in lists if path.is_file())
    found = re.search(r"^(?:URIs:|deb(?: \[[^]]*\])?)\s+(\S+/debian)/?(?:\s|$)", text, re.MULTILINE)
    if not found:
        raise Wrong("/etc/apt names no mirror of Debian")
    return found[1]


def unmount(folder: pathlib.Path) -> None:
    """Ends the mounts in a folder. mmdebstrap leaves some if it is killed."""
    places = [line.split()[1] for line in pathlib.Path("/proc/self/mounts").read_text().splitlines()]
    for place in reversed(places):
        if pathlib.Path(place).is_relative_to(folder):
            run("umount", place)


def system() -> pathlib.Path:
    """A fresh Debian 12, unpacked once and never changed."""
    base = WORK / "debian-12"
    stamp = WORK / "debian-12.packages"
    if not stamp.exists() or stamp.read_text().split() != PACKAGES:
        unmount(base)
        shutil.rmtree(base, ignore_errors=True)
        stamp.unlink(missing_ok=True)
        WORK.mkdir(parents=True, exist_ok=True)
        options = ["--quiet", "--variant=minbase", f"--include={','.join(PACKAGES)}"]
        run("mmdebstrap", *options, "bookworm", base, mirror(), seconds=1200)
        stamp.write_text("\n".join(PACKAGES))
    return base


@contextlib.contextmanager
def copy(name: str) -> Iterator[pathlib.Path]:
    """The system's files to write on; what is written goes at the end."""
    folder = WORK / name
    shutil.rmtree(folder, ignore_errors=True)
    for part in ("upper", "work", "root"):
        (folder / part).mkdir(parents=True)
    options = f"lowerdir={system()},upperdir={folder / 'upper'},workdir={folder / 'work'}"
    run("mount", "-t", "overlay", "overlay", "-o", options, folder / "root")
    try:
        yield folder / "root"
    finally:
        run("umount", folder / "root")
        shutil.rmtree(folder)


@contextlib.contextmanager
def kernel(root: pathlib.Path) -> Iterator[None]:
    """What every container finds in its files: /dev and /proc, from which Swift programs learn their arguments."""
    with contextlib.ExitStack() as mounted:
        for name in ("dev", "proc"):
            (root / name).mkdir(exist_ok=True)
            run("mount", "--bind", f"/{name}", root / name)
            mounted.callback(run, "umount", root / name)
        yield


@contextlib.contextmanager
def network() -> Iterator[str]:
    """A path of the kernel's that stands for a network with nothing but loopback addresses."""
    with subprocess.Popen(["unshare", "--net", "sleep", "infinity"]) as holder:
        try:
            path = f"/proc/{holder.pid}/ns/net"
            eventually("a network of its own", lambda: os.readlink(path) != os.readlink("/proc/self/ns/net"))
            run("nsenter", f"--net={path}", "ip", "link", "set", "lo", "up")
            yield path
        finally:
            holder.kill()


class Machine:
    def __init__(self, name: str, address: str, root: pathlib.Path, first: int) -> None:
        self.name, self.address, self.root = name, address, root
        self.enter = ["nsenter", f"--target={first}", "--mount", "--uts", "--ipc", "--net", "--pid", "--", *PLAIN]

    def run(self, *command: str, fails: bool = False, seconds: float = 300, text: str = "") -> str:
        return run(*self.enter, *command, fails=fails, seconds=seconds, text=text)

    def is_up(self) -> bool:
        question = [*self.enter, "systemctl", "is-system-running"]
        state = subprocess.run(question, capture_output=True, text=True, check=False).stdout.strip()
        if state == "degraded":
            raise Wrong(f"{self.name} has not started well:\n{self.run('systemctl', 'list-units', '--failed')}")
        return state == "running"

    def serai(self, *words: str, fails: bool = False) -> str:
        return self.run("env", f"CONSUL_HTTP_ADDR={self.address}:8500", "serai", *words, fails=fails)

    def shows(self, unit: str, name: str) -> str:
        """A property of a unit."""
        return self.run("systemctl", "show", "--value", f"--property={name}", unit).strip()

    def write(self, path: str, text: str) -> None:
        self.run("tee", path, text=text)


def first_process(manager: int) -> int | None:
    """Process 1 of the container that `manager` runs, by its number out here."""
    open_ones = [manager]
    while open_ones:
        parent = open_ones.pop()
        for task in pathlib.Path(f"/proc/{parent}/task").glob("*/children"):
            open_ones += [int(child) for child in task.read_text().split()]
        status = pathlib.Path(f"/proc/{parent}/status").read_text()
        numbers = re.search(r"^NSpid:\s+(.+)$", status, re.MULTILINE)
        if numbers and numbers[1].split()[1:] == ["1"] and "systemd" in status.split("\n", 1)[0]:
            return parent
    return None


@contextlib.contextmanager
def machine(name: str, address: str, net: str, packages: pathlib.Path) -> Iterator[Machine]:
    """Booted. `packages` is what it finds in /packages."""
    command = ["systemd-nspawn", "--quiet", "--boot", "--register=no", "--keep-unit", f"--machine={name}"]
    command += [f"--network-namespace-path={net}", f"--bind-ro={packages}:/packages", "--resolv-conf=off"]
    with copy(name) as root, (WORK / f"{name}.log").open("w") as log:
        (root / "etc/hostname").write_text(f"{name}\n")
        boot = [*command, f"--directory={root}"]
        with subprocess.Popen(boot, stdin=subprocess.DEVNULL, stdout=log, stderr=log) as manager:
            try:
                eventually(f"{name} boots", lambda: first_process(manager.pid) is not None)
                found = Machine(name, address, root, first_process(manager.pid) or 0)
                eventually(f"{name} is up", found.is_up, seconds=120)
                yield found
            finally:
                # To systemd-nspawn this means: shut the system down.
                manager.terminate()
                try:
                    manager.wait(60)
                except subprocess.TimeoutExpired:
                    manager.kill()


def add_agent_unit(host: Machine) -> str:
    """Takes the name that `serai migrate service` gives to an agent beside a server. Returns the unit's file."""
    path = "/etc/systemd/system/serai-agent.service"
    host.write(path, "[Service]\nExecStart=/bin/sleep infinity\n[Install]\nWantedBy=multi-user.target\n")
    host.run("systemctl", "enable", "--now", "serai-agent")
    return path
