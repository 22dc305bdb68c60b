"""A TCP relay on loopback that delays the data in both directions, like a link between regions."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import partial
from typing import Final

HOST: Final = "127.0.0.1"
READ_BYTES: Final = 256 * 1024
# Stands for the TCP window: a receiver that does not read stops the sender.
READS_IN_FLIGHT_MAX: Final = 1024


@contextmanager
def delay_relay(
    port: int, delay_s: float, host: str = HOST, listen: tuple[str, int] = (HOST, 0)
) -> Iterator[int]:
    """Relay connections to a host's port with this one-way delay, and yield the relay's port."""
    loop = asyncio.new_event_loop()
    server = loop.run_until_complete(asyncio.start_server(partial(_relay, host, port, delay_s), *listen))
    thread = threading.Thread(target=loop.run_forever, daemon=True)
    thread.start()
    try:
        yield server.sockets[0].getsockname()[1]
    finally:
        asyncio.run_coroutine_threadsafe(_stop(server), loop).result()
        loop.call_soon_threadsafe(loop.stop)
        thread.join()
        loop.close()


async def _stop(server: asyncio.Server) -> None:
    server.close()
    tasks = asyncio.all_tasks() - {asyncio.current_task()}
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)


async def _relay(
    host: str, port: int, delay_s: float, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
) -> None:
    with suppress(OSError, asyncio.CancelledError):
        far_reader, far_writer = await asyncio.open_connection(host, port)
        await asyncio.gather(_forward(reader, far_writer, delay_s), _forward(far_reader, writer, delay_s))
    writer.close()


async def _forward(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, delay_s: float) -> None:
    loop = asyncio.get_running_loop()
    queue: asyncio.Queue[tuple[float, bytes]] = asyncio.Queue(READS_IN_FLIGHT_MAX)

    async def read() -> None:
        with suppress(OSError):
            while data := await reader.read(READ_BYTES):
                await queue.put((loop.time() + delay_s, data))
        await queue.put((loop.time() + delay_s, b""))

    reading = asyncio.create_task(read())
    try:
        while True:
            due_s, data = await queue.get()
            await asyncio.sleep(due_s - loop.time())
            if not data:
                return
            writer.write(data)
            await writer.drain()
    finally:
        reading.cancel()
        writer.close()
