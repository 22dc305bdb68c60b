"""Memory that is given back little by little: of databases that were flushed, and of large values.

Freeing a million elements at once stops the server for some milliseconds, or a tenth of a second where each
is an object. So the buckets of what is dropped are kept here, and every tick frees some of them.
A bucket of a database holds keys, and each counts as an object that is freed. The buckets of a value were
never listed in a database (`Bucket.place`) and count nothing; a bucket with one key lies below them, and
counts for the value once they are gone.

Each keyspace has one `Discarded`, for whatever it removes or replaces. Source: Redis `src/lazyfree.c`.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.data.hash import Hash
from redoubt.data.pages import drop_pages
from redoubt.data.set import MemberSet
from redoubt.data.sorted_set import SortedSet
from redoubt.data.structure import Structure
from redoubt.data.table import Bucket, Table
from redoubt.data.text import CompressedText, GrowableText, Value

if TYPE_CHECKING:
    from redoubt.data.elements import Elements

# Redis: LAZYFREE_THRESHOLD. Less is freed at once.
ELEMENTS_FREED_AT_ONCE: Final = 64
# So many buckets of a value, or of a flushed database, are freed at once if nothing else was asked for. What
# is more goes little by little.
VALUE_BUCKETS_AT_ONCE: Final = 64
BUCKETS_AT_ONCE: Final = 64
# What lies in no bucket, the chunks of a list for one, is freed at once up to this size.
BYTES_FREED_AT_ONCE: Final = 1 << 20
# The directories of flushed tables let go of their buckets so much faster than these are freed.
DIRECTORY_LEAD: Final = 8
# A string of this size is a mapping of its own (`redoubt.runtime.free_pages`), and loses so much at a time.
LONG_STRING_BYTES: Final = 8 << 20
STRING_BYTES_AT_ONCE: Final = 1 << 20


class Discarded:
    """What was dropped and is not free yet."""

    def __init__(self) -> None:
        self.buckets: list[Bucket] = []
        # Flushed tables, and large values that are still to shed their other pieces.
        self.tables: list[Table | None] = []
        self.values: list[Structure] = []
        # Long strings, and how much of the last one is gone.
        self.strings: list[bytes | bytearray] = []
        self.dropped_bytes = 0
        self.pending_objects = 0
        # Counted since the start or CONFIG RESETSTAT.
        self.released_objects = 0

    def is_empty(self) -> bool:
        """Say whether everything is free."""
        return not self.buckets and not self.tables and not self.values and not self.strings

    def flushed(self, tables: list[Table | None], buckets: list[Bucket], key_count: int) -> None:
        """Take the lists of a database over as they are: even to copy one takes milliseconds."""
        if len(buckets) > len(self.buckets):
            self.buckets, buckets = buckets, self.buckets
        self.buckets.extend(buckets)
        self.tables.extend(tables)
        self.pending_objects += key_count

    def free_values(self, buckets: list[Bucket], is_lazy: bool) -> None:
        """Take the large values out of buckets that are about to be freed."""
        if not is_lazy:
            self._free_strings()
        for bucket in buckets:
            for value in bucket.values.objects():
                string = long_string(value)
                if string is None:
                    self.free(value, is_lazy)
                else:
                    self.strings.insert(0, string)

    def free(self, value: Value, is_lazy: bool = False) -> None:
        """Free a value that no key holds any more: a large one little by little.

        is_lazy: nothing of a large one goes at once.
        """
        if isinstance(value, Structure):
            if value.size_bytes() > BYTES_FREED_AT_ONCE:
                self.values.append(value)
            parts = parts_of(value)
            if not is_lazy:
                del parts[-VALUE_BUCKETS_AT_ONCE:]
            if parts:
                self.flushed([], parts, 1)
        elif (string := long_string(value)) is not None:
            self._free_strings()
            self.strings.append(string)

    def _free_strings(self) -> None:
        """Free those at once that still wait: commands make long strings faster than slices free them."""
        self.strings.clear()
        self.dropped_bytes = 0

    def release(self, bucket_limit: int, is_whole: bool = False) -> None:
        """Free some buckets. is_whole: their tables and large values may still be needed, and stay so."""
        self._release_tables(bucket_limit * DIRECTORY_LEAD, is_whole)
        if self.strings:
            self._release_string()
        if self.values and not self.values[-1].shed(bucket_limit):
            self.values.pop()
        released = self.buckets[-bucket_limit:]
        del self.buckets[-bucket_limit:]
        # The buckets of a single value hold no keys.
        objects = sum([len(bucket.values) for bucket in released if bucket.place >= 0])
        self.pending_objects -= objects
        self.released_objects += objects
        if not is_whole:
            self.free_values(released, is_lazy=True)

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
    """Return the bytes that a value consists of, if they are too many to be freed at once."""
    if isinstance(value, bytes):
        return value if len(value) >= LONG_STRING_BYTES else None
    if isinstance(value, GrowableText):
        return value.buffer if len(value.buffer) >= LONG_STRING_BYTES else None
    if isinstance(value, CompressedText):
        return long_string(value.packed)
    return None


def parts_of(value: Value) -> list[Bucket]:
    """Take a value apart that no key holds any more; return the buckets to be freed, none if it is small.

    They are freed from the end on.
    """
    table: Elements | None = None
    if isinstance(value, (Hash, MemberSet, SortedSet)):
        table = value.table
    if table is None or table.key_count <= ELEMENTS_FREED_AT_ONCE or not table.buckets:
        return []
    below = Bucket(0, 0)
    below.place = 0
    below.values[b""] = 0
    parts, table.buckets = table.buckets, []
    parts.insert(0, below)
    return parts
