"""Keeps real memory below the hard limit, and gives up the least valuable memory first.

The overhead is the real memory that the dataset does not explain: gaps in the heap, buffers and running work.
When the overhead has grown, a pass reclaims memory in the background (`redoubt.maintenance.memory.reclaim`).
If memory keeps growing above `Levels.reclaim`, the pass gets most of the time, which slows the writers.
If they still reach `Levels.writes`, they wait for the pass. They get no error, because their data
may well fit. If the pass then ends above that level, the governor escalates:

1. The holders shed their memory, and the clients with the largest buffers are disconnected. Another pass
   follows, to return what they held.
2. Only the dataset is left, and gets a limit below maxmemory (`redoubt.maintenance.memory.dataset_limit`).

A replica can neither evict nor refuse. It waits like a writer, and reports `capacity_bytes` to its master,
which limits the dataset for both. As a last resort, the replica keeps its copy and applies only deletions.

    phase        a pass runs   writes wait   next
    IDLE         no            no            BACKGROUND or DECIDING
    BACKGROUND   yes           no            IDLE, or HOLDING if writers outrun the pass
    HOLDING      yes           yes           DECIDING, if memory is still short at the end
    DECIDING     yes           yes           step 1 and another pass, or step 2
    WAITING      no            yes           IDLE, when `_must_keep_waiting` ends

Writers leave new gaps behind a running pass, so only a pass during which they waited throughout (DECIDING)
can justify the two steps. Any pass lets the writers go as soon as they have room.

`taken` always means real memory plus reservations. `levels.py` has the thresholds.
Decision 0042 gives the reasons.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from redoubt.clients import pauses
from redoubt.clients.shedding import is_waiting_to_write, result_bytes, shed_clients, sheddable_bytes
from redoubt.command_table.gates import GATE_LOADING, GATE_OVERFULL
from redoubt.data.keyspace.memory import used_memory
from redoubt.data.time_slice import TimeSlice
from redoubt.hooks.memory import (
    LIMITING,
    NO_PRESSURE,
    RECLAIMING,
    UNLIMITED_BYTES,
)
from redoubt.maintenance.memory.budget import DELIVERY_MS_MAX, Budget
from redoubt.maintenance.memory.dataset_limit import DatasetLimit, data_bytes, lower_limit
from redoubt.maintenance.memory.levels import Levels
from redoubt.maintenance.memory.reclaim import Reclaim
from redoubt.state.scheduler import Backlog

if TYPE_CHECKING:
    from redoubt.state.server import ServerState

log = logging.getLogger("redoubt")

IDLE: Final = 0
BACKGROUND: Final = 1
HOLDING: Final = 2
DECIDING: Final = 3
WAITING: Final = 4

# Without pressure, the pause after a pass is this multiple of its duration, which bounds its CPU time.
PAUSE_FACTOR: Final = 100
PAUSE_MS_MIN: Final = 1000
# The kernel's share of shed memory is measured only at the next tick. Until then, a pass proves nothing.
SHEDDING_MS: Final = 100
# New clients could otherwise replace the disconnected ones forever, and starve the writers.
SHEDDING_WAIT_MS_MAX: Final = 2000
# The pass that was running, a deciding pass, and a pass that returns what was shed.
BLOCKING_PASSES_MAX: Final = 3
# How long a large command may wait for a pass, during which the server does nothing else.
BLOCKING_US_MAX: Final = 500_000


class Governor(Budget):
    """Acts on the real memory of one server."""

    def __init__(self, state: ServerState, clock_us: Callable[[], int]) -> None:
        super().__init__(state, clock_us)
        # Called when `limit_bytes` or `dataset_limit_bytes` has changed.
        self.on_limit: Callable[[], object] | None = None
        self.phase = IDLE
        self.reclaim: Reclaim | None = None
        self._job = state.scheduler.register("compaction", self._run_job)
        # The size of the dataset when the pass began.
        self._pass_data_bytes = 0
        self._pass_real_bytes_min = 0  # the lowest real memory during the pass
        self._dataset = DatasetLimit(state, self.levels)
        # The lowest overhead and the lowest real memory since the last pass ended.
        self._settled_overhead = 0
        self._settled_bytes = 0
        self._quiet_until_ms = 0
        # The last pass cut its pause short, and may have left the compaction to a regular pass.
        self._was_early = False
        self._shedding_until_ms = 0
        # When all clients were last measured, which takes too long to repeat within a millisecond.
        self._shed_clients_ms = 0
        self._holding_since_ms = 0
        # The limit was lowered, so replaying the AOF may pass through a dataset that no longer fits.
        self._is_log_oversized = False
        self._has_warned_of_load = False
        state.config.on_change("memory-limit", self.limit_error)
        state.config.on_change("maxmemory-overcommit-percent", self._follow_overcommit)
        for name in ("memory-limit", "memory-limit-from-cgroup"):
            state.config.on_change(name, self.follow_limit)
        self.follow_limit()

    def limit_error(self) -> str:
        """Return why memory-limit cannot work, or "". A forgotten unit would otherwise evict every key."""
        needed = self.state.process.startup_unreclaimable_bytes()
        if 0 < self.state.config.memory_limit <= needed:
            return f"memory-limit must exceed the {needed} bytes that the server needs without data"
        return ""

    def follow_limit(self) -> str:
        """Adopt the lower of the directive and the cgroup's limit."""
        config, process = self.state.config, self.state.process
        of_cgroup = process.container_limit_bytes() if config.memory_limit_from_cgroup else 0
        limit = lower_limit(config.memory_limit, of_cgroup)
        if limit != self.limit_bytes:
            log.info("The memory limit is %d bytes", limit)
            self._is_log_oversized = 0 < limit < self.limit_bytes
            is_lowered = 0 < limit < max(self.limit_bytes, process.unreclaimable_bytes())
            self.grace_bytes = UNLIMITED_BYTES if is_lowered else 0
            self.limit_bytes = limit
            self.levels = Levels(limit)
            self._dataset = DatasetLimit(self.state, self.levels)
            self._settled_bytes = self._quiet_until_ms = 0
            self._settled_overhead = process.startup_unreclaimable_bytes()
            self.capacity_bytes = max(self.levels.work - self._settled_overhead, 1) if limit else 0
            self.unmeasured_bytes_left = 0 if limit else UNLIMITED_BYTES
            self.is_tight = self.is_overfull = self.is_critical = False
            self._set_overfull_gate()
            self._release_writes()
            if self.on_limit is not None:
                self.on_limit()
        if of_cgroup:
            self.grace_bytes = min(self.grace_bytes, of_cgroup - limit)
        process.govern(limit, counts_cgroup=limit > 0 and limit == of_cgroup)
        return ""

    def _follow_overcommit(self) -> str:
        self.apply_dataset_limit()
        return ""

    def tick(self) -> None:
        """Follow the limit, raise the limits of the dataset, and start a pass if one is due."""
        self.follow_limit()
        self.delivery_until_ms = min(self.delivery_until_ms, self.state.now_ms + DELIVERY_MS_MAX)
        if self.limit_bytes:
            self.check()
            taken = self.real_bytes + self.reserved_bytes
            self._relax(taken)
            if (taken > self.levels.reclaim or self._was_early) and self.state.now_ms >= self._quiet_until_ms:
                self._begin_pass()
        else:
            self.state.scripting.limit_memory(UNLIMITED_BYTES)
        if self.reclaim is not None:
            self.state.wake(self._job)
        self.update_guard()
        self.state.process.allow_huge_pages(not self.limit_bytes or self.real_bytes <= self.levels.reclaim)
        self.apply_dataset_limit()
        if self._is_log_oversized and self.real_bytes <= self.levels.work:
            self._is_log_oversized = False
            if self.state.log.is_on:
                self.state.log.schedule()

    def check(self) -> None:
        if not self.limit_bytes:
            self.unmeasured_bytes_left = UNLIMITED_BYTES
            return
        state, levels = self.state, self.levels
        taken = self.measure()
        self._settled_bytes = min(self._settled_bytes, taken)
        self._set_overfull_gate()
        if self.is_overfull and state.now_ms != self._shed_clients_ms:
            self._shed_clients_ms = state.now_ms
            # Making the writers wait does not stop the buffers of clients from growing. But a compaction can
            # also cross this level for a moment, and a few small buffers are then not worth a disconnection.
            if sheddable_bytes(state, spares_waiting=False) > levels.step:
                shed_clients(state, taken - levels.writes, spares_waiting=False)
                self._shedding_until_ms = state.now_ms + SHEDDING_MS
        if taken > self._holding_level():
            self._hold_writes()
        elif self._has_overhead_grown(taken):
            self._begin_pass()
        if taken > levels.reclaim:
            self.run_slice()
        state.scripting.limit_memory(max(levels.reads + self.grace_bytes - taken, 0))

    def make_way(self) -> None:
        self.check()
        for _ in range(BLOCKING_PASSES_MAX):
            reclaim = self.reclaim
            while self.holds_writes and reclaim is not None and reclaim is self.reclaim:
                self.run_slice()
                self._report_long_work()
        fits = self.real_bytes + self.reserved_bytes <= self.levels.writes
        if not fits and self.state.gates & GATE_LOADING and not self._has_warned_of_load:
            self._has_warned_of_load = True
            log.warning(
                "The data being loaded is near the memory limit (%d bytes). If the load fails, start the "
                "server with a higher limit. With an AOF, run BGREWRITEAOF before you lower it again.",
                self.limit_bytes,
            )

    def compact_now(self) -> None:
        # A client that repeats an oversized command must not block the server each time.
        if self.measure() - data_bytes(self.state) - self._settled_overhead >= self.levels.step:
            self._begin_pass()
        reclaim, time_slice = self.reclaim, TimeSlice(self.clock_us, BLOCKING_US_MAX)
        if reclaim is None:
            return
        reclaim.is_urgent = True
        while self._continue(reclaim):
            self._report_long_work()
            if time_slice.is_over() and not self.unit.has_written:
                return
        # The command's own memory is temporary, so this pass does not show what fits.
        self._settled_overhead = self.measure() - data_bytes(self.state)
        self.reclaim = None
        self._enter(DECIDING if self.holds_writes else IDLE)

    def _report_long_work(self) -> None:
        now_us = self.clock_us()
        self.state.dispatcher.long_work.report(self.state.process, now_us, now_us)

    def hold_refused_write(self) -> bool:
        if self.measure() <= self._holding_level():
            return False
        self._hold_writes()
        self.state.statistics.limit_refusals -= 1
        return True

    def run_slice(self) -> None:
        """Continue the running pass, and let the writers go as soon as they have room."""
        reclaim = self.reclaim
        if reclaim is None:
            return
        if not self._continue(reclaim):
            self._end_pass(reclaim)
        elif self.real_bytes + self.reserved_bytes < self.levels.reads - self.levels.step:
            self._release_writes()

    def is_exhausted(self) -> bool:
        return self.phase == WAITING and self.is_critical

    def exhausted_container_bytes(self) -> int:
        if self.real_bytes <= self.levels.critical or not self.state.config.memory_limit_from_cgroup:
            return 0
        limit = self.state.process.container_limit_bytes()
        return limit if self.real_bytes > Levels(limit).critical else 0

    def _run_job(self) -> Backlog:
        self.run_slice()
        if self.reclaim is None:
            return Backlog.NONE
        # A slab is free only when its last block has moved, so held writers would wait for most of the walk.
        self._pass_real_bytes_min = min(self._pass_real_bytes_min, self.real_bytes)
        is_outrun = self.real_bytes > max(self.levels.reclaim, self._pass_real_bytes_min + self.levels.step)
        return Backlog.CRITICAL if self.holds_writes or is_outrun else Backlog.SMALL

    def pressure(self) -> int:
        limit = self.dataset_limit_bytes
        if self.holds_writes or 0 < limit < used_memory(self.state.keyspaces) + self.levels.step:
            return LIMITING
        return NO_PRESSURE if self.phase == IDLE else RECLAIMING

    def apply_dataset_limit(self) -> None:
        limit = self._dataset.size_bytes()
        if limit != self.dataset_limit_bytes:
            self.dataset_limit_bytes = limit
            if self.on_limit is not None:
                self.on_limit()

    # Phases.

    def _enter(self, phase: int) -> None:
        """Change the phase. This alone starts a pass, and makes writers wait or continue."""
        state = self.state
        self.phase = phase
        if self.reclaim is None and phase not in (IDLE, WAITING):
            self.reclaim = Reclaim(state, self.clock_us, self.levels, state.now_ms < self._quiet_until_ms)
            self._pass_data_bytes = data_bytes(state)
            self._pass_real_bytes_min = self.real_bytes
        holds_writes = phase not in (IDLE, BACKGROUND)
        if self.reclaim is not None:
            self.reclaim.is_urgent = holds_writes
            state.wake(self._job)
        if holds_writes == self.holds_writes:
            return
        self.holds_writes = holds_writes
        if holds_writes:
            self._holding_since_ms = state.now_ms
        else:
            state.statistics.limit_wait_ms += state.now_ms - self._holding_since_ms
            pauses.retry_postponed(state)
        state.replication.follow_memory()

    def _begin_pass(self) -> None:
        if self.phase in (IDLE, WAITING):
            self._enter(BACKGROUND if self.phase == IDLE else DECIDING)

    def _hold_writes(self) -> None:
        if self.phase in (IDLE, BACKGROUND):
            self._enter(DECIDING if self.phase == IDLE else HOLDING)

    def _release_writes(self) -> None:
        self._enter(IDLE if self.reclaim is None else BACKGROUND)

    # Passes.

    def _has_overhead_grown(self, taken: int) -> bool:
        """Return whether a background pass would gain enough. Only pressure cuts the pause short."""
        overhead = taken - data_bytes(self.state)
        self._settled_overhead = min(self._settled_overhead, overhead)
        growth = overhead - self._settled_overhead
        if self.state.now_ms >= self._quiet_until_ms:
            return growth > self.levels.step
        return taken > self.levels.reclaim and growth > self.levels.margin

    def _continue(self, reclaim: Reclaim) -> bool:
        """Run one time slice of the pass. Return whether more remains."""
        has_more = reclaim.run_slice()
        if self.limit_bytes and self.measure() > self._stop_level():
            reclaim.is_compacting = False  # Copies fill pages before the originals' slabs are empty.
        return has_more

    def _end_pass(self, reclaim: Reclaim) -> None:
        """Choose what follows: another pass, a wait for relief, or a new limit for the dataset."""
        state = self.state
        # Deletions do not wait, so the pass may have missed the memory that they freed.
        was_deciding = self.phase == DECIDING and data_bytes(state) > self._pass_data_bytes - self.levels.step
        self.reclaim = None
        self._enter(WAITING if self.holds_writes else IDLE)
        self._was_early = reclaim.is_early
        self._quiet_until_ms = state.now_ms + max(PAUSE_MS_MIN, PAUSE_FACTOR * reclaim.spent_us // 1000)
        if not self.limit_bytes:
            return
        # The input of waiting writers is freed by letting them go, and not by anything else.
        waiting = [session for session in state.blocking.postponed.values() if is_waiting_to_write(session)]
        taken = self.measure() - sum([session.input_bytes() for session in waiting])
        is_short = self.holds_writes and taken > self.levels.reads
        if is_short and (not was_deciding or self.is_delivering() or self._keeps_shedding(taken)):
            self._enter(DECIDING)
            return
        self._settled_overhead = taken - data_bytes(state)
        if not self._is_relief_coming(taken):
            self._settled_bytes = taken
            # The gaps and buffers of a full sync end with it, so they do not show what a replica can hold.
            if was_deciding and not state.replication.side_keyspaces():
                self.capacity_bytes = self._dataset.capacity_bytes(taken)
                state.replication.follow_memory()
            if is_short and taken - state.replication.unapplied_bytes() > self.levels.reads:
                self._dataset.impose(taken)
                self.apply_dataset_limit()
        self._relax(taken)

    def _keeps_shedding(self, taken: int) -> bool:
        """Take step 1. Return whether another pass must first show what the shed memory has gained."""
        state = self.state
        if state.now_ms >= self._shedding_until_ms:
            evicted_clients = state.statistics.evicted_clients
            has_gained = self.shed(taken - self.levels.work, 0) > self.levels.step
            may_wait = state.now_ms - self._holding_since_ms < SHEDDING_WAIT_MS_MAX
            if has_gained or (may_wait and state.statistics.evicted_clients != evicted_clients):
                self._shedding_until_ms = state.now_ms + SHEDDING_MS
        return state.now_ms < self._shedding_until_ms

    def _relax(self, taken: int) -> None:
        """Raise the limits of the dataset, and end a wait that has no more reason."""
        gain_bytes = max(self._dataset.capacity_bytes(taken) - self.capacity_bytes, 0)
        self.capacity_bytes += gain_bytes
        if gain_bytes > self.levels.step:
            self.state.replication.follow_memory()  # The master may be refusing writes.
        self._dataset.relax(taken)
        if self.phase == WAITING and not self._must_keep_waiting(taken):
            self._release_writes()

    # Writers.

    def _set_overfull_gate(self) -> None:
        if self.is_overfull != bool(self.state.gates & GATE_OVERFULL):
            self.state.set_gate(GATE_OVERFULL, self.is_overfull)

    def _stop_level(self) -> int:
        return self.levels.critical + self.grace_bytes

    def _holding_level(self) -> int:
        """Return the level above which writes wait. A pass that gained nothing is not repeated at once."""
        return min(max(self.levels.writes, self._settled_bytes + self.levels.step), self._stop_level())

    def _must_keep_waiting(self, taken: int) -> bool:
        """Return whether writes wait although no pass runs. A master's policy handles all other cases."""
        replication = self.state.replication
        if taken > self._stop_level() and (replication.is_replica or replication.is_standby):
            return True
        return taken > self.levels.writes and self._is_relief_coming(taken)

    def _is_relief_coming(self, taken: int) -> bool:
        """Return whether a snapshot or unwritten output is to blame. If so, the dataset need not shrink."""
        state, levels = self.state, self.levels
        startup_bytes = state.process.startup_unreclaimable_bytes()
        if taken <= levels.work or used_memory(state.keyspaces) + startup_bytes > levels.work:
            return False
        in_transit = state.replication.retained_bytes() + state.log.unwritten_bytes() + result_bytes(state)
        in_transit += state.process.unwritten_file_bytes()
        return in_transit > levels.step or any(keyspace.snapshots for keyspace in state.keyspaces)
