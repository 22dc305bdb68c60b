"""Encodes many RDB strings or the elements or small keys of a whole bucket, in one call.

The kernel reads packed entries without creating objects. It has its own LZF compressor, which takes half the
time of liblzf and produces slightly different bytes. `redoubt.persist.codec.encoding` describes the format.
"""

from __future__ import annotations

import struct
from typing import Any

from redoubt.data.keyspace.snapshot_cursor import Item
from redoubt.data.native.buckets.entries import Entries, expiry_of
from redoubt.data.native.buckets.policy import Policy
from redoubt.data.types.value import Value
from redoubt.persist.codec.encoding import write_length, write_text

# The most string bytes in one batch, which is the work of one step. Not Final, see `entries.py`.
BATCH_BYTES_MAX = 32 * 1024


def encoded_texts(texts: list[bytes], is_compressed: bool) -> bytes | None:
    """Encode strings. Return None if they exceed a batch."""
    if sum(map(len, texts)) > BATCH_BYTES_MAX:
        return None
    out: list[bytes] = []
    for text in texts:
        write_text(text, is_compressed, out)
    return b"".join(out)


def encoded_scores(pairs: list[tuple[bytes, float]], is_compressed: bool) -> bytes | None:
    """Encode members with binary scores, the last pair first. Return None if the members exceed a batch."""
    if sum(len(member) for member, _ in pairs) > BATCH_BYTES_MAX:
        return None
    out: list[bytes] = []
    for member, score in reversed(pairs):
        write_text(member, is_compressed, out)
        out.append(struct.pack("<d", score))
    return b"".join(out)


def encoded_elements(
    values: Entries[Value], has_values: bool, earliest_ms: int, is_compressed: bool
) -> bytes | None:
    """Encode a bucket of a hash or a set. With `earliest_ms`, each field starts with its relative time.

    Return None if the strings exceed a batch, or if a value is compressed.
    """
    out: list[bytes] = []
    size = 0
    for name, value in values.items():
        if not isinstance(value, bytes) or (size := size + len(name) + len(value)) > BATCH_BYTES_MAX:
            return None
        if earliest_ms:
            due_ms = expiry_of(values, name)
            write_length(due_ms and due_ms - earliest_ms + 1, out)
        write_text(name, is_compressed, out)
        if has_values:
            write_text(value, is_compressed, out)
    return b"".join(out)


def encoded_ids(ids: list[int], pending: list[Any] | None) -> bytes:
    """Encode the low 128 bits of each stream ID, with the delivery time and count of any pending entry."""
    out: list[bytes] = []
    for at, entry_id in enumerate(ids):
        out.append((entry_id % (1 << 128)).to_bytes(16, "big"))
        if pending is not None:
            out.append(max(pending[at].delivered_ms, 0).to_bytes(8, "little"))
            write_length(pending[at].deliveries, out)
    return b"".join(out)


def write_small_keys(
    values: Entries[Value], policy: Policy, is_compressed: bool, has_ttls: bool, out: list[bytes]
) -> list[Item]:
    """Append the RDB entries of any part of a bucket, and return the other keys.

    The kernel writes embedded strings and inline values, and one batch of longer ones, with their expiry
    times and access hints. Their encodings are the same in every RDB format, except for hashes with field
    TTLs. `has_ttls` allows Redis's format for those. This twin writes no key.
    """
    return [(key, value, expiry_of(values, key)) for key, value in values.items()]
