"""A real Vault as a process. A test names it in its `# needs:` line.

    vault = Vault(cluster, folder).open()
    vault.ask("sys/mounts/pki", {"type": "pki"})

`open` is `start`, `initialize` and `unseal`. A second Vault on the same storage takes the first one's keys: `join`.
"""

import contextlib
import dataclasses
import pathlib
from collections.abc import Callable
from typing import Any, Self

from .clusters import Cluster
from .processes import Process, find_program, free_port
from .waiting import Failed, eventually
from .web import Answer, request, tls_context

IN_MEMORY = 'storage "inmem" {}'


@dataclasses.dataclass(frozen=True)
class ServerCertificate:
    chain: pathlib.Path
    key: pathlib.Path
    #: What clients trust, in PEM.
    authority: str


class Vault:
    """Ends with the cluster at the latest.

    `config` has the block `storage`, and any other settings. `public_host` is the name that Vault tells others.
    `inside` enters a network namespace, such as `machine.inside`: Vault runs there, and is asked from there.
    """

    def __init__(
        self,
        cluster: Cluster,
        folder: pathlib.Path,
        config: str = IN_MEMORY,
        *,
        name: str = "vault",
        host: str = "127.0.0.1",
        port: int = 0,
        public_host: str = "",
        certificate: ServerCertificate | None = None,
        inside: Callable[[], contextlib.AbstractContextManager[None]] = contextlib.nullcontext,
    ) -> None:
        self.cluster, self.folder, self.name, self.inside = cluster, folder, name, inside
        #: A change counts from the next `start`.
        self.config = config
        self.host, self.port, self.cluster_port = host, port or free_port(), free_port()
        self.certificate = certificate
        self.tls = tls_context(certificate.authority) if certificate else None
        scheme = "https" if certificate else "http"
        self.url, self.local = f"{scheme}://{public_host or host}:{self.port}", f"{scheme}://{host}:{self.port}"
        #: The root token and the one unseal key. They are empty before `initialize`.
        self.root = self.key = ""
        self.process: Process | None = None

    def write_config(self) -> pathlib.Path:
        tls = "tls_disable = true"
        if self.certificate:
            tls = f'tls_cert_file = "{self.certificate.chain}"\ntls_key_file = "{self.certificate.key}"'
        self.folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        file = self.folder / f"{self.name}.hcl"
        file.write_text(f"""
            api_addr      = "{self.url}"
            cluster_addr  = "https://{self.host}:{self.cluster_port}"
            disable_mlock = true
            listener "tcp" {{
              address         = "{self.host}:{self.port}"
              cluster_address = "{self.host}:{self.cluster_port}"
              {tls}
            }}
            {self.config}
        """)
        return file

    def start(self, *, wait: bool = True) -> None:
        """With `wait`, returns when Vault listens. It is sealed then."""
        quiet = [f"HOME={self.folder}", "CHECKPOINT_DISABLE=1", "AWS_EC2_METADATA_DISABLED=true"]
        words = ["env", "-i", *quiet, find_program("vault"), "server", "-config", self.write_config()]
        with self.inside():
            self.process = self.cluster.spawn(self.name, words)
        if wait:
            self.wait_until_listening()

    def wait_until_listening(self) -> None:
        eventually(lambda: self.ask("sys/seal-status"), what=f"{self.name} listens", seconds=120, pause=0.5)

    def initialize(self) -> None:
        keys = self.ask("sys/init", {"secret_shares": 1, "secret_threshold": 1})
        self.root, self.key = keys["root_token"], keys["keys"][0]

    def unseal(self) -> None:
        """Returns when Vault is active, or stands by for another one."""
        self.ask("sys/unseal", {"key": self.key})
        eventually(lambda: self.ask("sys/health?standbyok=true"), what=f"{self.name} is unsealed")

    def seal(self) -> None:
        self.ask("sys/seal", method="PUT")

    def open(self) -> Self:
        """Starts a new Vault, and returns when it is active."""
        self.start()
        self.initialize()
        self.unseal()
        eventually(lambda: self.is_active, what=f"{self.name} is active")
        return self

    def join(self, first: "Vault") -> Self:
        """Starts one more Vault on the storage of `first`."""
        self.root, self.key = first.root, first.key
        self.start()
        self.unseal()
        return self

    def kill(self) -> None:
        if self.process:
            self.process.kill()

    @property
    def is_active(self) -> bool:
        return self.answer("sys/health").ok

    def answer(self, path: str, body: object = None, token: str = "", method: str = "") -> Answer:
        """Returns any answer. `path` is below `/v1/`. Without `method`, a request with a body is a POST."""
        method = method or ("GET" if body is None else "POST")
        headers = {"X-Vault-Token": token or self.root}
        with self.inside():
            return request(f"{self.local}/v1/{path}", method, body, headers=headers, tls=self.tls, timeout=60)

    def ask(self, path: str, body: object = None, token: str = "", method: str = "") -> Any:
        """Demands success. Returns the JSON of the answer, or None if it is empty. The root token is the default."""
        answer = self.answer(path, body, token, method)
        if answer.status not in (200, 204):
            raise Failed(f"{self.name}: {path}: {answer}")
        return answer.json() if answer.body else None
