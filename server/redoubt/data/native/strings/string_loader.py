"""Decode the strings and numbers of an RDB stream. A large string arrives in plain or LZF-compressed chunks.

Joining and decompressing at the end blocks the server for several milliseconds per megabyte.
`string_loader.pyx` therefore writes each chunk directly into the final string. It has its own LZF decoder,
because the library cannot decode incrementally. This twin collects the chunks and joins them at the end.
"""

from __future__ import annotations

import struct

import lzf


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

    def unfinished(self) -> bytes:
        """Return the buffer of an abandoned load so that the caller can free it. Its content is undefined."""
        return b""
