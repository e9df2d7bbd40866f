# takes: 45 s
"""Random writes of two tokens, and random undos of them, end as a model says. The leader and the cluster key change."""

import dataclasses
import random

from harness import Node, Token, eventually
from harness.waiting import SEED
from undoing import last_index, tree, undo, write_tree

RULES = """
key_prefix "m/" { policy = "write" }
service_prefix "m-" { policy = "write", intentions = "write" }
acl = "write"
"""
KEYS = [f"m/{folder}/{name}" for folder in "ab" for name in ("x", "y", "z//", "ä ?")]
SERVICES = ["m-api", "m-db"]
POLICIES = ["m-one", "m-two"]


@dataclasses.dataclass
class Write:
    author: Token
    index: int
    #: The content before and after, for each record.
    changes: dict


class World:
    def __init__(self, node: Node, dice: random.Random):
        self.node, self.dice = node, dice
        self.policies = {node.put("/v1/acl/policy", {"Name": name})["ID"]: name for name in POLICIES}
        self.state, self.writes = self.read(), []

    def read(self):
        node = self.node
        state = {("key", key): content for key, content in tree(node, "m/").items()}
        state |= {("defaults", entry["Name"]): entry["Meta"] for entry in node.get("/v1/config/service-defaults")}
        for row in node.get("/v1/connect/intentions"):
            state["intention", row["SourceName"], row["DestinationName"]] = row["Action"]
        rows = [row for row in node.get("/v1/acl/policies") if row["Name"] in POLICIES]
        return state | {("policy", row["ID"]): row["Description"] for row in rows}

    def change_keys(self, token):
        node, dice = self.node, self.dice
        if dice.random() < 0.2:
            node.delete(f"/v1/kv/m/{dice.choice('ab')}/?recurse", token=token)
        elif dice.random() < 0.2:
            node.put("/v1/txn", [{"KV": {"Verb": "delete", "Key": dice.choice(KEYS)}}], token=token)
        else:
            values = [b"", b"1", dice.randbytes(9000)]
            keys = dice.sample(KEYS, dice.randint(1, 3))
            write_tree(node, {key: (dice.choice(values), dice.choice([0, 2**64 - 1])) for key in keys}, token)

    def change_entry(self, token):
        name = self.dice.choice(SERVICES)
        if self.dice.random() < 0.3:
            self.node.delete(f"/v1/config/service-defaults/{name}", token=token)
        else:
            entry = {"Kind": "service-defaults", "Name": name, "Meta": {"v": self.dice.choice("123")}}
            self.node.put("/v1/config", entry, token=token)

    def change_intentions(self, token):
        node, dice, name = self.node, self.dice, self.dice.choice(SERVICES)
        path = f"/v1/connect/intentions/exact?source={dice.choice('abc')}&destination={name}"
        if dice.random() < 0.25:
            sources = [{"Name": source, "Action": dice.choice(["allow", "deny"])} for source in dice.sample("abc", 2)]
            node.put("/v1/config", {"Kind": "service-intentions", "Name": name, "Sources": sources}, token=token)
        elif dice.random() < 0.3:
            node.delete(path, token=token)
        else:
            node.put(path, {"Action": dice.choice(["allow", "deny"])}, token=token)

    def change_policy(self, token):
        known = self.dice.choice(sorted(self.policies, key=self.policies.get))
        body = {"ID": known, "Name": self.policies[known], "Description": self.dice.choice("123")}
        if ("policy", known) not in self.state:
            self.node.put("/v1/acl/policy?restore", body, token=token)
        elif self.dice.random() < 0.3:
            self.node.delete(f"/v1/acl/policy/{known}", token=token)
        else:
            self.node.put(f"/v1/acl/policy/{known}", body, token=token)

    def write(self, token):
        kinds = [(self.change_keys, "key:m/")] * 3 + [(self.change_policy, "policy:m-*")]
        kinds += [(self.change_entry, "config:*"), (self.change_intentions, "config:*")]
        change, selector = self.dice.choice(kinds)
        change(token)
        before, self.state = self.state, self.read()
        pairs = {name: (before.get(name), self.state.get(name)) for name in before.keys() | self.state.keys()}
        if changes := {name: pair for name, pair in pairs.items() if pair[0] != pair[1]}:
            self.writes.append(Write(token, last_index(self.node, selector), changes))

    def undo(self, writes, *words):
        """A record goes back step by step, as long as it is what that step has left."""
        overwrites, has_conflict = self.dice.random() < 0.25, False
        for name in {name for write in writes for name in write.changes}:
            steps = [write.changes[name] for write in writes if name in write.changes]
            content, wanted = self.state.pop(name, None), steps[0][0]
            if overwrites or content == wanted:
                content, steps = wanted, []
            while steps and content == steps[-1][1]:
                content = steps.pop()[0]
            has_conflict |= content != wanted
            if content is not None:
                self.state[name] = content
        words = (*(["-overwrite"] if overwrites else []), *words)
        report = undo(self.node, *words, status=2 if has_conflict else 0)
        assert self.read() == self.state and bool(report["Conflicts"]) == has_conflict
        assert not (report["Failed"] or report["Skipped"] or "Missing" in report)
        assert undo(self.node, "-dry-run", *words)["Changes"] == []


def change_leader(cluster):
    leader = cluster.leader()
    leader.kill()
    leader.start()
    eventually(lambda: cluster.agent().put("/v1/kv/settled", 1))
    cluster.wait_until_healthy()


def test_undos_end_as_the_model_says(cluster):
    dice = random.Random(SEED)
    world = World(cluster.agent(), dice)
    events = {2: lambda: change_leader(cluster), 4: lambda: cluster.agent().serai("cluster", "rotate-key")}
    for number in range(7):
        tokens = [cluster.token(RULES) for _ in range(2)]
        for _ in range(25):
            world.write(dice.choice([tokens[0], *tokens]))
        events.get(number, lambda: None)()
        for node in cluster.nodes:
            node.tls = None
        for write in dice.sample(world.writes[-40:], 3):
            world.undo([write], write.index)
        for token in dice.sample(tokens, 2):
            if writes := [write for write in world.writes if write.author is token]:
                world.undo(writes, "-by", token.accessor, "-since", "1h")
