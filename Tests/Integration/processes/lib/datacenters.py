"""Clusters side by side, and the links between them."""

import contextlib
import pathlib
import socket
import sys
import threading
import uuid
from collections.abc import Iterator, Sequence
from typing import Any, ClassVar, Self

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[4] / "cluster/lib"))

from harness import Answer, Cluster, Node, Setting, Token, eventually, free_port

OPERATOR = "/v1/operator/datacenter"
NO_PATH, UNREACHABLE = "No path to datacenter", "Remote DC has no server currently reachable"
KEYS = 'key_prefix "app/" { policy = "write" }'
#: For `Cluster.expect`: the warnings about a link.
LINK_WARNINGS = (
    r"\[WARN\].*(a datacenter can.t be reached|another cluster was refused|the primary was not told"
    r"|can.t follow the primary|the copy of the primary)"
)
#: It is the same in all datacenters, so a secondary's nodes still have a token after the join.
DNS_SECRET = str(uuid.uuid4())


class Datacenter(Cluster):
    """dc1 has the addresses 127.0.0.x, dc2 has 127.0.1.x, and so on. A join brings the primary's management token."""

    #: The management token of the cluster that has made an invitation.
    inviters: ClassVar[dict[str, Token]] = {}

    def __init__(
        self, folder: pathlib.Path, number: int, *, name: str = "", servers: int = 1, agents: int = 0, subnet: str = ""
    ) -> None:
        self.name = name or f"dc{number}"
        setting = Setting(servers=servers, agents=agents, tls=False, subnet=subnet or f"127.0.{number - 1}")
        config = {"datacenter": self.name, "acl": {"tokens": {"dns": DNS_SECRET}}}
        super().__init__(folder / f"dc{number}", setting, config)
        self.dns_secret = DNS_SECRET

    def invite(self, name: str, **fields: object) -> str:
        token = str(self.agent().put(f"{OPERATOR}/token", {"Name": name, **fields})["Token"])
        self.inviters[token] = self.operator
        return token

    def try_to_join(self, token: str, **fields: object) -> Answer:
        answer = self.agent().ask(f"{OPERATOR}/join", "PUT", {"Token": token, "Replace": True, **fields}, timeout=60)
        if answer.ok:
            self.operate_with(self.inviters[token])
            self.service_tokens.clear()
        return answer

    def join(self, primary: "Datacenter", **fields: object) -> None:
        answer = self.try_to_join(primary.invite(self.name), **fields)
        assert answer.ok, answer
        self.sees(primary, "active")
        primary.sees(self, "active")

    def links(self, node: Node | None = None) -> dict[str, Any]:
        """The other datacenters, by name."""
        return {row["Name"]: row for row in (node or self.agent()).get(f"{OPERATOR}s")[1:]}

    def sees(self, other: "Datacenter", state: str | None) -> None:
        """Waits until all servers that run show this state. None stands for no link."""
        eventually(
            lambda: [self.links(server).get(other.name, {}) for server in self.servers if server.is_running],
            lambda rows: all(row.get("State") == state for row in rows),
            what=f"{self.name} shows {other.name} as {state}",
            pause=0.2,
        )

    def copy_is(self, state: str | None) -> Any:
        """Waits until all servers that run show this state, and returns one's status. None stands for a primary."""
        return eventually(
            lambda: [server.get(f"{OPERATOR}s")[0].get("Copy", {}) for server in self.servers if server.is_running],
            lambda copies: all(copy.get("State") == state for copy in copies),
            what=f"the copy in {self.name} is {state}",
            pause=0.2,
        )[0]

    def knows(self, token: Token) -> bool:
        answer = self.agent().ask("/v1/acl/token/self", token=token)
        assert answer.status in (200, 403, 429), answer
        return answer.ok

    def records(self) -> set[str]:
        """The names of policies and service-defaults, the accessors of global tokens, and intentions as `web>db`."""
        get = self.agent().get
        return {
            *(row["Name"] for row in get("/v1/acl/policies") + get("/v1/config/service-defaults")),
            *(row["AccessorID"] for row in get("/v1/acl/tokens") if not row["Local"]),
            *(f"{row['SourceName']}>{row['DestinationName']}" for row in get("/v1/connect/intentions")),
        }

    def agrees_with(self, primary: "Datacenter") -> None:
        eventually(lambda: self.records() ^ primary.records(), lambda odd: not odd, what=f"{self.name} has the records")

    def asks(self, other: "Datacenter") -> Answer:
        return self.agent().ask(f"/v1/status/leader?dc={other.name}", token=Token(), timeout=40)

    def reaches(self, other: "Datacenter") -> None:
        eventually(
            lambda: self.asks(other),
            lambda answer: answer.ok and f'"{other.setting.subnet}.' in answer.text,
            what=f"{self.name} reaches {other.name}",
            pause=0.2,
        )


@contextlib.contextmanager
def running(*clusters: Datacenter) -> Iterator[Sequence[Datacenter]]:
    """Starts them at the same time."""
    with contextlib.ExitStack() as stack:
        for server in (server for cluster in clusters for server in cluster.servers):
            stack.callback(server.kill)
            server.start(wait=False)
        yield [stack.enter_context(cluster) for cluster in clusters]


def shared_token(rules: str, *clusters: Cluster) -> Token:
    """Creates a global token, which each of these linked clusters has afterwards."""
    token = clusters[0].token(rules)
    for cluster in clusters[1:]:
        cluster.any_server().get("/v1/acl/token/self", token=token)
    return token


def intention(source: str, destination: str) -> str:
    return f"/v1/connect/intentions/exact?source={source}&destination={destination}"


def gauge(node: Node, name: str, **labels: str) -> float | None:
    rows = node.get("/v1/agent/metrics")["Gauges"]
    return next((row["Value"] for row in rows if row["Name"] == name and labels.items() <= row["Labels"].items()), None)


class Line:
    """A TCP proxy on loopback to the RPC port of a server. It can lose what the server sends."""

    def __init__(self, server: Node) -> None:
        port = free_port()
        self.address, self.target = f"127.0.0.1:{port}", (server.host, server.port("server"))
        self.listener = socket.create_server(("127.0.0.1", port))
        self.sockets: list[socket.socket] = []
        self.muted: list[socket.socket] = []

    def __enter__(self) -> Self:
        threading.Thread(target=self.serve, daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        self.end(self.listener, *self.sockets)
        for one in (self.listener, *self.sockets):
            one.close()

    def serve(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                ends = [self.listener.accept()[0], socket.create_connection(self.target)]
                self.sockets += ends
                for pair in (ends, ends[::-1]):
                    threading.Thread(target=self.carry, args=pair, daemon=True).start()

    def carry(self, source: socket.socket, target: socket.socket) -> None:
        with contextlib.suppress(OSError):
            while piece := source.recv(65536):
                if source not in self.muted:
                    target.sendall(piece)
        self.end(source, target)

    @staticmethod
    def end(*sockets: socket.socket) -> None:
        for one in sockets:
            with contextlib.suppress(OSError):
                one.shutdown(socket.SHUT_RDWR)

    @contextlib.contextmanager
    def losing_responses(self) -> Iterator[None]:
        """For the connections that are open. They break after the block."""
        self.muted = self.sockets[1::2]
        try:
            yield
        finally:
            self.end(*self.muted)
