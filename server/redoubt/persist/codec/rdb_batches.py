"""Encodes many RDB strings or the small keys of a whole bucket, or decodes many scores, in one call.

The kernel reads packed entries without creating objects. It has its own LZF compressor, which takes half the
time of liblzf and produces slightly different bytes. `redoubt.persist.codec.encoding` describes the format.
"""

from __future__ import annotations

import struct
from math import isnan

from redoubt.data.keyspace.snapshot_cursor import Item
from redoubt.data.native.buckets.entries import Entries, expiry_of
from redoubt.data.native.buckets.policy import Policy
from redoubt.data.types.value import Value
from redoubt.persist.codec.encoding import write_text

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


def read_scores(buffer: bytes, at: int, count_max: int, pairs: list[tuple[bytes, float]]) -> int:
    """Append members with binary scores from position `at`, and return the position after the last pair.

    This stops before a pair that is incomplete or invalid, or whose member is long or specially encoded.
    """
    while len(pairs) < count_max and at < len(buffer) and buffer[at] < 64:
        past = at + 1 + buffer[at]
        if past + 8 > len(buffer) or isnan(score := struct.unpack_from("<d", buffer, past)[0]):
            break
        pairs.append((buffer[at + 1 : past], score))
        at = past + 8
    return at


def write_small_keys(
    values: Entries[Value], policy: Policy, is_compressed: bool, out: list[bytes]
) -> list[Item]:
    """Append the RDB entries of any part of a bucket, and return the other keys.

    The kernel writes embedded strings and collections, and one batch of longer strings, with their expiry
    times and access hints. Their encodings are the same in every RDB format. This twin writes no key.
    """
    return [(key, value, expiry_of(values, key)) for key, value in values.items()]
