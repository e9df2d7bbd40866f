"""Clients that work on all machines during a migration, and the judge of what they have seen."""

import contextlib
import dataclasses
import json
import os
import pathlib
import sys
import time
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Self

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3] / "chaos/lib"))
sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3] / "cluster/lib"))
import clients
from harness import Node, Token, eventually, run
from harness.booted import BootedConsul
from harness.consuls import DNS_RULES
from harness.waiting import SEED
from harness.witnesses import Probe, contending

CLIENT_RULES = f"""
    key_prefix ""     {{ policy = "write" }}
    session_prefix "" {{ policy = "write" }}
    agent_prefix ""   {{ policy = "read" }}
    {DNS_RULES}
"""
SHARES = dict.fromkeys(clients.WORKLOADS, 0) | dict.fromkeys(
    ["registers", "appends", "transactions", "counters", "locks", "watches"], 1
)
LONGEST_GAP = 2


@dataclasses.dataclass
class Period:
    start: float
    end: float


def start_crowd(folder: pathlib.Path, consul: BootedConsul, token: Token, pause: float = 0.05) -> Any:
    """It forks, so call it before most threads."""
    consul.servers[0].put("/v1/catalog/register", {"Node": clients.NODE, "Address": "127.0.0.1"})
    hosts = [node.client_host for node in consul.machines]
    crowd = clients.Crowd(folder, hosts, 12, SEED, SHARES, pause, is_ours=False, numbers=False, token=token.secret)
    crowd.start()
    return crowd


def judge(folder: pathlib.Path, faults: Mapping[str, Period], nodes: Sequence[Node]) -> list[str]:
    """Demands a linearizable history, and all acknowledged writes at these nodes. Returns the clients' records."""
    lines = [line for file in folder.glob("history-*.jsonl") for line in file.read_text().splitlines()]
    records: list[dict[str, object]] = [
        {"key": name, "kind": "fault", "call": int(period.start * 1e9), "returned": int(period.end * 1e9)}
        for name, period in faults.items()
    ]
    for node in nodes:
        seen = {"call": time.monotonic_ns(), "returned": time.monotonic_ns(), "view": node.name}
        records.append({"key": "append/", "kind": "survey", "names": node.get("/v1/kv/append/?keys"), **seen})
        for key in clients.Counters.keys:
            records.append({"key": key, "kind": "total", "result": node.ask(f"/v1/kv/{key}?raw").text, **seen})
    history = folder / "history.jsonl"
    history.write_text("\n".join([*lines, *(json.dumps({"client": 0, **record}) for record in records)]))
    done = run(os.environ["JUDGE"], history, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    assert all(promise in done.stdout for promise in ("single keys", "locks have one holder", "is lost", "a watch"))
    return lines


class Observers:
    """The crowd, `consul lock` and a writer on each machine. The end of the `with` block judges them."""

    def __init__(self, consul: BootedConsul) -> None:
        self.consul, self.token = consul, consul.token(CLIENT_RULES)
        self.periods: dict[str, Period] = {}
        #: For each period and machine, the longest time without a successful write, in seconds.
        self.gaps: dict[str, dict[str, float]] = {}

    def __enter__(self) -> Self:
        consul = self.consul
        self.crowd = start_crowd(consul.folder, consul, self.token, pause=0.3)
        self.writers = {node.name: self.writer(node) for node in consul.machines}
        for node in consul.machines:
            contending(consul.serai, consul.program, node, self.token, consul.folder)
        return self

    def writer(self, node: Node) -> Probe:
        return Probe(lambda: node.ask(f"/v1/kv/probe/{node}", "PUT", "x", token=self.token).ok, pause=0.1)

    @contextlib.contextmanager
    def during(self, name: str) -> Iterator[None]:
        """The period ends when all machines write again."""
        start = time.monotonic()
        yield
        end = time.monotonic()
        eventually(
            lambda: all(probe.successes[-1:] > [end + 1] for probe in self.writers.values()),
            what=f"all machines write after {name}",
            seconds=120,
        )
        period = self.periods[name] = Period(start, time.monotonic())
        self.gaps[name] = {node: round(probe.longest_gap(start, period.end), 2) for node, probe in self.writers.items()}
        with open(os.environ["FIGURES"], "a") as figures:
            print(f"seed {SEED}, {name}: longest time without a success, in s: {self.gaps[name]}", file=figures)

    def too_slow(self, prefix: str) -> dict[str, dict[str, float]]:
        """The periods with such a name in which writes have waited too long."""
        return {
            name: row for name, row in self.gaps.items() if name.startswith(prefix) and max(row.values()) > LONGEST_GAP
        }

    def __exit__(self, kind: object, *_: object) -> None:
        for probe in self.writers.values():
            probe.stop()
        has_ended = self.crowd.end()
        if kind is None:
            assert has_ended and not self.crowd.failures()
            assert len(judge(self.consul.folder, self.periods, self.consul.machines)) > 1000
            assert set((self.consul.folder / "turns").read_text().split()) == set(self.writers)
