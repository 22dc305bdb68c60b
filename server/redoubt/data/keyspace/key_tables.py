"""The tables of one database, and the lookups that have no side effects.

The keys are stored in one hash table (`redoubt.data.storage.hash_table`), or in cluster mode in one table per
hash slot, so the keys of a slot need no second index. Each bucket also holds the expiry times and access
stamps of its keys. This layout gives inserts of bounded cost, SCAN with Redis's guarantee, random keys in
O(1), and snapshots bucket by bucket.

`Keyspace` subclasses `KeyTables` and adds expiry, access tracking and all writes.
"""

from __future__ import annotations

from random import Random
from typing import Final

from redoubt.data.key_slot import SLOTS, key_slot
from redoubt.data.keyspace.bucket_list import BucketList, measure_buckets, measure_stamps
from redoubt.data.native.buckets.entries import expiry_of
from redoubt.data.native.memory.gc_tracking import untracked
from redoubt.data.storage.hash_table import Bucket, Table, value_in
from redoubt.data.storage.sizes import BUCKET_BYTES, STAMP_BYTES, TABLE_BYTES
from redoubt.data.types.expiry_index import ExpiryIndex
from redoubt.data.types.value import Value

_expiry_of: Final = expiry_of  # Bound once, to avoid a global lookup per call.


class KeyTables:
    """The contents of a database. `Keyspace` is the only subclass, so compiled calls stay direct."""

    def __init__(self, database: int, random: Random, is_cluster: bool) -> None:
        """The subclass must call `start_empty`."""
        self.database = database
        self.random = random
        self.random_fraction = random.random
        self.is_cluster = is_cluster
        self._slot_key = b""
        self._slot = 0
        # Whether the eviction policy gives keys an access stamp.
        self.has_stamps = False
        self.tables: list[Table | None] = []

    def start_empty(self) -> None:
        """Replace the contents with empty tables, without notifying listeners."""
        self.key_count = 0
        self.expiring_count = 0
        # The average TTL, as sampled by active expiry.
        self.average_ttl_ms = 0
        # The state that a registered module type keeps outside of keys, by the name of the type.
        self.aux_data: dict[bytes, object] = {}
        # The earliest field expiry of each hash. See `index_field_expiry`.
        self.field_deadlines = ExpiryIndex()
        self.key_bytes = 0
        self.value_bytes = 0
        # The overhead of one bucket, as last measured.
        self.bucket_bytes = BUCKET_BYTES
        # The average size of a stamp. After a change of the policy, a key gets its stamp at its next use.
        self.stamp_bytes = STAMP_BYTES if self.has_stamps else 0
        # Slots that hold keys, in cluster mode.
        self.slot_table_count = 0
        # The most keys that a table has held, which bounds the keys of a bucket for random sampling.
        self.table_keys_max = 0
        self.buckets = BucketList()
        # The only table outside cluster mode. In cluster mode, this table stays empty.
        self._single = Table()
        if not self.is_cluster:
            self.buckets.add(self._single.buckets[0])
        # The key that changes in place and its table, between `begin_change` and `end_change`.
        self.changing_key = b""
        self.changing = self._single
        # The latest result of `bucket_of`, because a command usually needs one bucket several times.
        self._located_key: bytes | None = None
        self._located_bucket: Bucket | None = None
        self.located_table = self._single
        self.tables = [None] * SLOTS if self.is_cluster else [self._single]
        untracked(self.tables)

    def __len__(self) -> int:
        return self.key_count

    def slot_of(self, key: bytes) -> int:
        """Return the hash slot of `key`. The last result is cached, because a command needs it several
        times.
        """
        if key is not self._slot_key:
            self._slot = key_slot(key)
            self._slot_key = key
        return self._slot

    def table_of(self, key: bytes) -> Table | None:
        """Return the table for `key`, or None if the key's slot is empty."""
        return self.tables[self.slot_of(key)] if self.is_cluster else self._single

    def bucket_of(self, key: bytes) -> Bucket | None:
        """Return the bucket for `key`, or None if the key's slot is empty. Set `located_table`."""
        if key is self._located_key:
            return self._located_bucket
        table = self.tables[self.slot_of(key)] if self.is_cluster else self._single
        if table is None:
            return None
        bucket = table.bucket_of(key)
        self._located_key = key
        self._located_bucket = bucket
        self.located_table = table
        return bucket

    def forget_location(self) -> None:
        """Drop the result of `bucket_of`. Call this whenever a key can end up in another bucket."""
        self._located_key = self._located_bucket = None
        self.located_table = self._single

    def get(self, key: bytes) -> Value | None:
        """Return the value of `key`, even if expired, without recording an access."""
        bucket = self.bucket_of(key)
        value: Value | None = None if bucket is None else value_in(bucket.values, key)
        return value

    def expire_at(self, key: bytes) -> int:
        """Return the absolute expiry time of `key` in milliseconds, or 0 if it has none."""
        bucket = self.bucket_of(key) if self.expiring_count else None
        return 0 if bucket is None else _expiry_of(bucket.values, key)

    def all_keys(self) -> list[bytes]:
        """Return every key, expired ones included, O(n)."""
        return [key for bucket in self.buckets.all() for key in bucket.values]

    def random_bucket(self) -> Bucket:
        """Return a uniformly random bucket. The keyspace must not be empty."""
        return self.buckets[int(self.random_fraction() * self.buckets.count)]

    def table_bytes(self) -> int:
        """Return the overhead of all tables, buckets and access stamps, excluding keys and values."""
        tables = self.bucket_bytes * self.buckets.count + TABLE_BYTES * self.slot_table_count
        return tables + self.stamp_bytes * self.key_count

    def measure(self) -> None:
        """Update the estimate of the overhead per bucket from a sample. Called on every tick."""
        self.bucket_bytes = measure_buckets(self.buckets)
        if self.has_stamps and self.stamp_bytes < STAMP_BYTES:
            self.stamp_bytes = max(self.stamp_bytes, measure_stamps(self.buckets))

    def reserve(self, key_count: int) -> None:
        """Preallocate some of the buckets for `key_count` keys. The small per-slot tables just grow."""
        if not self.is_cluster:
            self.forget_location()
            self._single.reserve(key_count)
            for bucket in self._single.buckets[len(self.buckets) :]:
                self.buckets.add(bucket)

    def _add_table(self, key: bytes) -> Bucket:
        """Create the table of the key's empty slot. Return its bucket and set `located_table`."""
        table = Table(is_compact=True)
        self.tables[self.slot_of(key)] = table
        self.slot_table_count += 1
        bucket = self.bucket_of(key)
        assert bucket is not None
        self.buckets.add(bucket)
        return bucket

    def drop_table(self, slot: int) -> None:
        """Remove the table of an empty slot."""
        table = self.tables[slot]
        assert table is not None
        for bucket in table.buckets:
            self.buckets.remove(bucket)
        self.tables[slot] = None
        self.slot_table_count -= 1
        self.forget_location()

    def _split(self, table: Table) -> None:
        # Snapshots need no notice, because the index of a new bucket shows which bucket it came from.
        self.forget_location()
        self.buckets.add(table.split())

    def swap_tables(self, other: KeyTables) -> None:
        """Exchange the contents with those of another database."""
        self.tables, other.tables = other.tables, self.tables
        self._single, other._single = other._single, self._single
        self.buckets, other.buckets = other.buckets, self.buckets
        self.changing, other.changing = other.changing, self.changing  # or it would keep the old data alive
        self.key_count, other.key_count = other.key_count, self.key_count
        self.expiring_count, other.expiring_count = other.expiring_count, self.expiring_count
        self.average_ttl_ms, other.average_ttl_ms = other.average_ttl_ms, self.average_ttl_ms
        self.field_deadlines, other.field_deadlines = other.field_deadlines, self.field_deadlines
        self.bucket_bytes, other.bucket_bytes = other.bucket_bytes, self.bucket_bytes
        self.slot_table_count, other.slot_table_count = other.slot_table_count, self.slot_table_count
        self.key_bytes, other.key_bytes = other.key_bytes, self.key_bytes
        self.value_bytes, other.value_bytes = other.value_bytes, self.value_bytes
        self.aux_data, other.aux_data = other.aux_data, self.aux_data
        self.table_keys_max, other.table_keys_max = other.table_keys_max, self.table_keys_max
        self.forget_location()
        other.forget_location()
