"""A load in which each request needs a row of its own. `wrk` can't end when the rows do."""

import asyncio
import re
import ssl
import time
import urllib.parse
from collections.abc import Iterator
from typing import NamedTuple


class Call(NamedTuple):
    #: The method and the path.
    line: str
    body: str
    token: str


class Reply(NamedTuple):
    status: int
    body: str
    began: float
    ended: float


async def receive(reader: asyncio.StreamReader) -> tuple[int, str]:
    head = (await reader.readuntil(b"\r\n\r\n")).decode()
    length = re.search(r"content-length: (\d+)", head, re.IGNORECASE)
    if not length:
        raise OSError(f"a response has no length: {head}")
    return int(head.split()[1]), (await reader.readexactly(int(length[1]))).decode()


def send(url: str, tls: ssl.SSLContext | None, calls: Iterator[Call], connections: int) -> list[Reply]:
    """Takes the first call when all connections are open. The replies have the order of the calls."""
    place, numbered = urllib.parse.urlsplit(url), enumerate(calls)
    replies: dict[int, Reply] = {}

    async def work(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        for number, call in numbered:
            body, began = call.body.encode(), time.monotonic()
            token = f"X-Consul-Token: {call.token}\r\n" if call.token else ""
            head = f"{call.line} HTTP/1.1\r\nHost: {place.netloc}\r\n{token}Content-Length: {len(body)}\r\n\r\n"
            writer.write(head.encode() + body)
            replies[number] = Reply(*await receive(reader), began, time.monotonic())
        writer.transport.abort()

    async def work_on_all() -> None:
        streams = [await asyncio.open_connection(place.hostname, place.port, ssl=tls) for _ in range(connections)]
        await asyncio.gather(*(work(*pair) for pair in streams))

    asyncio.run(asyncio.wait_for(work_on_all(), 300))
    return [replies[number] for number in range(len(replies))]
