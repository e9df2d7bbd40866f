"""What client agents answer from their own memory, under default deny, while they lose their servers.

Twice a second a writer gives the service `beacon` a new address, which stands for the number of the round. It also
makes a token and an intention, and deletes those of an earlier round. Readers ask each agent about all three. The
answers are judged at the end, by the times at which the writes were acknowledged. An answer counts from the moment
when it was asked for, so a slow reader sees no fault where there is none.
"""

import http.client
import ipaddress
import json
import math
import random
import socket
import threading
import time
import uuid
from collections.abc import Callable, Iterator
from typing import Any, NamedTuple

import clients
import nodes

#: Seconds for which a leader may not know that it is deposed.
DEPOSED = 4
#: Seconds until agents show a change while there is no fault: in scenarios with restores, and in others.
AFTER_RESTORE, AFTER_FAULT = 5, 10
#: A killed agent may lose the changes of the catalog from so many seconds: 10 until it saves them, and 5 for the disk.
UNSAVED = 15
#: For how many rounds a token or an intention lives, and for how many the readers ask about it.
LIFE, MEMORY = 3, 60
FIRST_ADDRESS = ipaddress.IPv4Address("198.18.0.0")
BEACON = "/v1/health/service/beacon?stale"
VIEWS = (BEACON, "/v1/catalog/nodes?stale", "/v1/catalog/services?stale", "/v1/health/state/any?stale")
RULES = 'node_prefix "" { policy = "read" }\nservice "beacon" { policy = "write" }'
RIGHTS = ("token", "intention")


class Answer(NamedTuple):
    """`kind` is http or dns for the beacon, or one of RIGHTS. `number` is the round, None without an answer."""

    kind: str
    number: int | None
    asked: float
    #: For a right: it was granted. For the beacon: it was found.
    exists: bool = True
    #: In seconds. Infinite for answers that don't tell their age.
    last_contact: float = math.inf


class Views:
    def __init__(self, run: Any) -> None:
        self.run = run
        self.over = threading.Event()
        self.threads: list[threading.Thread] = []
        self.answers: dict[str, list[Answer]] = {agent.name: [] for agent in run.cluster.agents}
        #: By kind and round: when the write began that ended it, and when that was acknowledged.
        self.ends: dict[tuple[str, int], tuple[float, float]] = {}
        #: By round: when the write of the beacon began, and when it was acknowledged.
        self.beacons: dict[int, tuple[float, float]] = {}
        #: By kind: the rounds in which such a right was made. The right of round 0 is never deleted.
        self.made: dict[str, list[int]] = {kind: [] for kind in RIGHTS}
        self.namespace, self.trust_domain, self.writes_at = uuid.uuid4(), "", 0

    def start(self) -> None:
        self.write("PUT", "/v1/acl/policy", {"Name": "beacon", "Rules": RULES})
        self.write_round(0)
        self.trust_domain = self.run.answer(self.run.members()[0], "/v1/connect/ca/roots")["TrustDomain"]
        self.spawn(self.keep_writing)
        for agent in self.run.cluster.agents:
            for path in VIEWS:
                self.run.answer(agent, path)
            if self.forgotten(agent):
                raise TimeoutError(f"{agent.name} does not know the beacon before the first fault")
            for kind in ("http", "dns", *RIGHTS):
                self.spawn(self.keep_reading, agent, kind)

    def spawn(self, work: Callable[..., None], *words: Any) -> None:
        self.threads.append(threading.Thread(target=work, args=words, daemon=True))
        self.threads[-1].start()

    def end(self) -> None:
        self.kill()

    def kill(self) -> None:
        self.over.set()

    # --- writes ---

    def secret(self, number: int, part: str = "secret") -> str:
        return str(uuid.uuid5(self.namespace, f"{part} {number}"))

    def write(self, method: str, path: str, body: Any = None, headers: Any = None) -> bool:
        """Makes one attempt. The one after a failure goes to another server."""
        servers = self.run.members()
        status = ask(servers[self.writes_at % len(servers)], path, self.run.cluster.token, method, body, headers)[0]
        self.writes_at += status != 200
        return status == 200

    def write_round(self, number: int) -> None:
        began = time.monotonic()
        service = {"Service": "beacon", "Address": str(FIRST_ADDRESS + number), "Port": 80}
        row = {"Node": "beacon", "Address": "127.0.0.1", "Service": service}
        # With this key, a write that got no answer can't be applied after a later one.
        key = {"Idempotency-Key": f"{self.namespace}/{number + 1}/{number + 1}"}
        self.beacons[number] = (began, math.inf)
        if not self.write("PUT", "/v1/catalog/register", row, key):
            return
        self.beacons[number] = (began, time.monotonic())
        token = {"SecretID": self.secret(number), "AccessorID": self.secret(number, "accessor")}
        # A write without an answer may still arrive after the deletion. So nobody deletes or asks about such a right.
        if self.write("PUT", "/v1/acl/token", token | {"Policies": [{"Name": "beacon"}]}):
            self.made["token"].append(number)
        if self.write("PUT", self.path("intention", number), {"Action": "allow"}):
            self.made["intention"].append(number)
        for kind, made in self.made.items():
            for old in made[1:-LIFE]:
                began, acknowledged = self.ends.setdefault((kind, old), (time.monotonic(), math.inf))
                if acknowledged == math.inf and old in made[-MEMORY:] and self.write("DELETE", self.path(kind, old)):
                    self.ends[kind, old] = (began, time.monotonic())

    def path(self, kind: str, number: int) -> str:
        if kind == "token":
            return f"/v1/acl/token/{self.secret(number, 'accessor')}"
        return f"/v1/connect/intentions/exact?source=client-{number}&destination=beacon"

    def keep_writing(self) -> None:
        number = 0
        while not self.over.wait(0.5):
            number += 1
            self.write_round(number)

    # --- reads ---

    def look(self, agent: Any, kind: str, number: int = 0) -> Answer:
        """`number` is the round of the right that is asked about."""
        asked = time.monotonic()
        if kind == "dns":
            try:
                with socket.create_connection((agent.address, 8600), timeout=5) as connection:
                    code, addresses = clients.look_up(connection, "beacon.service.consul", 1)
            except (OSError, EOFError):
                return Answer(kind, None, asked)
            if addresses:
                return Answer(kind, round_of(addresses[0]), asked)
            return Answer(kind, 0 if code in (0, 3) else None, asked, exists=False)
        if kind == "intention":
            client = f"spiffe://{self.trust_domain}/ns/default/dc/dc1/svc/client-{number}"
            question = {"Target": "beacon", "ClientCertURI": client}
            status, _, body = ask(agent, "/v1/agent/connect/authorize", self.secret(0), "POST", question)
            return Answer(kind, number, asked, body["Authorized"]) if status == 200 else Answer(kind, None, asked)
        status, headers, body = ask(agent, BEACON, self.secret(number))
        # After 100 unknown tokens from one address, their refusal has the status 429.
        if status not in (200, 403) and (status, kind) != (429, "token"):
            return Answer(kind, None, asked)
        if kind == "token" or not body:
            return Answer(kind, number, asked, bool(body))
        age = int(headers["X-Consul-LastContact"]) / 1000
        return Answer(kind, round_of(body[0]["Service"]["Address"]), asked, last_contact=age)

    def keep_reading(self, agent: Any, kind: str) -> None:
        while not self.over.wait(0.2):
            # Half of the questions are about the newest rights, so that the agent grants them before it denies them.
            number = random.choice(self.made.get(kind, [0])[-random.choice((LIFE + 2, MEMORY)) :])
            self.answers[agent.name].append(self.look(agent, kind, number))

    def forgotten(self, agent: Any) -> list[str]:
        """Which of the beacon and the rights of round 0 the agent does not show, although it gets time to start."""
        missing, end = ["http", "dns", *RIGHTS], time.monotonic() + 20
        while missing and time.monotonic() < end:
            looks = [self.look(agent, kind) for kind in missing]
            missing = [one.kind for one in looks if one.number is None or not one.exists]
            time.sleep(0.1)
        return missing

    def expect_memory(self, agent: Any, stopped: float, was_killed: bool) -> None:
        """The agent was started again, and no server has answered it since."""
        if missing := self.forgotten(agent):
            self.run.complain(f"{agent.name} restarted without servers, and has forgotten: {', '.join(missing)}")
            return
        until = stopped - (UNSAVED if was_killed else 0)
        shown = [one.number or 0 for one in self.answers[agent.name] if one.kind == "http" and one.asked < until]
        now = self.look(agent, "http").number
        if now is not None and now < max(shown, default=0):
            self.run.complain(f"{agent.name} showed round {max(shown)} before its restart, and shows {now} after it")
        self.count("restarts of agents without servers")

    # --- the verdict ---

    def count(self, what: str, happened: bool = True) -> None:
        with self.run.lock:
            self.run.facts[what] += happened

    def is_restoring(self, since: float, until: float) -> bool:
        """True if a part of this time is between a backup and its restore."""
        return any(saved / 1e9 <= until and since <= restored / 1e9 for saved, restored in self.run.restores)

    def is_calm(self, since: float, until: float) -> bool:
        return not any(one["from"] / 1e9 <= until and since <= one["to"] / 1e9 for one in self.run.windows)

    def settle(self) -> None:
        self.over.set()
        for thread in self.threads:
            thread.join(30)
        # An acknowledged write ends the rounds before it, unless a restore may have undone it.
        following = (math.inf, math.inf)
        for number, times in sorted(self.beacons.items(), reverse=True):
            self.ends["http", number] = self.ends["dns", number] = following
            following = following if times[1] == math.inf or self.is_restoring(*times) else times
        self.ends = {key: times for key, times in self.ends.items() if not self.is_restoring(*times)}
        for agent in self.run.cluster.agents:
            first: dict[str, str] = {}
            for promise, text in self.judge(self.answers[agent.name]):
                first.setdefault(promise, text)
            for promise, text in first.items():
                self.run.complain(f"{agent.name} {promise}: {text}")
            self.compare(agent)

    def judge(self, answers: list[Answer]) -> Iterator[tuple[str, str]]:
        """Yields what was wrong with the answers of one agent. Those of one kind were asked one after another."""
        limit = AFTER_RESTORE if self.run.restores else AFTER_FAULT
        granted: set[tuple[str, int]] = set()
        denied: set[tuple[str, int]] = set()
        for one in answers:
            if one.number is None:
                continue
            key = (one.kind, one.number)
            began, ended = self.ends.get(key, (math.inf, math.inf))
            age = one.asked - ended
            what = f"{one.kind} of round {one.number}, {one.asked - self.run.broken_from:.1f} s after the faults began"
            is_after_restore = self.is_restoring(one.asked - AFTER_RESTORE, one.asked + 5)
            if one.exists and one.last_contact < math.inf:
                self.count("answers of agents with an age")
                self.count(f"answers of agents that were older than {DEPOSED} s", age > DEPOSED)
                if age > one.last_contact + DEPOSED:
                    yield "is older than it says", f"{what}, was {age:.1f} s old and said {one.last_contact} s"
            if self.is_calm(one.asked - limit, one.asked):
                self.count("answers of agents after a fault", not self.is_calm(0, one.asked))
                if one.exists and age > limit:
                    yield f"is behind after {limit} s without a fault", f"{what}, was {age:.1f} s old"
            if one.kind not in RIGHTS:
                if not one.exists and not is_after_restore:
                    yield "denies that the beacon exists", what
            elif one.exists:
                granted.add(key)
                if key in denied:
                    yield "grants what it has denied", what
            # An agent that has never granted a right may deny it because it does not know it yet.
            elif key in granted and one.asked > began and not is_after_restore:
                self.count(f"denied {one.kind}s that an agent denied again", key in denied)
                denied.add(key)

    def compare(self, agent: Any) -> None:
        """Nobody writes any more. The agent's views must equal what a server has."""
        end = time.monotonic() + AFTER_FAULT
        for path in VIEWS:
            while True:
                asked = time.monotonic()
                own = without_outputs(self.run.answer(agent, path))
                true = without_outputs(self.run.answer(self.run.members()[0], path.removesuffix("?stale")))
                if own == true:
                    break
                if asked > end:
                    own, true = next(((a, b) for a, b in zip(own, true, strict=False) if a != b), (own, true))
                    self.run.complain(f"{agent.name} answers {path} with {own} after the faults, a server with {true}")
                    break
                time.sleep(0.2)

    def shortfalls(self, seconds: int) -> Iterator[str]:
        floors = {"answers of agents with an age": seconds, "answers of agents after a fault": 20}
        floors |= {f"denied {kind}s that an agent denied again": 10 for kind in RIGHTS}
        kinds = {fault["kind"] for fault in self.run.scenario.faults}
        if "one-way" in kinds:
            floors["agents that left a server behind a one-way link"] = 1
        if "outage" in kinds:
            floors["restarts of agents without servers"] = 1
        if any(fault.get("alone") for fault in self.run.scenario.faults):
            floors[f"answers of agents that were older than {DEPOSED} s"] = 1
        for what, need in floors.items():
            if self.run.facts[what] < need:
                yield f"{self.run.facts[what]} {what}, at least {need} are needed"


def without_outputs(rows: Any) -> Any:
    """A view has the output of a check from its last change of status, and a server the newest one."""
    return [row | {"Output": ""} for row in rows] if isinstance(rows, list) else rows


def round_of(address: str) -> int:
    return int(ipaddress.IPv4Address(address)) - int(FIRST_ADDRESS)


def ask(
    node: Any, path: str, token: str, method: str = "GET", body: Any = None, headers: Any = None
) -> tuple[int, Any, Any]:
    """Returns the status, the headers, and the JSON of a successful answer. The status is 0 without an answer."""
    try:
        status, received, text = nodes.ask(node.address, path, method, body and json.dumps(body), 5, token, headers)
        return status, received, json.loads(text) if status == 200 else None
    except (OSError, http.client.HTTPException):
        return 0, None, None
