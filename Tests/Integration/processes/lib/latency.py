"""A sidecar that its callers reach over a network. Not all kernels have `netem`."""

import asyncio
import contextlib
import pathlib
import sys
import threading
from collections.abc import Callable, Iterator
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[4] / "cluster/lib"))
from harness import Mesh, free_port
from harness.meshes import Instance

#: In seconds. On one machine, a caller can interrupt the sidecar, and respond before that has gone on.
DELAY = 0.03


async def pass_on(source: asyncio.StreamReader, sink: asyncio.StreamWriter) -> None:
    with contextlib.suppress(OSError), contextlib.closing(sink):
        while data := await source.read(65536):
            await asyncio.sleep(DELAY)
            sink.write(data)
            await sink.drain()


@contextlib.contextmanager
def distant_services(mesh: Mesh) -> Iterator[Callable[..., Instance]]:
    """Yields a function like `mesh.service`."""
    loop = asyncio.new_event_loop()
    thread = threading.Thread(target=loop.run_forever, daemon=True)
    servers: list[asyncio.Server] = []

    def start(*arguments: Any, **options: Any) -> Instance:
        port = free_port()
        instance = mesh.service(*arguments, proxy={"Config": {"bind_port": port}}, **options)

        async def relay(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            with contextlib.suppress(OSError, asyncio.CancelledError), contextlib.closing(writer):
                answers, sidecar = await asyncio.open_connection(instance.node.host, port)
                await asyncio.gather(pass_on(reader, sidecar), pass_on(answers, writer))

        listening = asyncio.start_server(relay, instance.node.host, instance.sidecar_port)
        servers.append(asyncio.run_coroutine_threadsafe(listening, loop).result(20))
        return instance

    async def stop() -> None:
        for server in servers:
            server.close()
        tasks = asyncio.all_tasks() - {asyncio.current_task()}
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)

    thread.start()
    try:
        yield start
    finally:
        asyncio.run_coroutine_threadsafe(stop(), loop).result(20)
        loop.call_soon_threadsafe(loop.stop)
        thread.join(20)
        loop.close()
