"""Leads the connections of a listening socket to a machine, as `ssh -L` does. The socket may be of another network."""

import contextlib
import socket
import threading
from collections.abc import Sequence

from .nodes import Node

#: More callers wait until one has left.
CONNECTIONS = 256


def copy(source: socket.socket, target: socket.socket) -> None:
    """Passes on the bytes, and their end. After an error, both directions end."""
    how = socket.SHUT_WR
    try:
        while piece := source.recv(65536):
            target.sendall(piece)
    except OSError:
        how = socket.SHUT_RDWR
    with contextlib.suppress(OSError):
        target.shutdown(how)


class Tunnel:
    """Serves until this process ends. A connection goes to the first of the machines that accepts it.

    The tunnel connects from that machine: to its loopback, or with `public` to its own address.
    """

    def __init__(self, listener: socket.socket, machines: Sequence[Node], port: int, *, public: bool = False) -> None:
        self.listener, self.machines, self.port, self.public = listener, machines, port, public
        self.places = threading.Semaphore(CONNECTIONS)
        threading.Thread(target=self.serve, daemon=True).start()

    def serve(self) -> None:
        while self.places.acquire():
            try:
                caller, _ = self.listener.accept()
            except OSError:
                self.places.release()
            else:
                threading.Thread(target=self.carry, args=(caller,), daemon=True).start()

    def connect(self) -> socket.socket:
        for machine in self.machines:
            with contextlib.suppress(OSError), machine.inside():
                return socket.create_connection((machine.host if self.public else "127.0.0.1", self.port), 5)
        raise ConnectionRefusedError

    def carry(self, caller: socket.socket) -> None:
        with contextlib.suppress(OSError), caller, self.connect() as target:
            for end in (caller, target):
                end.settimeout(None)
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            back = threading.Thread(target=copy, args=(target, caller), daemon=True)
            back.start()
            copy(caller, target)
            back.join()
        self.places.release()
