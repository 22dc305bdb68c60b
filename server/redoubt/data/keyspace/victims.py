"""Chooses the keys to evict, by comparing keys across all buckets, slots and databases.

Each round examines the same fraction of the buckets of every database, and all evictable keys in those
buckets. Every key is therefore examined equally often, however the keys are distributed. The walk takes large
steps, so that a round is a fair sample, and it reaches every bucket before it repeats one. A pool keeps the
best candidates between rounds. A candidate that has been used since is dropped.

A victim costs a fixed number of examined keys. Under LRU, a key that was used again after its creation may
stay idle about a third longer than other keys, so that a scan displaces fewer popular keys.
"""

from __future__ import annotations

from math import gcd
from typing import Final

from redoubt.data.keyspace.database import Keyspace
from redoubt.data.keyspace.tracking import Tracking
from redoubt.data.native.buckets.entries import VictimPool
from redoubt.data.native.buckets.ranks import RANK_RANDOM, RANK_RECENCY, RANK_TTL

# Enough candidates to outlast several rounds that find only popular keys.
POOL_SIZE: Final = 128
VICTIMS_PER_ROUND: Final = 16
# Redis accepts no higher maxmemory-samples.
SAMPLES_MAX: Final = 64
# A closer approximation helps only LRU. Exact LFU would evict each new key before its second access, and an
# exact TTL order would evict a popular key with a short TTL again and again.
KEYS_PER_SAMPLE: Final = {RANK_RECENCY: 2.0, RANK_TTL: 0.6}
# As a fraction of the idle time of recent victims. A larger bonus costs hits when popularity drifts.
REUSE_BONUS: Final = 0.3
# If very few keys have a TTL, a round ends after this many buckets, which take about 0.1 ms.
BUCKETS_PER_ROUND_MAX: Final = 4096
# Up to this many databases with keys, every round examines each. A few large values can fill a database.
DATABASES_PER_ROUND: Final = 16
# The pool must not keep the long names of deleted keys alive.
POOLED_BYTES_MAX: Final = 128 * 1024
# Steps of this fraction spread any number of consecutive steps most evenly.
GOLDEN_SECTION: Final = 0.6180339887
# Bound once, because compiled code would otherwise look up these methods on every call.
_take: Final = VictimPool.take
_confirm: Final = VictimPool.confirm


class Victims:
    """The source of victims for one server."""

    def __init__(self, keyspaces: list[Keyspace], tracking: Tracking) -> None:
        self.keyspaces = keyspaces
        self.tracking = tracking
        # The position of the latest victim's database, and the victim's idle time if keys have stamps.
        self.database = 0
        self.idle_ms = 0
        self._pool = VictimPool(tracking.policy, POOL_SIZE)
        self._keys_per_victim = 1
        self._usual_idle_ms = 0.0
        # Examined keys that no victim has used up yet.
        self._credit = 0
        # For each database: the next bucket, and the fraction of a bucket that earlier rounds left over.
        self._positions = [0] * len(keyspaces)
        self._owed = [0.0] * len(keyspaces)

    def reset(self, samples: int) -> None:
        """Follow a change of the policy or of maxmemory-samples."""
        self._keys_per_victim = max(
            1, int(min(samples, SAMPLES_MAX) * KEYS_PER_SAMPLE.get(self.tracking.rank, 1.0))
        )
        self.tracking.policy.samples = self._keys_per_victim
        self._clear()

    def trim(self) -> None:
        """Release the candidates if their names take much memory."""
        if self._pool.key_bytes() > POOLED_BYTES_MAX:
            self._clear()

    def next_key(self) -> bytes | None:
        """Return the best key to evict, or None if no key is evictable."""
        while True:
            if self._credit < self._keys_per_victim and not self._examine():
                return None
            key = _take(self._pool)
            if key is None:
                self._credit = 0
                continue
            self.database = self._pool.database
            bucket = self.keyspaces[self.database].bucket_of(key)
            self.idle_ms = -1 if bucket is None else _confirm(self._pool, bucket.values, key)
            if self.idle_ms >= 0:
                self._credit = max(self._credit - self._keys_per_victim, 0)
                return key

    def _clear(self) -> None:
        self._pool = VictimPool(self.tracking.policy, POOL_SIZE)
        self._credit = self.idle_ms = 0
        self._usual_idle_ms = 0.0

    def _examine(self) -> bool:
        """Run one round. Return False if no key is evictable."""
        keys = buckets = databases = 0
        for keyspace in self.keyspaces:
            if self._evictable(keyspace):
                keys += self._evictable(keyspace)
                buckets += keyspace.buckets.count
                databases += 1
        if not keys:
            return False
        if self.tracking.rank == RANK_RECENCY and not self.tracking.ignores_reads and self.idle_ms >= 0:
            self._adapt_bonus()
        wanted = self._keys_per_victim * VICTIMS_PER_ROUND
        # An empty pool has no reserve against an unlucky round.
        examined = wanted if len(self._pool) else self._keys_per_victim * POOL_SIZE
        share = min(min(examined, keys) / keys, BUCKETS_PER_ROUND_MAX / buckets)
        least = 0.0 if self.tracking.rank == RANK_RANDOM else min(DATABASES_PER_ROUND / databases, 1.0)
        for index, keyspace in enumerate(self.keyspaces):
            if self._evictable(keyspace):
                owed = self._owed[index] + max(share * keyspace.buckets.count, least)
                count = int(owed)
                self._owed[index] = owed - count
                if count:
                    self._walk(index, count)
        self._credit += min(int(share * keys + 0.5), wanted)
        return True

    def _adapt_bonus(self) -> None:
        """Follow the latest victim: slowly upward, and at once if victims have become much younger."""
        self._usual_idle_ms = min(0.9 * self._usual_idle_ms + 0.1 * self.idle_ms, 2.0 * self.idle_ms)
        bonus_ms = int(self._usual_idle_ms * REUSE_BONUS)
        if 8 * abs(bonus_ms - self._pool.reuse_bonus_ms) > bonus_ms:  # Each rise invalidates candidates.
            self._pool.reuse_bonus_ms = bonus_ms

    def _walk(self, index: int, count: int) -> None:
        """Examine the next `count` buckets of a database."""
        buckets = self.keyspaces[index].buckets
        position = self._positions[index]
        for part in buckets.parts():
            length = len(part)
            if length:
                stride = int(length * GOLDEN_SECTION)
                while gcd(stride, length) != 1:
                    stride += 1
                steps = -(-count * length // buckets.count)
                self._pool.examine(part, index, position, stride, steps)
                self._positions[index] = (position + steps * stride) % length
        if buckets.joined:
            self._positions[index] = position + 1  # This reaches every bucket of lists of any lengths.

    def _evictable(self, keyspace: Keyspace) -> int:
        return keyspace.expiring_count if self.tracking.is_volatile else keyspace.key_count
