"""Writes to a shard at a fixed rate from another process, and measures how long the writes wait."""

from __future__ import annotations

import multiprocessing
import time
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import count
from multiprocessing.connection import Connection
from typing import Final

from testbed.pods.client import Violation, encode, has_error
from testbed.pods.shard import Shard

WRITES_PER_MS: Final = 5
KEYS: Final = 100_000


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
    """Count from the scheduled time, so that a slow reply also counts against the writes behind it."""
    members, latencies_ms = list(shard.members), []
    client = members[0].connect()
    parent.send("connected")
    began_s = time.monotonic()
    for tick in count():
        numbers = range(tick * WRITES_PER_MS, (tick + 1) * WRITES_PER_MS)
        writes = b"".join(encode("SET", b"steady:%d" % (number % KEYS), number) for number in numbers)
        due_s = began_s + tick / 1000
        time.sleep(max(due_s - time.monotonic(), 0))
        while has_error(replies := client.exchange(writes)):
            if b"-MOVED" not in replies:
                raise Violation(f"a write failed: {replies!r:.200}")
            members.reverse()
            client.close()
            client = members[0].connect()
        latencies_ms.append((time.monotonic() - due_s) * 1000)
        if tick % 100 == 0 and parent.poll():
            break
    parent.send(latencies_ms)
