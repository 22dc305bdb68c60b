"""Writes to a shard at a fixed rate from another process, and measures how long the writes wait."""

from __future__ import annotations

import gc
import multiprocessing
import os
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from multiprocessing.connection import Connection
from select import select
from typing import Final

from testbed.pods.client import Violation, has_error
from testbed.pods.shard import Shard

WRITES_PER_MS: Final = 5
KEYS: Final = 100_000
WRITE: Final = b"*3\r\n$3\r\nSET\r\n$12\r\nsteady:%05d\r\n$9\r\n%09d\r\n"


@contextmanager
def steady_writes(shard: Shard) -> Iterator[list[float]]:
    """Write during the block. The yielded list then has the sorted latencies in milliseconds."""
    latencies_ms: list[float] = []
    ours, theirs = multiprocessing.Pipe()
    process = multiprocessing.get_context("fork").Process(target=_write, args=(shard, theirs))
    process.start()
    theirs.close()
    try:
        ours.recv()
        yield latencies_ms
        ours.send("stop")
        latencies_ms += sorted(ours.recv())
    finally:
        process.kill()
        process.join()
        ours.close()


def _write(shard: Shard, parent: Connection) -> None:
    """Send all writes that are due at once, as independent clients would.

    A latency counts from the scheduled time, so that a slow reply also counts against the writes behind it.
    """
    gc.disable()
    with suppress(PermissionError):  # The client's own wait for a core is not the server's latency.
        os.sched_setscheduler(0, os.SCHED_FIFO, os.sched_param(1))
    members = list(shard.members)
    latencies_ms: list[float] = []
    client = members[0].connect()
    parent.send("connected")
    began_s = time.monotonic()
    while not select([parent], [], [], max(began_s + len(latencies_ms) / 1000 - time.monotonic(), 0))[0]:
        ticks = range(len(latencies_ms), int((time.monotonic() - began_s) * 1000) + 1)
        numbers = range(ticks.start * WRITES_PER_MS, ticks.stop * WRITES_PER_MS)
        writes = b"".join([WRITE % (number % KEYS, number) for number in numbers])
        while has_error(replies := client.exchange(writes)):
            if b"-MOVED" not in replies:
                raise Violation(f"a write failed: {replies!r:.200}")
            members.reverse()
            client.close()
            client = members[0].connect()
        now_ms = (time.monotonic() - began_s) * 1000
        latencies_ms += [now_ms - tick for tick in ticks]
    parent.send(latencies_ms)
