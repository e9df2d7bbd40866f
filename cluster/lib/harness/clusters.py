"""A cluster on loopback addresses: servers from 127.0.0.1 on, client agents from 127.0.0.11 on."""

import dataclasses
import pathlib
import sys
import uuid
from collections.abc import Mapping, Sequence
from typing import Any, ClassVar, Self

from .logs import LogWatch
from .nodes import Node, Token
from .processes import BASE_PORT, SERAI, Process, run
from .waiting import Failed, eventually


@dataclasses.dataclass(frozen=True)
class Setting:
    """The defaults are those of production."""

    name: str = "production"
    servers: int = 3
    agents: int = 2
    #: Access control, with `default_policy = "deny"`.
    acl: bool = True
    #: HTTP and xDS are served only over TLS, with the certificates of the nodes.
    tls: bool = True
    #: No configuration has a token, not even for DNS. The operator gets one from `/v1/acl/bootstrap` of the last node.
    bootstrap: bool = False
    #: The addresses of the nodes begin so. Clusters that run side by side need different ones.
    subnet: str = "127.0.0"

    def sized(self, servers: int, agents: int = 0) -> Self:
        return dataclasses.replace(self, servers=servers, agents=agents)


PRODUCTION = Setting()
OPEN = Setting("open", servers=1, agents=0, acl=False, tls=False)


def merged(base: Mapping[str, Any], more: Mapping[str, Any]) -> dict[str, Any]:
    """Blocks are merged. Other values are replaced."""
    result = dict(base)
    for key, value in more.items():
        result[key] = merged(base.get(key, {}), value) if isinstance(value, Mapping) else value
    return result


class Cluster:
    """Runs during a `with` block. The block fails if a node has logged an error or a refusal that nobody expected.

    `config` is laid over the configuration of every node. Change `node.config` before the block for a single one.
    """

    #: All that run in this process.
    running: ClassVar[list["Cluster"]] = []
    #: Client agents are named so, with a number.
    agent_name = "agent"

    def __init__(
        self, folder: pathlib.Path, setting: Setting = PRODUCTION, config: Mapping[str, Any] | None = None
    ) -> None:
        self.folder, self.setting, self.config = folder, setting, config or {}
        folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        run(SERAI, "cluster", "init", "-out", folder / "keys")
        #: The management token.
        self.operator = self.keep(str(uuid.uuid4())) if setting.acl and not setting.bootstrap else Token()
        self.dns_secret = str(uuid.uuid4())
        self.service_tokens: dict[tuple[str, ...], Token] = {}
        self.logs = LogWatch()
        self.processes: list[Process] = []
        self.servers: list[Node] = []
        self.agents: list[Node] = []
        for role in ["server"] * setting.servers + ["agent"] * setting.agents:
            self.add(role)

    def next_place(self, role: str) -> tuple[str, int]:
        """The name of one more node, and the last number of its address."""
        if role == "server":
            return f"server-{len(self.servers) + 1}", len(self.servers) + 1
        return f"{self.agent_name}-{len(self.agents) + 1}", len(self.agents) + 11

    def add(self, role: str) -> Node:
        """Configures one more `server` or `agent`. It does not run yet."""
        group = self.servers if role == "server" else self.agents
        name, last = self.next_place(role)
        host = f"{self.setting.subnet}.{last}"
        ports = {"server": BASE_PORT - 200, "dns": BASE_PORT + 100}
        if self.setting.tls:
            ports |= {"http": -1, "https": BASE_PORT + 1, "grpc_tls": BASE_PORT + 3}
        else:
            ports |= {"http": BASE_PORT, "grpc": BASE_PORT + 2}
        config: dict[str, Any] = {
            "node_name": name,
            "data_dir": str(self.folder / name / "data"),
            "bind_addr": host,
            "client_addr": host,
            "ports": ports,
            "ui_config": {"enabled": True},
            "join_token_file": str(self.folder / f"keys/{role}.token"),
            "retry_join": [
                f"{self.setting.subnet}.{number + 1}:{ports['server']}" for number in range(self.setting.servers)
            ],
        }
        if role == "server":
            config |= {"server": True, "bootstrap_expect": self.setting.servers}
        if self.setting.acl:
            tokens = {
                "dns": self.dns_secret,
                **({"initial_management": self.operator.secret} if role == "server" else {}),
            }
            config["acl"] = {"enabled": True, "default_policy": "deny"}
            if not self.setting.bootstrap:
                config["acl"]["tokens"] = tokens
        group.append(Node(self.folder / name, merged(config, self.config), self.operator))
        return group[-1]

    @property
    def nodes(self) -> list[Node]:
        return self.servers + self.agents

    def agent(self, number: int = 1) -> Node:
        """Where services run: client agent 1, 2, …. A cluster without client agents has only its first server."""
        return self.agents[(number - 1) % len(self.agents)] if self.agents else self.servers[0]

    def any_server(self) -> Node:
        """One that runs."""
        return next((server for server in self.servers if server.is_running), self.servers[0])

    def leader(self) -> Node:
        def look() -> list[Node]:
            host = self.any_server().get("/v1/status/leader").rpartition(":")[0]
            return [server for server in self.servers if server.host == host and server.is_running]

        return eventually(look, what="there is a leader")[0]

    # Life cycle

    def __enter__(self) -> Self:
        Cluster.running.append(self)
        try:
            self.start()
        except BaseException as error:
            self.__exit__(type(error))
            raise
        return self

    def start(self) -> None:
        """Returns when all servers vote, and all nodes are in the catalog."""
        for group in (self.servers, self.agents):
            for node in group:
                node.start(wait=False)
            for node in group:
                node.wait_for_leader()
        server = self.servers[0]
        if self.setting.bootstrap:
            if not self.operator.secret:
                self.operate_with(self.keep(self.nodes[-1].put("/v1/acl/bootstrap")["SecretID"]))
        elif self.setting.acl:
            eventually(lambda: server.get("/v1/acl/token/self"), what="the management token exists")
            if not server.ask("/v1/acl/token/self", token=Token(self.dns_secret)).ok:
                dns = {"SecretID": self.dns_secret, "TemplatedPolicies": [{"TemplateName": "builtin/dns"}]}
                server.put("/v1/acl/token", {"Description": "DNS", **dns})
        eventually(
            lambda: {check["Node"] for check in server.get("/v1/health/state/passing")},
            lambda names: names >= {node.name for node in self.nodes},
            what="all nodes are alive",
        )
        eventually(server.voters, lambda names: len(names) == len(self.servers), what="all servers vote")

    def wait_until_healthy(self) -> None:
        """Returns when all servers that run say that no server is missing or behind."""
        eventually(
            lambda: [server.ask("/v1/operator/autopilot/health") for server in self.servers if server.is_running],
            lambda answers: all(answer.ok for answer in answers),
            what="the servers are healthy",
            seconds=60,
        )

    def __exit__(self, kind: object, *_: object) -> None:
        try:
            if kind is None:
                self.check_logs()
            elif kind is not KeyboardInterrupt:
                # They may be the cause, and then forbid a second attempt.
                print(*self.unexpected_lines(), self.report(), sep="\n", file=sys.stderr)
        finally:
            Cluster.running.remove(self)
            for process in self.processes:
                process.kill()
            for node in reversed(self.nodes):
                node.kill()

    def spawn(self, name: str, words: Sequence[object], env: Mapping[str, str] | None = None) -> Process:
        """Starts a program that ends with the cluster at the latest. A failure shows its output."""
        self.processes.append(Process(words, self.folder / f"{name}.log", env))
        return self.processes[-1]

    # Logs

    def expect(self, *patterns: str) -> None:
        """Allows errors and refusals that match these regular expressions, until the end of the running test."""
        self.logs.expected += patterns

    def unexpected_lines(self) -> list[str]:
        return [f"{node}: {line}" for node in self.nodes for line in self.logs.unexpected(node.log)]

    def check_logs(self) -> None:
        if lines := self.unexpected_lines():
            raise Failed("\n".join(["nodes have logged what nobody expected (see Cluster.expect):", *lines[:20]]))

    def report(self) -> str:
        """The ends of all logs."""
        programs = [process.tail(10) for process in self.processes]
        return "\n".join([*programs, *(node.process.tail() for node in self.nodes if node.process)])

    # Tokens

    def keep(self, secret: str, accessor: str = "") -> Token:
        file = self.folder / f"keys/{accessor or 'management'}.token"
        file.touch(mode=0o600)
        file.write_text(secret)
        return Token(secret, accessor, file)

    def operate_with(self, token: Token) -> None:
        """Makes this the operator's token on all nodes."""
        self.operator = token
        for node in self.nodes:
            node.operator = token

    def token(self, rules: str = "", *, services: Sequence[str] = (), **fields: object) -> Token:
        """Creates a token with these rules, service identities and other fields of the API."""
        if not self.setting.acl:
            return Token()
        server = self.any_server()
        fields["ServiceIdentities"] = [{"ServiceName": name} for name in services]
        if rules:
            policy = server.put("/v1/acl/policy", {"Name": f"rules-{uuid.uuid4().hex[:12]}", "Rules": rules})
            fields["Policies"] = [{"ID": policy["ID"]}]
        made = server.put("/v1/acl/token", fields)
        return self.keep(made["SecretID"], made["AccessorID"])

    def service_token(self, *services: str) -> Token:
        """A token with only these service identities. All callers share it, so delete only those of `token`."""
        if services not in self.service_tokens:
            self.service_tokens[services] = self.token(services=services)
        return self.service_tokens[services]
