"""Drills: each fault of a scenario is made once, alone, and held until doctor has named it. Then it ends, and doctor
must find nothing. If a drill names alerts, a real Prometheus must fire and end them in the same way.

Drills have a cluster of their own. So their faults and elections don't count for the floors of the history's run.
"""

import concurrent.futures
import contextlib
import json
import pathlib
import sys
import threading
import time
from collections.abc import Callable, Iterator
from typing import Any

import clients
import doctor
import held
import production
import sidecars

sys.path.insert(1, str(pathlib.Path(__file__).resolve().parents[2] / "cluster/lib"))
import harness
from harness import monitors

#: Seconds until a fault must be possible, and until doctor must be silent after its end.
SETTLED = 60
#: Seconds until an alert must fire, and until it must end, at `monitors.SPEED`.
ALERTING = 120
#: Each value of these options is a drill of its own.
VARIED = {"partition": ("shape", "isolate"), "line": ("faults", None), "one-way": ("how", ["drop", "replies", "reset"])}
#: These options only say when a fault happens, or add a second one.
UNUSED = ("every", "for", "after", "times", "kill_leader")
Row = dict[str, Any]


def drills_of(scenario: Any) -> list[dict[str, Any]]:
    """The options of each drill: those of each different [[fault]], and then each [[drill]]."""
    found = [variant for fault in scenario.faults for variant in variants(fault)] + scenario.drills
    return list({json.dumps(options, sort_keys=True): options for options in found}.values())


def variants(fault: dict[str, Any]) -> Iterator[dict[str, Any]]:
    options = {key: value for key, value in fault.items() if key not in UNUSED}
    kind = options["kind"]
    if options.get("target") == "random subset":
        options["target"] = "majority" if kind in ("kill", "pause", "power-cut", "fail-sync") else "follower"
    if kind == "slow-sync":
        delays = options.get("milliseconds", 5000)
        options["milliseconds"] = max(delays) if isinstance(delays, list) else delays
    if kind not in VARIED:
        yield options
        return
    key, default = VARIED[kind]
    values = options.get(key, default)
    for value in values if isinstance(values, list) else [values]:
        yield options | {key: value}


class Drills:
    def __init__(self, run: Any) -> None:
        self.run, self.drills = run, drills_of(run.scenario)
        self.prometheus: monitors.Prometheus | None = None

    def perform(self) -> None:
        run = self.run
        run.build(races=0)
        # A disk shows its faults only while somebody writes.
        shares = dict.fromkeys(clients.WORKLOADS, 0) | {"appends": 1}
        addresses = [node.address for node in run.cluster.nodes.values()]
        run.crowd = clients.Crowd(run.folder, addresses, 4, run.seed, shares, 0.1, True, False, run.client_token, 1)
        run.crowd.start()
        if run.scenario.mesh:
            run.sidecars = sidecars.Sidecars(run)
            run.guests.append(run.sidecars)
            run.sidecars.set_up()
        self.doctor = doctor.Doctor(run)
        run.phase = "drills"
        with self.monitored() if run.scenario.has_alerts else contextlib.nullcontext():
            # The released version has no doctor.
            if not run.scenario.previous and self.doctor.wait_for_silence("before any fault", SETTLED) is None:
                return
            for options in self.drills:
                # After a finding or an alert that does not end, the next drill would prove nothing.
                if not self.drill(options):
                    return

    def drill(self, options: dict[str, Any]) -> bool:
        """True if all is quiet again."""
        fault, since = self.strike(options)
        what, expected = fault.describe(), held.expected_of(fault)
        self.run.open_window(fault, time.monotonic_ns())
        row: Row = {"fault": what, "kind": options["kind"], "by": "doctor", "said": "", "after, s": None}
        with concurrent.futures.ThreadPoolExecutor() as pool:
            alerts = pool.submit(self.wait_for_alerts, fault, since)
            if expected:
                row |= self.examine(fault, expected, since, pool)
            rows = [row, *alerts.result()]
            fault.stop()
            self.run.open_windows.pop(fault)
            ends = pool.submit(self.wait_for_end_of_alerts, f"after {what}")
            row["quiet after, s"] = rounded(self.doctor.wait_for_silence(f"after {what}", SETTLED))
            for other in rows[1:]:
                other["quiet after, s"] = rounded(ends.result())
        self.run.drilled += rows
        return row["quiet after, s"] is not None and ends.result() is not None

    def strike(self, options: dict[str, Any]) -> tuple[Any, float]:
        """Returns the fault, and when it began."""
        end = time.monotonic() + SETTLED
        while (began := time.monotonic()) < end:
            fault = held.HELD[options["kind"]](self.run, options)
            if fault.start():
                is_prepared = isinstance(fault, held.Damage | held.RollBack | held.Rebuild | held.Upgrade)
                return fault, (fault.in_force or 0) / 1e9 if is_prepared else began
            time.sleep(0.2)
        raise TimeoutError(f"the fault {options['kind']} was not possible within {SETTLED} s")

    # --- doctor ---

    def examine(self, fault: Any, expected: doctor.Expected, since: float, pool: concurrent.futures.Executor) -> Row:
        """Asks at a server and at a client agent. The later answer counts."""
        places = self.places(fault)
        if not places:
            raise RuntimeError(f"after {fault.describe()}, no node is left at which doctor can be asked")
        results = list(pool.map(lambda where: self.doctor.wait_for(expected, where, since), places.values()))
        for place, (seconds, findings) in zip(places, results, strict=True):
            if seconds is None:
                found = doctor.describe(findings) or "nothing"
                self.run.complain(f"{fault.describe()}: at {place}, doctor finds {found}, and not {expected}")
            elif seconds > doctor.NAMING:
                self.run.complain(f"{fault.describe()}: at {place}, doctor needed {seconds:.1f} s to find {expected}")
        seconds, findings = max(results, key=lambda result: result[0] or float("inf"))
        return {"said": doctor.describe(findings) or "nothing", "after, s": rounded(seconds)}

    def places(self, fault: Any) -> dict[str, Callable[[], Any]]:
        """Where an operator would ask: at an unharmed server, the leader if possible, and at an unharmed agent."""
        cluster, options = self.run.cluster, fault.options
        # Any server can be the target of a transfer or a partition; that says nothing about who is harmed.
        harmed = [] if options["kind"] in ("transfer", "partition", "failing-backups") else fault.struck
        servers = [node for node in self.run.members() if node.is_running and node not in harmed]
        agents = [node for node in cluster.agents if node not in harmed]
        if options["kind"] == "one-way" and not fault.struck[0].is_server and not options.get("alone"):
            agents = fault.struck

        def server() -> Any:
            leader = cluster.leader(servers)
            return leader if leader in servers else self.doctor.pick(servers)[0]

        found = {"a server": server} if servers else {}
        return found | ({"a client agent": lambda: agents[self.run.seed % len(agents)]} if agents else {})

    # --- alerts ---

    @contextlib.contextmanager
    def monitored(self) -> Iterator[None]:
        """Runs Prometheus beside the last client agent, and calls in the mesh."""
        run, over = self.run, threading.Event()
        rules = (monitors.MONITORING / "policy.hcl").read_text()
        monitors.copy_files(run.folder / "prometheus", production.create_token(run.members()[0], "prometheus", rules))
        prometheus = self.prometheus = monitors.Prometheus(
            run.folder / "prometheus", production.api(run.cluster.agents[-1])
        )

        def call() -> None:
            while not over.wait(0.2):
                run.sidecars.answer("web")

        try:
            threading.Thread(target=call, daemon=True).start()
            for job, count in (("serai", run.count + 2), ("serai-envoy", len(run.sidecars.processes))):
                self.wait_for_targets(prometheus, job, count)
            self.wait_for_end_of_alerts("before any fault")
            yield
        finally:
            over.set()
            prometheus.process.kill()

    @staticmethod
    def wait_for_targets(prometheus: monitors.Prometheus, job: str, count: int) -> None:
        harness.eventually(
            lambda: prometheus.targets(job),
            lambda found: list(found.values()) == ["up"] * count,
            what=f"{job} is scraped",
        )

    def wait_for_alerts(self, fault: Any, since: float) -> list[Row]:
        """An alert about a node counts only if that is one of the fault."""
        what, names = fault.describe(), {node.name for node in fault.struck}
        rows: dict[str, Row] = {
            alert: {"fault": what, "kind": fault.options["kind"], "by": alert, "said": "nothing", "after, s": None}
            for alert in fault.options.get("alerts", [])
        }
        missing = set(rows)
        while self.prometheus and missing and time.monotonic() < since + ALERTING:
            for labels in self.prometheus.firing():
                alert, node = labels["alertname"], labels.get("server") or labels.get("instance", "").partition("/")[0]
                if alert in missing and (not node or node in names):
                    missing.remove(alert)
                    rows[alert] |= {"said": f"firing {node}".rstrip(), "after, s": rounded(time.monotonic() - since)}
            time.sleep(0.5)
        for alert in sorted(missing):
            self.run.complain(f"{what}: the alert {alert} did not fire within {ALERTING} s")
        return list(rows.values())

    def wait_for_end_of_alerts(self, when: str) -> float | None:
        """Returns the seconds until no alert at all fires. Else it complains."""
        began = time.monotonic()
        while self.prometheus and (firing := self.prometheus.firing()):
            if time.monotonic() > began + ALERTING:
                self.run.complain(f"{when}, an alert still fires: {firing[0]}")
                return None
            time.sleep(0.5)
        return time.monotonic() - began


def rounded(seconds: float | None) -> float | None:
    return None if seconds is None else round(seconds, 1)
