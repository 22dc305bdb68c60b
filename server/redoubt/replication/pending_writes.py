"""The uncommitted writes of a synchronous master, so that a read waits only for writes to its own keys.

The writes of one event-loop iteration form a batch. Their keys are extracted only when a read asks, so a
workload without reads pays one list append per write. Keys of the same name in different databases count as
one key.
"""

from __future__ import annotations

from typing import Final

from redoubt.command_table.declare import TABLE, keys_of
from redoubt.hooks.replication import ChangeListener
from redoubt.hooks.synchronous import NO_OFFSET

# The replicated commands that change no data.
MESSAGES: Final = frozenset((b"PUBLISH", b"publish", b"SPUBLISH", b"spublish"))
# A batch with more writes, such as that of a long script, is not kept. All reads wait for such a batch.
WRITES_MAX: Final = 16 * 1024
_ANY_KEY: Final = [b"FLUSHALL"]


class Batch:
    """The writes of one iteration, and the replication offset after them."""

    def __init__(self, writes: list[list[bytes]], offset: int, size_bytes: int) -> None:
        self.writes = writes
        self.offset = offset
        self.size_bytes = size_bytes
        self.keys: list[bytes] = []


class PendingWrites(ChangeListener):
    """The uncommitted batches, with an index by key."""

    def __init__(self) -> None:
        self.unsealed: list[list[bytes]] = []
        self.last_offset = NO_OFFSET  # of the newest batch
        self.size_bytes = 0
        self._batches: list[Batch] = []
        self._indexed_count = 0
        self._offsets: dict[bytes, int] = {}
        self._keyless_offset = NO_OFFSET  # of the newest write that may affect any key, such as FLUSHALL

    def changed(self, database: int, argv: list[bytes]) -> None:
        unsealed = self.unsealed
        if argv[0] in MESSAGES or (unsealed and unsealed[0] is _ANY_KEY):
            return
        if len(unsealed) < WRITES_MAX:
            unsealed.append(argv)
        else:
            self.unsealed = [_ANY_KEY]

    def seal(self, offset: int, size_bytes: int) -> None:
        """Close the current batch."""
        self._batches.append(Batch(self.unsealed, offset, size_bytes))
        self.unsealed = []
        self.last_offset = offset
        self.size_bytes += size_bytes

    def offset_of(self, keys: list[bytes]) -> int:
        """Return the offset that must be committed before a client may see these keys."""
        if not self._batches:
            return NO_OFFSET
        while self._indexed_count < len(self._batches):
            self._index(self._batches[self._indexed_count])
            self._indexed_count += 1
        offset = self._keyless_offset
        for key in keys:
            offset = max(offset, self._offsets.get(key, NO_OFFSET))
        return offset

    def commit(self, offset: int) -> None:
        """Forget the batches up to this offset."""
        count = 0
        for batch in self._batches:
            if batch.offset > offset:
                break
            count += 1
            self.size_bytes -= batch.size_bytes
            for key in batch.keys:
                if self._offsets.get(key) == batch.offset:
                    del self._offsets[key]
        del self._batches[:count]
        self._indexed_count = max(0, self._indexed_count - count)

    def _index(self, batch: Batch) -> None:
        for argv in batch.writes:
            row = TABLE.get(argv[0])
            keys = None if row is None else keys_of(row, argv)
            if keys:
                batch.keys.extend(keys)
            else:
                self._keyless_offset = batch.offset  # subcommands and renamed commands also end here
        for key in batch.keys:
            self._offsets[key] = batch.offset
