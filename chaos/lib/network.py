"""Gives each node its own network, and makes network faults.

`enter` creates a network, mount and process namespace for the whole run. When the run ends for any reason, the kernel removes
all its interfaces, rules and processes. Inside, each node has a network namespace with the address 10.77.0.N, connected by a
bridge. The runner and the clients have the address 10.77.0.254.
"""
import ctypes
import os
import subprocess
import sys
import threading

CLIENTS = "10.77.0.254"
AGENTS = 100        # the last byte of an agent's address is greater than this
RPC = 8300
_libc = ctypes.CDLL(None, use_errno=True)
_NEWNET = 0x40000000


def enter():
    """Runs this program again in new namespaces. For an ordinary user, this includes a user namespace."""
    if os.environ.get("SERAI_CHAOS_INSIDE") == "1":
        return
    own = [] if os.getuid() == 0 else ["--map-root-user"]
    command = ["unshare", *own, "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc",
               sys.executable, *sys.argv]
    try:
        os.execvpe("unshare", command, {**os.environ, "SERAI_CHAOS_INSIDE": "1"})
    except OSError as error:
        print(f"chaos/run: unshare can't be run ({error}); it comes with util-linux", file=sys.stderr)
        sys.exit(2)


def run(*command, text=None):
    done = subprocess.run(command, input=text, capture_output=True, text=True)
    if done.returncode != 0:
        raise RuntimeError(f"{' '.join(command)}: {done.stderr.strip() or done.returncode}")
    return done.stdout


def is_server(address):
    return int(address.rsplit(".", 1)[1]) < AGENTS


class Network:
    """Nodes are identified by name. Faults are firewall rules. They take effect with `apply`, and end with `heal`."""

    def __init__(self):
        run("mount", "-t", "tmpfs", "-o", "mode=755", "tmpfs", "/run")
        run("ip", "link", "set", "lo", "up")
        run("ip", "link", "add", "name", "br0", "address", "02:00:00:00:00:fe", "type", "bridge")
        run("ip", "addr", "add", CLIENTS + "/24", "dev", "br0")
        run("ip", "link", "set", "br0", "up")
        self.addresses = {}
        self.lock = threading.RLock()
        self.rules = {}      # node → [(owner, input rule)]
        self.changed = set()
        self.redirects = {}  # node → its connections that go through the proxy

    def add(self, name):
        kind, number = name.rsplit("-", 1)
        address = f"10.77.0.{int(number) + (0 if kind == 'server' else AGENTS)}"
        outside = f"v-{kind[0]}{number}"
        run("ip", "netns", "add", name)
        run("ip", "link", "add", "name", outside, "type", "veth", "peer", "name", "eth0", "netns", name)
        run("ip", "link", "set", outside, "master", "br0", "up")
        for command in (f"addr add {address}/24 dev eth0", "link set eth0 up", "link set lo up"):
            run("ip", "-n", name, *command.split())
        self.addresses[name] = address
        self.rules[name] = []
        return address

    def command(self, name, *command):
        """Returns the command line that runs a command in a node's network."""
        return ["ip", "netns", "exec", name, *command]

    def socket_of(self, name, make):
        """Calls `make` on this thread in a node's network. The sockets that it creates stay in that network."""
        own = os.open("/proc/thread-self/ns/net", os.O_RDONLY)
        other = os.open(f"/run/netns/{name}", os.O_RDONLY)
        try:
            if _libc.setns(other, _NEWNET) != 0:
                raise OSError(ctypes.get_errno(), f"setns {name}")
            return make()
        finally:
            _libc.setns(own, _NEWNET)
            os.close(own)
            os.close(other)

    # --- faults: each has an owner, and `heal` removes all faults of an owner ---

    def cut(self, owner, source, target, how="drop"):
        """Blocks all packets from `source` to `target`. `how`: drop, or reset, which ends TCP connections immediately."""
        address = self.addresses[source]
        if how == "reset":
            self._rule(owner, target, f"ip saddr {address} meta l4proto tcp reject with tcp reset")
        self._rule(owner, target, f"ip saddr {address} drop")

    def cut_calls(self, owner: object, caller: str, callee: str, how: str = "drop") -> None:
        """`caller` can't open or use a connection to the RPC port of `callee`. Connections in the other direction work. `how`:
        drop, reset, or replies: connections open and requests arrive, but no data comes back."""
        if how == "replies":
            # A packet without data has at most 80 bytes.
            self._rule(owner, caller, f"ip saddr {self.addresses[callee]} tcp sport {RPC} meta length > 80 drop")
        else:
            verdict = "reject with tcp reset" if how == "reset" else "drop"
            self._rule(owner, callee, f"ip saddr {self.addresses[caller]} tcp dport {RPC} {verdict}")

    def callees(self, name: str) -> set[str]:
        """The servers to which this node has a connection."""
        words = run(*self.command(name, "ss", "-Htn", "state", "established", f"dport = :{RPC}")).split()
        return {other for other, address in self.addresses.items() if f"{address}:{RPC}" in words}

    def pairs_of(self, owner: object) -> list[tuple[str, str]]:
        """The source and the target of each rule of this owner."""
        names = {address: name for name, address in self.addresses.items()}
        return [(names[text.split()[2]], target) for target, rules in self.rules.items() for own, text in rules if own is owner]

    def cut_both(self, owner, one, other, how="drop"):
        self.cut(owner, one, other, how)
        self.cut(owner, other, one, how)

    def divide(self, owner, *groups, how="drop"):
        """Members of different groups can't reach each other. Clients can still reach all."""
        for position, group in enumerate(groups):
            for one in group:
                for other in (name for others in groups[position + 1:] for name in others):
                    self.cut_both(owner, one, other, how)

    def lose(self, owner, source, target, percent):
        self._rule(owner, target,
                   f"ip saddr {self.addresses[source]} numgen random mod 1000 < {round(percent * 10)} drop")

    def limit(self, owner, source, target, kilobytes):
        self._rule(owner, target, f"ip saddr {self.addresses[source]} limit rate over {kilobytes} kbytes/second "
                                  f"burst {kilobytes} kbytes drop")

    def apply(self):
        """Applies all changed rules, one node after another."""
        with self.lock:
            for name in sorted(self.changed):
                if name in self.addresses:
                    self._write(name)
            self.changed.clear()

    def heal(self, owner=None):
        """Removes the faults of the owner, or all faults."""
        with self.lock:
            for name, rules in self.rules.items():
                left = [rule for rule in rules if owner is not None and rule[0] is not owner]
                if len(left) != len(rules):
                    self.rules[name] = left
                    self.changed.add(name)
        self.apply()

    def redirect(self, source, target, port):
        """Redirects connections from `source` to the RPC port of `target` to `port` on the loopback address of `source`. Both
        ends see the real addresses."""
        self.redirects.setdefault(source, []).append(
            f"ip daddr {self.addresses[target]} tcp dport {RPC} meta mark != 7 dnat to 127.0.0.1:{port}")
        self._write(source)

    def _rule(self, owner, name, text):
        with self.lock:
            self.rules[name].append((owner, text))
            self.changed.add(name)

    def clear(self):
        """Removes all nodes and ends their processes."""
        for name in self.addresses:
            subprocess.run(["ip", "netns", "del", name], capture_output=True)
            kind, number = name.rsplit("-", 1)
            subprocess.run(["ip", "link", "del", f"v-{kind[0]}{number}"], capture_output=True)
        self.addresses, self.rules, self.redirects = {}, {}, {}

    def _write(self, name):
        lines = ["flush ruleset", "table ip chaos {", "chain incoming {", "type filter hook input priority 0;"]
        lines += [text for _, text in self.rules[name]] + ["}"]
        if self.redirects.get(name):
            lines += ["chain leaving {", "type nat hook output priority -100;", *self.redirects[name], "}"]
        run(*self.command(name, "nft", "-f", "-"), text="\n".join(lines + ["}"]) + "\n")
