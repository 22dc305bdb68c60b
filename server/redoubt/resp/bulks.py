"""Pieces of output made in one step: many bulk strings, a large integer, all that waits for a link.

This form runs interpreted; the compiled server has `bulks.pyx` in its place, which measures the whole, and
writes it once. `tests/redoubt/resp/test_replies.py` holds both against the same items.

Called by `redoubt.resp.replies` for the items of an array, and by whoever writes output.
"""

from __future__ import annotations

from typing import Any


def bulk_strings(items: list[Any], bytes_max: int) -> bytes | None:
    """Return the items as bulk strings; None if one is no string, or if they take more bytes than this."""
    size = 0
    pieces: list[bytes] = []
    for item in items:
        if not isinstance(item, bytes):
            return None
        size += len(item)
        if size > bytes_max:
            return None
        pieces.append(b"$%d\r\n%b\r\n" % (len(item), item))
    return b"".join(pieces)


def decimal(number: int) -> bytes:
    """Return the digits of an integer."""
    return b"%d" % number


def integer_line(number: int) -> bytes:
    """Return an integer as a reply."""
    return b":%d\r\n" % number


def take_joined(pieces: list[bytes]) -> bytes:
    """Empty a list and return its pieces as one. Packed, a short list keeps its room for the next ones."""
    joined = b"".join(pieces)
    pieces.clear()
    return joined
