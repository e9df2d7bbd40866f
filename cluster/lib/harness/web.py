"""HTTP requests, with and without TLS."""

import dataclasses
import email.message
import http.client
import json
import socket
import ssl
import tempfile
import urllib.parse
from collections.abc import Mapping
from typing import Any


@dataclasses.dataclass(frozen=True, repr=False)
class Answer:
    #: 0 if there was no answer. The body then says why.
    status: int
    body: bytes
    #: Names are compared without regard to case.
    headers: email.message.Message = dataclasses.field(default_factory=email.message.Message)

    @property
    def ok(self) -> bool:
        return self.status == 200

    @property
    def text(self) -> str:
        return self.body.decode(errors="replace")

    @property
    def index(self) -> int:
        """`X-Consul-Index`, or 0."""
        return int(self.headers.get("X-Consul-Index", "0"))

    def json(self) -> Any:
        return json.loads(self.body)

    def __repr__(self) -> str:
        return f"<{self.status} {self.text[:400]}>"


def request(
    url: str,
    method: str = "GET",
    body: object = None,
    *,
    headers: Mapping[str, str] | None = None,
    tls: ssl.SSLContext | None = None,
    server_name: str | None = None,
    timeout: float = 20,
) -> Answer:
    """Sends one request on a new connection. It sends the path as it is, and follows no redirect.

    `body` is sent as JSON unless it is text or bytes. `server_name` replaces the URL's host in the TLS handshake.
    """
    if body is not None and not isinstance(body, bytes):
        body = (body if isinstance(body, str) else json.dumps(body)).encode()
    parts = urllib.parse.urlsplit(url)
    target = url.removeprefix(f"{parts.scheme}://{parts.netloc}") or "/"
    host, port = parts.hostname or "", parts.port or (443 if parts.scheme == "https" else 80)
    connection = http.client.HTTPConnection(host, port)
    try:
        connection.sock = socket.create_connection((host, port), timeout)
        connection.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if parts.scheme == "https":
            context = tls or ssl.create_default_context()
            connection.sock = context.wrap_socket(connection.sock, server_hostname=server_name or host)
        connection.request(method, target, body, dict(headers or {}))
        answer = connection.getresponse()
        return Answer(answer.status, answer.read(), answer.headers)
    except (OSError, http.client.HTTPException) as error:
        return Answer(0, repr(error).encode())
    finally:
        connection.close()


def tls_context(authorities: str, identity: str = "", *, checks_name: bool = True) -> ssl.SSLContext:
    """For a client that trusts these CAs. `identity` is its own certificate with the key. Both are in PEM."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = checks_name
    context.load_verify_locations(cadata=authorities)
    if identity:
        with tempfile.NamedTemporaryFile("w") as file:
            file.write(identity)
            file.flush()
            context.load_cert_chain(file.name)
    return context
