"""Operations on all keys of a hash slot: list, count, delete and import.

In cluster mode, a keyspace has one table per non-empty slot. These operations therefore need no second index,
and an import installs whole tables instead of single keys.
"""

from __future__ import annotations

from typing import Final

from redoubt.data.keyspace.database import Keyspace
from redoubt.data.keyspace.field_expiry_index import index_field_expiry
from redoubt.data.storage.sizes import EXPIRY_BYTES, TABLE_BYTES, size_of_key
from redoubt.data.types.value import size_of

# Each hash takes a few microseconds.
HASHES_PER_MERGE: Final = 64


def keys_in_slot(keyspace: Keyspace, slot: int, count: int) -> list[bytes]:
    """Return up to `count` keys of the slot."""
    keys: list[bytes] = []
    table = keyspace.tables[slot]
    if table is not None:
        for bucket in table.buckets:
            keys.extend(bucket.values)
            if len(keys) >= count:
                break
    return keys[: max(count, 0)]


def count_in_slot(keyspace: Keyspace, slot: int) -> int:
    """Return the number of keys of the slot."""
    table = keyspace.tables[slot]
    return 0 if table is None else table.key_count


def count_in_databases(keyspaces: list[Keyspace], slot: int) -> int:
    """Return the number of keys of the slot in all databases."""
    count = 0
    for keyspace in keyspaces:
        count += count_in_slot(keyspace, slot)
    return count


def bytes_in_slot(keyspace: Keyspace, slot: int) -> int:
    """Return the memory of the slot's keys, including tables and expiry times. O(n / 64)."""
    table = keyspace.tables[slot]
    if table is None:
        return 0
    expiring_count = sum([len(bucket.expiries) for bucket in table.buckets])
    occupied = TABLE_BYTES + keyspace.bucket_bytes * len(table.buckets) + EXPIRY_BYTES * expiring_count
    return occupied + table.content_bytes + keyspace.stamp_bytes * table.key_count


def delete_slot(keyspace: Keyspace, slot: int) -> int:
    """Delete all keys of the slot and return their number."""
    table = keyspace.tables[slot]
    if table is None:
        return 0
    for listener in keyspace.listeners:
        listener.slot_deleted(keyspace.database, slot)
    for bucket in table.buckets:
        for key, value in bucket.values.items():
            keyspace.key_bytes -= size_of_key(key)
            keyspace.value_bytes -= size_of(value)
            keyspace.field_deadlines.remove(key)
        keyspace.expiring_count -= len(bucket.expiries)
    keyspace.key_count -= table.key_count
    keyspace.drop_table(slot)
    keyspace.tracking.is_disturbed = True
    keyspace.changes += 1
    return table.key_count


def absorb(keyspace: Keyspace, arrived: Keyspace) -> None:
    """Adopt all tables of another keyspace, replacing any tables of the same slots. O(slots).

    Running snapshots exclude the imported tables. `continue_absorb` completes the slower bookkeeping.
    """
    if not keyspace.is_cluster:
        _move_keys(keyspace, arrived)
        return
    for slot, table in enumerate(arrived.tables):
        if table is None:
            continue
        delete_slot(keyspace, slot)
        keyspace.tables[slot] = table
    keyspace.buckets.join(arrived.buckets)
    keyspace.tracking.is_disturbed = True
    keyspace.slot_table_count += arrived.slot_table_count
    keyspace.key_count += arrived.key_count
    keyspace.table_keys_max = max(keyspace.table_keys_max, arrived.table_keys_max)
    keyspace.expiring_count += arrived.expiring_count
    keyspace.key_bytes += arrived.key_bytes
    keyspace.value_bytes += arrived.value_bytes
    keyspace.field_deadlines.join(arrived.field_deadlines)
    keyspace.changes += 1
    arrived.start_empty()
    keyspace.notify_database_changed()


def _move_keys(keyspace: Keyspace, arrived: Keyspace) -> None:
    """Move key by key. A server with `cluster-protocol no` has no slot tables, but can replay an import."""
    for key in arrived.all_keys():
        due_ms = arrived.expire_at(key)
        value = arrived.withdraw(key)
        assert value is not None
        keyspace.set(key, value)
        index_field_expiry(keyspace, key, value)
        if due_ms:
            keyspace.set_expire(key, due_ms)
    arrived.start_empty()


def continue_absorb(keyspace: Keyspace) -> bool:
    """Do one time slice of the work that `absorb` deferred. Return whether there was any work."""
    if keyspace.buckets.joined:
        keyspace.buckets.merge_joined()
        return True
    keys = keyspace.field_deadlines.take_joined(HASHES_PER_MERGE)
    for key in keys:
        value = keyspace.get(key)
        if value is not None:
            index_field_expiry(keyspace, key, value)
    return len(keys) > 0
