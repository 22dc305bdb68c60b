"""Active expiry: delete expired keys that no client accesses.

`Keyspace.lookup` deletes an expired key on access. For all other keys, a cycle walks the buckets ten times
per second. As in Redis, the cycle continues while more than 10% of the sampled keys have expired. An idle
database costs only a few bucket visits, a million keys that expire together are gone within seconds, and the
share of expired keys in memory stays near the threshold.

The core has no clock, so counts bound the work of a call to about half a millisecond. A call that reaches a
limit sets `is_behind`, and the next call comes before the next regular tick.

Splits and merges reorder the bucket list, so the cursor may visit a bucket twice or late. This is harmless.

The cycle runs only on masters, because a replica waits for its master's DEL. The cycle also samples the
average TTL for INFO keyspace.
"""

from __future__ import annotations

from typing import Final

from redoubt.data.keyspace.database import Keyspace
from redoubt.data.native.buckets.entries import Numbers

# As in Redis: keys per loop, and the expired share that ends the cycle (10% at effort 1, 1% at effort 10).
KEYS_PER_LOOP: Final = 20
STALE_PERCENT: Final = 10
# Deleting and propagating a key takes 1 to 2 us compiled and 3 us interpreted. A call takes about 0.4 ms at
# effort 1, and 2.5 times as long at effort 10. Examining a key costs a fiftieth of a deletion.
KEYS_DELETED_MAX: Final = 250
KEYS_EXAMINED_MAX: Final = 4_000
BUCKETS_VISITED_MAX: Final = 2_000
# Ends a loop that finds few keys with a TTL. Redis: 20 buckets per key of the loop.
BUCKETS_PER_LOOP: Final = 400


class ActiveExpiry:
    """The expiry cycle over all databases of one server."""

    def __init__(self, keyspaces: list[Keyspace]) -> None:
        self.keyspaces = keyspaces
        self.effort = 1
        # The last call reached a limit while expired keys remained.
        self.is_behind = False
        # Moving average of the percentage of sampled keys that had expired.
        self.stale_percent = 0.0
        # The earliest expiry time among the live keys that the cycle has seen. The caller resets it.
        self.earliest_ms = 0
        self._cursors = [0] * len(keyspaces)
        self._first = 0
        self._deleted = 0
        self._examined = 0
        self._visited = 0

    def run(self, now_ms: int) -> int:
        """Delete a bounded number of expired keys and return the count. Called on every tick."""
        self._deleted = self._examined = self._visited = 0
        self.is_behind = False
        count = len(self.keyspaces)
        for step in range(count):
            index = (self._first + step) % count
            if self.keyspaces[index].expiring_count:
                self._run_in(index, now_ms)
                if self.is_behind:
                    # Resume with this database, so that a busy earlier database cannot starve it.
                    self._first = index
                    break
        if self._examined:
            # Redis also weights each cycle by 1/20.
            self.stale_percent += (100 * self._deleted / self._examined - self.stale_percent) / 20
        return self._deleted

    def _run_in(self, index: int, now_ms: int) -> None:
        """Scan one database while the share of expired keys exceeds the threshold."""
        keyspace = self.keyspaces[index]
        effort = self.effort - 1
        stale_percent = STALE_PERCENT - effort
        keys_per_loop = KEYS_PER_LOOP + KEYS_PER_LOOP // 4 * effort
        limit_percent = 100 + effort * 150 // 9
        while keyspace.expiring_count:
            examined = deleted = visited = 0
            while examined < keys_per_loop and visited < BUCKETS_PER_LOOP and keyspace.expiring_count:
                if self._cursors[index] >= len(keyspace.buckets):
                    self._cursors[index] = 0
                bucket = keyspace.buckets[self._cursors[index]]
                self._cursors[index] += 1
                visited += 1
                expiries = bucket.expiries
                if expiries:
                    examined += len(expiries)
                    deleted += self._expire_bucket(keyspace, expiries, now_ms)
            self._visited += visited
            self._examined += examined
            self._deleted += deleted
            if deleted * 100 <= examined * stale_percent:
                return
            if (
                self._deleted * 100 >= KEYS_DELETED_MAX * limit_percent
                or self._examined >= KEYS_EXAMINED_MAX
                or self._visited >= BUCKETS_VISITED_MAX
            ):
                self.is_behind = True
                return

    def _expire_bucket(self, keyspace: Keyspace, expiries: Numbers, now_ms: int) -> int:
        """Delete the expired keys of one bucket and return the count."""
        due: list[bytes] = []
        left_ms = 0
        for key, due_ms in expiries.items():
            if due_ms < now_ms:
                due.append(key)
            else:
                left_ms += due_ms - now_ms
                if due_ms < self.earliest_ms:
                    self.earliest_ms = due_ms
        alive = len(expiries) - len(due)
        if alive:
            self._average(keyspace, left_ms // alive)
        deleted = 0
        for key in due:
            if keyspace.delete_expired(key):
                deleted += 1
        return deleted

    def _average(self, keyspace: Keyspace, left_ms: int) -> None:
        """Update the average TTL with a sample of weight 1/50, as Redis does."""
        if keyspace.average_ttl_ms == 0:
            keyspace.average_ttl_ms = left_ms
        else:
            keyspace.average_ttl_ms += (left_ms - keyspace.average_ttl_ms) // 50
