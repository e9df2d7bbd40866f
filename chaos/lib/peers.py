"""Two peered clusters, under cuts and kills.

The cluster of the run is west: it has the data of the history, and the usual faults and checks. The nodes of east are
numbered from 11 on. The seed decides which side dials. Each side exports `steady` all the time, and one service
`brief-N`, which it replaces during each cut.
"""

import itertools
import pathlib
import sys
import threading
import time
from typing import Any

import faults
import production

sys.path.insert(1, str(pathlib.Path(__file__).resolve().parents[2] / "cluster/lib"))
import harness
from harness.names import resolve

#: Seconds: for a response of DNS; until a cut is noticed; until a change has arrived after a cut.
RESOLVING, NOTICING, ARRIVING = 2, 30, 30
CUTS = ("drop", "reset", "replies")
DNS_PORT = 8600
#: Responses of DNS on each side, for each second of faults.
FLOOR = 2
#: A peering in another state has ended, or has lost its token.
LIVING = {"ACTIVE", "FAILING", "ESTABLISHING"}


class Side:
    """One of the two clusters. Its peer calls it `name`."""

    def __init__(self, name: str, run: Any) -> None:
        self.name, self.run = name, run
        self.turn = 0

    @property
    def nodes(self) -> list[Any]:
        return list(self.run.cluster.nodes.values()) if hasattr(self.run, "cluster") else []

    @property
    def exports(self) -> set[str]:
        return {"steady", f"brief-{self.turn}"}

    def write(self, path: str, body: object, method: str = "PUT") -> Any:
        """Tries until the servers have a leader again."""
        agent = production.api(self.run.cluster.agents[0])
        return harness.eventually(lambda: agent.demand(path, method, body, None), lambda _: True, pause=0.5)

    def replace_export(self, peer: "Side") -> None:
        """One write withdraws the last brief service, and exports the next. The withdrawn one stays in the catalog."""
        self.turn += 1
        for name in self.exports:
            service = {"Service": name, "Port": 80}
            self.write("/v1/catalog/register", {"Node": "exporter", "Address": "192.0.2.1", "Service": service})
        services = [{"Name": name, "Consumers": [{"Peer": peer.name}]} for name in sorted(self.exports)]
        self.write("/v1/config", {"Kind": "exported-services", "Name": "default", "Services": services})

    def states(self, peer: "Side") -> list[str]:
        """Of the peering, at each server that responds."""
        found = (node.read(f"/v1/peering/{peer.name}", timeout=2) for node in self.run.members())
        return [one["State"] for one in found if one]

    def lag(self, peer: "Side") -> str:
        """Says which running node does not show exactly the exports of the peer."""
        for node in self.nodes:
            seen = node.read(f"/v1/catalog/services?peer={peer.name}&stale", timeout=2)
            if node.is_running and set(seen or ()) != peer.exports:
                return f"{node.name} imports {seen}, but {peer.name} exports {sorted(peer.exports)}"
        return ""


class Peers:
    def __init__(self, run: Any, other: Any) -> None:
        """`other` is a second `Run`, which only starts and checks east."""
        self.run, self.other = run, other
        other.first, other.complaints = 11, run.complaints
        self.west, self.east = Side("west", run), Side("east", other)
        self.directions = [(self.west, self.east), (self.east, self.west)]
        self.dialer, self.acceptor = self.directions[run.seed % 2]
        self.over = threading.Event()
        self.threads = [
            threading.Thread(target=watch, args=pair, daemon=True)
            for pair in self.directions
            for watch in (self.watch_name, self.watch_peering)
        ]
        self.cuts = 0

    def establish(self) -> None:
        self.other.build(0)
        token = self.acceptor.write("/v1/peering/token", {"PeerName": self.dialer.name}, "POST")
        self.dialer.write("/v1/peering/establish", {"PeerName": self.acceptor.name, **token}, "POST")
        self.replace_exports()
        self.wait_for_imports()
        harness.eventually(lambda: all(self.resolve_import(*pair).count for pair in self.directions))

    def replace_exports(self) -> None:
        for side, peer in self.directions:
            side.replace_export(peer)

    def wait_for_imports(self) -> None:
        began = time.monotonic()
        for side, peer in self.directions:
            while found := side.lag(peer):
                if time.monotonic() > began + ARRIVING:
                    raise TimeoutError(f"a change of the exports did not arrive within {ARRIVING} s: {found}")
                time.sleep(0.1)
        took, name = round(1000 * (time.monotonic() - began)), "peering: slowest arrival of exports, ms"
        with self.run.lock:
            self.run.facts[name] = max(self.run.facts[name], took)
            self.run.facts["peering: changes that arrived"] += len(self.directions)

    def wait_for_state(self, state: str, seconds: int) -> None:
        try:
            harness.eventually(
                lambda: [set(side.states(peer)) for side, peer in self.directions],
                lambda found: found == [{state}, {state}],
                what=f"west and east show the peering as {state}",
                seconds=seconds,
                pause=0.3,
            )
        except harness.Failed as error:
            self.run.complain(str(error))

    @staticmethod
    def resolve_import(side: Side, peer: Side) -> Any:
        name = f"steady.service.{peer.name}.peer.consul"
        return resolve(side.run.cluster.agents[0].address, DNS_PORT, name, RESOLVING)

    def watch_name(self, side: Side, peer: Side) -> None:
        while not self.over.wait(0.1):
            if not (found := self.resolve_import(side, peer)).count and not self.over.is_set():
                self.run.complain(f"DNS in {side.name} has lost an imported service: {found}")
                return
            self.run.facts[f"peering: DNS responses in {side.name}"] += 1

    def watch_peering(self, side: Side, peer: Side) -> None:
        while not self.over.wait(0.3):
            if ended := set(side.states(peer)) - LIVING:
                self.run.complain(f"{side.name} shows the peering as {', '.join(ended)}")
                return

    def start(self) -> None:
        for thread in self.threads:
            thread.start()

    def heal(self) -> None:
        self.other.heal()
        self.replace_exports()
        self.wait_for_imports()
        self.wait_for_state("ACTIVE", ARRIVING)

    def settle(self) -> None:
        self.over.set()
        for thread in self.threads:
            thread.join()
        self.other.expect_no_findings()

    def end(self) -> None:
        """East goes on until west has stopped, because doctor and the probes of west would report its loss."""

    def stop(self) -> None:
        for node in reversed(self.east.nodes):
            self.other.note_end(node)
        self.other.check_databases()
        self.other.scan_logs()

    def kill(self) -> None:
        self.over.set()
        for node in self.east.nodes:
            node.kill()

    def shortfalls(self, seconds: int) -> list[str]:
        floors = {f"peering: DNS responses in {side.name}": FLOOR * seconds for side, _ in self.directions}
        floors |= {"faults: cut-peers": len(CUTS), "faults: kill-peer": 2}
        facts = self.run.facts
        return [
            f"{facts[name]} {name}, at least {need} are needed" for name, need in floors.items() if facts[name] < need
        ]


class Cut(faults.NetworkFault):
    """Breaks the line until both sides have noticed it, and have changed their exports. Then waits for those.

    In turn, all packets are dropped, all calls are reset, or the dialer's calls arrive and only their replies are lost.
    """

    target, lasting = "all", (0, 0)

    def begin(self) -> None:
        both = self.run.peers
        self.how = CUTS[both.cuts % len(CUTS)]
        both.cuts += 1
        for dialer, acceptor in itertools.product(both.dialer.run.members(), both.acceptor.run.members()):
            if self.how == "drop":
                self.network.cut_both(self, dialer.name, acceptor.name)
            else:
                self.network.cut_calls(self, dialer.name, acceptor.name, self.how)
        self.network.apply()

    def end(self) -> None:
        both = self.run.peers
        both.wait_for_state("FAILING", NOTICING)
        both.replace_exports()
        self.network.heal(self)
        both.wait_for_imports()

    def describe(self) -> str:
        return f"cut-peers ({self.how})"


class Kill(faults.Kill):
    """Kills the leader of east, and starts it again at the end."""

    target = "peer"

    def choose(self) -> list[Any]:
        leader = self.run.peers.other.cluster.leader()
        return [leader] if leader else []
