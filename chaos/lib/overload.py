"""The fault `flood`, and the callers beside it that must not notice it."""

import functools
import http.client
import json
import socket
import threading
import time
from collections.abc import Callable
from typing import Any

import clients
import faults
import flood
import nodes
from revocations import SOON

#: MiB of anonymous memory that each node may have.
MEMORY = 1024
#: Seconds within which each request of the other callers must succeed.
PATIENCE = 5
RULES = """
key_prefix "bystander/" { policy = "write" }
session_prefix "" { policy = "write" }
agent_prefix "" { policy = "read" }
"""


class Overload(faults.Fault):
    """One caller floods the leader, a follower and the first agent: see flood.py."""

    target, domain = "all", "callers"

    def choose(self) -> list[Any]:
        leader = self.cluster.wait_for_leader()
        follower = next(node for node in self.run.members() if node is not leader)
        return [leader, follower, *self.cluster.agents[:1]]

    def begin(self) -> None:
        self.flood = flood.Flood(self.cluster, self.struck, self.run.flood_token)

    def end(self) -> None:
        counts, facts = self.flood.end(), self.run.facts
        (self.run.folder / "flood.json").write_text(json.dumps(counts, indent=1) + "\n")
        facts["requests of the flood"] += sum(found["sent"] for found in counts.values())
        facts["kinds of requests of the flood"] = sum(found["sent"] > 0 for found in counts.values())
        for name, most in self.flood.memory.items():
            facts[f"most memory of {name}, MiB"] = most
            if most >= MEMORY:
                self.run.complain(f"{name} had {most} MiB of memory, and must stay below {MEMORY}")


class Broken(Exception):
    """A promise to a bystander."""


class Bystanders:
    """At each node, a caller holds a lock, renews its session, writes, asks DNS, and uses tokens that get deleted."""

    def __init__(self, run: Any) -> None:
        self.run, self.over = run, threading.Event()
        self.threads: list[threading.Thread] = []
        self.sessions: dict[str, str] = {}

    def start(self) -> None:
        server = self.run.cluster.wait_for_leader()
        self.token = flood.create_token(server, "bystanders", RULES)
        self.term = server.present_vote()[0]
        for node in self.run.cluster.nodes.values():
            # The session also ends if its node fails.
            session = self.sessions[node.name] = flood.put(node, "/v1/session/create", {"TTL": "10s"})["ID"]
            flood.put(node, f"/v1/kv/bystander/lock/{node.name}?acquire={session}", 1)
            for step in (self.renew, self.write, self.resolve, self.revoke, self.check_cluster):
                self.threads.append(threading.Thread(target=self.repeat, args=(step, node), daemon=True))
                self.threads[-1].start()

    def repeat(self, step: Callable[[Any], None], node: Any) -> None:
        """Each failure is reported once."""
        complain = functools.cache(self.run.complain)
        while not self.over.wait(1):
            try:
                step(node)
            except (Broken, OSError, EOFError, http.client.HTTPException) as error:
                complain(f"a bystander at {node.name}, {step.__name__}: {error}")
            with self.run.lock:
                self.run.facts[f"bystanders: {step.__name__}"] += 1

    def ask(self, node: Any, method: str, path: str, body: object = None, token: str = "") -> Any:
        began, text = time.monotonic(), None if body is None else json.dumps(body)
        status, _, answer = nodes.ask(node.address, path, method, text, PATIENCE, token or self.token)
        self.note_longest("slowest request of a bystander, ms", began)
        if status != 200:
            raise Broken(f"{status} {answer[:100].decode(errors='replace')}")
        return json.loads(answer)

    def note_longest(self, what: str, began: float) -> None:
        with self.run.lock:
            self.run.facts[what] = max(self.run.facts[what], round(1000 * (time.monotonic() - began)))

    def renew(self, node: Any) -> None:
        self.ask(node, "PUT", f"/v1/session/renew/{self.sessions[node.name]}")

    def write(self, node: Any) -> None:
        self.ask(node, "PUT", f"/v1/kv/bystander/{node.name}", time.time())
        if self.ask(node, "GET", f"/v1/kv/bystander/lock/{node.name}")[0].get("Session") != self.sessions[node.name]:
            raise Broken("the lock is lost")

    def resolve(self, node: Any) -> None:
        with socket.create_connection((node.address, 8600), timeout=PATIENCE) as connection:
            code, found = clients.look_up(connection, "steady.service.consul", 1)
        if set(found) != {agent.address for agent in self.run.cluster.agents}:
            raise Broken(f"DNS answers with code {code} and {sorted(found)}")

    def revoke(self, node: Any) -> None:
        server, operator = self.run.members()[-1], self.run.cluster.token
        made = self.ask(server, "PUT", "/v1/acl/token", {"Policies": [{"Name": "bystanders"}]}, operator)
        # The node answers this route itself, with the rights that it has kept.
        self.ask(node, "GET", "/v1/agent/self", token=made["SecretID"])
        self.ask(server, "DELETE", f"/v1/acl/token/{made['AccessorID']}", token=operator)
        deleted = time.monotonic()
        while (status := nodes.ask(node.address, "/v1/agent/self", token=made["SecretID"])[0]) != 403:
            if time.monotonic() > deleted + SOON:
                raise Broken(f"a deleted token gets {status} after {SOON} s")
            time.sleep(0.05)
        self.note_longest("slowest refusal of a deleted token, ms", deleted)

    def check_cluster(self, node: Any) -> None:
        if node.is_server:
            if (vote := node.present_vote()) and vote[0] != self.term:
                raise Broken("there was an election")
        elif critical := self.ask(node, "GET", "/v1/health/state/critical", token=self.run.cluster.token):
            raise Broken(f"{critical[0]['CheckID']} on {critical[0]['Node']} is critical")

    def settle(self) -> None:
        """Call it before the probes, which change the leader and lose a node on purpose."""
        if self.over.is_set():
            return
        self.over.set()
        for thread in self.threads:
            thread.join(60)
        for server in self.run.members():
            if (term := int(self.run.answer(server, "/v1/agent/self")["Stats"]["raft"]["term"])) != self.term:
                self.run.complain(f"the term of {server.name} has gone from {self.term} to {term}")
        for session in self.sessions.values():
            flood.put(self.run.members()[0], f"/v1/session/destroy/{session}", b"")

    def shortfalls(self, seconds: int) -> list[str]:
        floors = {f"bystanders: {step}": seconds for step in ("renew", "write", "resolve", "revoke")}
        floors |= {"kinds of requests of the flood": len(flood.VOLLEYS), "requests of the flood": 100 * seconds}
        lacking = [what for what in floors if self.run.facts[what] < floors[what]]
        return [f"{self.run.facts[what]} {what}, at least {floors[what]} are needed" for what in lacking]

    def end(self) -> None:
        self.kill()

    def kill(self) -> None:
        self.over.set()
