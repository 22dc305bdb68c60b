"""The data that the console shows: each cluster's last status, metrics, timeline, users and backups.

The reconciler and the executor report to `ConsoleState` as their listener, and the metrics come from the
monitor's scrapes. The console therefore costs no request while no page is open. Nothing is persisted, so a
new leader starts with an empty history.

The page receives the resource's status (docs/reference/api.md), and never a user's keys or values. Stored
specs are left out, because the console has no login and a spec can hold secrets in environment variables.
"""

from __future__ import annotations

import asyncio
import json
import time
from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import asdict, dataclass, field
from typing import Any, Final

from redoubt_operator.console.metric_history import MetricHistory, series_of
from redoubt_operator.console.related_tables import related_tables
from redoubt_operator.console.timeline import Timeline
from redoubt_operator.kube.events import ClusterEvent
from redoubt_operator.kubectl.overview.entry import Entry
from redoubt_operator.kubectl.overview.related import Related
from redoubt_operator.kubectl.overview.related_entries import related_entries
from redoubt_operator.kubectl.overview.sites import site_cell
from redoubt_operator.kubectl.overview.status_entries import status_entries
from redoubt_operator.kubectl.stored_specs import STORED_SPECS
from redoubt_operator.model.names import Key
from redoubt_operator.model.observation import HostNode, Observation, Unknown
from redoubt_operator.model.sample import Sample
from redoubt_operator.plan.manifests.pods import TEMPLATE
from redoubt_operator.telemetry.listener import EntryKind
from redoubt_operator.telemetry.metrics import PodSample

SAMPLE_INTERVAL_S: Final = 5.0  # The default scrape interval.
# Users and backups are polled only while a page is open. A page that opens later must not show the old poll.
RELATED_AGE_MAX_S: Final = 60.0


@dataclass(frozen=True, slots=True)
class _RelatedView:
    """The summary and the tables of a cluster's users and backups."""

    entries: Sequence[Entry] = ()
    tables: Mapping[str, Any] = field(default_factory=dict)


@dataclass(slots=True)
class _Cluster:
    """One cluster's data. Every change sets `changed` and replaces it with a new event."""

    timeline: Timeline
    status: str = "{}"  # As JSON, which takes a fifth of the memory.
    headline: Mapping[str, Any] = field(default_factory=dict)
    nodes: tuple[HostNode, ...] = ()
    has_old_pods: bool = False  # Some Pods use an older version of the Pod template.
    samples: Mapping[str, Sample] = field(default_factory=dict)
    history: MetricHistory = field(default_factory=MetricHistory)
    related: _RelatedView = field(default_factory=_RelatedView)
    related_at_s: float = 0.0
    changed: asyncio.Event = field(default_factory=asyncio.Event)

    def wake(self) -> None:
        """Wake all streams that wait for a change."""
        before, self.changed = self.changed, asyncio.Event()
        before.set()

    def current_related(self, now_s: float) -> _RelatedView:
        """Return the users and backups, unless their poll is too old."""
        return self.related if now_s - self.related_at_s <= RELATED_AGE_MAX_S else _RelatedView()


class ConsoleState:
    """The console's data for all clusters."""

    def __init__(self, clock: Callable[[], float] = time.time) -> None:
        self._clock = clock
        self._clusters: dict[Key, _Cluster] = {}

    def on_observed(self, key: Key, seen: Observation, status: Mapping[str, Any]) -> None:
        """Store the parts of an observation and a status that the page shows."""
        cluster = self._cluster(key)
        nodes = () if isinstance(seen.nodes, Unknown) else seen.nodes
        pods = () if isinstance(seen.pods, Unknown) else seen.pods
        has_old_pods = any(pod.template < TEMPLATE for pod in pods)
        text = json.dumps(
            {name: one for name, one in status.items() if name not in STORED_SPECS}, sort_keys=True
        )
        if (text, nodes, has_old_pods) != (cluster.status, cluster.nodes, cluster.has_old_pods):
            cluster.status, cluster.nodes, cluster.has_old_pods = text, nodes, has_old_pods
            cluster.headline = _headline(status)
            cluster.wake()

    def on_action(self, key: Key, kind: EntryKind, reason: str, because: str) -> None:
        """Add an action or an Event to the cluster's timeline."""
        cluster = self._cluster(key)
        cluster.timeline.add(self._clock(), kind, reason, because)
        cluster.wake()

    def on_deleted(self, key: Key) -> None:
        """Drop a deleted cluster."""
        cluster = self._clusters.pop(key, None)
        if cluster is not None:
            cluster.wake()

    def set_events(self, key: Key, events: Iterable[ClusterEvent]) -> None:
        """Replace the Kubernetes Events in a cluster's timeline."""
        cluster = self._clusters.get(key)
        if cluster is not None and cluster.timeline.read(events, key.name):
            cluster.wake()

    def set_related(self, key: Key, related: Related) -> None:
        """Replace a cluster's users and backups."""
        cluster, now_s = self._clusters.get(key), self._clock()
        if cluster is None:
            return
        before = cluster.current_related(now_s)
        cluster.related = _RelatedView(related_entries(related, now_s), related_tables(related))
        cluster.related_at_s = now_s
        if cluster.related != before:
            cluster.wake()

    async def run(self, scraped: Callable[[], Iterable[PodSample]]) -> None:
        """Copy the monitor's samples periodically, until cancelled."""
        while True:
            self.set_samples(scraped())
            await asyncio.sleep(SAMPLE_INTERVAL_S)

    def set_samples(self, scraped: Iterable[PodSample]) -> None:
        """Store the newest samples of all clusters."""
        found: dict[Key, dict[str, Sample]] = defaultdict(dict)
        for one in scraped:
            found[one.cluster][one.pod] = one.sample
        for key, cluster in self._clusters.items():
            samples = found.get(key, {})
            cluster.history.put(self._clock(), samples)
            if samples != cluster.samples:
                cluster.samples = samples
                cluster.wake()

    def __contains__(self, key: Key) -> bool:
        return key in self._clusters

    def change_event(self, key: Key) -> asyncio.Event:
        """Return the event that the cluster's next change sets. Raises KeyError for an unknown cluster."""
        return self._clusters[key].changed

    def fleet(self) -> list[dict[str, Any]]:
        """Return a row for each cluster."""
        return [
            {"namespace": key.namespace, "name": key.name, **cluster.headline}
            for key, cluster in sorted(self._clusters.items())
        ]

    def document(self, key: Key) -> dict[str, Any]:
        """Return a cluster's current data for the page. Raises KeyError for an unknown cluster."""
        cluster, now_s = self._clusters[key], self._clock()
        status, related = json.loads(cluster.status), cluster.current_related(now_s)
        return {
            "namespace": key.namespace,
            "name": key.name,
            "at": now_s,
            "status": status,
            "overview": [asdict(one) for one in (*status_entries(status, now_s), *related.entries)],
            "related": related.tables,
            "hasOldPods": cluster.has_old_pods,
            "nodes": {one.name: _node(one) for one in cluster.nodes},
            "figures": {pod: series_of(sample) for pod, sample in cluster.samples.items()},
            "timeline": cluster.timeline.document(),
        }

    def history(self, key: Key) -> dict[str, Any]:
        """Return the last hour of a cluster's metrics. Raises KeyError for an unknown cluster."""
        return self._clusters[key].history.document(self._clock())

    def _cluster(self, key: Key) -> _Cluster:
        known = self._clusters.get(key)
        if known is None:
            known = self._clusters[key] = _Cluster(Timeline(self._clock()))
        return known


def _headline(status: Mapping[str, Any]) -> dict[str, Any]:
    """Return the status fields that the cluster list shows."""
    names = ("phase", "message", "members", "slots", "memory")
    headline = {name: status[name] for name in names if name in status}
    if site := site_cell(dict(status)):
        headline["site"] = site
    return headline


def _node(node: HostNode) -> dict[str, Any]:
    return {"zone": node.zone, "isReady": node.is_ready, "isCordoned": node.is_cordoned}
