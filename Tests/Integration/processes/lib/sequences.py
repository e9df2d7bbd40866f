"""Plays one sequence of steps at several nodes, each in a cluster of its own, and finds the first difference."""

import concurrent.futures
import dataclasses
import json
import pathlib
import re
import sys
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[4] / "cluster/lib"))

from harness import Answer, Node, eventually, run
from sequence_steps import HERE, OUTSIDE, SERVICES, Step

NO_SESSION = "00000000-0000-4000-8000-000000000000"
QUESTIONS = ["a.service.consul A", "a.service.consul SRV", "v1.a.service.consul A", "b.service.consul SRV",
             "x.node.consul A", "a.query.consul A"]  # fmt: skip


def checks(rows: Any) -> list[Any]:
    return sorted(
        (row["Node"], row["CheckID"], row["ServiceID"], row["Status"]) for row in rows if row["Node"] != "hub"
    )


def instance(row: Any) -> list[Any]:
    return [row["ID"], row["Service"], row["Address"], row["Port"], row["Tags"] or [], row["Meta"] or {}]


def health(rows: Any) -> list[Any]:
    return sorted([row["Node"]["Node"], *instance(row["Service"]), checks(row["Checks"])] for row in rows)


#: The reads, and the parts of their responses that must be equal. A blocking query follows each of the first group.
WATCHED: dict[str, Callable[[Any], Any]] = {
    "health/service/a?": health,
    "health/service/b?stale": health,
    "health/service/a?passing&stale": health,
    "health/state/any?": checks,
    "catalog/services?": lambda rows: {name: sorted(tags) for name, tags in rows.items()},
    "kv/k?recurse": lambda rows: [
        [row[name] for name in ("Key", "Value", "Flags")] + [row.get("Session")] for row in rows
    ],
    "session/list?": lambda rows: sorted([row["ID"], row["Node"], row["Behavior"]] for row in rows),
}
READS: dict[str, Callable[[Any], Any]] = WATCHED | {
    "catalog/nodes?": lambda rows: sorted(row["Node"] for row in rows if row["Node"] != "hub"),
    "agent/services?": lambda rows: sorted(instance(row) for row in rows.values()),
    "agent/checks?": lambda rows: checks(rows.values()),
}


class Side:
    """One node that is asked. Without `watches`, its plain reads stand in for its blocking queries."""

    def __init__(self, node: Node, *, watches: bool) -> None:
        self.node = node
        #: The ids of all sessions so far, with names that are the same on each side.
        self.names: dict[str, str] = {}
        self.sessions: dict[str, str] = {}
        self.woken: dict[str, Answer] = {}
        self.is_over = False
        node.post("/v1/query", {"Name": "a", "Service": {"Service": "a"}})
        for path in WATCHED if watches else []:
            threading.Thread(target=self.watch, args=[path], daemon=True).start()

    def watch(self, path: str) -> None:
        index = 0
        while not self.is_over:
            response = self.node.ask(f"/v1/{path}&index={index}&wait=10m", timeout=700)
            if response.status not in (200, 404):
                time.sleep(0.1)
                continue
            self.woken[path], index = response, response.index

    def content(self, path: str, response: Answer) -> Any:
        if response.status not in (200, 404):
            return repr(response)
        text = re.sub(r"[0-9a-f-]{36}", lambda found: self.names.get(found[0], found[0]), response.text)
        return READS[path](json.loads(text or "[]"))

    def look(self) -> dict[str, Any]:
        seen = {path: self.content(path, self.node.ask(f"/v1/{path}")) for path in READS}
        seen |= {f"blocking {path}": seen[path] for path in WATCHED}
        seen |= {f"blocking {path}": self.content(path, response) for path, response in self.woken.copy().items()}
        words = ["+noall", "+comments", "+answer", "+time=2", *" ".join(QUESTIONS).split()]
        text = run("dig", f"@{self.node.host}", "-p", self.node.port("dns"), *words, check=False).stdout
        for question, response in zip(QUESTIONS, text.split(";; Got answer:")[1:], strict=False):
            records = {" ".join(line.split()) for line in response.splitlines() if line and line[0] != ";"}
            code = re.findall(r"status: (\w+)", response)
            seen[question] = code + sorted(record.replace(self.node.host, HERE) for record in records)
        return seen

    def send(self, method: str, path: str, body: Any) -> Answer:
        def fill(text: str) -> str:
            return re.sub(r"<(s\d)>", lambda found: self.sessions.get(found[1], NO_SESSION), text)

        return self.node.ask(f"/v1/{fill(path)}", method, None if body is None else json.loads(fill(json.dumps(body))))

    def take(self, step: Step) -> str:
        """Returns the outcome. Versions differ in the statuses and texts of refusals, which other tests compare."""
        if step.method == "RESTART":
            self.node.kill()
            self.node.start()
            eventually(lambda: self.node.get("/v1/catalog/nodes"))
            return "done"
        if step.method == "RELOAD":
            self.node.config["services"] = step.body
            self.node.write_config()
            response = self.send("PUT", "agent/reload", None)
        elif step.method == "REPEAT":
            self.send("PUT", step.path, step.body[0])
            response = self.send("PUT", "agent/service/register", step.body[1])
        else:
            response = self.send(step.method, step.path, step.body)
        if step.path == "session/create" and response.ok:
            self.sessions[step.body["Name"]] = response.json()["ID"]
            self.names[response.json()["ID"]] = f"session-{len(self.names)}"
        return "refused" if not response.ok else "false" if response.text.strip() == "false" else "done"

    def clear(self) -> None:
        if self.node.config.get("services"):
            self.take(Step("RELOAD", body=[]))
        paths = [f"session/destroy/{row['ID']}" for row in self.node.get("/v1/session/list")]
        paths += [f"agent/service/deregister/{name}" for name in self.node.get("/v1/agent/services")]
        paths += [f"agent/check/deregister/{name}" for name in self.node.get("/v1/agent/checks")]
        for path in paths:
            self.send("PUT", path, None)
        for body in [{"Node": name} for name in OUTSIDE] + [{"Node": HERE, "ServiceID": name} for name in SERVICES]:
            self.node.put("/v1/catalog/deregister", body)
        self.node.delete("/v1/kv/k?recurse")
        self.names, self.sessions = {}, {}


@dataclasses.dataclass(frozen=True)
class Difference:
    steps: Sequence[Step]
    side: str
    #: "outcome", or the first read that differs.
    read: str
    own: Any
    other: Any

    @property
    def kind(self) -> tuple[str, str, str]:
        return self.side, self.read, re.sub(r"[?<].*|/[abck].*\d.*", "", self.steps[-1].path) if self.steps else ""

    @property
    def line(self) -> str:
        return (
            f"{self.side} after {self.steps[-1] if self.steps else 'nothing'}: {self.read}: {self.other} for {self.own}"
        )

    def __str__(self) -> str:
        return "\n".join([*map(str, self.steps), self.line])


class Table:
    """The first side is compared with each other one."""

    def __init__(self, sides: Mapping[str, Side]) -> None:
        self.sides = sides
        self.pool = concurrent.futures.ThreadPoolExecutor(len(sides))

    def compare(self, steps: Sequence[Step], ask: Callable[[Side], Mapping[str, Any]]) -> list[Difference]:
        own, *others = self.pool.map(ask, self.sides.values())
        found = []
        for name, other in zip(list(self.sides)[1:], others, strict=True):
            if reads := [read for read in {**own, **other} if own.get(read) != other.get(read)]:
                found.append(Difference(list(steps), name, reads[0], own.get(reads[0]), other.get(reads[0])))
        return found

    def settle(self, steps: Sequence[Step], is_known: Callable[[Difference], bool], seconds: float) -> list[Difference]:
        """Views and blocking queries follow a moment later. A known difference is not waited out."""
        began = time.monotonic()
        while found := self.compare(steps, Side.look):
            if time.monotonic() > began + (0.3 if all(map(is_known, found)) else seconds):
                break
            time.sleep(min(0.2, time.monotonic() - began))
        return found

    def take(self, steps: Sequence[Step], is_known: Callable[[Difference], bool], seconds: float) -> list[Difference]:
        """Takes the last step. A known difference of outcomes counts only if the states differ afterwards."""
        outcomes = self.compare(steps, lambda side: {"outcome": side.take(steps[-1])})
        if not all(map(is_known, outcomes)):
            return outcomes
        excused = {one.side: one for one in outcomes}
        found = self.settle(steps, lambda one: one.side in excused or is_known(one), seconds)
        return [excused.get(one.side, one) for one in found]

    def play(self, steps: Sequence[Step], is_known: Callable[[Difference], bool], seconds: float) -> list[Difference]:
        """Ends at the first step after which the sides differ."""
        list(self.pool.map(Side.clear, self.sides.values()))
        found = self.settle([], lambda _: False, 20)
        for count in range(1, len(steps) + 1):
            found = found or self.take(steps[:count], is_known, seconds)
        return found

    def shrink(self, found: Difference, is_known: Callable[[Difference], bool], seconds: float = 60) -> Difference:
        """Leaves out steps while the same kind of difference stays."""
        end, size = time.monotonic() + seconds, len(found.steps)
        while size := size // 2:
            for first in range(len(found.steps) - 1 - size, -size, -size):
                fewer = [*found.steps[: max(first, 0)], *found.steps[first + size :]]
                if time.monotonic() < end and 0 < len(fewer) < len(found.steps):
                    found = next((one for one in self.play(fewer, is_known, 1) if one.kind == found.kind), found)
        return found
