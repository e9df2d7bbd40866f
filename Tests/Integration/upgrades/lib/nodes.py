"""Nodes that stand on fixtures: `cluster/local` with the ports that the fixtures were made on, and its HTTP API.

The servers of a log are found at the addresses that the log names, so these never change: 127.0.0.1 and on, with the
ports 21300 for RPC, 21500 for HTTP, 21502 for xDS and 21600 for DNS.
"""
import http.client
import json
import os
import pathlib
import re
import subprocess
import tarfile
import time
import urllib.error
import urllib.request
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Self

ROOT = pathlib.Path(__file__).resolve().parents[4]
RELEASED = ROOT / "Tests/Integration/upgrades/released"
PORT = 21500


class Failed(Exception):
    pass


@dataclass(frozen=True)
class Answer:
    #: 0 when there was none at all.
    status: int
    body: bytes
    #: X-Consul-Index; 0 for an answer that has none.
    index: int

    def json(self) -> Any:
        return json.loads(self.body)

    @property
    def text(self) -> str:
        return f"{self.status} {self.body.decode(errors='replace')[:300]}"


def run(*words: object, **environment: str) -> str:
    done = subprocess.run(
        [str(word) for word in words], capture_output=True, text=True, timeout=150, env=os.environ | environment,
        check=False)
    if done.returncode:
        raise Failed(f"{' '.join(map(str, words))}: {done.stderr or done.stdout}")
    return done.stdout


def eventually(seconds: float, condition: Callable[[], object], what: Callable[[], object]) -> None:
    """`what` says how things stand when the condition never holds."""
    end = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > end:
            raise Failed(f"not within {seconds} s: {what()}")
        time.sleep(0.05)


class Node:
    def __init__(self, name: str, token: str = "") -> None:
        kind, number = name.split("-")
        self.name, self.token = name, token
        self.host = f"127.0.0.{int(number) + (10 if kind == 'agent' else 0)}"
        self.address = f"{self.host}:{PORT}"

    def with_token(self, token: str) -> "Node":
        return Node(self.name, token)

    def ask(self, method: str, path: str, body: bytes | str | object = None) -> Answer:
        data = body if isinstance(body, bytes) else body.encode() if isinstance(body, str) else None
        if data is None and body is not None:
            data = json.dumps(body).encode()
        headers = {"X-Consul-Token": self.token} if self.token else {}
        request = urllib.request.Request(f"http://{self.address}{path}", data, headers, method=method)
        try:
            with urllib.request.urlopen(request, timeout=20) as answer:
                return Answer(answer.status, answer.read(), int(answer.headers.get("X-Consul-Index", "0")))
        except urllib.error.HTTPError as error:
            return Answer(error.code, error.read(), int(error.headers.get("X-Consul-Index", "0")))
        except (OSError, http.client.HTTPException) as error:
            return Answer(0, str(error).encode(), 0)

    def get(self, path: str) -> Any:
        answer = self.ask("GET", path)
        if answer.status != 200:
            raise Failed(f"{self.name}: GET {path}: {answer.text}")
        return answer.json()

    def put(self, path: str, body: bytes | str | object = None, method: str = "PUT") -> Any:
        """A write that has to succeed; returns the answer's JSON."""
        answer = self.ask(method, path, body)
        if answer.status != 200 or answer.body == b"false":
            raise Failed(f"{self.name}: {method} {path}: {answer.text}")
        return answer.json() if answer.body.strip() else None


    def resolve(self, name: str) -> Answer:
        """The addresses that DNS gives."""
        found = run("dig", f"@{self.host}", "-p", PORT + 100, "+short", "+time=5", "+tries=2", name)
        return Answer(200, json.dumps(sorted(found.split())).encode(), 0)


class Cluster:
    """In `folder`, as `cluster/local` lays it out: keys/, server-1/data/, agent-1/data/ …"""

    def __init__(self, folder: pathlib.Path, program: str, servers: int = 3, agents: int = 0, extra: str = "") -> None:
        self.folder, self.program, self.extra = folder, program, extra
        self.servers = [Node(f"server-{number + 1}") for number in range(servers)]
        self.agents = [Node(f"agent-{number + 1}") for number in range(agents)]

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: object, *_: object) -> None:
        self.down()

    def local(self, *words: str) -> str:
        return run(ROOT / "cluster/local", *words, "--dir", self.folder, BASEPORT=str(PORT), SERAI=self.program,
                   SERAI_EXTRA=self.extra)

    def up(self, *flags: str) -> None:
        """With `--acl`, the nodes are asked with the management token."""
        self.local("up", "--keep", "--servers", str(len(self.servers)), "--agents", str(len(self.agents)), *flags)
        for node in self.servers + self.agents if "--acl" in flags else []:
            node.token = (self.folder / "keys/management.token").read_text().strip()

    def down(self) -> None:
        """The folder stays."""
        self.local("down")

    def serai(self, *words: object) -> str:
        server = self.servers[0]
        return run(self.program, *words, CONSUL_HTTP_ADDR=server.address, CONSUL_HTTP_TOKEN=server.token)

    def leader(self) -> Node:
        found = self.servers[0].get("/v1/status/leader").split(":")[0]
        return next(node for node in self.servers if node.host == found)


# MARK: archives

def pack(folder: pathlib.Path, names: list[str], archive: pathlib.Path) -> None:
    """With each file's mode, without owners."""
    def plain(entry: tarfile.TarInfo) -> tarfile.TarInfo:
        entry.uid = entry.gid = 0
        entry.uname = entry.gname = "root"
        return entry

    with tarfile.open(archive, "w:xz", preset=9) as target:
        for name in names:
            target.add(folder / name, name, filter=plain)


def unpack(archive: pathlib.Path, folder: pathlib.Path) -> None:
    folder.mkdir(parents=True, mode=0o700)
    with tarfile.open(archive) as source:
        for entry in source.getmembers():
            if not re.fullmatch(r"[\w./-]+", entry.name) or ".." in entry.name or not (entry.isfile() or entry.isdir()):
                raise Failed(f"{archive}: {entry.name} is no file of a fixture")
        source.extractall(folder, filter="data")
