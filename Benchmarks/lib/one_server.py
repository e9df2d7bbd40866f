"""One server on this machine, for measurements. valgrind can count its instructions.

The kernel's work is not counted, so the counts are nearly the same on every machine. BASEPORT moves the ports (19500).
"""

import contextlib
import fcntl
import http.client
import json
import os
import pathlib
import re
import socket
import struct
import subprocess
import sys
import threading
import time
import types
from collections.abc import Callable, Iterator
from typing import Any, Self

ROOT = pathlib.Path(__file__).resolve().parent.parent.parent
SERAI = os.environ.get("SERAI", str(ROOT / ".build/release/serai"))
PORT = int(os.environ.get("BASEPORT", "19500"))


def number(pattern: str, file: pathlib.Path) -> int:
    """The first number that follows `pattern` in a file."""
    found = re.search(pattern + r"\s*:?\s+(\d+)", file.read_text())
    if not found:
        raise OSError(f"{file}: no {pattern}")
    return int(found[1])


def question(kind: str, name: str) -> bytes:
    """A DNS question that allows answers of up to 4,096 bytes."""
    labels = b"".join(bytes([len(label)]) + label.encode() for label in name.split("."))
    end = struct.pack(">BHHBHHIH", 0, {"A": 1, "PTR": 12, "SRV": 33}[kind], 1, 0, 41, 4096, 0, 0)
    return struct.pack(">6H", 7, 0x0100, 1, 0, 0, 1) + labels + end


class Counter:
    """Counts the instructions of a process that `program` has started. Set `pid` first."""

    def __init__(self, folder: pathlib.Path) -> None:
        self.folder, self.pid, self.dumps = folder, 0, 0

    def program(self) -> list[str]:
        """The command that stands for `serai`."""
        shim, copy = self.folder / "counted.so", self.folder / "serai"
        subprocess.run(["cc", "-shared", "-fPIC", "-o", shim, ROOT / "Benchmarks/counted.c", "-ldl"], check=True)
        # valgrind stops at debug information that is newer than itself.
        subprocess.run(["objcopy", "--strip-debug", SERAI, copy], check=True)
        place = ["env", "-C", str(self.folder), f"LD_PRELOAD={shim}", "SWIFT_DETERMINISTIC_HASHING=1"]
        output = f"--callgrind-out-file={self.folder}/callgrind"
        return [*place, "valgrind", "--tool=callgrind", "--instr-atstart=no", output, str(copy)]

    def control(self, command: str) -> None:
        words = ["callgrind_control", command, str(self.pid)]
        subprocess.run(words, check=True, capture_output=True, timeout=120)

    @contextlib.contextmanager
    def holding(self, part: str) -> Iterator[None]:
        """Keeps `journal` or `timers` asleep during the block. Benchmarks/counted.c obeys."""
        with open(self.folder / f"hold-{part}", "wb") as file:
            fcntl.flock(file, fcntl.LOCK_EX)
            yield

    def instructions(self, act: Callable[[], object]) -> int:
        """Counts what the process does during `act`."""
        return self.windows(act, 1)[0]

    def windows(self, act: Callable[[], object], times: int) -> list[int]:
        """Counts what the process does each time."""
        found = []
        self.control("--instr=on")
        for _ in range(times):
            act()
            found.append(self.dump())
        self.control("--instr=off")
        return found

    def dump(self) -> int:
        """The instructions since the last call, or since counting began."""
        # This is what callgrind_control --dump sends, without its search for processes.
        words = ["vgdb", f"--pid={self.pid}", "--max-invoke-ms=10", "dump"]
        subprocess.run(words, check=True, capture_output=True, timeout=120)
        self.dumps += 1
        file = self.folder / f"callgrind.{self.dumps}"
        count = number("totals", file)
        file.unlink()
        return count


class Server(Counter):
    """One server until the end of a `with` block. It has its own connection for each thread."""

    def __init__(self, folder: str, has_access: bool, is_counted: bool = False, has_xds: bool = True) -> None:
        super().__init__(pathlib.Path(folder))
        self.has_access, self.is_counted, self.has_xds = has_access, is_counted, has_xds
        self.token, self.threads = "", threading.local()

    def __enter__(self) -> Self:
        ports = {"http": PORT, "dns": PORT + 100, "grpc": PORT + 2 if self.has_xds else -1, "server": PORT - 200}
        access = {"enabled": self.has_access, "default_policy": "deny"}
        settings: dict[str, Any] = {"ports": ports, "log_level": "INFO", "acl": access}
        if self.is_counted:  # valgrind makes the server fifty times slower
            settings["performance"] = {"raft_multiplier": 10, "event_loops": 1}
        file = self.folder / "config.json"
        file.write_text(json.dumps(settings))
        command = [*(self.program() if self.is_counted else [SERAI]), "agent", "-dev", "-config-file", str(file)]
        with open(self.folder / "log", "wb") as log:
            self.process = subprocess.Popen(command, stdout=log, stderr=log, cwd=self.folder)
        self.pid = self.process.pid
        self.wait()
        if self.has_access:
            self.token = json.loads(self.ask("PUT", "/v1/acl/bootstrap"))["SecretID"]
        return self

    def __exit__(
        self, error: type[BaseException] | None, _: BaseException | None, __: types.TracebackType | None
    ) -> None:
        if error:
            sys.stderr.write((self.folder / "log").read_text()[-2000:])
        self.process.terminate()
        self.process.wait(120)

    def wait(self) -> None:
        for _ in range(600):
            try:
                if self.ask("GET", "/v1/status/leader").strip() != b'""':
                    return
            except (OSError, http.client.HTTPException):
                self.threads.connection = None
            if self.process.poll() is not None:
                break
            time.sleep(0.2)
        sys.stderr.write((self.folder / "log").read_text()[-2000:])
        sys.exit(2)

    @contextlib.contextmanager
    def journal_in_one_batch(self) -> Iterator[None]:
        """The journal writes the first change of the block at once, and all others at its end."""
        with self.holding("journal"):
            yield
        # The answer waits for all changes before it.
        self.ask("GET", "/v1/operator/journal?limit=1")

    def resolve(self, kind: str, name: str) -> bytes:
        """The answer of DNS, which must have a record."""
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as line:
            line.settimeout(120)
            line.sendto(question(kind, name), ("127.0.0.1", PORT + 100))
            answer = line.recv(65536)
        if answer[3] & 15 or answer[6:8] == bytes(2):
            raise OSError(f"{kind} {name}: DNS answered {answer[:12].hex()}")
        return answer

    def ask(self, method: str, path: str, body: object = None, token: str | None = None) -> bytes:
        connection = getattr(self.threads, "connection", None)
        if connection is None:
            connection = self.threads.connection = http.client.HTTPConnection("127.0.0.1", PORT, timeout=120)
        token = self.token if token is None else token
        for _ in range(100):
            headers = {"X-Consul-Token": token} if token else {}
            connection.request(method, path, json.dumps(body) if body else None, headers)
            answer = connection.getresponse()
            text = answer.read()
            # A slow machine can also keep the journal from catching up in time.
            if text != b"No cluster leader" and answer.status != 429:
                break
            time.sleep(0.5)
        if answer.status != 200:
            raise OSError(f"{method} {path}: {answer.status} {text.decode()[:200]}")
        return bytes(text)
