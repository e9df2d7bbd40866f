"""What stands between a cluster and its identity provider in a company: a private CA, and a proxy."""

import base64
import contextlib
import pathlib
import select
import socket
import sys
import threading
import urllib.parse
from http.server import BaseHTTPRequestHandler
from typing import Any, Self

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[4] / "cluster/lib"))

from harness import SERAI, Cluster
from identity_provider import QuietServer, openssl


class Certificates:
    """A root, an issuing CA below it, and a server's certificate from that CA. `names` is like `DNS:a.test,IP:::1`."""

    def __init__(self, folder: pathlib.Path, names: str) -> None:
        self.folder = folder
        self.root = self.make("root", None)
        self.issuing = self.make("issuing", "root")
        own = self.make("server", "issuing", "basicConstraints=CA:FALSE", f"subjectAltName={names}")
        self.chain, self.key = folder / "chain.pem", folder / "server.key"
        self.chain.write_text(own + self.issuing)

    def make(self, name: str, issuer: str | None, *extensions: str) -> str:
        words: list[object] = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", f"/CN={name}"]
        words += ["-keyout", self.folder / f"{name}.key", "-out", self.folder / f"{name}.pem"]
        if issuer:
            words += ["-CA", self.folder / f"{issuer}.pem", "-CAkey", self.folder / f"{issuer}.key"]
        openssl("req", "-x509", *words, *(word for extension in extensions for word in ("-addext", extension)))
        return (self.folder / f"{name}.pem").read_text()


class WebProxy(QuietServer):
    """Demands a password, and takes every name for 127.0.0.1. So only it can reach a name like `id.test`."""

    PASSWORD = "open/sesame"
    request_queue_size = 512

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Forwarding)
        self.password = self.PASSWORD
        #: Such as `CONNECT id.test:443`.
        self.requests: list[str] = []

    def __enter__(self) -> Self:
        threading.Thread(target=self.serve_forever, kwargs={"poll_interval": 0.05}, daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        self.shutdown()
        self.server_close()

    def is_used_by(self, cluster: Cluster, exceptions: str = "") -> Cluster:
        """For a cluster that does not run yet."""
        url = f"http://serai:{urllib.parse.quote(self.PASSWORD, safe='')}@127.0.0.1:{self.server_port}"
        for node in cluster.nodes:
            node.program = ["env", f"HTTP_PROXY={url}", f"HTTPS_PROXY={url}", f"NO_PROXY={exceptions}", SERAI]
        return cluster


class Forwarding(BaseHTTPRequestHandler):
    server: WebProxy

    def log_message(self, format: str, *values: Any) -> None:
        """`WebProxy.requests` has all that tests need."""

    def answers(self) -> bool:
        """False if the request was refused."""
        self.server.requests.append(f"{self.command} {self.path}")
        wanted = "Basic " + base64.b64encode(f"serai:{self.server.password}".encode()).decode()
        is_right = self.headers["Proxy-Authorization"] == wanted
        self.send_response(200 if is_right else 407)
        self.end_headers()
        return is_right

    def do_GET(self) -> None:
        """The proxy has all plain pages itself."""
        self.answers()

    def do_CONNECT(self) -> None:
        if not self.answers():
            return
        place = ("127.0.0.1", int(self.path.rpartition(":")[2]))
        with contextlib.suppress(OSError), socket.create_connection(place, 20) as far:
            other = {self.connection: far, far: self.connection}
            while ready := select.select(list(other), [], [], 20)[0]:
                if not (piece := ready[0].recv(65536)):
                    return
                other[ready[0]].sendall(piece)
