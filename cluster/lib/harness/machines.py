"""A cluster in which each node has a machine of its own: a network namespace with one address. For transparent proxies.

    with Machines(folder) as cluster, MachineMesh(cluster, find_envoy()) as mesh:
        web = mesh.service("web", cluster.agent(1), proxy={"Mode": "transparent"})
        mesh.redirect(web)
        mesh.call(web, "http://api.virtual.consul/")

Servers have the addresses from 10.7.0.1 on, client agents from 10.7.0.11 on. The test itself is at `OUTSIDE`.
The rules of nftables tell programs apart by user: agents run as `AGENT`, Envoys as `PROXY`, and the test is `SERVICE`.
A test file that uses this module needs a `# root:` line; see Tests/Integration/processes/run.
"""

import contextlib
import ctypes
import os
import pathlib
import re
import ssl
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Self

from .clusters import Cluster
from .meshes import Instance, Mesh
from .nodes import Node, Token
from .processes import SERAI, Process, run
from .proxies import Envoy, Proxy
from .waiting import Failed
from .web import Answer, request
from .workloads import Responder, Workload

NETWORK, NETWORK6 = "10.7.0", "fd07::"
#: The router of all machines. It is not in the mesh.
OUTSIDE = f"{NETWORK}.254"
SERVICE, AGENT, PROXY = 0, 2001, 2002
CLONE_NEWNET = 0x40000000
OWN_NETWORK = "/proc/thread-self/ns/net"
LIBC = ctypes.CDLL(None, use_errno=True)


def system_call(name: str, *arguments: int) -> None:
    """`os` has `setns` and `unshare` only from Python 3.12 on."""
    if getattr(LIBC, name)(*arguments):
        raise Failed(f"{name}: {os.strerror(ctypes.get_errno())}")


@contextlib.contextmanager
def returning() -> Iterator[None]:
    """After the block, this thread is in the same network as before."""
    with open(OWN_NETWORK, "rb") as before:
        try:
            yield
        finally:
            system_call("setns", before.fileno(), CLONE_NEWNET)


def as_user(user: int) -> list[str]:
    """The words before a command. It may still use all files: the folders above the test's may be private."""
    files = ["--securebits=+no_setuid_fixup", "--inh-caps=+dac_override", "--ambient-caps=+dac_override"]
    return ["setpriv", f"--reuid={user}", f"--regid={user}", "--clear-groups", *files]


def ip(*commands: str) -> None:
    run("ip", "-batch", "-", stdin="\n".join(commands) + "\n")


@contextlib.contextmanager
def entering(namespace: int) -> Iterator[None]:
    with returning():
        system_call("setns", namespace, CLONE_NEWNET)
        yield


def new_network(link: str, bridge: str) -> int:
    """Returns the descriptor of a new namespace. `link` joins its `eth0` to the bridge."""
    with returning():
        system_call("unshare", CLONE_NEWNET)
        namespace = os.open(OWN_NETWORK, os.O_RDONLY)
    peer = f"peer name eth0 netns /proc/{os.getpid()}/fd/{namespace}"
    ip(f"link add {link} type veth {peer}", f"link set {link} up master {bridge}")
    with entering(namespace):
        ip("link set lo up", "link set eth0 up")
    return namespace


def switch_of(network: str) -> str:
    return "switch" if network == NETWORK else f"to-{network}"


class Machine(Node):
    """HTTP, DNS and xDS listen only on the loopback address of the machine."""

    def __init__(self, folder: pathlib.Path, config: dict[str, Any], operator: Token, hosts: Sequence[str]) -> None:
        super().__init__(folder, config, operator)
        self.hosts, self.link = hosts, self.name
        self.program = [*as_user(AGENT), SERAI]
        network = next((host.rpartition(".")[0] for host in hosts if ":" not in host), NETWORK)
        self.router = f"{network}.254"
        self.namespace = new_network(self.link, switch_of(network))
        with self.inside():
            for host in hosts:
                if ":" in host:
                    ip(f"address add {host}/64 dev eth0 nodad")
                else:
                    ip(f"address add {host}/24 dev eth0", f"route add default via {self.router}")

    @property
    def host(self) -> str:
        return self.hosts[0]

    @property
    def client_host(self) -> str:
        return "127.0.0.1"

    def inside(self) -> contextlib.AbstractContextManager[None]:
        return entering(self.namespace)

    def move(self, host: str) -> None:
        """This IPv4 address replaces all others. The node uses it from its next start."""
        with self.inside():
            ip("address flush dev eth0", f"address add {host}/24 dev eth0", f"route replace default via {self.router}")
        self.hosts, self.config["bind_addr"] = [host], host

    def remove(self) -> None:
        ip(f"link delete {self.link}")
        os.close(self.namespace)


class Machines(Cluster):
    #: The class of the nodes.
    machine: type[Machine] = Machine
    #: The IPv4 addresses begin so. Clusters that run side by side need different ones, and different names of nodes.
    network = NETWORK

    def __init__(self, folder: pathlib.Path, *arguments: Any, families: Sequence[int] = (4,), **options: Any) -> None:
        """`families` are the versions of IP that the machines have. Nodes use the first one."""
        self.families = families
        if os.geteuid() or b"isolated" not in pathlib.Path("/proc/1/cmdline").read_bytes():
            raise Failed(
                "machines change the network and /etc/resolv.conf: use Tests/Integration/processes/run and `# root:`"
            )
        switch = switch_of(self.network)
        # A bridge would take the lowest MAC address of its ports. A new machine would then cut the others off from
        # `OUTSIDE`, until their ARP entries expire.
        ip(f"link add {switch} address 02:00:00:00:00:fe type bridge")
        ip(f"link set {switch} up", f"address add {self.network}.254/24 dev {switch}")
        if 6 in families:
            ip(f"address add {NETWORK6}254/64 dev {switch} nodad")
        super().__init__(folder, *arguments, **options)

    def add(self, role: str) -> Node:
        plain = super().add(role)
        number = plain.host.rpartition(".")[2]
        hosts = [f"{self.network}.{number}" if family == 4 else NETWORK6 + number for family in self.families]
        # With only IPv6, a node must find its address with the default.
        has_four = self.families[0] == 4
        config = plain.config | {"bind_addr": hosts[0] if has_four else "0.0.0.0", "client_addr": "127.0.0.1"}
        server = rf"{self.network}.\1" if has_four else rf"[{NETWORK6}\1]"
        config["retry_join"] = [re.sub(r"127\.0\.0\.(\d+)", server, address) for address in config["retry_join"]]
        group = self.servers if role == "server" else self.agents
        group[-1] = self.machine(plain.folder, config, self.operator, hosts)
        return group[-1]

    def __enter__(self) -> Self:
        # This name server does not exist. A service gets answers only if its questions are redirected to the agent.
        (self.folder / "resolv.conf").write_text(f"nameserver {NETWORK}.200\noptions timeout:2 attempts:2\n")
        run("mount", "--bind", self.folder / "resolv.conf", "/etc/resolv.conf")
        return super().__enter__()

    def __exit__(self, kind: object, *_: object) -> None:
        try:
            super().__exit__(kind)
        finally:
            run("umount", "/etc/resolv.conf")
            for node in self.nodes:
                if isinstance(node, Machine):
                    node.remove()
            ip(f"link delete {switch_of(self.network)}")


class MachineMesh(Mesh):
    """Services and proxies run on the machine of their node."""

    def workload(
        self, respond: Responder, host: str = "0.0.0.0", tls: ssl.SSLContext | None = None, port: int = 0
    ) -> Workload:
        """Listens on all addresses: at `OUTSIDE`, or on the machine of a `with node.inside()` block."""
        return super().workload(respond, host, tls, port)

    def register(self, name: str, node: Node | None = None, **options: Any) -> Instance:
        with (node or self.cluster.agent()).inside():
            return super().register(name, node, **options)

    def sidecar(self, instance: Instance, *flags: object, **options: Any) -> Proxy:
        with instance.node.inside():
            return super().sidecar(instance, *flags, **options)

    def start_envoy(self, node: Node, id: str, token: Token, flags: Sequence[object], program: str = "") -> Envoy:
        with node.inside():
            return super().start_envoy(node, id, token, flags, program)

    def spawn(self, name: str, words: Sequence[object], env: Mapping[str, str] | None = None) -> Process:
        """The program runs as `PROXY`."""
        return super().spawn(name, [*as_user(PROXY), *words], env)

    def redirect(self, instance: Instance, *flags: object) -> None:
        """Leads the connections and DNS questions of a machine to the instance's sidecar and agent."""
        node = instance.node
        own = [f"-proxy-id={instance.id}-sidecar-proxy", f"-proxy-uid={PROXY}", f"-consul-dns-port={node.port('dns')}"]
        node.serai("connect", "redirect-traffic", *own, *flags, token=instance.token)

    def call(self, instance: Instance, url: str, timeout: float = 5, **options: Any) -> Answer:
        """Calls any address as the service would. `options` are those of `request`."""
        with instance.node.inside():
            return request(url, timeout=timeout, **options)

    def clear(self) -> None:
        for node in self.cluster.agents:
            node.serai("connect", "redirect-traffic", "-remove")
        super().clear()
