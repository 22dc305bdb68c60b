"""Schedule the periodic work of the main loop and of the waiting `cutover` command.

A timer is due at its first use, and then once in each period. `follower.py` and `program.py` use the timers.
"""

from __future__ import annotations

import time


class Timers:
    """Timers for periodic work."""

    def __init__(self) -> None:
        self._next_s: dict[str, float] = {}

    def now(self, name: str, period_s: float) -> bool:
        """Return whether the work is due. If so, restart its timer."""
        now_s = time.monotonic()
        if now_s < self._next_s.get(name, 0.0):
            return False
        self._next_s[name] = now_s + period_s
        return True
