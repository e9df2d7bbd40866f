"""Tests promises of a cluster one by one, after all faults have ended. During random work and faults, a broken promise looks
like a late answer.

One thread tests them while the clients continue. A client that waits for a change must learn of a change that a new leader
makes. A session lives as long as it is renewed, and no longer. A tree is deleted completely. A node that nobody reports is
lost together with its sessions, and its locks stay closed for their lock delay. At the end, a restarted server must not
return anything older than before."""
import base64
import http.client
import json
import signal
import threading
import time

import clients

GHOST = "ghost"     # a node without an agent
TTL = 2             # seconds; the configuration of the servers allows this small value
SOON = 8            # seconds until a waiting client must learn of a change; without a change it would wait for 20
DELAY = 60          # the lock delay in seconds


class Probes:
    def __init__(self, run):
        self.run, self.nodes = run, run.members() + run.cluster.agents
        self.thread = threading.Thread(target=self.work, daemon=True)
        self.session = None
        #: When a probe had moved the leadership. The new leader gives each session its full time.
        self.moved = 0.0

    def begin(self):
        self.lose_a_node()
        self.thread.start()

    def work(self):
        for probe in (self.wait_over_an_election, self.keep_a_session, self.delete_a_tree):
            try:
                probe()
            except (TimeoutError, OSError, ValueError, http.client.HTTPException) as error:
                self.run.complain(f"the healed cluster did not answer ({probe.__name__}): {error}")

    def end(self):
        """Called after the clients have ended. The slow tests are complete by then."""
        self.thread.join(60)
        if self.thread.is_alive():
            self.run.complain("the healed cluster still owes an answer after a minute")
        self.miss_the_node()
        self.start_a_server_anew()

    # --- requests ---

    def ask(self, path, method="GET", body=None, node=None, seconds=15):
        """Returns (status, body). Repeats the request, because a cluster with a new leader may refuse for a moment."""
        node, end = node or self.nodes[0], time.monotonic() + seconds
        while True:
            try:
                status, _, answer = node.ask(path, method, body, timeout=10)
                if status in (200, 404):
                    return status, answer
            except (OSError, http.client.HTTPException) as error:
                status, answer = 0, repr(error)
            if time.monotonic() > end:
                raise TimeoutError(f"{method} {path} at {node.name}: {status} {answer[:200]}")
            time.sleep(0.1)

    def put(self, path, body=""):
        return self.ask(path, "PUT", body if isinstance(body, str) else json.dumps(body))[1]

    def row(self, key, node=None):
        """Returns the row of a key with a linearizable read, or None."""
        status, answer = self.ask(f"/v1/kv/{key}", node=node)
        return json.loads(answer)[0] if status == 200 else None

    # --- blocking queries ---

    def wait_over_an_election(self):
        """Clients wait at every node for a change of a key, while another server becomes the leader."""
        key = "probe/watched"
        self.put(f"/v1/kv/{key}", "before")
        index = self.row(key)["ModifyIndex"]
        heard = {}
        for value in ("after", None):
            waiting = [threading.Thread(target=self.wait, args=(node, key, index, value, heard), daemon=True) for node in self.nodes]
            for thread in waiting:
                thread.start()
            time.sleep(0.5)
            if value:
                self.change_leader()
                self.put(f"/v1/kv/{key}", value)
                index = self.row(key)["ModifyIndex"]
            else:
                self.ask(f"/v1/kv/{key}", "DELETE")
            done = time.monotonic()
            for thread in waiting:
                thread.join(max(0, done + SOON - time.monotonic()))
            late = [node.name for node in self.nodes if heard.get((node.name, value), done + 99) > done + SOON]
            if late:
                what = "a key's new value" if value else "a key's end"
                self.run.complain(f"who waited at {', '.join(late)} was not told of {what} within {SOON} s")

    def wait(self, node, key, index, value, heard):
        end = time.monotonic() + SOON + 12
        while time.monotonic() < end:
            try:
                status, headers, body = node.ask(f"/v1/kv/{key}?index={index}&wait=20s", timeout=30)
            except (OSError, http.client.HTTPException):
                status = 0
            if status == 404 and value is None or status == 200 and value and (
                    base64.b64decode(json.loads(body)[0]["Value"]).decode() == value):
                heard[node.name, value] = time.monotonic()
                return
            time.sleep(0.05)

    def change_leader(self):
        leader = self.run.cluster.leader()
        if leader is None:
            return
        self.ask("/v1/operator/raft/transfer-leader", "POST", node=leader)
        end = time.monotonic() + 5
        while time.monotonic() < end and self.run.cluster.leader() in (None, leader):
            time.sleep(0.05)
        self.moved = time.monotonic()

    # --- sessions ---

    def create(self, node, delay, **more):
        asked = {"Node": node, "LockDelay": f"{delay}s", "Behavior": "release", **more}
        return json.loads(self.put("/v1/session/create", asked))["ID"]

    def lives(self, session, node=None):
        return json.loads(self.ask(f"/v1/session/info/{session}", node=node)[1]) != []

    def keep_a_session(self):
        """Renews a session for longer than its TTL, then lets it end."""
        session = self.create(clients.NODE, 0, TTL=f"{TTL}s", NodeChecks=[])
        renewed, end = time.monotonic(), time.monotonic() + 4 * TTL
        while time.monotonic() < end:
            time.sleep(TTL / 4)
            asked = time.monotonic()
            status, _ = self.ask(f"/v1/session/renew/{session}", "PUT")
            if status == 404:
                if time.monotonic() - renewed < TTL:
                    self.run.complain(f"a session that was renewed {time.monotonic() - renewed:.1f} s ago is gone: its TTL is {TTL} s")
                return
            renewed = asked
        while self.lives(session):
            if time.monotonic() - renewed > 2 * TTL + 5:
                return self.run.complain(f"a session with a TTL of {TTL} s lives {time.monotonic() - renewed:.0f} s after its last renewal")
            time.sleep(0.2)
        if time.monotonic() - renewed < TTL:
            self.run.complain(f"a session was gone {time.monotonic() - renewed:.1f} s after its last renewal: its TTL is {TTL} s")

    def lose_a_node(self):
        """Registers a node as alive, with a session that depends on it, and a lock. No agent ever reports for it."""
        self.put("/v1/catalog/register", {
            "Node": GHOST, "Address": "127.0.0.1",
            "Check": {"Node": GHOST, "CheckID": "serfHealth", "Name": "Serf Health Status", "Status": "passing"}})
        self.session = self.create(GHOST, DELAY)
        if self.put(f"/v1/kv/probe/lock?acquire={self.session}", "held").strip() != b"true":
            self.run.complain("a lock that nobody had could not be taken")

    def miss_the_node(self):
        for node in self.run.members():
            rows = json.loads(self.ask(f"/v1/health/node/{GHOST}?stale", node=node)[1])
            if [row["Status"] for row in rows] != ["critical"]:
                self.run.complain(f"{node.name} takes a node for alive that nobody has ever spoken for: {rows}")
        if self.lives(self.session):
            self.run.complain("the session of a lost node lives on")
        elif (self.row("probe/lock") or {}).get("Session"):
            self.run.complain("a lost session still holds its lock")
        other = self.create(clients.NODE, 0, NodeChecks=[])
        if self.put(f"/v1/kv/probe/lock?acquire={other}", "early").strip() != b"false":
            self.run.complain(f"a lock was free at once, though its lost holder had asked for {DELAY} s")
        self.put(f"/v1/session/destroy/{other}")
        self.put("/v1/catalog/deregister", {"Node": GHOST})

    # --- stored data ---

    def delete_a_tree(self):
        """Writes rows with flags and reads them on every server. Then deletes them; the neighbouring key must stay."""
        names = [f"probe/tree/{number}" for number in range(60)] + ["probe/tree-2"]
        value = base64.b64encode(b"leaf").decode()
        self.put("/v1/txn", [
            {"KV": {"Verb": "set", "Key": name, "Value": value, "Flags": 7 + place}} for place, name in enumerate(names)])
        for node in self.run.members():
            rows = json.loads(self.ask("/v1/kv/probe/tree?recurse", node=node)[1])
            if {row["Key"]: row["Flags"] for row in rows} != {name: 7 + place for place, name in enumerate(names)}:
                self.run.complain(f"{node.name} has other rows than were written in one transaction")
        self.ask("/v1/kv/probe/tree/?recurse", "DELETE")
        for node in self.run.members():
            left = json.loads(self.ask("/v1/kv/probe/tree?keys", node=node)[1])
            if left != names[-1:]:
                self.run.complain(f"{node.name}: after a tree was deleted there is {left[:3]}")

    def start_a_server_anew(self):
        """Even a stale read must return everything that the server knew before its restart."""
        leader = self.run.cluster.leader()
        node = next(node for node in self.run.members() if node is not leader)
        self.put("/v1/kv/probe/known", "known")
        self.row("probe/known", node)
        node.signal(signal.SIGKILL)
        node.wait(10)
        node.start()
        if self.ask("/v1/kv/probe/known?stale", node=node, seconds=60)[0] == 404:
            self.run.complain(f"{node.name} answered after its start without what it had known before")
