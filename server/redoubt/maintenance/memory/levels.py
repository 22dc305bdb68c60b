"""The levels of real memory at which the server acts, as distances below the hard limit.

Each action has room to take effect before the next level. Writes have a higher level than reads, which is why
a read cannot push the server into eviction. Only a reply may pass that level, because sending it frees it.
All thresholds of the budget and the governor are defined here.
"""

from __future__ import annotations

from typing import Final

# A margin is this fraction (1/N) of the limit, and at least MARGIN_BYTES_MIN. That minimum covers what the
# process can allocate between two measurements, and leaves the kernel room for the program's code pages.
MARGIN_SHARE: Final = 40
MARGIN_BYTES_MIN: Final = 8 << 20
# In a tiny container, the minimum would leave nothing for data.
MARGIN_SHARE_MIN: Final = 16
STEPS_PER_MARGIN: Final = 4


class Levels:
    """The levels for one hard limit, in bytes, from highest to lowest."""

    def __init__(self, limit_bytes: int) -> None:
        margin = min(max(limit_bytes // MARGIN_SHARE, MARGIN_BYTES_MIN), limit_bytes // MARGIN_SHARE_MIN)
        self.margin = margin
        # The smallest amount that is worth an action, and the distance that keeps an action from repeating.
        self.step = max(margin // STEPS_PER_MARGIN, 1)
        # A kill is imminent, so a replica no longer applies its master's writes.
        self.critical = limit_bytes - margin + self.step
        # A transaction or script that has written is stopped. Its replica and its reply still have room.
        self.units = limit_bytes - margin - self.step
        # Clients with large buffers are disconnected at once, and commands such as EXPIRE are refused too.
        self.overfull = limit_bytes - 3 * margin // 2
        # A reply that counts its own size fails. Writes wait while its client reads the excess.
        self.replies = self.overfull - self.step // 2
        # Writes wait for memory to be reclaimed. If none can be, the server evicts keys or refuses writes.
        self.writes = limit_bytes - 2 * margin
        # Other reads, queries and scripts fail. Memory that stays above this level is not a reader's.
        self.reads = self.writes - self.step
        # Background work waits, and buffers stop growing.
        self.work = limit_bytes - 3 * margin
        # The server reclaims memory eagerly, and also between the commands of a pipeline.
        self.reclaim = limit_bytes - 6 * margin
