"""Planned work in a mesh under steady load: gateway → a → b. No request may fail.

The gateway runs at the first client agent. Each other agent has one instance of a and one of b. Only the Envoys may
repeat a request. The order of each step is that of "Deploy without losing requests" in docs/guides/mesh/envoy.md.
"""

import collections
import contextlib
import dataclasses
import itertools
import json
import pathlib
import ssl
import sys
import time
import zlib
from collections.abc import Iterator
from typing import Any

import production
import sidecars

sys.path.insert(1, str(pathlib.Path(__file__).resolve().parents[2] / "cluster/lib"))
import harness
from harness import Answer, Connection, Envoy, Failed, Process, Request, Token, Workload, eventually
from harness.web import KeptConnections

#: The least number of requests in a valid run, and in each of its steps.
REQUESTS, REQUESTS_OF_STEP = 50_000, 100
#: Requests a second, of all quick clients together.
RATE = 360
#: Seconds that the load may go on after the steps and `--seconds`, to reach `REQUESTS`.
OVERTIME = 300
#: Seconds that b needs for /slow. This is more than Envoy's drain time of 3 s.
SLOW = 5
#: They begin one after another, so that some request always has more than the drain time to go.
SLOW_CLIENTS = 4
#: Seconds without a request after which an instance has drained.
IDLE = 2
#: Seconds that a step lasts after it has taken effect, so that the end of a drain counts for it.
AFTERMATH = 3
#: How many failures the terminal and report.html show for each step. failures.jsonl has all.
SHOWN = 10
GATEWAY_PORT = 8080
DEFAULTS = {"Kind": "proxy-defaults", "Name": "global", "Config": {"protocol": "http"}}


@dataclasses.dataclass(frozen=True)
class Call:
    #: Nanoseconds of the monotonic clock.
    began: int
    ended: int
    #: The step in which it has ended.
    step: str
    method: str
    path: str
    status: int
    body: str
    ok: bool


class Instance:
    """Answers with the ids of the instances on the way, the gateway's route and the checksum of the upload."""

    def __init__(self, service: str, node: Any, number: int) -> None:
        self.service, self.node, self.id = service, node, f"{service}-{number}"
        self.port, self.upstream = 9000 + number, 9100 + number
        self.kept, self.tls = KeptConnections(), ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        self.running: set[int] = set()
        self.last_answer = time.monotonic()
        self.workload = Workload(self.port, self.respond)

    def respond(self, request: Request) -> tuple[int, str]:
        self.running.add(id(request))
        try:
            if self.service == "a":
                return self.forward(request)
            if request.path == "/slow":
                time.sleep(SLOW)
            return 200, f"{self.id} {request.headers['X-Route']} {zlib.crc32(request.body)}"
        finally:
            self.last_answer = time.monotonic()
            self.running.remove(id(request))

    def forward(self, request: Request) -> tuple[int, str]:
        """The workload's threads are in the network in which it was created."""
        headers = {"Host": "b", "X-Route": request.headers.get("X-Route", "none")}
        with self.kept.lend(f"http://127.0.0.1:{self.upstream}", self.tls, 20, None) as connection:
            answer = connection.ask(request.path, request.method, request.body or None, headers=headers)
        return answer.status or 502, f"{self.id} {answer.text}" if answer.ok else f"{self.id} got from b: {answer}"

    def is_idle(self) -> bool:
        return not self.running and time.monotonic() - self.last_answer > IDLE


class Deployment(sidecars.Sidecars):
    def __init__(self, run: Any) -> None:
        super().__init__(run)
        self.server = production.api(run.cluster.servers[0])
        self.url = f"http://{self.near.address}:{GATEWAY_PORT}"
        self.numbers, self.admin_ports = itertools.count(1), itertools.count(19000)
        #: Those that are to get requests.
        self.instances: list[Instance] = []
        self.envoys: dict[str, Envoy] = {}
        self.calls: list[Call] = []
        self.current, self.route = "before the first step", ""
        self.clients: int = run.options.clients or run.scenario.clients

    # The mesh

    def set_up(self) -> None:
        for node in self.run.cluster.agents:
            self.wait_for(node)
        for service in ("gateway", "a", "b"):
            made = self.server.put("/v1/acl/token", {"ServiceIdentities": [{"ServiceName": service}]})
            self.tokens[service] = Token(made["SecretID"])
        self.write(**DEFAULTS)
        self.allow("a", "b")
        for service, node in itertools.product("ba", self.run.cluster.agents[1:]):
            self.add(service, node)
        listener = {"Name": "http", "Port": GATEWAY_PORT, "Protocol": "http"}
        self.write(Kind="api-gateway", Name="gateway", Listeners=[listener])
        self.write_route("first")
        flags = ["-gateway=api", "-register", "-service=gateway", f"-address={self.near.address}:8443"]
        self.start_envoy(self.near, "gateway", "gateway", "gateway", flags)
        eventually(lambda: harness.request(self.url), lambda got: got.status == 403, what="the default is deny")
        self.allow("gateway", "a")
        eventually(
            lambda: [harness.request(self.url) for _ in range(20)],
            lambda answers: all(answer.ok for answer in answers),
            what="the gateway reaches b through a",
        )

    def write(self, **entry: object) -> None:
        self.server.put("/v1/config", entry)

    def allow(self, source: str, destination: str) -> None:
        self.write(Kind="service-intentions", Name=destination, Sources=[{"Name": source, "Action": "allow"}])

    def write_route(self, name: str) -> None:
        rule = {"Services": [{"Name": "a"}], "Filters": {"Headers": [{"Set": {"X-Route": name}}]}}
        self.write(Kind="http-route", Name="all", Parents=[{"Kind": "api-gateway", "Name": "gateway"}], Rules=[rule])
        self.route = name

    def add(self, service: str, node: Any) -> None:
        """The sidecar has the default checks and an automatic port."""
        new: Instance = self.run.network.socket_of(node.name, lambda: Instance(service, node, next(self.numbers)))
        self.workloads.append(new.workload)
        upstreams = [{"DestinationName": "b", "LocalBindPort": new.upstream}] if service == "a" else []
        definition = {
            "ID": new.id,
            "Name": service,
            "Port": new.port,
            "Meta": {"node": node.name},
            "Check": {"TCP": f"127.0.0.1:{new.port}", "Interval": "1s", "Timeout": "5s"},
            "Connect": {"SidecarService": {"Proxy": {"Upstreams": upstreams}}},
        }
        production.api(node).put("/v1/agent/service/register", definition, token=self.tokens[service])
        self.start_envoy(node, service, new.id, f"{new.id}-sidecar-proxy", [f"-sidecar-for={new.id}"])
        self.instances.append(new)
        eventually(
            lambda: [row["Service"]["ID"] for row in self.server.get(f"/v1/health/connect/{service}?passing")],
            lambda ids: self.envoys[new.id].id in ids,
            what=f"{new.id} is healthy",
        )

    def start_envoy(self, node: Any, service: str, name: str, proxy_id: str, flags: list[str]) -> None:
        agent, admin = production.api(node), next(self.admin_ports)
        words = [*flags, f"-envoy-binary={self.envoy}", f"-admin-bind=127.0.0.1:{admin}", "--", "--concurrency", "1"]
        command = self.run.network.command(node.name, node.binary, "connect", "envoy", *words)
        process = Process(command, self.run.folder / f"envoy-{name}.log", agent.environment(self.tokens[service]))
        self.processes[name], self.envoys[name] = process, Envoy(agent, proxy_id, process, admin)
        self.run.network.socket_of(node.name, self.envoys[name].wait)

    # The load

    def start(self) -> None:
        for _ in range(self.clients):
            self.spawn(self.keep_calling, "/quick")
        for _ in range(SLOW_CLIENTS):
            self.spawn(self.keep_calling, "/slow")
            time.sleep(SLOW / SLOW_CLIENTS)

    def keep_calling(self, path: str) -> None:
        """A third of the requests are POSTs. A connection carries a hundred requests on average."""
        with Connection(self.url) as connection:
            while not self.over.is_set():
                upload = self.random.randbytes(self.random.randint(1, 8192)) if self.random.random() < 1 / 3 else b""
                method, began = "POST" if upload else "GET", time.monotonic_ns()
                answer = connection.ask(path, method, upload or None)
                ended, ok = time.monotonic_ns(), answer.ok and answer.text.endswith(f" {zlib.crc32(upload)}")
                self.calls.append(Call(began, ended, self.current, method, path, answer.status, answer.text, ok))
                if self.random.random() < 0.01:
                    connection.http.close()
                time.sleep(max(0, self.clients / RATE - (ended - began) / 1e9))

    def expect_ways(self, only_b_at: Any = None) -> None:
        """Waits until the new requests of one second take the present route, and go from each a to each b."""

        def ways() -> set[str]:
            known, since = len(self.calls), time.monotonic_ns()
            time.sleep(1)
            return {call.body.rpartition(" ")[0] for call in self.calls[known:] if call.ok and call.began > since}

        wanted = {
            f"{a.id} {b.id} {self.route}"
            for a, b in itertools.permutations(self.instances, 2)
            if (a.service, b.service) == ("a", "b") and only_b_at in (None, b.node)
        }
        eventually(ways, lambda seen: seen == wanted, what=f"requests go by {sorted(wanted)}", pause=0)

    # The steps: each raises `Failed` if it has no effect

    @contextlib.contextmanager
    def step(self, name: str) -> Iterator[None]:
        self.current = self.run.phase = name
        began, known = time.monotonic_ns(), len(self.calls)
        try:
            yield
            time.sleep(AFTERMATH)
        finally:
            self.run.windows.append({"what": name, "from": began, "to": time.monotonic_ns()})
        if (count := len(self.calls) - known) < REQUESTS_OF_STEP:
            raise Failed(f"{count} requests, at least {REQUESTS_OF_STEP} are needed")

    def take_steps(self) -> None:
        self.expect_ways()
        for old in list(self.instances):
            with self.step(f"replace {old.id}"):
                self.replace(old)
        for leaves, node in itertools.product((True, False), self.run.cluster.agents):
            with self.step(f"restart {node.name}, which {'leaves' if leaves else 'stays'}"):
                self.restart(node, leaves)
        self.change_routes()
        for is_on in (True, False):
            with self.step(f"turn access logs {'on' if is_on else 'off'}"):
                self.set_access_logs(is_on)
        with self.step("change the root"):
            self.change_root()

    def replace(self, old: Instance) -> None:
        agent, token = production.api(old.node), self.tokens[old.service]
        self.add(old.service, old.node)
        self.expect_ways()
        agent.put(f"/v1/agent/service/maintenance/{old.id}?enable=true", token=token)
        self.instances.remove(old)
        eventually(old.is_idle, what=f"{old.id} gets no more requests")
        old.workload.stop()
        old.kept.close()
        self.processes.pop(old.id).stop()
        del self.envoys[old.id]
        agent.put(f"/v1/agent/service/deregister/{old.id}", token=token)
        self.expect_ways()

    def restart(self, node: Any, leaves: bool) -> None:
        """The first stop has the program's default, and leaves. The next one has the setting of the packages."""
        self.run.note_end(node)
        eventually(
            lambda: self.server.get(f"/v1/health/node/{node.name}"),
            lambda checks: any(check["ServiceID"] for check in checks) != leaves,
            what=f"the services of {node.name} {'leave' if leaves else 'stay in'} the catalog",
        )
        node.configure(None, production.config(False) | {"leave_on_terminate": False})
        node.start()
        self.wait_for(node)
        for envoy in self.envoys.values():
            if envoy.node.name == node.name:
                self.run.network.socket_of(node.name, envoy.wait)
        self.expect_ways()

    def change_routes(self) -> None:
        one, other = self.run.cluster.agents[1:3]
        with self.step("change the gateway's route"):
            self.write_route("second")
            self.expect_ways()
        with self.step("split b to one subset"):
            subsets = {node.name: {"Filter": f'Service.Meta.node == "{node.name}"'} for node in (one, other)}
            self.write(Kind="service-resolver", Name="b", Subsets=subsets)
            self.write(Kind="service-splitter", Name="b", Splits=[{"Weight": 100, "ServiceSubset": one.name}])
            self.expect_ways(one)
        with self.step("route b to the other subset"):
            route = {"Match": {"HTTP": {"PathPrefix": "/"}}, "Destination": {"ServiceSubset": other.name}}
            self.write(Kind="service-router", Name="b", Routes=[route])
            self.expect_ways(other)
        with self.step("delete the routes of b"):
            for kind in ("router", "splitter", "resolver"):
                self.server.delete(f"/v1/config/service-{kind}/b")
            self.expect_ways()

    def set_access_logs(self, is_on: bool) -> None:
        def logging() -> dict[str, bool]:
            before = {name: process.log.stat().st_size for name, process in self.processes.items()}
            time.sleep(2)
            return {name: b"/quick" in self.processes[name].log.read_bytes()[size:] for name, size in before.items()}

        self.write(**DEFAULTS, AccessLogs={"Enabled": is_on})
        what = f"{'each' if is_on else 'no'} Envoy logs requests"
        eventually(logging, lambda found: set(found.values()) == {is_on}, what=what)

    def serial_numbers(self, envoy: Envoy) -> set[str]:
        answer: Answer = self.run.network.socket_of(envoy.node.name, lambda: envoy.admin("/certs"))
        if not answer.ok:
            raise Failed(f"{envoy.id} does not list its certificates: {answer}")
        return {leaf["serial_number"] for one in answer.json()["certificates"] for leaf in one.get("cert_chain", [])}

    def change_root(self) -> None:
        """Open connections check no certificates. New instances force handshakes during the change and after it."""
        root = self.server.get("/v1/connect/ca/roots")["ActiveRootID"]
        old = {number for envoy in self.envoys.values() for number in self.serial_numbers(envoy)}
        key = harness.run("openssl", "ecparam", "-name", "prime256v1", "-genkey", "-noout").stdout
        self.server.put("/v1/connect/ca/configuration", {"Provider": "consul", "Config": {"PrivateKey": key}})
        eventually(lambda: self.server.get("/v1/connect/ca/roots")["ActiveRootID"] != root, what="the root is new")
        first, second, *_ = (one for one in self.instances if one.service == "a")
        self.replace(first)
        eventually(
            lambda: [name for name, envoy in self.envoys.items() if self.serial_numbers(envoy) <= old],
            lambda waiting: not waiting,
            what="each Envoy has a new certificate",
            seconds=60,
            pause=1,
        )
        self.add("a", second.node)
        self.expect_ways()

    # The result

    def work(self) -> None:
        self.run.broken_from = time.monotonic()
        earliest = time.monotonic() + self.run.seconds
        self.start()
        self.take_steps()
        self.current = self.run.phase = "after the last step"
        time.sleep(max(0, earliest - time.monotonic()))
        what = f"{REQUESTS} requests"
        eventually(lambda: len(self.calls), lambda count: count >= REQUESTS, what=what, seconds=OVERTIME)

    def end_load(self) -> int:
        """Waits for the running requests, and reports the failed ones. Returns their number."""
        self.over.set()
        for thread in self.threads:
            thread.join(60)
        first = min((call.began for call in self.calls), default=0)
        failed: collections.Counter[str] = collections.Counter()
        folder = self.run.folder
        with open(folder / "times-deploy.jsonl", "w") as times, open(folder / "failures.jsonl", "w") as failures:
            for call in self.calls:
                took, outcome = call.ended - call.began, 1 if call.ok else 0 if call.status else -1
                print(json.dumps([call.began, took, outcome, call.method == "POST"]), file=times)
                self.run.facts[f"requests: {call.step}"] += 1
                if call.ok:
                    continue
                wall = time.time() - time.monotonic() + call.ended / 1e9
                clock = f"{time.strftime('%H:%M:%S', time.gmtime(wall))}.{int(wall % 1 * 1000):03} UTC"
                print(json.dumps({"time": clock, **dataclasses.asdict(call)}), file=failures)
                failed[call.step] += 1
                if failed[call.step] <= SHOWN:
                    when = f"at {(call.ended - first) / 1e9:.1f} s ({clock})"
                    what = f"{call.method} {call.path} got {call.status or 'no response'} after {took / 1e6:.0f} ms"
                    self.run.complain(f"{call.step}, {when}: {what}: {call.body[:300]}")
        for step, count in failed.items():
            if count > SHOWN:
                self.run.complain(f"{step}: {count - SHOWN} more failures are in failures.jsonl")
        return failed.total()


def perform(run: Any) -> list[dict[str, Any]]:
    """Returns a finding in the form of the judge."""
    if run.options.consul:
        raise Failed("deploy needs access control, and Consul runs without it here")
    run.build(0)
    deployment = Deployment(run)
    run.guests.append(deployment)
    deployment.set_up()
    try:
        deployment.work()
    except Failed as failure:
        raise Failed(f"{deployment.current}: {failure}") from None
    finally:
        failed = deployment.end_load()
        deployment.end()
    for node in run.cluster.agents + run.cluster.servers:
        if not node.is_running:
            run.complain(f"{node.name} had ended by itself: {run.last_words(node)}")
        run.note_end(node)
    run.scan_logs()
    count, outcome = len(deployment.calls), "violated" if failed else "holds"
    detail = f"{failed} failed of {count} requests"
    return [{"promise": "no request is lost", "outcome": outcome, "examined": count, "detail": detail}]
