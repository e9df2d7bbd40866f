"""A copy of a running node's machine starts beside it."""

import json
import shutil
import time
from collections.abc import Callable
from typing import Any

import faults

REFUSED = "another machine runs with the same data directory"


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

    def demand(self, is_done: Callable[[], object], complaint: str) -> None:
        end = time.monotonic() + 30
        while not is_done():
            if time.monotonic() > end:
                self.run.complain(complaint)
                return
            time.sleep(0.2)

    def begin(self) -> None:
        (node,), spare = self.struck, self.machine()
        self.demand(lambda: node.read("/v1/catalog/nodes") is not None, f"{node.name} fails before it is copied")
        spare.wipe()
        (spare.folder / "log").write_text("")
        node.pause()
        time.sleep(0.05)
        shutil.copytree(node.data, spare.data, dirs_exist_ok=True)
        node.resume()
        self.start_like(node, node.name)
        self.demand(lambda: REFUSED in (spare.folder / "log").read_text(), f"a copy of {node.name} was not refused")
        self.run.facts["copies started"] += 1

    def end(self) -> None:
        spare = self.machine()
        spare.kill()
        spare.wipe()
        self.start_like(self.cluster.agents[0], spare.name)
        self.demand(lambda: spare.read(f"/v1/catalog/node/{spare.name}"), "the machine of a copy can't join")
        if failure := spare.stop():
            self.run.complain(failure)
