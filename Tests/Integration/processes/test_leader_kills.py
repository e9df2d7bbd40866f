# takes: 50 s
# needs: judge
"""16 clients use three servers and an agent, while servers are killed.

The leader is killed five times, a follower loses its data and returns, and all servers are killed at once. No
acknowledged write may be lost, the histories must be linearizable at every address, and all servers must have the same
state at the end. KILLS=N changes the number of kills, TEST_SEED=N repeats the choices of a run.
"""

import base64
import json
import os
import random
import threading
import time

from harness import OPEN, Connection, eventually, run
from harness.waiting import SEED

SETTING = OPEN.sized(servers=3, agents=1)
JUDGE = os.environ["JUDGE"]
KILLS = int(os.environ.get("KILLS", "5"))


class Client(threading.Thread):
    """Works on registers, whose history is judged. Also appends keys of its own, which must be there at the end."""

    def __init__(self, number, node, over):
        super().__init__(daemon=True)
        self.number, self.random, self.over = number, random.Random(SEED * 100 + number), over
        self.connection = Connection(node.url, timeout=12)
        self.history, self.acknowledged, self.indexes, self.serial = [], [], {}, 0

    def ask(self, key, method="GET", body=None):
        answer = self.connection.ask(f"/v1/kv/{key}", method, body)
        if answer.error:
            time.sleep(0.05)
        return answer

    def run(self):
        begun = time.monotonic()
        while not self.over.is_set():
            # A new set of registers every few seconds: short histories are judged quickly.
            key = f"register/{int((time.monotonic() - begun) / 4)}/{self.random.randrange(6)}"
            record = {"client": self.number, "key": key, "call": time.monotonic_ns()}
            self.serial += 1
            if self.random.random() < 0.3:
                self.append()
            elif (dice := self.random.random()) < 0.45:
                self.read(key, record)
            else:
                self.change(key, record, dice)

    def append(self):
        key = f"append/{self.number}/{self.serial}"
        answer = self.ask(key, "PUT", self.serial)
        if answer.ok and answer.text == "true":
            self.acknowledged.append(key)

    def read(self, key, record):
        answer = self.ask(key + self.random.choice(["", "?consistent"]))
        record |= {"kind": "get", "returned": time.monotonic_ns()}
        if answer.ok:
            row = answer.json()[0]
            record["result"] = base64.b64decode(row["Value"] or "").decode()
            record["resultIndex"] = self.indexes[key] = row["ModifyIndex"]
        if answer.status in (200, 404):
            self.history.append(record)

    def change(self, key, record, dice):
        value = f"{self.number}-{self.serial}"
        if dice < 0.75:
            record |= {"kind": "put", "value": value}
            answer = self.ask(key, "PUT", value)
        elif dice < 0.95:
            record |= {"kind": "cas", "value": value, "index": self.indexes.get(key, 0)}
            answer = self.ask(f"{key}?cas={record['index']}", "PUT", value)
        else:
            record |= {"kind": "delete"}
            answer = self.ask(key, "DELETE")
        if answer.ok:
            record |= {"returned": time.monotonic_ns(), "ok": answer.text.strip() == "true"}
        # These were certainly not applied. Of other failures nobody knows.
        if answer.was_sent and answer.status != 429 and "No cluster leader" not in answer.text:
            self.history.append(record)


def break_servers(cluster):
    """The pauses are part of the faults. Nothing depends on what happens during them."""
    dice = random.Random(SEED)
    time.sleep(2)
    for _ in range(KILLS):
        leader = cluster.leader()
        leader.kill()
        time.sleep(dice.uniform(0.5, 2.5))
        leader.start(wait=False)
        time.sleep(2.5)
    leader = cluster.leader()
    follower = next(server for server in cluster.servers if server is not leader)
    follower.wipe()
    follower.start()
    eventually(
        lambda: cluster.servers[0].get("/v1/operator/raft/configuration")["Servers"],
        lambda servers: [server["Voter"] for server in servers] == [True] * 3,
        seconds=60,
    )
    time.sleep(1)
    for server in cluster.servers:
        server.kill()
    for server in cluster.servers:
        server.start(wait=False)
    cluster.leader()
    time.sleep(4)


def test_no_write_is_lost_and_all_histories_are_linearizable(cluster, folder):
    print(f"TEST_SEED={SEED}")
    cluster.expect("missing on its disk", "refus")
    over = threading.Event()
    clients = [Client(number, cluster.nodes[number % len(cluster.nodes)], over) for number in range(16)]
    for client in clients:
        client.start()
    try:
        break_servers(cluster)
        eventually(
            lambda: (sum(len(one.history) for one in clients), sum(len(one.acknowledged) for one in clients)),
            lambda counts: counts[0] > 2000 and counts[1] > 500,
            what="enough has happened to prove something",
        )
    finally:
        over.set()
        for client in clients:
            client.join(30)

    history = sorted((record for client in clients for record in client.history), key=lambda record: record["call"])
    (folder / "history.jsonl").write_text("".join(json.dumps(record) + "\n" for record in history))
    run(JUDGE, folder / "history.jsonl", timeout=300)

    acknowledged = {key for client in clients for key in client.acknowledged}
    for node in cluster.nodes:
        lost = acknowledged - set(eventually(lambda node=node: node.get("/v1/kv/append/?keys")))
        assert not lost, f"{len(lost)} acknowledged writes are missing on {node}"
    # Each server shows its own state. A write that its client gave up may still be on its way.
    eventually(
        lambda: {json.dumps(server.get("/v1/kv/?recurse&stale")) for server in cluster.servers},
        lambda states: len(states) == 1,
        what="all servers have the same state",
        pause=2,
    )
    for server in cluster.servers:
        assert not server.logged("invariant")
        assert "halt" not in server.log.read_text().lower()
