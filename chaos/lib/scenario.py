"""Reads scenarios. These are short TOML files:

    about = "One sentence."
    servers = 3            # 3 or 5; --servers overrides it
    agents = 1
    seconds = 60           # duration of the faults; --seconds overrides it
    clients = 16
    pause = 0.02           # average pause of a client between requests, in seconds
    disk = 200             # megabytes: gives each server its own small disk; by default they use the machine's
    watch_disk = true      # records unsynced data; power-cut needs this
    slow_sync = true       # allows slow and failing syncs; slow-sync and fail-sync need this
    clock = true           # allows changes of the wall clocks; clock needs this
    proxy = true           # starts a proxy between each pair of servers; line needs this
    races = 5              # how often the servers first create a cluster, in random order and with kills
    preload = 200          # megabytes of state before the clients start
    no_failures = true     # contains only planned work, so no request may fail
    mesh = true            # services with sidecars beside the first two agents, under default deny: see sidecars.py
    envoy = true           # with mesh: the sidecars are Envoys, from PyPI
    deploy = true          # with envoy: planned work under load, instead of faults and drills: see deploy.py
    health = true          # services beside the agents whose checks always pass: see health.py
    access = true          # turns access control on, and creates and deletes tokens: see revocations.py
    views = true           # checks what the agents answer from their memory, under default deny: see views.py
    datacenters = true     # the cluster is dc2, and clients also reach it through dc1; no drills: see datacenters.py
    peering = true         # the cluster has a peer, and both export services; no drills: see peers.py
    previous = true        # the cluster starts with the released version
    alone = true           # needs an idle machine, so chaos/matrix runs nothing beside it
    expected_log = ["…"]   # regular expressions for errors in the log that this scenario causes

    [shares]               # how many clients run each workload, if not the default
    [config]               # added to the configuration of every server
    [floors]               # minimum numbers for a valid run: operations (per second), elections, snapshots, faults

    [[fault]]              # see faults.py, repairs.py, overload.py, datacenters.py and peers.py
    kind = "kill"
    target = "leader"
    every = [3, 6]
    for = [1, 3]

    [[drill]]              # a fault that is only made as a drill: see drills.py and held.py
    kind = "kill"
    target = "majority"
    alerts = ["SeraiNoLeader"]    # what Prometheus must fire; needs mesh and envoy
"""
import pathlib
import tomllib

import held
import repairs

KNOWN = {
    "about": str, "servers": int, "agents": int, "seconds": int, "clients": int, "pause": (int, float), "disk": int,
    "watch_disk": bool, "slow_sync": bool, "proxy": bool, "clock": bool, "preload": int, "races": int, "expected_log": list,
    "no_failures": bool, "mesh": bool, "envoy": bool, "health": bool, "access": bool, "views": bool, "datacenters": bool,
    "peering": bool, "alone": bool,
    "previous": bool, "deploy": bool, "shares": dict, "config": dict, "floors": dict, "fault": list, "drill": list,
}
FLOORS = {"operations": 50, "elections": 0, "snapshots": 0, "faults": 1}


class Mistake(Exception):
    pass


class Scenario:
    def __init__(self, name, data):
        self.name = name
        for key, value in data.items():
            if key not in KNOWN:
                raise Mistake(f"{name}: unknown key {key}; there are: {', '.join(KNOWN)}")
            if not isinstance(value, KNOWN[key]):
                raise Mistake(f"{name}: {key} must be {KNOWN[key]}, not {value!r}")
        self.about = data.get("about", "")
        self.is_alone: bool = data.get("alone", False)
        self.servers, self.agents = data.get("servers", 3), data.get("agents", 1)
        self.seconds, self.clients = data.get("seconds", 60), data.get("clients", 16)
        self.pause, self.disk = data.get("pause", 0.02), data.get("disk")
        self.watch_disk, self.slow_sync = data.get("watch_disk", False), data.get("slow_sync", False)
        self.proxy, self.clock = data.get("proxy", False), data.get("clock", False)
        self.preload, self.races = data.get("preload", 0), data.get("races", 0)
        self.expected_log, self.shares = data.get("expected_log", []), data.get("shares", {})
        self.mesh, self.health = data.get("mesh", False), data.get("health", False)
        self.envoy, self.access = data.get("envoy", False), data.get("access", False)
        self.no_failures, self.previous = data.get("no_failures", False), data.get("previous", False)
        self.config, self.views = data.get("config", {}), data.get("views", False)
        self.floors = {**FLOORS, **data.get("floors", {})}
        self.faults = data.get("fault", [])
        self.has_flood = any(fault.get("kind") == "flood" for fault in self.faults)
        self.drills = data.get("drill", [])
        self.has_alerts = any(drill.get("alerts") for drill in self.drills)
        for drill in self.drills:
            if drill.get("kind") not in held.HELD:
                raise Mistake(f"{name}: unknown drill {drill.get('kind')!r}; there are: {', '.join(held.HELD)}")
        if self.has_alerts and not (self.mesh and self.envoy):
            raise Mistake(f"{name}: alerts need mesh = true and envoy = true")
        if self.has_flood and (not self.health or self.access or self.previous):
            raise Mistake(f"{name}: the fault flood needs health = true, and neither access nor previous")
        self.deploy = data.get("deploy", False)
        if self.deploy and (not (self.mesh and self.envoy) or self.agents < 3 or self.faults or self.drills or self.previous):
            raise Mistake(f"{name}: deploy needs mesh, envoy and three agents, and takes no fault, drill or previous")
        self.datacenters = data.get("datacenters", False)
        if self.datacenters != any(fault.get("kind") == "cut-datacenters" for fault in self.faults):
            raise Mistake(f"{name}: datacenters = true and the fault cut-datacenters need each other")
        self.peering = data.get("peering", False)
        of_peers = {fault.get("kind") for fault in self.faults} & {"cut-peers", "kill-peer"}
        if len(of_peers) != (2 if self.peering else 0):
            raise Mistake(f"{name}: peering = true and the faults cut-peers and kill-peer need each other")
        if self.peering and self.datacenters:
            raise Mistake(f"{name}: choose either datacenters or peering")
        self.has_two_clusters = self.datacenters or self.peering
        if self.has_two_clusters and (self.proxy or self.access or self.previous or self.disk or self.preload or self.drills):
            raise Mistake(f"{name}: datacenters and peering take no proxy, access, previous, disk, preload or drill")
        if self.mesh and self.agents < 2:
            raise Mistake(f"{name}: mesh needs two agents")
        if (self.mesh or self.views) and self.access:
            raise Mistake(f"{name}: mesh and views have default deny, access has default allow; choose one of them")
        for key in self.floors:
            if key not in FLOORS:
                raise Mistake(f"{name}: floors has no {key}; there are: {', '.join(FLOORS)}")
        for fault in self.faults:
            if fault.get("kind") not in repairs.FAULTS:
                raise Mistake(f"{name}: unknown fault {fault.get('kind')!r}; there are: {', '.join(repairs.FAULTS)}")
            if fault["kind"] == "outage" and not self.views:
                raise Mistake(f"{name}: the fault outage needs views = true")


def load(folder, name):
    path = pathlib.Path(name) if name.endswith(".toml") else folder / f"{name}.toml"
    try:
        return Scenario(path.stem, tomllib.loads(path.read_text()))
    except OSError:
        known = ", ".join(sorted(found.stem for found in folder.glob("*.toml")))
        raise Mistake(f"no scenario {name}; there are: {known}") from None
    except tomllib.TOMLDecodeError as error:
        raise Mistake(f"{path}: {error}") from None


def all_of(folder):
    return [load(folder, path.stem) for path in sorted(folder.glob("*.toml"))]
