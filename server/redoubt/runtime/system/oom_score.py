"""Applies `oom-score-adj`, the OOM killer's preference for this process.

A saving child is killed first, then a replica, then a master. `relative` values are added to the initial
score, `absolute` values replace it, and `no` restores it. Sources: proc(5) and redis.conf.
"""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from redoubt.config.config import Config

log = logging.getLogger("redoubt")

SCORE: Final = "/proc/self/oom_score_adj"
SCORE_MAX: Final = 1000
# Indexes into oom-score-adj-values.
MASTER: Final = 0
REPLICA: Final = 1
CHILD: Final = 2


class OomScore:
    """The OOM score adjustment of this process."""

    def __init__(self, config: Config, path: str = SCORE) -> None:
        self.config = config
        self.path = path
        # The initial score, saved at the first change.
        self.original: int | None = None

    def apply(self, role: int) -> str:
        """Set the score for MASTER, REPLICA or CHILD. Return an error text if the kernel refuses."""
        mode = self.config.oom_score_adj
        if mode == "no" and self.original is None:
            return ""
        try:
            if self.original is None:
                with open(self.path, encoding="ascii") as file:
                    self.original = int(file.read())
            score = self.original
            if mode != "no":
                value = self.config.oom_score_adj_values[role]
                score = value if mode == "absolute" else score + value
            with open(self.path, "w", encoding="ascii") as file:
                file.write(str(max(-SCORE_MAX, min(score, SCORE_MAX))))
        except (OSError, ValueError) as error:
            log.warning("Unable to write oom_score_adj: %s", error)
            return "Failed to apply new oom_score_adj configuration, check server logs."
        return ""
