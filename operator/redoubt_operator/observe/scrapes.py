"""Scrape each Pod's /metrics periodically, and trigger a reconcile when something notable changes.

Every `spec.monitor.intervalSeconds`, the monitor requests the needed series from all Pods of a cluster
concurrently. The monitor queues a reconcile only if a `SampleSummary` changed, and the planner decides what
the change means. A frozen server or an unexpected role change is thus noticed within seconds, while a quiet
cluster is reconciled only by the periodic resync.

Above about 1,000 Pods, quiet clusters become idle and are scraped less often, which bounds the total scrape
rate. Any notable change restores a cluster's own interval. Samples stay in memory, because the API server is
not a time series database.
"""

from __future__ import annotations

import asyncio
import heapq
import logging
import random
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from statistics import fmean
from typing import Final

import aiohttp

from redoubt_operator.model.names import PORT_METRICS, Key
from redoubt_operator.model.observation import NOT_SCRAPED, Seen, Unknown
from redoubt_operator.model.sample import Sample
from redoubt_operator.observe.samples import (
    BLOCKED,
    BUSY,
    DEGRADED,
    IN_SYNC,
    OFFSET,
    QUERY,
    REPLICAS,
    SCRAPES_KEPT,
    SLOTS,
    SYMPTOM,
    SYNCED,
    WRITES_REFUSED,
    History,
    read_series,
)
from redoubt_operator.servers.http import get_from_pod
from redoubt_operator.servers.tls import TlsSettings
from redoubt_operator.telemetry.metrics import Metrics, PodSample

log = logging.getLogger(__name__)

SCRAPE_DEADLINE_S: Final = 1.0  # A slower server's sample is unknown.
SCRAPED_AT_ONCE_MAX: Final = 64
CLUSTERS_AT_ONCE_MAX: Final = 64
# For all idle clusters together. This rate costs a tenth of a CPU core.
IDLE_SCRAPES_PER_S: Final = 200
# The approximate duration of a reconcile.
RECONCILE_S: Final = 0.03
# A cluster may become idle after this many scrapes without a notable change.
QUIET_SCRAPES: Final = 3
# Shorter than a server's HTTP idle timeout, and longer than one round over 1,000 clusters.
KEPT_OPEN_S: Final = 75.0
# With more Pods, only TLS connections stay open. A plain connection is cheaper to reopen than to keep.
KEPT_OPEN_PODS_MAX: Final = 1000
# Memory usage is notable in steps of 5 %. The status and the conditions' thresholds use the same steps.
NOTABLE_STEPS: Final = 20


@dataclass(frozen=True, slots=True)
class ScrapeTarget:
    """A Pod to scrape. `is_master` is the role that the server last reported."""

    uid: str
    pod: str
    ip: str
    shard: int
    is_master: bool
    has_certificate: bool = False
    # None for a Pod with a certificate means that the Pod cannot be scraped.
    encryption: TlsSettings | None = None


@dataclass(frozen=True, slots=True)
class SampleSummary:
    """The properties of a sample whose change triggers a reconcile."""

    is_seen: bool
    memory_steps: int = 0
    is_evicting: bool = False
    is_out_of_memory: bool = False
    is_at_hard_limit: bool = False
    is_persistence_failing: bool = False
    serves_slots: bool = False
    is_synced: bool = False
    replicas: int = 0
    replicas_in_sync: float | None = None
    has_symptom: bool = False
    is_busy: bool = False
    refuses_writes: bool = False
    lacks_synchronous_replicas: bool = False
    has_keys_outside_db0: bool = False
    hit_ratio_steps: int | None = None  # The mean of the estimated curve.
    is_estimate_settled: bool = False


def summarize(sample: Seen[Sample], history: History | None) -> SampleSummary:
    """Reduce a sample to its notable properties."""
    if isinstance(sample, Unknown) or history is None:
        return SampleSummary(is_seen=False)
    estimate = sample.estimate
    return SampleSummary(
        is_seen=True,
        memory_steps=int((sample.memory_share or 0.0) * NOTABLE_STEPS),
        is_evicting=sample.evicted_per_s > 0,
        is_out_of_memory=sample.oom_errors_per_s > 0,
        is_at_hard_limit=sample.is_at_hard_limit,
        is_persistence_failing=sample.is_save_failed or sample.is_aof_failed,
        serves_slots=history.newest(SLOTS) not in (None, 0.0),
        is_synced=history.newest(SYNCED) not in (None, 0.0),
        replicas=int(history.newest(REPLICAS) or 0),
        replicas_in_sync=history.newest(IN_SYNC),
        has_symptom=bool(history.newest(SYMPTOM)),
        is_busy=bool(history.newest(BUSY)),
        refuses_writes=bool(history.newest(WRITES_REFUSED)),
        lacks_synchronous_replicas=bool(history.newest(DEGRADED) or history.newest(BLOCKED)),
        has_keys_outside_db0=sample.keys_outside_db0 > 0,
        hit_ratio_steps=None if estimate is None else round(fmean(estimate.ratios) * NOTABLE_STEPS),
        is_estimate_settled=estimate is not None and estimate.is_settled,
    )


@dataclass(slots=True)
class _Watched:
    """One cluster's targets, schedule and results."""

    targets: tuple[ScrapeTarget, ...]
    interval_s: float
    due_at_s: float
    histories: dict[str, History]
    samples: dict[str, Seen[Sample]]
    # The summaries that last triggered a reconcile.
    reported: dict[str, SampleSummary]
    may_idle: bool = False
    quiet_scrapes: int = QUIET_SCRAPES
    # How long the next scrape has been postponed.
    idle_s: float = 0.0


class Monitor:
    """Scrapes the watched clusters, and calls `changed` when a sample changes notably.

    For the first samples of a steady cluster, the monitor calls `first_seen` instead. That first scrape is
    delayed until the `waiting` clusters in the work queue have been reconciled.
    """

    def __init__(
        self,
        metrics: Metrics,
        changed: Callable[[Key], None],
        port: int = PORT_METRICS,
        first_seen: Callable[[Key], None] | None = None,
        waiting: Callable[[], int] = lambda: 0,
    ) -> None:
        self._metrics = metrics
        self._changed = changed
        self._first_seen = first_seen or changed
        self._waiting = waiting
        self._port = port
        self._pods = 0
        self._watched: dict[Key, _Watched] = {}
        self._woken = asyncio.Event()
        self._gate = asyncio.Semaphore(SCRAPED_AT_ONCE_MAX)
        self._session: aiohttp.ClientSession | None = None
        self._closing_session: aiohttp.ClientSession | None = None
        metrics.watch_pods(self.pod_samples)

    def watch(
        self, key: Key, targets: Sequence[ScrapeTarget], interval_s: float, *, may_idle: bool = False
    ) -> None:
        """Set the Pods to scrape for a cluster. Called after every observation.

        `may_idle` means that no operation in progress depends on the cluster's metrics.
        """
        watched = self._watched.get(key)
        if watched is None:
            watched = _Watched((), interval_s, time.monotonic(), {}, {}, {}, may_idle)
            self._watched[key] = watched
            self._schedule(watched, 0.0, self._waiting() * RECONCILE_S)
            self._woken.set()
        elif watched.idle_s and not may_idle:
            watched.due_at_s -= watched.idle_s
            watched.idle_s = 0.0
            self._woken.set()
        self._pods += len(targets) - len(watched.targets)
        watched.may_idle = may_idle
        watched.targets = tuple(targets)
        watched.interval_s = interval_s
        kept = {target.uid for target in targets}
        for uid in watched.samples.keys() - kept:
            del watched.samples[uid]
            watched.histories.pop(uid, None)
            watched.reported.pop(uid, None)

    def forget(self, key: Key) -> None:
        """Stop scraping a deleted cluster."""
        if watched := self._watched.pop(key, None):
            self._pods -= len(watched.targets)

    async def catch_up(self, key: Key, *, must_be_new: bool = False) -> None:
        """Scrape an idle cluster now, because a decision is about to depend on its metrics.

        With `must_be_new`, also scrape a cluster that is not idle.
        """
        watched = self._watched.get(key)
        if watched is not None and (watched.idle_s or must_be_new):
            watched.may_idle = False
            await self._scrape_cluster(key, watched)
            self._woken.set()

    def _schedule(self, watched: _Watched, after_s: float, idle_s_min: float = 0.0) -> None:
        """Schedule the next scrape in `after_s` seconds, or later if the cluster is idle."""
        is_idle = watched.may_idle and watched.quiet_scrapes >= QUIET_SCRAPES
        idle_s = max(self._pods / IDLE_SCRAPES_PER_S - watched.interval_s, idle_s_min) if is_idle else 0.0
        watched.idle_s = idle_s * random.uniform(0.9, 1.1)  # Jitter spreads clusters that started together.
        watched.due_at_s = time.monotonic() + after_s + watched.idle_s

    def samples(self, key: Key) -> Mapping[str, Seen[Sample]]:
        """Return the newest sample of each Pod, by uid."""
        watched = self._watched.get(key)
        return watched.samples if watched is not None else {}

    def pod_samples(self) -> Iterator[PodSample]:
        """Yield the newest sample of every Pod, for the operator's metrics and the console."""
        for key, watched in self._watched.items():
            for target in watched.targets:
                sample = watched.samples.get(target.uid)
                if sample is not None and not isinstance(sample, Unknown):
                    role = "master" if target.is_master else "replica"
                    yield PodSample(key, target.shard, target.pod, role, sample)

    def targets(self, key: Key) -> tuple[ScrapeTarget, ...]:
        """Return the scraped Pods of a cluster."""
        watched = self._watched.get(key)
        return watched.targets if watched is not None else ()

    async def run(self) -> None:
        """Scrape clusters as they become due, until cancelled."""
        timeout = aiohttp.ClientTimeout(total=SCRAPE_DEADLINE_S)
        connector = aiohttp.TCPConnector(limit=SCRAPED_AT_ONCE_MAX, keepalive_timeout=KEPT_OPEN_S)
        closing = aiohttp.TCPConnector(limit=SCRAPED_AT_ONCE_MAX, force_close=True)
        async with (
            aiohttp.ClientSession(timeout=timeout, connector=connector) as self._session,
            aiohttp.ClientSession(timeout=timeout, connector=closing) as self._closing_session,
        ):
            while True:
                now_s = time.monotonic()
                due = [one for one in self._watched.items() if one[1].due_at_s <= now_s]
                first = heapq.nsmallest(CLUSTERS_AT_ONCE_MAX, due, key=lambda one: one[1].due_at_s)
                await asyncio.gather(*(self._scrape_guarded(*one) for one in first))
                await self._sleep_until_due()

    async def _sleep_until_due(self) -> None:
        self._woken.clear()
        due_at_s = min((watched.due_at_s for watched in self._watched.values()), default=None)
        delay_s = None if due_at_s is None else max(0.0, due_at_s - time.monotonic())
        try:
            async with asyncio.timeout(delay_s):
                await self._woken.wait()
        except TimeoutError:
            pass

    async def _scrape_guarded(self, key: Key, watched: _Watched) -> None:
        try:
            await self._scrape_cluster(key, watched)
        except Exception:  # The metrics of one cluster must not end the operator.
            log.exception("Scrape failed", extra={"cluster": str(key)})
            self._schedule(watched, watched.interval_s)

    async def _scrape_cluster(self, key: Key, watched: _Watched) -> None:
        begun_s = time.monotonic()
        targets = watched.targets
        scrapes = await asyncio.gather(*(self.read(target, QUERY) for target in targets))
        samples: dict[str, Seen[Sample]] = {}
        for target, scraped in zip(targets, scrapes, strict=True):
            if isinstance(scraped, Unknown):
                before = watched.samples.get(target.uid)
                since_s = before.since_s if isinstance(before, Unknown) else scraped.since_s
                samples[target.uid] = replace(scraped, since_s=since_s)
                continue
            history = watched.histories.setdefault(target.uid, History())
            history.add(time.time(), read_series(scraped))
            history.forget_before(time.time() - SCRAPES_KEPT * watched.interval_s)
            samples[target.uid] = history.sample() or Unknown(NOT_SCRAPED, time.time())
        watched.samples = _with_lags(targets, samples, watched.histories)
        summaries = {uid: summarize(sample, watched.histories.get(uid)) for uid, sample in samples.items()}
        is_first = watched.may_idle and not watched.reported
        is_quiet = (is_first or summaries == watched.reported) and all(
            one.is_seen for one in summaries.values()
        )
        watched.quiet_scrapes = watched.quiet_scrapes + 1 if is_quiet else 0
        self._schedule(watched, begun_s + watched.interval_s - time.monotonic())
        if summaries != watched.reported:
            watched.reported = summaries
            (self._first_seen if is_first else self._changed)(key)

    async def read(self, target: ScrapeTarget, query: str) -> Seen[str]:
        """Return the text of the Pod's metrics that match a query such as `name[]=redis_up`."""
        encryption = target.encryption
        is_kept = encryption is not None or self._pods <= KEPT_OPEN_PODS_MAX
        session = self._session if is_kept else self._closing_session
        if session is None:
            return Unknown("the metrics scraper has not started", time.time())
        if target.has_certificate and encryption is None:
            return Unknown("the operator has no client certificate for this cluster", time.time())
        try:
            async with self._gate:
                body = await get_from_pod(session, target.ip, self._port, f"/metrics?{query}", encryption)
        except (aiohttp.ClientError, TimeoutError, OSError) as error:
            self._metrics.scrapes.labels("failed").inc()
            return Unknown(str(error) or "timed out", time.time())
        self._metrics.scrapes.labels("done").inc()
        return body.decode(errors="replace")


def _with_lags(
    targets: Sequence[ScrapeTarget], samples: Mapping[str, Seen[Sample]], histories: Mapping[str, History]
) -> dict[str, Seen[Sample]]:
    """Add the replication lag in bytes to each replica's sample."""
    offsets = {uid: history.newest(OFFSET) for uid, history in histories.items()}
    masters = {target.shard: offsets.get(target.uid) for target in targets if target.is_master}
    lagged = dict(samples)
    for target in targets:
        sample = samples.get(target.uid)
        master, own = masters.get(target.shard), offsets.get(target.uid)
        if sample is None or isinstance(sample, Unknown) or target.is_master or master is None or own is None:
            continue
        lagged[target.uid] = replace(sample, replica_lag_bytes=max(0, int(master - own)))
    return lagged
