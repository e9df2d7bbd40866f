"""DNS questions without a process for each, for tests that ask many or need the response code."""

import dataclasses
import socket
import struct

NO_ERROR, SERVER_FAILURE, NO_SUCH_NAME = 0, 2, 3


@dataclasses.dataclass(frozen=True)
class Resolution:
    #: RFC 1035 section 4.1.1; -1 if there was no answer.
    code: int
    #: The number of records in the answer.
    count: int = 0


def resolve(host: str, port: int, name: str, timeout: float = 15) -> Resolution:
    """Asks for the A records of a name, over UDP."""
    labels = b"".join(bytes([len(label)]) + label for label in name.encode().split(b"."))
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as client:
        client.settimeout(timeout)
        try:
            client.connect((host, port))
            client.send(struct.pack(">6H", 1, 0x0100, 1, 0, 0, 0) + labels + b"\0" + struct.pack(">2H", 1, 1))
            _, flags, _, count = struct.unpack(">4H", client.recv(4096)[:8])
        except OSError:
            return Resolution(-1)
    return Resolution(flags & 15, count)
