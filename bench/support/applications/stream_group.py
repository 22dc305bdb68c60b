"""A stream producer and a consumer group that use redis-py with default settings.

A unit is one entry that is added, delivered to one consumer and acknowledged. Each consumer is a thread that
blocks in XREADGROUP.
"""

from __future__ import annotations

import json
import queue
import threading
from typing import Any, Final

from redis import Redis

from bench.support.applications.bursts import TIMEOUT_S, expect, order, run_bursts, server_url

STREAM: Final = "orders"
GROUP: Final = "billing"
CONSUMERS: Final = 2
READ_COUNT: Final = 10
BLOCK_MS: Final = 2000
# This length exceeds a burst, so that trimming never removes an undelivered entry.
STREAM_LENGTH: Final = 1000

# Each consumer reports the numbers of its acknowledged entries, or the error that stopped the consumer.
acknowledged: queue.SimpleQueue[int | Exception] = queue.SimpleQueue()


def connect() -> Any:
    return Redis.from_url(server_url())


def event(number: int) -> dict[bytes, bytes]:
    return {b"type": b"order.placed", b"id": b"%d" % number, b"order": json.dumps(order(number)).encode()}


def consume(name: str) -> None:
    client = connect()
    try:
        while True:
            for _, entries in client.xreadgroup(GROUP, name, {STREAM: ">"}, READ_COUNT, BLOCK_MS):
                for entry_id, fields in entries:
                    number = int(fields[b"id"])
                    expect(f"entry {number}", fields, event(number))
                    expect(f"XACK of entry {number}", client.xack(STREAM, GROUP, entry_id), 1)
                    acknowledged.put(number)
    except Exception as error:
        acknowledged.put(error)


def next_acknowledged() -> int:
    outcome = acknowledged.get(timeout=TIMEOUT_S)
    if isinstance(outcome, Exception):
        raise outcome
    return outcome


def main() -> None:
    client = connect()
    client.xgroup_create(STREAM, GROUP, mkstream=True)
    for consumer in range(CONSUMERS):
        threading.Thread(target=consume, args=(f"consumer-{consumer}",), daemon=True).start()

    def burst(numbers: range) -> None:
        for number in numbers:
            client.xadd(STREAM, event(number), maxlen=STREAM_LENGTH)
        expect("acknowledged entries", sorted(next_acknowledged() for _ in numbers), list(numbers))

    total = run_bursts(burst)
    [group] = client.xinfo_groups(STREAM)
    expect("pending and read entries", (group["pending"], group["entries-read"]), (0, total))
    expect("additional deliveries", acknowledged.qsize(), 0)


if __name__ == "__main__":
    main()
