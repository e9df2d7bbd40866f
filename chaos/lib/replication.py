"""Creates and revokes global tokens and intentions at the primary, and judges the secondary's copy of them."""

import collections
import itertools
import pathlib
import sys
import threading
import time
from typing import Any

import production

sys.path.insert(1, str(pathlib.Path(__file__).resolve().parents[2] / "cluster/lib"))
import harness

TOKENS, INTENTIONS = "/v1/acl/tokens", "/v1/connect/intentions"
#: The descriptions of the records begin so.
MARK = "copy-"
#: Records that exist at the same time; changes whose delay is measured; seconds until the copy is equal in the end.
ALIVE, SAMPLES, AGREEING = 6, 100, 30


class Replication:
    """One writer makes all changes, so the primary's states are known. The reads of the copy are linearizable."""

    def __init__(self, run: Any, primary: Any) -> None:
        self.run, self.primary = run, production.api(primary)
        #: The descriptions in both lists. A state is added before its write is sent.
        self.states: list[dict[str, frozenset[str]]] = [{TOKENS: frozenset(), INTENTIONS: frozenset()}]
        #: The copy has reached at least this state.
        self.reached = 0
        #: The list, the description and the path of each record, the oldest first.
        self.alive: collections.deque[tuple[str, str, str]] = collections.deque()
        self.last_token = harness.Token()
        self.over = threading.Event()
        self.threads = [threading.Thread(target=work, daemon=True) for work in (self.write, self.read)]

    def measure(self) -> None:
        """From the start of a write to the end of a blocking query at the secondary, on a line without loss."""
        secondary = production.api(self.run.members()[0])
        path, delays = "/v1/config/service-defaults/delay", []
        entry = {"Kind": "service-defaults", "Name": "delay"}
        secondary.put("/v1/config", entry)
        answer = secondary.ask(path)
        for number in range(SAMPLES):
            began, mark = time.monotonic(), f"turn-{number}"
            self.primary.put("/v1/config", {**entry, "Meta": {"mark": mark}})
            while mark not in answer.text:
                if time.monotonic() > began + AGREEING:
                    raise TimeoutError(f"a change did not reach dc2 within {AGREEING} s: {answer}")
                answer = secondary.ask(f"{path}?index={answer.index}&wait=5s")
            delays.append(round(1000 * (time.monotonic() - began)))
        self.primary.delete(path)
        self.run.facts["copy: p99 delay of a change, ms"] = sorted(delays)[SAMPLES * 99 // 100 - 1]
        self.run.facts["copy: round trip, ms"] = round(secondary.get("/v1/operator/datacenters")[1]["RoundTripMs"])

    def start(self) -> None:
        for thread in self.threads:
            thread.start()

    def announce(self, kind: str, name: str) -> None:
        self.states.append(self.states[-1] | {kind: self.states[-1][kind] ^ {name}})

    def create(self, kind: str) -> None:
        name = f"{MARK}{len(self.states)}"
        self.announce(kind, name)
        if kind == TOKENS:
            made = self.primary.put("/v1/acl/token", {"Description": name})
            path, self.last_token = f"/v1/acl/token/{made['AccessorID']}", harness.Token(made["SecretID"])
        else:
            path = f"{INTENTIONS}/exact?source=web&destination={name}"
            self.primary.put(path, {"Action": "allow", "Description": name})
        self.alive.append((kind, name, path))

    def revoke(self) -> None:
        kind, name, path = self.alive.popleft()
        self.announce(kind, name)
        self.primary.delete(path)

    def write(self) -> None:
        kinds = itertools.cycle((TOKENS, INTENTIONS))
        try:
            while not self.over.wait(0.2):
                self.create(next(kinds))
                if len(self.alive) > ALIVE:
                    self.revoke()
        except harness.Failed as error:
            self.run.complain(f"a shared write at the primary failed: {error}")

    @staticmethod
    def look(node: Any, kind: str) -> frozenset[str] | None:
        if (rows := node.read(f"{kind}?consistent", timeout=2)) is None:
            return None
        return frozenset(row["Description"] for row in rows if row.get("Description", "").startswith(MARK))

    def read(self) -> None:
        turns = itertools.cycle(itertools.product(self.run.members(), (TOKENS, INTENTIONS)))
        while not self.over.wait(0.03):
            node, kind = next(turns)
            if (seen := self.look(node, kind)) is None:
                continue
            fitting = [number for number, state in enumerate(self.states) if state[kind] == seen]
            reached = next((number for number in fitting if number >= self.reached), None)
            if reached is None:
                fault = f"went back from state {self.reached}" if fitting else "has a state that the primary never had"
                self.run.complain(f"the copy at {node.name} {fault}: {kind} shows {sorted(seen)}")
                return
            self.run.facts["copy: states seen"] += reached > self.reached
            self.reached = reached

    def expect_agreement(self) -> None:
        harness.eventually(
            lambda: [{kind: self.look(node, kind) for kind in (TOKENS, INTENTIONS)} for node in self.run.members()],
            lambda copies: all(copy == self.states[-1] for copy in copies),
            what=f"each copy has {self.states[-1]}",
            seconds=AGREEING,
        )

    def finish(self) -> None:
        """Call it when the line works again. It leaves no record."""
        self.over.set()
        for thread in self.threads:
            thread.join()
        self.run.facts["copy: changes"] = len(self.states) - 1
        agent = production.api(list(self.run.cluster.nodes.values())[-1])
        try:
            self.expect_agreement()
            agent.get("/v1/catalog/nodes?stale", token=self.last_token)
            while self.alive:
                self.revoke()
            self.expect_agreement()
            harness.eventually(
                lambda: agent.ask("/v1/catalog/nodes?stale", token=self.last_token).status == 403,
                what=f"{agent} refuses a revoked token",
                seconds=10,
            )
        except harness.Failed as error:
            self.run.complain(f"after the faults: {error}")
