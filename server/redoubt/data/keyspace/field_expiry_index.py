"""Maintain the keyspace's index of hashes with expiring fields.

`Keyspace.field_deadlines` holds a time for each such hash, for active expiry and INFO. No field of the hash
expires before that time. The keyspace removes a key from the index when the key is deleted or overwritten.

Call `update_field_expiry` after changing a field's TTL. Call `index_field_expiry` after storing a hash that
may have field TTLs (RENAME, COPY, RESTORE, loading, slot import).
"""

from __future__ import annotations

from redoubt.data.keyspace.database import Keyspace
from redoubt.data.types.field_order import exact_ms
from redoubt.data.types.hash import Hash
from redoubt.data.types.value import Value


def index_field_expiry(keyspace: Keyspace, key: bytes, value: Value) -> None:
    """Update the index for the value that `key` now holds."""
    next_ms = value.next_due_ms() if isinstance(value, Hash) else 0
    if next_ms:
        keyspace.field_deadlines.set(key, exact_ms(next_ms))
    else:
        keyspace.field_deadlines.remove(key)


def update_field_expiry(keyspace: Keyspace, key: bytes, value: Hash, previous_ms: int) -> None:
    """Update the index for a changed hash whose earliest field expiry was `previous_ms`, or 0 for none.

    A postponed expiry leaves the index unchanged, which makes sliding TTLs cheap. Active expiry corrects the
    entry when the indexed time passes.
    """
    next_ms = value.next_due_ms()
    if next_ms < previous_ms or (next_ms and not previous_ms):
        index_field_expiry(keyspace, key, value)
