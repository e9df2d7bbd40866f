"""The real side: Envoys that run through all cases, and services that record what they get."""

import base64
import contextlib
import functools
import itertools
import json
import pathlib
import queue
import re
import select
import socket
import threading
import time
from collections.abc import Iterator, Mapping

from harness import Connection, Failed, Instance, Mesh, Request, Token, Workload, eventually
from harness.machines import MachineMesh
from harness.meshes import KINDS
from harness.workloads import Handler
from identity_provider import IdentityProvider

from .world import (
    DENIED,
    EXIT,
    FORBIDDEN_WORD,
    GATEWAY,
    INGRESS,
    INSTANCES,
    JUDGE_PORT,
    SCRIPTS,
    SIDECAR,
    TOKENS,
    UPSTREAMS,
    WATCHED,
    Arrival,
    Block,
    Call,
    Entries,
    Failure,
    Outcome,
)  # fmt: skip

#: Every case has these entries, with at least these fields.
BASE: Entries = {
    ("proxy-defaults", "global"): {"Kind": "proxy-defaults", "Name": "global", "Config": {"protocol": "http"}},
    ("service-defaults", "db"): {"Kind": "service-defaults", "Name": "db", "Protocol": "tcp"},
    ("terminating-gateway", EXIT): {"Kind": "terminating-gateway", "Name": EXIT, "Services": [{"Name": "ext"}]},
}


class Refused(Failed):
    """The servers do not accept the entries."""


class Deployment:
    def __init__(self, mesh: Mesh, providers: Mapping[str, IdentityProvider], folder: pathlib.Path) -> None:
        self.mesh, self.agent = mesh, mesh.cluster.agent()
        self.entries: Entries = {}
        self.numbers = itertools.count()
        #: By the number of a call that is on its way.
        self.arrivals: dict[str, list[Arrival]] = {}
        #: The instance behind each port that `connect explain` can name.
        self.ports: dict[int, str] = {}
        #: The port at which each instance is registered.
        self.own_ports: dict[str, int] = {}
        self.programs: dict[str, Workload] = {}
        #: The open connections of each program.
        self.connections: dict[str, set[socket.socket]] = {id: set() for id in INSTANCES}
        #: The instances with a running sidecar.
        self.meshed: list[Instance] = []
        self.sidecar_tokens: dict[str, Token] = {}
        #: True for Envoys before 1.38. A deny then ends the streams of all callers of its service.
        self.drains_at_denies: bool = False
        self.is_holding: bool = False
        #: For each request that waits at an instance: its id, and whether the request has ended.
        self.held_requests: queue.Queue[tuple[str, threading.Event]] = queue.Queue()
        #: What the names with a dollar sign stand for.
        self.texts = {name: f"function envoy_on_request(h) {code} end" for name, code in SCRIPTS.items()}
        for name, (signer, claims) in TOKENS.items():
            self.texts[name] = providers[signer].token("", **{"exp": int(time.time()) + 10**6, "sub": name, **claims})
        for name, provider in providers.items():
            file = folder / f"{name}.json"
            file.write_text(json.dumps(provider.keys))
            self.texts |= {f"$FILE_{name}": str(file), f"$KEYS_{name}": base64.b64encode(file.read_bytes()).decode()}
            self.texts |= {f"$URI_{name}": f"{provider.url}/keys", f"$CA_{name}": provider.authority}
        self.judge = mesh.workload(
            lambda one: (DENIED if FORBIDDEN_WORD in one.path.partition("?")[0] else 200, ""), port=JUDGE_PORT
        )
        self.write(BASE)
        self.start()

    def start(self) -> None:
        mesh = self.mesh
        for id, (service, version, health) in INSTANCES.items():
            respond, meta = functools.partial(self.respond, id), {"version": version}
            if service == "ext":
                port = self.able_to_hold(id, mesh.workload(respond, self.agent.host)).port
                self.ports[port], self.own_ports[id] = id, port
                row = {"Service": service, "Port": port, "Meta": meta}
                self.agent.put("/v1/catalog/register", {"Node": id, "Address": self.agent.host, "Service": row})
                continue
            sidecar = {"SidecarService": {"Checks": [{"Name": "Fixed", "TTL": "240h", "Status": health}]}}
            instance = mesh.register(service, id=id, respond=respond, Meta=meta, Connect=sidecar, Check=None)
            self.able_to_hold(id, instance.workload)
            self.ports[instance.sidecar_port], self.own_ports[id] = id, instance.workload.port
            if health != "critical":
                self.meshed.append(instance)
                self.start_sidecar(instance)
        upstreams = [{"DestinationName": name, "LocalBindPort": port} for port, name in UPSTREAMS.items()]
        mode = {"Mode": "transparent"} if isinstance(mesh, MachineMesh) else {}
        self.caller = mesh.service(SIDECAR, upstreams=upstreams, proxy=mode)
        if isinstance(mesh, MachineMesh):
            mesh.redirect(self.caller)
        mesh.gateway("api", GATEWAY)
        mesh.gateway("ingress", INGRESS)
        self.exit = mesh.gateway("terminating", EXIT, services=["ext"])
        self.exit.wait()
        mesh.healthy("ext")
        eventually(self.streams, lambda found: len(found) == len(mesh.processes), what="all Envoys are connected")

    def start_sidecar(self, instance: Instance) -> None:
        self.sidecar_tokens[instance.id] = self.mesh.cluster.token(services=[instance.name])
        self.mesh.sidecar(instance, token=self.sidecar_tokens[instance.id])

    def filled(self, text: str) -> str:
        return re.sub(r"\$\w+", lambda name: json.dumps(self.texts[name[0]])[1:-1], text)

    def named(self, text: str) -> str:
        for name in TOKENS if "ey" in text else ():
            token = self.texts[name]
            text = re.sub(token.split(".")[1] + "=*", f"payload of {name}", text.replace(token, name))
        return text

    # Entries

    def approach(self, wanted: Entries) -> str:
        """Writes and deletes until only refused steps are left. Returns the refusals."""
        while True:
            steps = [key for key in wanted if wanted[key] != self.entries.get(key)]
            steps += sorted(self.entries.keys() - wanted.keys(), key=lambda key: (KINDS.index(key[0]), key))
            refusals: list[str] = []
            for key in steps:
                if key in wanted:
                    answer = self.agent.ask("/v1/config", "PUT", self.filled(json.dumps(wanted[key])))
                else:
                    answer = self.agent.ask(f"/v1/config/{key[0]}/{key[1]}", "DELETE")
                if not answer.ok:
                    refusals.append(f"{key}: {answer}")
                elif key in wanted:
                    self.entries[key] = wanted[key]
                else:
                    del self.entries[key]
            if len(refusals) == len(steps):
                return "\n".join(refusals)

    def write(self, wanted: Entries) -> None:
        if "subset" in (refusals := self.approach(wanted)):
            # Resolvers can need each other's subsets.
            for entries in (self.entries, wanted):
                links = ("Failover", "Redirect")
                self.approach({key: {n: v for n, v in one.items() if n not in links} for key, one in entries.items()})
            refusals = self.approach(wanted)
        if refusals:
            raise Refused(refusals)
        self.entries = dict(wanted)

    def streams(self) -> list[list[Block]]:
        return [one["Resources"] for one in self.agent.get("/v1/agent/connect/proxies")]

    def settle(self) -> None:
        """Waits until the streams are quiet. A change may still be on its way, so a comparison needs patience."""

        def pending() -> list[Block]:
            before = self.streams()
            time.sleep(0.1)
            kinds = [(kind, stream in before) for stream in self.streams() for kind in stream]
            return [kind for kind, is_quiet in kinds if not is_quiet or kind["Accepted"] != kind["Wanted"]]

        eventually(pending, lambda kinds: not kinds, what="the Envoys accept their configuration", pause=0)

    # Streams

    def able_to_hold(self, id: str, workload: Workload) -> Workload:
        real = self

        class Holder(Handler):
            def setup(self) -> None:
                real.connections[id].add(self.request)
                super().setup()

            def finish(self) -> None:
                real.connections[id].discard(self.request)
                super().finish()

            def handle(self) -> None:
                if not (real.is_holding and INSTANCES[id].service == "db"):
                    super().handle()
                    return
                with contextlib.suppress(OSError):
                    while real.is_holding:
                        self.connection.sendall(b"record\n")
                        time.sleep(0.1)

            def parse_request(self) -> bool:
                is_valid = super().parse_request()
                if is_valid and real.is_holding and "x-hold" in self.headers:
                    events, ended = select.poll(), threading.Event()
                    events.register(self.connection, select.POLLRDHUP)
                    real.held_requests.put((id, ended))
                    while real.is_holding and not events.poll(100):
                        pass
                    ended.set()
                    self.close_connection = True
                    return False
                return is_valid

        assert workload.server
        workload.server.RequestHandlerClass = Holder
        self.programs[id] = workload
        return workload

    @contextlib.contextmanager
    def holding(self) -> Iterator[None]:
        """Meanwhile `db` speaks first and without end, and requests with the header `x-hold` get no response."""
        self.is_holding, self.held_requests = True, queue.Queue()
        try:
            yield
        finally:
            self.is_holding = False

    @contextlib.contextmanager
    def without_tokens(self, service: str) -> Iterator[None]:
        """Ends the tokens of the service's sidecars. Afterwards they start again with new ones."""
        self.mesh.cluster.expect("refused a proxy", "ACL not found", "may still enforce old intentions")
        own, count = [one for one in self.meshed if one.name == service], len(self.streams())
        for instance in own:
            self.agent.delete(f"/v1/acl/token/{self.sidecar_tokens[instance.id].accessor}")
        eventually(self.streams, lambda found: len(found) == count - len(own), what="the agent refuses the tokens")
        try:
            yield
        finally:
            for instance in own:
                instance.envoy.process.kill()
                self.start_sidecar(instance)
            eventually(self.streams, lambda found: len(found) == count, what="all Envoys are connected")

    # Failures

    @contextlib.contextmanager
    def failing(self, failure: Failure) -> Iterator[None]:
        """A request on a connection that is just closing may get a reset, so this waits until those are gone."""
        id, count = failure.instance, len(self.streams())
        instance = next((one for one in self.meshed if one.id == id), None)
        if instance and failure.is_of_sidecar:
            instance.envoy.process.kill()
            eventually(self.streams, lambda found: len(found) < count, what="the sidecar has ended")
        else:
            self.programs[id].stop()
            for connection in list(self.connections[id]):
                with contextlib.suppress(OSError):
                    connection.shutdown(socket.SHUT_RDWR)
            envoy, cluster = (instance.envoy, "local_app") if instance else (self.exit, ".consul")
            eventually(lambda: not envoy.stat(f"{cluster}.upstream_cx_active"), what="the connections are closed")
        self.settle()
        try:
            yield
        finally:
            if instance and failure.is_of_sidecar:
                self.start_sidecar(instance)
                instance.envoy.wait()
            else:
                self.programs[id].start()
                self.able_to_hold(id, self.programs[id])

    # Calls

    def respond(self, instance: str, request: Request) -> tuple[int, str]:
        lines = ((name, self.named(",".join(found))) for name in WATCHED if (found := request.headers.get_all(name)))
        arrival = Arrival(instance, self.named(request.path), tuple(lines))
        self.arrivals.get(request.headers.get("x-call", ""), []).append(arrival)
        return int(request.headers.get("x-status", 200)), ""

    def connect(self, call: Call) -> Connection:
        if port := self.own_ports.get(call.dialed):
            return Connection(f"http://{self.agent.host}:{port}")
        if call.dialed:
            return Connection(f"http://{call.dialed}.virtual.consul:80")
        return Connection(f"http://{'127.0.0.1' if call.source == SIDECAR else self.agent.host}:{call.port}")

    def send(self, call: Call, connection: Connection) -> tuple[Outcome, str]:
        """Also returns the response's text. Any thread may call this, so it can't tell who was asked."""
        number = str(next(self.numbers))
        self.arrivals[number] = []
        headers = [("x-call", number), *((name, self.filled(value)) for name, value in call.headers)]
        body = None if call.method == "GET" else "body"
        answer = connection.ask(self.filled(call.target), call.method, body, headers=headers)
        mark = ",".join(answer.headers.get_all("x-mark", [])) if answer.ok else ""
        status = DENIED if answer.status == 401 else answer.status
        return Outcome(status, tuple(self.arrivals.pop(number)), mark=mark), answer.text

    def observe(self, call: Call) -> tuple[Outcome, str]:
        """Sends a call on a new connection, while no other one is on its way."""
        self.judge.requests.clear()
        with self.connect(call) as connection:
            outcome, text = self.send(call, connection)
        return outcome._replace(asked=tuple(one.path.partition("?")[0] for one in self.judge.requests)), text
