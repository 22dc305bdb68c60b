"""Keeps real memory below the hard limit, and gives up the least valuable memory first.

The overhead is the real memory that the dataset does not explain: gaps in the heap, buffers and running work.
When the overhead has grown, a pass reclaims memory in the background (`redoubt.maintenance.memory.reclaim`).
If writers outrun the pass and reach `Levels.writes`, they wait for it. They get no error, because their data
may well fit. If the pass then ends above that level, the governor escalates:

1. The holders shed their memory, and the clients with the largest buffers are disconnected. Another pass
   follows, to return what they held.
2. Only the dataset is left. `dataset_limit_bytes` then takes the place of maxmemory, so the eviction policy
   evicts keys or refuses writes. That limit rises again at each tick, as far as real memory allows.

A replica can neither evict nor refuse. It waits like a writer, and reports `capacity_bytes` to its master,
which limits the dataset for both. As a last resort, the replica stops applying writes and keeps its copy.

Three attributes make up the state:

    state        reclaim   holds_writes   _is_pass_conclusive   next
    idle         None      False          False                 background or holding
    background   a pass    False          False                 idle, or holding if writers outrun the pass
    holding      a pass    True           False                 deciding, if memory is still short at the end
    deciding     a pass    True           True                  step 1 and another pass, or step 2
    waiting      None      True           any                   idle, when `_must_keep_waiting` ends

Writers leave new gaps behind a running pass, so only a pass during which they waited throughout can justify
the two steps. Any pass lets the writers go as soon as they have room.

`taken` always means real memory plus reservations. `levels.py` has the thresholds.
Decision 0042 gives the reasons.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from redoubt.clients import pauses
from redoubt.clients.shedding import is_waiting_to_write, shed_clients, sheddable_bytes
from redoubt.command_table.gates import GATE_LOADING, GATE_OVERFULL
from redoubt.data.keyspace.memory import used_memory
from redoubt.hooks.memory import (
    LIMITING,
    NO_PRESSURE,
    RECLAIMING,
    SHED_BUFFERS,
    SHED_CACHES,
    SHED_READERS,
    UNGUARDED,
    UNLIMITED_BYTES,
)
from redoubt.maintenance.memory.budget import Budget
from redoubt.maintenance.memory.levels import Levels
from redoubt.maintenance.memory.reclaim import Reclaim

if TYPE_CHECKING:
    from redoubt.state.server import ServerState

log = logging.getLogger("redoubt")

# Without pressure, the pause after a pass is this multiple of its duration, which bounds its CPU time.
PAUSE_FACTOR: Final = 100
PAUSE_MS_MIN: Final = 1000
# The buffers of a closed connection are freed in a later iteration. Until then, a pass proves nothing.
SHEDDING_MS: Final = 50
DISCONNECTING_MS_MAX: Final = 2000
# The pass that was running, a conclusive pass, and a pass that returns what was shed.
BLOCKING_PASSES_MAX: Final = 3
# How long a large command may wait for a pass, during which the server does nothing else.
BLOCKING_US_MAX: Final = 500_000


class Governor(Budget):
    """Acts on the real memory of one server."""

    def __init__(self, state: ServerState, clock_us: Callable[[], int]) -> None:
        super().__init__(state, clock_us)
        # Called when `limit_bytes` or `dataset_limit_bytes` has changed.
        self.on_limit: Callable[[], object] | None = None
        self.reclaim: Reclaim | None = None
        # The dataset limit that this server's own memory imposes, or 0.
        self._own_limit_bytes = 0
        # The lowest overhead and the lowest real memory since the last pass ended.
        self._settled_overhead = 0
        self._settled_bytes = 0
        self._quiet_until_ms = 0
        self._shedding_until_ms = 0
        # When all clients were last measured, which takes too long to repeat within a millisecond.
        self._shed_clients_ms = 0
        self._evicted_clients = 0
        self._holding_since_ms = 0
        # Whether writes have waited since the running pass began. Only then does its result show what fits.
        self._is_pass_conclusive = False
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
        limit = _lower(config.memory_limit, of_cgroup)
        if limit != self.limit_bytes:
            log.info("The memory limit is %d bytes", limit)
            self._is_log_oversized = 0 < limit < self.limit_bytes
            self.limit_bytes = limit
            self.levels = Levels(limit)
            self._own_limit_bytes = self._settled_bytes = self._quiet_until_ms = 0
            self._settled_overhead = process.startup_unreclaimable_bytes()
            self.capacity_bytes = max(self.levels.work - self._settled_overhead, 1) if limit else 0
            self.unmeasured_bytes_left = 0 if limit else UNLIMITED_BYTES
            self.is_tight = self.is_overfull = False
            self._set_overfull_gate()
            self._release_writes()
            if self.on_limit is not None:
                self.on_limit()
        process.govern(limit, counts_cgroup=limit > 0 and limit == of_cgroup)
        return ""

    def _follow_overcommit(self) -> str:
        self.apply_dataset_limit()
        return ""

    def tick(self) -> None:
        """Follow the limit, raise the limits of the dataset, and start a pass if one is due."""
        self.follow_limit()
        self.output_written()
        if self.limit_bytes:
            self.check()
            taken = self.real_bytes + self.reserved_bytes
            self._relax(taken)
            if taken > self.levels.reclaim and self.state.now_ms >= self._quiet_until_ms:
                self._begin_pass()
        else:
            self.state.scripting.limit_memory(UNLIMITED_BYTES)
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
        levels = self.levels
        taken = self.measure()
        self._settled_bytes = min(self._settled_bytes, taken)
        self._set_overfull_gate()
        if self.is_overfull and self.state.now_ms != self._shed_clients_ms:
            self._shed_clients_ms = self.state.now_ms
            # Making the writers wait does not stop the buffers of clients from growing. But a compaction can
            # also cross this level for a moment, and a few small buffers are then not worth a disconnection.
            if sheddable_bytes(self.state, spares_waiting=False) > levels.margin // 4:
                self._note_shed(shed_clients(self.state, taken - levels.writes, spares_waiting=False))
        if taken > self._holding_level():
            self._hold_writes()
        elif self._has_overhead_grown(taken):
            self._begin_pass()
        if self.reclaim is not None and taken > levels.reclaim:
            self.run_slice()
        self.state.scripting.limit_memory(max(levels.writes - taken, 0))

    def make_way(self, keep_alive: Callable[[], object] | None) -> bool:
        self.check()
        for _ in range(BLOCKING_PASSES_MAX):
            reclaim = self.reclaim
            while self.holds_writes and reclaim is not None and reclaim is self.reclaim:
                self.run_slice()
                if keep_alive is not None:
                    keep_alive()
        fits = self.real_bytes + self.reserved_bytes <= self.levels.writes
        if not fits and self.state.gates & GATE_LOADING and not self._has_warned_of_load:
            self._has_warned_of_load = True
            log.warning(
                "The data being loaded is near the memory limit (%d bytes). If the server is killed, start "
                "it with a higher limit. With an AOF, run BGREWRITEAOF before you lower the limit again.",
                self.limit_bytes,
            )
        return fits

    def reclaim_now(self) -> None:
        overhead = self.measure() - self._data_bytes()
        # A client that repeats an oversized command must not block the server each time.
        if overhead - self._settled_overhead >= self.levels.margin // 4:
            self._begin_pass()
        reclaim, until_us = self.reclaim, self.clock_us() + BLOCKING_US_MAX
        guard_state, self.guard_state = self.guard_state, UNGUARDED  # A pass must not be stopped halfway.
        while reclaim is not None and reclaim is self.reclaim and self.clock_us() < until_us:
            self.run_slice()
        self.guard_state = guard_state
        self.update_guard()

    def shed_for(self, missing_bytes: int, writer_id: int) -> bool:
        state = self.state
        if state.now_ms >= self._shedding_until_ms:
            wanted_bytes = missing_bytes + self.levels.margin // 4
            if wanted_bytes > sheddable_bytes(state, spares_waiting=True, spared_id=writer_id):
                return False  # Nobody loses a connection for a write that cannot fit anyway.
            shed_clients(state, wanted_bytes, spares_waiting=True, spared_id=writer_id)
            self._shedding_until_ms = state.now_ms + SHEDDING_MS
        return True

    def hold_for(self, missing_bytes: int, writer_id: int) -> bool:
        if self.measure() <= self._holding_level() and not self.shed_for(missing_bytes, writer_id):
            return False
        self._hold_writes()
        self.state.statistics.limit_refusals -= 1
        return True

    def run_slice(self) -> None:
        """Continue the running pass, and let the writers go as soon as they have room."""
        reclaim = self.reclaim
        if reclaim is None:
            return
        if not reclaim.run_slice():
            self._end_pass(reclaim)
        elif self.limit_bytes:
            taken = self.measure()
            if taken > self.levels.critical:
                reclaim.is_compacting = False  # Copies fill pages before the originals' slabs are empty.
            elif taken < self.levels.writes - self.levels.margin // 2:
                self._release_writes()

    def pressure(self) -> int:
        limit = self.dataset_limit_bytes
        if self.holds_writes or 0 < limit < used_memory(self.state.keyspaces) + self.levels.margin // 4:
            return LIMITING
        return NO_PRESSURE if self.reclaim is None else RECLAIMING

    # Passes.

    def _has_overhead_grown(self, taken: int) -> bool:
        """Return whether a background pass would gain enough. Far below the limit, passes are rare."""
        overhead = taken - self._data_bytes()
        self._settled_overhead = min(self._settled_overhead, overhead)
        growth = overhead - self._settled_overhead
        if taken > self.levels.reclaim:
            return growth > self.levels.margin
        return growth > 2 * self.levels.margin and self.state.now_ms >= self._quiet_until_ms

    def _begin_pass(self) -> None:
        if self.reclaim is None:
            self.reclaim = Reclaim(self.state, self.clock_us, max(self.levels.margin // 4, 1))
            self._is_pass_conclusive = self.holds_writes

    def _end_pass(self, reclaim: Reclaim) -> None:
        """Choose the next state: another pass, a wait for relief, or a new limit for the dataset."""
        self.reclaim = None
        now_ms, levels = self.state.now_ms, self.levels
        self._quiet_until_ms = now_ms + max(PAUSE_MS_MIN, PAUSE_FACTOR * reclaim.spent_us // 1000)
        if not self.limit_bytes:
            return
        # The input of waiting writers is freed by letting them go, and not by anything else.
        waiting = [
            session for session in self.state.blocking.postponed.values() if is_waiting_to_write(session)
        ]
        taken = self.measure() - sum([session.input_bytes() for session in waiting])
        is_short = self.holds_writes and taken > levels.short
        if is_short and self._is_pass_conclusive and now_ms >= self._shedding_until_ms:
            self._shed(taken - levels.work)
        self._note_disconnections()
        # Keys are evicted only after a conclusive pass that has also returned the shed memory.
        if is_short and (not self._is_pass_conclusive or now_ms < self._shedding_until_ms):
            self._begin_pass()
            return
        self._settled_overhead = taken - self._data_bytes()
        if self._is_relief_coming(taken):
            self._relax(taken)
            return
        self._settled_bytes = taken
        # A full sync has gaps and buffers that end with it, so it does not show what the replica can hold.
        if self._is_pass_conclusive and not self.state.replication.side_keyspaces():
            self.capacity_bytes = self._capacity(taken)
            self.state.replication.follow_memory()
        if is_short:
            self._limit_dataset(taken)
        self._relax(taken)

    # Writers.

    def _set_overfull_gate(self) -> None:
        if self.is_overfull != bool(self.state.gates & GATE_OVERFULL):
            self.state.set_gate(GATE_OVERFULL, self.is_overfull)

    def _holding_level(self) -> int:
        """Return the level above which writes wait. A pass that gained nothing is not repeated at once."""
        levels = self.levels
        return min(max(levels.writes, self._settled_bytes + levels.margin // 4), levels.critical)

    def _hold_writes(self) -> None:
        """Make writers wait, and start a pass unless one is running."""
        if self.holds_writes:
            return
        self.holds_writes = True
        self._begin_pass()
        self._holding_since_ms = self.state.now_ms
        self.state.replication.follow_memory()

    def _must_keep_waiting(self, taken: int) -> bool:
        """Return whether writes wait although no pass runs. A master's policy handles all other cases."""
        replication = self.state.replication
        if taken > self.levels.critical and (replication.is_replica or replication.is_standby):
            return True
        return taken > self.levels.writes and self._is_relief_coming(taken)

    def _release_writes(self) -> None:
        if self.holds_writes:
            self.holds_writes = self._is_pass_conclusive = False
            self.state.statistics.limit_wait_ms += self.state.now_ms - self._holding_since_ms
            pauses.retry_postponed(self.state)
            self.state.replication.follow_memory()

    # Escalation.

    def _shed(self, wanted_bytes: int) -> None:
        """Take memory from the holders and the clients, the least valuable first."""
        shed_bytes = 0
        for order in (SHED_CACHES, SHED_READERS, SHED_BUFFERS):
            for holder in self.holders[order]:
                held = holder.held_bytes()
                if held and shed_bytes < wanted_bytes:
                    holder.shed(wanted_bytes - shed_bytes)
                    shed_bytes += held - holder.held_bytes()
            if order == SHED_READERS:
                shed_bytes += shed_clients(self.state, wanted_bytes - shed_bytes, spares_waiting=True)
        self._note_shed(shed_bytes)

    def _note_shed(self, size_bytes: int) -> None:
        """Delay the next escalation until a significant amount of shed memory has been freed."""
        if size_bytes > self.levels.margin // 8:
            self._shedding_until_ms = self.state.now_ms + SHEDDING_MS

    def _note_disconnections(self) -> None:
        """Wait for the buffers of all evicted clients, even small ones, unless that starves the writers."""
        state = self.state
        if state.statistics.evicted_clients != self._evicted_clients:
            self._evicted_clients = state.statistics.evicted_clients
            if self.holds_writes and state.now_ms - self._holding_since_ms < DISCONNECTING_MS_MAX:
                self._shedding_until_ms = state.now_ms + SHEDDING_MS

    def _is_relief_coming(self, taken: int) -> bool:
        """Return whether a snapshot or unwritten output is to blame. If so, the dataset need not shrink."""
        state, levels = self.state, self.levels
        startup_bytes = state.process.startup_unreclaimable_bytes()
        if taken <= levels.work or used_memory(state.keyspaces) + startup_bytes > levels.work:
            return False
        in_transit = state.replication.retained_bytes() + state.log.unwritten_bytes()
        return in_transit > levels.margin // 2 or any(keyspace.snapshots for keyspace in state.keyspaces)

    def _limit_dataset(self, taken: int) -> None:
        """Take step 2: leave the shortage to the eviction policy."""
        if not self._own_limit_bytes:
            log.warning(
                "Real memory (%d bytes) is near the memory limit (%d bytes) with %d bytes of data. Raise the "
                "limit or lower maxmemory.", taken, self.limit_bytes, self._data_bytes(),
            )  # fmt: skip
        self._own_limit_bytes = self._fitting_dataset(taken)
        self.apply_dataset_limit()

    def _fitting_dataset(self, taken: int) -> int:
        """Return the size that the dataset may have. A cache also leaves room for other work."""
        levels = self.levels
        is_evicting = self.state.config.maxmemory_policy.startswith("allkeys")
        target = (levels.work if is_evicting else levels.writes) - levels.margin // 2
        return max(used_memory(self.state.keyspaces) + target - taken, 1)

    def _capacity(self, taken: int) -> int:
        """Return the dataset that would fit without this server's readers, whom a master must not pay for."""
        readers = self.state.client_bytes + self.reserved_bytes + self.state.replication.unapplied_bytes()
        for holders in self.holders:
            readers += sum([holder.held_bytes() for holder in holders])
        target = self.levels.writes - self.levels.margin // 2
        return max(self._data_bytes() + target - taken + readers, 1)

    def _data_bytes(self) -> int:
        """Return the size of the dataset, including the part that a full sync has loaded beside it."""
        return used_memory(self.state.keyspaces) + used_memory(self.state.replication.side_keyspaces())

    def _relax(self, taken: int) -> None:
        """Raise the limits of the dataset. Only a pass may lower them, because gaps look like used memory."""
        gain_bytes = max(self._capacity(taken) - self.capacity_bytes, 0)
        self.capacity_bytes += gain_bytes
        if gain_bytes > self.levels.margin // 4:
            self.state.replication.follow_memory()  # The master may be refusing writes.
        if self._own_limit_bytes:
            fitting = max(self._own_limit_bytes, self._fitting_dataset(taken))
            self._own_limit_bytes = fitting if taken > self.levels.reclaim else 0
        if self.reclaim is None and not self._must_keep_waiting(taken):
            self._release_writes()

    def _loadable_bytes(self) -> int:
        """Return the largest dataset that a restart can load under this limit, or 0 without a limit.

        Real memory does not show this: copies share their strings, and a new Bloom filter has no pages yet.
        Without maxmemory, the dataset also leaves room for replies and snapshots, except during a restore.
        """
        if not self.limit_bytes:
            return 0
        levels = self.levels
        config = self.state.config
        is_bounded = config.maxmemory > 0 or config.maxmemory_overcommit_percent > 0
        level = levels.writes if is_bounded else levels.work - levels.margin
        return max(level - self.state.process.startup_unreclaimable_bytes(), 1)

    def apply_dataset_limit(self) -> None:
        """Limit the dataset to what this server, its replicas and a restart can all hold."""
        state = self.state
        limit = _lower(self._own_limit_bytes, state.replication.replica_capacity_bytes())
        limit = _lower(limit, self._loadable_bytes())
        if 0 < state.config.dataset_bytes_max() <= limit:
            limit = 0
        if limit != self.dataset_limit_bytes:
            self.dataset_limit_bytes = limit
            if self.on_limit is not None:
                self.on_limit()


def _lower(limit: int, other: int) -> int:
    """Return the lower of two limits, where 0 means none."""
    return min(limit, other) if limit and other else limit or other
