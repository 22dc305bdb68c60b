"""Deletes expired hash fields, on access and in a periodic cycle.

As with keys, the master decides. It deletes the fields, propagates one HDEL, and deletes the hash with its
last field. A replica or a paused master only hides expired fields. An access deletes a few fields, and the
cycle deletes the rest in order of each hash's earliest TTL. The work of one call is therefore bounded,
however many fields expire at once.

Source: the Redis documentation of HEXPIRE, and `src/t_hash.c` in Redis 7.4.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.clients.keyspace_events import EVENT_GENERIC, EVENT_HASH
from redoubt.data.keyspace.field_expiry_index import index_field_expiry
from redoubt.data.types.hash import Hash

if TYPE_CHECKING:
    from redoubt.data.keyspace.database import Keyspace
    from redoubt.state.server import ServerState

# Deleting a field takes up to about 10 µs in a listpack: at most 1.5 ms per tick and 1 ms per access.
FIELDS_PER_TICK: Final = 150
FIELDS_PER_ACCESS: Final = 100


class FieldExpiry:
    """The hash field expiry of one server."""

    def __init__(self, state: ServerState) -> None:
        self.state = state
        # The last cycle stopped at its limit and should run again soon.
        self.is_behind = False

    def run(self, now_ms: int) -> int:
        """Delete a bounded number of expired fields and return their number."""
        removed = 0
        # Correcting the index entry of a hash whose TTLs were postponed counts as one field.
        work = 0
        self.is_behind = False
        for keyspace in self.state.keyspaces:
            deadlines = keyspace.field_deadlines
            while work < FIELDS_PER_TICK:
                keys = deadlines.due(now_ms, 1)
                if not keys:
                    break
                found = keyspace.get(keys[0])
                if isinstance(found, Hash):
                    count = self.expire_due(keyspace, keys[0], found, now_ms, FIELDS_PER_TICK - work)
                    removed += count
                    work += max(count, 1)
                else:
                    deadlines.remove(keys[0])
            if work >= FIELDS_PER_TICK:
                self.is_behind = True
                break
        return removed

    def expire_due(self, keyspace: Keyspace, key: bytes, found: Hash, now_ms: int, limit: int) -> int:
        """Delete up to `limit` expired fields of one hash and return their number."""
        fields = found.expired_fields(now_ms, limit)
        if not fields:
            index_field_expiry(keyspace, key, found)
            return 0
        self.remove(keyspace, key, found, fields)
        return len(fields)

    def remove(self, keyspace: Keyspace, key: bytes, found: Hash, fields: list[bytes]) -> None:
        """Delete and propagate expired fields, and delete the hash if it is then empty."""
        changes = keyspace.changes
        size_before = keyspace.begin_change(key, found)
        found.remove_all(fields)
        keyspace.end_change(found, size_before)
        index_field_expiry(keyspace, key, found)
        replication = self.state.replication
        if replication.is_feeding:
            replication.feed_incidental(keyspace.database, [b"HDEL", key, *fields])
        self.state.statistics.expired_fields += len(fields)
        events = self.state.events
        events.notify(keyspace.database, EVENT_HASH, b"hexpired", key)
        events.notify_fields(keyspace.database, b"hexpired", key, fields)
        if found.count() == 0:
            keyspace.delete(key)
            events.notify(keyspace.database, EVENT_GENERIC, b"del", key)
        # The expiry is already propagated, and must not count as a change of the running command.
        keyspace.changes = changes
