"""Plain TCP, for bytes that no HTTP client would send."""

import socket


def listens(host: str, port: int) -> bool:
    try:
        socket.create_connection((host, port), 5).close()
    except OSError:
        return False
    return True


def converse(connection: socket.socket, *pieces: bytes, seconds: float = 10) -> bytes | None:
    """Sends the pieces, and closes the connection in the end.

    Returns all that comes back until the other side closes. Returns None if that side is silent for `seconds`.
    """
    answer = b""
    with connection:
        connection.settimeout(seconds)
        try:
            for piece in pieces:
                connection.sendall(piece)
            while piece := connection.recv(65536):
                answer += piece
        except TimeoutError:
            return None
        except OSError:
            pass
    return answer
