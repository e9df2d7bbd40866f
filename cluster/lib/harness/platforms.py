"""The machines of `make platform`. This is what a cloud, systemd and Vault's agent do for a real platform.

`Platform` runs in the namespaces that cluster/platform/run has made. All its programs and machines end with them.
"""

import contextlib
import json
import os
import pathlib
import shlex
import shutil
import socket
import time
import uuid
from collections.abc import Iterator, Mapping
from typing import Any

from . import nomads
from .clusters import Setting, merged
from .machines import AGENT, OUTSIDE, Machine, Machines, as_user, ip
from .nodes import Node
from .nomads import PATH, PROGRAMS, SHORT, with_only
from .processes import ROOT, SERAI, Process, find_program, run
from .tofu import Tofu
from .tunnels import Tunnel
from .vaults import Vault
from .waiting import Failed, eventually
from .web import request

SOURCE = ROOT / "cluster/platform"
SECRETS = pathlib.Path("/run/secrets")
#: For the sockets of Nomad and OpenTofu. In the real /tmp, they would stay when the platform is killed.
TEMPORARY = pathlib.Path("/run/tmp")
#: Has the network namespace of each machine under its name.
NAMESPACES = pathlib.Path("/run/machines")
#: Within the platform. The user has a tunnel to each.
PORTS = {"shop": 8080, "Serai": 8500, "Vault": 8200, "Nomad": 4646, "Prometheus": 9090}
#: How many instances the jobs give each service.
INSTANCES = {"web": 2, "stock": 2, "payments": 2, "ingress": 2, "exit": 1, "prometheus": 1}
#: Seconds for a step that starts many programs, on a busy machine.
SLOW = 300
#: As in the systemd unit of the package.
RESTART_SECONDS = 5


@contextlib.contextmanager
def step(text: str) -> Iterator[None]:
    print(f"  {text} … ", end="", flush=True)
    begun = time.monotonic()
    yield
    print(f"{time.monotonic() - begun:.0f} s", flush=True)


def find_prometheus() -> str:
    """The copy that `PROMETHEUS` names, or else Debian's."""
    if named := os.environ.get("PROMETHEUS"):
        if not (found := shutil.which(named)):
            raise Failed(f'PROMETHEUS is "{named}", which is not a program')
        return os.path.realpath(found)
    return run(ROOT / "scripts/fetch-debian", "prometheus", timeout=900).stdout.strip()


def addresses(ports: Mapping[str, int]) -> dict[str, str]:
    """The variables that lead commands and providers to these ports of loopback."""
    names = {"Serai": "CONSUL_HTTP_ADDR", "Vault": "VAULT_ADDR", "Nomad": "NOMAD_ADDR"}
    return {variable: f"http://127.0.0.1:{ports[name]}" for name, variable in names.items()}


def exports(variables: Mapping[str, str]) -> str:
    return "".join(f"export {name}={shlex.quote(value)}\n" for name, value in variables.items())


class Platform(Machines):
    """`home` gets all files. It is private, and belongs to the user. `listeners` has a socket for each of `PORTS`."""

    agent_name = "worker"

    def __init__(self, home: pathlib.Path, listeners: Mapping[str, socket.socket]) -> None:
        self.home, self.listeners = home, listeners
        (home / "machines").mkdir()
        nomads.prepare_files(home / "machines", {"nomad": find_program("nomad"), "prometheus": find_prometheus()}, {})
        ip("link set lo up")
        super().__init__(SHORT, Setting(tls=False, bootstrap=True))
        self.operate_with(self.keep(str(uuid.uuid4())))
        #: The tokens of the operator, by the names of their variables.
        self.tokens: dict[str, str] = {}
        #: What starts again when it has ended, with its machine.
        self.units: list[tuple[Node, Process]] = []
        self.first = self.servers[0]
        config = (SOURCE / "machines/vault.hcl").read_text()
        self.vault = Vault(self, self.first.folder / "vault", config, port=PORTS["Vault"], inside=self.first.inside)
        for folder in (SECRETS, TEMPORARY, NAMESPACES):
            folder.mkdir(mode=0o700)
        for node in self.nodes:
            assert isinstance(node, Machine)
            (NAMESPACES / node.name).symlink_to(f"/proc/{os.getpid()}/fd/{node.namespace}")
            node.folder.mkdir()

    def set_up(self) -> None:
        steps = [SOURCE / name for name in ("vault", "serai", "nomad")]
        if strays := [file for file in SOURCE.rglob("*.tf") if file.parent not in steps]:
            raise Failed(f"no step applies {strays[0]}; move it into the folder vault, serai or nomad")
        with step("Vault starts on server-1"):
            self.start_vault()
        with step("OpenTofu gives Vault the mesh's root, and the secrets engine for Serai's tokens"):
            for name, value in self.apply("vault", {"management_token": self.operator.secret}).items():
                (SECRETS / name).write_text(value)
        with step("Serai starts on three servers and two workers; Vault signs its certificate"):
            self.start_serai()
        with step("OpenTofu gives Serai its policies, Nomad's logins and the intentions"):
            self.apply("serai")
        with step("Nomad starts on all machines, with tokens from Vault"):
            self.start_nomad()
        with step("OpenTofu gives Nomad the jobs"):
            self.spawn("bank", ["python3", SOURCE / "nomad/shop.py", OUTSIDE, "bank", "transfer accepted"])
            self.apply("nomad")
        with step("the shop, its gateways and Prometheus start"):
            self.wait_for_jobs()
        self.invite()

    def supervise(self) -> None:
        """Starts each program of a machine again when it has ended. Never returns."""
        ended: dict[Process, float] = {}
        while True:
            time.sleep(0.5)
            now = time.monotonic()
            for machine, process in self.units:
                if not process.is_running and now - ended.setdefault(process, now) >= RESTART_SECONDS:
                    del ended[process]
                    with machine.inside():
                        process.start()

    # The steps

    def start_vault(self) -> None:
        key = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-noenc", "-keyout", SECRETS / "vault.key"]
        names = ["-subj", "/CN=Vault", "-addext", f"subjectAltName=IP:{self.first.host}"]
        run("openssl", "req", "-x509", "-days", 365, *key, *names, "-out", SECRETS / "vault.pem")
        self.vault.open()
        assert self.vault.process
        self.units.append((self.first, self.vault.process))
        self.tokens |= {"VAULT_TOKEN": self.vault.root, "VAULT_UNSEAL_KEY": self.vault.key}

    def apply(self, name: str, variables: Mapping[str, str] | None = None) -> dict[str, Any]:
        """Runs OpenTofu on server-1, in a folder with links to the files of this step. Returns the outputs."""
        folder = self.home / name
        folder.mkdir()
        for file in (SOURCE / name).iterdir():
            (folder / file.name).symlink_to(file)
        if variables:
            (folder / "terraform.tfvars.json").write_text(json.dumps(variables))
        environment = {**addresses(PORTS), **self.tokens, "PATH": PATH, "TMPDIR": str(TEMPORARY)}
        tofu = Tofu(folder, environment, ["consul", "vault"])
        with self.first.inside():
            tofu.init()
            (folder / "apply.log").write_text(tofu.apply())
        return tofu.outputs()

    def issue(self, role: str) -> str:
        """A new token of Serai, from Vault."""
        return str(self.vault.ask(f"consul/creds/{role}")["data"]["token"])

    def start_serai(self) -> None:
        for node in self.nodes:
            files = ["serai.hcl"]
            own = {key: node.config[key] for key in ("node_name", "bind_addr", "data_dir", "join_token_file")}
            node.config = {**own, "pid_file": str(node.folder / "pid"), "ports": {"http": PORTS["Serai"]}}
            if node in self.servers:
                files.append("serai-server.hcl")
                node.config["acl"] = {"tokens": {"initial_management": self.operator.secret}}
            flags = shlex.join(f"-config-file={SOURCE}/machines/{file}" for file in files)
            node.program = [*as_user(AGENT), "sh", "-c", f'exec {PROGRAMS}/serai "$@" {flags}', "sh"]
        self.start()
        self.units += [(node, node.process) for node in self.nodes if node.process]
        # The agent of the Debian package writes this file.
        pathlib.Path("/run/serai").mkdir()
        pathlib.Path("/run/serai/ca.pem").write_text(self.first.ca_file.read_text())
        eventually(
            lambda: self.first.get("/v1/connect/ca/status"),
            lambda status: status["IntermediateNotAfter"],
            what="Vault has signed the intermediate certificate",
            seconds=90,
        )
        self.tokens["CONSUL_HTTP_TOKEN"] = self.issue("operator")

    def start_nomad(self) -> None:
        for node in self.nodes:
            node.put("/v1/agent/token/dns", {"Token": self.issue("dns")})
        for server in self.servers:
            self.start_nomad_on(server, "nomad-server.hcl")
        eventually(lambda: self.nomad("status/leader"), what="Nomad has a leader", seconds=SLOW, pause=0.5)
        eventually(lambda: self.first.get("/v1/catalog/service/nomad?tag=rpc"), what="Nomad is in the catalog")
        for worker in self.agents:
            self.start_nomad_on(worker, "nomad-worker.hcl")
        self.tokens["NOMAD_TOKEN"] = eventually(lambda: self.nomad("acl/bootstrap", "POST"), pause=1)["SecretID"]
        eventually(
            lambda: [node["Status"] for node in self.nomad("nodes")],
            lambda states: states == ["ready"] * len(self.agents),
            what="Nomad's workers are ready",
            seconds=SLOW,
            pause=0.5,
        )

    def start_nomad_on(self, node: Node, file: str) -> None:
        config = merged(nomads.machine_config(node, node.folder / "nomad"), {"consul": {"token": self.issue("nomad")}})
        (node.folder / "nomad.json").write_text(json.dumps(config, indent=1))
        flags = [f"-config={SOURCE}/machines/{file}", f"-config={node.folder}/nomad.json"]
        command = [*with_only({"TMPDIR": TEMPORARY}), "nomad", "agent", *flags]
        with node.inside():
            self.units.append((node, self.spawn(f"{node}/nomad", command)))

    def nomad(self, path: str, method: str = "GET") -> Any:
        headers = {"X-Nomad-Token": self.tokens.get("NOMAD_TOKEN", "")}
        answer = request(f"http://{self.first.host}:{PORTS['Nomad']}/v1/{path}", method, headers=headers)
        if not answer.ok:
            raise Failed(f"Nomad: {method} {path}: {answer}")
        return answer.json()

    def wait_for_jobs(self) -> None:
        def passing(name: str) -> int:
            """A service of the shop counts when its sidecar passes, too."""
            kind = "connect" if name in ("web", "stock", "payments") else "service"
            return len(self.first.get(f"/v1/health/{kind}/{name}?passing"))

        eventually(
            lambda: {name: passing(name) for name in INSTANCES},
            lambda counts: counts == INSTANCES,
            what=f"these instances pass their checks: {INSTANCES}",
            seconds=SLOW,
            pause=1,
        )
        # The requests take each way through the instances.
        entrances = [f"http://{worker.host}:{PORTS['shop']}/" for worker in self.agents] * 8
        eventually(
            lambda: [answer for answer in map(request, entrances) if not answer.ok],
            lambda failures: not failures,
            what="the shop answers",
            pause=1,
        )
        # Prometheus asks each instance but itself, and each server.
        count = sum(INSTANCES.values()) - 1 + len(self.servers)
        url = f"http://{self.agents[0].host}:{PORTS['Prometheus']}/api/v1/targets?state=active"
        eventually(
            lambda: [one["lastError"] or one["health"] for one in request(url).json()["data"]["activeTargets"]],
            lambda states: states == ["up"] * count,
            what=f"Prometheus reaches {count} targets",
            seconds=SLOW,
            pause=1,
        )

    def invite(self) -> None:
        """Gives the user the tunnels, the programs, and the file `env` with addresses and tokens."""
        for name, machines in {"Serai": self.servers, "Nomad": self.servers, "Vault": [self.first]}.items():
            Tunnel(self.listeners[name], machines, PORTS[name])
        for name in ("shop", "Prometheus"):
            Tunnel(self.listeners[name], self.agents, PORTS[name], public=True)
        programs = self.home / "bin"
        programs.mkdir()
        for name, path in {"serai": SERAI, **{name: find_program(name) for name in ("vault", "nomad", "tofu")}}.items():
            (programs / name).symlink_to(path)
        common = {**self.tokens, "CHECKPOINT_DISABLE": "1"}
        path = f'export PATH={shlex.quote(str(programs))}:"$PATH"\n'
        (SHORT / "env").write_text(exports(addresses(PORTS) | common) + path)
        ports = {name: listener.getsockname()[1] for name, listener in self.listeners.items()}
        (self.home / "env").write_text(exports(addresses(ports) | common) + path)
        # The user may run OpenTofu again.
        owner = self.home.stat()
        steps = [self.home / name for name in ("vault", "serai", "nomad")]
        run("chown", "--recursive", "--no-dereference", f"{owner.st_uid}:{owner.st_gid}", *steps)
