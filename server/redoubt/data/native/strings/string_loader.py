"""Decode the strings and numbers of an RDB stream. A large string arrives in plain or LZF-compressed chunks.

Joining and decompressing at the end blocks the server for several milliseconds per megabyte.
`string_loader.pyx` therefore writes each chunk directly into the final string. It has its own LZF decoder,
because the library cannot decode incrementally. This twin collects the chunks and joins them at the end.
"""

from __future__ import annotations

import struct
from contextlib import suppress
from io import BytesIO
from math import isnan
from typing import Any, Final

import lzf

# A batch of records ends once its strings have this size, and has no string of this length.
RECORD_BYTES_MAX: Final = 16384


def decompressed(data: bytes, start: int, past: int, length: int) -> bytes | None:
    """Decompress `data[start:past]`. Return None if the input is corrupt or has the wrong length."""
    loader = StringLoader(length, True)
    loader.add(data[start:past])
    return loader.finish()


def integer_at(data: bytes, at: int) -> int:
    """Read a signed little-endian integer of 64 bits, which must lie within the data."""
    return int.from_bytes(data[at : at + 8], "little", signed=True)


def double_at(data: bytes, at: int) -> float:
    """Read a little-endian binary double, which must lie within the data."""
    number: float = struct.unpack_from("<d", data, at)[0]
    return number


def read_records(data: bytes, at: int, layout: bytes, count_max: int, items: list[Any]) -> int:
    """Append the items of up to `count_max` records, and return the position after the last record.

    `layout` has a letter for each item of a record: a string (s), a length (l), a binary double (d), a time
    (t) or a stream ID (i). This stops before a record that is incomplete or invalid, or has a long string.
    """
    stream, text_bytes = BytesIO(data), 0
    stream.seek(at)
    with suppress(ValueError):
        while count_max > 0 and text_bytes < RECORD_BYTES_MAX:
            record = [_item(stream, chr(letter)) for letter in layout]
            text_bytes += sum([len(item) for item in record if isinstance(item, bytes)])
            items += record
            at, count_max = stream.tell(), count_max - 1
    return at


def _item(stream: BytesIO, letter: str) -> bytes | int | float:
    if letter == "s":
        return _string(stream)
    if letter == "l":
        return _length(stream)
    if letter == "i":
        return int.from_bytes(_take(stream, 16), "big")
    number = (integer_at if letter == "t" else double_at)(_take(stream, 8), 0)
    if isnan(number):
        raise ValueError
    return number


def _string(stream: BytesIO) -> bytes:
    first = _take(stream, 1)[0]
    if 0xC0 <= first <= 0xC2:
        return b"%d" % int.from_bytes(_take(stream, 1 << first - 0xC0), "little", signed=True)
    if first != 0xC3:
        stream.seek(-1, 1)
        return _take(stream, _length(stream))
    stored, length = _length(stream), _length(stream)
    text = decompressed(_take(stream, stored), 0, stored, length) if 0 < length < RECORD_BYTES_MAX else None
    if text is None:
        raise ValueError
    return text


def _length(stream: BytesIO) -> int:
    first = _take(stream, 1)[0]
    if first < 0x80:
        return first if first < 0x40 else (first & 0x3F) << 8 | _take(stream, 1)[0]
    if first > 0x81:
        raise ValueError
    return int.from_bytes(_take(stream, 4 << first - 0x80), "big")


def _take(stream: BytesIO, size: int) -> bytes:
    if size >= RECORD_BYTES_MAX or len(taken := stream.read(size)) < size:
        raise ValueError
    return taken


class StringLoader:
    """A partly loaded string whose final length is known."""

    def __init__(self, length: int, is_compressed: bool) -> None:
        self._length = length
        self._is_compressed = is_compressed
        self._portions: list[bytes] = []

    def add(self, portion: bytes) -> None:
        """Append the next chunk, which may end in the middle of an LZF run."""
        self._portions.append(portion)

    def finish(self) -> bytes | None:
        """Return the finished string, or None if the input is corrupt or has the wrong length."""
        text: bytes | None = b"".join(self._portions)
        self._portions = []
        if self._is_compressed and text:
            try:
                text = lzf.decompress(text, self._length)
            except ValueError:
                return None
        return text if text is not None and len(text) == self._length else None

    def bytes_to_finish(self) -> int:
        """Return the memory that `finish` allocates at once. The LZF library copies its result."""
        return self._length * (2 if self._is_compressed else 1)

    def unfinished(self) -> bytes:
        """Return the buffer of an abandoned load so that the caller can free it. Its content is undefined."""
        return b""
