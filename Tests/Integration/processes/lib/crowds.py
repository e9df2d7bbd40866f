"""Many plain HTTP clients at once."""

import asyncio
import collections
import contextlib
import pathlib
import resource
import sys
from collections.abc import Callable, Iterable

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[4] / "cluster/lib"))

from harness import Node, Token

resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)


async def finish(reader: asyncio.StreamReader) -> str:
    """Reads a response to its end. Returns the status, with the text of an error."""
    head = await reader.readuntil(b"\r\n\r\n")
    last = b""
    while piece := await reader.read(1 << 20):
        last = last[-8:] + piece
    if b"chunked" in head and not last.endswith(b"0\r\n\r\n"):
        return "cut off"
    return "200" if head[9:12] == b"200" else f"{head[9:12].decode()} {last[:120]!r}"


def ask_together(
    node: Node, paths: Iterable[str], token: Token, meanwhile: Callable[[], object] = lambda: None
) -> dict[str, int]:
    """Sends each GET on its own connection, as Go's client does, and counts the outcomes."""
    headers = f"Host: localhost\r\nX-Consul-Token: {token.secret}\r\nAccept-Encoding: gzip\r\nConnection: close"

    async def run() -> dict[str, int]:
        with contextlib.ExitStack() as stack:
            lines = []
            for path in paths:
                reader, writer = await asyncio.open_connection(node.host, 8500)
                stack.callback(writer.close)
                lines.append((reader, writer, path))
            for _, writer, path in lines:
                writer.write(f"GET {path} HTTP/1.1\r\n{headers}\r\n\r\n".encode())
            outcomes = asyncio.gather(*(finish(reader) for reader, _, _ in lines))
            await asyncio.to_thread(meanwhile)
            return dict(collections.Counter(await asyncio.wait_for(outcomes, 120)))

    return asyncio.run(run())
