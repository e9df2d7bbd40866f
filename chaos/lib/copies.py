"""Copies of machines start beside their originals, or in their place."""

import json
import pathlib
import shutil
import time
from collections.abc import Callable
from typing import Any

import faults

REFUSED = "another machine runs with the same data directory"
REPORT = "lost-writes.txt"


def copy_disk(node: Any, to: pathlib.Path) -> pathlib.Path:
    node.pause()
    time.sleep(0.05)
    shutil.copytree(node.data, to, dirs_exist_ok=True)
    node.resume()
    return to


def start_from(image: pathlib.Path, node: Any) -> None:
    node.kill()
    shutil.rmtree(node.data)
    shutil.move(image, node.data)
    node.start()


def demand(run: Any, is_done: Callable[[], object], complaint: str) -> None:
    end = time.monotonic() + 30
    while not is_done():
        if time.monotonic() > end:
            run.complain(complaint)
            return
        time.sleep(0.2)


class Clone(faults.Fault):
    """The cluster must refuse the copy. At the end, its machine joins as a new client agent, and leaves."""

    target = "any"

    def machine(self) -> Any:
        """The same one for all copies. It is no node of the cluster, so clients don't use it."""
        if not hasattr(self.run, "spare"):
            self.run.spare = self.cluster.node(self.cluster, "agent-9")
            self.run.spare.configure(None)
        return self.run.spare

    def claimed(self, struck: list[Any]) -> list[Any]:
        return [*struck, self.machine()]

    def start_like(self, node: Any, name: str) -> None:
        spare = self.machine()
        own = {"node_name": name, "data_dir": str(spare.data), "bind_addr": spare.address, "client_addr": spare.address}
        config = json.loads((node.folder / "config.json").read_text()) | own
        (spare.folder / "config.json").write_text(json.dumps(config))
        spare.start()

    def begin(self) -> None:
        (node,), spare = self.struck, self.machine()
        demand(self.run, lambda: node.read("/v1/catalog/nodes") is not None, f"{node.name} fails before it is copied")
        spare.wipe()
        log = spare.folder / "log"
        log.write_text("")
        copy_disk(node, spare.data)
        self.start_like(node, node.name)
        demand(self.run, lambda: REFUSED in log.read_text(), f"a copy of {node.name} was not refused")
        self.run.facts["copies started"] += 1

    def end(self) -> None:
        spare = self.machine()
        spare.kill()
        spare.wipe()
        self.start_like(self.cluster.agents[0], spare.name)
        demand(self.run, lambda: spare.read(f"/v1/catalog/node/{spare.name}"), "the machine of a copy can't join")
        if failure := spare.stop():
            self.run.complain(failure)


class Fork(faults.Membership):
    """A minority is off during an election. Then one server is rolled back while the rest is paused.

    That loses acknowledged writes, so the judge is informed. The paused servers must report them, and join again.
    """

    target = "all"

    def begin(self) -> None:
        self.rolled_back, *others = self.random.sample(self.struck, len(self.struck))
        self.paused, self.off = others[::2], others[1::2]
        self.began = time.monotonic_ns()
        self.image = copy_disk(self.rolled_back, self.run.copies / "fork")
        for node in self.off:
            node.kill()
        self.run.command("operator", "raft", "transfer-leader")

    def end(self) -> None:
        for node in self.paused:
            node.pause()
        start_from(self.image, self.rolled_back)
        for node in self.off:
            node.start()
        self.wait_for_state(self.rolled_back)
        for node in self.paused:
            node.resume()
            demand(self.run, (node.data / REPORT).exists, f"{node.name} reports no lost writes")
        self.run.restores.append((self.began, time.monotonic_ns()))
        for node in self.paused:
            self.wait_for_state(node)
            self.run.wait_until_taken_in(node)
            (node.data / REPORT).unlink(missing_ok=True)
        self.run.wait_for_voters()
        self.run.facts["pasts lost"] += 1

    def wait_for_state(self, node: Any) -> None:
        demand(self.run, lambda: node.read("/v1/catalog/nodes"), f"{node.name} does not serve after a rollback")


class Return(faults.Membership):
    """A server leaves. It then starts from an older image, and must get no state. At the end it starts empty."""

    target = "all"

    def begin(self) -> None:
        self.node = self.random.choice(self.struck)
        image = copy_disk(self.node, self.run.copies / "return")
        status, text = self.node.ask("/v1/agent/leave", "PUT", timeout=30)[:2]
        if status != 200:
            self.run.complain(f"{self.node.name} can't leave: {text}")
        self.node.wait(30)
        start_from(image, self.node)

    def end(self) -> None:
        if self.node.read("/v1/catalog/nodes?stale", timeout=1) is not None:
            self.run.complain(f"{self.node.name} serves a state after it has left")
        self.node.kill()
        self.node.wipe()
        self.node.start()
        self.run.wait_until_taken_in(self.node)
        self.run.wait_for_voters()
        self.run.facts["removed servers started"] += 1
