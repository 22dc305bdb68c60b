"""The growth of the dataset in the last half hour, for INFO cache.

The server keeps this history, so that `kubectl redoubt memory` can forecast without Prometheus.
"""

from __future__ import annotations

from typing import Final

STEP_MS: Final = 30_000
STEPS: Final = 60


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

    def clear(self) -> None:
        """Start again, because loaded keys are no growth."""
        self._sizes = []
        self.grown_bytes = self.period_ms = self.due_ms = 0
