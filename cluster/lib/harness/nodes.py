"""One server or client agent: its process, HTTP API, command line and DNS."""

import contextlib
import dataclasses
import json
import os
import pathlib
import shutil
import signal
import ssl
import subprocess
from collections.abc import Mapping, Sequence
from typing import Any, ClassVar

from .names import Resolution, resolve
from .processes import SERAI, Process, run
from .waiting import Failed, eventually
from .web import Answer, KeptConnections, request, tls_context


@dataclasses.dataclass(frozen=True)
class Token:
    """An empty one sends nothing: it is the anonymous token, or the cluster has no access control."""

    secret: str = dataclasses.field(default="", repr=False)
    accessor: str = ""
    #: A file with the secret.
    file: pathlib.Path | None = None


class Node:
    """Requests and commands have the operator's token, which has all rights, unless they name another one."""

    #: In tests, `ask` keeps its TLS connections, because a handshake costs as much as ten requests. A file that is
    #: about certificates or connections sets this to False.
    keeps_connections: ClassVar[bool] = "TEST_DIR" in os.environ

    def __init__(self, folder: pathlib.Path, config: dict[str, Any], operator: Token) -> None:
        self.folder, self.operator = folder, operator
        #: A change counts from the next `start` or `reload`.
        self.config = config
        #: The command before `agent`. Change it for another version, or to enter a namespace.
        self.program: Sequence[object] = [SERAI]
        self.process: Process | None = None
        self.log, self.data = folder / "log", pathlib.Path(config["data_dir"])
        self.ca_file = self.data / "ca.pem"
        self.tls: ssl.SSLContext | None = None
        #: Those to the process that `start` has begun, until it gets a signal or reloads.
        self.kept = KeptConnections()

    def __repr__(self) -> str:
        return self.name

    @property
    def name(self) -> str:
        return str(self.config["node_name"])

    @property
    def host(self) -> str:
        return str(self.config["bind_addr"])

    @property
    def client_host(self) -> str:
        """The address of HTTP, DNS and xDS."""
        return self.host

    def inside(self) -> contextlib.AbstractContextManager[None]:
        """Sockets and processes that this thread creates during the block are on the node's machine."""
        return contextlib.nullcontext()

    def port(self, name: str) -> int:
        """From the block `ports`; -1 if it is off."""
        return int(self.config["ports"].get(name, -1))

    @property
    def url(self) -> str:
        scheme = "https" if self.port("https") > 0 else "http"
        return f"{scheme}://{self.client_host}:{self.port(scheme)}"

    @property
    def xds_url(self) -> str:
        host, is_secure = self.client_host, self.port("grpc_tls") > 0
        return f"https://{host}:{self.port('grpc_tls')}" if is_secure else f"{host}:{self.port('grpc')}"

    # The process

    @property
    def is_running(self) -> bool:
        return self.process is not None and self.process.is_running

    @property
    def pid(self) -> int:
        if not self.process or not self.is_running:
            raise Failed(f"{self} does not run; see {self.log}")
        return self.process.child.pid

    def write_config(self) -> pathlib.Path:
        self.folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        file = self.folder / "config.json"
        file.write_text(json.dumps(self.config, indent=1))
        return file

    def start(self, *, wait: bool = True) -> None:
        """With `wait`, returns when the node knows a leader."""
        if not self.is_running:
            self.kept.close()
            self.tls, self.kept = None, KeptConnections()
            with self.inside():
                self.process = Process([*self.program, "agent", "-config-file", self.write_config()], self.log)
        if wait:
            self.wait_for_leader()

    def refusal_to_start(self) -> str:
        """Starts one more process of this node, which must end with the exit status 1. Returns its output."""
        with self.inside():
            done = run(*self.program, "agent", "-config-file", self.write_config(), check=False, timeout=60)
        if done.returncode != 1:
            raise Failed(f"{self}: exit status {done.returncode}, not 1: {done.stdout}{done.stderr}")
        return done.stdout + done.stderr

    def known_leader(self) -> str:
        """The leader's address. It is empty if the node knows no leader, or does not answer."""
        answer = self.ask("/v1/status/leader")
        return str(answer.json()) if answer.ok else ""

    def voters(self) -> list[str]:
        """The names of the servers that vote, sorted. Waits during an election."""
        servers = eventually(lambda: self.get("/v1/operator/raft/configuration"))["Servers"]
        return sorted(server["Node"] for server in servers if server["Voter"])

    def wait_for_leader(self) -> None:
        def is_settled(answer: Answer) -> bool:
            return not self.is_running or (answer.ok and ":" in answer.text)

        eventually(lambda: self.ask("/v1/status/leader"), is_settled, what=f"{self} knows a leader", seconds=60)
        if not self.is_running:
            raise Failed(f"{self} has stopped; see {self.log}")

    def reload(self) -> None:
        self.kept.close()
        self.write_config()
        self.serai("reload")

    def stop(self, *, within: float = 0) -> None:
        """A client agent leaves the cluster when it is stopped so. With `within`, it must end in so many seconds."""
        self.kept.close()
        if within:
            self.send(signal.SIGTERM)
            eventually(lambda: not self.is_running, what=f"{self} ends after SIGTERM", seconds=within, pause=0.05)
        elif self.process:
            self.process.stop()

    def kill(self) -> None:
        self.kept.close()
        if self.process:
            self.process.kill()

    def wipe(self) -> None:
        """Kills the node, and deletes its data."""
        self.kill()
        shutil.rmtree(self.data, ignore_errors=True)

    def send(self, number: signal.Signals) -> None:
        self.kept.close()
        if self.process:
            self.process.send(number)

    def logged(self, text: str) -> list[str]:
        """The lines of the log that contain the text."""
        return [line for line in self.log.read_text(errors="replace").splitlines() if text in line]

    # HTTP

    def ask(
        self,
        path: str,
        method: str = "GET",
        body: object = None,
        *,
        token: Token | None = None,
        headers: Mapping[str, str] | None = None,
        timeout: float = 20,
        source: str = "",
    ) -> Answer:
        """Returns any answer. `get`, `put`, `post` and `delete` demand the status 200."""
        if not self.tls and self.url.startswith("https"):
            try:
                self.tls = tls_context(self.ca_file.read_text())
            except (OSError, ValueError) as error:
                return Answer(0, f"{self} has no certificate yet: {error}".encode(), error=error, was_sent=False)
        secret = (token or self.operator).secret
        sent = {**({"X-Consul-Token": secret} if secret else {}), **(headers or {})}
        tls = self.tls
        with self.inside():
            if self.keeps_connections and tls and self.is_running and not source:
                with self.kept.lend(self.url, tls, timeout, self.circumstances()) as connection:
                    return connection.ask(path or "/", method, body, headers=sent)
            return request(self.url + path, method, body, headers=sent, tls=tls, timeout=timeout, source=source)

    def circumstances(self) -> list[int]:
        """Differs when this thread is in another network, or when the node has stored other certificates."""
        found = [os.stat("/proc/thread-self/ns/net").st_ino]
        for file in (self.ca_file, self.data / "node.pem"):
            with contextlib.suppress(OSError):
                found.append(file.stat().st_mtime_ns)
        return found

    def demand(self, path: str, method: str, body: object, token: Token | None) -> Any:
        """Returns the JSON of the answer, or None if it is empty."""
        answer = self.ask(path, method, body, token=token)
        if not answer.ok:
            raise Failed(f"{self}: {method} {path}: {answer}")
        return answer.json() if answer.body.strip() else None

    def get(self, path: str, *, token: Token | None = None) -> Any:
        return self.demand(path, "GET", None, token)

    def put(self, path: str, body: object = None, *, token: Token | None = None) -> Any:
        return self.demand(path, "PUT", body, token)

    def post(self, path: str, body: object = None, *, token: Token | None = None) -> Any:
        return self.demand(path, "POST", body, token)

    def delete(self, path: str, *, token: Token | None = None) -> Any:
        return self.demand(path, "DELETE", None, token)

    # The command line and DNS

    def environment(self, token: Token | None = None) -> dict[str, str]:
        """What a program needs to talk to this node."""
        variables = {"CONSUL_HTTP_ADDR": self.url, "CONSUL_GRPC_ADDR": self.xds_url}
        if self.url.startswith("https"):
            variables["CONSUL_CACERT"] = str(self.ca_file)
        if self.xds_url.startswith("https"):
            variables["CONSUL_GRPC_CACERT"] = str(self.ca_file)
        if secret := (token or self.operator).secret:
            variables["CONSUL_HTTP_TOKEN"] = secret
        return variables

    def serai(
        self, *words: object, token: Token | None = None, stdin: str = "", check: bool = True
    ) -> subprocess.CompletedProcess[str]:
        with self.inside():
            return run(SERAI, *words, env=self.environment(token), stdin=stdin, check=check)

    def dig(self, *question: str) -> list[str]:
        """The data of the records in the answer, sorted. Example: `dig("web.service.consul", "SRV")`."""
        server = (f"@{self.client_host}", "-p", self.port("dns"))
        with self.inside():
            done = run("dig", *server, "+short", "+time=5", "+tries=2", *question)
        # dig reports a lost first attempt in a comment.
        return sorted(line for line in done.stdout.splitlines() if not line.startswith(";"))

    def resolve(self, name: str, timeout: float = 15) -> Resolution:
        with self.inside():
            return resolve(self.client_host, self.port("dns"), name, timeout)
