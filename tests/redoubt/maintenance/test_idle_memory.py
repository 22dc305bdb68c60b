"""Memory goes back to the system after the dataset has shrunk, and after clients' buffers have gone."""

from __future__ import annotations

from random import Random

import pytest

from redoubt.data.keyspace.database import Keyspace
from redoubt.data.storage.hash_table import Bucket
from redoubt.hooks.process import ProcessHook
from redoubt.maintenance.idle_memory import PERIOD_MS
from tests.redoubt.harness import Client, Harness

MEGABYTE = 1 << 20


class Process(ProcessHook):
    """A process that counts how often memory is given back, which takes `takes_ms`."""

    def __init__(self) -> None:
        super().__init__()
        self.takes_ms = 0
        self.clock_ms = 0
        self.given = 0
        self.slices = 1
        self.resident = 0

    def resident_bytes(self) -> int:
        return self.resident

    def monotonic_ms(self) -> int:
        return self.clock_ms

    def release_memory_slice(self) -> bool:
        self.given += 1
        self.clock_ms += self.takes_ms
        return self.given % self.slices != 0


@pytest.fixture
def process() -> Process:
    return Process()


@pytest.fixture
def harness(process: Process) -> Harness:
    harness = Harness("--client-output-buffer-limit", "normal", "0", "0", "0")
    harness.node.state.process = process
    harness.connect().ask("SET", "large", bytes(MEGABYTE))
    return harness


def hoard_and_vanish(harness: Harness, megabytes: int) -> None:
    """Let clients not take their replies, so many megabytes of them, and go."""
    clients: list[Client] = []
    for _ in range(megabytes):
        clients.append(harness.connect())
        clients[-1].reads = False
        clients[-1].send(b"GET large\r\n")
    harness.advance(1_000)
    for client in clients:
        client.close()


def test_freed_buffer_memory_is_returned_to_the_system_once(harness: Harness, process: Process) -> None:
    harness.advance(2 * PERIOD_MS)
    hoard_and_vanish(harness, 20)
    assert process.given == 0
    harness.advance(2 * PERIOD_MS)
    assert process.given == 1
    hoard_and_vanish(harness, 10)
    harness.advance(2 * PERIOD_MS)
    assert process.given == 1  # that was too little


def test_after_a_flush_it_goes_back_at_once(harness: Harness, process: Process) -> None:
    client = harness.connect()
    client.ask("SET", "larger", bytes(20 * MEGABYTE))
    harness.advance(200)
    client.ask("FLUSHALL")
    harness.advance(200)
    assert process.given == 1


def test_memory_is_returned_only_after_lazy_freeing_ends(harness: Harness, process: Process) -> None:
    client = harness.connect()
    client.ask("SET", "larger", bytes(20 * MEGABYTE))
    harness.advance(200)
    waiting = harness.node.state.keyspaces[0].discarded.buckets
    waiting.extend(Bucket(0) for _ in range(10_000))
    client.ask("FLUSHALL", "ASYNC")
    harness.advance(10)
    assert waiting and process.given == 0
    harness.advance(300)
    assert not waiting and process.given == 1


def test_the_slower_it_is_the_rarer_it_is_done(harness: Harness, process: Process) -> None:
    process.takes_ms = 250
    harness.advance(2 * PERIOD_MS)
    hoard_and_vanish(harness, 20)
    harness.advance(1_000)
    hoard_and_vanish(harness, 20)
    harness.advance(40_000)
    assert process.given == 1
    harness.advance(20_000)
    assert process.given == 2


def test_a_process_that_has_grown_beyond_its_data_tries_once_to_give_that_back(
    harness: Harness, process: Process
) -> None:
    harness.advance(2 * PERIOD_MS)
    process.resident = 40 * MEGABYTE
    harness.advance(4 * PERIOD_MS)
    assert process.given == 1


def test_slices_follow_each_millisecond_and_leave_the_regular_tick_alone(
    harness: Harness, process: Process
) -> None:
    process.slices = 20
    client = harness.connect()
    client.ask("SET", "larger", bytes(20 * MEGABYTE))
    harness.advance(200)
    client.ask("FLUSHALL")
    harness.advance(1)
    ticked_ms = harness.node.ticked_ms
    harness.advance(19)
    assert (process.given, harness.node.ticked_ms) == (20, ticked_ms)


def test_slices_keep_no_other_part_from_the_ticks_that_it_asks_for(
    harness: Harness, process: Process
) -> None:
    process.slices = 1000
    client = harness.connect()
    client.ask("SET", "larger", bytes(20 * MEGABYTE))
    harness.advance(200)
    client.ask("FLUSHALL")
    harness.advance(1)
    discard = harness.node.state.replication.replica.discard
    garbage = Keyspace(0, Random(1), False)
    for number in range(200):
        garbage.set(b"%d" % number, number)
    discard.add([garbage])
    assert not discard.is_empty()
    harness.advance(2)
    assert discard.is_empty() and harness.node.state.scheduler.due_ms
