"""Eviction of keys when used memory exceeds maxmemory.

Before a command that may allocate memory, `make_room` deletes keys until `used_memory` is within the limit.
`redoubt.data.keyspace.victims` selects each victim. The volatile policies consider only keys with a TTL. If
no key qualifies, or with noeviction, the command receives an OOM error.

maxmemory-eviction-tenacity limits the time of one call, so that halving maxmemory does not stall the server.
A call that runs out of time admits the command and sets `is_behind`, and later ticks continue. Meanwhile each
command evicts only enough to keep pace, or a pipeline would multiply the time limit. Writers must not outrun
eviction, so above a ceiling a call ignores the time limit.

Inherited data is an excess over the limit that the server's own writes did not cause. While it is small, it
raises the limit, so that only new writes evict keys. While it is large, the server refuses those writes.

`on_evicted` propagates a DEL for each victim. By default, a replica does not evict.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from redoubt.data.keyspace.database import Keyspace
from redoubt.data.keyspace.memory import used_memory
from redoubt.data.keyspace.tracking import Tracking
from redoubt.data.keyspace.victims import Victims
from redoubt.data.native.buckets.ranks import RANK_NONE
from redoubt.data.time_slice import TimeSlice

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
# Writes are refused while less than this share of the inherited data fits, and the operator calls the member
# too small. A smaller excess is routine, because a full dataset can be larger after a load.
INHERITED_FIT_PERCENT_MIN: Final = 90
ALL_DATA: Final = 1 << 56  # More than any dataset.
# The default of maxmemory-samples.
SAMPLES_USUAL: Final = 5


class Evictor:
    """Evicts keys from all databases of one server."""

    def __init__(self, keyspaces: list[Keyspace], clock_us: Callable[[], int] | None = None) -> None:
        """Without `clock_us`, the time limit is converted to a number of victims."""
        self.keyspaces = keyspaces
        self.clock_us = clock_us
        self.limit_bytes = 0
        # The size of a dataset that has exceeded the limit since the server received it, or 0.
        self.inherited_bytes = 0
        # What the hard limit allows, or 0. Inherited data does not raise the limit further.
        self.allowance_bytes = 0
        # Memory outside the dataset that counts against the limit (clients, backlog), as last measured.
        self.buffer_bytes = 0
        # Above this size, a call ignores the time limit. 0 while used memory is within the limit.
        self.ceiling_bytes = 0
        self.time_limit_us = 0.0
        self.victims_max = 0
        self.tenacity = TENACITY_LINEAR_MAX
        # Called with (database, key) after a victim was deleted.
        self.on_evicted: Callable[[int, bytes], None] | None = None
        # The last call ran out of time while used memory still exceeded the limit.
        self.is_behind = False
        self.tracking = Tracking()
        self.tracking.set_clock(keyspaces[0].clock_ms)
        for keyspace in keyspaces:
            keyspace.track(self.tracking)
        self.victims = Victims(keyspaces, self.tracking)
        self._samples = SAMPLES_USUAL
        self.set_effort(TENACITY_LINEAR_MAX, SAMPLES_USUAL)

    def set_policy(self, limit_bytes: int, policy: str, lfu_log_factor: int, lfu_decay_minutes: int) -> None:
        """Apply the limit and the policy, and enable the access tracking that the policy needs."""
        self.limit_bytes = limit_bytes
        self.tracking.policy.log_factor = lfu_log_factor
        self.tracking.policy.decay_minutes = lfu_decay_minutes
        if policy != self.tracking.name:
            self.tracking.select(policy)
            for keyspace in self.keyspaces:
                keyspace.track(self.tracking)
        self.victims.reset(self._samples)

    def set_effort(self, tenacity: int, samples: int) -> None:
        """Apply maxmemory-eviction-tenacity and maxmemory-samples."""
        self.tenacity = tenacity
        self._samples = samples
        self.victims.reset(samples)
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
        if self.inherited_bytes and growth_bytes > 0:
            self.inherited_bytes += growth_bytes

    def follow_inherited_data(self) -> None:
        """Lower `inherited_bytes` to the used memory, and clear it once the data fits."""
        if self.inherited_bytes:
            size_bytes = min(self.inherited_bytes, self.counted_bytes())
            self.inherited_bytes = size_bytes if size_bytes > self.limit_bytes > 0 else 0

    def make_room(self, is_for_command: bool = False) -> bool:
        """Evict toward the limit. Return False if memory exceeds the limit and nothing can be evicted."""
        self.is_behind = False
        limit = self.limit_bytes
        if not limit:
            return True
        self.follow_inherited_data()
        if inherited := self.inherited_bytes:
            if limit * 100 < inherited * INHERITED_FIT_PERCENT_MIN:
                return False
            limit = min(inherited, self.allowance_bytes or inherited)
        used = self.counted_bytes()
        if used <= limit:
            self.ceiling_bytes = 0
            return True
        if self.tracking.rank == RANK_NONE:
            return False
        keeps_pace = is_for_command and self.ceiling_bytes > 0
        self.ceiling_bytes = self._ceiling(used)
        time_slice: TimeSlice | None = None
        victims = 0
        while self._evict_one():
            victims += 1
            used = self.counted_bytes()
            if used <= limit:
                self.ceiling_bytes = 0
                return True
            if time_slice is None and self.clock_us is not None:  # Most writes need only one victim.
                time_slice = TimeSlice(self.clock_us, int(self.time_limit_us))
            if used <= self.ceiling_bytes and self._should_pause(time_slice, victims, keeps_pace):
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

    def _should_pause(self, time_slice: TimeSlice | None, victims: int, keeps_pace: bool) -> bool:
        if self.tenacity >= TENACITY_ENDLESS:
            return False
        if keeps_pace:
            return victims >= VICTIMS_KEEPING_PACE
        if time_slice is None:
            return victims >= self.victims_max
        return victims % VICTIMS_PER_READING == 0 and time_slice.is_over()

    def _evict_one(self) -> bool:
        key = self.victims.next_key()
        if key is None:
            return False
        keyspace = self.keyspaces[self.victims.database]
        keyspace.evict(key)
        if self.on_evicted is not None:
            self.on_evicted(keyspace.database, key)
        return True


def time_limit_us(tenacity: int) -> float:
    """Return the time limit of one call. The result is unused for a tenacity of 100."""
    if tenacity <= TENACITY_LINEAR_MAX:
        return float(TENACITY_STEP_US * tenacity)
    return float(TENACITY_STEP_US * TENACITY_LINEAR_MAX * TENACITY_GROWTH ** (tenacity - TENACITY_LINEAR_MAX))
