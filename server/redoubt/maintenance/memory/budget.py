"""Follows the hard limit, measures real memory, and answers whether a piece of work fits.

A measurement reads /proc and takes about 3 us. It runs at each tick, for each request to the budget, and
after a certain amount of input. That amount shrinks as memory nears the limit.

Before the budget refuses a command, it returns free pages, compacts the heap and shortens the backlog. For a
write, and for a unit that has written, it also sheds the memory of holders and other clients.

`redoubt.maintenance.memory.governor` subclasses `Budget`, and adds what the server does between commands.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from redoubt.clients.shedding import shed_clients, sheddable_bytes
from redoubt.data.keyspace.memory import used_memory
from redoubt.data.time_slice import TimeSlice
from redoubt.hooks.memory import (
    SHED_BUFFERS,
    SHED_CACHES,
    SHED_READERS,
    UNCHECKED_BYTES,
    UNGUARDED,
    UNLIMITED_BYTES,
    MemoryBudget,
    NoRoom,
)
from redoubt.maintenance.memory.levels import Levels
from redoubt.maintenance.memory.reclaim import release_steps

if TYPE_CHECKING:
    from redoubt.state.server import ServerState

# The most memory that one byte of a request can turn into, as when XADD creates many tiny streams.
AMPLIFICATION_MAX: Final = 64
# How long a request that does not fit may block the server while free pages are returned.
RELEASE_US_MAX: Final = 50_000
# How long writes may wait while a client reads the part of its reply that lies above `Levels.reads`.
DELIVERY_MS_MAX: Final = 1000
NEVER_MS: Final = 1 << 60


class Budget(MemoryBudget):
    """The memory budget of one server."""

    def __init__(self, state: ServerState, clock_us: Callable[[], int]) -> None:
        super().__init__()
        self.state = state
        self.clock_us = clock_us
        self.levels = Levels(0)
        # After memory-limit was lowered, the levels that stop work lie this much higher, and follow real
        # memory down. The process can only shrink by evicting, compacting and applying its master's
        # evictions. Refusing or disconnecting ordinary clients meanwhile would gain nothing.
        self.grace_bytes = 0
        # What the running unit may write before the next measurement.
        self._unit_bytes_left = 0
        # The next tick sets this deadline, because the time stands still while a command builds its reply.
        self.delivery_until_ms = 0

    def measure(self) -> int:
        """Return the real memory, including reservations, and update everything that follows from it."""
        levels = self.levels
        self.real_bytes = self.state.process.unreclaimable_bytes()
        self.peak_bytes = max(self.peak_bytes, self.real_bytes)
        taken = self.real_bytes + self.reserved_bytes
        self.is_tight = taken > levels.work
        self.grace_bytes = min(self.grace_bytes, max(taken - levels.work, 0))
        self.is_overfull = taken > levels.overfull + self.grace_bytes
        self.is_critical = taken > levels.critical + self.grace_bytes
        self.unmeasured_bytes_left = max(levels.writes - taken, levels.margin) // AMPLIFICATION_MAX
        self._unit_bytes_left = self.unmeasured_bytes_left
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
        if self.limit_bytes and size_bytes > UNCHECKED_BYTES:
            taken_max = self.ceiling(self.levels.reads) - size_bytes
            if self.measure() > taken_max:
                self.release_now()
                if self.measure() > taken_max:
                    raise self.refusal(work)
        self.unmeasured_bytes_left -= size_bytes

    def require_for_command(self, size_bytes: int, work: str) -> None:
        if self.limit_bytes and size_bytes > UNCHECKED_BYTES:
            taken_max = self.ceiling(self.levels.reads) - size_bytes
            if not self._shrink_to(taken_max, self.unit.has_written, 0):
                raise self.refusal(work)
        self.unmeasured_bytes_left -= size_bytes

    def require_for_reply(self, size_bytes: int) -> None:
        # Writers that already wait come first, or a series of large replies could starve them.
        if not self.limit_bytes or size_bytes <= UNCHECKED_BYTES or self.holds_writes:
            self.require_for_command(size_bytes, "the reply")
            return
        if self.measure() + size_bytes > self.ceiling(self.levels.reads):
            if not self._shrink_to(self.ceiling(self.levels.replies) - size_bytes, self.unit.has_written, 0):
                raise self.refusal("the reply")
            self.delivery_until_ms = NEVER_MS
            self._guard_at(self.ceiling(self.levels.replies))
        self.unmeasured_bytes_left -= size_bytes

    def is_delivering(self) -> bool:
        """Return whether a recent reply may explain the memory above `Levels.reads`."""
        return self.state.now_ms < self.delivery_until_ms

    def fits_growth(self, size_bytes: int, writer_id: int = 0) -> bool:
        if not self.limit_bytes:
            return True
        if size_bytes > UNCHECKED_BYTES:
            return self._make_room(size_bytes, self.levels.writes, writer_id)
        if self.unit.is_running:
            return self.fits_next_write(size_bytes)
        self.unmeasured_bytes_left -= size_bytes
        if self.unmeasured_bytes_left < 0:
            self.measure()
            self.unmeasured_bytes_left = -1  # The next chance to call `check` must not be missed.
        return not self.is_overfull

    def compact_with(self, value: object, wanted_bytes: int) -> None:
        if not self.limit_bytes:
            return
        self.unstored_values.append(value)
        try:
            self._shrink_to(self.ceiling(self.levels.writes) - wanted_bytes, False, 0)
        finally:
            self.unstored_values.pop()

    def survives(self, size_bytes: int) -> bool:
        taken_max = self.levels.critical + self.grace_bytes - size_bytes
        return not self.limit_bytes or self._shrink_to(taken_max, True, 0)

    def can_continue_replay(self) -> bool:
        # Abandoning a small transaction would free nothing, whichever command has filled the memory.
        if not self.unit.replay_bytes_max:
            self.unit.replay_bytes_max = self.measure() + self.levels.step
        return self._shrink_to(max(self.unit.replay_bytes_max, self.levels.critical), True, 0)

    def can_begin_unit(self) -> bool:
        if not self.limit_bytes or self.unit.has_written:
            return True
        return self.measure() <= self.ceiling(self.levels.overfull) and self.stays_loadable(self.levels.step)

    def fits_next_write(self, size_bytes: int) -> bool:
        self.unmeasured_bytes_left -= size_bytes
        self._unit_bytes_left -= size_bytes
        if self._unit_bytes_left >= 0 and not self.is_overfull:
            return True
        # The arguments are already in memory. A command that copies a large argument asks for itself.
        return self._make_room(min(size_bytes, UNCHECKED_BYTES), self.levels.overfull, 0)

    def fits_propagation(self, size_bytes: int) -> bool:
        self._unit_bytes_left -= size_bytes
        # The extra step lets a script delete what a stopped script has left.
        return self._unit_bytes_left >= 0 or self._shrink_to(self._unit_level() + self.levels.step, True, 0)

    def growth_room(self) -> int:
        if not self.limit_bytes:
            return UNLIMITED_BYTES
        promised = used_memory(self.state.keyspaces) + self.reserved_bytes
        return self.ceiling(self.levels.writes) - max(self.measure(), promised)

    def ceiling(self, level: int) -> int:
        """Return the level of the running work. Only an imminent kill stops a unit that has written."""
        return self._unit_level() if self.unit.has_written else level + self.grace_bytes

    def _unit_level(self) -> int:
        return self.levels.units + self.grace_bytes

    def reserve(self, size_bytes: int) -> None:
        self.reserved_bytes += size_bytes
        self.update_guard()

    def update_guard(self) -> None:
        self._guard_at(
            (self.levels.replies if self.is_delivering() else self.levels.reads) + self.grace_bytes
        )

    def prepare_retry(self, attempts: int, must_finish: bool) -> bool:
        if attempts == 1:  # The guard cannot tell gaps from used memory.
            self._trim(UNLIMITED_BYTES)
            self.release_now()
            self.compact_now()
        elif must_finish and attempts == 2 and self.shed(UNLIMITED_BYTES, 0):  # The need is unknown.
            self.release_now()
        else:
            return False
        if must_finish:
            self._guard_at(self._unit_level())
        return True

    def refusal(self, work: str) -> NoRoom:
        self.state.statistics.limit_refusals += 1
        self.unit.was_refused = True
        return NoRoom(
            b"OOM %b does not fit in the memory limit (%d bytes)" % (work.encode(), self.limit_bytes)
        )

    def _guard_at(self, level: int) -> None:
        self.state.process.guard(self, max(level - self.reserved_bytes, 0))

    # Making room.

    def stays_loadable(self, size_bytes: int) -> bool:
        state = self.state
        loaded_bytes = used_memory(state.keyspaces) + state.process.startup_unreclaimable_bytes()
        return not self.limit_bytes or loaded_bytes + size_bytes <= self._unit_level() - self.levels.step

    def _make_room(self, size_bytes: int, level: int, writer_id: int) -> bool:
        taken_max = self.ceiling(level) - size_bytes
        fits = self.stays_loadable(size_bytes) and self._shrink_to(taken_max, True, writer_id)
        self.unmeasured_bytes_left = -1  # `check` must see the result of the write.
        return fits

    def _shrink_to(self, taken_max: int, may_shed: bool, spared_id: int) -> bool:
        """Free memory, the cheapest first, until at most `taken_max` is taken. Return whether that worked."""
        if self.measure() <= taken_max:
            return True
        if taken_max < 0:
            return False
        guard_state, self.guard_state = self.guard_state, UNGUARDED  # No step may be stopped halfway.
        self.release_now()
        if self.measure() > taken_max:
            self.compact_now()
        if 0 < self.measure() - taken_max <= self.held_bytes():
            self._trim(self.measure() - taken_max + self.levels.step)
            self.release_now()
        # Nobody loses anything for work that cannot fit anyway. A buffer can refer to stored values, so
        # shedding may free less than it promises.
        while may_shed and 0 < self.measure() - taken_max <= self._sheddable_bytes(spared_id):
            may_shed = self.shed(self.measure() - taken_max + self.levels.step, spared_id) > 0
            self.release_now()
        self.guard_state = guard_state
        return self.measure() <= taken_max

    def _trim(self, wanted_bytes: int) -> None:
        for holder in self.holders[SHED_BUFFERS]:
            holder.trim(wanted_bytes)

    def _sheddable_bytes(self, spared_id: int) -> int:
        return self.held_bytes() + sheddable_bytes(self.state, True, spared_id)

    def shed(self, wanted_bytes: int, spared_id: int) -> int:
        """Take memory from the holders and the clients, the least valuable first. Return the amount."""
        shed_bytes = 0
        for order in (SHED_CACHES, SHED_READERS, SHED_BUFFERS):
            for holder in self.holders[order]:
                held = holder.held_bytes()
                if held and shed_bytes < wanted_bytes:
                    holder.shed(wanted_bytes - shed_bytes)
                    shed_bytes += held - holder.held_bytes()
            if order == SHED_READERS:
                shed_bytes += shed_clients(self.state, wanted_bytes - shed_bytes, True, spared_id)
        return shed_bytes

    def compact_now(self) -> None:
        """Compact the heap for the running command, and block the server meanwhile."""
        raise AssertionError

    def release_now(self) -> None:
        """Return free pages to the system. Nothing moves, so this may run in the middle of any command."""
        TimeSlice(self.clock_us, RELEASE_US_MAX).advance(release_steps(self.state, self.clock_us))
