"""The replication backlog: the newest part of the stream, kept for partial resyncs and for lagging replicas.

The backlog is a queue of immutable blocks. A replica that lags, or that waits for the end of its full sync,
has no buffer of its own. The backlog retains that replica's part of the stream, so each byte is stored once,
however many replicas there are. A replica can continue if the backlog still has the byte after the replica's
offset. Otherwise the replica needs a full sync.

Offsets count from 1, as in PSYNC. Source: the replication page of the Redis documentation.
"""

from __future__ import annotations

from bisect import bisect_left
from typing import Final

from redoubt.data.native.memory.gc_tracking import untracked

# Small chunks are joined into blocks, because a chunk of one short command would double its size in memory.
BLOCK_BYTES: Final = 64 * 1024
# A chunk of this size is a block of its own. It is not copied, so the AOF buffer and the links can share it.
OWN_BLOCK_BYTES: Final = 4096
# A small backlog has at least this many blocks, so that it stays close to its size.
BLOCKS_MIN: Final = 16
# Freeing this many blocks takes 0.1 ms. Later calls free the rest.
BLOCKS_FREED_AT_ONCE: Final = 32
# Only a large argument, which is one block, keeps a trimmed backlog this far above its size.
EXCESS_BYTES_MAX: Final = 1024 * 1024


class Backlog:
    """The newest `size_bytes_max` bytes of the replication stream, or `retained_bytes` if that is more."""

    def __init__(self, size_bytes_max: int, offset: int) -> None:
        self.size_bytes_max = size_bytes_max
        # The newest bytes that a replica has yet to be sent.
        self.retained_bytes = 0
        # The offset of the stream's newest byte, even if the backlog is empty.
        self.offset = offset
        # Once the backlog is full, this exceeds the maximum by less than two blocks.
        self.size_bytes = 0
        # For each RDB version, an offset at or after the last command that older replicas cannot apply.
        self.version_offsets: dict[int, int] = {}
        # The blocks from index `_first` on, and the offset of the last byte of each.
        self._blocks: list[bytes] = untracked([])
        self._ends: list[int] = untracked([])
        self._first = 0
        # The chunks after the last block.
        self._tail: list[bytes] = []
        self._tail_bytes = 0

    def first_offset(self) -> int:
        """Return the offset of the oldest byte, or of the next byte if the backlog is empty."""
        return self.offset - self.size_bytes + 1

    def append(self, data: bytes) -> None:
        """Append a chunk, and drop the oldest blocks that are no longer needed."""
        size = len(data)
        block_bytes = min(self.size_bytes_max // BLOCKS_MIN, BLOCK_BYTES)
        is_block = size >= min(block_bytes, OWN_BLOCK_BYTES)
        if is_block and self._tail:
            self._seal()
        self._tail.append(data)
        self._tail_bytes += size
        self.offset += size
        self.size_bytes += size
        if is_block or self._tail_bytes >= block_bytes:
            self._seal()
            self.trim()

    def trim(self) -> bool:
        """Drop a batch of the blocks that are no longer needed. Return whether more can be dropped."""
        needed = self.size_bytes_max
        if self._blocks and len(self._blocks[-1]) > needed:
            needed += len(self._blocks[-1])  # one large write must not displace everything before it
        needed = max(needed, self.retained_bytes)
        dropped = 0
        while dropped < BLOCKS_FREED_AT_ONCE and self._drop_first(needed):
            dropped += 1
        return dropped == BLOCKS_FREED_AT_ONCE

    def shrink(self, size_bytes: int) -> None:
        """Drop blocks now until at most `size_bytes` are left, or only the retained bytes."""
        while self.size_bytes > size_bytes and self._drop_first(self.retained_bytes):
            pass

    def drop_excess(self, needed_bytes: int) -> None:
        """Drop a batch of blocks if the backlog is far above its size, but keep the newest `needed_bytes`."""
        for _ in range(BLOCKS_FREED_AT_ONCE):
            is_excessive = self.size_bytes > self.size_bytes_max + EXCESS_BYTES_MAX
            if not is_excessive or not self._drop_first(max(needed_bytes, self.retained_bytes)):
                return

    def has(self, offset: int) -> bool:
        """Return whether the stream from `offset` on is available."""
        return self.first_offset() <= offset <= self.offset + 1

    def versions_since(self, offset: int) -> list[int]:
        """Return the RDB versions that a replica must support to apply the stream from `offset` on."""
        return [version for version, end in self.version_offsets.items() if end >= offset]

    def since(self, offset: int, size_bytes_max: int = -1) -> list[bytes]:
        """Return the stream from `offset` on, or only its first bytes. `has(offset)` must be true."""
        assert self.has(offset)
        left = self.offset + 1 - offset
        if size_bytes_max >= 0:
            left = min(left, size_bytes_max)
        found: list[bytes] = []
        index = bisect_left(self._ends, offset, self._first)
        while left > 0:
            is_tail = index == len(self._blocks)
            block = b"".join(self._tail) if is_tail else self._blocks[index]
            start = len(block) - ((self.offset if is_tail else self._ends[index]) + 1 - offset)
            piece = block if start == 0 and left >= len(block) else block[start : start + left]
            found.append(piece)
            offset += len(piece)
            left -= len(piece)
            index += 1
        return found

    def _seal(self) -> None:
        self._blocks.append(b"".join(self._tail))
        self._ends.append(self.offset)
        self._tail.clear()
        self._tail_bytes = 0

    def _drop_first(self, needed_bytes: int) -> bool:
        """Drop the oldest block unless that leaves less than `needed_bytes`. Return whether it did."""
        blocks, first = self._blocks, self._first
        if first == len(blocks) or self.size_bytes - len(blocks[first]) < needed_bytes:
            return False
        self.size_bytes -= len(blocks[first])
        blocks[first] = b""
        self._first += 1
        if 2 * self._first >= len(blocks):
            del blocks[: self._first]
            del self._ends[: self._first]
            self._first = 0
        return True
