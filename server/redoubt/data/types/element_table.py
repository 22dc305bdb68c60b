"""The hash table of a large hash or set.

`ElementTable` extends the table that holds a database's keys (`redoubt.data.storage.hash_table`). Inserts
never pause to resize, SCAN has Redis's guarantee, and a random element costs O(1). The subclass resizes
itself, tracks the size of its elements, and notifies live snapshot views before a bucket changes.
"""

from __future__ import annotations

from collections.abc import Callable
from random import Random
from typing import Any, Final

from mypy_extensions import mypyc_attr

from redoubt.data.native.buckets.entries import (
    Entries,
    append_keys,
    discard,
    expiry_of,
    put,
    put_new,
)
from redoubt.data.native.buckets.prefetch import PREFETCH_MIN_TABLE_KEYS, prefetch_keys
from redoubt.data.storage.hash_table import (
    KEYS_PER_BUCKET,
    RANDOM_TRIES_MAX,
    RESERVED_AT_ONCE,
    ROOM_OF_BUCKET,
    Bucket,
    Table,
    index_of,
    value_in,
)
from redoubt.data.storage.sizes import BUCKET_BYTES, EXPIRY_BYTES, PACKED, size_of_key
from redoubt.data.types.sampling import Selection, distinct_indexes, is_large_sample
from redoubt.data.types.snapshot_views import TableView
from redoubt.data.types.value import SnapshotView, Value, size_of

# An entry's slot in a bucket's dict, or its share of the spare capacity, at the usual load (measured).
ENTRY_BYTES: Final = 6 if PACKED else 46

# The value of every set member.
PRESENT: Final = b""
# Draw distinct elements one by one only up to this fraction (1/3) of the table. Beyond that, retrying
# duplicates is slower than sampling from a list of all elements.
SHARE_DRAWN_MAX: Final = 3
# An element takes several times its stored size as objects, so commands process this many at a time.
ELEMENTS_AT_ONCE: Final = 4096
# Bound once, because compiled code would otherwise look up these functions on every call.
_put: Final = put
_discard: Final = discard
_expiry_of: Final = expiry_of
_key_at: Final[Callable[[Entries[Any], int], bytes]] = Entries.key_at
_append_keys: Final = append_keys


@mypyc_attr(acyclic=True)
class ElementTable(Table):
    """A map from element names to values."""

    def __init__(self, has_values: bool = True) -> None:
        super().__init__(is_compact=True)  # One long value suffices to make a table of a small collection.
        # Without values, all names share one placeholder, which counts as no memory.
        self.has_values = has_values
        self.element_bytes = 0
        self.views: list[TableView] | None = None

    def get(self, name: bytes) -> Value | None:
        """Return the value of an element, or None."""
        value: Value | None = value_in(self.bucket_of(name).values, name)
        return value

    def score(self, member: bytes) -> float | None:
        """Return the score that a command has stored for a member, or None."""
        score: float | None = value_in(self.bucket_of(member).values, member)
        return score

    def put(self, name: bytes, value: Value | float) -> bool:
        """Store an element and return whether it is new."""
        self.before_change(name)
        old = _put(self.bucket_of(name).values, name, value, None, None)
        if self.has_values:
            self.element_bytes += size_of(value) if old is None else size_of(value) - _described_size(old)
        if old is not None:
            return False
        self.element_bytes += size_of_key(name)
        self.key_count += 1
        if self.wants_split():
            self.split()
            for view in self.views or []:
                view.after_split(self.origin_of_last())
        return True

    def due_ms(self, name: bytes) -> int:
        """Return the expiry time of an element, or 0."""
        return _expiry_of(self.bucket_of(name).values, name)

    def exchange_due(self, name: bytes, due_ms: int) -> int:
        """Set the expiry time of an element, and return the previous time. Only with 0 may it be missing."""
        bucket = self.bucket_of(name)
        old_ms = _expiry_of(bucket.values, name)
        if old_ms != due_ms:
            self.before_change(name)
            if due_ms:
                bucket.writable_expiries()[name] = due_ms
            else:
                bucket.writable_expiries().pop(name, 0)
            self.element_bytes += EXPIRY_BYTES * (int(due_ms > 0) - int(old_ms > 0))
        return old_ms

    def copy(self) -> ElementTable:
        """Return a table with the same elements. Long names and values are shared."""
        clone = ElementTable(self.has_values)
        while clone.bucket_count() < self.bucket_count():
            clone.split()
        for bucket, original in zip(clone.buckets, self.buckets, strict=True):
            bucket.values = original.values.shallow_copy()
        clone.key_count = self.key_count
        clone.element_bytes = self.element_bytes
        return clone

    def fill(self, names: list[bytes]) -> None:
        """Add distinct, new names to a table that has no values and no views."""
        self.make_room(len(names))
        for name in names:
            self.bucket_of(name).values[name] = PRESENT
            self.element_bytes += size_of_key(name)
        self.key_count += len(names)

    def make_room(self, count: int) -> None:
        """Add the buckets for `count` more elements to a table that has no views."""
        while KEYS_PER_BUCKET * self.bucket_count() < self.key_count + count:
            self.split()

    def remove(self, name: bytes) -> bool:
        """Remove an element that has no expiry time, and return whether it existed."""
        self.before_change(name)
        old = _discard(self.bucket_of(name).values, name)
        if old is None:
            return False
        self.element_bytes -= size_of_key(name) + (_described_size(old) if self.has_values else 0)
        self.key_count -= 1
        if self.wants_merge():
            for view in self.views or []:
                view.before_merge(self.origin_of_last())
            self.merge()
        return True

    def load(self, words: list[Any], dues: list[int], count_left: int) -> bytes | None:
        """Add a batch of the `count_left` elements that a load has yet to add. Return any duplicate name.

        `put_new` explains `words` and `dues`. The table must have no views.
        """
        step = 2 if self.has_values else 1
        if len(words) // step > -self.key_count % RESERVED_AT_ONCE:
            self.reserve(self.key_count + count_left)
        if self.key_count >= PREFETCH_MIN_TABLE_KEYS:
            prefetch_keys([self], words, 0, step)
        count = put_new(self.buckets, words, self.has_values, dues)
        for at in range(count):
            self.element_bytes += size_of_key(words[step * at])
            if self.has_values:
                self.element_bytes += size_of(words[step * at + 1])
            if at < len(dues) and dues[at]:
                self.element_bytes += EXPIRY_BYTES
        self.key_count += count
        self.make_room(0)
        duplicate: bytes | None = words[step * count] if step * count < len(words) else None
        return duplicate

    def before_change(self, name: bytes) -> None:
        """Notify the live views that an element or its TTL is about to change."""
        if self.views is not None:
            for view in self.views:
                view.before_change(index_of(name, self.mask, self.bucket_count()))

    def open_view(self, view: TableView) -> None:
        """Notify a view before each change from now on."""
        self.views = [*(self.views or []), view]

    def close_view(self, view: SnapshotView) -> None:
        """Stop notifying a view."""
        self.views = [other for other in self.views or [] if other is not view] or None

    def names(self) -> list[bytes]:
        """Return the names of all elements in arbitrary order."""
        found: list[bytes] = []
        for bucket in self.buckets:
            _append_keys(bucket.values, None, found)
        return found

    def portion(self, cursor: int, count: int) -> tuple[int, list[bytes]]:
        """Like `scan_some`, but faster, for a table that does not change between the calls."""
        buckets = self.buckets
        found: list[bytes] = []
        while cursor < len(buckets) and len(found) < count:
            _append_keys(buckets[cursor].values, None, found)
            cursor += 1
        return cursor % len(buckets), found

    def random_name(self, random: Random) -> bytes:
        """Return a uniformly random name, by the same method as `random_key`. The table must not be empty."""
        buckets = self.buckets
        for _ in range(RANDOM_TRIES_MAX):
            # One random number selects both the bucket and the position.
            drawn = int(random.random() * (len(buckets) * ROOM_OF_BUCKET))
            bucket = buckets[drawn // ROOM_OF_BUCKET]
            position = drawn % ROOM_OF_BUCKET
            fill = len(bucket.values)
            if fill > ROOM_OF_BUCKET:
                position = int(random.random() * fill)
            if position < fill:
                return _key_at(bucket.values, position)
        # Almost all buckets are empty, because the table has shrunk and has not merged yet.
        fullest = self.buckets[0]
        for bucket in self.buckets:
            if len(bucket.values) > len(fullest.values):
                fullest = bucket
        return fullest.values.key_at(int(random.random() * len(fullest.values)))

    def random_names(self, random: Random, count: int) -> list[bytes]:
        """Return `count` distinct random names. `count` must be less than the number of elements."""
        if is_large_sample(self.key_count, count):
            selection = Selection(random, self.key_count, count)
            return [name for bucket in self.buckets for name in names_in(bucket) if selection.takes_next()]
        if count * SHARE_DRAWN_MAX > self.key_count:
            names = self.names()
            return [names[index] for index in distinct_indexes(random, len(names), count)]
        drawn: dict[bytes, bool] = {}
        while len(drawn) < count:
            drawn[self.random_name(random)] = True
        return list(drawn)

    def scan_some(self, cursor: int, count: int) -> tuple[int, list[bytes]]:
        """Return the next cursor (0 at the end) and about `count` names."""
        found: list[bytes] = []
        while True:
            cursor = self.scan(cursor, count - len(found), found)
            if cursor == 0 or len(found) >= count:
                return cursor, found

    def size_bytes(self) -> int:
        """Return the size of the table and its elements."""
        return BUCKET_BYTES * self.bucket_count() + ENTRY_BYTES * self.key_count + self.element_bytes


def names_in(bucket: Bucket) -> list[bytes]:
    """Return the names of the elements in one bucket."""
    found: list[bytes] = []
    _append_keys(bucket.values, None, found)
    return found


def _described_size(description: Any) -> int:
    """Return the size of a value from the description that `entries.put` and `entries.discard` return."""
    if isinstance(description, tuple):
        return size_of(description[0])
    size_and_expiry: int = description
    return size_and_expiry >> 1
