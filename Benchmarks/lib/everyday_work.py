"""The kinds of work of Benchmarks/everyday. Each is spread evenly over the client agents, and checks its results."""

import base64
import concurrent.futures
import contextlib
import itertools
import pathlib
import socket
import ssl
import sys
import threading
import time
from collections.abc import Callable, Iterator
from typing import Any, NamedTuple

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "cluster/lib"))
from harness import Answer, Cluster, Connection, Failed, Node, Workload, eventually, free_port, run
from harness.consuls import ConsulCluster
from harness.peers import Etcd
from harness.processes import BASE_PORT

#: For each node of both systems.
CONFIG = {"log_level": "warn", "enable_script_checks": True}
RULES = """
key_prefix "app/" { policy = "write" }
service_prefix "" { policy = "write" }
session_prefix "" { policy = "write" }
node_prefix "" { policy = "read" }
"""
VALUE = "v" * 128
#: Works for some seconds, and returns the time that each operation took.
Act = Callable[[int], list[float]]


class Client:
    """An application with one connection to its agent."""

    def __init__(self, agent: Node, secret: str) -> None:
        self.agent, self.headers = agent, {"X-Consul-Token": secret}
        self.connection = Connection(agent.url, agent.tls, timeout=120)

    def ask(self, line: str, body: object = None, expected: str = "") -> Answer:
        method, path = line.split()
        answer = self.connection.ask(path, method, body, headers=self.headers)
        if not answer.ok or expected not in answer.text:
            raise Failed(f"{self.agent}: {line}: {answer}")
        return answer

    def register(self, name: str, **fields: object) -> None:
        self.ask("PUT /v1/agent/service/register", {"Name": name, "Port": 8080} | fields)


class Site:
    """A cluster with a key, and with twelve instances of the service `web`."""

    def __init__(self, cluster: Cluster | ConsulCluster) -> None:
        self.cluster, self.secret = cluster, cluster.token(RULES).secret
        with self.clients() as clients:
            clients[0].ask("PUT /v1/kv/app/key", VALUE)
            for client, number in itertools.product(clients, range(2)):
                client.register("web", ID=f"web-{number}")

    @contextlib.contextmanager
    def clients(self) -> Iterator[list[Client]]:
        clients = [Client(agent, self.secret) for agent in self.cluster.agents]
        with contextlib.ExitStack() as stack:
            for client in clients:
                stack.enter_context(client.connection)
            yield clients


def paced(clients: list[Client], rate: int, step: Callable[[Client, int], object]) -> Act:
    """The clients take turns. `step` gets one, and the number of its turn. A late step counts from its due time."""
    turns = {client: itertools.count() for client in clients}

    def work(place: int, began: float, seconds: int) -> list[float]:
        client, times = clients[place], []
        for number in range(place, rate * seconds, len(clients)):
            due = began + number / rate
            if (pause := due - time.monotonic()) > 0:
                time.sleep(pause)
                due = time.monotonic()
            step(client, next(turns[client]))
            times.append(time.monotonic() - due)
        return times

    def act(seconds: int) -> list[float]:
        began = time.monotonic()
        with concurrent.futures.ThreadPoolExecutor(len(clients)) as pool:
            lists = list(pool.map(lambda place: work(place, began, seconds), range(len(clients))))
        time.sleep(max(0, began + seconds - time.monotonic()))
        return list(itertools.chain(*lists))

    return act


def wait(seconds: int) -> list[float]:
    time.sleep(seconds)
    return []


class Work(NamedTuple):
    title: str
    #: Operations a second, in the whole cluster.
    rate: int
    prepare: Callable[[Site, int], contextlib.AbstractContextManager[Act]]


def requests(step: Callable[[Client, int], object]) -> Callable[[Site, int], contextlib.AbstractContextManager[Act]]:
    @contextlib.contextmanager
    def prepare(site: Site, rate: int) -> Iterator[Act]:
        with site.clients() as clients:
            yield paced(clients, rate, step)

    return prepare


def look_up(client: Client, _: int) -> None:
    if not (found := client.agent.resolve("web.service.consul")).count:
        raise Failed(f"{client.agent}: DNS has no instance: {found}")


@contextlib.contextmanager
def renewals(site: Site, rate: int) -> Iterator[Act]:
    with site.clients() as clients:
        ids = {
            client: [client.ask("PUT /v1/session/create", {"TTL": "60s"}).json()["ID"] for _ in range(20)]
            for client in clients
        }
        yield paced(clients, rate, lambda client, turn: client.ask(f"PUT /v1/session/renew/{ids[client][turn % 20]}"))
        for client, own in ids.items():
            for session in own:
                client.ask(f"PUT /v1/session/destroy/{session}")


@contextlib.contextmanager
def passing_checks(clients: list[Client], count: int, check: dict[str, Any]) -> Iterator[None]:
    """Each client gets services with this check. All must pass before and after the block."""

    def passing() -> int:
        return sum(
            row["Status"] == "passing" for one in clients for row in one.ask("GET /v1/agent/checks").json().values()
        )

    services = list(itertools.product(clients, range(count)))
    for client, number in services:
        client.register("checked", ID=f"checked-{number}", Check=check)
    eventually(lambda: passing() == len(services), what=f"all checks pass: {check}", pause=0.5)
    catalog = "GET /v1/health/service/checked?passing"
    eventually(lambda: len(clients[0].ask(catalog).json()) == len(services), what="the catalog has them", pause=0.5)
    yield
    if passing() != len(services):
        raise Failed(f"some checks have failed: {check}")
    for client, number in services:
        client.ask(f"PUT /v1/agent/service/deregister/checked-{number}")


@contextlib.contextmanager
def heartbeats(site: Site, rate: int) -> Iterator[Act]:
    with site.clients() as clients, passing_checks(clients, 20, {"TTL": "30s", "Status": "passing"}):
        yield paced(clients, rate, lambda one, turn: one.ask(f"PUT /v1/agent/check/pass/service:checked-{turn % 20}"))


@contextlib.contextmanager
def target(kind: str, site: Site) -> Iterator[dict[str, Any]]:
    """Starts a healthy service, and returns the fields of its check."""
    folder, tls = site.cluster.folder, None
    if kind == "script":
        yield {"Args": ["/bin/true"]}
    elif kind == "grpc":
        etcd = Etcd(folder, BASE_PORT)
        try:
            etcd.up()
            yield {"GRPC": etcd.follower}
        finally:
            etcd.down()
    else:
        if kind == "https":
            key = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout", folder / "service.key"]
            run("openssl", "req", "-x509", *key, "-subj", "/CN=service", "-out", folder / "service.pem")
            tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            tls.load_cert_chain(folder / "service.pem", folder / "service.key")
        with Workload(free_port(), lambda _: "fine", tls=tls) as service:
            address = f"{service.host}:{service.port}"
            yield {"TCP": address} if kind == "tcp" else {"HTTP": f"{kind}://{address}/health", "TLSSkipVerify": True}


def checks(
    kind: str, interval: int = 1, agents: int = 6
) -> Callable[[Site, int], contextlib.AbstractContextManager[Act]]:
    @contextlib.contextmanager
    def prepare(site: Site, rate: int) -> Iterator[Act]:
        with (
            site.clients() as clients,
            target(kind, site) as check,
            passing_checks(clients[:agents], rate * interval // agents, check | {"Interval": f"{interval}s"}),
        ):
            yield wait

    return prepare


class Watchers:
    """Blocking queries for 60 services, ten for each. They count the ports that they have seen."""

    def __init__(self, site: Site) -> None:
        agents = site.cluster.agents
        self.clients = [Client(agents[number % len(agents)], site.secret) for number in range(600)]
        self.seen: dict[int, int] = {}
        self.changed, self.is_over = threading.Condition(), False
        self.threads = [threading.Thread(target=self.follow, args=(number,), daemon=True) for number in range(600)]
        for client, thread in zip(self.clients, self.threads, strict=True):
            client.connection.open()
            thread.start()

    def follow(self, number: int) -> None:
        index, port = 0, 0
        # A deploy notices a watcher that has failed.
        with contextlib.suppress(Failed):
            while not self.is_over:
                answer = self.clients[number].ask(f"GET /v1/health/service/app-{number // 10}?index={index}&wait=90s")
                index, newest = answer.index, max((row["Service"]["Port"] for row in answer.json()), default=0)
                if newest != port:
                    port = newest
                    with self.changed:
                        self.seen[port] = self.seen.get(port, 0) + 1
                        self.changed.notify_all()

    def await_port(self, port: int) -> None:
        with self.changed:
            if not self.changed.wait_for(lambda: self.seen.get(port) == 10, 30):
                raise Failed(f"only {self.seen.get(port, 0)} of 10 watchers have seen a deploy")

    def close(self) -> None:
        self.is_over = True
        for client in self.clients:
            if sock := client.connection.http.sock:
                with contextlib.suppress(OSError):
                    socket.socket.shutdown(sock, socket.SHUT_RDWR)
        for thread in self.threads:
            thread.join(10)


@contextlib.contextmanager
def deploys(site: Site, rate: int) -> Iterator[Act]:
    """A deploy gives a service a new port. It lasts until all watchers have that."""
    ports = itertools.count(10_000)
    with site.clients() as clients, contextlib.closing(Watchers(site)) as watchers:

        def deploy(client: Client, turn: int) -> None:
            port = next(ports)
            client.register(f"app-{10 * clients.index(client) + turn % 10}", Port=port)
            watchers.await_port(port)

        yield paced(clients, rate, deploy)


STORED = base64.b64encode(VALUE.encode()).decode()
WORK = {
    "rest": Work("nothing; it is always measured", 0, lambda *_: contextlib.nullcontext(wait)),
    "dns": Work("DNS queries for a service", 240, requests(look_up)),
    "health": Work(
        "lookups of a service with 12 instances",
        120,
        requests(lambda client, _: client.ask("GET /v1/health/service/web?passing", expected='"web-1"')),
    ),
    "get": Work("reads of a key", 120, requests(lambda client, _: client.ask("GET /v1/kv/app/key", expected=STORED))),
    "put": Work(
        "writes of keys",
        60,
        requests(lambda client, turn: client.ask(f"PUT /v1/kv/app/{client.agent.name}", f"{turn:0128}", "true")),
    ),
    "renew": Work("renewals of sessions", 120, renewals),
    "ttl": Work("heartbeats of TTL checks", 120, heartbeats),
    "tcp": Work("TCP checks", 120, checks("tcp")),
    "http": Work("HTTP checks", 120, checks("http")),
    "https": Work("HTTPS checks", 60, checks("https")),
    "grpc": Work("gRPC checks", 120, checks("grpc")),
    "script": Work("script checks", 30, checks("script")),
    "many": Work("1,000 HTTP checks at one agent, every 10 s", 100, checks("http", interval=10, agents=1)),
    "deploy": Work("deploys, with 600 watchers", 5, deploys),
}
