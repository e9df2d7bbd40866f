# takes: 30 s
"""Each server in turn gets SIGTERM and starts again, the leader twice. No request to a server or to the agent fails.

Every request that reached an open connection gets its answer in time, with the status 200 and the newest value. Clients
keep their connections open and behave as HTTP clients do. They go on at the next address if an answer says
`Connection: close`, or if nobody listens when they connect: then nothing was sent.
"""

import collections
import contextlib
import random
import socket
import types

from harness import OPEN, Connection, Load, eventually
from harness.waiting import SECONDS, SEED

SETTING = OPEN.sized(servers=3, agents=1)
CLIENTS = 12


class Client:
    def __init__(self, nodes, number):
        self.nodes, self.key, self.random = nodes, f"/v1/kv/roll/{number}", random.Random(SEED * 100 + number)
        self.node = nodes[number % len(nodes)]
        self.connection = Connection(self.node.url)
        self.served, self.written, self.index = collections.Counter(), 0, 1

    def move(self):
        self.connection.http.close()
        self.node = self.nodes[(self.nodes.index(self.node) + 1) % len(self.nodes)]
        self.connection = Connection(self.node.url)

    def ask(self, path, method="GET", body=None):
        def attempt():
            node, answer = self.node, self.connection.ask(path, method, body)
            if answer.error or answer.headers.get("Connection", "").lower() == "close":
                self.move()
            return (node, answer) if answer.was_sent or not isinstance(answer.error, ConnectionError) else None

        node, answer = eventually(attempt, what="somebody listens", pause=0.02)
        assert answer.ok, f"{method} {path} at {node}: {answer}"
        self.served[node] += 1
        return answer

    def write_and_read(self):
        """Only this client writes the key. A read is linearizable at every address."""
        assert self.ask(self.key, "PUT", self.written + 1).json() is True
        self.written += 1
        if self.random.random() < 0.1:
            self.move()
        answer = self.ask(f"{self.key}?raw")
        assert answer.json() == self.written
        return answer

    def watch(self):
        """A server that stops answers those who wait for a change."""
        answer = self.ask(f"/v1/catalog/services?index={self.index}&wait=5s")
        answer.json()
        # Consul's clients take the index from the header. Here only the wait matters.
        self.index = 1_000_000
        return answer


def test_no_request_fails_while_servers_restart(cluster):
    print(f"TEST_SEED={SEED}")
    clients, watcher = [Client(cluster.nodes, number) for number in range(CLIENTS)], Client(cluster.nodes, CLIENTS)

    def served():
        return {node: sum(client.served[node] for client in clients) for node in cluster.nodes}

    def let_clients_work():
        before = [client.written for client in clients]
        eventually(lambda: all(client.written > count + 10 for client, count in zip(clients, before, strict=True)))

    def restart(server):
        let_clients_work()
        server.stop(within=SECONDS)
        server.start(wait=False)
        cluster.wait_until_healthy()

    cluster.wait_until_healthy()
    with contextlib.ExitStack() as running:
        running.enter_context(Load(watcher.watch, "the watcher", pause=0))
        for client in clients:
            running.enter_context(Load(client.write_and_read, client.key))
        first = cluster.leader()
        for server in sorted(cluster.servers, key=lambda server: server is first):
            restart(server)
        restart(cluster.leader())
        let_clients_work()
        eventually(served, lambda counts: min(counts.values()) > 200, what="each address has served its share")
    for node in cluster.nodes:
        assert [node.get(f"{client.key}?raw") for client in clients] == [client.written for client in clients]


def test_a_new_connection_is_refused_or_answered_while_its_node_stops(cluster):
    """The kernel resets what is in the queue of a listener that closes."""
    node = cluster.servers[0]

    def connect_often():
        with contextlib.ExitStack() as stack:
            sent = []
            for _ in range(10):
                with contextlib.suppress(ConnectionRefusedError):
                    sent.append(stack.enter_context(socket.create_connection((node.host, 8500), SECONDS)))
                    sent[-1].sendall(b"GET /v1/status/peers HTTP/1.0\r\n\r\n")
            answers = [one.recv(12) for one in sent]
        return types.SimpleNamespace(ok=all(answer.startswith(b"HTTP/1.") for answer in answers), answers=answers)

    for _ in range(3):
        with Load(connect_often, pause=0.001), Load(connect_often, pause=0.001):
            node.stop(within=SECONDS)
        node.start(wait=False)
        cluster.wait_until_healthy()
