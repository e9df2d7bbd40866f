"""A real Consul cluster that machines move away from: servers from 127.0.3.1 on, client agents from 127.0.3.11 on.

    with Cluster(folder, PRODUCTION.sized(3)) as serai, ConsulCluster(folder / "consul", serai) as consul:
        consul.start_migration()
        consul.move(consul.agents[0])

Each machine is a `Node`. It stays the same object when Serai takes the place of its agent.
"""

import base64
import contextlib
import functools
import os
import pathlib
import signal
import subprocess
import sys
import uuid
from collections.abc import Mapping
from typing import Any, Self

from .clusters import Cluster, merged
from .nodes import Node, Token
from .peers import consul_config, find_peer
from .processes import BASE_PORT, run
from .waiting import eventually

DNS_RULES = 'node_prefix "" { policy = "read" }\nservice_prefix "" { policy = "read" }'


def processes_of(node: Node) -> list[int]:
    """The agents with this node's configuration, whoever has started them."""
    return [int(pid) for pid in run("pgrep", "-f", f"agent -config-file {node.folder}/", check=False).stdout.split()]


class ConsulCluster:
    """Has access control with default deny if `serai` has, the same management token, and encrypted gossip."""

    def __init__(
        self,
        folder: pathlib.Path,
        serai: Cluster,
        servers: int = 1,
        agents: int = 2,
        config: Mapping[str, Any] | None = None,
    ) -> None:
        self.folder, self.serai, self.operator = folder, serai, serai.operator
        self.program = find_peer("consul")[0]
        self.config = merged({"encrypt": base64.b64encode(os.urandom(32)).decode()}, config or {})
        self.hosts = [f"127.0.3.{number + 1}" for number in range(servers)]
        self.servers = [self.node(f"consul-{number + 1}", host, True) for number, host in enumerate(self.hosts)]
        self.agents = [self.node(f"machine-{number}", f"127.0.3.{number + 10}") for number in range(1, agents + 1)]

    def node(self, name: str, host: str, is_server: bool = False) -> Node:
        config = consul_config(name, host, self.folder / name / "data", is_server, self.hosts)
        config |= {"ports": {"http": BASE_PORT, "dns": BASE_PORT + 100}, "connect": {"enabled": True}}
        if is_server:
            config["bootstrap_expect"] = len(self.hosts)
        else:
            # As by default. An agent that gets the time to stop takes its node out of the catalog.
            config["leave_on_terminate"] = True
        if self.serai.setting.acl:
            tokens = {"agent": str(uuid.uuid4()), "default": self.serai.dns_secret}
            if is_server:
                tokens["master"] = self.operator.secret
            config["acl"] = {"enabled": True, "default_policy": "deny", "tokens": tokens}
        node = Node(self.folder / name, merged(config, self.config), self.operator)
        node.program = [self.program]
        return node

    @property
    def nodes(self) -> list[Node]:
        return self.servers + self.agents

    def secure(self) -> None:
        """Turns on TLS for Consul's RPC and HTTP. Call it before the start."""
        authority = self.folder / "consul-agent-ca.pem"
        self.folder.mkdir()
        tool = ["env", "-C", self.folder, self.program, "tls"]
        run(*tool, "ca", "create")
        for role, nodes in (("server", self.servers), ("client", self.agents)):
            for number, node in enumerate(nodes):
                run(*tool, "cert", "create", f"-{role}", "-additional-ipaddress", node.host)
                stem = self.folder / f"dc1-{role}-consul-{number}"
                node.config |= {"ca_file": str(authority), "cert_file": f"{stem}.pem", "key_file": f"{stem}-key.pem"}
                node.config |= dict.fromkeys(("verify_incoming_rpc", "verify_outgoing", "verify_server_hostname"), True)
                node.config["ports"] |= {"http": -1, "https": BASE_PORT + 1}
                node.ca_file = authority

    def __enter__(self) -> Self:
        try:
            self.start()
        except BaseException as error:
            self.__exit__(type(error))
            raise
        return self

    def start(self) -> None:
        for server in self.servers:
            server.start(wait=False)
        for server in self.servers:
            server.wait_for_leader()
        if self.serai.setting.acl:
            eventually(lambda: self.servers[0].get("/v1/acl/token/self"), what="Consul's management token exists")
            self.token(DNS_RULES, SecretID=self.serai.dns_secret)
            for node in self.nodes:
                identity = {"NodeName": node.name, "Datacenter": "dc1"}
                self.token(SecretID=node.config["acl"]["tokens"]["agent"], NodeIdentities=[identity])
        for agent in self.agents:
            agent.start(wait=False)
        for node in self.nodes:
            node.wait_for_leader()
        eventually(
            lambda: {check["Node"] for check in self.servers[0].get("/v1/health/state/passing")},
            lambda names: names >= {node.name for node in self.nodes},
            what="all nodes of Consul are alive",
        )
        eventually(lambda: self.servers[0].get("/v1/connect/ca/roots")["Roots"], what="Consul has a CA")

    def __exit__(self, kind: object, *_: object) -> None:
        if kind not in (None, KeyboardInterrupt):
            print(self.report(), file=sys.stderr)
        for node in self.nodes:
            self.kill(node)

    def kill(self, node: Node) -> None:
        for pid in processes_of(node):
            # It may have ended since it was found.
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        node.kill()
        eventually(lambda: not processes_of(node), what=f"{node} has ended", pause=0.02)

    def report(self) -> str:
        return "\n".join(node.process.tail(15) for node in self.nodes if node.process)

    def token(self, rules: str = "", *, at: Node | None = None, **fields: object) -> Token:
        """Creates a token at Consul's first server, or `at` another node."""
        if not self.serai.setting.acl:
            return Token()
        node = at or self.servers[0]
        if rules:
            policy = node.put("/v1/acl/policy", {"Name": f"rules-{uuid.uuid4().hex[:12]}", "Rules": rules})
            fields["Policies"] = [{"ID": policy["ID"]}]
        made = node.put("/v1/acl/token", fields)
        token = Token(made["SecretID"], made["AccessorID"])
        # An agent may ask any server, and remembers for 30 s that a token is unknown.
        for server in self.servers if at is None else []:
            eventually(functools.partial(server.get, "/v1/acl/token/self?stale", token=token), pause=0.01)
        return token

    def service_token(self, name: str, rules: str = "") -> Token:
        return self.token(rules, ServiceIdentities=[{"ServiceName": name}])

    def backup(self) -> pathlib.Path:
        file = self.folder / "consul.snap"
        run(self.program, "snapshot", "save", file, env=self.servers[0].environment())
        return file

    # The migration

    def start_migration(self) -> subprocess.CompletedProcess[str]:
        flags = [f"-consul={server.url}" for server in self.servers]
        return self.serai.any_server().serai("migrate", "start", *flags)

    def move(self, node: Node, *more: str, check: bool = True) -> subprocess.CompletedProcess[str]:
        """Needs no token."""
        flags = [f"-retry-join={server.host}" for server in self.serai.servers]
        flags.append(f"-join-token-file={self.serai.folder}/keys/agent.token")
        return node.serai("migrate", "node", *flags, *more, token=Token(), check=check)

    def move_back(self, node: Node, *, check: bool = True) -> subprocess.CompletedProcess[str]:
        return node.serai("migrate", "node", "-back", token=Token(), check=check)
