"""The recent commands of each hash slot, from a sample that is cheap enough to be always on.

The dispatcher supplies one command in about 512. The operator uses the result to spread busy slots, and to
recognize a hot slot that more shards cannot relieve. The counts cover the last one to two minutes.
"""

from __future__ import annotations

from array import array
from random import Random
from typing import Final

from redoubt.data.key_slot import SLOTS

COMMANDS_PER_SAMPLE: Final = 512
PERIOD_MS: Final = 60_000
# With fewer samples, any slot can seem to be hot.
SAMPLES_MIN: Final = 32


class Period:
    """The samples of one minute."""

    def __init__(self, number: int) -> None:
        self.number = number
        self.total = 0
        self.busiest = 0
        self._counts = array("I")  # An idle server needs no table.

    def add(self, slot: int) -> None:
        if not self.total:
            self._counts = array("I", bytes(4 * SLOTS))
        self.total += 1
        self._counts[slot] += 1
        if self._counts[slot] > self._counts[self.busiest]:
            self.busiest = slot

    def count(self, slot: int) -> int:
        return self._counts[slot] if self.total else 0


class SlotLoad:
    """The samples of the current and the previous minute."""

    def __init__(self) -> None:
        self._current = Period(0)
        self._previous = Period(0)
        self._draw = Random(0).random

    def next_distance(self) -> int:
        """Return the commands until the next sample. A fixed distance could match a client's loop."""
        return int(COMMANDS_PER_SAMPLE * (0.5 + self._draw()))

    def add(self, slot: int, now_ms: int) -> None:
        self._advance(now_ms)
        self._current.add(slot)

    def commands_per_minute(self, slot: int, now_ms: int) -> int:
        self._advance(now_ms)
        return self._count(slot) * COMMANDS_PER_SAMPLE * 60_000 // (PERIOD_MS + now_ms % PERIOD_MS)

    def busiest(self, now_ms: int) -> tuple[int, float]:
        """Return the busiest slot and its share of the commands with keys. The share is 0 if unknown."""
        self._advance(now_ms)
        first, second = self._current.busiest, self._previous.busiest
        slot = first if self._count(first) >= self._count(second) else second
        total = self._current.total + self._previous.total
        return slot, self._count(slot) / total if total >= SAMPLES_MIN else 0.0

    def _count(self, slot: int) -> int:
        return self._current.count(slot) + self._previous.count(slot)

    def _advance(self, now_ms: int) -> None:
        number = now_ms // PERIOD_MS
        if number != self._current.number:
            self._previous = self._current if number == self._current.number + 1 else Period(0)
            self._current = Period(number)
