"""The machines of one site, and the small steps of its operator."""

import contextlib
import itertools
import json
import pathlib
import random
import struct
import threading
import uuid
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any

import backups
from doctor import shim
from harness import PRODUCTION, SERAI, Instance, Node, Setting, Token, eventually, find_envoy, free_port, run
from harness.machines import AGENT, Machine, MachineMesh, Machines, as_user
from workloads import Signer

from .traffic import Traffic

Check = Callable[[], None]
RETAIN = 3
SERVER_PORT = 8300
#: The ports of a mesh gateway: for linked datacenters, and for peers.
GATEWAY_PORT, PEERS_PORT = 8443, 8444
#: It is the same at all sites, so a secondary's nodes still have a token after the join.
DNS_SECRET = str(uuid.uuid4())


class Host(Machine):
    """Its node has no `node_name`, and so takes the host name."""

    def __init__(self, folder: pathlib.Path, config: dict[str, Any], operator: Token, hosts: Sequence[str]) -> None:
        super().__init__(folder, config, operator, hosts)
        self.host_name, self.installed = self.name, SERAI
        #: The variables of the environment that let `Deployment.move_clocks` reach this node.
        self.clock: list[str] = []
        self.join_token = folder / "join.token"
        self.config["join_token_file"] = str(self.join_token)
        folder.mkdir()

    def write_config(self) -> pathlib.Path:
        file = super().write_config()
        file.write_text(json.dumps({key: value for key, value in self.config.items() if key != "node_name"}, indent=1))
        return file

    def start(self, *, wait: bool = True) -> None:
        named = ["unshare", "--uts", "sh", "-c", 'hostname "$0" && exec "$@"', self.host_name]
        self.program = [*named, *as_user(AGENT), "env", *self.clock, self.installed]
        super().start(wait=wait)
        if wait:
            eventually(lambda: self.ask("/v1/agent/ready"), lambda response: response.ok, what=f"{self} is ready")


class Deployment(Machines):
    """One site: three servers and two client agents at first.

    `web`, the gateways and most clients are on agent 1, and `api` is on agent 2.
    """

    machine = Host

    def __init__(
        self, folder: pathlib.Path, network: str, datacenter: str, seed: int, program: str, size: Setting = PRODUCTION
    ) -> None:
        """The site has the name of its folder. Its peers call it so, too."""
        self.name, self.network, self.datacenter = folder.name, network, datacenter
        self.dice, self.program = random.Random(f"{seed} {self.name}"), program
        #: The name in `retry_join`. It resolves to the current servers.
        self.servers_name = f"{self.name}-servers.test"
        #: All sites, with this one.
        self.sites: Sequence[Deployment] = [self]
        #: The other datacenter of the federation, and the peer whose services this site calls.
        self.linked: Deployment | None = None
        self.peer: Deployment | None = None
        self.is_secondary = False
        #: The peers that dial the addresses of the servers, and not their name.
        self.dialed_by_address: set[Deployment] = set()
        #: The names of the services that `peer` must see.
        self.exports: list[str] = []
        self.numbers = itertools.count(1)
        #: All machines, also the destroyed ones.
        self.hosts: list[Host] = []
        #: The machines that exist beside `nodes`, such as those of a drill.
        self.guests: list[Node] = []
        self.saved_key, self.store = folder / "keys/cluster.key", folder / "backups"
        config = {"datacenter": datacenter, "retry_join": [self.servers_name], "acl": {"tokens": {"dns": DNS_SECRET}}}
        # The packages set `leave_on_terminate` so.
        super().__init__(folder, size, {**config, "leave_on_terminate": False})
        self.dns_secret = DNS_SECRET
        self.mesh, self.signer = MachineMesh(self, find_envoy()), Signer(folder)
        self.checks: dict[str, Check] = {}
        #: Threads of uses end when it is set.
        self.over = threading.Event()
        #: What uses have started, beside nodes and proxies. It ends with the site.
        self.extras = contextlib.ExitStack()

    def __repr__(self) -> str:
        return self.name

    @property
    def callees(self) -> list["Deployment"]:
        """The other sites whose `api` this site's `web` calls. Each is an upstream under the site's name."""
        return [other for other in (self.linked, self.peer) if other]

    def start(self) -> None:
        super().start()
        for host in self.hosts:
            host.join_token.unlink()

    def start_services(self, *upstreams: str) -> None:
        """`upstreams` are those of `web`, beside each `api`."""
        ports = {other.name: free_port() for other in self.callees}
        places = [{"Datacenter" if other is self.linked else "DestinationPeer": other.name} for other in self.callees]
        far = [
            {"DestinationName": "api", "LocalBindPort": port, **place}
            for port, place in zip(ports.values(), places, strict=True)
        ]
        self.api = self.service("api", self.agent(2))
        self.web = self.service("web", self.agent(1), *far, "api", *upstreams)
        self.web.upstreams |= ports
        self.traffic = Traffic(self, self.web, list(ports))
        if far:
            host, token = self.agent(1).host, self.token(services=["mesh-gateway"], Local=True)
            addresses = [f"-address={host}:{GATEWAY_PORT}", f"-peering-address={host}:{PEERS_PORT}"]
            self.mesh.start_envoy(self.agent(1), "mesh-gateway", token, ["-gateway=mesh", "-register", *addresses])

    def restart_proxies(self) -> None:
        """A proxy's restart interrupts its service, so the calls pause."""
        routes = [(self, "api"), *((self, other.name) for other in self.callees)]
        routes += [(other, self.name) for other in self.callees]
        with contextlib.ExitStack() as paused:
            for caller, upstream in routes:
                paused.enter_context(caller.traffic.streams["calls" if upstream == "api" else upstream].turn)
            for process in self.mesh.processes:
                process.stop()
                with (self.api if process is self.api.envoy.process else self.web).node.inside():
                    process.start()
            for caller, upstream in routes:
                caller.web.reaches(upstream)

    def __exit__(self, kind: object, *_: object) -> None:
        self.over.set()
        for workload in self.mesh.workloads:
            workload.stop()
        self.agents += self.guests
        with self.extras:
            super().__exit__(kind)

    def unexpected_lines(self) -> list[str]:
        return [f"{host}: {line}" for host in self.hosts for line in self.logs.unexpected(host.log)]

    def service(self, name: str, node: Node, *upstreams: str | Mapping[str, Any]) -> Instance:
        """It has the address of its node, and responds with its name, the path, the header X-Round and the site."""
        port = free_port()
        instance = self.mesh.service(
            name,
            node,
            upstreams=upstreams,
            respond=lambda call: f"{name} {call.path} {call.headers['X-Round']} {self}",
            Address="",
            Connect={"SidecarService": {"Port": port, "Checks": [{"Name": "Its service", "AliasService": name}]}},
        )
        instance.sidecar_port = port
        return instance

    # Machines

    def next_place(self, role: str) -> tuple[str, int]:
        number = next(self.numbers)
        return f"{self}-{role}-{number}", number

    def host(self, node: Node) -> Host:
        assert isinstance(node, Host)
        return node

    def add(self, role: str) -> Host:
        host = self.host(super().add(role))
        host.installed = self.program
        if role == "server":
            host.config |= backups.into(self.store, "2s", RETAIN)
            clock = self.folder / "clock"
            if not clock.exists():
                clock.write_bytes(bytes(8))
                shim("clock", self.folder)
            host.clock = [f"LD_PRELOAD={clock}.so", f"CLOCK_CONTROL={clock}"]
        self.give_token(host)
        self.hosts.append(host)
        return host

    def add_guest(self, role: str) -> Host:
        host = self.add(role)
        self.guests.append((self.servers if role == "server" else self.agents).pop())
        return host

    def give_token(self, host: Host) -> None:
        role = "server" if host.config.get("server") else "agent"
        host.join_token.unlink(missing_ok=True)
        run(self.program, "cluster", "token", "-role", role, "-key", self.saved_key, "-out", host.join_token)

    def destroy(self, *nodes: Node) -> None:
        """Their addresses are silent from now on."""
        for node in nodes:
            node.kill()
        for node in nodes:
            self.host(node).remove()
            next(group for group in (self.servers, self.agents, self.guests) if node in group).remove(node)
        self.publish_servers()

    def publish_servers(self) -> None:
        lines = [f"{server.host} {site.servers_name}" for site in self.sites for server in site.servers]
        # One write of a fixed size, so that no node reads an empty file.
        with (self.folder.parent / "hosts").open("r+") as file:
            file.write("\n".join(["127.0.0.1 localhost", *lines]).ljust(1000, "\n"))

    def join_servers(self, count: int) -> None:
        """Returns when they vote."""
        new = [self.add("server") for _ in range(count)]
        self.publish_servers()
        for host in new:
            del host.config["bootstrap_expect"]
        start_together(new)
        for host in new:
            host.join_token.unlink()

    def move_clocks(self, seconds: int) -> None:
        """The wall clocks of all servers are then so far ahead."""
        with (self.folder / "clock").open("r+b") as file:
            file.write(struct.pack("q", seconds))

    def some_server(self) -> Host:
        """The leader half of the time. The seed decides that, although it can't decide an election."""
        leader = self.leader()
        follower = self.dice.choice([server for server in self.servers if server is not leader])
        return self.host(self.dice.choice([leader, follower]))

    def wait_for_voters(self) -> None:
        def members() -> list[tuple[str, str, bool]]:
            found = self.any_server().get("/v1/operator/raft/configuration")["Servers"]
            return sorted((one["Node"], one["Address"].rpartition(":")[0], one["Voter"]) for one in found)

        wanted = sorted((server.name, server.host, True) for server in self.servers)
        eventually(members, lambda found: found == wanted, what=f"only {self.servers} vote", seconds=60, pause=0.5)


def start_together(nodes: Sequence[Node]) -> None:
    for wait in (False, True):
        for node in nodes:
            node.start(wait=wait)


@contextlib.contextmanager
def firewall(inner: Sequence[Node], outer: Sequence[Node]) -> Iterator[None]:
    """During the block, the inner machines drop all packets of the outer ones."""

    def change(rules: str) -> None:
        for node in inner if outer else []:
            with node.inside():
                run("nft", rules)

    sources = ", ".join(node.host for node in outer)
    change(f"table ip wall {{ chain in {{ type filter hook input priority 0; ip saddr {{ {sources} }} drop; }}; }}")
    yield
    change("delete table ip wall")
