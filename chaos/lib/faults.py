"""Faults, and how to repair them. A fault is a class with `begin` and `end`. `FAULTS` contains all of them.

`kind` in a [[fault]] of a scenario names the fault. The description of each class lists its options. All faults have these:

    target   leader (default for most), follower, any, all, majority, minority, agent, random subset, or a node's name
    every    seconds between the end of a fault and the next one: a number or [minimum, maximum]
    for      duration in seconds: a number or [minimum, maximum]
    after    seconds before the first fault
    times    how often the fault happens at most

A node has at most one fault at a time in each of three domains: process, network and disk.
"""
import math
import os
import shutil
import signal
import subprocess
import threading
import time
from typing import Any


class Fault:
    target, lasting, domain = "leader", (1, 4), "process"

    def __init__(self, run, options):
        self.run, self.options, self.cluster, self.random = run, options, run.cluster, run.random
        self.network = run.network
        self.struck = []
        #: The time when the fault took effect, in nanoseconds of the monotonic clock.
        self.in_force = None

    def choose(self):
        """Chooses the nodes for this time. Returns none if the target is not possible now."""
        wish = self.options.get("target", self.target)
        servers = self.run.members()
        if wish in self.cluster.nodes:
            return [self.cluster.nodes[wish]]
        if wish == "agent":
            return [self.random.choice(self.cluster.agents)] if self.cluster.agents else []
        if wish == "all":
            return servers
        if wish == "any":
            return [self.random.choice(servers)]
        if wish == "majority":
            return self.random.sample(servers, len(servers) // 2 + 1)
        if wish == "random subset":
            return self.random.sample(servers, self.random.randint(1, len(servers)))
        leader = self.cluster.leader()
        if wish == "leader":
            return [leader] if leader else []
        followers = [node for node in servers if node is not leader]
        if wish == "follower":
            return [self.random.choice(followers)]
        if wish == "minority":
            return self.random.sample(followers, (len(servers) - 1) // 2)
        raise ValueError(f"target: unknown {wish!r}")

    def start(self):
        struck = self.choose()
        if not struck or not self.run.claim(self, self.claimed(struck)):
            return False
        self.struck = struck
        self.begin()
        self.in_force = self.in_force or time.monotonic_ns()
        return True

    @property
    def label(self):
        """A description of the fault without its nodes."""
        return self.describe().removesuffix(self.names).rstrip() + " of the leader"

    @property
    def strikes_the_leader(self):
        return self.options.get("target", self.target) == "leader"

    def claimed(self, struck):
        """The nodes that no other fault of the same domain may affect meanwhile."""
        return struck

    def stop(self):
        try:
            self.end()
        finally:
            self.run.release(self)

    @property
    def names(self):
        return ", ".join(node.name for node in self.struck)

    def describe(self):
        return f"{self.options['kind']} {self.names}"

    def begin(self):
        raise NotImplementedError

    def end(self):
        raise NotImplementedError

    def in_turn(self, option: str, default: list[Any]) -> Any:
        """An option that is one value or a list. The values of a list take turns, so that even a short run has several."""
        wish = self.options.get(option, default)
        return wish[(self.run.seed + len(self.run.windows)) % len(wish)] if isinstance(wish, list) else wish

    def pairs(self):
        """All pairs of an affected server and another one, in both directions."""
        for node in self.struck:
            for other in self.run.members():
                if other is not node:
                    yield node.name, other.name
                    yield other.name, node.name


# --- processes ---

class Kill(Fault):
    """Kills the process with SIGKILL, and starts it again at the end."""

    def begin(self) -> None:
        for node in self.struck:
            node.signal(signal.SIGKILL)
        self.in_force = time.monotonic_ns()
        for node in self.struck:
            node.wait(10)

    #: Their disks say what they promised: it is compared with what they say when they are back.
    keeps_disk = True

    def end(self):
        for node in self.struck:
            voted = node.remembered_vote() if node.is_server and self.keeps_disk else None
            if voted and not voted[1] and node.has_led(voted[0]):
                self.run.complain(f"{node.name} led in term {voted[0]}, and its disk knows of no vote in it")
            node.start()
            if voted and voted[1]:
                self.run.compare_vote(node, voted)


class PowerCut(Kill):
    """Kills the process with SIGKILL. Data that was not synced is lost, partly written or kept at random. All affected nodes
    fail at the same moment."""

    def begin(self):
        super().begin()
        for node in self.struck:
            done = node.cut_power(self.random.getrandbits(32))
            self.run.say(f"power cut {node.name}: {done['unsynced']} changes unsynced, "
                         f"{sum(done['files'].values())} sectors and {len(done['names undone'])} names lost")
            self.run.facts["changes unsynced at power cuts"] += done["unsynced"]
            self.run.facts["sectors changed by power cuts"] += sum(done["files"].values())
            self.run.facts["names undone by power cuts"] += len(done["names undone"])


class Stop(Kill):
    """Stops the process with SIGTERM, as an operator does. A leader hands over leadership first."""

    def begin(self):
        for node in self.struck:
            self.run.note_end(node)


class Pause(Fault):
    """Pauses the process with SIGSTOP. It exists, but does not answer."""
    lasting = (0.1, 5)

    def begin(self):
        for node in self.struck:
            node.pause()

    def end(self):
        for node in self.struck:
            node.resume()


class Starve(Fault):
    """The process gets only `percent` of its processor time, in slices of 50 ms."""

    def begin(self):
        self.over = threading.Event()
        self.thread = threading.Thread(target=self.slice, daemon=True)
        self.thread.start()

    def slice(self):
        runs = 0.05 * self.options.get("percent", 10) / 100
        while not self.over.is_set():
            for node in self.struck:
                node.pause()
            self.over.wait(0.05 - runs)
            for node in self.struck:
                node.resume()
            time.sleep(runs)

    def end(self):
        self.over.set()
        self.thread.join()


class Clock(Fault):
    """The wall clock of the target jumps by `offset` seconds. With `strobe` it jumps forward and back five times a second."""

    def begin(self):
        self.over = threading.Event()
        self.offset = self.random.choice((1, -1)) * self.options.get("offset", 3600)
        self.thread = threading.Thread(target=self.strobe if self.options.get("strobe") else self.jump, daemon=True)
        self.thread.start()

    def jump(self):
        for node in self.struck:
            node.set_clock(self.offset)

    def strobe(self):
        while not self.over.wait(0.2):
            for node in self.struck:
                node.set_clock(self.random.choice((0, self.offset, -self.offset)))

    def end(self):
        self.over.set()
        self.thread.join()
        for node in self.struck:
            node.set_clock(0)


# --- the network between servers; clients can still reach all of them ---

class NetworkFault(Fault):
    domain, target = "network", "any"

    def end(self):
        self.network.heal(self)


class Partition(NetworkFault):
    """`shape` (one, or a list to choose from): isolate (the target can't reach the others), halves, ring (each server reaches
    a different majority), bridge (one server reaches both halves), one-way (packets from the target are lost; with `inbound`,
    packets to it). `how`: drop or reset; by default one of them at random."""

    def begin(self):
        shape = self.options.get("shape", "isolate")
        self.shape = self.random.choice(shape) if isinstance(shape, list) else shape
        self.how = self.options.get("how") or self.random.choice(("drop", "reset"))
        servers = [node.name for node in self.run.members()]
        self.random.shuffle(servers)
        {"isolate": self.isolate, "halves": self.halves, "bridge": self.bridge, "ring": self.ring,
         "one-way": self.one_way}[self.shape](servers)
        self.network.apply()

    def isolate(self, servers):
        own = [node.name for node in self.struck]
        self.network.divide(self, *[[name] for name in own], [n for n in servers if n not in own], how=self.how)

    def halves(self, servers):
        half = len(servers) // 2
        self.network.divide(self, servers[:half], servers[half:], how=self.how)

    def bridge(self, servers):
        half = len(servers) // 2
        self.network.divide(self, servers[1:half + 1], servers[half + 1:], how=self.how)

    def ring(self, servers):
        """In a ring of n servers, each reaches the (n−1)/2 nearest, half on each side. Three servers form a chain."""
        count = len(servers)
        for position in range(count):
            for step in range(1, count // 2 + 1):
                if step > max(1, (count - 1) // 4) or count == 3 and position == 0:
                    self.network.cut_both(self, servers[position], servers[(position + step) % count], self.how)

    def one_way(self, servers):
        own = [node.name for node in self.struck]
        for one in own:
            for other in (name for name in servers if name not in own):
                self.network.cut(self, *((other, one) if self.options.get("inbound") else (one, other)), how=self.how)

    def describe(self):
        return f"partition {self.shape} ({self.how}) {self.names}"


class Loss(NetworkFault):
    """`percent` of all packets between the target and other servers are lost, in both directions."""

    def begin(self):
        for pair in self.pairs():
            self.network.lose(self, *pair, self.options.get("percent", 20))
        self.network.apply()


class RateLimit(NetworkFault):
    """Limits the traffic between the target and each other server to `kilobytes` per second in each direction. The rest is
    lost."""

    def begin(self):
        for pair in self.pairs():
            self.network.limit(self, *pair, self.options.get("kilobytes", 100))
        self.network.apply()


class Line(NetworkFault):
    """Faults of a bad connection between the target and every other server, in both directions, through the proxy. `faults`:
    see proxy.py; one, or a list to choose from."""

    def begin(self):
        wish = self.options["faults"]
        self.faults = self.random.choice(wish) if isinstance(wish, list) else wish
        for pair in self.pairs():
            self.run.proxy.set(*pair, self.faults)

    def end(self):
        for pair in self.pairs():
            self.run.proxy.set(*pair, {})

    def describe(self):
        return "line " + ", ".join(f"{key} {value}" for key, value in self.faults.items()) + f" {self.names}"


# --- disks ---

class DiskFull(Fault):
    """Fills the disk of the target, and frees it at the end. The process must keep running."""
    domain = "disk"

    def begin(self):
        for node in self.struck:
            node.fill_disk()

    def end(self):
        for node in self.struck:
            node.free_disk()


class SlowSync(Fault):
    """Each sync takes `milliseconds` longer: a number or [minimum, maximum]."""
    domain = "disk"

    def begin(self):
        self.delay = round(self.run.span(self.options.get("milliseconds", [50, 5000])))
        for node in self.struck:
            node.delay_syncs(self.delay)

    def end(self):
        for node in self.struck:
            node.delay_syncs(0)

    def describe(self):
        return f"slow-sync {self.delay} ms {self.names}"

    @property
    def label(self):
        least = max(least for least in (0, 500, 1000, 2000, 4000) if least <= self.delay)
        return f"syncs that take {least} ms or more, on the leader"


class FailSync(Kill):
    """Makes syncs fail. After the first failed sync of the log, the process must end by itself within a second. It is started
    again at the end. A server that writes nothing into its log keeps running."""
    LIFE = 1.0

    def begin(self):
        for node in self.struck:
            node.let_syncs_fail()
        end = time.monotonic() + 5
        waiting = list(self.struck)
        while waiting and time.monotonic() < end:
            waiting = [node for node in waiting if not self.has_ended(node)]
            time.sleep(0.01)
        for node in self.struck:
            node.delay_syncs(0)
        for node in waiting:
            if node.failed_sync and not node.wait(self.LIFE):
                self.run.complain(f"{node.name} went on for a second after a failed sync")
                node.kill()

    def has_ended(self, node):
        failed, is_over = node.failed_sync, not node.is_running
        took = time.monotonic() - (failed or time.monotonic_ns()) / 1e9
        if failed and is_over:
            self.run.facts["syncs that failed"] += 1
            self.run.facts["longest life after a failed sync, ms"] = max(
                self.run.facts["longest life after a failed sync, ms"], round(1000 * took))
            if took > self.LIFE + 0.1:
                self.run.complain(f"{node.name} ended {took:.1f} s after a failed sync, not within {self.LIFE:.0f}")
        return is_over


class Healing(Kill):
    """A server finds other files than it has written. It must repair itself from the leader after its start."""
    keeps_disk = False
    target = "follower"

    def start(self):
        """Starts only while all servers are running, because data that two of three servers lose can't be repaired."""
        return self.run.is_whole() and super().start()

    def end(self):
        began = time.monotonic()
        super().end()
        for node in self.struck:
            self.run.wait_until_repaired(node, began)


class Damage(Healing):
    """Kills the server, changes its files and starts it again. `how`: flip (one bit) or truncate. `file`: log, wal, snapshot
    or promise."""
    FILES = {"log": "raft/raft.db", "wal": "raft/raft.db-wal", "snapshot": "raft/snapshots/*.db", "promise": "raft/promise"}

    def begin(self):
        super().begin()
        for node in self.struck:
            wish = self.options.get("file", list(self.FILES))
            kind = self.random.choice(wish) if isinstance(wish, list) else wish
            files = [path for path in sorted(node.data.glob(self.FILES[kind])) if path.stat().st_size]
            if files:
                self.change(node, self.random.choice(files))

    def change(self, node, path):
        how = self.options.get("how", ["flip", "truncate"])
        how = self.random.choice(how) if isinstance(how, list) else how
        size = path.stat().st_size
        at = self.random.randrange(size)
        with open(path, "r+b") as file:
            if how == "truncate":
                file.truncate(at)
            else:
                file.seek(at)
                byte = file.read(1)[0]
                file.seek(at)
                file.write(bytes([byte ^ 1 << self.random.randrange(8)]))
        if path.parent.name == "snapshots":
            self.run.damaged.add(path.stat().st_ino)
        self.run.say(f"damage: {node.name} {path.name}: {how} at {at} of {size}")
        self.run.facts[f"damage: {how} {path.name.split('-')[0]}"] += 1


class RollBack(Healing):
    """Replaces the data directory with a copy from some faults ago."""

    def begin(self):
        super().begin()
        for node in self.struck:
            copy = self.run.copies / node.name
            if copy.exists():
                shutil.rmtree(node.data)
                shutil.move(copy, node.data)
                self.run.facts["directories rolled back"] += 1
            else:
                shutil.copytree(node.data, copy)


class Swap(Kill):
    """Swaps the data directories of two servers. They must refuse to start, and say why. Swaps them back at the end."""
    keeps_disk = False
    target = "majority"

    def begin(self):
        super().begin()
        self.swap()
        for node in self.struck[:2]:
            node.start()
        for node in self.struck[:2]:
            if node.wait(10):
                words = self.run.last_words(node)
                self.run.say(f"swap: {node.name} said: {words}")
                if "the data directory belongs to" not in words:
                    self.run.complain(f"{node.name} refused another server's data and did not say why: {words}")
            else:
                self.run.complain(f"{node.name} runs on another server's data")

    def swap(self):
        one, other = (node.data for node in self.struck[:2])
        aside = one.with_name("aside")
        os.rename(one, aside)
        os.rename(other, one)
        os.rename(aside, other)

    def end(self):
        for node in self.struck:
            node.kill()
        self.swap()
        super().end()


class MajorityDamage(Kill):
    """Damages the logs of a majority that includes the leader. Entries that they have confirmed are gone, so they must not
    form a quorum. No write may be acknowledged until the correct files are back at the end. (While the leader is running, it
    can repair any number of other servers, because it has all committed entries.)"""
    keeps_disk = False

    def choose(self):
        leader, servers = self.cluster.leader(), self.run.members()
        others = [node for node in servers if node is not leader]
        return [leader, *self.random.sample(others, len(servers) // 2)] if leader else []

    def begin(self):
        super().begin()
        self.kept = {}
        for node in self.struck:
            self.kept[node.name] = self.run.copies / f"{node.name}-true"
            shutil.copytree(node.data, self.kept[node.name])
            path = node.data / "raft/raft.db"
            size = path.stat().st_size
            with open(path, "r+b") as file:
                for _ in range(64):
                    at = self.random.randrange(size)
                    file.seek(at)
                    byte = file.read(1)[0]
                    file.seek(at)
                    file.write(bytes([byte ^ 1 << self.random.randrange(8)]))
            (node.data / "raft/raft.db-wal").unlink(missing_ok=True)
            node.start()
        time.sleep(4)
        self.before = self.run.crowd.counts()[1]

    def end(self):
        if self.run.crowd.counts()[1] > self.before:
            self.run.complain("writes were acknowledged while a majority's logs were damaged")
        for node in self.struck:
            self.run.say(f"majority-damage: {node.name} says: {self.run.last_words(node)}")
            node.kill()
            shutil.rmtree(node.data)
            shutil.move(self.kept[node.name], node.data)
        super().end()


# --- changes of the cluster ---

class Membership(Kill):
    """Only one such fault at a time, and only while all servers are running. A cluster of three does not survive the loss of
    two disks."""
    keeps_disk = False

    def start(self):
        if not self.run.is_whole():
            return False
        return super().start()

    def claimed(self, struck):
        return [self.run.membership, *struck]


class Replace(Membership):
    """Kills a server and deletes its data. It starts again empty, with the same name. `kill_leader`: also kills the leader
    while the server joins."""
    target = "follower"

    def begin(self):
        super().begin()
        for node in self.struck:
            node.wipe()
            node.start()
        if self.options.get("kill_leader"):
            time.sleep(self.random.uniform(0, 1.5))
            leader = self.cluster.leader()
            if leader and leader not in self.struck:
                leader.kill()
                time.sleep(self.random.uniform(0.2, 2))
                leader.start()

    def end(self) -> None:
        for node in self.struck:
            self.run.wait_until_taken_in(node)
        self.run.wait_for_voters()


class Grow(Membership):
    """Adds two servers, and removes them again. `kill_leader`: kills the leader in the middle, both times."""
    target = "all"

    def claimed(self, struck):
        return [self.run.membership]

    def begin(self):
        self.struck = [self.run.grow() for _ in range(2)]
        self.disturb()
        self.run.wait_for_voters()

    def disturb(self):
        if self.options.get("kill_leader"):
            time.sleep(self.random.uniform(0, 1.5))
            leader = self.cluster.leader()
            if leader and leader not in self.struck:
                leader.kill()
                time.sleep(self.random.uniform(0.2, 2))
                leader.start()

    def end(self):
        for node in self.struck:
            self.run.shrink(node)
            self.disturb()
        self.run.wait_for_voters()


class Restore(Fault):
    """Saves a backup at the beginning and restores it at the end, while clients are working. This removes acknowledged writes
    on purpose, so the judge is informed."""
    target, lasting = "all", (3, 6)

    def claimed(self, struck):
        return []

    def begin(self) -> None:
        self.file = self.run.folder / f"backup-{time.monotonic_ns()}.snap"
        self.saved_at = time.monotonic_ns()
        self.run.command("snapshot", "save", str(self.file))

    def end(self):
        began = time.monotonic_ns()
        self.run.command("snapshot", "restore", str(self.file))
        self.run.restores.append((self.saved_at, time.monotonic_ns()))
        self.run.facts["slowest restore, ms"] = max(
            self.run.facts["slowest restore, ms"], round((time.monotonic_ns() - began) / 1e6))
        self.file.unlink()


class Transfer(Fault):
    """Transfers leadership to another server, as during planned work."""
    target, lasting = "any", (0, 0)

    def begin(self):
        began = time.monotonic_ns()
        self.run.command("operator", "raft", "transfer-leader")
        self.run.mark("a transfer", began, time.monotonic_ns())

    def end(self):
        pass


class RollingRestart(Fault):
    """Stops each server with SIGTERM and starts it again, one after another, the leader last. Then restarts the new leader
    once more."""
    target, lasting = "all", (0, 0)

    def begin(self):
        self.restart_all(None)

    def restart_all(self, binary: Any) -> None:
        """`binary`: the program that the servers run from then on. None: the same as before."""
        leader = self.cluster.wait_for_leader()
        order = [node for node in self.run.members() if node is not leader] + [leader, None]
        for node in order:
            node = node or self.cluster.wait_for_leader()
            began = time.monotonic_ns()
            self.run.note_end(node)
            node.binary = binary or node.binary
            node.start()
            self.run.wait_for_health()
            self.run.mark("a server's restart", began, time.monotonic_ns())
            self.run.facts["servers restarted"] += 1

    def end(self):
        pass


class RollingUpgrade(RollingRestart):
    """A rolling restart from the previous release to this version, then back, and so on. The agents come last."""

    def begin(self):
        options = self.run.options
        is_new = self.cluster.servers[0].binary == options.binary
        binary = options.previous if is_new else options.binary
        self.restart_all(binary)
        # In between, agents of one version use servers of the other version.
        time.sleep(self.random.uniform(0, 5))
        for node in self.cluster.agents:
            self.run.note_end(node)
            node.binary = binary
            node.start()
        self.run.facts["downgrades" if is_new else "upgrades"] += 1


# --- client agents and their servers; views.py checks the agents ---

class AgentFault(NetworkFault):
    """Only one such fault at a time, so that it is known which servers an agent can reach. Between two of them there
    are 11 s, because views.py gives agents 10 s to catch up."""

    def start(self) -> bool:
        is_calm = all(time.monotonic_ns() > window["to"] + 11e9 for window in self.run.windows)
        return is_calm and self.run.is_whole() and super().start()

    def claimed(self, struck: list[Any]) -> list[Any]:
        return [self.run.membership]

    def cut_off(self, agents: list[Any], how: str) -> None:
        """The agents reach no server, so the servers may take them for dead."""
        for agent in agents:
            self.run.excused[agent.name] = math.inf
            for server in self.run.members():
                self.network.cut_calls(self, agent.name, server.name, how)
        self.network.apply()

    def end(self) -> None:
        super().end()
        for name, until in list(self.run.excused.items()):
            self.run.excused[name] = min(until, time.monotonic() + 10)


class OneWay(AgentFault):
    """Calls fail in one direction. `how` (one, or a list): see `Network.cut_calls`. With `target = "agent"`, an agent can call
    only one server that it did not use; with `alone`, none. Otherwise a server that an agent uses can't call the other servers;
    with `inbound`, they can't call it."""

    def choose(self) -> list[Any]:
        self.agent = self.random.choice(self.cluster.agents)
        self.used = self.network.callees(self.agent.name)
        if len(self.used) != 1:
            return []
        return [self.agent] if self.options.get("target") == "agent" else [self.cluster.nodes[name] for name in self.used]

    def begin(self) -> None:
        self.how = self.in_turn("how", ["drop", "replies", "reset"])
        if self.options.get("alone"):
            return self.cut_off(self.struck, self.how)
        own = self.struck[0].name
        others = [node.name for node in self.run.members() if node.name not in self.used]
        if self.struck == [self.agent]:
            others = [*self.used, *self.random.sample(others, len(others) - 1)]
        for other in others:
            self.network.cut_calls(self, *((other, own) if self.options.get("inbound") else (own, other)), self.how)
        self.network.apply()

    def end(self) -> None:
        has_left = not self.options.get("alone") and bool(self.network.callees(self.agent.name) - self.used)
        self.run.facts["agents that left a server behind a one-way link"] += has_left
        super().end()

    def describe(self) -> str:
        return " ".join(["one-way", *(word for word in ("alone", "inbound") if self.options.get(word)), f"({self.how})", self.names])


class Outage(AgentFault):
    """An agent restarts while it reaches no server. It must answer with what it knew. All servers are killed; with `alone` they
    go on, and the agent's packets to them are lost. `signal` (one, or a list) ends the agent: TERM or KILL."""
    target = "agent"

    def begin(self) -> None:
        agent, self.signal = self.struck[0], self.in_turn("signal", ["TERM", "KILL"])
        if self.options.get("alone"):
            self.cut_off([agent], "drop")
        else:
            for node in self.run.members():
                node.kill()
        time.sleep(self.random.uniform(3, 6))
        stopped = time.monotonic()
        agent.kill() if self.signal == "KILL" else self.run.note_end(agent)
        agent.start()
        if self.run.views:
            self.run.views.expect_memory(agent, stopped, self.signal == "KILL")

    def end(self) -> None:
        super().end()
        for node in self.run.members():
            node.start()
        self.run.wait_for_voters()

    def describe(self) -> str:
        return f"outage {'alone ' if self.options.get('alone') else ''}(SIG{self.signal}) {self.names}"


class Rebuild(Restore):
    """Saves a backup at the beginning. At the end, all servers are lost. New ones with the same key create a cluster, and get the
    backup. The agents keep running. Every second time they reach the new servers only after the restore."""

    def end(self) -> None:
        servers = self.run.members()
        for node in servers:
            node.kill()
        self.run.begin_new_logs()
        if self.in_turn("hidden", [True, False]):
            for agent in self.cluster.agents:
                for node in servers:
                    self.network.cut_calls(self, agent.name, node.name, "reset")
            self.network.apply()
        for node in servers:
            node.wipe()
            node.start()
        self.run.wait_for_voters()
        super().end()
        self.network.heal(self)


FAULTS = {
    "kill": Kill, "power-cut": PowerCut, "stop": Stop, "pause": Pause, "starve": Starve, "clock": Clock,
    "partition": Partition, "loss": Loss, "rate-limit": RateLimit, "line": Line,
    "disk-full": DiskFull, "slow-sync": SlowSync, "fail-sync": FailSync, "damage": Damage, "roll-back": RollBack,
    "swap": Swap, "majority-damage": MajorityDamage,
    "replace": Replace, "grow": Grow, "restore": Restore, "transfer": Transfer, "rolling-restart": RollingRestart,
    "rolling-upgrade": RollingUpgrade, "one-way": OneWay, "outage": Outage, "rebuild": Rebuild,
}
