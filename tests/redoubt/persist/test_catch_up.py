"""A snapshot that falls behind within one large value neither stops the event loop nor copies that value.

The old values of other keys wait behind the large value, so no amount of work frees them before its end.
"""

from itertools import count
from random import Random

import pytest

from redoubt.persist.snapshot.forkless import CATCH_UP_US, LONG_SLICE_BYTES
from tests.redoubt.harness import Harness
from tests.redoubt.persist.test_large_values import held_by
from tests.redoubt.replication.network import replication_of

LIST_BYTES = 20_000_000
OTHER_KEYS = range(2000)
# With this clock, a snapshot has time for ten steps between two ticks.
STEP_US = CATCH_UP_US // 10


def filled(*words, step_us):
    """Return a server whose snapshot starts with one large list, and a client in the other database."""
    harness = Harness("--rdbcompression", "no", *words)
    client, element = harness.connect(), Random(1).randbytes(1000)
    client.ask("SELECT", 1)
    for _ in range(LIST_BYTES // 100_000):
        client.ask("RPUSH", "large", *[element] * 100)
    client.ask("SELECT", 0)
    overwrite(client, element)
    harness.node.state.latency.clock_us = count(0, step_us).__next__
    return harness, client


def overwrite(client, value):
    client.ask("MSET", *[word for key in OTHER_KEYS for word in (key, value)])


def test_a_save_returns_to_the_event_loop_and_continues_at_the_next_tick():
    harness, client = filled("--maxmemory", "26mb", step_us=STEP_US)
    expected = held_by(harness.node.state)
    client.ask("BGSAVE")
    file = harness.node.dump.background.file
    harness.advance(2)
    overwrite(client, "new")
    assert file.snapshot.held_bytes > 1_000_000 and file.size_bytes < LIST_BYTES / 4
    harness.advance(3000)
    assert held_by(Harness(files=harness.files).node.state) == expected


@pytest.mark.parametrize(("step_us", "pending_max"), [(0, 2 * LONG_SLICE_BYTES), (CATCH_UP_US // 2, 500_000)])
def test_a_full_sync_does_not_serialize_the_whole_value_into_memory(step_us, pending_max):
    harness, client = filled("--client-output-buffer-limit", "replica", "0", "2mb", "60", step_us=step_us)
    replica = harness.connect()
    replica.pipeline("REPLCONF capa eof")
    replica.reads = False
    replica.send(b"PSYNC ? -1\r\n")
    master = replication_of(harness).master
    while not master.syncs or not master.syncs[0].snapshot.keys_written:
        harness.advance(1)
    (sync,) = master.syncs
    overwrite(client, "new")
    sync.advance(harness.now_ms)
    assert sync.snapshot.pending_bytes < pending_max and sync.snapshot.own_bytes > 1 << 20
