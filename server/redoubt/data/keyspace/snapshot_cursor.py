"""A point-in-time traversal of a keyspace that runs while writes continue, without a fork.

The cursor walks the tables in slot order, and the buckets of a table in index order. If a write is about to
change a key that the walk has not passed, the keyspace first hands that one key to the cursor. The cursor
remembers the key, and the walk skips it. A key that is created ahead of the walk is only remembered. The
snapshot therefore receives every key exactly once, with the value and expiry time from its start, and each
written key costs memory once. `redoubt.persist.snapshot.forkless` has the proof.

All progress is kept in the cursor and none in the buckets. Concurrent snapshots therefore proceed at their
own pace: a fast save never pushes keys into a slow full sync.

`redoubt.persist.snapshot.forkless` and `redoubt.cluster.migration.stream` subclass `SnapshotCursor`.
"""

from __future__ import annotations

from typing import Final

from mypy_extensions import mypyc_attr

from redoubt.data.keyspace.database import ChangeReceiver, Keyspace
from redoubt.data.keyspace.key_set import KeySet
from redoubt.data.native.buckets.entries import expiry_of
from redoubt.data.native.memory.gc_tracking import untracked
from redoubt.data.storage.hash_table import KEYS_PER_BUCKET, Bucket, Table, index_of, value_in
from redoubt.data.types.value import Value

# The maximum number of empty slots and passed buckets that one step skips.
PASSED_AT_ONCE: Final = 1024
# One step passes neighboring slots, up to the keys of one full bucket and this many bytes.
SMALL_SLOTS_BYTES: Final = 32 * 1024
_expiry_of: Final = expiry_of  # Bound once, to avoid a global lookup per call.

# A key, its value, and its expiry time in absolute milliseconds or 0.
Item = tuple[bytes, Value, int]


@mypyc_attr(allow_interpreted_subclasses=True)
class SnapshotCursor(ChangeReceiver):
    """A snapshot of one keyspace. The owner calls `advance` until it returns False."""

    def __init__(self, keyspace: Keyspace) -> None:
        super().__init__(keyspace)
        # The tables that the walk has yet to finish, by slot. A flush gives the keyspace new tables and
        # leaves these unchanged. A table that is not in this list is no part of the snapshot any more, or
        # never was.
        self.tables: list[Table | None] = untracked(keyspace.tables.copy())
        self.key_count = keyspace.key_count
        self.expiring_count = keyspace.expiring_count
        self.is_finished = False
        # The keys ahead of the walk that have been saved early or did not exist at the start.
        self.skipped = KeySet()
        self._slot = 0
        self._bucket_index = 0
        # For each bucket of the current table, whether the walk has passed the bucket's keys. Empty until the
        # walk enters the table.
        self._is_passed = bytearray()

    def take(self, bucket: Bucket, items: list[Item], is_early: bool) -> None:
        """Receive keys of a bucket that the walk has reached, or with `is_early` that are about to change."""
        raise AssertionError(f"{type(self).__name__} takes nothing")

    def take_bucket(self, bucket: Bucket) -> None:
        """Receive all keys of a bucket that the walk has reached. A subclass can avoid the items."""
        self.take(bucket, bucket_items(bucket), False)

    def on_skipped(self) -> None:
        """React to the growth of `skipped`."""

    def advance(self) -> bool:
        """Save the next bucket, if one is within reach. Return False once the snapshot is complete."""
        for _ in range(PASSED_AT_ONCE):
            if self._slot >= len(self.tables):
                self.finish()
                return False
            table = self.tables[self._slot]
            index = self._bucket_index
            if table is None:
                self._slot += 1
                continue
            if index >= table.bucket_count():
                self._begin_next_table()
                continue
            self._bucket_index += 1
            if not self._has_passed(table, index):
                self._pass(table, index, False)
                break
        return True

    def pass_small_slots(self) -> list[Bucket]:
        """Pass the next slots if they hold little. The caller must save the returned buckets immediately.

        A cluster with few keys per slot would otherwise spend more time on steps than on keys.
        """
        buckets: list[Bucket] = []
        # A compressed value takes longer than its size suggests.
        if self.keyspace.compression.stats.values:
            return buckets
        tables = self.tables
        key_count = size_bytes = 0
        past = min(self._slot + PASSED_AT_ONCE, len(tables))
        if self._bucket_index and self._slot < past:
            current = tables[self._slot]
            if current is None or self._bucket_index < current.bucket_count():
                return buckets
            self._begin_next_table()
        while self._slot < past:
            table = tables[self._slot]
            if table is not None:
                key_count += table.key_count
                size_bytes += table.content_bytes
                if key_count > KEYS_PER_BUCKET or size_bytes > SMALL_SLOTS_BYTES:
                    break
                # Only a table that has never split has no list, so no merge has passed a part of it.
                directory = table.directory
                if isinstance(directory, list) or self.skipped.has_any(self._slot):
                    break
                buckets.append(directory)
                tables[self._slot] = None
            self._slot += 1
        if buckets:
            self._is_passed.clear()
        return buckets

    def before_change(self, slot: int, table: Table, bucket: Bucket, key: bytes) -> None:
        if self.tables[slot] is not table:
            return
        if slot == self._slot and self._has_passed(table, index_of(key, table.mask, table.bucket_count())):
            return
        if self.skipped.add(slot, key):
            value: Value | None = value_in(bucket.values, key)
            if value is not None:
                self.take(bucket, [(key, value, _expiry_of(bucket.values, key))], True)
            self.on_skipped()

    def before_merge(self, table: Table) -> None:
        """Pass the last bucket if it joins a passed bucket. A table merges once per 16 deletions at most."""
        if self._slot >= len(self.tables) or self.tables[self._slot] is not table:
            return
        last = table.bucket_count() - 1
        if self._has_passed(table, table.origin_of_last()) and not self._has_passed(table, last):
            self._pass(table, last, True)
        del self._is_passed[last:]

    def finish(self) -> None:
        """Detach a completed or aborted snapshot from the keyspace. Idempotent."""
        if not self.is_finished:
            self.is_finished = True
            self.tables = []
            self._is_passed.clear()
            self.skipped.clear(self.keyspace.discarded)
            self.keyspace.snapshots.remove(self)

    def _begin_next_table(self) -> None:
        self.tables[self._slot] = None
        self._slot += 1
        self._bucket_index = 0
        self._is_passed.clear()

    def _has_passed(self, table: Table, index: int) -> bool:
        """Return whether the walk has passed a bucket of the current table. Follow any splits first."""
        is_passed = self._is_passed
        count = table.bucket_count()
        if not is_passed:
            is_passed.extend(bytes(count))
        while len(is_passed) < count:
            # Without its highest bit, the index of a new bucket is that of the bucket that was split.
            added = len(is_passed)
            is_passed.append(is_passed[added - (1 << added.bit_length() - 1)])
        return is_passed[index] != 0

    def _pass(self, table: Table, index: int, is_early: bool) -> None:
        """Save the keys of a bucket, except for the keys to skip."""
        self._is_passed[index] = 1
        bucket = table.buckets[index]
        skipped, slot = self.skipped, self._slot
        omitted = [key for key in bucket.values if skipped.remove(slot, key)] if skipped.has_any(slot) else []
        if len(omitted) == len(bucket.values):
            return
        if omitted or is_early:
            names = set(omitted)
            self.take(bucket, [item for item in bucket_items(bucket) if item[0] not in names], is_early)
        else:
            self.take_bucket(bucket)


def bucket_items(bucket: Bucket) -> list[Item]:
    """Return (key, value, expiry in absolute ms or 0) of each key of the bucket."""
    expiries = bucket.expiries
    if not expiries:
        return [(key, value, 0) for key, value in bucket.values.items()]
    return [(key, value, expiries.get(key, 0)) for key, value in bucket.values.items()]
