"""Functions that read a string value in any of its four representations.

- Plain bytes.
- An int, for a canonical 64-bit integer, so that INCR parses nothing.
- A `GrowableText`, after APPEND, SETRANGE or SETBIT. Rebuilding 64 MiB of bytes for one change takes 64 ms.
- A `CompressedText` (`redoubt.data.storage.compression`), which commands read through `uncompressed`.
"""

from __future__ import annotations

from redoubt.data.encodings.integers import INTEGER_LENGTH_MAX, parse_integer
from redoubt.data.storage.compression import CompressedText
from redoubt.data.types.value import GrowableText, StoredText, Structure, Text, Value, text_bytes


def string_bytes(value: Value) -> bytes:
    """Return the bytes of a value that is known to be a string, such as a hash field's value."""
    if isinstance(value, bytes):
        return value
    assert not isinstance(value, Structure)
    return text_bytes(value)


def uncompressed(value: StoredText) -> Text:
    """Return the string in a form that can be sliced."""
    return value.content() if isinstance(value, CompressedText) else value


def buffer_of(value: Text | None) -> bytes | bytearray:
    """Return the bytes of a string for reading, without copying them. A missing key is empty."""
    if isinstance(value, GrowableText):
        return value.buffer
    return b"" if value is None else text_bytes(value)


def text_length(value: StoredText) -> int:
    """Return the length of the string without building it, except for integers."""
    if isinstance(value, bytes):
        return len(value)
    if isinstance(value, int):
        return len(b"%d" % value)
    return value.length if isinstance(value, CompressedText) else len(value.buffer)


def text_slice(value: Text, first: int, past: int) -> bytes:
    """Return the bytes in the range [first, past), without copying the rest."""
    if isinstance(value, GrowableText):
        return value.slice(first, past)
    text = text_bytes(value)
    return text if first == 0 and past >= len(text) else text[first:past]


def text_integer(value: Text) -> int | None:
    """Return the value as a 64-bit integer, or None if it is not a canonical one."""
    if isinstance(value, int):
        return value
    if isinstance(value, bytes):
        return parse_integer(value)
    if len(value.buffer) > INTEGER_LENGTH_MAX:
        return None
    return parse_integer(value.content())
