"""The recent history of one symptom, as a verdict for each window of time.

Counting windows instead of events keeps a burst from looking like a lasting fault, and keeps heavy traffic
before a fault from hiding that fault.
"""

from __future__ import annotations

from typing import Final

WINDOW_MS: Final = 2_000
WINDOWS_KEPT: Final = 8
# One interruption affects two windows at most: at its beginning and at its end.
REPEATED_MIN: Final = 3
SUSTAINED_MIN: Final = 5


class Windows:
    """Which of the last windows showed the symptom."""

    def __init__(self) -> None:
        self._verdicts: list[bool] = []
        self.bad_count = 0

    def add(self, is_bad: bool) -> None:
        self._verdicts.append(is_bad)
        del self._verdicts[:-WINDOWS_KEPT]
        self.bad_count = self._verdicts.count(True)

    def is_repeated(self) -> bool:
        return self.bad_count >= REPEATED_MIN

    def is_sustained(self) -> bool:
        """Return whether the symptom has lasted, and has not ended."""
        return self.bad_count >= SUSTAINED_MIN and True in self._verdicts[-REPEATED_MIN:]
