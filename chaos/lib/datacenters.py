"""Two datacenters, joined over a bad line.

The cluster of the run is dc2: it has the data of the history, and the usual faults and checks. The primary dc1 has no
faults of its own. Its nodes are numbered from 11 on. Its clients add `?dc=dc2`, and all have the same global token.
"""

import concurrent.futures
import http.client
import itertools
import pathlib
import sys
import threading
import time
from typing import Any

import clients
import faults
import production
import replication
from proxy_control import ProxyControl

sys.path.insert(1, str(pathlib.Path(__file__).resolve().parents[2] / "cluster/lib"))
import harness
from harness.names import Resolution, resolve

#: Milliseconds, and percent of the packets, in each direction.
DELAY, LOSS = 50, 1
#: Seconds: for a local write; until a cut is noticed; for a refusal after that; until the link is active again.
LOCAL, NOTICING, AT_ONCE, RETURNING = 2, 10, 1, 30
#: Seconds for which a cut lasts after it was noticed.
HELD = 3
#: Successful far reads, and writes, for each second of faults.
FLOOR = 2
CUTS = ("drop", "reset", "replies")
DNS_PORT = 8600


def ask(node: Any, method: str, path: str) -> tuple[int, bytes, float]:
    """Returns the status, the body and the seconds. The status is 0 without an answer."""
    began = time.monotonic()
    try:
        status, _, body = node.ask(path, method, timeout=clients.TIMEOUT)
    except (OSError, http.client.HTTPException) as error:
        status, body = 0, repr(error).encode()
    return status, body[:300], time.monotonic() - began


def resolve_far(node: Any) -> Resolution:
    return resolve(node.address, DNS_PORT, f"{clients.NODE}.node.dc2.consul", LOCAL)


class Datacenters:
    def __init__(self, run: Any, home: Any) -> None:
        """`home` is a second `Run`, which only starts and checks dc1."""
        self.run, self.home = run, home
        home.datacenter, home.first, home.complaints = "dc1", 11, run.complaints
        self.over = threading.Event()
        self.writer = threading.Thread(target=self.work_in_dc1, daemon=True)
        self.cuts = 0
        self.before_cuts = [0, 0]
        self.copy: replication.Replication | None = None

    @property
    def nodes(self) -> list[Any]:
        """Those of dc1."""
        return list(self.home.cluster.nodes.values()) if hasattr(self.home, "cluster") else []

    def pairs(self, *, both_ways: bool = True) -> list[tuple[str, str]]:
        there = [(one.name, other.name) for one in self.home.members() for other in self.run.members()]
        return there + [(other, one) for one, other in there if both_ways]

    def join(self) -> dict[str, str]:
        """Starts dc1 and links both. Returns the value of `?dc` for each address of dc1."""
        run = self.run
        self.home.build(0)
        with open(run.folder / "proxy.log", "w") as log:
            run.proxy = ProxyControl(run.here, run.network, self.pairs(), run.seed, log)
        for pair in self.pairs():
            run.proxy.set(*pair, {"delay": DELAY})
        primary, secondary = (production.api(side.members()[0]) for side in (self.home, run))
        # New servers need a moment until they know each other's versions.
        made = harness.eventually(lambda: primary.put("/v1/operator/datacenter/token", {"Name": "dc2"}), pause=1)
        wish = {"Token": made["Token"], "Replace": True}
        harness.eventually(lambda: secondary.put("/v1/operator/datacenter/join", wish), pause=1)
        run.client_token = self.home.client_token
        self.wait_for_link()
        self.copy = replication.Replication(run, self.home.members()[0])
        self.copy.measure()
        harness.eventually(lambda: all(resolve_far(node).count for node in self.nodes), what="dc1 resolves a far name")
        return {node.address: "dc2" for node in self.nodes}

    def wait_for_link(self, *, both_ways: bool = True) -> None:
        """Waits until each server has shown the link as active, and each node of dc1 has read from dc2."""

        def obstacle(node: Any) -> str:
            if node.is_server:
                rows = node.read("/v1/operator/datacenters") or []
                if [row["State"] for row in rows] != ["local", "active"]:
                    return str([(row["Name"], row["State"], row.get("LastError")) for row in rows])
            status, body, _ = ask(node, "GET", "/v1/catalog/nodes?dc=dc2")
            return "" if status == 200 else f"{status} {body!r}"

        began = time.monotonic()
        for node in self.nodes + (self.run.members() if both_ways else []):
            while found := obstacle(node):
                if time.monotonic() > began + RETURNING:
                    raise TimeoutError(f"the link was not active at {node.name} within {RETURNING} s: {found}")
                time.sleep(0.1)
        self.note("slowest return of the link, ms", time.monotonic() - began)

    def note(self, name: str, seconds: float) -> None:
        with self.run.lock:
            self.run.facts[name] = max(self.run.facts[name], round(1000 * seconds))

    def start(self) -> None:
        for pair in self.pairs():
            self.run.network.lose(self, *pair, LOSS)
        self.run.network.apply()
        self.writer.start()
        assert self.copy
        self.copy.start()

    def work_in_dc1(self) -> None:
        turns = itertools.cycle(self.nodes)
        while not self.over.wait(0.05):
            node = next(turns)
            status, body, took = ask(node, "PUT", f"/v1/kv/local?flags={time.monotonic_ns()}")
            self.note("slowest local write in dc1, ms", took)
            if (status != 200 or took > LOCAL) and not self.over.is_set():
                self.run.complain(f"a local write at {node.name} got {status} {body!r} after {took:.1f} s")
                return
            if not (found := resolve_far(node)).count and not self.over.is_set():
                self.run.complain(f"DNS at {node.name} has lost a name of dc2: {found}")
                return
            self.run.facts["far DNS answers"] += 1

    def heal(self) -> None:
        for what, now, then in zip(("reads", "writes"), self.run.crowd.far_counts(), self.before_cuts, strict=True):
            self.run.facts[f"far {what} between faults"] = now - then
        self.home.heal()
        self.wait_for_link()
        assert self.copy
        self.copy.finish()

    def settle(self) -> None:
        self.over.set()
        self.writer.join()
        if strays := set(self.home.answer(self.nodes[0], "/v1/kv/?keys") or []) - {"local"}:
            self.run.complain(f"dc1 has {len(strays)} keys that were meant for dc2: {min(strays)} for one")
        self.home.expect_no_findings()

    def end(self) -> None:
        for node in reversed(self.nodes):
            self.home.note_end(node)
        self.home.check_databases()
        self.home.scan_logs()

    def kill(self) -> None:
        self.over.set()
        if self.copy:
            self.copy.over.set()
        for node in self.nodes:
            node.kill()

    def shortfalls(self, seconds: int) -> list[str]:
        floors = dict.fromkeys(("far reads between faults", "far writes between faults"), FLOOR * seconds)
        floors["faults: cut-datacenters"] = len(CUTS)
        floors |= {"copy: states seen": seconds // 4, "far DNS answers": FLOOR * seconds}
        facts = self.run.facts
        return [
            f"{facts[name]} {name}, at least {need} are needed" for name, need in floors.items() if facts[name] < need
        ]


class Cut(faults.NetworkFault):
    """Breaks the line until each node of dc1 refuses far requests at once. Then waits for the link.

    In turn, all packets are dropped, all calls are reset, or the calls of dc1 arrive and only their replies are lost.
    """

    target, lasting = "all", (0, 0)

    def begin(self) -> None:
        both = self.run.datacenters
        if not both.cuts:
            both.before_cuts = self.run.crowd.far_counts()
        self.how = CUTS[both.cuts % len(CUTS)]
        both.cuts += 1
        # The proxy would still accept connections if only the callee dropped them.
        cut = self.network.cut if self.how == "drop" else self.network.cut_calls
        for pair in both.pairs(both_ways=self.how != "replies"):
            cut(self, *pair, self.how)
        self.network.apply()
        self.since = time.monotonic()

    def end(self) -> None:
        askers = list(itertools.product(self.run.datacenters.nodes, ("GET", "PUT")))
        with concurrent.futures.ThreadPoolExecutor(len(askers)) as pool:
            wrong = list(filter(None, pool.map(lambda asker: self.wait_for_refusals(*asker), askers)))
        if wrong:
            self.run.complain(f"{self.describe()}: {wrong[0]} ({len(wrong)} of {len(askers)} callers)")
        self.network.heal(self)
        # Servers of dc2 may be dead now.
        self.run.datacenters.wait_for_link(both_ways=False)

    def wait_for_refusals(self, node: Any, method: str) -> str:
        """Returns what went wrong, if anything."""
        noticed = 0.0
        while True:
            status, body, took = ask(node, method, "/v1/kv/cut?dc=dc2")
            age = time.monotonic() - self.since
            if status != 500 or clients.UNREACHABLE not in body or clients.UNKNOWN in body or took > AT_ONCE:
                noticed = age
                self.run.datacenters.note(f"slowest notice of a cut ({self.how}), ms", age)
                if status < 500 or age > NOTICING + AT_ONCE:
                    return f"after {age:.1f} s, a {method} at {node.name} got {status} {body!r} in {took:.1f} s"
            elif age > noticed + HELD:
                return ""
            time.sleep(0.2)

    def describe(self) -> str:
        return f"cut-datacenters ({self.how})"
