"""HTTP services that know nothing of the mesh. They run in threads of this process."""

import collections
import dataclasses
import email.message
import http.server
import socketserver
import ssl
import sys
import threading
from collections.abc import Callable
from typing import Any, Self


@dataclasses.dataclass(frozen=True)
class Request:
    method: str
    #: As it was sent, with the query.
    path: str
    headers: email.message.Message
    body: bytes


#: Returns the text of an answer with the status 200, or a status and a text.
Responder = Callable[[Request], str | tuple[int, str]]


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    # Headers and body go in one packet. A second one would wait 40 ms for the first one's acknowledgement.
    wbufsize = 65536
    server: "Server"

    def read_body(self) -> bytes:
        if self.headers.get("Transfer-Encoding") != "chunked":
            return self.rfile.read(int(self.headers.get("Content-Length", "0")))
        body = b""
        while size := int(self.rfile.readline() or b"0", 16):
            body += self.rfile.read(size + 2)[:size]
        self.rfile.readline()
        return body

    def do_GET(self) -> None:
        body = self.read_body()
        # `self.path` has lost repeated slashes at its beginning.
        request = Request(self.command, self.requestline.split()[1], self.headers, body)
        self.server.workload.requests.append(request)
        answer = self.server.workload.respond(request)
        status, text = (200, answer) if isinstance(answer, str) else answer
        self.send_response(status)
        self.send_header("Content-Length", str(len(text.encode())))
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(text.encode())

    do_HEAD = do_PUT = do_POST = do_PATCH = do_DELETE = do_OPTIONS = do_GET

    def log_message(self, *_: Any) -> None:
        pass


class Server(socketserver.ThreadingTCPServer):
    daemon_threads = allow_reuse_address = True
    request_queue_size = 1024
    workload: "Workload"

    def handle_error(self, request: Any, client_address: Any) -> None:
        """A proxy may drop a connection that it has opened."""
        if not isinstance(sys.exc_info()[1], OSError):
            super().handle_error(request, client_address)


class Workload:
    """Listens from its creation until `stop`. Connections that are open then are still answered."""

    def __init__(
        self, port: int, respond: Responder, host: str = "127.0.0.1", tls: ssl.SSLContext | None = None
    ) -> None:
        self.host, self.port, self.respond, self.tls = host, port, respond, tls
        #: The latest ones.
        self.requests: collections.deque[Request] = collections.deque(maxlen=1000)
        self.server: Server | None = None
        self.start()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    def start(self) -> None:
        """Listens again after `stop`."""
        self.server = Server((self.host, self.port), Handler)
        self.server.workload = self
        if self.tls:
            self.server.socket = self.tls.wrap_socket(self.server.socket, True, do_handshake_on_connect=False)
        threading.Thread(target=self.server.serve_forever, args=(0.1,), daemon=True).start()

    def stop(self) -> None:
        if self.server:
            self.server.shutdown()
            self.server.server_close()
            self.server = None
