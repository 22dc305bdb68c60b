"""The keys and values of one hash table bucket, in LRU order.

This Python twin is a dict. The compiled server uses `entries.pyx`, which packs keys, short values, expiry
times and LFU counters into one buffer. That takes a third of the memory and keeps the data of a lookup
together. `entries.pyi` declares the types of both versions, because mypyc would otherwise compile dict
operations for the packed class.

`Entries` holds the values. `Numbers` holds the expiry times or the LFU counters of some keys. A keyspace uses
the functions of this module, which handle a value and its numbers together. `put` and `discard` describe the
value that they remove, so that the caller can account for it without creating an object:

- None if the key did not exist.
- Twice the value's size in bytes, plus 1 if the key had an expiry time.
- The pair of the value and that 0 or 1, for an object that the caller must measure and free.

Short strings, integers and inline collections (`redoubt.data.types.inline`) are returned as equal objects.
Other values keep their identity. A value is never None.
"""

from __future__ import annotations

from collections.abc import Callable
from itertools import islice
from typing import Any, Final, Generic, TypeVar, cast

from redoubt.data.native.memory.object_sizes import INTEGER_BYTES, size_of_length
from redoubt.data.native.text.glob_match import Matcher

V = TypeVar("V")

# Whether keys and short values are embedded in the bucket. IS_PACKED and SHORT_MAX are not Final, because
# mypyc would inline the twin's values into the compiled modules.
IS_PACKED = False
# The length of the longest embedded string. The twin embeds none.
SHORT_MAX = -1
# The kinds of `Numbers`.
EXPIRIES: Final = 0
FREQUENCIES: Final = 1
# The result of `fetch` and `probe` for an expired key.
EXPIRED: Final = object()
# `put` and `discard` free a string of up to this length themselves.
MEASURED_MAX: Final = 1 << 20
_INT64_LIMIT: Final = 1 << 63


def set_inline_codec(encode: Callable[[object], bytes], decode: Callable[[int, bytes], object]) -> None:
    """Register the functions that encode and decode inline collections. The twin keeps them as objects."""


class Entries(dict[bytes, V], Generic[V]):
    """A mapping of keys to values, with the most recently used key last."""

    __slots__ = ("expiries", "frequencies")

    def __init__(self) -> None:
        super().__init__()
        self.expiries: Numbers | None = None
        self.frequencies: Numbers | None = None

    def increase(self, key: bytes, number: int) -> int | None:
        """Add to a 64-bit integer and return the sum. Return None on overflow or if the key has no
        integer.
        """
        old = self.get(key)
        if not isinstance(old, int) or not -_INT64_LIMIT <= old < _INT64_LIMIT:
            return None
        total = old + number
        if not -_INT64_LIMIT <= total < _INT64_LIMIT:
            return None
        self[key] = cast(V, total)
        return total

    def touch(self, key: bytes) -> None:
        """Mark an existing key as the most recently used."""
        self[key] = self.pop(key)
        if self.expiries and key in self.expiries:
            self.expiries[key] = self.expiries.pop(key)  # both dicts share one key object

    def put_first(self, key: bytes) -> None:
        """Mark an existing key as the least recently used."""
        if key not in self:
            raise KeyError(key)
        others = [other for other in self if other != key]
        for other in others:
            self[other] = self.pop(other)

    def key_at(self, position: int) -> bytes:
        """Return the key at a position in LRU order. Position 0 is the least recently used key."""
        return next(islice(self, position, None))

    def expect(self, count: int) -> None:
        """Announce that a load brings about `count` keys in total. The kernel then grows in larger steps."""

    def shallow_copy(self) -> Entries[V]:
        """Return a shallow copy, including the expiry times and LFU counters."""
        result: Entries[V] = Entries()
        result.update(self)
        result._copy_numbers(self)
        return result

    def objects(self) -> list[V]:
        """Return the values that are separate objects. The twin omits long strings and big integers."""
        return [value for value in self.values() if not isinstance(value, (bytes, int, float))]

    def numbers(self, which: int) -> Numbers:
        """Return a mutable view of the expiry times (EXPIRIES) or the LFU counters (FREQUENCIES)."""
        if which == EXPIRIES:
            if self.expiries is None:
                self.expiries = Numbers()
            return self.expiries
        if self.frequencies is None:
            self.frequencies = Numbers()
        return self.frequencies

    def number_count(self, which: int) -> int:
        """Return the number of keys that have an expiry time, or an LFU counter."""
        return len((self.expiries if which == EXPIRIES else self.frequencies) or ())

    def divide(self, half: Entries[V], mask: int, own: int) -> None:
        """Move the keys with `hash(key) & mask == own` into `half`. Both buckets keep their LRU order."""
        kept: dict[bytes, V] = {}
        for key, value in self.items():
            if hash(key) & mask == own:
                half[key] = value
            else:
                kept[key] = value
        self.clear()
        self.update(kept)
        for which in (EXPIRIES, FREQUENCIES):
            if self.number_count(which):
                numbers = self.numbers(which)
                pairs = list(numbers.items())
                numbers.clear()
                for key, number in pairs:
                    (half.numbers(which) if key in half else numbers)[key] = number

    def absorb(self, other: Entries[V]) -> None:
        """Move all entries of `other` into this bucket. The buckets must have no key in common."""
        self.update(other)
        self._copy_numbers(other)
        other.clear()
        other.expiries = other.frequencies = None

    def _copy_numbers(self, other: Entries[V]) -> None:
        for which in (EXPIRIES, FREQUENCIES):
            if other.number_count(which):
                self.numbers(which).update(other.numbers(which))

    def overhead_bytes(self) -> int:
        """Return the memory used in addition to the keys and values."""
        return self.__sizeof__()


class Numbers(dict[bytes, int]):
    """The expiry times or LFU counters of some keys of a bucket. The iteration order is unspecified."""


def bucket_in(buckets: list[V], key: bytes) -> V:
    """Return the key's bucket in the directory of a table that uses linear hashing."""
    mask = (1 << (len(buckets) - 1).bit_length()) - 1
    index = hash(key) & mask
    return buckets[index if index < len(buckets) else index & mask >> 1]


def fetch(values: Entries[V], key: bytes, now_ms: int, touches: bool) -> object:
    """Return the value of a key, None or EXPIRED. With `touches`, mark a live key as most recently used."""
    value = values.get(key)
    if value is None:
        return None
    if values.expiries and (due_ms := values.expiries.get(key)) and now_ms > due_ms:
        return EXPIRED
    if touches:
        values.touch(key)
    return value


def probe(values: Entries[V], key: bytes, now_ms: int, touches: bool) -> object:
    """Like `fetch`, but return True instead of the value."""
    found = fetch(values, key, now_ms, touches)
    return found if found is None or found is EXPIRED else True


def put(values: Entries[V], key: bytes, value: V, due_ms: int | None, touches: bool) -> Any:
    """Store a value and describe the old value. `due_ms` is as in `set_expiry`, or None for no change."""
    old = _describe(values, key)
    values[key] = value
    if due_ms is not None:
        set_expiry(values, key, due_ms)
    if touches and old is not None:
        values.touch(key)
    return old


def add_shared(values: Entries[V], key: bytes, value: V) -> bool:
    """Add an entry that refers to the key object instead of embedding it. Return False if the key exists."""
    if key in values:
        return False
    values[key] = value
    return True


def discard(values: Entries[V], key: bytes) -> Any:
    """Remove a key with its numbers, and describe its value."""
    old = _describe(values, key)
    if old is not None:
        del values[key]
        if values.expiries:
            values.expiries.pop(key, 0)
        if values.frequencies:
            values.frequencies.pop(key, 0)
    return old


def _describe(values: Entries[V], key: bytes) -> Any:
    value = values.get(key)
    if value is None:
        return None
    has_expiry = 1 if values.expiries and key in values.expiries else 0
    if isinstance(value, bytes) and len(value) <= MEASURED_MAX:
        return size_of_length(len(value)) << 1 | has_expiry
    if isinstance(value, int):
        return INTEGER_BYTES << 1 | has_expiry
    return value, has_expiry


def expiry_of(values: Entries[V], key: bytes) -> int:
    """Return the expiry time of a key, or 0."""
    return values.expiries.get(key, 0) if values.expiries else 0


def set_expiry(values: Entries[V], key: bytes, due_ms: int) -> int:
    """Set the expiry time of an existing key, or remove it with 0. Return the change of the number of keys
    that have an expiry time. A key that had none becomes the most recently used.
    """
    if key not in values:
        raise KeyError(key)
    if not due_ms:
        return -1 if values.expiries and values.expiries.pop(key, None) is not None else 0
    expiries = values.numbers(EXPIRIES)
    is_new = key not in expiries
    if is_new:
        values.touch(key)  # Both dicts then share one key object.
    expiries[key] = due_ms
    return int(is_new)


def first_expiring(values: Entries[V]) -> bytes | None:
    """Return the least recently used key that has an expiry time, or None."""
    expiries = values.expiries or ()
    return next((key for key in values if key in expiries), None)


def scan_entries(
    values: Entries[V], first: int, count: int, matcher: Matcher | None, keys: list[bytes]
) -> tuple[int, int]:
    """Examine `count` keys in SCAN order from position `first`, and append the matching keys to `keys`.

    A key's position is the low 32 bits of its hash in reverse order. A step never ends between two keys with
    the same position. Return the next position, or 0 after the last key, and the number of examined keys.
    """
    ranked = sorted([(int(f"{hash(key) & 0xFFFFFFFF:032b}"[::-1], 2), key) for key in values])
    ranked = [pair for pair in ranked if pair[0] >= first]
    if not ranked:
        return 0, 0
    last = ranked[min(max(count, 1), len(ranked)) - 1][0]
    examined = [key for position, key in ranked if position <= last]
    keys += examined if matcher is None else matcher.select(examined)
    return 0 if len(examined) == len(ranked) else last + 1, len(examined)


def append_keys(values: Entries[V], matcher: Matcher | None, keys: list[bytes]) -> None:
    """Append the matching keys to `keys`, in LRU order."""
    keys += values if matcher is None else matcher.select(list(values))


def move_entries(values: Entries[V]) -> list[object]:
    """Move the bucket's blocks out of closed slabs. Return the values that may own more blocks."""
    return list(values.objects())
