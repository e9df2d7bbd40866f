"""The programs that work while their machines move, and that tell afterwards what they have seen."""

import contextlib
import itertools
import json
import pathlib
import shutil
import threading
import time
from collections.abc import Callable, Sequence
from typing import Self

from .clusters import Cluster
from .nodes import Node, Token
from .processes import free_port, run
from .waiting import eventually
from .web import request

POSTGRESQL = max(pathlib.Path("/usr/lib/postgresql").glob("*/bin"), default="")
SERVFAIL = 2


class Probe(threading.Thread):
    """Calls `ask` again and again. It returns True for a success, False for no answer, and a text for a wrong one."""

    def __init__(self, ask: Callable[[], bool | str], pause: float = 0.05) -> None:
        super().__init__(daemon=True)
        self.ask, self.pause, self.over = ask, pause, threading.Event()
        self.successes: list[float] = []
        self.wrong: list[str] = []
        self.start()

    def run(self) -> None:
        while not self.over.wait(self.pause):
            try:
                outcome = self.ask()
            except Exception as error:
                outcome = repr(error)
            if outcome is True:
                self.successes.append(time.monotonic())
            elif outcome:
                self.wrong.append(f"{time.strftime('%T')} {outcome}")

    def stop(self) -> None:
        self.over.set()
        self.join()

    def longest_gap(self, start: float, end: float) -> float:
        """The longest time without a success, in seconds."""
        moments = [start, *(moment for moment in self.successes if start < moment < end), end]
        return max(later - sooner for sooner, later in itertools.pairwise(moments))


def following(node: Node, path: str, token: Token) -> Probe:
    """A blocking query, whose index must never go back."""
    last = 0

    def ask() -> bool | str:
        nonlocal last
        answer = node.ask(f"{path}?index={last}&wait=1s", token=token)
        if not answer.ok:
            return False
        before, last = last, answer.index
        return last >= before or f"{node}: the index of {path} went from {before} to {last}"

    return Probe(ask)


def resolving(node: Node, names: Sequence[str], is_consul_starting: Callable[[], bool] = lambda: False) -> Probe:
    """Each name must have an address whenever the node answers.

    Consul's agent opens its DNS port before it knows a server. Its SERVFAIL in that moment counts as no answer.
    """
    turns = itertools.cycle(names)

    def ask() -> bool | str:
        name = next(turns)
        found = node.resolve(name, timeout=0.3)
        if found.code == SERVFAIL and is_consul_starting():
            return False
        return found.code >= 0 and (found.count > 0 or f"{node} does not know {name}: {found}")

    return Probe(ask, pause=0.03)


class Patroni:
    """One PostgreSQL, with Patroni's default times. `folder` must be one that the user postgres can reach."""

    RULES = """
        key_prefix "service/" { policy = "write" }
        session_prefix ""     { policy = "write" }
        service "orders"      { policy = "write" }
    """

    def __init__(self, cluster: Cluster, node: Node, token: Token, folder: pathlib.Path) -> None:
        self.name, self.rest, self.port = f"pg-{node}", f"127.0.0.1:{free_port()}", free_port()
        self.folder, address = folder / self.name, f"127.0.0.1:{self.port}"
        consul = {"url": node.url, "token": token.secret, "register_service": True}
        settings = {
            "scope": "orders",
            "name": self.name,
            "restapi": {"listen": self.rest, "connect_address": self.rest},
            "consul": consul,
            "bootstrap": {"dcs": {"loop_wait": 2}},
            "postgresql": {
                "listen": address,
                "connect_address": address,
                "data_dir": f"{self.folder}/data",
                "bin_dir": str(POSTGRESQL),
                "pg_hba": [
                    "local all all trust",
                    "host all all 127.0.0.0/8 trust",
                    "host replication all 127.0.0.0/8 trust",
                ],
                "authentication": {"superuser": {"username": "postgres"}, "replication": {"username": "replicator"}},
                "parameters": {"unix_socket_directories": str(self.folder), "shared_buffers": "16MB"},
            },
        }
        self.folder.mkdir()
        (self.folder / "patroni.yml").write_text(json.dumps(settings))
        shutil.chown(self.folder, "postgres")
        words = ["env", "-C", self.folder, "runuser", "-u", "postgres", "--", "/usr/bin/patroni", "patroni.yml"]
        self.process = cluster.spawn(self.name, words)

    def has_role(self, role: str) -> bool:
        return request(f"http://{self.rest}/{role}", timeout=5).ok

    def wait_for(self, role: str) -> Self:
        eventually(lambda: self.has_role(role), what=f"{self.name} is the {role}", seconds=90)
        return self

    def stop(self) -> None:
        """PostgreSQL has a session of its own, so it ends only if Patroni gets the time to stop it."""
        self.process.stop()
        with contextlib.suppress(FileNotFoundError):
            run("kill", "-QUIT", (self.folder / "data/postmaster.pid").read_text().split()[0], check=False)


def contending(cluster: Cluster, program: str, node: Node, token: Token, folder: pathlib.Path) -> None:
    """Runs `consul lock` in a loop. Each holder adds its name to the file `turns`, or `twice` if it has company."""
    script = folder / "hold"
    script.write_text(f'exec 9>{folder}/holder\nflock -n 9 && echo "$1" || echo twice\nexec sleep 0.3\n')
    lock = f"{program} lock -shell=false turn sh {script} {node} >>{folder}/turns"
    cluster.spawn(f"lock-at-{node}", ["sh", "-c", f"while :; do {lock}; sleep 0.5; done"], node.environment(token))
