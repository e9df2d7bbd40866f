"""As much of an HTTP/2 client as flood.py needs (RFC 9113). It obeys the server's windows, and never widens its own."""

import socket
import ssl
import struct

DATA, HEADERS, RESET, SETTINGS, WINDOW_UPDATE = 0, 1, 3, 4, 8
END_STREAM, ACK, END_HEADERS = 1, 1, 4
MAX_CONCURRENT_STREAMS, INITIAL_WINDOW_SIZE = 3, 4


class Streams:
    """One connection. Each method raises OSError if it ends or stands still."""

    def __init__(self, plain: socket.socket) -> None:
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE
        tls.set_alpn_protocols(["h2"])
        plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.socket = tls.wrap_socket(plain)
        self.settings: dict[int, int] = {}
        #: The bytes that may be sent on each open stream. 0 is the connection.
        self.windows = {0: 65_535}
        self.last = -1
        self.socket.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
        self.write(SETTINGS, 0, 0)
        self.read_frame()

    @property
    def most(self) -> int:
        return self.settings.get(MAX_CONCURRENT_STREAMS, 100)

    def begin(self, method: str, path: str, token: str, body: bytes) -> None:
        """Sends a request. One with a body is never finished. The path has at most 126 bytes."""
        self.last += 2
        stream, rest = self.last, memoryview(body)
        fields = [":method", method, ":scheme", "https", ":authority", "flood", ":path", path, "x-consul-token", token]
        texts = [bytes([len(text)]) + text.encode() for text in fields]
        head = b"".join(b"\0" + name + value for name, value in zip(texts[::2], texts[1::2], strict=True))
        self.write(HEADERS, END_HEADERS if body else END_HEADERS | END_STREAM, stream, head)
        self.windows[stream] = self.settings.get(INITIAL_WINDOW_SIZE, 65_535)
        while rest and stream in self.windows:
            size = min(len(rest), 16_384, self.windows[0], self.windows[stream])
            if size == 0:
                self.read_frame()
                continue
            self.write(DATA, 0, stream, bytes(rest[:size]))
            rest = rest[size:]
            self.windows[0] -= size
            self.windows[stream] -= size

    def write(self, kind: int, flags: int, stream: int, payload: bytes = b"") -> None:
        self.socket.sendall(len(payload).to_bytes(3) + struct.pack(">BBI", kind, flags, stream) + payload)

    def read(self, count: int) -> bytes:
        found = b""
        while len(found) < count:
            if not (more := self.socket.recv(count - len(found))):
                raise ConnectionError("the server has closed the connection")
            found += more
        return found

    def read_frame(self) -> None:
        size, kind, flags, stream = struct.unpack(">3sBBI", self.read(9))
        payload = self.read(int.from_bytes(size))
        if kind == SETTINGS and flags != ACK:
            self.settings.update(struct.iter_unpack(">HI", payload))
            self.write(SETTINGS, ACK, 0)
        elif kind == WINDOW_UPDATE and stream in self.windows:
            self.windows[stream] += int.from_bytes(payload)
        elif kind in (HEADERS, RESET):
            self.windows.pop(stream, None)
