"""Incremental freeing of flushed databases and large values.

Freeing a million elements at once blocks the server for several milliseconds, or for 100 ms if each element
is an object. Each keyspace therefore queues the discarded buckets, and every tick frees a batch.

For INFO, each key in a database bucket counts as one freed object. The buckets of a value have no
`Bucket.list_index` and count as nothing. A sentinel bucket with one key is freed after them and counts for
the value.

A value stays intact while a snapshot reads it. See `redoubt.data.types.value`.

Source: Redis `src/lazyfree.c`.
"""

from __future__ import annotations

from typing import Final

from redoubt.data.native.memory.gc_tracking import untracked
from redoubt.data.native.memory.page_release import drop_pages
from redoubt.data.storage.compression import CompressedText
from redoubt.data.storage.hash_table import Bucket, Table
from redoubt.data.types.expiry_index import ExpiryIndex
from redoubt.data.types.sorted_set import SortedSet
from redoubt.data.types.value import (
    GrowableText,
    SnapshotView,
    Structure,
    TextView,
    Value,
    open_views_of,
    size_of,
    snapshot_view_of,
)

# Redis: LAZYFREE_THRESHOLD. Smaller values are freed immediately.
ELEMENTS_FREED_AT_ONCE: Final = 64
# Buckets of a value or a flushed database that are freed immediately, unless lazy freeing was requested.
VALUE_BUCKETS_AT_ONCE: Final = 64
BUCKETS_AT_ONCE: Final = 64
# Data outside of buckets, such as list chunks, is freed immediately up to this size.
BYTES_FREED_AT_ONCE: Final = 1 << 20
# Flushed tables drop their references to buckets this many times faster than the buckets are freed.
DIRECTORY_LEAD: Final = 8
# A string of this size has its own memory mapping, whose pages are released in steps. See
# `redoubt.runtime.system.free_pages`.
LONG_STRING_BYTES: Final = 8 << 20
STRING_BYTES_AT_ONCE: Final = 1 << 20


class LazyFreeQueue:
    """Discarded data that has not been freed yet."""

    def __init__(self) -> None:
        self.buckets: list[Bucket] = untracked([])
        # Flushed tables, and large values that still hold data outside of buckets.
        self.tables: list[Table | None] = untracked([])
        self.values: list[Structure] = []
        # Values of a small flushed database that exceeded the immediate budget.
        self.later: list[Structure] = []
        # Long strings, and the bytes already released from the last string.
        self.strings: list[bytes | bytearray] = []
        self.dropped_bytes = 0
        # The open views of long strings that were immutable when the view began.
        self._string_views: list[TextView] = []
        self.pending_objects = 0
        # Since startup or CONFIG RESETSTAT.
        self.released_objects = 0

    def is_empty(self) -> bool:
        return not (self.buckets or self.tables or self.values or self.later or self.strings)

    def add_buckets(self, tables: list[Table | None], buckets: list[Bucket], key_count: int) -> None:
        """Adopt the tables and buckets of a database. Reuse the longer list, because a copy takes
        milliseconds.
        """
        if len(buckets) > len(self.buckets):
            self.buckets, buckets = buckets, self.buckets
        self.buckets.extend(buckets)
        self.tables.extend(tables)
        self.pending_objects += key_count

    def free_values(self, buckets: list[Bucket]) -> None:
        """Queue the large values of a few buckets that are about to be freed."""
        waiting = len(self.strings)
        freed_bytes = 0
        for bucket in buckets:
            for value in bucket.values.objects():
                if freed_bytes > BYTES_FREED_AT_ONCE and isinstance(value, Structure):
                    self.later.append(value)
                else:
                    freed_bytes += size_of(value)
                    self.free_in_batch(value, is_lazy=False)
        if len(self.strings) > waiting:
            self._free_strings(waiting)

    def open_view(self, value: Value) -> SnapshotView:
        """Return a snapshot view, which `close_view` must close."""
        if isinstance(value, bytes) and len(value) >= LONG_STRING_BYTES:
            self._string_views.append(TextView(value))
            return self._string_views[-1]
        return snapshot_view_of(value)

    def detach_string(self, string: bytes) -> list[TextView]:
        """Drop all references to a long string that a key holds. Return the views to attach again."""
        self.strings = [other for other in self.strings if other is not string]
        views = [view for view in self._string_views if view.value is string]
        for view in views:
            view.attach(b"")
        return views

    def close_view(self, view: SnapshotView) -> None:
        """Close a snapshot view, and free the values that existed only for the view."""
        view.close()
        if isinstance(view, TextView) and view in self._string_views:
            self._string_views.remove(view)
        for value in view.owned_values():
            self.free_in_batch(value, is_lazy=True)

    def free_in_batch(self, value: Value, is_lazy: bool) -> None:
        """Free one of several values. Unlike `free`, queue a long string without freeing the waiting
        strings.
        """
        string = long_string(value)
        if string is None or open_views_of(value):
            self.free(value, is_lazy)
        else:
            self.strings.insert(0, string)

    def free(self, value: Value, is_lazy: bool = False) -> None:
        """Free a value that no key refers to, incrementally if the value is large.

        With `is_lazy`, no part of a large value is freed immediately.
        """
        if isinstance(value, bytes) and len(value) < LONG_STRING_BYTES:
            return
        if views := open_views_of(value):
            for view in views:
                view.abandon()
        elif isinstance(value, Structure):
            if value.size_bytes() > BYTES_FREED_AT_ONCE or (is_lazy and _has_large_index(value)):
                self.values.append(value)
            parts = detach_buckets(value)
            if not is_lazy:
                del parts[-VALUE_BUCKETS_AT_ONCE:]
            if parts:
                self.add_buckets([], parts, 1)
        elif (string := long_string(value)) is not None:
            self._free_strings(len(self.strings))
            self.strings.append(string)

    def free_expiry_index(self, index: ExpiryIndex) -> None:
        """Free a database's index of hashes with expiring fields."""
        if index.names.count() > ELEMENTS_FREED_AT_ONCE:
            self.values.append(index.names)
        if index.joined is not None:
            self.free_expiry_index(index.joined)

    def _free_strings(self, count: int) -> None:
        """Free waiting strings now, because commands can create long strings faster than ticks free them."""
        del self.strings[len(self.strings) - count :]
        self.dropped_bytes = 0

    def release(self, bucket_limit: int, is_whole: bool = False) -> None:
        """Free a batch. With `is_whole`, keep tables and values intact, because a snapshot may need them."""
        self._release_tables(bucket_limit * DIRECTORY_LEAD, is_whole)
        if self.strings:
            self._release_string()
        for _ in range(min(bucket_limit, len(self.later))):
            self.free(self.later.pop(), is_lazy=True)
        self._release_values(bucket_limit)
        freed_bytes = 0
        for _ in range(min(bucket_limit, len(self.buckets))):
            bucket = self.buckets.pop()
            if bucket.list_index >= 0:  # The buckets of a single value hold no keys.
                self.pending_objects -= len(bucket.values)
                self.released_objects += len(bucket.values)
            for value in bucket.values.objects():
                freed_bytes += size_of(value)
                if not is_whole:
                    self.free_in_batch(value, is_lazy=True)
            if freed_bytes > BYTES_FREED_AT_ONCE:
                break

    def _release_values(self, pieces: int) -> None:
        """Free a part of one value, or several values that are no larger than a few buckets."""
        for _ in range(min(pieces, len(self.values))):
            is_small = self.values[-1].size_bytes() <= BYTES_FREED_AT_ONCE // VALUE_BUCKETS_AT_ONCE
            if self.values[-1].free_some(pieces):
                return
            self.values.pop()
            if not is_small:
                return

    def _release_string(self) -> None:
        if drop_pages(self.strings, self.dropped_bytes, STRING_BYTES_AT_ONCE):
            self.dropped_bytes += STRING_BYTES_AT_ONCE
        else:
            self.strings.pop()
            self.dropped_bytes = 0

    def _release_tables(self, limit: int, is_whole: bool) -> None:
        while self.tables and limit > 0:
            table = self.tables[-1]
            size = 0 if table is None else len(table.buckets)
            if table is not None and size > limit and not is_whole:
                del table.buckets[-limit:]
            else:
                self.tables.pop()
            limit -= size


def long_string(value: Value) -> bytes | bytearray | None:
    """Return the buffer of a string that is too long to free at once, or None."""
    if isinstance(value, bytes):
        return value if len(value) >= LONG_STRING_BYTES else None
    if isinstance(value, GrowableText):
        return value.buffer if len(value.buffer) >= LONG_STRING_BYTES else None
    if isinstance(value, CompressedText):
        return long_string(value.packed)
    return None


def detach_buckets(value: Structure) -> list[Bucket]:
    """Detach the buckets of a discarded value, to be freed from the end. Return none for a small value."""
    if _has_large_index(value):
        return [_sentinel()]
    table = value.element_table()
    if table is None or table.key_count <= ELEMENTS_FREED_AT_ONCE or not table.buckets:
        return []
    parts, table.buckets = table.buckets, []
    parts.insert(0, _sentinel())
    return parts


def _has_large_index(value: Structure) -> bool:
    return (
        isinstance(value, SortedSet)
        and value.score_index is not None
        and value.count() > ELEMENTS_FREED_AT_ONCE
    )


def _sentinel() -> Bucket:
    bucket = Bucket(0)
    bucket.list_index = 0
    bucket.values[b""] = 0
    return bucket
