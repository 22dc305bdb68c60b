"""In-place operations on inline hashes, sets, sorted sets and lists.

The compiled server stores a small collection inline, as a listpack or intset without an object around it.
Decoding it into an object and writing it back takes three quarters of a command's time. `inline_ops.pyx`
avoids that cost for commands that read or change one element.

A function declines by returning None, and changes nothing. The caller (`redoubt.data.keyspace.fast_paths`)
then takes the general path. The kernel declines if the key holds another type, if the result would be too
long to stay inline, if a pop would empty the collection, or if a score has an unusual spelling. This twin
always declines, because it has no inline collections.

A successful write returns the command's result and the growth of the value in bytes. If the value is a
separate object, `push`, `pop`, `add_member` and `pop_member` return that object to save a second lookup.
"""

from __future__ import annotations

from typing import Any

from redoubt.data.native.buckets.entries import Entries

ResultAndGrowth = tuple[int, int]


def push(values: Entries[Any], key: bytes, text: bytes, is_first: bool, count_max: int) -> Any:
    """Add an element to a list of under `count_max` elements (0 for any). The result is the new length."""
    return values.get(key)


def pop(values: Entries[Any], key: bytes, is_first: bool) -> Any:
    """Remove the first or the last element of a list. The result is that element."""
    return values.get(key)


def list_length(values: Entries[Any], key: bytes) -> Any:
    """Like `pop`, but change nothing. The result is the length of the list."""
    return values.get(key)


def hash_length(values: Entries[Any], key: bytes, now_ms: int) -> Any:
    """Like `list_length`, for a hash without expired fields."""
    return values.get(key)


def field(values: Entries[Any], key: bytes, name: bytes, now_ms: int) -> bytes | None:
    """Return the value of a hash field. None also means that it is missing, or that any field has expired."""
    return None


def increase_field(values: Entries[Any], key: bytes, name: bytes, increment: int) -> ResultAndGrowth | None:
    """Add to an existing integer in a hash without field TTLs. The result is the total, which must fit."""
    return None


def put_field(values: Entries[Any], key: bytes, name: bytes, value: bytes) -> ResultAndGrowth | None:
    """Set a hash field. The result is whether the field is new."""
    return None


def add_member(values: Entries[Any], key: bytes, member: bytes) -> Any:
    """Add a member to a set. The result is whether the member is new."""
    return values.get(key)


def put_score(values: Entries[Any], key: bytes, score: bytes, member: bytes) -> ResultAndGrowth | None:
    """Set the score of a sorted set member. The result is SAME, ADDED or UPDATED."""
    return None


def pop_member(values: Entries[Any], key: bytes, is_lowest: bool) -> Any:
    """Remove the member with the lowest or the highest score. The result is the member and its score."""
    return values.get(key)


def exchange_bit(values: Entries[Any], key: bytes, offset: int, bit: int) -> int | None:
    """Set an existing bit of a growable string, and return only the previous bit. -1 only reads."""
    return None
