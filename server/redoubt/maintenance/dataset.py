"""Schedules the background work on the dataset: expiry, eviction, lazy freeing and size measurement.

Each tick wakes the jobs that may have work. While maxmemory is set, the memory gate is set too, and
admission calls `has_room` before each command that can grow the dataset. Deletions are counted and propagated
as DEL.

`redoubt.data.keyspace.active_expiry` and `redoubt.data.keyspace.eviction` choose the keys.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from redoubt.clients.keyspace_events import EVENT_EVICTED
from redoubt.command_table.gates import GATE_LOADING, GATE_MEMORY, GATES_FROZEN
from redoubt.data.keyspace.access_hints import clear_stamps
from redoubt.data.keyspace.active_expiry import ActiveExpiry
from redoubt.data.keyspace.eviction import ALL_DATA, Evictor
from redoubt.data.keyspace.memory import release_slice, used_memory
from redoubt.data.keyspace.prefix_counters import PrefixCounters
from redoubt.data.keyspace.slot_tables import continue_absorb
from redoubt.hooks.dataset import MaintenanceHook
from redoubt.hooks.memory import UNGUARDED
from redoubt.maintenance.cache_estimate import CacheEstimate
from redoubt.maintenance.field_expiry import FIELDS_PER_ACCESS, FieldExpiry
from redoubt.maintenance.idle_memory import IdleMemory
from redoubt.maintenance.local_writes import LocalWrites
from redoubt.maintenance.memory.dataset_limit import lower_limit
from redoubt.maintenance.producers import Producers
from redoubt.state.scheduler import Backlog
from redoubt.state.server import SESSION_BYTES
from redoubt.statistics.latency import EVICTION_CYCLE, EXPIRE_CYCLE

if TYPE_CHECKING:
    from redoubt.command_table.declare import Row
    from redoubt.data.keyspace.database import Keyspace
    from redoubt.data.types.hash import Hash
    from redoubt.state.server import ServerState

_DIRECTIVES: Final = (
    "maxmemory",
    "maxmemory-overcommit-percent",
    "maxmemory-policy",
    "maxmemory-samples",
    "maxmemory-eviction-tenacity",
    "lfu-log-factor",
    "lfu-decay-time",
    "active-expire-effort",
    "repl-backlog-size",
    "import-mode",
)
# Summing 10,000 databases takes 100 us. Without maxmemory, a write pays for this many on average, because the
# governor watches real memory anyway. Within this fraction (1/N) of the allowance, every write is checked.
DATABASES_PER_WRITE: Final = 32
NEAR_SHARE: Final = 32
# Writers have outrun expiry if the keys with a TTL grow by this fraction (1/N) while expiry is behind.
OUTRUN_SHARE: Final = 8
# Workers may exceed maxmemory by this fraction (1/N), because a job takes memory before it frees its own.
DRAIN_SHARE: Final = 16
# The writes of both can be lasting data, so they take less than half a margin of a replica's hard limit.
WORKER_SHARE_AT_HARD_LIMIT: Final = 100


class Maintenance(MaintenanceHook):
    """The background work of one server."""

    def __init__(self, state: ServerState, clock_us: Callable[[], int]) -> None:
        super().__init__()
        self.state = state
        self.clock_us = clock_us
        # Since when the dataset has exceeded maxmemory despite eviction, or 0.
        self.exceeded_since_ms = 0
        self._absorbing = state.scheduler.register("imported_slots", self.absorb)
        self._freeing = state.scheduler.register("freeing", self.free)
        self._expiring = state.scheduler.register("expiry", self.expire)
        self._evicting = state.scheduler.register("eviction", self.evict)
        self.idle_memory = IdleMemory(state)
        self.expiry = ActiveExpiry(state.keyspaces)
        self.fields = FieldExpiry(state)
        self.local_writes = LocalWrites(state)
        # Without a running clock, as in simulations, the evictor bounds its work by the number of keys.
        self.evictor = Evictor(state.keyspaces, clock_us if clock_us() else None)
        self.evictor.on_evicted = self.key_evicted
        self.estimate = CacheEstimate(state, self.evictor, self.hit_ratio_curve)
        self.producers = Producers(state, clock_us, self._is_nearly_full)
        # Client memory at the last call of `make_room`.
        self.client_bytes = 0
        # The hard limit's allowance for the dataset, or more while data from before a decrease remains.
        self._accepted_bytes = 0
        self._has_ttls = False  # at the last tick
        self._expiring_count_min = 0  # since expiry fell behind
        self._skips_checks = False
        self._unchecked_writes = 0
        for keyspace in state.keyspaces:
            keyspace.clock_ms = state.unix_ms()
        self.evictor.tracking.set_clock(state.now_ms, state.clock_offset_ms)
        for name in _DIRECTIVES:
            state.config.on_change(name, self.apply_config)
        self.apply_config()
        state.config.on_change("key-prefixes", self.reset_prefixes)
        self.reset_prefixes()

    def reset_prefixes(self) -> str:
        prefixes = [prefix.encode() for prefix in self.state.config.key_prefixes]
        self.evictor.tracking.prefixes = PrefixCounters(prefixes) if prefixes else None
        if self.evictor.tracking.miniatures is not None:
            self.evictor.tracking.miniatures.missed_keys = [] if prefixes else None
        return ""

    def apply_config(self) -> str:
        config = self.state.config
        self.is_importing = config.import_mode
        self.expiry.effort = config.active_expire_effort
        self.evictor.set_policy(
            config.maxmemory, config.maxmemory_policy, config.lfu_log_factor, config.lfu_decay_time
        )
        self.evictor.set_effort(config.maxmemory_eviction_tenacity, config.maxmemory_samples)
        self.apply_limit()
        self._inherit_data()
        self.evictor.is_behind = self.evictor.limit_bytes > 0
        if self.evictor.is_behind:
            self.state.wake(self._evicting)
        return ""

    def _inherit_data(self) -> None:
        """Make a managed server with a volatile policy evict only for the writes that follow.

        The operator checks each reduction of memory in the spec, but a LimitRange can shrink any new Pod.
        That Pod then gets the data of a larger server from its volume or its master.
        """
        is_protected = self.state.config.await_role and self.evictor.tracking.is_volatile
        self.evictor.inherited_bytes = ALL_DATA if is_protected else 0

    def apply_limit(self) -> None:
        """Limit the dataset by maxmemory, or by less if a hard limit requires that."""
        state = self.state
        maxmemory, lowered = state.config.dataset_bytes_max(), state.memory.dataset_limit_bytes
        self.evictor.limit_bytes = min(maxmemory, lowered) if maxmemory and lowered else maxmemory or lowered
        self.evictor.allowance_bytes = lowered
        self._follow_accepted_data()
        self._skips_checks = not maxmemory and lowered > 0 and len(state.keyspaces) > DATABASES_PER_WRITE
        self._unchecked_writes = 0
        is_limited = self.evictor.limit_bytes > 0 or state.memory.limit_bytes > 0
        if is_limited != bool(state.gates & GATE_MEMORY):
            state.set_gate(GATE_MEMORY, is_limited)

    def _follow_accepted_data(self) -> None:
        """Keep the workers' room above the data when the allowance falls, as it does during a snapshot.

        Otherwise a worker could take a job but not write it back. The room sinks as the queue drains.
        """
        lowered = self.state.memory.dataset_limit_bytes
        if not lowered:
            self._accepted_bytes = 0
            return
        counted = self.evictor.counted_bytes()
        before = counted if self._is_receiving() else self._accepted_bytes or counted
        self._accepted_bytes = max(lowered, min(before, counted))

    def _is_receiving(self) -> bool:
        return self.state.replication.is_replica or self.state.gates & GATE_LOADING != 0

    def _full_bytes(self) -> int:
        """Return the size above which the room for workers begins."""
        return lower_limit(self.state.config.dataset_bytes_max(), self._accepted_bytes)

    def has_room(self) -> bool:
        if self.state.memory.unmeasured_bytes_left < 0:
            self.state.memory.check()
        if self.state.replication.is_replica or self.state.replication.is_standby:
            if self.state.config.replica_ignore_maxmemory:
                return True  # the master evicts for its replicas
            # A replica never evicts on its own, so it can only refuse the command.
            return self.fits()
        if self.state.gates & GATES_FROZEN:
            return True  # the gate refuses or postpones the command, which must not evict keys first
        if self._skips_checks and self._may_skip_check():
            return True
        if self.is_importing:
            return self.fits()
        if not self.exceeded_since_ms and not self.evictor.is_behind and not self.evictor.ceiling_bytes:
            buffer_bytes = counted_buffer_bytes(self.state)
            if (
                not self.evictor.limit_bytes
                or used_memory(self.state.keyspaces) + buffer_bytes <= self.evictor.limit_bytes
            ):
                return True
        return self.make_room(self.state.now_ms, is_for_command=True)

    def has_room_to_drain(self) -> bool:
        limit_bytes = self._full_bytes()
        is_near = self.evictor.counted_bytes() <= limit_bytes + limit_bytes // DRAIN_SHARE
        return is_near and self.state.memory.can_begin_unit()

    def has_room_for_workers(self, divisor: int) -> bool:
        full_bytes = self._full_bytes()
        limit_bytes = full_bytes + full_bytes // (DRAIN_SHARE * divisor)
        if accepted := self._accepted_bytes:
            limit_bytes = min(limit_bytes, accepted + accepted // (WORKER_SHARE_AT_HARD_LIMIT * divisor))
        return self.has_producers and self.evictor.counted_bytes() <= limit_bytes and self.has_room_to_drain()

    def _is_nearly_full(self) -> bool:
        limit_bytes = self.evictor.limit_bytes
        return limit_bytes > 0 and self.evictor.counted_bytes() > limit_bytes - limit_bytes // DRAIN_SHARE

    def _may_skip_check(self) -> bool:
        """Return whether the dataset was far below the hard limit's allowance a few writes ago."""
        self._unchecked_writes -= 1
        if self._unchecked_writes >= 0:
            return True
        if self.evictor.counted_bytes() > self.evictor.limit_bytes - self.evictor.limit_bytes // NEAR_SHARE:
            return False
        self._unchecked_writes = len(self.state.keyspaces) // DATABASES_PER_WRITE
        return True

    def fits(self) -> bool:
        return not self.evictor.limit_bytes or self.evictor.counted_bytes() <= self.evictor.limit_bytes

    def make_room(self, now_ms: int, is_for_command: bool) -> bool:
        """Evict keys if maxmemory is exceeded, and report the duration to the latency monitor."""
        self.evictor.buffer_bytes = counted_buffer_bytes(self.state)
        if not self.state.memory.limit_bytes:
            self.evictor.note_measured(self.state.client_bytes - self.client_bytes)
        self.client_bytes = self.state.client_bytes
        begun_us = self.state.latency.begin()
        has_room = self.evictor.make_room(is_for_command)
        self.state.latency.end(EVICTION_CYCLE, begun_us, self.state.unix_ms())
        self.record_excess(not has_room or self.evictor.is_behind, now_ms)
        if self.evictor.is_behind and is_for_command:
            self.state.wake(self._evicting)
        if not has_room:
            self.estimate.has_refused = True
        return has_room

    def record_excess(self, is_exceeded: bool, now_ms: int) -> None:
        """Track the time that the dataset spends above maxmemory."""
        if is_exceeded and not self.exceeded_since_ms:
            self.exceeded_since_ms = now_ms
        elif self.exceeded_since_ms and not is_exceeded:
            self.state.statistics.exceeded_ms += now_ms - self.exceeded_since_ms
            self.exceeded_since_ms = 0

    def tick(self, now_ms: int) -> None:
        self._has_ttls = False
        for keyspace in self.state.keyspaces:
            keyspace.clock_ms = self.state.unix_ms()
            if keyspace.key_count:
                self._has_ttls |= keyspace.expiring_count > 0 or len(keyspace.field_deadlines) > 0
                before = keyspace.table_bytes()
                keyspace.measure()
                self.evictor.note_measured(keyspace.table_bytes() - before)
            if keyspace.stamped_buckets:
                clear_stamps(keyspace)
        self._follow_accepted_data()
        if self._is_receiving() or self.state.replication.is_standby:
            self._inherit_data()
        else:
            self.evictor.follow_inherited_data()
        self.producers.tick()
        self.evictor.victims.trim()
        self.estimate.tick(now_ms)
        self._update_statistics(now_ms)
        for job in (self._absorbing, self._freeing, self._expiring, self._evicting):
            self.state.wake(job)

    def _update_statistics(self, now_ms: int) -> None:
        state, prefixes = self.state, self.evictor.tracking.prefixes
        if prefixes is not None:
            prefixes.tick(self.evictor.tracking.miniatures)
        if state.gates & GATE_LOADING or (state.replication.is_replica and not state.replication.link_is_up):
            self.growth.clear()
        elif now_ms >= self.growth.due_ms:
            self.growth.add(now_ms, used_memory(state.keyspaces))

    def rest(self) -> None:
        """Replace `tick` on a quiet server, where only keys can expire."""
        if self._has_ttls:
            self.state.wake(self._expiring)

    def expire_before_sleep(self, until_ms: int, skipped_ticks: int) -> int:
        """Take the samples of the ticks that a sleep skips. Return its end, or an earlier expiry time."""
        state = self.state
        if not self._has_ttls or not state.may_expire():
            return until_ms
        self.expiry.earliest_ms = state.unix_of(until_ms)
        for _ in range(skipped_ticks):
            if self.expire() is not Backlog.NONE:
                return 0
        if any(
            one.field_deadlines.due(state.unix_of(until_ms), 1) for one in state.keyspaces if one.key_count
        ):
            return 0
        return self.expiry.earliest_ms + 1 - state.clock_offset_ms

    def absorb(self) -> Backlog:
        """Settle the keys of imported slots."""
        for keyspace in self.state.keyspaces:
            if not keyspace.is_cluster:
                break
            if continue_absorb(keyspace):
                return Backlog.SMALL
        return Backlog.NONE

    def free(self) -> Backlog:
        """Free deleted data, and then return the memory to the system if that is worthwhile."""
        if release_slice(self.state.keyspaces, self.clock_us):
            return Backlog.GROWING
        self.idle_memory.tick(self.state.now_ms, self._is_deleting())
        return Backlog.SMALL if self.idle_memory.is_releasing else Backlog.NONE

    def expire(self) -> Backlog:
        """Delete expired keys and hash fields."""
        state, statistics = self.state, self.state.statistics
        now_ms = state.unix_ms()
        self.expiry.is_behind = self.fields.is_behind = False
        if state.may_expire():
            self.local_writes.clear()
            if self.is_expiring:
                started_us, expired_before = self.clock_us(), statistics.expired_keys
                begun_us = state.latency.begin()
                self.expiry.run(now_ms)
                statistics.expired_keys_active += statistics.expired_keys - expired_before
                statistics.expired_fields_active += self.fields.run(now_ms)
                statistics.expiry_us += self.clock_us() - started_us
                statistics.expiry_limits_reached += self.expiry.is_behind
                state.latency.end(EXPIRE_CYCLE, begun_us, now_ms)
        elif self.is_expiring and not self.is_importing and not state.gates & GATES_FROZEN:
            self.expiry.is_behind = self.local_writes.run(now_ms)
        return self._expiry_backlog()

    def _expiry_backlog(self) -> Backlog:
        """Return CRITICAL while clients add TTLs faster than the cycle removes them."""
        if not self.expiry.is_behind and not self.fields.is_behind:
            self._expiring_count_min = 0
            return Backlog.NONE
        count = sum([one.expiring_count + len(one.field_deadlines) for one in self.state.keyspaces])
        self._expiring_count_min = min(self._expiring_count_min or count, count)
        is_outrun = count > self._expiring_count_min + self._expiring_count_min // OUTRUN_SHARE
        return Backlog.CRITICAL if is_outrun else Backlog.GROWING

    def evict(self) -> Backlog:
        """Continue an eviction, or start one without a write, as after a lowered limit or grown buffers."""
        self.evictor.is_behind = False
        if self.evictor.limit_bytes and self.state.may_expire():
            self.make_room(self.state.now_ms, is_for_command=False)
        return Backlog.SMALL if self._is_evicting() else Backlog.NONE  # Writers evict for themselves.

    def _is_evicting(self) -> bool:
        return self.evictor.is_behind

    def _is_deleting(self) -> bool:
        return self.expiry.is_behind or self.fields.is_behind or self._is_evicting()

    def expire_fields(
        self, keyspace: Keyspace, key: bytes, found: Hash, now_ms: int, named: list[bytes]
    ) -> bool:
        if not 0 < found.next_due_ms() < now_ms or not self.state.may_expire():
            return False
        guard_state, self.state.memory.guard_state = self.state.memory.guard_state, UNGUARDED
        hidden = [field for field in named if found.is_hidden(field, now_ms)]
        if hidden:
            self.fields.remove(keyspace, key, found, list(dict.fromkeys(hidden)))
        if found.count():
            self.fields.expire_due(keyspace, key, found, now_ms, FIELDS_PER_ACCESS)
        self.state.memory.guard_state = guard_state
        return found.count() == 0

    def before_local_write(self, keyspace: Keyspace, row: Row, argv: list[bytes], now_ms: int) -> None:
        self.local_writes.before(keyspace, row, argv, now_ms)

    def after_local_write(self, keyspace: Keyspace) -> None:
        self.local_writes.after(keyspace)

    def key_evicted(self, database: int, key: bytes) -> None:
        """Count, notify and propagate an eviction."""
        self.state.statistics.evicted_keys += 1
        self.estimate.large_keys.evicted(database, key)
        if self.evictor.tracking.prefixes is not None:
            self.evictor.tracking.prefixes.evictions.add(key)
        if self.evictor.tracking.has_stamps:
            self.state.statistics.count_evicted_idle(self.evictor.victims.idle_ms)
        if self.evictor.limit_bytes == self.state.memory.dataset_limit_bytes:
            self.state.statistics.limit_evicted_keys += 1
        if self.state.search.is_active:
            self.state.search.key_evicted(database, key)
        self.state.dispatcher.sample_next_command()
        self.state.events.notify(database, EVENT_EVICTED, b"evicted", key)
        if self.state.replication.is_feeding:
            self.state.replication.feed_incidental(database, [b"DEL", key])


def counted_buffer_bytes(state: ServerState) -> int:
    """Return the buffers that count against maxmemory, which are those of clients.

    Under a hard limit, buffers come out of the memory budget instead, so that a reader never evicts a key.
    One connection always counts, so that `maxmemory 1` refuses writes to an empty server, as on Redis.
    """
    return SESSION_BYTES if state.memory.limit_bytes else state.client_bytes
