"""Loads an RDB file in portions, so that memory can be reclaimed before the hard limit is reached.

Growing buckets leave gaps in the heap, so a load needs more memory than its result unless it waits for
reclamation. A check between two chunks of the file comes too late, because one chunk of compressed values can
expand to many margins. A full sync has its own pacing, in `redoubt.replication.sync_receiver`.
"""

from __future__ import annotations

from typing import Final

from redoubt.hooks.memory import MemoryBudget
from redoubt.persist.rdb.reader import RdbReader

PORTION_BYTES: Final = 4096
# The budget expects a byte of a request to need at most 64 bytes of memory. LZF alone expands a byte to 88,
# so a byte of the file counts as this many bytes of requests.
FILE_BYTE_WEIGHT: Final = 4


class DatasetTooLarge(Exception):
    """The files are valid, but loading more of them would get the process killed."""


def load_chunk(reader: RdbReader, chunk: bytes, memory: MemoryBudget) -> None:
    """Parse a chunk as far as possible. May raise CorruptFile or DatasetTooLarge."""
    _make_room(memory, len(chunk))
    if not memory.limit_bytes or memory.real_bytes > memory.limit_bytes:
        # A limit that is already exceeded is not the kernel's, and a pass per portion would only waste time.
        reader.take(chunk)
        return
    reader.feed(chunk)
    while reader.advance(PORTION_BYTES):
        _make_room(memory, FILE_BYTE_WEIGHT * PORTION_BYTES)


def _make_room(memory: MemoryBudget, size_bytes: int) -> None:
    """Block while writes must wait. Raise DatasetTooLarge if that has not made room."""
    if memory.is_overfull:
        memory.make_way()  # The usual input between two measurements can fill the rest of the container.
    else:
        memory.before_replay(size_bytes)
    limit_bytes = memory.exhausted_container_bytes()
    if limit_bytes:
        # The text names no position in the file, because the operator takes a position for damage.
        raise DatasetTooLarge(
            f"OOM The dataset does not fit in the container's memory limit of {limit_bytes} bytes. "
            "The data files are intact. Raise the memory limit, and start the server again."
        )
