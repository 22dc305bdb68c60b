"""Runs the miniature caches that estimate the hit ratio at other memory sizes, and the causes of misses.

The miniatures exist on a master with a memory limit and an eviction policy. A replica has none, because it
cannot distinguish its master's evictions from deletions. After a start, a walk over the buckets gives the
miniatures the keys that already exist. Whatever invalidates their contents starts them again.

`redoubt.data.native.buckets.miniatures` has the model, and `redoubt.statistics.hit_ratio_curve` the window.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.command_table.gates import GATE_LOADING
from redoubt.data.keyspace.eviction import Evictor
from redoubt.data.keyspace.memory import used_memory
from redoubt.data.keyspace.miss_causes import MissCauses
from redoubt.data.native.buckets.entries import adopt_keys
from redoubt.data.native.buckets.miniatures import RECORDS_MAX, Miniatures
from redoubt.data.storage.sizes import EXPIRY_BYTES, size_of_name
from redoubt.maintenance.large_keys import LargeKeys
from redoubt.statistics.hit_ratio_curve import CURRENT, FACTORS, HitRatioCurve

if TYPE_CHECKING:
    from redoubt.state.server import ServerState

# The work of the walk per tick, about 0.5 ms. An examined key costs 1.
WALK_WORK: Final = 8192
BUCKET_WORK: Final = 3
ADOPTION_WORK: Final = 8
# Records checked for expiry per tick. All are checked in about a second.
RECORDS_SWEPT: Final = RECORDS_MAX // 10
# The miniatures follow a change of the limit up to this fraction (1/N), as a hard limit causes all the time.
LIMIT_DRIFT_SHARE: Final = 8
# A sample of this many keys of a full cache is accurate enough. A quiet server samples more keys, to get
# enough reads. A server that would sample more commands per second than this saves the CPU time instead.
SUFFICIENT_KEYS: Final = 2000
SAMPLED_PER_S_MAX: Final = 200
# The sampling rate can only fall. A sample starts again at this fraction (1/N) of the sufficient rate.
SPARSE_SHARE: Final = 4
# The times in the records last longer than this.
LIFETIME_MS: Final = 200 * 86_400_000


class CacheEstimate:
    """The estimate of one server."""

    def __init__(self, state: ServerState, evictor: Evictor, curve: HitRatioCurve) -> None:
        self.state = state
        self.evictor = evictor
        self.curve = curve
        self._started_ms = 0
        self._limit_bytes = 0
        self._maxmemory_bytes = 0
        # Nothing was left to evict since the last tick. Refused writes reach no miniature, not even a large
        # one.
        self.has_refused = False
        self._was_full = False
        self._sufficient_rate = 0.0
        # The time and the number of commands at the last check of the load.
        self._checked_ms = 0
        self._commands = 0
        # The next bucket of the walk.
        self._database = 0
        self._position = 0
        # The server's counters at the last tick.
        self._hits = 0
        self._misses = 0
        self._evicted_keys = 0
        self._causes = MissCauses()
        self.large_keys = LargeKeys(state.keyspaces, evictor.tracking)

    def tick(self, now_ms: int) -> None:
        tracking, statistics = self.evictor.tracking, self.state.statistics
        is_wanted = self._is_wanted()
        if tracking.miniatures is not None and (not is_wanted or self._is_outdated(now_ms)):
            self._install(None)
            self.curve.clear(now_ms)
        if is_wanted:
            self._run(now_ms)
        self._hits, self._misses = statistics.keyspace_hits, statistics.keyspace_misses
        self._evicted_keys = statistics.evicted_keys

    def _is_wanted(self) -> bool:
        state = self.state
        if state.replication.is_replica or state.replication.is_standby or state.gates & GATE_LOADING:
            return False
        is_cache = self.evictor.limit_bytes > 0 and self.evictor.tracking.name != "noeviction"
        return is_cache and state.config.hit_ratio_window > 0

    def _is_outdated(self, now_ms: int) -> bool:
        tracking = self.evictor.tracking
        miniatures = tracking.miniatures
        assert miniatures is not None
        return (
            tracking.is_disturbed
            or self.state.config.maxmemory != self._maxmemory_bytes
            or abs(self.evictor.limit_bytes - self._limit_bytes) * LIMIT_DRIFT_SHARE > self._limit_bytes
            or now_ms - self._started_ms > LIFETIME_MS
            or (
                miniatures.count < SUFFICIENT_KEYS // 2
                and miniatures.rate() * SPARSE_SHARE < self._sufficient_rate
            )
        )

    def _run(self, now_ms: int) -> None:
        miniatures = self.evictor.tracking.miniatures or self._start(now_ms)
        self._set_limits(miniatures)
        if now_ms - self._checked_ms >= 1000:
            self._adapt_rate(miniatures, now_ms)
        self.large_keys.tick(miniatures)
        if self._is_walking():
            self._walk()
            miniatures.take_misses()
            self.curve.clear(now_ms)
        else:
            miniatures.sweep(RECORDS_SWEPT)
            self._collect(miniatures, now_ms)

    def _start(self, now_ms: int) -> Miniatures:
        tracking = self.evictor.tracking
        keys = sum([keyspace.key_count for keyspace in self.state.keyspaces])
        miniatures = Miniatures(tracking.policy, min(RECORDS_MAX / (keys + 1), 1.0), RECORDS_MAX)
        self._install(miniatures)
        tracking.is_disturbed = self._was_full = False
        self._started_ms = now_ms
        self._sufficient_rate = 0.0
        self._limit_bytes = self.evictor.limit_bytes
        self._maxmemory_bytes = self.state.config.maxmemory
        self._database = self._position = 0
        return miniatures

    def _install(self, miniatures: Miniatures | None) -> None:
        self.evictor.tracking.miniatures = miniatures
        self.large_keys.restart(0 if miniatures is None else self.evictor.limit_bytes)
        for keyspace in self.state.keyspaces:
            keyspace.track(self.evictor.tracking)

    def _set_limits(self, miniatures: Miniatures) -> None:
        """Pass on the sizes, and each key's share of the tables, expiry times and search indexes."""
        keys = overhead = 0
        for keyspace in self.state.keyspaces:
            if keyspace.key_count:
                keys += keyspace.key_count
                overhead += (
                    keyspace.table_bytes() + keyspace.expiring_count * EXPIRY_BYTES + keyspace.search_bytes
                )
        miniatures.set_limits(self._limits(), size_of_name(0) + overhead / max(keys, 1))

    def _limits(self) -> list[float]:
        return [self.evictor.limit_bytes * factor - self.evictor.buffer_bytes for factor in FACTORS]

    def _adapt_rate(self, miniatures: Miniatures, now_ms: int) -> None:
        keys = sum([keyspace.key_count for keyspace in self.state.keyspaces])
        fullness = min(used_memory(self.state.keyspaces) / self.evictor.limit_bytes, 1.0)
        self._sufficient_rate = min(SUFFICIENT_KEYS * fullness / keys, 1.0) if keys else 1.0
        commands, rate = self.state.statistics.commands_processed, miniatures.rate()
        per_s = (commands - self._commands) * 1000 / (now_ms - self._checked_ms)
        self._checked_ms, self._commands = now_ms, commands
        wanted = max(self._sufficient_rate, SAMPLED_PER_S_MAX / max(per_s, 1.0))
        if wanted < rate * 7 / 8:  # A change visits all records.
            miniatures.lower_rate(wanted)

    def _is_walking(self) -> bool:
        return self._database < len(self.state.keyspaces)

    def _walk(self) -> None:
        work = 0
        while work < WALK_WORK and self._is_walking():
            keyspace = self.state.keyspaces[self._database]
            access = keyspace.accesses.inspect
            assert access is not None
            if self._position < keyspace.buckets.count:
                values = keyspace.buckets[self._position].values
                work += BUCKET_WORK + len(values) + ADOPTION_WORK * adopt_keys(values, access)
                self.large_keys.adopt(self._database, keyspace.buckets[self._position])
                self._position += 1
            else:
                self._database += 1
                self._position = 0

    def _collect(self, miniatures: Miniatures, now_ms: int) -> None:
        """Add the reads since the last tick to the window."""
        statistics, interval = self.state.statistics, self.curve.current
        hits, misses = statistics.keyspace_hits - self._hits, statistics.keyspace_misses - self._misses
        sampled, rate = miniatures.take_misses(), miniatures.rate()
        is_reset = hits < 0 or misses < 0  # CONFIG RESETSTAT
        if is_reset or self.has_refused:
            self.has_refused = False
            self.curve.clear(now_ms)
            return
        evicted, expired, never_stored = sampled[len(FACTORS) :]
        interval.reads += hits + misses
        interval.misses += misses
        interval.sampled_reads += (hits + misses) * rate
        interval.sampled_misses += evicted + expired + never_stored
        for index in range(len(FACTORS)):
            interval.miniature_misses[index] += sampled[index]
        self._attribute(misses, evicted, expired, rate)
        if statistics.evicted_keys > self._evicted_keys and not self._was_full:
            self._was_full = True
            self.curve.unsettle()
        window_ms = self.state.config.hit_ratio_window * 1000
        if self.curve.is_due(now_ms, window_ms):
            self._compare_sizes(miniatures)
        self.curve.advance(now_ms, window_ms)

    def _compare_sizes(self, miniatures: Miniatures) -> None:
        """Record what the curve needs to check the model against the server."""
        interval, held = self.curve.current, miniatures.held_bytes()
        used = used_memory(self.state.keyspaces)
        # Below the smallest size of the curve, an error changes no prediction.
        interval.size_error = (held[CURRENT] - used) / max(float(used), self._limit_bytes * FACTORS[0])
        interval.grown_share = miniatures.grown_share()
        if not self._was_full and not any(one.expiring_count for one in self.state.keyspaces):
            # No key has left the server by itself, so each record stands for an existing key.
            keys = sum([keyspace.key_count for keyspace in self.state.keyspaces])
            interval.key_scale = keys * miniatures.rate() / max(miniatures.count, 1)
        for index, limit in enumerate(self._limits()[:CURRENT]):
            if held[index] > limit + 1:
                interval.refusing_sizes = index + 1

    def _attribute(self, misses: int, evicted: float, expired: float, rate: float) -> None:
        statistics = self.state.statistics
        self._causes.evicted += evicted
        self._causes.expired += expired
        by_eviction, by_expiry, others = self._causes.divide(misses, rate)
        statistics.misses_evicted += by_eviction
        statistics.misses_expired += by_expiry
        statistics.misses_never_stored += others
