"""One careless caller. It sends the costliest requests that we know, without a token or with a small one.

The scenario `overload` and Benchmarks/overload use it on their own clusters. It runs in a process of its own, and has
an address of its own. It ignores `Retry-After`.
"""

import collections
import contextlib
import dataclasses
import json
import os
import selectors
import socket
import subprocess
import sys
import threading
import time
import urllib.parse
import uuid
from collections.abc import Callable
from typing import Any

import network
import nodes
from http2 import Streams

SOURCE = "10.77.0.253"
RULES = """
key_prefix "flood/" { policy = "write" }
service "flooded" { policy = "read" }
node_prefix "" { policy = "read" }
"""
FILTER = urllib.parse.quote('Output matches "(?i)' + "(?:[^#]?){1000}" * 4 + '#"')
#: MiB. A node that passes this is killed, so that the machine survives.
FATAL_MEMORY = 3072


def operation(verb: str, key: str) -> dict[str, Any]:
    return {"KV": {"Verb": verb, "Key": key, **({"Value": "eA=="} if verb == "set" else {})}}


@dataclasses.dataclass(frozen=True)
class Volley:
    """Requests that are sent at once, again and again. `{new}` in the path is another UUID each time."""

    path: str
    count: int
    #: "small", "none" or "made up".
    token: str = "small"
    #: With a body, the method is PUT.
    body: str = ""
    #: Seconds after which the caller hangs up, and seconds until the next volley.
    patience: float = 10
    pause: float = 1
    reads: bool = True
    #: The requests are streams of HTTP/2. Their bodies never end, and their responses are not read.
    is_http2: bool = False


UNKNOWN_SESSION = {"Session": {"Verb": "delete", "Session": {"ID": str(uuid.uuid4())}}}
TREES = [operation("set", "flood/x")] + [operation("get-tree", "hidden/")] * 60
VOLLEYS = {
    "filters on hidden rows": Volley(f"agent/checks?index=1&filter={FILTER}", 4, "none", patience=2),
    "filters": Volley(f"health/checks/flooded?filter={FILTER}", 4, patience=2),
    "trees in a write": Volley("txn", 20, body=json.dumps(TREES)),
    "large trees": Volley("txn", 1, body=json.dumps([operation("get-tree", "flood/large/")])),
    "large writes without a token": Volley(
        "txn", 10, "none", json.dumps([UNKNOWN_SESSION, operation("get-tree", "k" * 500_000)])
    ),
    "unknown sessions": Volley("session/destroy/{new}", 20, "none", "{}"),
    "large reads": Volley("kv/flood/large/?recurse", 16, pause=3),
    "unread responses": Volley("kv/flood/large/?recurse", 60, reads=False),
    "long names": Volley("kv/{new}/" + "x" * 60_000 + "/?keys", 20, "none", pause=0.5),
    "views of keys": Volley("kv/{new}/?keys&stale", 20, "none", pause=0.2),
    "views of services": Volley("health/service/{new}?stale", 20, "none", pause=0.2),
    "made-up tokens": Volley("agent/self", 20, "made up", pause=0.5),
    "waits": Volley("kv/none/?recurse&index=999999999&wait=5m", 8300, "none", patience=40, is_http2=True),
    "unfinished bodies": Volley("acl/policy", 150, "none", " " * 2_000_000, patience=20, is_http2=True),
    "unread streams": Volley("kv/flood/large/0", 500, patience=20, is_http2=True),
}


def put(node: Any, path: str, body: object) -> Any:
    """A write with the operator's token, which must succeed."""
    status, _, text = node.ask(path, "PUT", body if isinstance(body, bytes) else json.dumps(body), timeout=30)
    if status != 200:
        raise RuntimeError(f"PUT {path} at {node.name}: {status} {text[:200]}")
    return json.loads(text or "null")


def create_token(node: Any, name: str, rules: str) -> str:
    put(node, "/v1/acl/policy", {"Name": name, "Rules": rules})
    return str(put(node, "/v1/acl/token", {"Policies": [{"Name": name}]})["SecretID"])


def prepare(cluster: Any) -> str:
    """Writes the rows that make the requests costly. Returns the small token."""
    network.run("ip", "addr", "replace", f"{SOURCE}/24", "dev", "br0")
    server, result = cluster.wait_for_leader(), {"Status": "passing", "Output": "all is well. " * 300}
    for number in range(20):
        put(server, f"/v1/kv/flood/large/{number}", os.urandom(500_000))
    for first in range(0, 1800, 60):
        put(server, "/v1/txn", [operation("set", f"hidden/{number}") for number in range(first, first + 60)])
    for number in range(100):
        rows = {"Service": {"Service": "flooded"}, "Check": {"Name": "c", "ServiceID": "flooded", **result}}
        put(server, "/v1/catalog/register", {"Node": f"flooded-{number}", "Address": "192.0.2.1", **rows})
    for node in cluster.nodes.values():
        for number in range(5):
            put(node, "/v1/agent/check/register", {"Name": f"hidden-{number}", "TTL": "24h", "Status": "passing"})
            put(node, f"/v1/agent/check/update/hidden-{number}", result)
    return create_token(server, "flood", RULES)


class Flood:
    """Floods `targets` until `end`, and notes the memory of all nodes meanwhile."""

    def __init__(self, cluster: Any, targets: list[Any], token: str) -> None:
        #: The most MiB that each node had.
        self.memory: dict[str, int] = dict.fromkeys(cluster.nodes, 0)
        words = [sys.executable, "-B", __file__, token, *(node.address for node in targets)]
        # Linux shares the processors among sessions. The other callers must not wait behind the threads of the flood.
        self.process = subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, start_new_session=True)
        threading.Thread(target=self.watch, args=(cluster,), daemon=True).start()

    def watch(self, cluster: Any) -> None:
        while self.process.returncode is None:
            for name, node in cluster.nodes.items():
                self.memory[name] = max(self.memory[name], (node.resources() or {}).get("memory", 0) >> 10)
                if self.memory[name] > FATAL_MEMORY:
                    node.kill()
            time.sleep(0.2)

    def end(self) -> dict[str, dict[str, int]]:
        """For each volley: how many requests were sent, and how many got each status over HTTP/1.1."""
        output = self.process.communicate(timeout=60)[0]
        if self.process.returncode:
            raise RuntimeError(f"the flood has ended with status {self.process.returncode}")
        return dict(json.loads(output))


class Sender:
    """Repeats one volley at one node."""

    def __init__(self, volley: Volley, address: str, token: str, counts: collections.Counter[str]) -> None:
        self.volley, self.address, self.token, self.counts = volley, address, token, counts

    def repeat(self) -> None:
        send: Callable[[contextlib.ExitStack], None] = self.send_streams if self.volley.is_http2 else self.send
        while True:
            with contextlib.ExitStack() as stack:
                send(stack)
            time.sleep(self.volley.pause)

    def request(self) -> tuple[str, str, str]:
        """The method, the path and the token."""
        new = str(uuid.uuid4())
        token = {"small": self.token, "none": "", "made up": new}[self.volley.token]
        return "PUT" if self.volley.body else "GET", "/v1/" + self.volley.path.replace("{new}", new), token

    def connect(self, port: int, stack: contextlib.ExitStack) -> socket.socket:
        made = stack.enter_context(socket.socket())
        made.settimeout(5)
        # Otherwise each closed connection would block its port for all nodes, for a minute.
        made.setsockopt(socket.IPPROTO_IP, getattr(socket, "IP_BIND_ADDRESS_NO_PORT", 24), 1)
        made.bind((SOURCE, 0))
        made.connect((self.address, port))
        return made

    def send(self, stack: contextlib.ExitStack) -> None:
        waiting, body = stack.enter_context(selectors.DefaultSelector()), self.volley.body
        for _ in range(self.volley.count):
            method, path, token = self.request()
            head = f"{method} {path} HTTP/1.1\r\nHost: flood\r\nConnection: close\r\nX-Consul-Token: {token}\r\n"
            with contextlib.suppress(OSError):
                connection = self.connect(nodes.HTTP, stack)
                self.counts["sent"] += 1
                connection.sendall(f"{head}Content-Length: {len(body)}\r\n\r\n{body}".encode())
                waiting.register(connection, selectors.EVENT_READ, connection)
        end, answered = time.monotonic() + self.volley.patience, set()
        while (waiting.get_map() or not self.volley.reads) and time.monotonic() < end:
            for key, _ in waiting.select(0.2):
                piece = b""
                with contextlib.suppress(OSError):
                    piece = key.data.recv(1 << 20 if key.fd in answered else 12)
                if key.fd not in answered:
                    answered.add(key.fd)
                    self.counts[piece[9:].decode() or "closed"] += 1
                if not piece or not self.volley.reads:
                    waiting.unregister(key.data)

    def send_streams(self, stack: contextlib.ExitStack) -> None:
        end, body = time.monotonic() + self.volley.patience, self.volley.body.encode()
        left = self.volley.count
        while left and time.monotonic() < end:
            try:
                streams = Streams(self.connect(nodes.HTTP + 1, stack))
                stack.enter_context(streams.socket)
                for _ in range(min(left, streams.most)):
                    left -= 1
                    self.counts["sent"] += 1
                    streams.begin(*self.request(), body)
            except OSError:
                self.counts["closed or stalled"] += 1
                time.sleep(0.2)
        time.sleep(max(0, end - time.monotonic()))


def main(token: str, *addresses: str) -> None:
    """Sends until standard input ends."""
    counts = {name: collections.Counter(sent=0) for name in VOLLEYS}
    senders = [Sender(VOLLEYS[name], address, token, counts[name]) for name in VOLLEYS for address in addresses]
    threads = [threading.Thread(target=sender.repeat, daemon=True) for sender in senders]
    for thread in threads:
        thread.start()
    sys.stdin.read()
    print(json.dumps({name: dict(found) for name, found in counts.items()}), flush=True)
    os._exit(0 if all(thread.is_alive() for thread in threads) else 1)


if __name__ == "__main__":
    main(*sys.argv[1:])
