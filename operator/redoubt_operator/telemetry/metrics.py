"""The operator's Prometheus metrics.

`redoubt_operator_*` metrics describe the operator's work. `redoubt_pod_*` metrics are rendered from the
monitor's newest samples at scrape time, so a deleted Pod leaves no stale series.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, Final

from prometheus_client import CollectorRegistry, Counter, Gauge, Histogram, ProcessCollector, generate_latest
from prometheus_client.core import GaugeMetricFamily, Metric
from prometheus_client.registry import Collector

from redoubt_operator.model.names import Key
from redoubt_operator.model.sample import Sample
from redoubt_operator.telemetry.conditions import ConditionGauge
from redoubt_operator.telemetry.durability import DurabilityGauge
from redoubt_operator.telemetry.sites import SiteCollector

RECONCILE_BUCKETS: Final = (0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0)
REQUEST_BUCKETS: Final = (0.005, 0.01, 0.05, 0.1, 0.5, 1.0, 5.0)
SERIES_AT_ONCE: Final = 250  # About 4 ms of rendering.
SHARD_LABELS: Final = ("namespace", "cluster", "shard")


@dataclass(frozen=True, slots=True)
class PodSample:
    """The newest sample of one Pod, with the Pod's labels."""

    cluster: Key
    shard: int
    pod: str
    role: str
    sample: Sample


@dataclass(frozen=True, slots=True)
class BackupHealth:
    """The state of one schedule's backups, or of a cluster's manual backups if `schedule` is empty."""

    namespace: str
    cluster: str
    schedule: str
    is_failed: bool
    succeeded_at_s: float
    """0 if no backup has completed."""
    overdue_s: float | None = None


class Metrics:
    """The metrics of one operator process."""

    def __init__(self) -> None:
        self.registry = CollectorRegistry(auto_describe=True)
        ProcessCollector(registry=self.registry)
        self.leader = Gauge(
            "redoubt_operator_leader",
            "1 if this operator holds the leader Lease, otherwise 0.",
            registry=self.registry,
        )
        self.reconciles = self._counter(
            "reconciles", "Number of reconciles, by result (done or failed).", ("result",)
        )
        self.reconcile_seconds = self._histogram(
            "reconcile_seconds",
            "Reconcile duration, by part (observe, plan, act or all).",
            "part",
            RECONCILE_BUCKETS,
        )
        self.actions = self._counter(
            "actions",
            "Number of executed actions, by action and result (done or failed).",
            ("action", "result"),
        )
        self.requests = self._counter(
            "api_requests",
            "Number of Kubernetes API requests, by verb, resource and HTTP status (0 means no response).",
            ("verb", "resource", "status"),
        )
        self.request_seconds = self._histogram(
            "api_request_seconds", "Kubernetes API request duration, by verb.", "verb", REQUEST_BUCKETS
        )
        self.scrapes = self._counter(
            "scrapes", "Number of server Pod scrapes, by result (done or failed).", ("result",)
        )
        self.last_outage = self._gauge(
            "last_outage_seconds",
            "Duration of the shard's last outage (time without a serving master).",
            SHARD_LABELS,
        )
        self.last_outage_end = self._gauge(
            "last_outage_timestamp_seconds", "Unix time at which the shard's last outage ended.", SHARD_LABELS
        )
        self.outage_seconds = self._counter(
            "outage_seconds",
            "Total time that the shard had no serving master. Each outage is added when it ends.",
            SHARD_LABELS,
        )
        serving = "1 if a master serves the shard's slots, otherwise 0."
        self.shard_serving = self._gauge("shard_serving", serving, SHARD_LABELS)
        self.durability = DurabilityGauge(self.registry)
        self._conditions = ConditionGauge(self.registry)
        self._sites = SiteCollector(self.registry)
        noted = "1 if the cluster has an unacknowledged data loss, otherwise 0."
        self.data_lost = self._gauge("data_lost", noted, SHARD_LABELS[:2])
        self.archived, self.archive_lag, self.archive_interval = (
            self._gauge(name, doc, SHARD_LABELS[:2]) for name, doc in _ARCHIVE_GAUGES
        )
        self._backups = _BackupCollector()
        self.registry.register(self._backups)
        self.namespace_served = self._gauge(
            "namespace_served",
            "1 if the operator can access this namespace from --watch-namespaces, otherwise 0.",
            ("namespace",),
        )
        # An alert sees no increase in a counter that first appears with a failure, so start at zero.
        for result in ("done", "failed"):
            self.reconciles.labels(result)
            self.scrapes.labels(result)
        self._shards: dict[Key, frozenset[int]] = {}
        self._outages_counted: dict[tuple[str, str, str], float] = {}  # Each shard's last end time.

    def _counter(self, name: str, doc: str, labels: tuple[str, ...]) -> Counter:
        return Counter(f"redoubt_operator_{name}", doc, labels, registry=self.registry)

    def _gauge(self, name: str, doc: str, labels: tuple[str, ...]) -> Gauge:
        return Gauge(f"redoubt_operator_{name}", doc, labels, registry=self.registry)

    def _histogram(self, name: str, doc: str, label: str, buckets: tuple[float, ...]) -> Histogram:
        return Histogram(f"redoubt_operator_{name}", doc, [label], buckets=buckets, registry=self.registry)

    def set_namespace_served(self, namespace: str, is_served: bool) -> None:
        """Set whether the operator can access a watched namespace."""
        self.namespace_served.labels(namespace).set(is_served)

    def set_shards_serving(self, key: Key, serving: Mapping[int, bool]) -> None:
        """Set whether each shard has a serving master. An empty mapping removes the cluster's series."""
        for shard, is_serving in serving.items():
            self.shard_serving.labels(key.namespace, key.name, str(shard)).set(is_serving)
            # Exports 0 before the first outage.
            self.outage_seconds.labels(key.namespace, key.name, str(shard))
        for gone in self._shards.get(key, frozenset()) - serving.keys():
            for metric in (self.shard_serving, self.outage_seconds):
                metric.remove(key.namespace, key.name, str(gone))
        self._shards[key] = frozenset(serving)
        if not serving:
            del self._shards[key]

    def set_status(self, key: Key, status: Mapping[str, Any]) -> None:
        """Export a cluster's conditions and sites. An empty status removes the series."""
        self._conditions.set(key, status)
        self._sites.set(key, status)

    def set_conditions(self, key: Key, held: Mapping[str, bool]) -> None:
        """Set the gauges of a cluster's conditions. An empty mapping removes the series."""
        for type_, gauge in (("DataLost", self.data_lost), ("Archived", self.archived)):
            if type_ in held:
                gauge.labels(key.namespace, key.name).set(held[type_])
            else:
                with suppress(KeyError):
                    gauge.remove(key.namespace, key.name)

    def set_archive_lag(self, key: Key, lag: tuple[float, float] | None) -> None:
        """Set a cluster's archive lag and upload interval in seconds. None removes both series."""
        for index, gauge in enumerate((self.archive_lag, self.archive_interval)):
            if lag is not None:
                gauge.labels(key.namespace, key.name).set(lag[index])
            else:
                with suppress(KeyError):
                    gauge.remove(key.namespace, key.name)

    def set_backup_health(self, rows: Iterable[BackupHealth]) -> None:
        """Replace all backup series."""
        self._backups.rows = tuple(rows)

    def record_outage(self, key: Key, shard: int, elapsed_s: float, ended_at_s: float) -> None:
        """Record a shard's latest outage. Recording the same outage again does not count it twice."""
        labels = (key.namespace, key.name, str(shard))
        if self._outages_counted.get(labels) != ended_at_s:
            self._outages_counted[labels] = ended_at_s
            self.outage_seconds.labels(*labels).inc(elapsed_s)
        self.last_outage.labels(*labels).set(elapsed_s)
        self.last_outage_end.labels(*labels).set(ended_at_s)

    def forget_outage(self, key: Key, shard: int) -> None:
        """Remove the outage series of a deleted cluster's shard."""
        labels = (key.namespace, key.name, str(shard))
        self._outages_counted.pop(labels, None)
        for gauge in (self.last_outage, self.last_outage_end):
            gauge.remove(*labels)

    def observe_request(self, verb: str, resource: str, status: int, elapsed_s: float) -> None:
        """Count one request to the Kubernetes API."""
        self.requests.labels(verb, resource, str(status)).inc()
        self.request_seconds.labels(verb).observe(elapsed_s)

    def watch_queue(self, depth: Callable[[], int], working: Callable[[], int]) -> None:
        """Export the work queue's gauges, which are read at scrape time."""
        Gauge(
            "redoubt_operator_queue_depth", "Number of clusters waiting for a worker.", registry=self.registry
        ).set_function(depth)
        Gauge(
            "redoubt_operator_queue_working", "Number of clusters being reconciled.", registry=self.registry
        ).set_function(working)

    def watch_pods(self, samples_of_pods: Callable[[], Iterable[PodSample]]) -> None:
        """Export the Pods' samples, which are read at scrape time."""
        self.registry.register(_PodCollector(samples_of_pods))

    def render(self) -> bytes:
        """Render all metrics in the text format."""
        return b"".join(self.render_chunks(generate_latest))

    def render_chunks(self, encode: Callable[[Any], bytes], names: Collection[str] = ()) -> Iterator[bytes]:
        """Render the named metrics, or all, in chunks. A large fleet takes about a second in total."""
        ending = encode(_Families([]))  # OpenMetrics ends with a trailer.
        for family in (self.registry.restricted_registry(names) if names else self.registry).collect():
            samples, family.samples = family.samples, []
            head = encode(_Families([family])).removesuffix(ending)
            # Only gauges can be split. Other types have auxiliary series with their own headers.
            step = SERIES_AT_ONCE if family.type == "gauge" else len(samples) + 1
            for first in range(0, len(samples) or 1, step):
                family.samples = samples[first : first + step]
                yield encode(_Families([family])).removesuffix(ending).removeprefix(head if first else b"")
        yield ending


class _Families(Collector):
    def __init__(self, families: list[Metric]) -> None:
        self._families = families

    def collect(self) -> list[Metric]:
        return self._families


_ARCHIVE_GAUGES: Final = (
    ("archived", "1 if the cluster's writes are being archived, otherwise 0."),
    ("archive_lag_seconds", "Age of the newest recoverable time of the cluster's archive."),
    (
        "archive_interval_seconds",
        "Configured interval between archive uploads (spec.archive.uploadInterval).",
    ),
)
_BACKUP_GAUGES: Final[tuple[tuple[str, str, Callable[[BackupHealth], float | None]], ...]] = (
    ("failed", "1 if the latest backup failed or the schedule is invalid.", lambda row: row.is_failed),
    (
        "last_success_timestamp_seconds",
        "Unix time at which the latest successful backup finished.",
        lambda row: row.succeeded_at_s or None,
    ),
    (
        "overdue_seconds",
        "Time since a scheduled backup was due, or 0 if no backup is overdue.",
        lambda row: row.overdue_s,
    ),
)


class _BackupCollector(Collector):
    def __init__(self) -> None:
        self.rows: tuple[BackupHealth, ...] = ()

    def collect(self) -> Iterator[GaugeMetricFamily]:
        for name, doc, read in _BACKUP_GAUGES:
            family = GaugeMetricFamily(
                f"redoubt_operator_backup_{name}", doc, labels=["namespace", "cluster", "schedule"]
            )
            for row in self.rows:
                if (value := read(row)) is not None:
                    family.add_metric([row.namespace, row.cluster, row.schedule], value)
            yield family


_POD_GAUGES: Final[tuple[tuple[str, str, Callable[[Sample], float | None]], ...]] = (
    ("memory_used_bytes", "Used memory of the server.", lambda sample: sample.used_memory_bytes),
    ("memory_max_bytes", "maxmemory, or 0 if there is no limit.", lambda sample: sample.maxmemory_bytes),
    ("memory_share", "Used memory as a fraction of maxmemory.", lambda sample: sample.memory_share),
    (
        "unevictable_memory_share",
        "Estimated fraction of maxmemory that the eviction policy cannot free.",
        lambda sample: sample.unevictable_memory_share,
    ),
    (
        "memory_limit_bytes",
        "Hard memory limit of the server. Absent if the server knows none.",
        lambda sample: sample.memory_limit_bytes or None,
    ),
    (
        "memory_unreclaimable_bytes",
        "Memory that counts toward the hard limit. Absent if the server does not report it.",
        lambda sample: sample.unreclaimable_bytes or None,
    ),
    (
        "memory_limit_reached",
        "1 if the hard memory limit delays writes, refuses commands or evicts keys, otherwise 0.",
        lambda sample: int(sample.is_at_hard_limit),
    ),
    (
        "writes_throttled_share",
        "Fraction of time in which writes wait for a replica.",
        lambda sample: sample.throttled_share,
    ),
    ("keys", "Number of keys.", lambda sample: sample.keys),
    ("evicted_per_second", "Evicted keys per second.", lambda sample: sample.evicted_per_s),
    ("expired_per_second", "Expired keys per second.", lambda sample: sample.expired_per_s),
    ("commands_per_second", "Commands per second.", lambda sample: sample.commands_per_s),
    ("hit_ratio", "Keyspace hits as a fraction of lookups.", lambda sample: sample.hit_ratio),
    (
        "avoidable_miss_ratio",
        "Estimated fraction of lookups that miss now and would hit with four times the maxmemory.",
        lambda sample: sample.estimate.avoidable_miss_ratio if sample.estimate else None,
    ),
    ("replica_lag_bytes", "Replication lag of the replica.", lambda sample: sample.replica_lag_bytes),
    ("connected_clients", "Number of client connections.", lambda sample: sample.connected_clients),
    ("max_clients", "Value of maxclients.", lambda sample: sample.max_clients or None),
    (
        "persistence_failing",
        "1 if the last RDB save or AOF write failed, otherwise 0.",
        lambda sample: int(sample.is_save_failed or sample.is_aof_failed),
    ),
)
_POD_LABELS: Final = ("namespace", "cluster", "shard", "pod", "role")


class _PodCollector(Collector):
    def __init__(self, samples_of_pods: Callable[[], Iterable[PodSample]]) -> None:
        self._samples_of_pods = samples_of_pods

    def collect(self) -> Iterator[GaugeMetricFamily]:
        pods = list(self._samples_of_pods())
        for name, doc, read in _POD_GAUGES:
            family = GaugeMetricFamily(f"redoubt_pod_{name}", doc, labels=_POD_LABELS)
            for pod in pods:
                value = read(pod.sample)
                if value is not None:
                    family.add_metric(_pod_labels(pod), value)
            yield family
        family = GaugeMetricFamily(
            "redoubt_pod_top_user_connections",
            "Connections of the user that has the most.",
            labels=[*_POD_LABELS, "user"],
        )
        for pod in pods:
            if pod.sample.top_user:
                family.add_metric([*_pod_labels(pod), pod.sample.top_user], pod.sample.top_user_connections)
        yield family


def _pod_labels(pod: PodSample) -> list[str]:
    return [pod.cluster.namespace, pod.cluster.name, str(pod.shard), pod.pod, pod.role]
