"""The growth of the dataset in the last half hour, for INFO cache.

The server keeps this history, so that `kubectl redoubt memory` can forecast without Prometheus.
"""

from __future__ import annotations

from typing import Final

STEP_MS: Final = 30_000
STEPS: Final = 60
PARTS: Final = 3  # A single load can touch two parts of the history, unless it lasts as long as a whole part.


class Growth:
    """The recent sizes of the dataset."""

    def __init__(self) -> None:
        self.grown_bytes = 0
        self.period_ms = 0
        self.due_ms = 0
        self._sizes: list[tuple[int, int]] = []

    def add(self, now_ms: int, size_bytes: int) -> None:
        self._sizes = [*self._sizes[-STEPS:], (now_ms, size_bytes)]
        self.period_ms = now_ms - self._sizes[0][0]
        self.grown_bytes = size_bytes - self._sizes[0][1]
        self.due_ms = now_ms + STEP_MS

    def steady_bytes(self) -> int:
        """Return the growth in `period_ms` at the rate of the period's slowest third."""
        steps = len(self._sizes) - 1
        if steps < PARTS:
            return 0
        sizes = [self._sizes[steps * part // PARTS][1] for part in range(PARTS + 1)]
        return PARTS * min([sizes[part + 1] - sizes[part] for part in range(PARTS)])

    def clear(self) -> None:
        """Start again, because loaded keys are no growth."""
        self._sizes = []
        self.grown_bytes = self.period_ms = self.due_ms = 0
