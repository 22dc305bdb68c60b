"""Converts a long string between its immutable and its growable form, without holding it twice.

SET and a load store immutable bytes, and the first APPEND, SETRANGE or SETBIT needs a `GrowableText`. A copy
may not fit beside the original, and a replica cannot refuse the command. The content therefore moves page by
page, unless another key, an unsent reply or the replication stream still refers to the string.

A reply can refer only to immutable bytes, so a read that has no room for a copy moves the content back.
"""

from __future__ import annotations

from redoubt.data.keyspace.database import Keyspace
from redoubt.data.native.memory.page_release import MOVES_PAGES, move_pages, take_bytes
from redoubt.data.types.value import GrowableText, TextView, size_of


def make_growable(keyspace: Keyspace, key: bytes) -> bytes | GrowableText:
    """Convert the bytes of a key if they can move, and return the key's value. This is not a change.

    The caller must hold no reference to the bytes.
    """
    bucket = keyspace.bucket_of(key)
    assert bucket is not None
    strings: list[bytes] = [bucket.values[key]]
    size_before = size_of(strings[0])
    views = keyspace.discarded.detach_string(strings[0])
    text = GrowableText(b"")
    bucket.values[key] = 0  # This placeholder has the size of a reference, so the bucket allocates nothing.
    buffer = move_pages(strings)
    if buffer is None:
        bucket.values[key] = strings[0]
        _attach(views, strings[0])
        return strings[0]
    text.buffer = buffer
    bucket.values[key] = text
    _attach(views, text)
    keyspace.begin_change(key, text)
    keyspace.end_quietly(text, size_before, False)
    return text


def make_immutable(keyspace: Keyspace, key: bytes, text: GrowableText) -> bytes | None:
    """Replace a key's value `text` with bytes and return them, unless a snapshot is reading the value."""
    bucket = keyspace.bucket_of(key)
    if bucket is None or text.views is not None or not MOVES_PAGES:
        return None
    size_before = size_of(text)
    string = take_bytes(text.buffer)
    bucket.values[key] = string
    keyspace.begin_change(key, string)
    keyspace.end_quietly(string, size_before, False)
    return string


def _attach(views: list[TextView], text: bytes | GrowableText) -> None:
    for view in views:
        view.attach(text)
