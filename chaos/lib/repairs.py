"""The commands of an operator's bad night, as faults. They must lose no acknowledged write."""

import contextlib
import subprocess
import time
from typing import Any

import copies
import datacenters
import faults
import overload
import peers


def operate(node: Any, *words: object, seconds: float = 120) -> subprocess.CompletedProcess[str]:
    """Runs the program on the node's machine. It is killed after `seconds`."""
    command = node.cluster.network.command(node.name, str(node.binary), *map(str, words))
    return subprocess.run(command, capture_output=True, text=True, timeout=seconds, check=False)


class Recover(faults.Membership):
    """Kills all servers, and recovers the one with the longest log. The others rejoin.

    The command sees all logs, so it accepts no loss. It is killed at a random moment, and run again.
    `damage`: flips a bit in one server's log or snapshot first.
    """

    target, lasting = "all", (1, 2)

    def begin(self) -> None:
        super().begin()
        if self.options.get("damage"):
            node = self.random.choice(self.struck)
            files = [*node.data.glob("raft/raft.db*"), *sorted(node.data.glob("raft/snapshots/*.db"))]
            path = self.random.choice([path for path in sorted(files) if path.stat().st_size])
            faults.Damage(self.run, {"how": "flip"}).change(node, path)

    def recover(self, node: Any, seconds: float = 120) -> bool:
        others = [word for other in self.struck if other is not node for word in ("-survivor", other.data)]
        words = ["operator", "raft", "recover", "-data-dir", node.data, *others, "-confirm"]
        done = operate(node, *words, seconds=seconds)
        self.run.say(f"recover {node.name}: {done.stderr.strip() or 'done'}")
        return done.returncode == 0

    def end(self) -> None:
        for node in self.struck:
            with contextlib.suppress(subprocess.TimeoutExpired):
                if self.recover(node, self.random.uniform(0.05, 1)):
                    break
        # Only a damaged log that is the longest makes the command refuse all. The others are a majority then.
        survivor = next((node for node in self.struck if self.recover(node)), None)
        for node in self.struck:
            node.start()
        if not survivor:
            return
        self.run.facts["recoveries"] += 1
        for node in self.struck:
            if node is not survivor:
                self.rejoin(node)
        self.run.wait_for_voters()

    def rejoin(self, node: Any) -> None:
        end = time.monotonic() + 60
        # The command would take the lock on the log from a server that is only starting.
        while node.read("/v1/status/leader") is None and time.monotonic() < end:
            time.sleep(0.1)
        while (done := operate(node, "operator", "raft", "rejoin", "-data-dir", node.data)).returncode:
            if time.monotonic() > end:
                raise TimeoutError(f"{node.name} does not rejoin: {done.stderr}")
            time.sleep(0.5)


class RotateKey(faults.Fault):
    """Replaces the cluster's key. The command is repeated while clocks differ, or while a node is away."""

    target, lasting = "all", (0, 0)

    def claimed(self, struck: list[Any]) -> list[Any]:
        return [self.run.membership]

    def begin(self) -> None:
        self.run.command("cluster", "rotate-key", seconds=180)
        self.run.facts["keys replaced"] += 1

    def end(self) -> None:
        pass


class ShutOut(faults.Membership):
    """Shuts a running server out. At the end its machine is rebuilt, and joins with a new token."""

    target, lasting = "follower", (2, 5)

    def begin(self) -> None:
        for node in self.struck:
            self.run.command("cluster", "shut-out", node.name)

    def end(self) -> None:
        for node in self.struck:
            node.kill()
            node.wipe()
            other = self.cluster.wait_for_leader()
            token = operate(other, "cluster", "token", "-role=server", "-key", other.data / "cluster.key").stdout
            (node.folder / "join.token").write_text(token)
            node.start()
            self.run.wait_until_taken_in(node)
        self.run.wait_for_voters()


FAULTS: dict[str, type[faults.Fault]] = faults.FAULTS | {
    "recover": Recover, "rotate-key": RotateKey, "shut-out": ShutOut, "flood": overload.Overload,
    "clone": copies.Clone, "fork": copies.Fork, "return": copies.Return, "cut-datacenters": datacenters.Cut,
    "cut-peers": peers.Cut, "kill-peer": peers.Kill,
}  # fmt: skip
