"""Faults that last until somebody ends them, and what doctor must say of each. drills.py makes them.

Most faults of faults.py last by themselves. `HELD` replaces those that don't, and adds some that only drills make.
"""

import json
import os
import resource
import shutil
import signal
import socket
import threading
import time
import uuid
from typing import Any

import faults
import repairs
from doctor import Expected, of_links, of_nodes

SILENT_LINK = ("server-unreachable", "link-down", "link-one-way")


# --- faults that would heal by themselves ---


class Damage(faults.Healing):
    """A flipped bit may hit nothing. So the server loses half of its log's file, and starts again."""

    def begin(self) -> None:
        super().begin()
        (node,) = self.struck
        log = node.data / "raft/raft.db"
        os.truncate(log, log.stat().st_size // 2)
        log.with_name("raft.db-wal").unlink(missing_ok=True)
        self.in_force = time.monotonic_ns()
        node.start()


class RollBack(faults.Healing):
    """The server gets a copy of its data directory that is some seconds old, and starts with it."""

    def begin(self) -> None:
        super().begin()
        (node,) = self.struck
        copy = shutil.copytree(node.data, self.run.copies / node.name)
        node.start()
        self.run.wait_for_health()
        time.sleep(3)
        node.kill()
        shutil.rmtree(node.data)
        shutil.move(copy, node.data)
        self.in_force = time.monotonic_ns()
        node.start()


class Replace(faults.Replace):
    """The empty server starts only at the end."""

    def begin(self) -> None:
        for node in self.struck:
            node.kill()
            node.wipe()

    def end(self) -> None:
        for node in self.struck:
            node.start()
        super().end()


class Rebuild(faults.Rebuild):
    """The new servers start only at the end."""

    def begin(self) -> None:
        super().begin()
        self.in_force = time.monotonic_ns()
        for node in self.struck:
            node.kill()


class Upgrade(faults.RollingRestart):
    """The servers get this version. The client agents keep the released one until the end."""

    def begin(self) -> None:
        self.restart_all(self.run.options.binary)
        self.in_force = time.monotonic_ns()
        self.struck = self.cluster.agents

    def end(self) -> None:
        for node in self.struck:
            self.run.note_end(node)
            node.binary = self.run.options.binary
            node.start()
        if self.run.scenario.mesh:
            self.run.sidecars.follow_upgrade()


class Repeated(faults.Fault):
    """For a fault that is over in a moment. It happens again each second."""

    def once(self) -> None:
        raise NotImplementedError

    def begin(self) -> None:
        self.over = threading.Event()
        self.once()
        self.thread = threading.Thread(target=self.repeat, daemon=True)
        self.thread.start()

    def repeat(self) -> None:
        while not self.over.wait(1):
            self.once()

    def end(self) -> None:
        self.over.set()
        self.thread.join()


class Transfers(Repeated):
    def once(self) -> None:
        self.run.command("operator", "raft", "transfer-leader")

    def describe(self) -> str:
        return "transfer, each second"


class Line(Repeated, faults.Line):
    """`half_open` happens only once for each time that it is set."""

    def once(self) -> None:
        faults.Line.begin(self)

    def end(self) -> None:
        super().end()
        faults.Line.end(self)


# --- faults that only drills make ---


class KillSidecar(faults.Fault):
    """Kills the sidecar of `api`."""

    target = "agent-1"

    def begin(self) -> None:
        self.run.sidecars.processes["api"].kill()

    def end(self) -> None:
        self.run.sidecars.processes["api"].start()


class MissedDeny(faults.Fault):
    """The sidecar of `api` hangs while `web` is denied."""

    target = "agent-1"

    def begin(self) -> None:
        self.run.sidecars.processes["api"].send(signal.SIGSTOP)
        self.run.sidecars.let_in(False)

    def end(self) -> None:
        self.run.sidecars.processes["api"].send(signal.SIGCONT)
        self.run.sidecars.let_in(True)


class TakenPort(faults.Fault):
    """The service `stranger` gets an upstream at a port that another program has. Its Envoy refuses the listener."""

    target = "agent-2"
    PORT = 9103

    def begin(self) -> None:
        self.taken = self.network.socket_of("agent-2", lambda: socket.create_server(("127.0.0.1", self.PORT)))
        self.run.sidecars.register_caller("stranger", {"vault": self.PORT})

    def end(self) -> None:
        self.run.sidecars.register_caller("stranger")
        self.taken.close()


def reconfigure(node: Any, key: str, value: object) -> None:
    config = node.folder / "config.json"
    config.write_text(json.dumps(json.loads(config.read_text()) | {key: value}))
    node.signal(signal.SIGHUP)


class RefusedToken(faults.Fault):
    """An agent's configuration gets a service with a token that the servers don't know."""

    target = "agent"

    def begin(self) -> None:
        reconfigure(self.struck[0], "services", [{"name": "orphan", "token": str(uuid.uuid4())}])

    def end(self) -> None:
        reconfigure(self.struck[0], "services", [])


class FewFiles(faults.Fault):
    """Clients open 200 connections, and the process may open only a few more files than it has then."""

    target = "agent"

    def begin(self) -> None:
        node = self.struck[0]
        self.sockets = [socket.create_connection((node.address, 8500)) for _ in range(200)]
        for one in self.sockets:
            one.sendall(b"GET /v1/kv/never?index=999999999&wait=5m HTTP/1.1\r\nHost: localhost\r\n")
            one.sendall(f"X-Consul-Token: {self.cluster.token}\r\n\r\n".encode())
        time.sleep(2)
        self.limits = resource.prlimit(node.pid, resource.RLIMIT_NOFILE)
        resource.prlimit(node.pid, resource.RLIMIT_NOFILE, (node.resources()["descriptors"] + 25, self.limits[1]))

    def end(self) -> None:
        resource.prlimit(self.struck[0].pid, resource.RLIMIT_NOFILE, self.limits)
        for one in self.sockets:
            one.close()


class LongAbsence(faults.AgentFault):
    """An agent reaches no server, and its clock says that all its certificates have expired."""

    target = "agent-2"

    def begin(self) -> None:
        self.cut_off(self.struck, "reset")
        self.struck[0].set_clock(10 * 366 * 86400)

    def end(self) -> None:
        self.struck[0].set_clock(0)
        super().end()


class FailingBackups(faults.Fault):
    """The servers get a schedule for backups. Until the end, a file is in the place of their folder."""

    target = "all"

    def begin(self) -> None:
        self.place = self.run.folder / "backups"
        self.place.touch()
        schedule = {"snapshot": {"interval": "5s", "retain": 2}, "local_storage": {"path": str(self.place / "kept")}}
        for node in self.struck:
            reconfigure(node, "snapshot_agent", schedule)

    def end(self) -> None:
        self.place.unlink()
        (self.place / "kept").mkdir(parents=True)


HELD: dict[str, type[faults.Fault]] = repairs.FAULTS | {
    "damage": Damage, "roll-back": RollBack, "replace": Replace, "rebuild": Rebuild, "rolling-upgrade": Upgrade,
    "rolling-restart": faults.Stop, "transfer": Transfers, "line": Line, "kill-sidecar": KillSidecar,
    "taken-port": TakenPort, "refused-token": RefusedToken, "few-files": FewFiles, "long-absence": LongAbsence,
    "failing-backups": FailingBackups, "missed-deny": MissedDeny,
}  # fmt: skip


# --- what doctor must say ---


def expected_of(fault: Any) -> Expected | None:
    """None where doctor has nothing to say. A kind of fault that is not listed here is an error."""
    kind, struck = fault.options["kind"], fault.struck
    match kind:
        case "restore" | "grow" | "few-files" | "recover" | "rotate-key" | "shut-out" | "fork" | "return":
            return None
        case "stop" if not struck[0].is_server:
            return None  # the agent has left the cluster
        case "kill" | "power-cut" | "stop" | "pause" | "swap" | "replace" | "rebuild" | "rolling-restart":
            return of_silent(fault.run, struck)
        case "fail-sync":
            return of_silent(fault.run, [node for node in struck if not node.is_running] or struck)
        case "outage" | "one-way" | "long-absence" if fault.options.get("alone") or kind == "long-absence":
            return of_nodes(struck, "agent-unreachable")
        case "outage":
            return of_silent(fault.run, fault.run.members())
        case "one-way" if not struck[0].is_server:
            return Expected(("agent-link-down",), first=struck[0].name)
        case "one-way":
            return of_links(fault.pairs(), "link-one-way")
        case "partition":
            return of_links(fault.network.pairs_of(fault), *SILENT_LINK)
        case "loss" | "rate-limit":
            return of_links(fault.pairs(), "link-lossy", "link-slow")
        case "line" if "delay" in fault.faults:
            return of_links(fault.pairs(), "link-slow")
        case "line":
            return of_links(fault.pairs(), *SILENT_LINK, *(() if "stall" in fault.faults else ("link-lossy",)))
        case "transfer":
            return Expected(("leader-unstable",))
        case "failing-backups":
            return Expected(("backup-failing", "backup-old"))
        case "refused-token":
            return of_nodes(struck, "token-refused", "agent-out-of-sync")
    return of_nodes(struck, CODES[kind])


#: For faults whose finding names the nodes that were struck.
CODES = {
    "starve": "server-starved", "clock": "clock-skew", "disk-full": "disk-full", "slow-sync": "disk-slow",
    "damage": "disk-damaged", "majority-damage": "disk-damaged", "roll-back": "disk-rolled-back",
    "rolling-upgrade": "mixed-versions", "kill-sidecar": "proxy-unconfigured", "taken-port": "proxy-unconfigured",
    "clone": "node-copied", "missed-deny": "proxy-unconfigured",
}  # fmt: skip


def of_silent(run: Any, silent: list[Any]) -> Expected:
    if not silent[0].is_server:
        return of_nodes(silent, "agent-unreachable")
    if len(silent) == run.count:
        return Expected(("no-server",))
    return of_nodes(silent, "no-leader" if len(silent) > run.count // 2 else "server-unreachable")
