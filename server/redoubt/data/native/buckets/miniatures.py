"""Miniature caches of eight sizes, which replay the accesses to a hashed sample of the keys.

A key is sampled if 24 bits of its hash are below a threshold. A cache that receives 1% of the keys and has 1%
of the memory misses as often as the whole cache (Waldspurger et al., "Efficient MRC Construction with
SHARDS", FAST 2015). The threshold falls whenever the records run out, so the memory is constant. Each
miniature runs the server's own policy, because LFU and expiry have no reuse distance.

The model is a look-aside cache, whose client stores a key after a miss. A miniature that misses while the
server hits stores the key itself, with a new TTL. A miniature that hits while the server misses ignores the
TTL of the write that follows.

A record has no key name. Its `identity` is the key's hash, with the database in the lowest 16 bits. A key
that no miniature holds leaves a fingerprint, which gives the cause of a later miss.
"""

from __future__ import annotations

from bisect import insort
from typing import Final

from redoubt.data.native.buckets.policy import Policy
from redoubt.data.native.buckets.ranks import (
    CACHES,
    COUNTER_INITIAL,
    RANK_FREQUENCY,
    RANK_RANDOM,
    RANK_RECENCY,
    RANK_TTL,
)

# The kernel has 11,264 records. Those of the twin are several times larger. Not Final, see `entries.py`.
RECORDS_MAX = 4096
_SAMPLE_RANGE: Final = 1 << 24
_FINGERPRINTS: Final = 1 << 15
_POOL_SIZE: Final = 16
# Each tick takes the missed keys, which are usually a few dozen.
_MISSED_KEYS_MAX: Final = 2048
_PREFIX_BYTES_MAX: Final = 64
# A prime above any number of records. Neighbouring records must not have similar ages.
_SCATTER: Final = 18_223
# A record's times count steps from an origin that lies this far before the start.
_STEP_MS: Final = 10
_PAST_MS: Final = 100 * 86_400_000
_UINT32_MAX: Final = (1 << 32) - 1
# The positions in `take_misses` after those of the miniatures.
_EVICTED: Final = CACHES
_NEVER_STORED: Final = CACHES + 2


class _Record:
    __slots__ = (
        "accessed", "counters", "due", "dues", "held", "identity", "read_size", "size", "slot", "spared",
        "ttl",
    )  # fmt: skip

    def __init__(self, identity: int, slot: int) -> None:
        self.identity = identity
        self.slot = slot
        self.size = self.accessed = 0
        # The size at the first hit since a client stored the whole value, or 0.
        self.read_size = 0
        # The server's expiry time or 0, and the TTL that led to that time.
        self.due = self.ttl = 0
        # A bit for each miniature that holds the key, and for each that hit when the server last missed.
        self.held = self.spared = 0
        self.dues = [0] * CACHES
        self.counters = bytearray(CACHES)


class Miniatures:
    """The records of the sampled keys. Callers pass only identities for which `samples` is true."""

    def __init__(self, policy: Policy, rate: float, records_max: int) -> None:
        self.count = 0
        # A key of this size takes no memory here. See `redoubt.maintenance.large_keys`.
        self.large_bytes = 1 << 62
        # The cause of the server's latest miss on a sampled key: 0 evicted, 1 expired, 2 never stored.
        self.last_cause = 0
        # A list here gets the start of each missed key that was evicted or expired, with that cause.
        self.missed_keys: list[tuple[bytes, int]] | None = None
        self._policy = policy
        self._threshold = max(1, int(rate * _SAMPLE_RANGE))
        self._origin_ms = max(policy.now_ms - _PAST_MS, 0)
        self._records: dict[int, _Record] = {}
        self._slots: list[_Record | None] = [None] * records_max
        self._free = [at * _SCATTER % records_max for at in range(records_max - 1, -1, -1)]
        self._fingerprints: dict[int, int] = {}
        self._misses = [0.0] * (CACHES + 3)
        self._swept = 0
        self._overhead = 0.0
        # For each miniature.
        self._limits = [0.0] * CACHES
        self._bytes = [0] * CACHES
        self._keys = [0] * CACHES
        self._hands = [0] * CACHES
        self._is_evictable = [bytearray(records_max) for _ in range(CACHES)]
        self._pools: list[list[tuple[int, int]]] = [[] for _ in range(CACHES)]

    def rate(self) -> float:
        """Return the fraction of the keys that are sampled."""
        return self._threshold / _SAMPLE_RANGE

    def lower_rate(self, rate: float) -> None:
        """Sample at most this fraction of the keys, and release the records of the others."""
        self._threshold = max(1, min(self._threshold, int(rate * _SAMPLE_RANGE)))
        for record in self._slots:
            if record is not None and not self.samples(record.identity):
                self._release(record)

    def samples(self, identity: int) -> bool:
        return identity >> 16 & _SAMPLE_RANGE - 1 < self._threshold

    def set_limits(self, limits: list[float], overhead: float) -> None:
        """Set the full-scale size of each cache, and the bytes that a key takes beyond its own size."""
        self._limits = list(limits)
        self._overhead = overhead

    def take_misses(self) -> list[float]:
        """Return the full-scale misses since the last call.

        First come those of each miniature, and then the server's on evicted, expired and other keys.
        """
        misses, self._misses = self._misses, [0.0] * (CACHES + 3)
        return misses

    def held_bytes(self) -> list[float]:
        """Return the full-scale memory of each miniature. Only keys that cannot be evicted exceed a limit."""
        for cache in range(CACHES):
            self._evict(cache)
        return [(self._bytes[at] + self._keys[at] * self._overhead) / self.rate() for at in range(CACHES)]

    def grown_share(self) -> float:
        """Return the fraction of the bytes that clients have added to values after reading those values."""
        records = self._records.values()
        grown = sum(one.size - one.read_size for one in records if 0 < one.read_size < one.size)
        return grown / max(sum(one.size for one in records), 1)

    def name_miss(self, key: bytes) -> None:
        """Add the key of the miss that `access` has just replayed to `missed_keys`."""
        if self.missed_keys is not None and self.last_cause < 2 and len(self.missed_keys) < _MISSED_KEYS_MAX:
            self.missed_keys.append((key[:_PREFIX_BYTES_MAX], self.last_cause))

    def replaced(self, identity: int) -> None:
        """Record that a client has stored a whole value, so that its new size does not count as growth."""
        record = self._records.get(identity)
        if record is not None:
            record.read_size = 0

    def access(self, identity: int, is_hit: bool, reads: bool, touches: bool) -> bool:
        """Replay a lookup. Return False if no miniature has the key. After a hit, the caller then writes."""
        record = self._records.get(identity)
        if record is not None and not self._expire(record) and not (is_hit and reads):
            self._release(record)
            record = None
        if reads:
            self._count(identity, record, is_hit)
        if record is None:
            return False
        if touches:
            self._touch(record)
        if reads:
            record.spared = 0 if is_hit else record.held
            if is_hit:
                record.read_size = record.read_size or record.size
                due = min(self._step(self._policy.now_ms) + record.ttl, _UINT32_MAX) if record.due else 0
                self._fill(record, due, COUNTER_INITIAL)
        return True

    def write(self, identity: int, size: int, due_ms: int, touches: bool) -> None:
        """Replay a change that leaves a key with this size and expiry time."""
        record = self._records.get(identity)
        if record is None:
            self.adopt(identity, size, due_ms, self._policy.now_ms, COUNTER_INITIAL)
            return
        self._expire(record)
        if touches:
            self._touch(record)
        record.accessed = self._step(self._policy.now_ms)
        self._update(record, size, due_ms, COUNTER_INITIAL)

    def adopt(self, identity: int, size: int, due_ms: int, accessed_ms: int, counter: int) -> None:
        """Add a key to all miniatures, unless it has a record."""
        if identity in self._records:
            return
        if not self._free:
            self.lower_rate(self.rate() * 7 / 8)
        if not self._free or not self.samples(identity):
            return
        record = self._records[identity] = _Record(identity, self._free.pop())
        self._slots[record.slot] = record
        self.count += 1
        record.accessed = self._step(accessed_ms)
        self._update(record, size, due_ms, counter)

    def delete(self, identity: int) -> None:
        """Replay a client's deletion, even if the server no longer has the key."""
        record = self._records.get(identity)
        if record is not None:
            self._release(record)
        index, fingerprint = _fingerprint(identity)
        if self._fingerprints.get(index, 0) & ~1 == fingerprint:
            del self._fingerprints[index]

    def flush(self, database: int) -> None:
        """Replay the deletion of all keys of a database."""
        for record in self._slots:
            if record is not None and record.identity & 0xFFFF == database & 0xFFFF:
                self.delete(record.identity)

    def sweep(self, count: int) -> None:
        """Expire keys in the next `count` records."""
        for _ in range(count):
            self._swept = (self._swept + 1) % len(self._slots)
            record = self._slots[self._swept]
            if record is not None and not self._expire(record):
                self._release(record)

    def _step(self, time_ms: int) -> int:
        return min(max((time_ms - self._origin_ms) // _STEP_MS, 1), _UINT32_MAX)

    def _count(self, identity: int, record: _Record | None, is_hit: bool) -> None:
        weight = _SAMPLE_RANGE / self._threshold
        for cache in _BITS[255 if record is None else record.held ^ 255]:
            self._misses[cache] += weight
        if is_hit:
            return
        if record is not None:
            cause = _EVICTED + self._is_expired(record)
        else:
            index, fingerprint = _fingerprint(identity)
            found = self._fingerprints.get(index, 0)
            cause = _EVICTED + (found & 1) if found & ~1 == fingerprint else _NEVER_STORED
        self._misses[cause] += weight
        self.last_cause = cause - _EVICTED

    def _is_expired(self, record: _Record) -> bool:
        # The policy's clock trails that of commands by up to a tick.
        return 0 < record.due <= self._step(self._policy.now_ms + 100)

    def _touch(self, record: _Record) -> None:
        policy = self._policy
        if policy.rank == RANK_FREQUENCY:
            decay, draw = policy.decay(self._origin_ms + record.accessed * _STEP_MS), policy.draw()
            for cache in range(CACHES):
                record.counters[cache] = policy.incremented(max(record.counters[cache] - decay, 0), draw)
        record.accessed = self._step(policy.now_ms)

    def _expire(self, record: _Record) -> int:
        """Remove the key from the miniatures in which it has expired. Return the remaining ones."""
        if record.ttl:
            now = self._step(self._policy.now_ms)
            for cache in _BITS[record.held]:
                if 0 < record.dues[cache] < now:
                    self._remove(record, cache)
        return record.held

    def _update(self, record: _Record, size: int, due_ms: int, counter: int) -> None:
        size = min(size, _UINT32_MAX)
        due = self._step(due_ms - self._policy.unix_offset_ms) if due_ms else 0
        has_grown = size > record.size
        for cache in _BITS[record.held]:
            self._bytes[cache] += size - record.size
            if due != record.due and not record.spared >> cache & 1:
                self._set_due(record, cache, due)
        if due and due != record.due:
            record.ttl = max(due - self._step(self._policy.now_ms), 1)
            record.spared = 0
        record.size, record.due = size, due
        grown = record.held if has_grown else 0
        self._fill(record, due, counter)
        for cache in _BITS[grown]:
            self._evict(cache)

    def _fill(self, record: _Record, due: int, counter: int) -> None:
        """Store the key in the miniatures that lack it."""
        lacking, record.held = _BITS[record.held ^ 255], 255
        for cache in lacking:
            self._bytes[cache] += record.size
            self._keys[cache] += 1
            record.counters[cache] = counter
            self._set_due(record, cache, due)
            self._evict(cache)

    def _set_due(self, record: _Record, cache: int, due: int) -> None:
        record.dues[cache] = due
        self._is_evictable[cache][record.slot] = due > 0 or not self._policy.is_volatile

    def _evict(self, cache: int) -> None:
        limit = self._limits[cache] * self.rate()
        pool, is_evictable = self._pools[cache], self._is_evictable[cache]
        while self._bytes[cache] + self._keys[cache] * self._overhead > limit and (
            pool or self._sample(cache)
        ):
            score, slot = pool.pop(0)
            record = self._slots[slot]
            if record is None or not is_evictable[slot]:
                continue
            if self._policy.rank == RANK_RANDOM or score == self._score(record, cache):
                self._remove(record, cache)
                if not record.held:
                    self._release(record)
                # Choosing the next victim now lets the kernel prefetch its record.
                self._sample(cache)

    def _sample(self, cache: int) -> bool:
        """Offer the next evictable keys to the miniature's pool. Return False if there are none."""
        pool, is_evictable = self._pools[cache], self._is_evictable[cache]
        for _ in range(min(self._policy.samples, _POOL_SIZE)):
            slot = is_evictable.find(1, self._hands[cache] + 1)
            if slot < 0 and (slot := is_evictable.find(1)) < 0:
                return False
            self._hands[cache] = slot
            record = self._slots[slot]
            assert record is not None
            insort(pool, (self._score(record, cache), slot))
        # LRU is accurate without a pool, and the kernel finds a minimum much faster.
        del pool[1 if self._policy.rank == RANK_RECENCY else _POOL_SIZE :]
        return True

    def _score(self, record: _Record, cache: int) -> int:
        policy = self._policy
        if policy.rank == RANK_FREQUENCY:
            return policy.frequency_score(
                record.counters[cache], self._origin_ms + record.accessed * _STEP_MS
            )
        if policy.rank == RANK_RANDOM:
            return policy.draw()
        return record.dues[cache] if policy.rank == RANK_TTL else record.accessed

    def _remove(self, record: _Record, cache: int) -> None:
        record.held ^= 1 << cache
        self._bytes[cache] -= record.size
        self._keys[cache] -= 1
        self._is_evictable[cache][record.slot] = 0

    def _release(self, record: _Record) -> None:
        for cache in _BITS[record.held]:
            self._remove(record, cache)
        if self.samples(record.identity):
            index, fingerprint = _fingerprint(record.identity)
            self._fingerprints[index] = fingerprint | self._is_expired(record)
        del self._records[record.identity]
        self._slots[record.slot] = None
        self._free.append(record.slot)
        self.count -= 1


def _fingerprint(identity: int) -> tuple[int, int]:
    """Return an index and a nonzero fingerprint, whose lowest bit is left for the cause."""
    mixed = identity * 0x9E3779B97F4A7C15 & (1 << 64) - 1
    return mixed >> 49 & _FINGERPRINTS - 1, mixed >> 32 & 0xFFFC | 2


_BITS: Final = [tuple(bit for bit in range(CACHES) if mask >> bit & 1) for mask in range(256)]
