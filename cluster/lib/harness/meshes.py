"""Services with sidecars, gateways and config entries in a cluster. Each program has the smallest token that works."""

import dataclasses
import functools
import ssl
import sys
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Self
from urllib.parse import quote

from .clusters import Cluster, merged
from .nodes import Node, Token
from .processes import SERAI, Process, free_port
from .proxies import Envoy, Proxy
from .waiting import Failed, eventually
from .web import Answer, request, tls_context
from .workloads import Responder, Workload

#: An entry can be deleted only when no other one depends on it. This order usually needs a single round.
KINDS = [
    "http-route", "tcp-route", "api-gateway", "ingress-gateway", "terminating-gateway", "service-intentions",
    "service-router", "service-splitter", "service-resolver", "service-defaults", "proxy-defaults", "mesh",
    "jwt-provider", "inline-certificate", "file-system-certificate", "exported-services",
]  # fmt: skip


@dataclasses.dataclass
class Instance:
    """A registered service with a sidecar."""

    name: str
    id: str
    node: Node
    token: Token
    workload: Workload
    sidecar_port: int
    #: The local port of each upstream, by name.
    upstreams: dict[str, int]
    #: What was registered.
    definition: dict[str, Any]
    proxy: Proxy | None = None

    @property
    def envoy(self) -> Envoy:
        if not isinstance(self.proxy, Envoy):
            raise Failed(f"{self.id} has no Envoy")
        return self.proxy

    @property
    def sidecar_url(self) -> str:
        """For direct calls with `Mesh.client`."""
        return f"https://{self.node.host}:{self.sidecar_port}"

    def call(self, upstream: str, path: str = "/", method: str = "GET", **options: Any) -> Answer:
        """Calls an upstream through the sidecar, as the service would. `options` are those of `request`."""
        with self.node.inside():
            return request(f"http://127.0.0.1:{self.upstreams[upstream]}{path}", method, **options)

    def reaches(self, upstream: str, path: str = "/") -> Answer:
        """Waits until such a call succeeds."""
        what = f"{self.id} reaches {upstream}"
        return eventually(lambda: self.call(upstream, path, timeout=5), lambda answer: answer.ok, what=what)


class Mesh:
    """At the end of a `with` block, its programs stop, and the cluster has no services or config entries any more.

    `envoy` is the program of the proxies. Without it, sidecars are built-in proxies.
    """

    def __init__(self, cluster: Cluster, envoy: str | None = None) -> None:
        self.cluster, self.envoy = cluster, envoy
        #: For the Envoys that start from now on. None leaves the 3 s of `connect envoy`; Nomad's sidecars have 600.
        self.drain_seconds: int | None = None
        self.workloads: list[Workload] = []
        self.processes: list[Process] = []

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: object, *_: object) -> None:
        if kind not in (None, KeyboardInterrupt):
            print(*(process.tail(10) for process in self.processes), sep="\n", file=sys.stderr)
        for process in self.processes:
            process.kill()
            self.cluster.processes.remove(process)
        for workload in self.workloads:
            workload.stop()
        if kind is None:
            self.clear()

    def clear(self) -> None:
        self.cluster.start()
        server = self.cluster.any_server()
        for node in self.cluster.nodes:
            # For 2 s after it has missed the servers, an agent refuses tokens that it does not know.
            for id in eventually(functools.partial(node.get, "/v1/agent/services"), lambda _: True):
                # A sidecar may have gone with its service.
                node.ask(f"/v1/agent/service/deregister/{quote(id)}", "PUT")
        for name in {row["Node"] for row in server.get("/v1/catalog/nodes")} - {one.name for one in self.cluster.nodes}:
            server.put("/v1/catalog/deregister", {"Node": name})

        def refusals() -> list[Answer]:
            entries = [(kind, entry.get("Name", kind)) for kind in KINDS for entry in server.get(f"/v1/config/{kind}")]
            answers = (server.ask(f"/v1/config/{kind}/{quote(name)}", "DELETE") for kind, name in entries)
            return [answer for answer in answers if not answer.ok]

        eventually(refusals, lambda found: not found, what="all config entries are deleted")

    # What the operator writes

    def write(self, *entries: Mapping[str, Any]) -> None:
        for entry in entries:
            if self.cluster.any_server().put("/v1/config", entry) is not True:
                raise Failed(f"not written: {entry}")

    def delete(self, kind: str, name: str) -> None:
        self.cluster.any_server().delete(f"/v1/config/{kind}/{quote(name)}")

    def use_http(self) -> None:
        """Makes HTTP the protocol of all services."""
        self.write({"Kind": "proxy-defaults", "Name": "global", "Config": {"protocol": "http"}})

    def allow(self, source: str, destination: str, action: str = "allow") -> None:
        path = f"/v1/connect/intentions/exact?source={quote(source)}&destination={quote(destination)}"
        self.cluster.any_server().put(path, {"Action": action})

    def deny(self, source: str, destination: str) -> None:
        self.allow(source, destination, "deny")

    # Services

    def workload(
        self, respond: Responder, host: str = "127.0.0.1", tls: ssl.SSLContext | None = None, port: int = 0
    ) -> Workload:
        self.workloads.append(Workload(port or free_port(), respond, host, tls))
        return self.workloads[-1]

    def register(
        self,
        name: str,
        node: Node | None = None,
        *,
        id: str = "",
        port: int = 0,
        respond: Responder | None = None,
        upstreams: Iterable[str | Mapping[str, Any]] = (),
        proxy: Mapping[str, Any] | None = None,
        token: Token | None = None,
        **fields: Any,
    ) -> Instance:
        """Starts a workload, which answers with its id, and registers it with a sidecar. The sidecar does not run yet.

        An upstream is a name or a block; it gets a free port. `proxy` and `fields` are laid over the definition.
        """
        node, id = node or self.cluster.agent(), id or name
        token = token or self.cluster.service_token(name)
        workload, port = self.workload(respond or (lambda _: id), port=port), free_port()
        blocks: list[dict[str, Any]] = [
            {"LocalBindPort": free_port(), **({"DestinationName": one} if isinstance(one, str) else one)}
            for one in upstreams
        ]
        checks = [{"Name": "Listening", "TCP": f"{node.host}:{port}", "Interval": "1s", "Timeout": "5s"}]
        checks.append({"Name": "Its service", "AliasService": id})
        sidecar = {"Port": port, "Checks": checks, "Proxy": {"Upstreams": blocks, **(proxy or {})}}
        definition: dict[str, Any] = {"ID": id, "Name": name, "Address": node.host, "Port": workload.port}
        definition["Check"] = {"TCP": f"127.0.0.1:{workload.port}", "Interval": "1s", "Timeout": "5s"}
        definition = merged({**definition, "Connect": {"SidecarService": sidecar}}, fields)
        node.put("/v1/agent/service/register", definition, token=token)
        ports = {block["DestinationName"]: block["LocalBindPort"] for block in blocks}
        return Instance(name, id, node, token, workload, port, ports, definition)

    def service(self, name: str, node: Node | None = None, *, envoy: str | bool = True, **options: Any) -> Instance:
        """`register` and `sidecar` in one step. It does not wait; `Instance.reaches` and `healthy` do."""
        instance = self.register(name, node, **options)
        self.sidecar(instance, envoy=envoy)
        return instance

    def healthy(self, service: str, count: int = 1) -> None:
        """Waits until exactly so many sidecars of a service pass their checks."""
        eventually(
            lambda: self.cluster.any_server().get(f"/v1/health/connect/{quote(service)}?passing"),
            lambda rows: len(rows) == count,
            what=f"{count} healthy sidecars of {service}",
        )

    # Proxies

    def sidecar(
        self, instance: Instance, *flags: object, envoy: str | bool = True, token: Token | None = None
    ) -> Proxy:
        """`envoy` is True for the program of this mesh, the path of another Envoy, or False for the built-in proxy."""
        node, id, token = instance.node, f"{instance.id}-sidecar-proxy", token or instance.token
        program = self.envoy if envoy is True else envoy
        flags = (f"-sidecar-for={instance.id}", *flags)
        if program:
            instance.proxy = self.start_envoy(node, id, token, flags, program)
        else:
            process = self.spawn(f"{node}-{id}", [SERAI, "connect", "proxy", *flags], node.environment(token))
            instance.proxy = Proxy(node, id, process)
        return instance.proxy

    def gateway(
        self, kind: str, name: str, node: Node | None = None, *flags: object, services: Sequence[str] = ()
    ) -> Envoy:
        """Registers and starts an `ingress`, `api` or `terminating` gateway. `services` are behind the last kind."""
        node = node or self.cluster.agent()
        flags = (f"-gateway={kind}", "-register", f"-service={name}", f"-address={node.host}:{free_port()}", *flags)
        return self.start_envoy(node, name, self.cluster.service_token(name, *services), flags)

    def start_envoy(self, node: Node, id: str, token: Token, flags: Sequence[object], program: str = "") -> Envoy:
        """Runs `connect envoy` with these flags, which must choose the proxy with this id."""
        if not (program := program or self.envoy or ""):
            raise Failed(f"{id} needs Envoy, but this mesh has none")
        admin = free_port()
        words = [SERAI, "connect", "envoy", *flags, f"-envoy-binary={program}", f"-admin-bind=127.0.0.1:{admin}"]
        words += ["--", "--concurrency", 1]
        if self.drain_seconds is not None:
            words += ["--drain-time-s", self.drain_seconds, "--drain-strategy", "gradual"]
        return Envoy(node, id, self.spawn(f"{node}-{id}", words, node.environment(token)), admin)

    def spawn(self, name: str, words: Sequence[object], env: Mapping[str, str] | None = None) -> Process:
        """Starts a program that ends with the mesh."""
        self.processes.append(self.cluster.spawn(name, words, env))
        return self.processes[-1]

    # Certificates

    def roots(self) -> str:
        return "".join(root["RootCert"] for root in self.cluster.any_server().get("/v1/connect/ca/roots")["Roots"])

    def identity(self, instance: Instance) -> str:
        """The certificate of a service and its key, in PEM."""
        leaf = instance.node.get(f"/v1/agent/connect/ca/leaf/{quote(instance.name)}", token=instance.token)
        return str(leaf["CertPEM"] + leaf["PrivateKeyPEM"])

    def client(self, identity: str = "") -> ssl.SSLContext:
        """TLS for direct calls of a sidecar, with a certificate or without."""
        return tls_context(self.roots(), identity, checks_name=False)
