"""One database: lookups with expiry and access tracking, and every write.

Each change passes through `Keyspace`, because a change must do three things in order: hand the key to the
snapshots that lack it, update the byte counts, and increase `changes`. The dispatcher propagates a command if
`changes` increased. An in-place change begins with `begin_change` and ends with `end_change` or
`end_quietly`. WATCH, blocked clients and client tracking subscribe through `listeners`, which is otherwise
empty.

The keyspace reads no clock. Callers pass `now_ms`, and 0 means that nothing has expired. Commands from the
master use 0, because the master decides what has expired.
"""

from __future__ import annotations

from collections.abc import Callable
from random import Random
from typing import Any, Final, cast

from mypy_extensions import mypyc_attr

from redoubt.data.keyspace.key_tables import KeyTables
from redoubt.data.keyspace.lazy_free import LazyFreeQueue
from redoubt.data.keyspace.listener import KeyListener
from redoubt.data.keyspace.tracking import NO_ACCESSES, NO_TRACKING, Accesses, Tracking
from redoubt.data.native.buckets import entries
from redoubt.data.native.buckets.entries import Access
from redoubt.data.storage.compression import Compression
from redoubt.data.storage.hash_table import Bucket, Table
from redoubt.data.storage.sizes import STAMP_BYTES, size_of_key
from redoubt.data.types.inline import from_inline, inlined
from redoubt.data.types.value import Value, is_inline, size_of

# Creating or freeing a value of this size takes about 20 us. Other changes take 1 us.
LARGE_BYTES: Final = 64 * 1024
# Bound once, because compiled code would otherwise look up a Cython module's attribute on every call.
_EXPIRED: Final = entries.EXPIRED
_fetch: Final = entries.fetch
_probe: Final = entries.probe
_put: Final = entries.put
_discard: Final = entries.discard
_set_expiry: Final = entries.set_expiry
# Stands in for the bucket of an empty slot, so that the miniature caches see every miss and deletion.
_NO_BUCKET: Final = Bucket(0)

entries.set_inline_codec(inlined, from_inline)


@mypyc_attr(allow_interpreted_subclasses=True)
class ChangeReceiver:
    """A snapshot in progress, as its keyspace sees it. `SnapshotCursor` implements the methods."""

    def __init__(self, keyspace: Keyspace) -> None:
        # SWAPDB points this at the keyspace that receives the contents.
        self.keyspace = keyspace
        keyspace.snapshots.append(self)

    def before_change(self, slot: int, table: Table, bucket: Bucket, key: bytes) -> None:
        """Receive a key that is about to be created, changed or removed. `slot` is 0 outside cluster mode."""
        raise AssertionError

    def before_merge(self, table: Table) -> None:
        """Prepare for the merge of the table's last bucket."""
        raise AssertionError


class Keyspace(KeyTables):
    """One numbered database, which command handlers know as `ctx.db`."""

    def __init__(
        self, database: int, random: Random, is_cluster: bool, compression: Compression | None = None
    ) -> None:
        super().__init__(database, random, is_cluster)
        # Shared by all databases of a server.
        self.compression = compression or Compression()
        # Called with (database, key) for an expired key. Returns whether the key may be deleted. A replica
        # returns False, hides the key and waits for its master's DEL.
        self.on_expired: Callable[[int, bytes], bool] | None = None
        # Called with (database, key) for each new key, while notifications for new keys are enabled.
        self.on_created: Callable[[int, bytes], None] | None = None
        # Called when a change is unusually slow.
        self.on_large: Callable[[], None] | None = None
        self.changes = 0
        # Notified of every changed key. The list is replaced, so a listener may unsubscribe during a call.
        self.listeners: list[KeyListener] = []
        # The time of the latest tick. This is precise enough for idle times and costs nothing to read.
        self.clock_ms = 0
        self.tracking = NO_TRACKING
        self.accesses = NO_ACCESSES
        # The number of buckets that may still hold stamps from a previous policy.
        self.stamped_buckets = 0
        self.snapshots: list[ChangeReceiver] = []
        self.discarded = LazyFreeQueue()
        # Staging keyspaces of slots that are being imported. Their keys are invisible until `absorb`, but
        # count as used memory.
        self.arriving: list[Keyspace] = []
        # In database 0, the memory of all search indexes.
        self.search_bytes = 0
        # The latest `now_ms`, also as an object, so that compiled code does not box it for each lookup.
        self._now_ms = 0
        self._boxed_now_ms: object = 0
        # Whether the latest `begin_change` received a temporary object.
        self._was_inline = False
        self.start_empty()

    def read(self, key: bytes, now_ms: int) -> Value | None:
        """Like `lookup`, for a command that counts a hit or a miss."""
        return self._value(key, now_ms, self.accesses.read, True)

    def lookup(self, key: bytes, now_ms: int) -> Value | None:
        """Return the value of a live key, or None, and record the access."""
        return self._value(key, now_ms, self.accesses.use, True)

    def peek(self, key: bytes, now_ms: int, is_read: bool = False) -> Value | None:
        """Like `lookup`, or `read` with `is_read`, but keep the key's idle time, for TYPE and OBJECT."""
        return self._value(key, now_ms, self.accesses.inspect if is_read else None, False)

    def touch(self, key: bytes, now_ms: int, is_read: bool = False) -> bool:
        """Like `lookup`, but only return whether the key exists, which creates no object."""
        bucket = self._searched_bucket(key)
        access = self.accesses.read if is_read else self.accesses.use
        if not self._is_live(key, _probe(bucket.values, key, self.boxed(now_ms), access)):
            return False
        bucket.touched_ms = self.clock_ms
        return True

    def exists(self, key: bytes, now_ms: int, is_read: bool = False) -> bool:
        """Like `peek`, but only return whether the key exists, which creates no object."""
        access = self.accesses.inspect if is_read else None
        return self._is_live(key, _probe(self._searched_bucket(key).values, key, self.boxed(now_ms), access))

    def _value(self, key: bytes, now_ms: int, access: Access | None, touches: bool) -> Value | None:
        bucket = self._searched_bucket(key)
        found = _fetch(bucket.values, key, self.boxed(now_ms), access)
        if not self._is_live(key, found):
            return None
        if touches:
            bucket.touched_ms = self.clock_ms
        return cast(Value, found)

    def _searched_bucket(self, key: bytes) -> Bucket:
        bucket = self.bucket_of(key)
        return _NO_BUCKET if bucket is None else bucket

    def live_bucket(self, key: bytes, now_ms: int) -> Bucket | None:
        """Return the bucket in which to search for `key`, or None if the key has expired or has no bucket."""
        bucket = self.bucket_of(key)
        return None if bucket is None or self.expire_if_due(bucket, key, now_ms) else bucket

    def expire_if_due(self, bucket: Bucket, key: bytes, now_ms: int) -> bool:
        """Return whether `key` has expired, and delete it if `on_expired` allows that."""
        if not self.expiring_count or _probe(bucket.values, key, self.boxed(now_ms), None) is not _EXPIRED:
            return False
        self.delete_expired(key)
        return True

    def boxed(self, now_ms: int) -> object:
        """Return the time for a kernel. Compiled code would otherwise allocate an integer for each call."""
        if now_ms != self._now_ms:
            self._now_ms = now_ms
            self._boxed_now_ms = now_ms
        return self._boxed_now_ms

    def _is_live(self, key: bytes, found: object) -> bool:
        """Evaluate the result of a search, and delete an expired key."""
        if found is _EXPIRED:
            self.delete_expired(key)
            return False
        return found is not None

    def delete_expired(self, key: bytes) -> bool:
        """Delete an expired key if `on_expired` allows that. Return whether the key was deleted.

        The deletion does not increase `changes`. `on_expired` propagates the deletion, and the command that
        found the key must not be propagated because of it.
        """
        if self.on_expired is not None and not self.on_expired(self.database, key):
            return False
        return self._remove(key, True, False, None)

    def note_access(self, bucket: Bucket, key: bytes, access: Access | None) -> None:
        """Record an access to an existing key that the caller has found in its bucket."""
        bucket.touched_ms = self.clock_ms
        if access is not None:
            _probe(bucket.values, key, 0, access)

    def set(self, key: bytes, value: Value) -> None:
        """Store a value under `key` and remove any TTL."""
        self._store(key, value, 0)

    def set_until(self, key: bytes, value: Value, due_ms: int) -> None:
        """Store a value with an absolute expiry time, or without a TTL if `due_ms` is 0."""
        self._store(key, value, due_ms)

    def store(self, key: bytes, value: Value) -> Bucket:
        """Store a value under `key`, keep any TTL, and return the key's bucket.

        The caller has looked up the key, so this does not count as another LFU access.
        """
        return self._store(key, value, None)

    def _store(self, key: bytes, value: Value, due_ms: int | None) -> Bucket:
        if isinstance(value, bytes) and len(value) >= self.compression.bytes_min:
            value = self.compression.stored(value)
        bucket = self.bucket_of(key)
        if bucket is None:
            bucket = self._add_table(key)
        table = self.located_table
        if self.snapshots:
            self.save_key(table, bucket, key)
        bucket.touched_ms = self.clock_ms
        growth = size_of(value)
        if growth >= LARGE_BYTES:
            self.note_size(key, growth)
        old = _put(
            bucket.values, key, value, due_ms, self.accesses.change if due_ms is None else self.accesses.write
        )
        if due_ms is not None and due_ms != 0:
            self.expiring_count += 1
        if old is None:
            bucket = self._record_new_key(table, bucket, key, growth)
        else:
            description = _size_and_expiry(old)
            old_bytes = description >> 1
            growth -= old_bytes
            if growth:
                self.value_bytes += growth
                table.content_bytes += growth
                if not -LARGE_BYTES < growth < LARGE_BYTES:
                    self.note_slow_change()
            if old_bytes > LARGE_BYTES and isinstance(old, tuple) and old[0] is not value:
                self.discarded.free(old[0])
            if due_ms is not None:
                self.expiring_count -= description & 1
            if self.field_deadlines.next_ms:
                self.field_deadlines.remove(key)
        self.changes += 1
        if self.listeners:
            self.notify_key_changed(key)
        return bucket

    def _record_new_key(self, table: Table, bucket: Bucket, key: bytes, value_bytes: int) -> Bucket:
        """Account for a new key and grow its table. Return the key's bucket."""
        key_bytes = size_of_key(key)
        self.value_bytes += value_bytes
        self.key_bytes += key_bytes
        table.content_bytes += value_bytes + key_bytes
        self.key_count += 1
        table.key_count += 1
        if table.key_count > self.table_keys_max:
            self.table_keys_max = table.key_count
        if table.wants_split():
            self._split(table)
            bucket = table.bucket_of(key)
        if self.on_created is not None:
            self.on_created(self.database, key)
        return bucket

    def is_observed(self) -> bool:
        """Return whether a snapshot or a subscriber must hear of each new key."""
        return len(self.snapshots) > 0 or len(self.listeners) > 0 or self.on_created is not None

    def table_to_load(self, key: bytes) -> Table:
        """Return the table to which a `KeyBatch` adds `key`. `record_loaded` must follow."""
        if self.bucket_of(key) is None:
            self._add_table(key)
        return self.located_table

    def record_loaded(
        self, table: Table, count: int, key_bytes: int, value_bytes: int, expiring: int
    ) -> None:
        """Account for the keys that a `KeyBatch` has added to a table, and grow the table."""
        self.key_bytes += key_bytes
        self.value_bytes += value_bytes
        self.key_count += count
        self.expiring_count += expiring
        self.changes += count
        table.content_bytes += key_bytes + value_bytes
        table.key_count += count
        self.table_keys_max = max(self.table_keys_max, table.key_count)
        while table.wants_split():
            self._split(table)

    def begin_change(self, key: bytes, value: Value) -> int:
        """Begin an in-place change of the value of `key`. Return the value's size for `end_change`."""
        bucket = self.bucket_of(key)
        assert bucket is not None
        table = self.located_table
        if self.snapshots:
            self.save_key(table, bucket, key)
        self.changing = table
        self.changing_key = key
        self._was_inline = is_inline(value)
        return size_of(value)

    def end_change(self, value: Value, size_before: int) -> None:
        """Complete the in-place change that `begin_change` started."""
        growth = self._record_change(value, size_before)
        if growth > LARGE_BYTES:
            self.note_slow_change()
        if self.tracking.ignores_reads or (growth and self.tracking.miniatures is not None):
            self.note_access(
                self._searched_bucket(self.changing_key), self.changing_key, self.accesses.change
            )
        self.changes += 1
        if self.listeners:
            self.notify_key_changed(self.changing_key)

    def end_quietly(self, value: Value, size_before: int, has_changed: bool) -> None:
        """Complete an in-place change without notifying listeners, such as a consumer group update or a
        no-op.
        """
        self._record_change(value, size_before)
        if has_changed:
            self.changes += 1

    def _record_change(self, value: Value, size_before: int) -> int:
        """Write back an inline value and update the byte counts. Return the value's growth in bytes."""
        size = size_of(value)
        if self._was_inline or is_inline(value):
            # The value is or was stored inline in its bucket, so the caller changed a temporary object.
            bucket = self.bucket_of(self.changing_key)
            assert bucket is not None
            bucket.values[self.changing_key] = value
        self.note_size(self.changing_key, size)
        growth = size - size_before
        self.value_bytes += growth
        self.changing.content_bytes += growth
        return growth

    def delete(self, key: bytes, is_lazy: bool = False) -> bool:
        """Delete `key`, even if expired, and return whether it existed. `is_lazy` goes to the lazy-free
        queue.
        """
        if not self._remove(key, True, is_lazy, self.accesses.inspect):
            return False
        self.changes += 1
        return True

    def delete_live(self, key: bytes, now_ms: int, is_lazy: bool) -> bool:
        """Like `delete`, but a key that has expired does not count."""
        return not self.expire_if_due(self._searched_bucket(key), key, now_ms) and self.delete(key, is_lazy)

    def evict(self, key: bytes) -> None:
        """Delete an existing key that a larger cache would keep."""
        self._remove(key, True, False, None)
        self.changes += 1

    def withdraw(self, key: bytes) -> Value | None:
        """Remove `key` and return its value without freeing the value."""
        value = self.get(key)
        if self._remove(key, False, False, self.accesses.inspect):
            self.changes += 1
        return value

    def _remove(self, key: bytes, frees: bool, is_lazy: bool, access: Access | None) -> bool:
        bucket = self._searched_bucket(key)
        table = self.located_table
        if self.snapshots and key in bucket.values:
            self.save_key(table, bucket, key)
        old = _discard(bucket.values, key, access)
        if old is None:
            return False
        description = _size_and_expiry(old)
        self.expiring_count -= description & 1
        value_bytes = description >> 1
        key_bytes = size_of_key(key)
        self.value_bytes -= value_bytes
        self.key_bytes -= key_bytes
        table.content_bytes -= value_bytes + key_bytes
        if value_bytes > LARGE_BYTES:
            self.note_slow_change()
        if self.field_deadlines.next_ms:
            self.field_deadlines.remove(key)
        self.key_count -= 1
        table.key_count -= 1
        if table.key_count == 0 and self.is_cluster:
            self.drop_table(self.slot_of(key))
        elif table.wants_merge():
            self._merge(table)
        if self.listeners:
            self.notify_key_changed(key)
        if frees and isinstance(old, tuple):
            self.discarded.free(old[0], is_lazy)
        return True

    def set_expire(self, key: bytes, due_ms: int) -> None:
        """Set the absolute expiry time of an existing key in milliseconds, or remove its TTL with 0."""
        bucket = self.bucket_of(key)
        assert bucket is not None
        if self.snapshots:
            self.save_key(self.located_table, bucket, key)
        self.expiring_count += _set_expiry(bucket.values, key, due_ms)
        if self.tracking.ignores_reads or self.tracking.miniatures is not None:
            self.note_access(bucket, key, self.accesses.change)
        self.changes += 1
        if self.listeners:
            self.notify_key_changed(key)

    def shrink_to_fit(self) -> None:
        """Merge reserved buckets that were not needed."""
        while self._single.wants_merge():
            self._merge(self._single)

    def persist(self, key: bytes) -> bool:
        """Remove the TTL of `key`. Return whether the key had a TTL."""
        if self.expire_at(key) == 0:
            return False
        self.set_expire(key, 0)
        return True

    def flush(self, at_once: int | None = None) -> None:
        """Remove all keys. Running snapshots keep the old tables.

        A database with more than `at_once` buckets is freed incrementally by `release`. With None, everything
        is freed immediately.
        """
        for listener in self.listeners:
            listener.database_flushed(self)
        miniatures = self.tracking.miniatures
        if miniatures is not None and self.accesses.inspect is not None and self.key_count:
            miniatures.flush(self.database)
        if at_once is not None and len(self.buckets) > at_once:
            self.discarded.add_buckets(self.tables, [], self.key_count)
            for part in self.buckets.parts():
                self.discarded.add_buckets([], part, 0)
        elif at_once is not None and not self.snapshots:
            self.discarded.free_values(self.buckets.all())
        if at_once is not None:
            self.discarded.free_expiry_index(self.field_deadlines)
        self.changes += 1
        self.start_empty()

    def release(self, bucket_limit: int) -> None:
        """Free a batch of discarded buckets."""
        # A running snapshot may still need the buckets intact.
        self.discarded.release(bucket_limit, is_whole=len(self.snapshots) > 0)

    def swap(self, other: Keyspace) -> None:
        """Exchange the contents of two databases. Sessions keep their `Keyspace` objects."""
        for listener in self.listeners:
            listener.database_swapped(self, other)
        for listener in other.listeners:
            listener.database_swapped(other, self)
        self.swap_tables(other)
        self.tracking.is_disturbed = True
        self.snapshots, other.snapshots = other.snapshots, self.snapshots
        # Discarded data that a snapshot may need moves with the snapshot's cursor.
        self.discarded, other.discarded = other.discarded, self.discarded
        for cursor in self.snapshots:
            cursor.keyspace = self
        for cursor in other.snapshots:
            cursor.keyspace = other
        self.changes += 1
        other.changes += 1

    def notify_key_changed(self, key: bytes) -> None:
        for listener in self.listeners:
            listener.key_changed(self.database, key)

    def note_size(self, key: bytes, value_bytes: int) -> None:
        """Report a key that is too large for a sample to `redoubt.maintenance.large_keys`."""
        if value_bytes >= LARGE_BYTES and len(key) + value_bytes >= self.tracking.large_bytes:
            self.tracking.large_writes[self.database, key] = None

    def note_slow_change(self) -> None:
        """Report that the current change is slow."""
        if self.on_large is not None:
            self.on_large()

    def notify_database_changed(self) -> None:
        """Notify the listeners that keys were imported."""
        for listener in self.listeners:
            listener.database_changed(self.database)

    def listen(self, listener: KeyListener) -> None:
        """Subscribe a listener. Idempotent."""
        if listener not in self.listeners:
            self.listeners = [*self.listeners, listener]

    def unlisten(self, listener: KeyListener) -> None:
        """Unsubscribe a listener. Idempotent."""
        if listener in self.listeners:
            self.listeners = [other for other in self.listeners if other is not listener]

    def _merge(self, table: Table) -> None:
        for cursor in self.snapshots:
            cursor.before_merge(table)
        self.forget_location()
        self.buckets.remove(table.merge())

    def track(self, tracking: Tracking, is_staging: bool = False) -> None:
        """Record the accesses that the eviction policy needs. The miniatures ignore a staging keyspace."""
        if tracking.has_stamps != self.has_stamps:
            self.has_stamps = tracking.has_stamps
            self.stamped_buckets = 0 if self.has_stamps else len(self.buckets)
            self.stamp_bytes = STAMP_BYTES if self.has_stamps and not self.key_count else 0
        self.tracking = tracking
        self.clock_ms = tracking.now_ms + tracking.unix_offset_ms
        miniatures = None if is_staging else tracking.miniatures
        is_tracked = tracking.has_stamps or miniatures is not None
        self.accesses = Accesses(tracking, self.database, miniatures) if is_tracked else NO_ACCESSES

    def save_key(self, table: Table, bucket: Bucket, key: bytes) -> None:
        """Pass a key to every snapshot that lacks it. Call this before creating or changing the key."""
        slot = self.slot_of(key) if self.is_cluster else 0
        for cursor in self.snapshots:
            cursor.before_change(slot, table, bucket, key)


def _size_and_expiry(old: Any) -> int:
    """Reduce the description of a removed value to a number. See `redoubt.data.native.buckets.entries`."""
    if isinstance(old, int):
        return old
    has_expiry: int = old[1]
    return size_of(old[0]) << 1 | has_expiry
