"""MEMORY DOCTOR speaks as redis-server does where it would speak, and adds what our counters tell."""

from __future__ import annotations

import pytest

from redoubt.data.storage.sizes import PACKED
from redoubt.reports.memory_doctor import CLOSING, HEALTHY, OPENING
from redoubt.resp.replies import Verbatim
from testbed.processes import redis_process
from tests.redoubt.harness import Client, Harness


def told(client: Client) -> str:
    reply = client.ask("MEMORY", "DOCTOR")
    assert isinstance(reply, Verbatim | bytes)
    return (reply if isinstance(reply, bytes) else reply.text).decode()


def fill(client: Client, length: int, count: int) -> None:
    """Write `count` values of this length, a thousand keys a command."""
    for first in range(0, count, 1_000):
        numbers = range(first, min(first + 1_000, count))
        client.ask("MSET", *[word for number in numbers for word in (f"key:{number}", b"x" * length)])


def findings(text: str) -> list[str]:
    """Take the text apart, without what is said of the process that runs it (`High ... RSS`)."""
    return [line for line in text.splitlines() if line.startswith(" * ") and not line.startswith(" * High")]


@pytest.mark.process
@pytest.mark.differential
def test_memory_doctor_findings_match_redis() -> None:
    harness = Harness()
    ours = harness.connect()
    with redis_process() as process:
        real = process.connect()

        def both(*words: str | bytes) -> None:
            ours.ask(*words)
            real.ask(*words)

        def judged() -> list[str]:
            expected = findings(real.ask("MEMORY", "DOCTOR").decode())
            assert findings(told(ours)) == expected
            return expected

        assert told(ours).encode() == real.ask("MEMORY", "DOCTOR")
        for number in range(20):  # longer than what value-compression takes, of which Redis would say nothing
            both("SETRANGE", f"key:{number}", str(2 << 20), "x")
        assert judged() == []
        assert told(ours) == HEALTHY
        for number in range(1_001):
            both("SCRIPT", "LOAD", f"return {number}")
        assert len(judged()) == 1
        harness.advance(1_000)  # the peak is noted at a tick
        for number in range(10):
            both("DEL", f"key:{number}")
        assert len(judged()) == 2
        assert told(ours).startswith(OPENING) and real.ask("MEMORY", "DOCTOR").startswith(OPENING.encode())
        assert told(ours).endswith(CLOSING) and real.ask("MEMORY", "DOCTOR").endswith(CLOSING.encode())


def test_memory_doctor_reports_a_full_server_with_few_evictable_keys() -> None:
    client = Harness("--maxmemory", "8mb", "--maxmemory-policy", "volatile-lru").connect()
    count = 13_800 if PACKED else 11_500
    fill(client, 500, count)
    text = told(client)
    assert text.startswith(OPENING) and text.endswith(CLOSING)
    assert " * Nearly full: 7." in text and " of maxmemory 8.00M is in use" in text
    assert f" * Few evictable keys: Only 0 of {count // 1000}" in text


def test_memory_doctor_reports_very_small_and_large_values() -> None:
    client = Harness().connect()
    fill(client, 1, 320_000 if PACKED else 60_000)
    assert "bytes per key), more than the values" in told(client)
    client = Harness().connect()
    fill(client, 4_000, 1_500)
    assert " * Large values: The average value uses 3.95K, and value-compression is off." in told(client)
    client.ask("CONFIG", "SET", "value-compression", "lz4")
    assert "Large values" not in told(client)
