"""The deadline of a piece of work that keeps all clients waiting.

Work checks the deadline between small steps. It must also limit the number of its steps, because the clock
stands still in unit tests. `redoubt.state.scheduler` decides how many time slices a background job gets.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Final

# With one more step of 0.2 ms, a client waits for less than a millisecond.
SLICE_US: Final = 500


class TimeSlice:
    """A time slice that begins now."""

    def __init__(self, clock_us: Callable[[], int], duration_us: int = SLICE_US) -> None:
        self._clock_us = clock_us
        self._began_us = clock_us()
        self._duration_us = duration_us

    def used_us(self) -> int:
        return self._clock_us() - self._began_us

    def is_over(self, owed_us: int = 0) -> bool:
        """Return whether the work must pause. `owed_us` is the time that it needs to wind up."""
        return self.used_us() + owed_us >= self._duration_us

    def repeat(self, step: Callable[[], bool], steps_max: int) -> bool:
        """Call `step` until it returns False or the slice ends. Return whether work remains."""
        for _ in range(steps_max):
            if not step():
                return False
            if self.is_over():
                break
        return True

    def advance(self, steps: Iterator[None], steps_max: int = 0) -> bool:
        """Like `repeat`, for a generator that yields between its steps. A limit of 0 is no limit."""
        return any(count == steps_max or self.is_over() for count, _ in enumerate(steps, 1))
