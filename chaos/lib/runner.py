"""One run of one scenario: starts a cluster, makes the faults, ends them, checks the state, and judges the history."""
import collections
import concurrent.futures
import itertools
import json
import os
import pathlib
import random
import re
import shutil
import signal
import sqlite3
import subprocess
import sys
import threading
import time
import types

import clients
import consul
import datacenters
import deploy
import doctor
import drills
import faults
import flood
import health
import live
import nodes
import overload
import peers
import probes
import production
import repairs
import report
import revocations
import sidecars
import views
from proxy_control import ProxyControl

SETTLED = 60       # seconds until all servers must have the same state after the faults
JUDGING = 300      # time limit of the judge in seconds
QUIET = 20         # seconds of further work without faults
STEADY_GROWTH = 1.10
ROOM = 96 * 1024   # KiB for queues and caches under load; they have limits
KEPT = 1024        # bytes of memory that a write may keep: its key, and its result for a retry
ENDING = 2 * clients.SESSION_TTL + 5    # seconds until a session that is not renewed must have ended
#: What the judge says of the work of each kind of client: without it nothing was seen of that.
PROMISES = {
    "registers": "single keys and transactions are linearizable", "transactions": "transactions are seen whole",
    "appends": "no acknowledged write is lost, no refused one is there", "counters": "each count is counted once",
    "locks": "locks have one holder, and tokens that rise",
}


class Invalid(Exception):
    """The run is not possible, or its result means nothing."""


class Run:
    def __init__(self, scenario, options, net, here, folder=None):
        self.scenario, self.options, self.network, self.here = scenario, options, net, here
        self.seed = options.seed
        self.random = random.Random(f"{scenario.name}-{self.seed}")
        self.count = options.servers or scenario.servers
        self.seconds = options.seconds or scenario.seconds
        name = f"{'consul-' if options.consul else ''}{scenario.name}-{self.count}-{self.seed}"
        self.folder = folder or pathlib.Path(options.report).resolve() / name
        if self.folder.exists():
            shutil.rmtree(self.folder)
        (self.folder / "nodes").mkdir(parents=True)
        self.copies = self.folder / "copies"
        self.copies.mkdir()
        self.removed = set()
        #: Inodes of snapshots that were changed on purpose: one that nobody has needed since may still be bad.
        self.damaged = set()
        self.membership = types.SimpleNamespace(name="membership")
        self.claims, self.windows, self.open_windows, self.restores = {}, [], {}, []
        self.complaints, self.said, self.unjudged = [], [], []
        #: By term. Who had a disk wiped, or another's, may have voted twice.
        self.leaders = {}
        #: When writing was interrupted on purpose: see report.interruptions.
        self.marks = []
        self.facts = collections.Counter()
        self.phase, self.began = "starts", time.monotonic()
        self.lock = threading.Lock()
        self.proxy = None
        self.crowd, self.client_token = None, ""
        #: What lives beside the agents: sidecars, services that never fall ill.
        self.guests = []
        self.views = None
        self.datacenters = None
        self.peers = None
        #: The datacenter of this cluster, and the number of its first server and agent.
        self.datacenter, self.first = "dc2" if scenario.datacenters else "dc1", 1
        #: By the name of an agent that was cut off from all servers: until when it may be critical.
        self.excused = {}
        #: What doctor and the alerts said of each fault: see drills.py.
        self.drilled = []
        #: How much longer than `QUIET` the clients have worked after the faults.
        self.overtime = 0

    def say(self, text):
        with self.lock:
            self.said.append((time.monotonic(), text))

    def complain(self, text):
        """Reports a broken promise. The judge reports those that it finds itself."""
        with self.lock:
            self.complaints.append(text)

    def mark(self, kind, since, until=None):
        with self.lock:
            self.marks.append((kind, since, until))

    # --- the cluster ---

    def build(self, races):
        shims = self.folder / "shims"
        shims.mkdir()
        for source in sorted((self.here / "shims").glob("*.c")):
            done = subprocess.run(
                ["cc", "-shared", "-fPIC", "-O2", "-o", str(shims / (source.stem + ".so")), str(source), "-ldl", "-lpthread"],
                capture_output=True, text=True)
            if done.returncode:
                raise Invalid(f"{source.name} can't be compiled: {done.stderr}")
        kind, binary = (consul.ConsulCluster, self.options.consul) if self.options.consul else (
            nodes.Cluster, self.options.previous if self.scenario.previous else self.options.binary)
        self.cluster = kind(self.folder / "nodes", self.network, binary, shims, self.count)
        if self.is_production:
            self.cluster.token = production.MANAGEMENT
        for number in range(self.first, self.first + self.count):
            self.prepare(self.cluster.add(f"server-{number}"))
        for number in range(self.first, self.first + self.scenario.agents):
            self.prepare(self.cluster.add(f"agent-{number}"))
        if self.scenario.proxy:
            pairs = itertools.permutations([node.name for node in self.cluster.servers], 2)
            self.proxy = ProxyControl(self.here, self.network, pairs, self.seed, open(self.folder / "proxy.log", "w"))
        for _ in range(races):
            self.race()
        for node in self.cluster.nodes.values():
            node.start()
        self.cluster.wait_for_leader(meanwhile=self.expect_started)
        self.wait_for_voters()
        self.expect_started()
        if self.is_production:
            self.client_token = production.create_tokens(self.cluster.servers[0])
        self.register_clients()
        self.fill(self.scenario.preload)
        if self.scenario.has_flood:
            if not self.cluster.is_ours:
                raise Invalid("a flood needs access control; Benchmarks/overload floods Consul")
            self.flood_token = flood.prepare(self.cluster)

    def expect_started(self):
        """Ends the run if a node has died before the first fault."""
        for node in self.cluster.nodes.values():
            if node.starts and not node.is_running:
                code = node.process.returncode
                how = signal.Signals(-code).name if code < 0 else f"exit status {code}"
                raise Invalid(f"{node.name} ended at its start with {how}: {self.last_words(node)}")

    def register_clients(self):
        """Registers a node for the sessions of the clients. If it were lost, the sessions would end."""
        body = json.dumps({"Node": clients.NODE, "Address": "127.0.0.1"})
        status, _, answer = self.cluster.servers[0].ask("/v1/catalog/register", "PUT", body, timeout=15)
        if status != 200:
            raise Invalid(f"a node can't be registered: {status} {answer[:200]}")

    def race(self):
        """Starts the servers in a random order with pauses. One of them is killed while they look for each other, and may
        lose its data. They must create exactly one cluster, and every server must know what is written to it. Then all data
        is deleted."""
        servers = self.random.sample(self.cluster.servers, self.count)
        unlucky = self.random.choice(servers)
        for node in servers:
            node.start()
            time.sleep(self.random.uniform(0, 0.9))
            if node is unlucky:
                node.kill()
                if self.random.random() < 0.5:
                    node.wipe()
                time.sleep(self.random.uniform(0, 0.9))
        unlucky.start()
        self.cluster.wait_for_leader(meanwhile=self.expect_started)
        self.wait_for_voters()
        end, leaders = time.monotonic() + SETTLED, {None}
        while time.monotonic() < end and (len(leaders) > 1 or not all(leaders)):
            leaders = {node.read("/v1/status/leader") for node in servers}
            time.sleep(0.05)
        if len(leaders) != 1 or not all(leaders):
            self.complain(f"servers that started together follow {leaders}")
        status, _, body = servers[0].ask("/v1/kv/race", "PUT", str(self.seed), timeout=15)
        for node in servers:
            if self.answer(node, "/v1/kv/race?raw") != self.seed:
                self.complain(f"{node.name} does not know what {servers[0].name} was told ({status} {body})")
        self.facts["clusters founded"] += 1
        for node in servers:
            node.kill()
            node.wipe()
        self.begin_new_logs()

    def fill(self, megabytes):
        for number in range(2 * megabytes):
            value = self.random.randbytes(256 * 1024).hex()
            status, _, body = self.cluster.servers[0].ask(f"/v1/kv/fill/{number}", "PUT", value, timeout=30)
            if status != 200:
                raise Invalid(f"the state can't be filled: {status} {body[:200]}")

    def prepare(self, node, expect=True):
        scenario = self.scenario
        own = {"session_ttl_min": "1s"} if self.is_asked else {}
        beside = {"ports": {"grpc": sidecars.XDS}} if scenario.envoy and not self.is_production else None
        extra = own | scenario.config if node.is_server else beside
        if scenario.access:
            extra = revocations.CONFIG | (extra or {})
        if self.is_production:
            extra = production.config(node.is_server) | (extra or {})
        if scenario.has_two_clusters:
            servers = [f"10.77.0.{self.first + number}:{nodes.RPC}" for number in range(self.count)]
            extra = {"datacenter": self.datacenter, "retry_join": servers} | (extra or {})
        node.configure(self.count if expect else None, extra)
        if scenario.clock:
            node.let_clock_be_set()
        if node.is_server and scenario.disk:
            node.disk_of_own(scenario.disk)
        if node.is_server and scenario.slow_sync:
            node.let_syncs_be_slow()
        if node.is_server and scenario.watch_disk:
            node.watch_disk()

    @property
    def is_asked(self):
        """True if the promises are tested one by one after the faults: see probes.py."""
        return self.cluster.is_ours and not self.scenario.previous

    @property
    def is_production(self):
        """True for the setting of production.py. In it, the released version gives proxies at client agents no configuration."""
        wanted = self.scenario.mesh or self.scenario.views or self.scenario.has_flood or self.scenario.has_two_clusters
        return wanted and self.cluster.is_ours and not self.scenario.previous

    def members(self):
        return [node for node in self.cluster.servers if node.name not in self.removed]

    def grow(self):
        """Adds a server, which joins the cluster."""
        name = next(name for name in (f"server-{n}" for n in range(1, 10))
                    if name in self.removed or name not in self.cluster.nodes)
        if name in self.removed:
            node = self.cluster.nodes[name]
            node.wipe()
            self.removed.discard(name)
        else:
            node = self.cluster.add(name)
            self.prepare(node, expect=False)
        self.count += 1
        node.start()
        return node

    def shrink(self, node):
        self.command("operator", "raft", "remove-peer", f"-address={node.address}:{nodes.RPC}")
        self.removed.add(node.name)
        self.count -= 1
        self.note_end(node)

    def note_end(self, node):
        """Stops a node with SIGTERM, and records how long this took."""
        began = time.monotonic()
        complaint = node.stop()
        if complaint and self.cluster.is_ours:
            self.complain(complaint)
        self.facts["slowest stop, ms"] = max(self.facts["slowest stop, ms"], round(1000 * (time.monotonic() - began)))

    def command(self, *words, seconds=60):
        """Runs a command of the program until a server has accepted it."""
        end = time.monotonic() + seconds
        while True:
            node = self.random.choice([node for node in self.members() if node.is_running] or self.members())
            try:
                done = subprocess.run(
                    [str(self.options.binary), *words[:2 if words[0] != "operator" else 3],
                     f"-http-addr={node.address}:{nodes.HTTP}", *words[2 if words[0] != "operator" else 3:]],
                    capture_output=True, text=True, timeout=30, env=os.environ | {"CONSUL_HTTP_TOKEN": self.cluster.token})
                if done.returncode == 0:
                    return done.stdout
                complaint = done.stderr.strip()
            except subprocess.TimeoutExpired:
                complaint = "no answer within 30 s"
            if time.monotonic() > end:
                raise TimeoutError(f"{' '.join(words)}: {complaint}")
            time.sleep(0.3)

    def wait_for_health(self, seconds=SETTLED):
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            try:
                if all(node.ask("/v1/operator/autopilot/health")[0] == 200 for node in self.members()):
                    return
            except (OSError, nodes.http.client.HTTPException):
                pass
            time.sleep(0.1)
        raise TimeoutError(f"the servers were not healthy within {seconds} s")

    def wait_until_repaired(self, node, began, seconds=SETTLED):
        """Waits until a server with changed files runs, votes, and has the state of the leader."""
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            health = node.read("/v1/operator/autopilot/health") if node.is_running else None
            own = [s for s in (health or {}).get("Servers", []) if s["Name"] == node.name]
            if own and own[0]["Healthy"] and own[0]["Voter"]:
                took = round(1000 * (time.monotonic() - began))
                self.facts["slowest repair, ms"] = max(self.facts["slowest repair, ms"], took)
                return
            if not node.is_running:
                self.complain(f"{node.name} ended instead of healing: {self.last_words(node)}")
                return
            time.sleep(0.1)
        self.complain(f"{node.name} was not repaired within {seconds} s")

    def wait_until_taken_in(self, node, seconds=SETTLED):
        """Waits until the new server itself is a voter. Its predecessor may still be in the configuration."""
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            own = ((node.read("/v1/agent/self", timeout=2) or {}).get("Config") or {}).get("NodeID")
            leader = self.cluster.leader()
            found = leader.read("/v1/operator/raft/configuration") if leader else None
            if any(server["ID"] == own and server["Voter"] for server in (found or {}).get("Servers", [])):
                return
            time.sleep(0.1)
        raise TimeoutError(f"{node.name} came back empty and was not taken in within {seconds} s")

    def wait_for_voters(self, seconds=SETTLED):
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            leader = self.cluster.leader()
            found = leader.read("/v1/operator/raft/configuration") if leader else None
            if found and sum(server["Voter"] for server in found["Servers"]) == len(found["Servers"]) == (
                    self.count):
                return
            time.sleep(0.2)
        raise TimeoutError(f"not {self.count} voters within {seconds} s")

    # --- faults ---

    def is_whole(self):
        leader = self.cluster.leader()
        health = leader.read("/v1/operator/autopilot/health") if leader else None
        servers = (health or {}).get("Servers", [])
        return len(servers) == self.count and all(server["Healthy"] and server["Voter"] for server in servers)

    def claim(self, fault, struck):
        """Returns False if another fault of this domain affects one of the nodes."""
        with self.lock:
            wanted = {(fault.domain, node.name) for node in struck}
            if any(wanted & held for held in self.claims.values()):
                return False
            self.claims[fault] = wanted
            return True

    def release(self, fault):
        with self.lock:
            self.claims.pop(fault, None)

    def compare_vote(self, node, voted):
        """After its restart, a server must still know its vote of the same term (dissertation §3.8)."""
        def look():
            end = time.monotonic() + 5
            while time.monotonic() < end:
                told = node.present_vote()
                if not told:
                    time.sleep(0.05)
                    continue
                term, now = told
                if term > voted[0]:
                    return
                self.facts["votes that were remembered"] += now == voted[1]
                if now != voted[1]:
                    said = f"says {now} now" if now else "has forgotten it"
                    self.complain(f"{node.name} voted for {voted[1]} in term {voted[0]}, and {said} in term {term}")
                return
        threading.Thread(target=look, daemon=True).start()

    def open_window(self, fault, began):
        with self.lock:
            self.open_windows[fault] = (began, fault.describe())

    def close_window(self, fault):
        with self.lock:
            began, what = self.open_windows.pop(fault)
            self.windows.append({"what": what, "from": began, "to": time.monotonic_ns()})
            self.facts["faults: " + what.split()[0]] += 1

    def span(self, wish):
        low, high = wish if isinstance(wish, list | tuple) else (wish, wish)
        return self.random.uniform(low, high)

    def strike(self, options, end):
        """Repeats one [[fault]] until `end`."""
        kind = repairs.FAULTS[options["kind"]]
        self.rest(self.span(options.get("after", 1)), end)
        times = options.get("times", 1 << 30)
        while time.monotonic() < end and times > 0:
            fault, began = kind(self, options), time.monotonic_ns()
            if not fault.start():
                time.sleep(0.2)
                continue
            times -= 1
            self.open_window(fault, began)
            if fault.strikes_the_leader and not isinstance(fault, faults.Replace):
                self.mark(fault.label, fault.in_force)
            self.rest(self.span(options.get("for", kind.lasting)), end)
            fault.stop()
            self.close_window(fault)
            self.rest(self.span(options.get("every", [3, 6])), end)

    def rest(self, seconds, end):
        time.sleep(max(0, min(seconds, end - time.monotonic())))

    def break_things(self):
        end = time.monotonic() + self.seconds
        with concurrent.futures.ThreadPoolExecutor(16) as pool:
            waiting = [pool.submit(self.strike, options, end) for options in self.scenario.faults]
            time.sleep(max(0, end - time.monotonic()))
            for one in waiting:
                one.result()

    def heal(self):
        self.network.heal()
        for node in self.cluster.nodes.values():
            if node.is_running and node.stopped:
                node.resume()
            elif not node.is_running and node.name not in self.removed:
                if node.starts:
                    self.complain(f"{node.name} had ended by itself: {self.last_words(node)}")
                node.start()
        self.cluster.wait_for_leader()
        self.wait_for_voters()

    def last_words(self, node):
        lines = (node.folder / "log").read_text(errors="replace").splitlines()
        return lines[-1][:300] if lines else "nothing in its log"

    def troubles(self):
        """Returns the last error in the log of each server."""
        said = []
        for node in self.members():
            lines = (node.folder / "log").read_text(errors="replace").splitlines()
            errors = [line.strip() for line in lines if "[ERROR]" in line or line.startswith("==> Error")]
            said.append(f"{node.name}: {errors[-1][:200] if errors else 'no error'}")
        return "; ".join(said)

    # --- the state after the run ---

    def survey(self):
        """Returns the final state of each server for the judge, and whether all are equal."""
        records, states, hashes = [], {}, {}
        for node in self.members():
            # After a linearizable read, the server's own state contains everything that was acknowledged.
            keys = self.answer(node, "/v1/kv/append/?keys") or []
            now = time.monotonic_ns()
            records.append({"client": 0, "key": "append/", "kind": "survey", "call": now, "returned": now,
                            "view": node.name, "names": keys})
            counts = {row["Key"]: {"result": clients.base64.b64decode(row["Value"]).decode()}
                      for row in self.answer(node, "/v1/kv/counter/?recurse") or []}
            # Also report missing counters, with the value 0.
            for key in clients.Counters.keys if "counters" in self.crowd.kinds else ():
                records.append({"client": 0, "key": key, "kind": "total", "call": now, "returned": now, "view": node.name,
                                **counts.get(key, {})})
            hashes[node.name] = (((node.read("/v1/agent/self") or {}).get("Stats") or {}).get("raft") or {}).get("state_hash")
            states[node.name] = (self.answer(node, "/v1/kv/?recurse&stale"), self.answer(node, "/v1/session/list?stale"))
        different = [name for name in states if states[name] != next(iter(states.values()))]
        if different:
            self.complain(f"the servers hold different states: {', '.join(different)} not as {next(iter(states))}")
        by_index = {}
        for name, text in hashes.items():
            index, _, digits = (text or "").partition(":")
            if by_index.setdefault(index, digits) != digits:
                self.complain(f"the servers' state hashes differ at {index}: {hashes}")
        return records

    def answer(self, node, path):
        end = time.monotonic() + 60
        while time.monotonic() < end:
            try:
                status, _, body = node.ask(path, timeout=15)
                if status == 200:
                    return json.loads(body)
                if status == 404:
                    return None
            except (OSError, ValueError, nodes.http.client.HTTPException):
                pass
            time.sleep(0.2)
        raise TimeoutError(f"{node.name} does not answer {path}")

    def expect_no_sessions(self, deadline):
        """No client renews a session any more. All sessions must end and release their locks."""
        if not self.cluster.is_ours:
            return
        left = None
        while left is None or (left and time.monotonic() < deadline + 1):
            left = self.answer(self.members()[0], "/v1/session/list") or []
            time.sleep(0.5 if left else 0)
        if left:
            self.complain(f"{len(left)} sessions live that nobody has renewed for {ENDING} s: {left[0]['ID']} for one")
        held = [row["Key"] for row in self.answer(self.members()[0], "/v1/kv/lock/?recurse") or [] if row.get("Session")]
        if held and not left:
            self.complain(f"{len(held)} locks are held by sessions that have ended: {held[0]} for one")

    def expect_no_findings(self):
        """Doctor may only report what the test still does: a probe loses a node, and some clients use deleted tokens."""
        def is_true(finding):
            return finding["Subjects"] == [probes.GHOST] or (
                finding["Code"] == "token-refused" and (self.scenario.access or self.scenario.views))

        is_ours = all(node.binary == self.options.binary for node in self.cluster.nodes.values())
        if is_ours and self.options.only != "history":
            began = time.monotonic()
            doctor.Doctor(self).wait_for_silence(f"{2 * QUIET} s after the last fault", QUIET, is_true)
            self.overtime = time.monotonic() - began

    def resources(self):
        return {node.name: (node.starts, node.resources()) for node in self.cluster.nodes.values()}

    def compare_resources(self, before, rested):
        """After the faults, no file descriptors or threads may remain, and memory may only grow by the data that clients
        write."""
        written = self.crowd.counts()[1]
        for node in self.cluster.nodes.values():
            now, (starts, then), (_, calm) = node.resources(), before.get(node.name, (0, None)), rested[node.name]
            # While a snapshot is written or loaded, the state can be in memory twice.
            room = 8 * 1024 + 2 * 1024 * self.scenario.preload
            if now and calm and now["memory"] > calm["memory"] * STEADY_GROWTH + room:
                self.complain(f"{node.name}: memory grew from {calm['memory']} to {now['memory']} KiB in {QUIET / 2:.0f} s")
            if not now or not then or node.starts != starts:
                continue  # after a restart, there is nothing to compare with
            for what in ("descriptors without a peer", "threads"):
                if now[what] > then[what] * STEADY_GROWTH + 4:
                    self.complain(f"{node.name}: {what} grew from {then[what]} to {now[what]}")
            growth = now["memory"] - then["memory"]
            self.facts["most memory that a process gained, KiB"] = max(
                self.facts["most memory that a process gained, KiB"], growth)
            if growth > then["memory"] * (STEADY_GROWTH - 1) + ROOM + room + KEPT * written / 1024:
                self.complain(f"{node.name}: memory grew from {then['memory']} to {now['memory']} KiB in {written} writes")

    def check_databases(self):
        for node in self.cluster.nodes.values():
            for path in sorted(node.data.rglob("*")):
                if not path.is_file() or path.is_symlink() or self.may_be_bad(path):
                    continue
                with open(path, "rb") as file:
                    if file.read(16) != b"SQLite format 3\0":
                        continue
                database = sqlite3.connect(path)
                try:
                    verdict = [row[0] for row in database.execute("PRAGMA integrity_check")]
                except sqlite3.DatabaseError as error:
                    verdict = [str(error)]
                finally:
                    database.close()
                if verdict != ["ok"]:
                    self.complain(f"{node.name}: {path.name}: {verdict[0].splitlines()[0]}")

    def may_be_bad(self, path):
        """True for files that were damaged on purpose, and for incomplete snapshots, which are checked before they are used."""
        return ".damaged" in path.name or path.suffix == ".part" or path.stat().st_ino in self.damaged

    #: This is an error in every scenario.
    APART = re.compile(r"differs from the leader's")
    ALARMING = re.compile(r"\[(ERROR|CRITICAL)\]|Fatal error|invariant|Program crashed|Illegal instruction|Segmentation", re.I)

    def begin_new_logs(self) -> None:
        """Checks the logs of the stopped servers and puts them aside, because a new cluster counts its terms from 1."""
        self.scan_logs(self.members())
        self.leaders.clear()
        for node in self.members():
            (node.folder / "log").rename(node.folder / f"log.{node.starts}")

    def scan_logs(self, among=None):
        expected = [re.compile(text) for text in self.scenario.expected_log]
        for node in among or self.cluster.nodes.values():
            with open(node.folder / "log", errors="replace") as log:
                found = [line.strip() for line in log if self.APART.search(line) or (
                    self.ALARMING.search(line) and not any(one.search(line) for one in expected))]
            if found and self.cluster.is_ours:
                self.complain(f"{node.name}'s log: {found[0][:300]}" + (f" (and {len(found) - 1} more)" if found[1:] else ""))
            with open(node.folder / "log", errors="replace") as log:
                text = log.read()
            for term in re.findall(self.cluster.elections + r"(\d+)", text) if self.cluster.is_ours else ():
                if self.leaders.setdefault(term, node.name) != node.name:
                    self.complain(f"{self.leaders[term]} and {node.name} both led in term {term}")
            self.facts["elections"] += len(re.findall(self.cluster.elections, text))
            self.facts["snapshots"] += text.count(": snapshot written: ")

    # --- the run ---

    def perform(self):
        self.build(self.scenario.races)
        far = {}
        if self.scenario.datacenters:
            if not self.cluster.is_ours:
                raise Invalid("Consul links its datacenters in another way")
            home = Run(self.scenario, self.options, self.network, self.here, self.folder / "nodes/dc1")
            self.datacenters = datacenters.Datacenters(self, home)
            self.guests.append(self.datacenters)
            far = self.datacenters.join()
        if self.scenario.peering:
            if not self.cluster.is_ours:
                raise Invalid("Consul's peers connect in another way")
            east = Run(self.scenario, self.options, self.network, self.here, self.folder / "nodes/east")
            self.peers = peers.Peers(self, east)
            self.guests.append(self.peers)
            self.peers.establish()
        addresses = [*far, *(node.address for node in self.cluster.nodes.values())]
        self.crowd = clients.Crowd(
            self.folder, addresses, self.options.clients or self.scenario.clients, self.seed, self.scenario.shares,
            self.scenario.pause, self.cluster.is_ours, self.cluster.is_ours and not self.scenario.previous, self.client_token,
            far=far)
        self.crowd.start()
        self.guests += [guest(self) for wanted, guest in (
            (self.scenario.mesh, sidecars.Sidecars), (self.scenario.health, health.Vigil),
            (self.scenario.access, revocations.Revocations)) if wanted]
        if self.scenario.views:
            self.views = views.Views(self)
            self.guests.insert(0, self.views)
        bystanders = overload.Bystanders(self) if self.scenario.has_flood else None
        if bystanders:
            self.guests.append(bystanders)
        for guest in self.guests:
            guest.start()
        self.phase = "works"
        time.sleep(5)
        before = self.resources()
        self.phase, self.broken_from = "breaks", time.monotonic()
        self.break_things()
        self.phase = "heals"
        self.heal()
        for guest in self.guests:
            if isinstance(guest, sidecars.Sidecars):
                guest.follow_upgrade()
        if self.datacenters:
            self.datacenters.heal()
        if self.peers:
            self.peers.heal()
        if bystanders:
            bystanders.settle()
        self.phase = "works again"
        self.crowd.healed.set()
        healed = time.monotonic()
        asked = probes.Probes(self) if self.is_asked else None
        if asked:
            asked.begin()
        time.sleep(QUIET / 2)
        rested = self.resources()
        time.sleep(QUIET / 2)
        self.compare_resources(before, rested)
        self.expect_no_findings()
        if not self.crowd.end():
            self.complain("clients were still waiting for an answer a minute after the end")
        for text in self.crowd.failures():
            self.complain(f"a client could not go on: {text}")
        self.phase = "looks"
        for guest in self.guests:
            guest.settle()
            guest.end()
        if asked:
            asked.end()
        self.expect_no_sessions(max(healed, asked.moved if asked else 0) + ENDING)
        records = self.survey()
        for node in self.cluster.agents + self.cluster.servers:  # agents first, because the servers must record that they leave
            self.note_end(node)
        if self.peers:
            self.peers.stop()
        if self.cluster.is_ours:
            self.check_databases()
        self.scan_logs()
        self.phase = "judges"
        self.write_history(records)
        return self.judge()

    def write_history(self, records):
        lines = [json.dumps(record) for record in records]
        lines += [json.dumps({"client": 0, "key": "backup", "kind": "restore", "call": saved, "returned": restored})
                  for saved, restored in self.restores]
        lines += [json.dumps({"client": 0, "key": window["what"], "kind": "fault", "call": window["from"],
                              "returned": window["to"]}) for window in self.windows]
        for path in sorted(self.folder.glob("history-*.jsonl")):
            lines += path.read_text().splitlines()
            path.unlink()
        unanswered = sorted(self.folder.glob("unanswered-*.txt"))
        (self.folder / "unanswered.txt").write_text("".join(path.read_text() for path in unanswered))
        for path in unanswered:
            path.unlink()
        lines.sort(key=lambda line: json.loads(line)["call"])
        (self.folder / "history.jsonl").write_text("\n".join(lines) + "\n")
        (self.folder / "faults.json").write_text(json.dumps(self.windows, indent=1) + "\n")

    def judge(self):
        try:
            done = subprocess.run(
                [self.options.judge, "--format", "json", str(self.folder / "history.jsonl")], capture_output=True, text=True,
                timeout=JUDGING)
        except subprocess.TimeoutExpired:
            raise Invalid(f"the judge needed more than {JUDGING} s") from None
        if done.returncode not in (0, 1, 2) or not done.stdout:
            raise Invalid(f"the judge said: {done.stderr}")
        findings = json.loads(done.stdout)
        judged = {finding["promise"] for finding in findings}
        self.unjudged = sorted({promise for kind, promise in PROMISES.items() if kind in self.crowd.kinds} - judged)
        return findings

    def find_failures(self, times):
        """If a scenario contains only planned work, no request may fail, except while its node is stopped."""
        for outcome, what in ((-1, "had no answer"), (0, "were refused")):
            failed = [row for row in times if row[2] == outcome]
            self.facts[f"requests that {what}"] = len(failed)
            if failed and self.scenario.no_failures:
                at = (failed[0][0] - times[0][0]) / 1e9
                self.complain(f"{len(failed)} requests {what}, the first {at:.1f} s after the beginning")

    def shortfalls(self, times):
        """Returns the reasons why the result of this run means too little."""
        operations, _, _, _ = self.crowd.counts()
        floors = self.scenario.floors
        duration = self.seconds + 5 + QUIET + self.overtime
        struck = sum(count for name, count in self.facts.items() if name.startswith("faults: "))
        found = [f"nothing was judged of: {promise}" for promise in self.unjudged]
        for guest in self.guests:
            found += guest.shortfalls(self.seconds)
        for what, have, need in (
                ("operations", operations, floors["operations"] * duration), ("faults", struck, floors["faults"]),
                ("elections", self.facts["elections"], floors["elections"]),
                ("snapshots", self.facts["snapshots"], floors["snapshots"])):
            if have < need:
                found.append(f"{have} {what}, at least {need:.0f} are needed")
        calm = [row for row in times if not any(
            w["from"] <= row[0] + row[1] and row[0] <= w["to"] + 5e9 for w in self.windows)]
        lost = sum(row[2] == -1 for row in calm)
        if calm and lost > 0.05 * len(calm):
            found.append(f"{lost} of {len(calm)} outcomes outside fault windows are unknown: more than 5 %")
        return found


def perform(scenario, options, net, here):
    """The history's run and the drills, each with a cluster of its own. Returns the exit status."""
    run = Run(scenario, options, net, here)
    if scenario.deploy:
        return report.write(run, *attempt(run, lambda: deploy.perform(run)))
    findings, trouble = attempt(run, run.perform) if scenario.faults and options.only != "drills" else ([], None)
    if not options.consul and options.only != "history" and not scenario.has_flood and not scenario.has_two_clusters:
        second = Run(scenario, options, net, here, run.folder / "drills")
        _, second_trouble = attempt(second, drills.Drills(second).perform)
        run.drilled, trouble = second.drilled, trouble or second_trouble
        run.complaints += [f"drills: {text}" for text in second.complaints]
        slowest = "slowest answer of doctor, ms"
        run.facts[slowest] = max(run.facts[slowest], second.facts[slowest])
    return report.write(run, findings, trouble)


def attempt(run, work):
    """Returns the findings of `work`, and why it was not possible. Afterwards nothing of the cluster runs."""
    scenario, net = run.scenario, run.network
    view = live.View(run)
    view.start()
    findings, trouble = [], None
    try:
        findings = work()
    except TimeoutError as error:
        if run.phase in ("starts", "works"):
            trouble = str(error)
        else:
            run.complain(f"while it {run.phase}: {error}; {run.troubles()}")
    except (Invalid, sidecars.Failed, RuntimeError, OSError) as error:
        trouble = f"{type(error).__name__}: {error}"
    finally:
        if run.crowd:
            run.crowd.stop.set()
        for guest in run.guests:
            guest.kill()
        for node in getattr(run, "cluster", nodes).nodes.values() if hasattr(run, "cluster") else ():
            node.kill()
            if scenario.disk and node.is_server:
                subprocess.run(["umount", str(node.data)], capture_output=True)
        if run.proxy:
            run.proxy.close()
        net.clear()
        view.stop()
    return findings, trouble


__all__ = ["perform", "sys"]
