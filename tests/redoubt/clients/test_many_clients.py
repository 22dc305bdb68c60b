"""The work for one client does not grow with the number of other clients. Work is counted in trace events."""

from __future__ import annotations

import sys
from collections.abc import Callable
from typing import Any

import pytest

from redoubt.clients import key_waits
from redoubt.resp.replies import NULL_ARRAY
from redoubt.state.key_readers import KeyReaders
from redoubt.state.waits import CANCELED_DEADLINES_MAX, Deadlines
from tests.effort import effort
from tests.redoubt.harness import Harness
from tests.redoubt.twins import is_compiled

needs_tracing = pytest.mark.skipif(is_compiled(key_waits), reason="compiled code cannot be traced")

FEW, MANY = 3, effort(test=300, proof=3000)
# What each client of the crowd sends. `#` stands for the client's number.
CROWDS = {
    "idle": "PING",
    "one list": "BLPOP list 0",
    "own lists": "BLPOP list# 1#00",
    "move": "BLMOVE list done LEFT LEFT 1#00",
    "sorted set": "BZPOPMIN zset 1#00",
    "group": "XREADGROUP GROUP g c# BLOCK 0 STREAMS stream >",
    "subscribed": "SUBSCRIBE channel#",
    "tracking": "CLIENT TRACKING ON\r\nGET popular",
    "prefixes": "CLIENT TRACKING ON BCAST PREFIX #:",
    "watching": "WATCH watched#",
}
COMMANDS = (
    "RPUSH list job",
    "ZADD zset 1 job",
    "XADD stream * job 1",
    "SET key 1",
    "SET 1000:key 1",
    "SET list 1",
    "DEL list",
    "INFO",
    "CLIENT LIST ID 1",
    "CLIENT KILL ID 99999",
)


def steps_of(action: Callable[..., object], *arguments: object) -> int:
    steps = 0

    def count(*_: Any) -> Any:
        nonlocal steps
        steps += 1
        return count

    before = sys.gettrace()
    sys.settrace(count)
    try:
        action(*arguments)
    finally:
        sys.settrace(before)
    return steps


def costs_beside(crowd: str, count: int) -> dict[str, int]:
    harness = Harness()
    client = harness.connect()
    client.ask("XGROUP", "CREATE", "stream", "g", "$", "MKSTREAM")
    for number in range(1000, 1000 + count):
        harness.connect().send(crowd.replace("#", str(number)).encode() + b"\r\n")
    harness.advance(1000)
    costs = {line: steps_of(client.send, line.encode() + b"\r\n") for line in COMMANDS}
    costs["connect and close"] = steps_of(lambda: harness.connect().close())
    client.replies()
    costs["block"] = steps_of(client.send, b"BLPOP list 0.005\r\n")
    costs["time out"] = steps_of(harness.advance, 5)
    assert client.replies() == [NULL_ARRAY]
    return costs


@needs_tracing
@pytest.mark.parametrize("crowd", CROWDS)
def test_work_is_the_same_beside_many_clients(crowd: str) -> None:
    few, many = costs_beside(CROWDS[crowd], FEW), costs_beside(CROWDS[crowd], MANY)
    assert {name: (few[name], many[name]) for name in few if many[name] > few[name] + MANY // 3} == {}


def test_canceled_deadlines_do_not_accumulate() -> None:
    deadlines = Deadlines()
    deadlines.add(5, 1)
    for deadline_ms in range(10_000, 20_000):
        deadlines.add(deadline_ms, 2)
        deadlines.remove(deadline_ms, 2)
    assert len(deadlines._heap) <= CANCELED_DEADLINES_MAX + 5
    assert (deadlines.count, deadlines.earliest_ms, deadlines.take_due(30_000)) == (1, 5, [1])


def test_a_deadline_that_is_set_again_is_due_once() -> None:
    deadlines = Deadlines()
    deadlines.add(5, 1)
    deadlines.remove(5, 1)
    for deadline_ms, session_id in ((9, 4), (5, 2), (3, 3)):
        deadlines.add(deadline_ms, session_id)
    assert (deadlines.take_due(5), deadlines.earliest_ms) == ([3, 2], 9)


def test_a_popular_key_keeps_each_reader_once() -> None:
    readers = KeyReaders(range(500))
    for reader in [*range(1, 500), *range(1, 500)]:
        readers.add(b"key", reader)
    assert readers.reader_count == 499
    assert readers.take(b"key") == list(range(1, 500))
    assert (readers.reader_count, readers.take(b"key")) == (0, [])


def test_info_counts_follow_clients_that_come_and_go() -> None:
    harness = Harness()
    client = harness.connect()
    client.ask("XGROUP", "CREATE", "s", "g", "$", "MKSTREAM")
    others = [harness.connect() for _ in range(4)]
    lines = (b"BLPOP a b a 5", b"XREADGROUP GROUP g c BLOCK 0 STREAMS s >", b"WATCH x y", b"PSYNC ? -1")
    for other, line in zip(others, lines, strict=True):
        other.send(line + b"\r\n")
    names = [
        "connected_clients",
        "blocked_clients",
        "watching_clients",
        "clients_in_timeout_table",
        "total_blocking_keys",
        "total_blocking_keys_on_nokey",
    ]
    assert [int(client.info("clients")[name]) for name in names] == [4, 2, 1, 1, 3, 1]
    for other in others:
        other.close()
    assert [int(client.info("clients")[name]) for name in names] == [1, 0, 0, 0, 0, 0]


def test_info_reports_a_large_input_buffer_for_some_seconds() -> None:
    harness = Harness()
    client, sender = harness.connect(), harness.connect()
    sender.send(b"BLPOP list 0\r\n" + b"PING\r\n" * 1000)
    harness.advance(100)
    sender.close()
    harness.advance(1000)
    assert client.info("clients")["client_recent_max_input_buffer"] == "6000"
    harness.advance(8000)
    assert client.info("clients")["client_recent_max_input_buffer"] == "0"


def test_a_popular_key_forgets_departed_readers_and_keeps_the_others() -> None:
    clients: set[int] = set()
    readers = KeyReaders(clients)
    for reader in range(5000):
        clients.add(reader)
        readers.add(b"key", reader)
        if reader % 100:
            clients.remove(reader)
    assert readers.reader_count < 250
    assert clients <= set(readers.take(b"key")) and readers.reader_count == 0


def test_the_size_of_the_tracking_table_includes_every_reader() -> None:
    readers = KeyReaders(range(5000))
    for reader in range(5000):
        readers.add(b"key", reader)
    assert readers.size_bytes() > 5000 * 50
    readers.take(b"key")
    assert 0 <= readers.size_bytes() < 5000
