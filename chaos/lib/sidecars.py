"""Services in the mesh while the cluster has faults: `api` beside the first client agent, `web` and `stranger` beside
the second one. Each has a sidecar, either Serai's own or an Envoy. In the setting of production.py, a service and its
sidecar have only the token of this service.

An intention allows web to call api, and denies it again, in turns. stranger is never allowed. No forbidden call may
succeed: none by stranger, and none by web later than PATIENCE seconds after the denial. In this time an agent finds a
server that has a leader. With Envoy, web is only allowed to request /open, so other paths must never succeed. There,
routes and splits of api change all the time, and send a part of the requests to `vault`, which admits nobody.
"""

import pathlib
import random
import signal
import sys
import threading
import time
from collections.abc import Callable, Iterator
from typing import Any

import production

sys.path.insert(1, str(pathlib.Path(__file__).resolve().parents[2] / "cluster/lib"))
from harness import Envoy, Failed, Process, Token, Workload, eventually, find_envoy, request
from harness.logs import LogWatch

PATIENCE = 15
#: The port of xDS without TLS.
XDS = 8502
#: The first port at which an Envoy serves its metrics.
METRICS = 9200
#: Where the services listen, and where the callers find api.
SERVICES, CALLERS = {"api": 9000, "vault": 9001}, {"web": 9101, "stranger": 9102}
INTENTION = "/v1/connect/intentions/exact?source=web&destination=api"
TO_VAULT = {"Match": {"HTTP": {"PathPrefix": "/open"}}, "Destination": {"Service": "vault"}}
#: What requests to api meet. The last two are for the time after the faults.
CHAINS: list[dict[str, Any]] = [
    {"Kind": "service-splitter", "Name": "api", "Splits": [{"Weight": 50}, {"Weight": 50, "Service": "vault"}]},
    {"Kind": "service-router", "Name": "api", "Routes": [TO_VAULT]},
    {"Kind": "service-router", "Name": "api", "Routes": []},
    {"Kind": "service-splitter", "Name": "api", "Splits": [{"Weight": 100}]},
]


class Sidecars:
    def __init__(self, run: Any) -> None:
        self.run, self.random = run, random.Random(f"mesh-{run.seed}")
        self.near, self.far = run.cluster.agents[:2]
        self.envoy = find_envoy() if run.scenario.envoy else None
        self.processes: dict[str, Process] = {}
        self.tokens: dict[str, Token] = {}
        self.workloads: list[Workload] = []
        self.threads: list[threading.Thread] = []
        self.over = threading.Event()
        #: Whether web is allowed, and since when. None while this is being changed.
        self.policy: tuple[bool, float] | None = None

    # The services

    def set_up(self) -> None:
        """Returns when web reaches api."""
        self.wait_for(self.near)
        self.wait_for(self.far)
        for service in SERVICES if self.envoy else ["api"]:
            self.serve(service)
            self.register(self.near, service, SERVICES[service], {})
            self.start_sidecar(self.near, service)
        for service in CALLERS:
            self.register_caller(service)
            self.start_sidecar(self.far, service)
        self.let_in(True)
        eventually(lambda: self.answer("web"), lambda name: name == "api", what="web reaches api before any fault")

    def start(self) -> None:
        self.set_up()
        for service in CALLERS:
            self.spawn(self.call_on, service, "/open")
        if self.envoy:
            self.spawn(self.call_on, "web", "/closed")
            self.spawn(self.change_chains)
        self.spawn(self.change_intention)

    def wait_for(self, node: Any) -> None:
        agent = production.api(node)
        eventually(lambda: agent.get(f"/v1/catalog/node/{agent}"), what=f"{agent} has joined")

    def serve(self, service: str) -> None:
        workload = self.run.network.socket_of(self.near.name, lambda: Workload(SERVICES[service], lambda _: service))
        self.workloads.append(workload)
        if self.envoy:
            entry = {"Kind": "service-defaults", "Name": service, "Protocol": "http"}
            production.api(self.near).put("/v1/config", entry)

    def register(self, node: Any, service: str, port: int, upstreams: dict[str, int]) -> None:
        agent = production.api(node)
        if self.run.is_production and service not in self.tokens:
            made = agent.put("/v1/acl/token", {"ServiceIdentities": [{"ServiceName": service}]})
            self.tokens[service] = Token(made["SecretID"])
        blocks = [{"DestinationName": name, "LocalBindPort": local} for name, local in upstreams.items()]
        proxy: dict[str, Any] = {"Upstreams": blocks}
        definition = {"Name": service, "Port": port, "Connect": {"SidecarService": {"Proxy": proxy}}}
        if self.run.scenario.has_alerts:
            metrics = METRICS + [*SERVICES, *CALLERS].index(service)
            proxy["Config"] = {"envoy_prometheus_bind_addr": f"0.0.0.0:{metrics}"}
            definition["Meta"] = {"envoy_metrics_port": str(metrics)}
        agent.put("/v1/agent/service/register", definition, token=self.tokens.get(service, Token()))

    def register_caller(self, service: str, more_upstreams: dict[str, int] | None = None) -> None:
        self.register(self.far, service, 9, {"api": CALLERS[service], **(more_upstreams or {})})

    def start_sidecar(self, node: Any, service: str) -> None:
        """It runs in the network of the node."""
        agent, token = production.api(node), self.tokens.get(service, Token())
        admin = 19000 + [*self.processes, service].index(service)
        words = ["connect", "envoy" if self.envoy else "proxy", f"-sidecar-for={service}"]
        if self.envoy:
            words += [f"-envoy-binary={self.envoy}", f"-admin-bind=127.0.0.1:{admin}", "--", "--concurrency", "1"]
        command = self.run.network.command(node.name, node.binary, *words)
        process = Process(command, self.run.folder / f"sidecar-{service}.log", agent.environment(token))
        self.processes[service] = process
        if self.envoy:
            self.run.network.socket_of(node.name, Envoy(agent, f"{service}-sidecar-proxy", process, admin).wait)

    def stop_sidecar(self, service: str) -> None:
        process = self.processes[service]
        if not process.is_running:
            self.run.complain(f"the sidecar of {service} had ended by itself, with status {process.child.returncode}")
            return
        process.stop()
        if process.child.returncode == -signal.SIGKILL:
            self.run.complain(f"the sidecar of {service} did not stop after SIGTERM")

    def follow_upgrade(self) -> None:
        """The upgrade guide's last step: Envoys that the released version has started get a new bootstrap."""
        for service in list(self.processes) if self.envoy and self.run.scenario.previous else []:
            node = self.near if service in SERVICES else self.far
            self.stop_sidecar(service)
            self.wait_for(node)
            self.start_sidecar(node, service)

    def spawn(self, work: Callable[..., None], *words: str) -> None:
        self.threads.append(threading.Thread(target=work, args=words, daemon=True))
        self.threads[-1].start()

    def count(self, what: str) -> None:
        with self.run.lock:
            self.run.facts[f"mesh: {what}"] += 1

    # Intentions and routes

    def let_in(self, wanted: bool) -> None:
        """Allows or denies calls from web to api."""
        rule: dict[str, Any] = {"Action": "allow" if wanted else "deny"}
        if wanted and self.envoy:
            rule = {"Permissions": [{"Action": "allow", "HTTP": {"PathExact": "/open"}}]}
        self.policy = None
        if self.insist(INTENTION, rule):
            self.policy = (wanted, time.monotonic())

    def insist(self, path: str, body: object) -> bool:
        """Repeats the request until a server has accepted it. False if the run ends first."""
        while not self.over.is_set():
            if production.api(self.random.choice(self.run.members())).ask(path, "PUT", body, timeout=5).ok:
                return True
            time.sleep(0.1)
        return False

    def change_intention(self) -> None:
        wanted = True
        while not self.over.wait(self.random.uniform(PATIENCE + 5, PATIENCE + 15)):
            wanted = not wanted
            self.let_in(wanted)

    def change_chains(self) -> None:
        while not self.over.wait(self.random.uniform(0.5, 3)):
            if self.insist("/v1/config", self.random.choice(CHAINS)):
                self.count("chains changed")

    # Calls

    def answer(self, service: str, path: str = "/open") -> str:
        """Who answers a request to api from the machine of the second agent: `api`, `vault`, `nobody`, or `403`."""
        url = f"http://127.0.0.1:{CALLERS[service]}{path}"
        answer = self.run.network.socket_of(self.far.name, lambda: request(url, headers={"Host": "api"}, timeout=2))
        return str(answer.text) if answer.ok else "403" if answer.status == 403 else "nobody"

    def is_allowed(self, service: str, path: str, since: float) -> bool | None:
        """What all nodes must know since this time. None while a change may be on its way."""
        if service == "stranger" or path != "/open":
            return False
        policy = self.policy
        return policy[0] if policy and policy[1] + PATIENCE < since else None

    def call_on(self, service: str, path: str) -> None:
        while not self.over.wait(0.05):
            began = time.monotonic()
            answer = self.answer(service, path)
            is_allowed = self.is_allowed(service, path, began)
            self.count(f"{service} {'let in' if answer == 'api' else 'shut out'}")
            if answer == "403" and is_allowed:
                self.count("vault refused")
            if answer == "vault":
                self.run.complain(f"{service} reached vault by a route of api, and no intention allows it")
                return
            if answer == "api" and is_allowed is False:
                self.run.complain(f"{service} reached {path} of api, which no intention allows")
                return

    # After the faults

    def settle(self) -> None:
        """After the faults, allowed calls must succeed and denied calls must fail."""
        self.over.set()
        for thread in self.threads:
            thread.join(10)
        self.over.clear()
        if self.envoy:
            for entry in CHAINS[2:]:
                self.insist("/v1/config", entry)
        for wanted in (True, False, True):
            self.expect_obeyed(wanted)
        self.over.set()

    def expect_obeyed(self, wanted: bool) -> None:
        self.let_in(wanted)
        what = f"web is {'let in' if wanted else 'shut out'} after the change"
        try:
            eventually(lambda: self.answer("web"), lambda name: (name == "api") == wanted, what=what, seconds=PATIENCE)
        except Failed as failure:
            self.run.complain(str(failure))

    def shortfalls(self, seconds: int) -> Iterator[str]:
        """A run in which web was never allowed proves nothing about denials."""
        facts = self.run.facts
        if self.envoy and facts["mesh: vault refused"] < 10:
            yield f"vault refused {facts['mesh: vault refused']} requests, at least 10 are needed"
        for what in ("web let in", "web shut out", "stranger shut out"):
            if facts[f"mesh: {what}"] < seconds / 2:
                yield f"{what} {facts[f'mesh: {what}']} times, at least {seconds / 2:.0f} are needed"

    def find_refusals(self) -> None:
        """Every program has the rights that it needs, so no node may have refused one. The runner looks for errors."""
        logs = LogWatch()
        # An agent that starts while no server answers can't know the rights of a proxy yet.
        logs.expected = [
            r"\[ERROR\]",
            "connection denied",
            "no server (answers|responds)",
            *self.run.scenario.expected_log,
        ]
        for node in self.run.cluster.nodes.values():
            if lines := logs.unexpected(node.folder / "log"):
                self.run.complain(f"{node.name}'s log has {len(lines)} refusals, the first: {lines[0][:300]}")

    def end(self) -> None:
        self.over.set()
        for service in self.processes:
            self.stop_sidecar(service)
        if self.run.is_production:
            self.find_refusals()

    def kill(self) -> None:
        self.over.set()
        for process in self.processes.values():
            process.kill()
        for workload in self.workloads:
            workload.stop()
