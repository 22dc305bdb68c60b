"""Write the strings of a large value in steps of about 0.2 ms.

Work is counted instead of timed, so the same data always produces the same steps. The unit of work is one
byte compressed with LZF. A writer passes each string to `Steps.text`, and runs `Steps.pause` whenever that
method returns True.

A long string is compressed in blocks. LZF has no header and only backward references, so any reader accepts
the concatenated blocks as one compressed string. Their total size precedes them, so they wait in memory. A
string whose blocks exceed `Steps.packed_bytes_max` is written uncompressed. Compressing twice would not help,
because LZF does not clear its hash table, and so the size can differ between two runs.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Final

import lzf

from redoubt.data.storage.compression import looks_random
from redoubt.persist.codec.constants import REDIS_VERSION_MAX
from redoubt.persist.codec.encoding import write_compressed_head, write_length, write_text
from redoubt.persist.codec.rdb_batches import encoded_texts

STEP_WORK: Final = 32 * 1024
# The fixed cost of an element, and the number of bytes that can be copied in the time to compress one byte.
ELEMENT_WORK: Final = 48
COPIED_PER_WORK: Final = 8
COPIED_BYTES: Final = STEP_WORK * COPIED_PER_WORK
# LZF adds one byte per 32 to incompressible input, and needs a few spare bytes.
_LZF_ROOM: Final = STEP_WORK + STEP_WORK // 16
# Bound once, because compiled code would otherwise look up a kernel's attribute on every call.
_encoded_texts: Final = encoded_texts

# Returns the bytes in the range [first, past), truncated at the end of the string.
Slicer = Callable[[int, int], bytes]


class Steps:
    """The output and the work counter for writing one value."""

    def __init__(self, is_compressed: bool, out: list[bytes]) -> None:
        self.is_compressed = is_compressed
        self.out = out
        # What the reader of the output understands. See `RdbFormat`.
        self.version_max = REDIS_VERSION_MAX
        self.is_valkey = False
        self.has_short_back_lengths = False
        # Whether the output has a listpack that a reader with short back lengths would misread.
        self.wrote_long_back_length = False
        # The memory for the compressed form of one string, or 0 for no limit.
        self.packed_bytes_max = 0
        # Whether a long, uncompressed string is appended itself, instead of in slices.
        self.shares_strings = False
        # Whether strings use the faster compressor of `rdb_batches`. DUMP has the same bytes as in Redis.
        self.is_for_file = False
        self._work = 0
        self._long = b""

    def text(self, text: bytes) -> bool:
        """Append a string. Return whether the caller must run `pause` before appending anything else."""
        length = len(text)
        if length > STEP_WORK:
            self._long = text
            return True
        encoded = _encoded_texts([text], True) if self.is_for_file and self.is_compressed else None
        if encoded is None:
            write_text(text, self.is_compressed, self.out)
        else:
            self.out.append(encoded)
        return self.add_work(ELEMENT_WORK + (length if self.is_compressed else length // COPIED_PER_WORK))

    def texts(self, texts: list[bytes]) -> Iterator[None]:
        """Append strings, in one batch if they are short."""
        batch = encoded_texts(texts, self.is_compressed)
        if batch is None:
            for text in texts:
                if self.text(text):
                    yield from self.pause()
        elif self.batch(batch, len(texts)):
            yield from self.pause()

    def batch(self, encoded: bytes, count: int) -> bool:
        """Append `count` encoded strings. Return whether the caller must run `pause`."""
        self.out.append(encoded)
        return self.add_work(ELEMENT_WORK * count + len(encoded))

    def add_work(self, work: int) -> bool:
        """Count other work. Return whether the caller must run `pause`."""
        self._work += work
        return self._work >= STEP_WORK

    def pause(self) -> Iterator[None]:
        """End the current step. If `text` deferred a long string, write that string in further steps."""
        text, self._long = self._long, b""
        self._work = 0
        yield
        if text:
            yield from self.long_text(slicer_of(text), len(text), text if self.shares_strings else None)

    def long_text(self, slicer: Slicer, length: int, whole: bytes | None = None) -> Iterator[None]:
        """Append a string, compressed if compression is enabled and saves space, or else `whole` if given."""
        blocks: list[bytes] = []
        packed_bytes = 0
        if self.is_compressed:
            for first in range(0, length, STEP_WORK):
                block = slicer(first, first + STEP_WORK)
                if first == 0 and looks_random(block) and looks_random(_last_block(slicer, length)):
                    break
                blocks.append(lzf.compress(block, _LZF_ROOM))
                packed_bytes += len(blocks[-1])
                if 0 < self.packed_bytes_max < packed_bytes:
                    packed_bytes = 0
                    break
                yield
        if not 0 < packed_bytes < length - 4:
            blocks.clear()
            write_length(length, self.out)
            if whole is None:
                yield from self.copied(slicer, length)
            else:
                self.out.append(whole)
            return
        write_compressed_head(packed_bytes, length, self.out)
        blocks.reverse()
        while blocks:
            self.out.append(blocks.pop())
            if self.add_work(ELEMENT_WORK + len(self.out[-1]) // COPIED_PER_WORK):
                yield from self.pause()

    def copied(self, slicer: Slicer, length: int) -> Iterator[None]:
        """Append raw bytes in steps."""
        for first in range(0, length, COPIED_BYTES):
            self.out.append(slicer(first, first + COPIED_BYTES))
            if self.add_work(len(self.out[-1]) // COPIED_PER_WORK):
                yield from self.pause()


def slicer_of(text: bytes | memoryview) -> Slicer:
    """Return a `Slicer` for a string."""
    return lambda first, past: bytes(text[first:past])


def _last_block(slicer: Slicer, length: int) -> bytes:
    """Return the last full-size block."""
    first = max(0, length // STEP_WORK - 1) * STEP_WORK
    return slicer(first, first + STEP_WORK)
