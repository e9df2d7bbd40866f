"""Runs programs, to their end or in the background."""

import contextlib
import itertools
import os
import pathlib
import signal
import socket
import subprocess
from collections.abc import Iterable, Mapping

from . import harm
from .waiting import Failed, eventually

ROOT = pathlib.Path(__file__).resolve().parents[3]
SERAI = str(pathlib.Path(os.environ.get("SERAI", ROOT / ".build/release/serai")).absolute())
#: The port of HTTP. All other ports follow from it.
BASE_PORT = int(os.environ.get("BASEPORT", "8500"))
#: Below the ports that the kernel gives to outgoing connections, and those that agents give to sidecars.
PORTS = itertools.cycle(range(BASE_PORT + 1500, BASE_PORT + 3500))


def free_port() -> int:
    """A port that is free on all addresses, and that this process has not handed out recently."""
    for port in itertools.islice(PORTS, 2000):
        with socket.socket() as probe, contextlib.suppress(OSError):
            probe.bind(("", port))
            return port
    raise Failed(f"no port from {BASE_PORT + 1500} on is free; set BASEPORT to another one than {BASE_PORT}")


def environment(more: Mapping[str, str] | None) -> dict[str, str]:
    """Leaves out the user's own address and token. With such a token, a missing right would go unseen."""
    own = {name: value for name, value in os.environ.items() if not name.startswith(("CONSUL_", "SERAI_HTTP_"))}
    return {**own, **(more or {})}


def run(
    *words: object, env: Mapping[str, str] | None = None, stdin: str = "", check: bool = True, timeout: float = 120
) -> subprocess.CompletedProcess[str]:
    """Runs a program to its end. With `check`, its exit status must be 0."""
    command = [str(word) for word in words]
    done = subprocess.run(
        command, env=environment(env), input=stdin, capture_output=True, text=True, timeout=timeout, check=False
    )
    harm.statuses.add(done.returncode)
    if check and done.returncode:
        raise Failed(f"{' '.join(command)}: exit status {done.returncode}: {done.stderr or done.stdout}")
    return done


def find_program(name: str) -> str:
    """The path of a program of `scripts/fetch-conda`. A test names it in its `# needs:` line, too."""
    return run(ROOT / "scripts/fetch-conda", name, timeout=900).stdout.strip()


def find_previous() -> str:
    """The path of the released version, or of the program in PREVIOUS. A test has `previous` in its `# needs:` line."""
    return os.path.abspath(os.environ.get("PREVIOUS") or run(ROOT / "chaos/previous").stdout.strip())


class Process:
    """A program in the background. Its output is appended to `log`.

    Linux shares the CPU among sessions. With one for each node, a test with a browser would starve. Benchmarks ask for
    a `session`, because `cluster/local` gives one to each node of Serai.
    """

    def __init__(
        self, words: Iterable[object], log: pathlib.Path, env: Mapping[str, str] | None = None, *, session: bool = False
    ) -> None:
        self.words, self.log, self.env, self.session = [str(word) for word in words], log, env, session
        self.start()

    def start(self) -> None:
        """Starts the program again after `stop`."""
        with self.log.open("ab") as output:
            self.child = subprocess.Popen(
                self.words,
                env=environment(self.env),
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                start_new_session=self.session,
                process_group=None if self.session else 0,
            )
        harm.children.append(self.child)

    @property
    def is_running(self) -> bool:
        return self.child.poll() is None

    @property
    def output(self) -> str:
        return self.log.read_text(errors="replace")

    def send(self, number: signal.Signals) -> None:
        """Sends a signal to the program and its children. After SIGSTOP, no thread of the program runs any more."""
        if not self.is_running:
            return
        os.killpg(self.child.pid, number)
        if number == signal.SIGSTOP:
            states = os.WSTOPPED | os.WEXITED | os.WNOHANG | os.WNOWAIT
            eventually(lambda: os.waitid(os.P_PID, self.child.pid, states), what="the program has stopped", pause=0.001)

    def stop(self, number: signal.Signals = signal.SIGTERM) -> None:
        """Returns when the program has ended. It is killed after 20 s."""
        self.send(number)
        try:
            self.child.wait(20)
        except subprocess.TimeoutExpired:
            self.kill()

    def kill(self) -> None:
        self.send(signal.SIGKILL)
        self.child.wait()

    def tail(self, lines: int = 25) -> str:
        return "\n".join([f"--- {self.log}", *self.output.splitlines()[-lines:]])
