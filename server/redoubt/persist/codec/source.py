"""Read RDB primitives from a byte stream that arrives in chunks.

Each read method returns a value, or raises Underrun if the input ends within that value. The caller calls
`commit` after each complete parsing step. After an Underrun, the caller calls `rewind` and repeats the step
when more input has arrived. The source records the minimum input that the step needs, to avoid joining the
chunks repeatedly.

A long string is loaded incrementally, at any position in a step. The source saves the step's earlier bytes
and later restores them in front of the unread input. The repeated step then finds the finished string.

Source: the length and string encodings in Redis `src/rdb.c`.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from redoubt.data.encodings.back_lengths import forms_in, has_disputed_entry, in_long_form
from redoubt.data.encodings.listpack import EMPTY
from redoubt.data.native.strings.string_loader import (
    StringLoader,
    decompressed,
    double_at,
    integer_at,
    read_records,
)
from redoubt.data.storage.limits import Limits
from redoubt.persist.codec.checksum import crc64
from redoubt.persist.codec.constants import (
    ENCODING_INT8,
    ENCODING_INT16,
    ENCODING_INT32,
    ENCODING_LZF,
    CorruptFile,
    EmptyValue,
    UnsupportedValue,
)

# Keeps the reader from waiting for a terabyte after a corrupt length. Matches Redis's proto-max-bulk-len.
TEXT_BYTES_MAX: Final = 512 * 1024 * 1024
# LZF expands 3 bytes to at most 264. A higher ratio is corrupt, and must not cause an allocation.
LZF_RATIO_MAX: Final = 88
# A longer string is read incrementally. The portion size depends on whether the string is compressed.
WHOLE_BYTES_MAX: Final = 128 * 1024
PLAIN_PORTION_BYTES: Final = 128 * 1024
PACKED_PORTION_BYTES: Final = 4096
NO_PAUSE: Final = 1 << 60
# The CPU can prefetch the buckets for this many elements at once.
RECORDS_MAX: Final = 32

# Bound once, because compiled code would otherwise look up these functions on every call.
_decompressed: Final = decompressed
_integer_at: Final = integer_at
_double_at: Final = double_at
_read_records: Final = read_records


class Underrun(Exception):
    """The available input ends within an item."""


class Pause(Exception):
    """The reader has reached `pause_offset`. Reading resumes from the last commit."""


class RdbSource:
    """The unread input of an RDB stream, with its position and running checksum."""

    def __init__(self, path: str, text_bytes_max: int = TEXT_BYTES_MAX, limits: Limits | None = None) -> None:
        self.path = path
        # The size limits of the compact encodings on this server.
        self.limits = Limits() if limits is None else limits
        # Whether to validate every entry of a compact encoding, instead of only the header and the end
        # marker.
        self.checks_packs = self.limits.checks_files
        self.text_bytes_max = text_bytes_max
        # The RDB version. Valkey's versions start at 80, and assign other formats to some type bytes.
        self.version = 0
        # Whether a listpack so far had an entry that some servers misread. See `back_lengths`.
        self.has_disputed_entry = False
        # The forms of those entries in the input, as `forms_in` returns them. The caller may reset them.
        self.disputed_forms = 0
        # Whether the latest value has a JSON number that was rounded. The caller resets this attribute.
        self.has_rounded_number = False
        self._crc = 0
        self._checksummed = 0  # `_crc` covers `_buffer` up to this index
        self._buffer = b""
        self._at = 0
        self._committed = 0
        # The stream offset of the first byte of `_buffer`.
        self._origin = 0
        # Input that has not been joined to `_buffer` yet.
        self._pieces: list[bytes] = []
        self._pieces_size = 0
        # The number of bytes after the last commit that the interrupted step needs.
        self._wanted = 0
        # A commit at or after this stream offset pauses reading.
        self.pause_offset = NO_PAUSE
        # The long string in progress, its unread input bytes, and the bytes to read at a time.
        self._loader: StringLoader | None = None
        self._remaining_bytes = 0
        self._portion_bytes = 0
        # The step's bytes before that string, and the step's finished strings by position in the step.
        self._step_prefix = b""
        self._long_strings: dict[int, bytes] | None = None

    def feed(self, data: bytes) -> None:
        """Buffer the next chunk of the stream."""
        self._pieces.append(data)
        self._pieces_size += len(data)

    def gather(self) -> bool:
        """Join the buffered chunks if they let the reader continue. Return whether they were joined."""
        if not self._pieces:
            return False
        if len(self._buffer) - self._committed + self._pieces_size < self._wanted:
            return False
        self._update_checksum()
        self._checksummed -= self._committed
        self._origin += self._committed
        rest = self._buffer[self._committed :]
        if rest:
            self._pieces.insert(0, rest)
        self._buffer = self._pieces[0] if len(self._pieces) == 1 else b"".join(self._pieces)
        self._pieces = []
        self._pieces_size = 0
        self._at = self._committed = 0
        self._wanted = 0
        return True

    def commit(self) -> None:
        """Mark the input so far as consumed, so that an Underrun does not repeat it. May raise Pause."""
        if self.commit_item():
            raise Pause

    def commit_item(self) -> bool:
        """Commit, and return whether to pause instead of raising Pause."""
        self._committed = self._at
        self._long_strings = None
        return self._origin + self._at >= self.pause_offset

    def rewind(self) -> None:
        """Return to the last commit after an Underrun."""
        self._at = self._committed

    def resume(self) -> None:
        """Finish an interrupted long string, so that its step can be repeated. May raise Underrun or
        Pause.
        """
        if self._loader is not None:
            self._read_long_string(self._loader)
            self.rewind()

    def checksum(self) -> int:
        """Return the checksum of all committed bytes."""
        self._update_checksum()
        return self._crc

    def offset(self) -> int:
        """Return the current offset in the stream."""
        return self._origin + self._at

    def unread_bytes(self) -> int:
        return len(self._buffer) - self._at + self._pieces_size

    def is_exhausted(self) -> bool:
        """Return whether all input has been read."""
        return self._at == len(self._buffer) and not self._pieces_size and self._loader is None

    def rest(self) -> bytes:
        """Remove and return all unread input."""
        rest = self._buffer[self._at :] + b"".join(self._pieces)
        self._origin += len(self._buffer) - len(rest)
        self._buffer = b""
        self._pieces = []
        self._pieces_size = 0
        self._at = self._committed = self._checksummed = 0
        return rest

    def bytes_to_finish(self) -> int:
        """Return the memory that the end of an interrupted long string will take at once."""
        return 0 if self._loader is None else self._loader.bytes_to_finish()

    def give_up(self) -> list[bytes]:
        """Remove the current step's long strings, even if unfinished, and return them to be freed."""
        strings = list((self._long_strings or {}).values())
        if self._loader is not None:
            strings.append(self._loader.unfinished())
        self._long_strings = self._loader = None
        return strings

    def corrupt(self, expected: str, found: str) -> CorruptFile:
        """Build a CorruptFile error for the current offset."""
        return CorruptFile(self.path, self.offset(), expected, found)

    def unsupported(self, expected: str, found: str, module_id: int = 0) -> UnsupportedValue:
        """Build the error for a value that arrived intact but that Redoubt cannot read."""
        return UnsupportedValue(self.path, self.offset(), expected, found, module_id)

    def empty(self) -> EmptyValue:
        """Build the error for a complete value that has no elements."""
        return EmptyValue(self.path, self.offset(), "a value with elements", "an empty value")

    def element_count(self) -> int:
        """Read the element count of a value. Raise EmptyValue if the count is 0."""
        count = self.length()
        if count == 0:
            raise self.empty()
        return count

    def listpack(self) -> bytes:
        """Read a listpack without validation. Raise EmptyValue if the listpack has no entries."""
        packed = self.listpack_or_empty()
        if packed == EMPTY:
            raise self.empty()
        return packed

    def listpack_or_empty(self) -> bytes:
        """Read a listpack without validation, and give its back lengths the form that the kernels expect."""
        packed = self.text()
        if not has_disputed_entry(packed):
            return packed
        self.has_disputed_entry = True
        self.disputed_forms |= forms_in(packed)
        return in_long_form(packed)

    def byte(self) -> int:
        """Read one byte."""
        at = self._at
        if at >= len(self._buffer):
            self._raise_underrun(1)
        self._at = at + 1
        return self._buffer[at]

    def take(self, size: int) -> bytes:
        """Read `size` raw bytes."""
        past = self._at + size
        if past > len(self._buffer):
            self._raise_underrun(size)
        taken = self._buffer[self._at : past]
        self._at = past
        return taken

    def little(self, size: int, is_signed: bool = False) -> int:
        """Read a little-endian integer of `size` bytes."""
        return int.from_bytes(self.take(size), "little", signed=is_signed)

    def time_ms(self) -> int:
        """Read a 64-bit time in milliseconds."""
        return _integer_at(self._buffer, self.skip(8))

    def double(self) -> float:
        """Read a little-endian binary double."""
        return _double_at(self._buffer, self.skip(8))

    def records(self, layout: bytes, count_max: int) -> list[Any]:
        """Read at least one record, and return all items in one list. `read_records` explains `layout`."""
        items: list[Any] = []
        self._at = _read_records(self._buffer, self._at, layout, min(count_max, RECORDS_MAX), items)
        return items or [self._item(letter) for letter in layout.decode()]

    def offer(self, read: Callable[[bytes, int, int], bool]) -> bool:
        """Call `read` with the buffer, the position and the position of the next pause. Consume nothing."""
        return read(self._buffer, self._at, min(self.pause_offset - self._origin, len(self._buffer)))

    def _item(self, letter: str) -> object:
        if letter == "s":
            return self.text()
        if letter == "l":
            return self.length()
        if letter == "i":
            return int.from_bytes(self.take(16), "big")
        if letter == "t":
            return self.time_ms()
        return self.double()

    def length(self) -> int:
        """Read a length. The integer and LZF string encodings raise CorruptFile."""
        first = self.byte()
        if first < 0x40:
            return first
        if first >= 0xC0:
            raise self.corrupt("a length", f"the string encoding {first:#04x}")
        return self._long_length(first)

    def text(self) -> bytes:
        """Read a string in any encoding, as bytes."""
        first = self.byte()
        if first < 0x40:
            return self.take(first)
        value = self._encoded(first)
        return value if isinstance(value, bytes) else b"%d" % value

    def string_value(self) -> bytes | int:
        """Read a string in any encoding. Return an int for an integer encoding."""
        first = self.byte()
        return self.take(first) if first < 0x40 else self._encoded(first)

    def string_sizes(self) -> tuple[int, int]:
        """Read only the head of a string. Return the number of stored bytes that follow, and its length."""
        first = self.byte()
        if first < 0xC0:
            size = first if first < 0x40 else self._checked(self._long_length(first))
            return size, size
        if first & 0x3F == ENCODING_LZF:
            return self._compressed_sizes()
        return 0, len(b"%d" % self._integer(first))

    def _encoded(self, first: int) -> bytes | int:
        is_compressed = first >= 0xC0
        if not is_compressed:
            size = stored_size = self._checked(self._long_length(first))
        elif first & 0x3F == ENCODING_LZF:
            stored_size, size = self._compressed_sizes()
        else:
            return self._integer(first)
        if size > WHOLE_BYTES_MAX:
            position, strings = self._at - self._committed, self._long_strings or {}
            if position in strings:
                return strings[position]
            is_late = self._at + stored_size > len(self._buffer) or self.offset() + size > self.pause_offset
            # Loading removes a string from the buffer, which would shift the positions of later finished
            # strings.
            if is_late and position > max(strings, default=0):
                return self._read_long_string(self._begin_long_string(stored_size, size, is_compressed))
        return self._unpacked(stored_size, size) if is_compressed else self.take(size)

    def _begin_long_string(self, stored_size: int, size: int, is_compressed: bool) -> StringLoader:
        self._step_prefix = self._buffer[self._committed : self._at]
        self._remaining_bytes = stored_size
        self._portion_bytes = PACKED_PORTION_BYTES if is_compressed else PLAIN_PORTION_BYTES
        self._loader = StringLoader(size, is_compressed)
        return self._loader

    def _read_long_string(self, loader: StringLoader) -> bytes:
        self._committed = self._at
        while self._remaining_bytes:
            if self.offset() >= self.pause_offset:
                raise Pause
            present = max(1, len(self._buffer) - self._at)
            portion = self.take(min(self._remaining_bytes, self._portion_bytes, present))
            loader.add(portion)
            self._remaining_bytes -= len(portion)
            self._committed = self._at
        self._loader = None
        text = loader.finish()
        if text is None:
            raise self.corrupt("a compressed string", "a wrong size or corrupt data")
        self._restore_step_prefix()
        self._long_strings = {**(self._long_strings or {}), self._at: text}
        return text

    def _restore_step_prefix(self) -> None:
        """Restore the step's earlier bytes before the unread input, as if the long string took no bytes."""
        self._update_checksum()
        self._origin += self._at - len(self._step_prefix)
        self._buffer = self._step_prefix + self._buffer[self._at :]
        self._at = self._checksummed = len(self._step_prefix)
        self._committed = 0
        self._step_prefix = b""

    def _long_length(self, first: int) -> int:
        if first < 0x80:
            return (first & 0x3F) << 8 | self.byte()
        if first == 0x80:
            return self._big_endian_32()
        if first == 0x81:
            return self._big_endian_32() << 32 | self._big_endian_32()
        raise self.corrupt("a length", f"the byte {first:#04x}")

    def _big_endian_32(self) -> int:
        """Compiled, this allocates nothing. A vector set has a long integer for each link."""
        buffer, at = self._buffer, self._at
        if at + 4 > len(buffer):
            self._raise_underrun(4)
        self._at = at + 4
        return buffer[at] << 24 | buffer[at + 1] << 16 | buffer[at + 2] << 8 | buffer[at + 3]

    def _checked(self, size: int) -> int:
        if size > self.text_bytes_max:
            raise self.corrupt(f"a string of at most {self.text_bytes_max} bytes", f"{size} bytes")
        return size

    def _integer(self, first: int) -> int:
        encoding = first & 0x3F
        if encoding == ENCODING_INT8:
            number = self.byte()
            return number if number < 1 << 7 else number - (1 << 8)
        if encoding == ENCODING_INT16:
            number = self.byte() | self.byte() << 8
            return number if number < 1 << 15 else number - (1 << 16)
        if encoding == ENCODING_INT32:
            number = self.byte() | self.byte() << 8 | self.byte() << 16 | self.byte() << 24
            return number if number < 1 << 31 else number - (1 << 32)
        raise self.corrupt("a string", f"the unknown encoding {encoding}")

    def _compressed_sizes(self) -> tuple[int, int]:
        packed_size = self.length()
        size = self.length()
        if size > self.text_bytes_max or size > packed_size * LZF_RATIO_MAX or packed_size == 0 or size == 0:
            raise self.corrupt("a compressed string", f"{packed_size} bytes that claim to hold {size}")
        return packed_size, size

    def _unpacked(self, packed_size: int, size: int) -> bytes:
        start = self.skip(packed_size)
        text = _decompressed(self._buffer, start, self._at, size)
        if text is None:
            raise self.corrupt(f"a compressed string of {size} bytes", "a wrong size or corrupt data")
        return text

    def _update_checksum(self) -> None:
        if self._committed > self._checksummed:
            self._crc = crc64(memoryview(self._buffer)[self._checksummed : self._committed], self._crc)
            self._checksummed = self._committed

    def skip(self, size: int) -> int:
        """Consume `size` bytes, and return their position in the buffer."""
        at = self._at
        if at + size > len(self._buffer):
            self._raise_underrun(size)
        self._at = at + size
        return at

    def _raise_underrun(self, size: int) -> None:
        self._wanted = self._at - self._committed + size
        raise Underrun
