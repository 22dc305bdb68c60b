"""Slices of a snapshot: bounded by bytes and by time, and how soon the next one follows."""

from __future__ import annotations

from itertools import count

import pytest

from redoubt.hooks.process import ProcessHook
from redoubt.interfaces import FileJob
from redoubt.persist.snapshot.forkless import SLICE_BYTES, Snapshot, begin_snapshot, drained
from redoubt.persist.snapshot.sliced_file import UNWRITTEN_BYTES_MAX, SlicedFile
from redoubt.state.scheduler import Backlog
from redoubt.state.server import ServerState
from tests.redoubt.harness import Harness

# Some 2 KiB a bucket, and 512 buckets.
KEYS = 512 * 64


def begun(bucket_us: int) -> tuple[ServerState, Snapshot]:
    """Begin a snapshot of a server whose clock moves on so far with each bucket."""
    state = Harness().node.state
    for number in range(KEYS):
        state.keyspaces[0].set(b"key:%012d" % number, b"value:%08d" % number)
    state.latency.clock_us = count(0, bucket_us).__next__
    return state, begin_snapshot(state)


def test_a_slice_ends_with_its_bytes_where_time_is_left() -> None:
    state, snapshot = begun(bucket_us=1)
    snapshot.write_slice(state.latency.clock_us)
    assert SLICE_BYTES <= snapshot.pending_bytes < SLICE_BYTES + 4096


@pytest.mark.parametrize(("bucket_us", "buckets"), [(100, 10), (5000, 1)])
def test_a_slice_ends_with_its_time_and_has_a_bucket_at_least(bucket_us: int, buckets: int) -> None:
    state, snapshot = begun(bucket_us)
    snapshot.write_slice(state.latency.clock_us)
    written = state.keyspaces[0].buckets.all()[:buckets]
    assert snapshot.keys_written == sum(len(bucket.values) for bucket in written)


def test_short_slices_make_the_same_file() -> None:
    state, snapshot = begun(bucket_us=300)
    chunks = []
    while not snapshot.is_done:
        snapshot.write_slice(state.latency.clock_us)
        chunks += snapshot.take()
    assert b"".join(chunks) == b"".join(drained(begin_snapshot(state)))


def test_the_walk_waits_for_a_stalled_disk() -> None:
    class StalledDisk(ProcessHook):
        def unwritten_file_bytes(self) -> int:
            return UNWRITTEN_BYTES_MAX

    state, snapshot = begun(bucket_us=1)
    file = SlicedFile(state, "file", snapshot, syncs_early=False)
    assert file.advance(FileJob()) is Backlog.SMALL
    state.process = StalledDisk()
    assert file.advance(FileJob()) is Backlog.STALLED
    (write,) = state.effects
    assert sum(map(len, write.chunks)) == file.size_bytes > 0


def test_buckets_of_long_values_follow_each_other_without_the_long_pause() -> None:
    state = Harness().node.state
    for number in range(200):
        state.keyspaces[0].set(b"%d" % number, b"text " * 13_000)
    state.latency.clock_us = count(0, 100).__next__
    snapshot = begin_snapshot(state)
    file = SlicedFile(state, "file", snapshot, syncs_early=False)
    backlogs = []
    while not snapshot.is_done:
        snapshot.pending_bytes = SLICE_BYTES - 1  # as if nothing could be compressed
        backlogs.append(file.advance(FileJob()))
        state.effects.clear()
    assert len(state.keyspaces[0].buckets) > 2
    assert set(backlogs[1:]) == {Backlog.GROWING}


def test_the_first_slice_of_a_save_does_not_wait_for_a_regular_tick() -> None:
    harness = Harness()
    harness.advance(100)
    client = harness.connect()
    client.ask("SET", "key", "value")
    client.ask("BGSAVE")
    assert harness.node.next_tick_ms() <= harness.now_ms + 1
