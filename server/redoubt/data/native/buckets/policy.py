"""The parameters of an eviction policy, and the format of the access stamp that a key has under that policy.

A stamp takes 4 bytes. Its lowest bit gives its kind, so stamps stay valid when the policy changes.

    LRU and LRM   30 bits of time in steps of 20 ms, a bit for a key that was used again, and the bit 0
    LFU           23 bits of time in steps of 500 ms, a counter of 8 bits, and the bit 1

The times wrap after 248 and 48 days.

The probability of an increment falls as the LFU counter rises, so 255 represents about a million accesses.
The counter decreases by one for every `decay_minutes`. Source: "Key eviction" in the Redis documentation.
"""

from __future__ import annotations

from typing import Final

from redoubt.data.native.buckets.ranks import COUNTER_INITIAL, COUNTER_MAX, RANK_FREQUENCY, RANK_NONE

_RECENCY_MS: Final = 20
_RECENCY_MASK: Final = (1 << 30) - 1
_FREQUENCY_MS: Final = 500
_FREQUENCY_MASK: Final = (1 << 23) - 1
_MINUTE_MS: Final = 60_000
# A longer decay time exceeds the range of a stamp.
_DECAY_MINUTES_MAX: Final = 1 << 17


class Policy:
    """The eviction policy of one server, and its clock. A stamp of -1 means that a key has none."""

    def __init__(self) -> None:
        self.rank = RANK_NONE
        self.is_volatile = False
        self.log_factor = 10
        self.decay_minutes = 1
        # The keys to examine for each victim.
        self.samples = 1
        # The monotonic time, and its distance from the Unix time that expiry uses.
        self.now_ms = 0
        self.unix_offset_ms = 0
        # A key without a stamp was last used before this time.
        self.started_ms = 0
        # Set during the commands of a CLIENT NO-TOUCH client.
        self.is_untouched = False
        self._random = 0

    def stamp(self, idle_ms: int, counter: int) -> int:
        """Return the stamp of a key that has been idle for this long. LRU keeps one bit of the counter."""
        if self.rank == RANK_FREQUENCY:
            return self._time(idle_ms, _FREQUENCY_MS, _FREQUENCY_MASK) << 9 | counter << 1 | 1
        return self._time(idle_ms, _RECENCY_MS, _RECENCY_MASK) << 2 | (counter > COUNTER_INITIAL) << 1

    def touched(self, stamp: int) -> int:
        """Return the stamp after one more access."""
        if self.rank != RANK_FREQUENCY:
            return self.stamp(0, COUNTER_MAX)
        return self.stamp(0, self.incremented(self.counter(stamp), self.draw()))

    def accessed_ms(self, stamp: int) -> int:
        """Return the time of the last access."""
        if stamp < 0:
            return min(self.started_ms, self.now_ms)
        if stamp & 1:
            return self._decoded(stamp >> 9, _FREQUENCY_MS, _FREQUENCY_MASK)
        return self._decoded(stamp >> 2, _RECENCY_MS, _RECENCY_MASK)

    def stored_counter(self, stamp: int) -> int:
        """Return the LFU counter as of the last access."""
        if stamp < 0:
            return COUNTER_INITIAL
        return stamp >> 1 & COUNTER_MAX if stamp & 1 else COUNTER_INITIAL + (stamp >> 1 & 1)

    def counter(self, stamp: int) -> int:
        """Return the LFU counter after its decay."""
        return max(0, self.stored_counter(stamp) - self.decay(self.accessed_ms(stamp)))

    def decay(self, accessed_ms: int) -> int:
        """Return the amount by which a counter has decreased since an access."""
        minutes = self.now_ms // _MINUTE_MS - accessed_ms // _MINUTE_MS
        return minutes // self.decay_minutes if minutes > 0 and self.decay_minutes else 0

    def incremented(self, counter: int, draw: int) -> int:
        """Return the counter after an access, given a result of `draw`."""
        odds = max(counter - COUNTER_INITIAL, 0) * self.log_factor + 1
        return counter + (counter < COUNTER_MAX and draw * odds < 1 << 24)

    def frequency_score(self, counter: int, accessed_ms: int) -> int:
        """Rank by the minute in which the counter reaches 0, and then by age. Decay keeps this order."""
        if self.decay_minutes:
            counter = counter * min(self.decay_minutes, _DECAY_MINUTES_MAX) + accessed_ms // _MINUTE_MS
        return counter << 27 | accessed_ms // _FREQUENCY_MS & (1 << 27) - 1

    def draw(self) -> int:
        """Return 24 pseudorandom bits, from the linear congruential generator of Knuth's MMIX."""
        self._random = (self._random * 6364136223846793005 + 1442695040888963407) & (1 << 64) - 1
        return self._random >> 40

    def _time(self, idle_ms: int, step_ms: int, mask: int) -> int:
        # The limit leaves a very old key time to age before its stamp wraps.
        return max(self.now_ms - min(idle_ms, mask * 3 // 4 * step_ms), 0) // step_ms & mask

    def _decoded(self, time: int, step_ms: int, mask: int) -> int:
        now = self.now_ms // step_ms
        return max(now - ((now - time) & mask), 0) * step_ms
