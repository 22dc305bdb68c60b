"""The keys of a cursor's unread rows, in order and at about 12 bytes more than each key.

An entry is a sort key (`ordering`), whose last part is the document's key. A shard packs its entries into
short sorted runs. The cursor merges the runs of all shards as the client reads.
"""

from __future__ import annotations

import heapq
from struct import Struct
from typing import Any, Final

import msgpack

from redoubt.data.work import Work
from redoubt.search.pipeline.cursors import Unread
from redoubt.search.pipeline.meter import Meter
from redoubt.search.pipeline.ordering import ENTRIES_PER_STEP, Best, SortKey
from redoubt.search.pipeline.values import OBJECT_BYTES

# A shard selects up to this many first entries itself. For a longer page, it sends all its entries.
SELECTED_ENTRIES_MAX: Final = 16_384
# A run ends early at this length, because a sort key can contain a long text.
RUN_BYTES_MAX: Final = 256 << 10
_LENGTH: Final = Struct("<I")
_RUN_OVERHEAD_BYTES: Final = 6 * OBJECT_BYTES


class RunWriter:
    """Packs at least the first `count` entries of one shard."""

    def __init__(self, count: int, meter: Meter) -> None:
        self._meter = meter
        self._best = Best[None](count) if count <= SELECTED_ENTRIES_MAX else None
        self._pack = msgpack.Packer().pack
        self._runs: list[bytes] = []
        self._run: list[tuple[SortKey, bytes]] = []
        self._run_bytes = 0

    def add(self, entry: SortKey) -> Work[None]:
        if self._best is None:
            self._append(entry)
        elif self._best.offer(entry, None) and self._best.is_crowded():
            yield from self._best.prune()

    def finish(self) -> Work[list[bytes]]:
        """Return the runs. Each is sorted, but their ranges can overlap."""
        if self._best is not None:
            yield from self._best.prune()
            for entry, _ in self._best.entries:
                self._append(entry)
                if self._meter.is_due(1):
                    yield
        self._end_run()
        return self._runs

    def _append(self, entry: SortKey) -> None:
        packed = self._pack(entry)
        self._run.append((entry, _LENGTH.pack(len(packed)) + packed))
        self._run_bytes += len(packed)
        if len(self._run) == ENTRIES_PER_STEP or self._run_bytes > RUN_BYTES_MAX:
            self._end_run()

    def _end_run(self) -> None:
        if self._run:
            self._runs.append(b"".join([packed for _, packed in sorted(self._run)]))
            self._meter.hold(len(self._runs[-1]))
            self._run, self._run_bytes = [], 0


class KeyList(Unread):
    """`count` keys, and the command line that turns keys into rows. Call `load` first."""

    def __init__(self, argv: list[bytes], count: int) -> None:
        self.argv = argv
        self.count = count
        self.size_bytes = sum(map(len, argv))
        # For each run: its next entry, its number, the offset after that entry, and the run.
        self._heads: list[tuple[list[Any], int, int, bytes]] = []
        self._next_keys: list[bytes] = []

    def load(self, runs: list[bytes], skipped: int) -> Work[None]:
        """Add the runs of all shards, and drop the first keys."""
        meter = Meter()
        for number, run in enumerate(runs):
            self.size_bytes += len(run) + _RUN_OVERHEAD_BYTES
            self._push(number, 0, run)
            if meter.is_due(3):
                yield
        for _ in range(skipped if self.count else 0):
            self._pop()
            if meter.is_due(3):
                yield

    def prepare(self, count: int) -> Work[None]:
        """Unpack the keys for `peek`."""
        meter = Meter()
        while len(self._next_keys) < min(count, self.count):
            self._next_keys.append(key := self._pop())
            self.size_bytes += OBJECT_BYTES + len(key)
            if meter.is_due(3):
                yield

    def peek(self, count: int) -> list[bytes]:
        return self._next_keys[:count]

    def drop(self, count: int) -> None:
        """Remove keys that `peek` has returned."""
        self.size_bytes -= sum(map(len, self._next_keys[:count]), OBJECT_BYTES * count)
        self.count -= count
        del self._next_keys[:count]

    def _push(self, number: int, offset: int, run: bytes) -> None:
        """Put a run's entry at a byte offset on the heap. The rest of the run stays packed."""
        start = offset + _LENGTH.size
        end = start + _LENGTH.unpack_from(run, offset)[0]
        heapq.heappush(self._heads, (msgpack.unpackb(run[start:end]), number, end, run))

    def _pop(self) -> bytes:
        """Return the next key of the merge. A run's memory is freed only with its last entry."""
        entry, number, offset, run = heapq.heappop(self._heads)
        if offset < len(run):
            self._push(number, offset, run)
        else:
            self.size_bytes -= len(run) + _RUN_OVERHEAD_BYTES
        key: bytes = entry[-1]
        return key
