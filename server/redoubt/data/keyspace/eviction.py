"""Eviction of keys when used memory exceeds maxmemory.

Before a command that may allocate memory, `make_room` deletes keys until `used_memory` is within the limit.
The policy selects each victim:

- LRU: an accessed key moves to the end of its bucket, so a bucket's first key is the least recently used of
  about 64 keys. The victim is the first key of the fullest of three random buckets. This keeps the buckets
  equally full, so each is a fair sample. Simulated hit rates are within 0.2 points of true LRU. While the
  table doubles, a bucket that has already been split counts double, or unsplit buckets would lose too many
  keys.
- LRM (least recently modified): like LRU, but only a change moves a key to the end of its bucket.
- LFU: the lowest counter among 40 adjacent keys of a random bucket. Comparing all 64 keys gains half a point
  while popularity is stable, but loses 14 points when it drifts, because counters decay slowly. Redis's 5
  samples with a pool perform like 40 keys.
- TTL: the earliest expiry among 16 adjacent keys. On average, 6% of all keys expire before the victim,
  against 10% in Redis. With 40 keys that would be 2%, but the hit rate would drop, because popular keys with
  a short TTL would be evicted repeatedly.
- Random: any key.

The volatile policies consider only keys with a TTL. If no key qualifies, or with noeviction, the command
receives an OOM error. maxmemory-samples scales the search: 5 means three buckets for LRU and one for LFU and
TTL.

maxmemory-eviction-tenacity limits the time of one call, so that halving maxmemory does not stall the server.
A call that runs out of time admits the command and sets `is_behind`, and later ticks continue. Meanwhile each
command evicts only enough to keep pace, or a pipeline would multiply the time limit. Writers must not outrun
eviction, so above a ceiling a call ignores the time limit.

`on_evicted` propagates a DEL for each victim. By default, a replica does not evict.
"""

from __future__ import annotations

from collections.abc import Callable
from random import Random
from typing import Final

from redoubt.data.keyspace.database import ACCESS_LFU, ACCESS_LRU, ACCESS_UNTRACKED, Keyspace
from redoubt.data.keyspace.lfu import decayed_counter, initial_frequency
from redoubt.data.keyspace.listener import KeyListener
from redoubt.data.keyspace.memory import used_memory
from redoubt.data.native.buckets.entries import Numbers, first_expiring
from redoubt.data.storage.hash_table import Bucket

# maxmemory-eviction-tenacity, as in Redis. Each step adds 50 us up to 10, and 15% above 10. 100 is unlimited.
TENACITY_LINEAR_MAX: Final = 10
TENACITY_STEP_US: Final = 50
TENACITY_GROWTH: Final = 1.15
TENACITY_ENDLESS: Final = 100
# Victims between two reads of the clock, as in Redis.
VICTIMS_PER_READING: Final = 16
# The assumed cost of a victim without a clock. The default tenacity then allows 1,000 victims.
VICTIM_US: Final = 0.5
VICTIMS_MAX: Final = 1_000
# Victims per command while the ticks catch up. For keys of similar size, this exceeds what a command adds.
VICTIMS_KEEPING_PACE: Final = 2
# Writers wait for eviction once used memory exceeds the limit by this fraction (1/64).
OVERSHOOT_SHARE: Final = 64
OVERSHOOT_BYTES_MIN: Final = 64 * 1024
# The default of maxmemory-samples, and its meaning: buckets compared for LRU, and keys compared within one
# bucket for LFU and for TTL.
SAMPLES_USUAL: Final = 5
BUCKETS_COMPARED: Final = 3
COUNTERS_COMPARED: Final = 40
DEADLINES_COMPARED: Final = 16
# Random tries to find a bucket with a TTL before a sequential search.
VOLATILE_TRIES: Final = 16
# How a policy ranks the keys of a bucket, by the second word of its name.
RANK_NONE: Final = 0
RANK_ORDER: Final = 1
RANK_FREQUENCY: Final = 2
RANK_TTL: Final = 3
RANK_RANDOM: Final = 4
RANKS: Final = {
    "lru": RANK_ORDER,
    "lrm": RANK_ORDER,
    "lfu": RANK_FREQUENCY,
    "ttl": RANK_TTL,
    "random": RANK_RANDOM,
}


class ModificationOrder(KeyListener):
    """Keeps the keys of each bucket in the order of their last change, while an LRM policy is selected."""

    def __init__(self, keyspace: Keyspace) -> None:
        self.keyspace = keyspace

    def key_changed(self, database: int, key: bytes) -> None:
        bucket = self.keyspace.bucket_of(key)
        if bucket is not None and key in bucket.values:
            bucket.values.touch(key)


class Evictor:
    """Evicts keys from all databases of one server."""

    def __init__(
        self, keyspaces: list[Keyspace], random: Random, clock_us: Callable[[], int] | None = None
    ) -> None:
        """Without `clock_us`, the time limit is converted to a number of victims."""
        self.keyspaces = keyspaces
        self.random = random
        self.clock_us = clock_us
        self.limit_bytes = 0
        # Memory outside the dataset that counts against the limit (clients, backlog), as last measured.
        self.buffer_bytes = 0
        # Above this size, a call ignores the time limit. 0 while used memory is within the limit.
        self.ceiling_bytes = 0
        self.time_limit_us = 0.0
        self.victims_max = 0
        self.tenacity = TENACITY_LINEAR_MAX
        self.policy = "noeviction"
        # Called with (database, key) after a victim was deleted.
        self.on_evicted: Callable[[int, bytes], None] | None = None
        # The last call ran out of time while used memory still exceeded the limit.
        self.is_behind = False
        self._is_volatile = False
        self._rank = RANK_NONE
        self._search_position = 0
        self._orders = [ModificationOrder(keyspace) for keyspace in keyspaces]
        # Buckets compared (LRU) and searched (LFU, TTL) per victim.
        self._compared = BUCKETS_COMPARED
        self._searched = 1
        self._counters = COUNTERS_COMPARED
        self._deadlines = DEADLINES_COMPARED
        self.set_effort(TENACITY_LINEAR_MAX, SAMPLES_USUAL)

    def set_policy(self, limit_bytes: int, policy: str, lfu_log_factor: int, lfu_decay_minutes: int) -> None:
        """Apply the limit and the policy, and enable the access tracking that the policy needs."""
        self.limit_bytes = limit_bytes
        self.policy = policy
        scope, _, rank = policy.partition("-")
        self._is_volatile = scope == "volatile"
        self._rank = RANKS.get(rank, RANK_NONE)
        access = {"lru": ACCESS_LRU, "lfu": ACCESS_LFU}.get(rank, ACCESS_UNTRACKED)
        for keyspace in self.keyspaces:
            keyspace.lfu_log_factor = lfu_log_factor
            keyspace.lfu_decay_minutes = lfu_decay_minutes
            keyspace.set_access_tracking(access)
        for order in self._orders:
            if rank == "lrm":
                order.keyspace.listen(order)
            else:
                order.keyspace.unlisten(order)

    def set_effort(self, tenacity: int, samples: int) -> None:
        """Apply maxmemory-eviction-tenacity and maxmemory-samples."""
        self.tenacity = tenacity
        self._compared = max(1, samples * BUCKETS_COMPARED // SAMPLES_USUAL)
        self._searched = max(1, samples // SAMPLES_USUAL)
        self._counters = min(COUNTERS_COMPARED, samples * COUNTERS_COMPARED // SAMPLES_USUAL)
        self._deadlines = min(DEADLINES_COMPARED, samples * DEADLINES_COMPARED // SAMPLES_USUAL)
        self.time_limit_us = time_limit_us(tenacity)
        self.victims_max = max(VICTIMS_PER_READING, int(self.time_limit_us / VICTIM_US))

    def counted_bytes(self) -> int:
        """Return the memory that counts against the limit."""
        return used_memory(self.keyspaces) + self.buffer_bytes

    def note_measured(self, growth_bytes: int) -> None:
        """Raise the ceiling by growth that only a new measurement caused, so that it is evicted
        incrementally.
        """
        if self.ceiling_bytes and growth_bytes > 0:
            self.ceiling_bytes += growth_bytes

    def make_room(self, now_ms: int, is_for_command: bool = False) -> bool:
        """Evict toward the limit. Return False if memory exceeds the limit and nothing can be evicted."""
        self.is_behind = False
        limit = self.limit_bytes
        if not limit:
            return True
        used = self.counted_bytes()
        if used <= limit:
            self.ceiling_bytes = 0
            return True
        if self._rank == RANK_NONE:
            return False
        keeps_pace = is_for_command and self.ceiling_bytes > 0
        self.ceiling_bytes = self._ceiling(used)
        begun_us = 0 if self.clock_us is None else self.clock_us()
        victims = 0
        while self._evict_one(now_ms):
            victims += 1
            used = self.counted_bytes()
            if used <= limit:
                self.ceiling_bytes = 0
                return True
            if used <= self.ceiling_bytes and self._should_pause(begun_us, victims, keeps_pace):
                self.ceiling_bytes = self._ceiling(used)
                self.is_behind = True
                return True
        return False

    def _ceiling(self, used: int) -> int:
        """Return the size above which a call ignores the time limit.

        A lowered maxmemory or a grown buffer can leave more than the allowed overshoot. The ceiling then
        starts at the current usage, so that the excess is evicted incrementally. Writes never raise the
        ceiling.
        """
        highest = self.limit_bytes + max(self.limit_bytes // OVERSHOOT_SHARE, OVERSHOOT_BYTES_MIN)
        return max(highest, min(used, self.ceiling_bytes) if self.ceiling_bytes else used)

    def _should_pause(self, begun_us: int, victims: int, keeps_pace: bool) -> bool:
        if self.tenacity >= TENACITY_ENDLESS:
            return False
        if keeps_pace:
            return victims >= VICTIMS_KEEPING_PACE
        if self.clock_us is None:
            return victims >= self.victims_max
        return victims % VICTIMS_PER_READING == 0 and self.clock_us() - begun_us > self.time_limit_us

    def _evict_one(self, now_ms: int) -> bool:
        keyspace = self._choose_keyspace()
        if keyspace is None:
            return False
        key = self._choose_key(keyspace, self._candidate_bucket(keyspace), now_ms)
        for _ in range(self._searched - 1):
            if self._rank in (RANK_FREQUENCY, RANK_TTL):
                other = self._choose_key(keyspace, self._candidate_bucket(keyspace), now_ms)
                if self._goes_before(keyspace, other, key, now_ms):
                    key = other
        keyspace.delete(key)
        if self.on_evicted is not None:
            self.on_evicted(keyspace.database, key)
        return True

    def _candidate_bucket(self, keyspace: Keyspace) -> Bucket:
        return self._volatile_bucket(keyspace) if self._is_volatile else self._fullest_bucket(keyspace)

    def _goes_before(self, keyspace: Keyspace, key: bytes, other: bytes, now_ms: int) -> bool:
        """Return whether `key` is a better LFU or TTL victim than `other`."""
        if self._rank == RANK_TTL:
            return keyspace.expire_at(key) < keyspace.expire_at(other)
        return _frequency_of(keyspace, key, now_ms) < _frequency_of(keyspace, other, now_ms)

    def _choose_keyspace(self) -> Keyspace | None:
        """Choose a database, weighted by its evictable keys. Return None if no key is evictable."""
        total = 0
        for keyspace in self.keyspaces:
            total += self._candidates(keyspace)
        if total == self._candidates(self.keyspaces[0]):
            return self.keyspaces[0] if total else None
        position = int(self.random.random() * total)
        for keyspace in self.keyspaces:
            position -= self._candidates(keyspace)
            if position < 0:
                return keyspace
        return None

    def _candidates(self, keyspace: Keyspace) -> int:
        return keyspace.expiring_count if self._is_volatile else keyspace.key_count

    def _fullest_bucket(self, keyspace: Keyspace) -> Bucket:
        """Return the fullest of a few random buckets. The keyspace must have a key."""
        best = keyspace.random_bucket()
        best_fill = keyspace.fill_of(best)
        for _ in range(self._compared - 1):
            bucket = keyspace.random_bucket()
            fill = keyspace.fill_of(bucket)
            if fill > best_fill:
                best, best_fill = bucket, fill
        return best if best_fill else self._next_bucket(keyspace)

    def _volatile_bucket(self, keyspace: Keyspace) -> Bucket:
        """Return a random bucket that has a key with a TTL. The keyspace must have such a key."""
        best = keyspace.random_bucket()
        best_count = len(best.expiries)
        for trial in range(max(VOLATILE_TRIES, self._compared + 1)):
            if trial >= self._compared and best_count:
                break
            bucket = keyspace.random_bucket()
            count = len(bucket.expiries)
            if count > best_count:
                best, best_count = bucket, count
        return best if best_count else self._next_bucket(keyspace)

    def _next_bucket(self, keyspace: Keyspace) -> Bucket:
        """Search sequentially for the next bucket with a candidate, for when candidates are sparse."""
        buckets = keyspace.buckets
        for _ in range(len(buckets)):
            self._search_position = (self._search_position + 1) % len(buckets)
            bucket = buckets[self._search_position]
            if bucket.expiries if self._is_volatile else bucket.values:
                return bucket
        raise AssertionError("the count of keys says there is a candidate, but no bucket holds one")

    def _choose_key(self, keyspace: Keyspace, bucket: Bucket, now_ms: int) -> bytes:
        """Return the victim in a bucket that holds at least one candidate."""
        if self._rank == RANK_TTL:
            expiries = bucket.expiries
            return _soonest(expiries, self._window(list(expiries), self._deadlines))
        # Only LRU and LRM need the access order. Other policies can take their candidates from `expiries`.
        if self._rank == RANK_ORDER:
            return _least_recent(bucket, self._is_volatile)
        candidates = list(bucket.expiries) if self._is_volatile else list(bucket.values)
        if self._rank == RANK_RANDOM:
            return candidates[int(self.random.random() * len(candidates))]
        return _least_frequent(
            bucket, self._window(candidates, self._counters), now_ms, keyspace.lfu_decay_minutes
        )

    def _window(self, candidates: list[bytes], count: int) -> list[bytes]:
        """Return up to `count` adjacent candidates from a random position."""
        left_out = len(candidates) - count
        if left_out <= 0:
            return candidates
        first = int(self.random.random() * (left_out + 1))
        return candidates[first : first + count]


def time_limit_us(tenacity: int) -> float:
    """Return the time limit of one call. The result is unused for a tenacity of 100."""
    if tenacity <= TENACITY_LINEAR_MAX:
        return float(TENACITY_STEP_US * tenacity)
    return float(TENACITY_STEP_US * TENACITY_LINEAR_MAX * TENACITY_GROWTH ** (tenacity - TENACITY_LINEAR_MAX))


def _frequency_of(keyspace: Keyspace, key: bytes, now_ms: int) -> int:
    bucket = keyspace.bucket_of(key)
    packed = -1 if bucket is None else bucket.frequencies.get(key, -1)
    if packed < 0:
        packed = initial_frequency(now_ms)
    return decayed_counter(packed, now_ms, keyspace.lfu_decay_minutes)


def _least_recent(bucket: Bucket, is_volatile: bool) -> bytes:
    key = first_expiring(bucket.values) if is_volatile else bucket.values.key_at(0)
    assert key is not None, "the bucket must hold a candidate"
    return key


def _soonest(expiries: Numbers, candidates: list[bytes]) -> bytes:
    best = b""
    best_ms = 0
    for key in candidates:
        due_ms = expiries[key]
        if best_ms == 0 or due_ms < best_ms:
            best, best_ms = key, due_ms
    return best


def _least_frequent(bucket: Bucket, candidates: list[bytes], now_ms: int, decay_minutes: int) -> bytes:
    best = candidates[0]
    best_counter = 256
    frequencies = bucket.frequencies
    for key in candidates:
        packed = frequencies.get(key, -1)
        if packed < 0:
            packed = initial_frequency(now_ms)
        counter = decayed_counter(packed, now_ms, decay_minutes)
        if counter < best_counter:
            best, best_counter = key, counter
    return best
