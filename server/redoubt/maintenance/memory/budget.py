"""Follows the hard limit, measures real memory, and answers whether a piece of work fits.

A measurement reads /proc and takes about 3 us. It runs at each tick, for each request to the budget, and
after a certain amount of input. That amount shrinks as memory nears the limit.

`redoubt.maintenance.memory.governor` subclasses `Budget`, and adds what the server does under pressure.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from redoubt.data.keyspace.memory import used_memory
from redoubt.hooks.memory import SHED_READERS, UNCHECKED_BYTES, UNLIMITED_BYTES, MemoryBudget, NoRoom
from redoubt.maintenance.memory.levels import Levels
from redoubt.maintenance.memory.reclaim import release_steps
from redoubt.resp.replies import CommandError

if TYPE_CHECKING:
    from redoubt.state.server import ServerState

# The most memory that one byte of a request can turn into, as when XADD creates many tiny streams.
AMPLIFICATION_MAX: Final = 64
# How long a request that does not fit may block the server while free pages are returned.
RELEASE_US_MAX: Final = 50_000


class Budget(MemoryBudget):
    """The memory budget of one server."""

    def __init__(self, state: ServerState, clock_us: Callable[[], int]) -> None:
        super().__init__()
        self.state = state
        self.clock_us = clock_us
        self.levels = Levels(0)

    def measure(self) -> int:
        """Return the real memory, including reservations, and update everything that follows from it."""
        levels = self.levels
        self.real_bytes = self.state.process.unreclaimable_bytes()
        self.peak_bytes = max(self.peak_bytes, self.real_bytes)
        taken = self.real_bytes + self.reserved_bytes
        self.is_tight = taken > levels.work
        self.is_overfull = taken > levels.overfull
        self.unmeasured_bytes_left = max(levels.writes - taken, levels.margin) // AMPLIFICATION_MAX
        return taken

    def available_bytes(self) -> int:
        return max(0, self.levels.work - self.measure()) if self.limit_bytes else UNLIMITED_BYTES

    def spare_bytes(self) -> int:
        if not self.limit_bytes:
            return UNLIMITED_BYTES
        dataset = self.state.config.maxmemory or self.limit_bytes // 2
        return max(
            self.levels.margin, self.levels.work - dataset - self.state.process.startup_unreclaimable_bytes()
        )

    def require(self, size_bytes: int, work: str) -> None:
        if self.limit_bytes and size_bytes > UNCHECKED_BYTES and size_bytes > self._work_room():
            self.release_now()
            missing_bytes = size_bytes - self._work_room()
            if missing_bytes > 0:
                raise NoRoom(self.refusal(work).text, missing_bytes)
        self.unmeasured_bytes_left -= size_bytes

    def require_for_command(self, size_bytes: int, work: str) -> None:
        # While writes wait, the end of a pass would shed memory, which must happen between commands.
        is_checked = self.limit_bytes > 0 and size_bytes > UNCHECKED_BYTES and not self.holds_writes
        if is_checked and self._work_room() < size_bytes < self.levels.work:
            self.reclaim_now()
        self.require(size_bytes, work)

    def require_growth(self, size_bytes: int) -> None:
        if not self.fits_growth(size_bytes):
            raise self.growth_refusal(size_bytes)

    def fits_growth(self, size_bytes: int) -> bool:
        if not self.limit_bytes:
            return True
        if size_bytes <= UNCHECKED_BYTES:
            self.unmeasured_bytes_left -= size_bytes
            if self.unmeasured_bytes_left < 0:
                self.measure()
                self.unmeasured_bytes_left = -1  # The next chance to call `check` must not be missed.
            return not self.is_overfull
        if self.growth_room() < size_bytes < self.levels.writes:
            self.reclaim_now()
        self.unmeasured_bytes_left -= size_bytes
        return size_bytes <= self.growth_room()

    def reserve(self, size_bytes: int) -> None:
        self.reserved_bytes += size_bytes
        self.update_guard()

    def update_guard(self) -> None:
        self.state.process.guard(self, max(self._work_level() - self.reserved_bytes, 0))

    def fits_copy(self, size_bytes: int) -> bool:
        return self.measure() - self.unwritten_bytes + size_bytes <= self.levels.overfull

    def refusal(self, work: str) -> CommandError:
        self.state.statistics.limit_refusals += 1
        return CommandError(
            b"OOM %b does not fit in the memory limit (%d bytes)" % (work.encode(), self.limit_bytes)
        )

    def _work_room(self) -> int:
        taken = self.measure()
        return self._work_level() - taken

    def _work_level(self) -> int:
        """Return the level up to which one command may allocate, according to the latest measurement.

        The dataset and its gaps may rest above `Levels.work` for good. All readers together then still get up
        to one margin, or no large value could be read again.
        """
        levels = self.levels
        if self.real_bytes + levels.margin <= levels.work:
            return levels.work
        readers = self.state.client_bytes + sum([each.held_bytes() for each in self.holders[SHED_READERS]])
        return max(levels.work, min(self.real_bytes - readers + levels.margin, levels.short))

    def growth_room(self) -> int:
        if not self.limit_bytes:
            return UNLIMITED_BYTES
        # A new Bloom filter counts as data at once, but becomes real memory only as its pages are written.
        promised = used_memory(self.state.keyspaces) + self.reserved_bytes
        return self.levels.writes - max(self.measure(), promised)

    def release_now(self) -> None:
        """Return free pages to the system. Nothing moves, so this may run in the middle of any command."""
        until_us = self.clock_us() + RELEASE_US_MAX
        for _ in release_steps(self.state, self.clock_us):
            if self.clock_us() > until_us:
                break
