"""Choose the duration of the leader Lease from the latency of its recent renewals.

A short Lease lets a standby take over soon after the leader's node has failed. A long Lease outlasts a slow
API server. The leader therefore writes a duration that fits the slowest recent renewal, between a third of
`--lease-duration` and the whole. Standbys of every version wait for the duration in the Lease.

The leader acts for the same share of any duration. If the API server suddenly slows down, the leader pauses
until its next renewal has succeeded.
"""

from __future__ import annotations

import math
from collections import deque
from typing import Final

from redoubt_operator.runtime.settings import LeaseTimes

SHORTEST_SHARE: Final = 1 / 3
# A renewal may take this many times as long as the slowest recent one before the leader must pause.
HEADROOM: Final = 2
RENEWALS_KEPT: Final = 10


class LeaseTerm:
    """The time for which a leader may act. All times are from the monotonic clock."""

    def __init__(self, times: LeaseTimes) -> None:
        self._times = times
        self._acting_share = times.renew_deadline_s / times.duration_s
        # The time from sending one renewal to the confirmation of the next, which a term must cover.
        # A new leader knows no latency, and is busy with its first reconciles.
        self._spans_s = deque([times.renew_deadline_s], maxlen=RENEWALS_KEPT)
        self.renewed_at_s = -math.inf
        self.ends_at_s = -math.inf

    def propose(self, now_s: float) -> int:
        """Return the duration for a write that is sent now.

        A shorter duration applies at once, because the write can succeed without a response.
        """
        longest_s = self._times.duration_s
        needed_s = max(HEADROOM * max(self._spans_s) / self._acting_share, longest_s * SHORTEST_SHARE)
        duration_s = min(math.ceil(needed_s), longest_s)
        self.ends_at_s = min(self.ends_at_s, now_s + duration_s * self._acting_share)
        return duration_s

    def confirm(self, duration_s: int, sent_at_s: float, now_s: float) -> None:
        """Record a successful write."""
        self._spans_s.append(min(now_s - self.renewed_at_s, self._times.renew_deadline_s))
        self.renewed_at_s = sent_at_s
        self.ends_at_s = sent_at_s + duration_s * self._acting_share
