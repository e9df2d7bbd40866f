"""The application of the tests, in a pod, a Nomad job or on a machine.

Ports 8080 and 8090 answer with $TEXT, and have /health, /metrics and /who. Port 8081 accepts connections.
Port 8082 is gRPC's health service.
A test steers it on port 9000: /call/URL, /resolve/NAME, /survey/HOST:PORT, /break/KIND and /mend/KIND, where KIND is
http, tcp or grpc.
It exits at once on SIGTERM, and tries no call twice.
"""

import contextlib
import http.client
import http.server
import json
import os
import signal
import socket
import socketserver
import threading
import urllib.request

BROKEN: set[str] = set()
SERVERS: dict[int, socketserver.TCPServer] = {}
DATA, HEADERS, SETTINGS = 0, 1, 4
END_STREAM, ACK, END_HEADERS = 1, 1, 4


class Server(socketserver.ThreadingTCPServer):
    allow_reuse_address = daemon_threads = True
    request_queue_size = 128


def serve(port: int, handler: type[socketserver.BaseRequestHandler]) -> None:
    SERVERS[port] = Server(("", port), handler)
    threading.Thread(target=SERVERS[port].serve_forever, daemon=True).start()


def who(address: str, port: str) -> str:
    connection = http.client.HTTPConnection(address, int(port), timeout=2)
    with contextlib.closing(connection), contextlib.suppress(OSError, http.client.HTTPException):
        connection.request("GET", "/who")
        if (answer := connection.getresponse()).status == 200:
            return answer.read().decode()
    return "refused"


def survey(host: str, port: str) -> list[list[str]]:
    """Who responds at each address of the host. It ends after 12 calls for each known response without a new one."""
    try:
        addresses = socket.gethostbyname_ex(host)[2]
    except OSError:
        return []
    found = []
    for address in addresses:
        answers, idle = {who(address, port)}, 0
        # Linux limits the rate at which a Service without endpoints refuses calls.
        while idle < (3 if answers == {"refused"} else 12 * len(answers)):
            answer = who(address, port)
            idle = idle + 1 if answer in answers else 0
            answers.add(answer)
        found.append(sorted(answers))
    return found


class Web(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def text(self) -> str:
        verb, _, rest = self.path[1:].partition("/")
        if verb == "call":
            with urllib.request.urlopen(rest, timeout=5) as answer:
                return str(answer.read().decode())
        if verb == "resolve":
            return socket.gethostbyname(rest)
        if verb == "survey":
            return json.dumps(survey(*rest.split(":")))
        if verb == "metrics":
            return "# TYPE application_up gauge\napplication_up 1\n"
        if verb == "who":
            return f"{os.environ['TEXT']}:{self.connection.getsockname()[1]}"
        if verb == "health" and "http" in BROKEN:
            raise OSError("broken")
        if verb == "break":
            BROKEN.add(rest)
            if rest == "tcp":
                SERVERS[8081].shutdown()
                SERVERS[8081].server_close()
        if verb == "mend":
            BROKEN.discard(rest)
            if rest == "tcp":
                serve(8081, socketserver.BaseRequestHandler)
        return os.environ.get("TEXT", "hello")

    def do_GET(self) -> None:
        try:
            status, body = 200, self.text().encode()
        except OSError as error:
            status, body = 502, repr(error).encode()
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, format: str, *args: object) -> None:
        pass


class Health(socketserver.StreamRequestHandler):
    """Just enough HTTP/2 (RFC 9113) to answer each request with SERVING or NOT_SERVING."""

    def send(self, kind: int, flags: int, stream: bytes, body: bytes = b"") -> None:
        self.wfile.write(len(body).to_bytes(3) + bytes([kind, flags]) + stream + body)

    def handle(self) -> None:
        with contextlib.suppress(ConnectionError):
            self.rfile.read(24)
            self.send(SETTINGS, 0, bytes(4))
            while len(head := self.rfile.read(9)) == 9:
                self.rfile.read(int.from_bytes(head[:3]))
                kind, flags, stream = head[3], head[4], head[5:]
                if kind == SETTINGS and not flags & ACK:
                    self.send(SETTINGS, ACK, stream)
                if kind == DATA and flags & END_STREAM:
                    self.send(HEADERS, END_HEADERS, stream, b"\x88\0\x0ccontent-type\x10application/grpc")
                    self.send(DATA, 0, stream, b"\0\0\0\0\2\x08" + (b"\2" if "grpc" in BROKEN else b"\1"))
                    self.send(HEADERS, END_HEADERS | END_STREAM, stream, b"\0\x0bgrpc-status\x010")


signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
serve(9000, Web)
serve(8081, socketserver.BaseRequestHandler)
serve(8082, Health)
serve(8090, Web)
serve(8080, Web)
signal.pause()
