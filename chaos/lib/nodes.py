"""The processes of a cluster, each in its own network. Starts, stops, queries and damages them."""
import http.client
import json
import os
import pathlib
import re
import shutil
import signal
import sqlite3
import struct
import socket
import subprocess
import sys
import tempfile
import threading
import time

import powercut
from network import run

HTTP, RPC = 8500, 8300
Address = tuple[str, int]


def ask(address, path, method="GET", body=None, timeout=5, token="", headers=None):
    """Returns (status, headers, body). Raises OSError or HTTPException if there is no answer."""
    connection = http.client.HTTPConnection(address, HTTP, timeout=timeout)
    try:
        connection.request(method, path, body, ({"X-Consul-Token": token} if token else {}) | (headers or {}))
        answer = connection.getresponse()
        return answer.status, answer.headers, answer.read()
    finally:
        connection.close()


def _replace(path, text):
    """Replaces the content of a file atomically."""
    draft = path.with_name(path.name + ".new")
    draft.write_text(text)
    os.replace(draft, path)


def connections(process: int | str | None) -> set[tuple[Address, Address]]:
    """The local and the remote end of each established connection in the network of a process. Empty if it has ended."""
    def address(text: str) -> Address:
        host, port = text.split(":")
        return socket.inet_ntoa(int(host, 16).to_bytes(4, sys.byteorder)), int(port, 16)

    try:
        rows: list[list[str]] = [row.split() for row in pathlib.Path(f"/proc/{process}/net/tcp").read_text().splitlines()]
    except OSError:
        return set()
    established: str = "01"
    return {(address(row[1]), address(row[2])) for row in rows if row[3] == established}


class Node:
    def __init__(self, cluster, name):
        self.cluster, self.name, self.is_server = cluster, name, name.startswith("server")
        self.folder = cluster.folder / name
        self.address = cluster.network.add(name)
        self.process = None
        self.stopped = False
        self.preload, self.environment, self.prefix = [], {}, []
        self.binary = cluster.binary
        self.starts, self.started = 0, 0
        #: Two faults may have to do with one disk: it is filled while its power is cut.
        self.disk_lock = threading.RLock()

    @property
    def data(self):
        return self.folder / "data"

    def configure(self, expect, extra=None):
        """Writes config.json. With `expect`, so many servers create a cluster. None: the server joins an existing one."""
        self.data.mkdir(mode=0o700, parents=True, exist_ok=True)
        shutil.copy(self.cluster.keys / ("server.token" if self.is_server else "agent.token"), self.folder / "join.token")
        os.chmod(self.folder / "join.token", 0o600)
        configuration = {
            "node_name": self.name, "datacenter": "dc1", "data_dir": str(self.data), "bind_addr": self.address,
            "client_addr": self.address, "ports": {"http": HTTP, "server": RPC},
            "retry_join": [f"10.77.0.{number}:{RPC}" for number in range(1, 6)], "retry_interval": "1s",
            "join_token_file": str(self.folder / "join.token"), "limits": {"http_max_conns_per_client": 4096},
        }
        if self.is_server:
            configuration |= {"server": True}
            if expect:
                configuration["bootstrap_expect"] = expect
        for key, value in (extra or {}).items():
            old = configuration.get(key)
            configuration[key] = {**old, **value} if isinstance(old, dict) and isinstance(value, dict) else value
        (self.folder / "config.json").write_text(json.dumps(configuration, indent=2) + "\n")

    # --- life ---

    @property
    def is_running(self):
        return self.process is not None and self.process.poll() is None

    def start(self):
        if self.is_running:
            return
        environment = {**os.environ, **self.environment}
        if self.preload:
            environment["LD_PRELOAD"] = ":".join(map(str, self.preload))
        with open(self.folder / "log", "ab") as log:
            self.process = subprocess.Popen(
                self.cluster.network.command(
                    self.name, *self.prefix, str(self.binary), "agent", "-config-file", str(self.folder / "config.json")),
                stdout=log, stderr=log, stdin=subprocess.DEVNULL, env=environment, start_new_session=True)
        self.starts += 1
        self.started = time.monotonic()
        self.stopped = False

    def signal(self, number):
        if self.is_running:
            self.process.send_signal(number)

    def remembered_vote(self):
        """Reads the term and the id of the candidate from the disk of a stopped server; the id is None if it has not voted.
        Returns None if they can't be read."""
        try:
            # Open the database read-only, so that the server finds it unchanged at its next start.
            with tempfile.TemporaryDirectory() as folder:
                for name in ("raft.db", "raft.db-wal"):
                    if (self.data / "raft" / name).exists():
                        shutil.copy(self.data / "raft" / name, folder)
                database = sqlite3.connect(folder + "/raft.db")
                try:
                    term, vote = database.execute("SELECT term, vote FROM hard WHERE id = 1").fetchone()
                finally:
                    database.close()
            return term, f"{vote & 0xFFFF_FFFF_FFFF_FFFF:016x}" if vote else None
        except (OSError, sqlite3.Error, TypeError):
            return None

    def has_led(self, term):
        log = (self.folder / "log").read_text(errors="replace")
        return re.search(self.cluster.elections + rf"{term}\b", log) is not None

    def present_vote(self):
        """Asks the process for (term, id of the candidate); the id is None if it has not voted. Returns None without an
        answer."""
        status = ((self.read("/v1/agent/self", timeout=2) or {}).get("Stats") or {}).get("raft") or {}
        found = re.fullmatch(r"(nobody|[0-9a-f-]{36}) in term (\d+)", status.get("voted_for", ""))
        if not found:
            return None
        return int(found[2]), None if found[1] == "nobody" else found[1].replace("-", "")[:16]

    def kill(self):
        """Ends the process immediately with SIGKILL. Returns when it has ended."""
        self.signal(signal.SIGKILL)
        self.wait(10)

    def stop(self, seconds=20):
        """Stops the process with SIGTERM. Returns what went wrong, or None."""
        if not self.is_running:
            return None
        self.signal(signal.SIGTERM)
        if not self.wait(seconds):
            self.kill()
            return f"{self.name} did not stop within {seconds} s of SIGTERM"
        if self.process.returncode == -signal.SIGTERM and time.monotonic() - self.started < 2:
            return None  # it did not handle signals yet
        if self.process.returncode != 0:
            return f"{self.name} ended with status {self.process.returncode} after SIGTERM"
        return None

    def wait(self, seconds):
        if self.process is None:
            return True
        try:
            self.process.wait(seconds)
            return True
        except subprocess.TimeoutExpired:
            return False

    def pause(self):
        self.stopped = True
        self.signal(signal.SIGSTOP)

    def resume(self):
        self.stopped = False
        self.signal(signal.SIGCONT)

    def cut_power(self, seed):
        """The older content can be larger than the current one. So a full disk is emptied first and filled again afterwards."""
        self.kill()
        with self.disk_lock:
            was_full = self.is_full
            if was_full:
                self.free_disk()
            done = powercut.cut(self.data, self.journal, seed)
            if was_full:
                self.fill_disk()
        return done

    # --- disks ---

    FILLERS = {"filler": "1M", "filler-2": "4k", "filler-3": "512"}

    @property
    def is_full(self):
        return (self.data / "filler").exists()

    def fill_disk(self):
        with self.disk_lock:
            for name, size in self.FILLERS.items():
                subprocess.run(["dd", "if=/dev/zero", f"of={self.data / name}", f"bs={size}"], capture_output=True)

    def free_disk(self):
        with self.disk_lock:
            for name in self.FILLERS:
                (self.data / name).unlink(missing_ok=True)

    @property
    def journal(self):
        return self.folder / "powercut.journal"

    def watch_disk(self):
        """From the next start on, records which data is not synced."""
        self.preload.append(self.cluster.shims / "powercut.so")
        self.environment |= {"POWERCUT_DIR": str(self.data), "POWERCUT_JOURNAL": str(self.journal)}

    def let_syncs_be_slow(self):
        self.delay_syncs(0)
        self.preload.append(self.cluster.shims / "sync.so")
        self.environment |= {"SYNC_CONTROL": str(self.folder / "sync-delay"), "SYNC_FATAL": "/raft/raft.db"}

    def delay_syncs(self, milliseconds):
        """`milliseconds` is a number or "fail"."""
        _replace(self.folder / "sync-delay", str(milliseconds))

    def let_syncs_fail(self):
        (self.folder / "sync-delay.failed").unlink(missing_ok=True)
        self.delay_syncs("fail")

    @property
    def failed_sync(self):
        """The time of the first failed sync of the log since `let_syncs_fail`, in nanoseconds of the monotonic clock. None if
        there was none."""
        try:
            return int((self.folder / "sync-delay.failed").read_text())
        except (OSError, ValueError):
            return None

    # --- clocks ---

    def let_clock_be_set(self):
        self.set_clock(0)
        self.preload.append(self.cluster.shims / "clock.so")
        self.environment["CLOCK_CONTROL"] = str(self.folder / "clock")

    def set_clock(self, seconds):
        """Sets the wall clock `seconds` ahead of the correct time. The monotonic clock does not change."""
        path = self.folder / "clock"
        # Write into the existing file, because the program has mapped it into memory.
        with open(path, "r+b" if path.exists() else "wb") as file:
            file.write(struct.pack("=q", seconds))

    def wipe(self):
        for path in self.data.iterdir():
            shutil.rmtree(path) if path.is_dir() else path.unlink()

    def disk_of_own(self, megabytes):
        """Creates a small ext4 file system for the data directory, before the first start."""
        image = self.folder / "disk"
        run("truncate", "-s", f"{megabytes}M", str(image))
        run("mkfs.ext4", "-q", "-F", str(image))
        try:
            run("mount", "-o", "loop", str(image), str(self.data))
        except RuntimeError:
            # An ordinary user can't use loop devices. A file system in memory can be full, too.
            run("mount", "-t", "tmpfs", "-o", f"size={megabytes}M,mode=700", "tmpfs", str(self.data))
        shutil.rmtree(self.data / "lost+found", ignore_errors=True)

    # --- requests ---

    def ask(self, path, method="GET", body=None, timeout=5):
        return ask(self.address, path, method, body, timeout, self.cluster.token)

    def read(self, path, timeout=5):
        """Returns the JSON of the answer. None without an answer."""
        try:
            status, _, body = self.ask(path, timeout=timeout)
            return json.loads(body) if status == 200 else None
        except (OSError, ValueError, http.client.HTTPException):
            return None

    def client_connections(self) -> int:
        """The HTTP connections that the test's clients hold open. Clients move between nodes at random. This counts their
        ends, so a connection that only the node keeps open still shows as a leak."""
        return sum(remote == (self.address, HTTP) for _, remote in connections("self"))

    def node_connections(self) -> int:
        """The connections that a node opens to a server on demand, so their number follows the leader and the agents' choice.
        Each node may have two to each server. A further one, or one that the other end has closed, shows as a leak."""
        own: set[tuple[Address, Address]] = connections(self.pid)
        count: int = 0
        for other in self.cluster.nodes.values():
            if other is not self:
                shared = own & {(remote, local) for local, remote in connections(other.pid)}
                count += min(2, sum(local[1] == RPC for local, _ in shared))
                count += min(2, sum(remote[1] == RPC for _, remote in shared))
        return count

    def resources(self):
        """Returns the number of open file descriptors, threads and resident KiB of the process. None if it does not run.
        The pages of the program don't count: an agent unmaps them after its start, and they come back one by one."""
        pid = self.pid
        try:
            status = pathlib.Path(f"/proc/{pid}/status").read_text()
            descriptors = len(os.listdir(f"/proc/{pid}/fd"))
            return {
                "descriptors": descriptors,
                "descriptors without a peer": descriptors - self.client_connections() - self.node_connections(),
                "threads": int(status.split("Threads:")[1].split()[0]),
                "memory": int(status.split("RssAnon:")[1].split()[0]),
            }
        except (OSError, IndexError):
            return None

    @property
    def pid(self):
        """`ip netns exec` replaces itself with the program, so both have the same pid."""
        return self.process.pid if self.process else None


class Cluster:
    node = Node
    #: What a server logs when it begins to lead.
    #: A regular expression; the first text is that of version 0.2.0.
    elections = ": (?:leads|became the leader): term="
    is_ours = True
    #: The token of the runner's requests, if they need one.
    token = ""

    def __init__(self, folder, network, binary, shims, count):
        self.folder, self.network, self.binary, self.shims = pathlib.Path(folder), network, binary, shims
        self.keys, self.count = self.folder / "keys", count
        self.nodes = {}
        self.found()

    def found(self):
        """Creates what every node needs before the first start."""
        run(str(self.binary), "cluster", "init", "-out", str(self.keys))

    def add(self, name):
        self.nodes[name] = self.node(self, name)
        return self.nodes[name]

    @property
    def servers(self):
        return [node for node in self.nodes.values() if node.is_server]

    @property
    def agents(self):
        return [node for node in self.nodes.values() if not node.is_server]

    def leader(self, among=None):
        """Returns the server that most answering servers name as the leader, if it agrees. Otherwise None."""
        votes = {}
        for node in among or self.servers:
            if node.is_running:
                said = node.read("/v1/status/leader", timeout=1)
                if said:
                    votes[said.split(":")[0]] = votes.get(said.split(":")[0], 0) + 1
        if not votes:
            return None
        address = max(votes, key=votes.get)
        return next((node for node in self.servers if node.address == address), None)

    def wait_for_leader(self, seconds=60, meanwhile=lambda: None):
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            meanwhile()
            leader = self.leader()
            if leader and leader.is_running:
                return leader
            time.sleep(0.1)
        raise TimeoutError(f"no leader within {seconds} s")
