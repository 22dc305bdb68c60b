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


def load_chunk(reader: RdbReader, chunk: bytes, memory: MemoryBudget) -> None:
    """Parse a chunk as far as possible, and block while writes must wait. May raise CorruptFile."""
    memory.before_replay(len(chunk))
    if not memory.limit_bytes or memory.real_bytes > memory.limit_bytes:
        # A limit that is already exceeded is not the kernel's, and a pass per portion would only waste time.
        reader.take(chunk)
        return
    reader.feed(chunk)
    while reader.advance(PORTION_BYTES):
        memory.before_replay(FILE_BYTE_WEIGHT * PORTION_BYTES)
