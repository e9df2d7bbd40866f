"""HTTP requests, with and without TLS."""

import contextlib
import dataclasses
import email.message
import http.client
import json
import select
import ssl
import tempfile
import threading
import time
import urllib.parse
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Self

#: Pairs can repeat a name.
Headers = Mapping[str, str] | Sequence[tuple[str, str]]


@dataclasses.dataclass(frozen=True, repr=False)
class Answer:
    #: 0 if there was no answer. The body then says why.
    status: int
    body: bytes
    #: Names are compared without regard to case.
    headers: email.message.Message = dataclasses.field(default_factory=email.message.Message)
    #: Why there was no answer.
    error: Exception | None = None
    #: False if there was no connection. Such a request has had no effect.
    was_sent: bool = True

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


class Connection:
    """Carries one request after another to the host and port of `url`. It opens again after it was closed.

    `server_name` replaces the URL's host in the TLS handshake. `source` is the client's own address.
    """

    def __init__(
        self,
        url: str,
        tls: ssl.SSLContext | None = None,
        server_name: str | None = None,
        timeout: float = 20,
        source: str = "",
    ) -> None:
        parts = urllib.parse.urlsplit(url)
        is_secure = parts.scheme == "https"
        port = parts.port or (443 if is_secure else 80)
        self.http = http.client.HTTPConnection(parts.hostname or "", port, timeout, (source, 0) if source else None)
        self.tls = (tls or ssl.create_default_context()) if is_secure else None
        self.server_name = server_name or self.http.host
        #: What the server showed in the latest handshake, in DER.
        self.certificate: bytes | None = None

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.http.close()

    def open(self) -> None:
        if not self.http.sock:
            self.http.connect()
            if self.tls:
                self.http.sock = self.tls.wrap_socket(self.http.sock, server_hostname=self.server_name)
                self.certificate = self.http.sock.getpeercert(binary_form=True)

    @property
    def is_quiet(self) -> bool:
        """It is open, and the server has neither closed it nor sent anything since its last answer."""
        if not self.http.sock:
            return False
        events = select.poll()
        events.register(self.http.sock, select.POLLIN)
        return not events.poll(0)

    def follow(self, path: str) -> http.client.HTTPResponse:
        """Returns after the head of the answer. The caller reads the lines of its body as they come."""
        self.open()
        self.http.request("GET", path)
        return self.http.getresponse()

    def ask(self, path: str = "/", method: str = "GET", body: object = None, *, headers: Headers = ()) -> Answer:
        """Sends the path as it is, and follows no redirect. `body` is sent as JSON unless it is text or bytes."""
        if body is not None and not isinstance(body, bytes):
            body = (body if isinstance(body, str) else json.dumps(body)).encode()
        # Unlike a dictionary, a message can have a name twice.
        lines: Any = email.message.Message()
        for name, value in headers.items() if isinstance(headers, Mapping) else headers:
            lines[name] = value
        is_open = False
        try:
            self.open()
            is_open = True
            self.http.request(method, path, body, lines)
            answer = self.http.getresponse()
            return Answer(answer.status, answer.read(), answer.headers)
        except (OSError, http.client.HTTPException) as error:
            self.http.close()
            return Answer(0, repr(error).encode(), error=error, was_sent=is_open)


class KeptConnections:
    """Connections to one server between two requests. Each has one user at a time, and no request is sent twice."""

    MOST = 4
    #: In seconds. A server closes an idle connection much later, so never while a request is on its way.
    LONGEST_REST = 30

    def __init__(self) -> None:
        self.lock = threading.Lock()
        #: Each with its circumstances, and the time of its last answer.
        self.resting: list[tuple[Connection, object, float]] = []
        self.is_closed = False

    def take(self, circumstances: object) -> Connection | None:
        with self.lock:
            while self.resting:
                connection, own, since = self.resting.pop()
                if own == circumstances and time.monotonic() - since < self.LONGEST_REST and connection.is_quiet:
                    return connection
                connection.http.close()
        return None

    @contextlib.contextmanager
    def lend(self, url: str, tls: ssl.SSLContext, timeout: float, circumstances: object) -> Iterator[Connection]:
        """A kept connection counts only if it was opened with the same address and TLS, under equal `circumstances`."""
        circumstances = (url, tls, circumstances)
        if connection := self.take(circumstances):
            connection.http.sock.settimeout(timeout)
        else:
            connection = Connection(url, tls, timeout=timeout)
        with contextlib.ExitStack() as closing:
            closing.enter_context(connection)
            yield connection
            with self.lock:
                if not self.is_closed and len(self.resting) < self.MOST:
                    self.resting.append((connection, circumstances, time.monotonic()))
                    closing.pop_all()

    def close(self) -> None:
        """No connection is kept from now on. Requests that are on their way still get their answers."""
        with self.lock:
            self.is_closed = True
            while self.resting:
                self.resting.pop()[0].http.close()


def request(
    url: str,
    method: str = "GET",
    body: object = None,
    *,
    headers: Headers | None = None,
    tls: ssl.SSLContext | None = None,
    server_name: str | None = None,
    timeout: float = 20,
    source: str = "",
) -> Answer:
    """Sends one request on a new `Connection`."""
    parts = urllib.parse.urlsplit(url)
    path = url.removeprefix(f"{parts.scheme}://{parts.netloc}") or "/"
    with Connection(url, tls, server_name, timeout, source) as connection:
        return connection.ask(path, method, body, headers=headers or ())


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
