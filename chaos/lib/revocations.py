"""Tokens that are made and deleted while servers and connections fail.

Each node that can reach the cluster must accept a new token at once. From the moment when a node has shown a change
that came after the deletion, a server must refuse the token, and a client agent must do so soon after. A node that is
cut off shows no such change, so nothing is asked of it.
"""

import http.client
import json
import threading
import time
import uuid
from typing import Any

MANAGEMENT = str(uuid.uuid4())
#: Laid over every node's configuration. Clients without a token may do everything but manage tokens.
CONFIG = {"acl": {"enabled": True, "default_policy": "allow", "tokens": {"initial_management": MANAGEMENT}}}
#: Seconds within which a connected client agent must refuse a deleted token.
SOON = 5
MARK = "/v1/kv/revocations/mark"


class Revocations:
    def __init__(self, run: Any) -> None:
        self.run = run
        self.over = threading.Event()
        self.thread = threading.Thread(target=self.work, daemon=True)

    def start(self) -> None:
        self.thread.start()

    def settle(self) -> None:
        self.over.set()
        self.thread.join(60)

    def end(self) -> None:
        self.kill()

    def kill(self) -> None:
        self.over.set()

    def shortfalls(self, seconds: int) -> list[str]:
        refusals = self.run.facts["deleted tokens that nodes refused"]
        return [] if refusals >= seconds else [f"{refusals} refusals of deleted tokens, at least {seconds} are needed"]

    def work(self) -> None:
        number = 0
        while not self.over.wait(0.2):
            number += 1
            token, accessor = str(uuid.uuid4()), str(uuid.uuid4())
            wanted = {"SecretID": token, "AccessorID": accessor, "Description": f"revocation {number}"}
            # Only one attempt: one that got no answer may still arrive after the deletion, and make the token again.
            servers = self.run.members()
            status, _ = self.ask(servers[number % len(servers)], "/v1/acl/token", MANAGEMENT, "PUT", json.dumps(wanted))
            if status != 200 or not self.change("PUT", MARK, f"made {number}"):
                continue
            self.look_everywhere(self.is_accepted, token, f"made {number}")
            if self.change("DELETE", f"/v1/acl/token/{accessor}") and self.change("PUT", MARK, f"gone {number}"):
                self.look_everywhere(self.is_refused, token, f"gone {number}")

    def change(self, method: str, path: str, text: str = "") -> bool:
        """Returns True when the change was acknowledged. Tries other servers and repeats it for some seconds."""
        end = time.monotonic() + 20
        while time.monotonic() < end and not self.over.is_set():
            for server in self.run.members():
                if self.ask(server, path, MANAGEMENT, method, text)[0] == 200:
                    return True
            time.sleep(0.1)
        return False

    def ask(
        self, node: Any, path: str, token: str = "", method: str = "GET", body: str | None = None
    ) -> tuple[int, str]:
        """Returns status 0 without an answer."""
        separator = "&" if "?" in path else "?"
        target = f"{path}{separator}token={token}" if token else path
        try:
            status, _, answer = node.ask(target, method, body, timeout=3)
            return status, answer.decode(errors="replace")
        except (OSError, http.client.HTTPException):
            return 0, ""

    def look_everywhere(self, look: Any, token: str, mark: str) -> None:
        nodes = self.run.members() + self.run.cluster.agents
        threads = [threading.Thread(target=look, args=(node, token, mark), daemon=True) for node in nodes]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join(SOON + 10)

    def shows(self, node: Any, mark: str) -> bool:
        """True if the node is in touch with the cluster: it answers with the newest value."""
        return self.ask(node, f"{MARK}?raw&consistent") == (200, mark)

    def is_accepted(self, node: Any, token: str, mark: str) -> None:
        if not self.shows(node, mark):
            return
        status, text = self.ask(node, "/v1/agent/self", token)
        if status == 403:
            self.run.complain(f"{node.name} refuses a new token: {text[:200]}")
        self.count("new tokens that nodes accepted", status == 200)

    def is_refused(self, node: Any, token: str, mark: str) -> None:
        end: float | None = None
        while self.shows(node, mark):
            began = time.monotonic()
            end = end or began + (0 if node.is_server else SOON)
            status, _ = self.ask(node, "/v1/agent/self", token)
            if status == 403:
                self.count("deleted tokens that nodes refused", True)
                return
            if status == 200 and began >= end:
                self.run.complain(f"{node.name} accepts a deleted token, although it shows a later change")
                return
            time.sleep(0.02)

    def count(self, what: str, happened: bool) -> None:
        with self.run.lock:
            self.run.facts[what] += happened
