"""Read the data for `kubectl redoubt status CLUSTER`: the resource, related resources, metrics and zones.

Metrics are scraped from the Pods through the API server's proxy. A Pod that cannot be scraped has no metrics
here, and the page falls back to the status.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from typing import Final

from redoubt_operator.kube.client import Kube
from redoubt_operator.kube.errors import ApiError
from redoubt_operator.kube.resources import NODES, Json
from redoubt_operator.kubectl.clusters import read_cluster
from redoubt_operator.kubectl.overview.related import Related, read_related_as_user
from redoubt_operator.kubectl.staleness import Staleness, read_staleness
from redoubt_operator.model.conditions import TLSApplied
from redoubt_operator.model.names import PORT_METRICS
from redoubt_operator.observe.samples import SERIES, read_series
from redoubt_operator.resource.placement import DEFAULT_ZONE_LABEL
from redoubt_operator.resource.tls import TlsMode

CONCURRENT_SCRAPES_MAX: Final = 32
POD_TIMEOUT_S: Final = 2.0


@dataclass(frozen=True, slots=True)
class ClusterSnapshot:
    """A RedoubtCluster, with live metrics by Pod and zones by node."""

    manifest: Json
    metrics: Mapping[str, Mapping[str, float]]
    zones: Mapping[str, str]
    staleness: Staleness = field(default_factory=Staleness)
    related: Related | None = None  # None if the users and backups were not listed.


async def read_snapshot(kube: Kube, namespace: str, name: str) -> ClusterSnapshot:
    """Read a cluster with its metrics, zones, users and backups. Raises NoSuchCluster or ApiError."""
    manifest = await read_cluster(kube, namespace, name)
    snapshot, related = await asyncio.gather(
        snapshot_of(kube, manifest), read_related_as_user(kube, manifest)
    )
    return replace(snapshot, related=related)


async def snapshot_of(kube: Kube, manifest: Json) -> ClusterSnapshot:
    """Scrape a cluster's Pods, and check whether its status is current."""
    snapshot = await scrape_members(kube, manifest)
    unscraped = [pod for pod, metrics in snapshot.metrics.items() if not metrics]
    return replace(snapshot, staleness=await read_staleness(kube, manifest, unscraped))


async def scrape_members(kube: Kube, manifest: Json) -> ClusterSnapshot:
    """Scrape a cluster's Pods, and read the zones of their nodes."""
    texts = await scrape_texts(kube, manifest, SERIES)
    nodes = sorted({str(member["node"]) for member in members_of(manifest) if "node" in member})
    zones = await asyncio.gather(*(_zone(kube, node) for node in nodes))
    metrics = {pod: read_series(text) for pod, text in texts.items()}
    return ClusterSnapshot(manifest, metrics, dict(zip(nodes, zones, strict=True)))


async def scrape_texts(kube: Kube, manifest: Json, families: Iterable[str]) -> dict[str, str]:
    """Return the text of these metric families by Pod. The text of an unreachable Pod is empty."""
    namespace = manifest["metadata"]["namespace"]
    query = [("name[]", family) for family in families]
    gate = asyncio.Semaphore(CONCURRENT_SCRAPES_MAX)

    conditions = (manifest.get("status") or {}).get("conditions") or ()
    reasons = (TlsMode.REQUIRED, TLSApplied.CERTIFICATE_NOT_LOADED.name)
    needs_tls = any(one["type"] == TLSApplied.name and one["reason"] in reasons for one in conditions)

    async def scrape(pod: str) -> str:
        name = f"https:{pod}" if needs_tls else pod
        try:
            async with gate:
                return await kube.proxy_get(namespace, name, PORT_METRICS, "/metrics", query, POD_TIMEOUT_S)
        except ApiError:
            return ""

    pods = [str(member["pod"]) for member in members_of(manifest)]
    return dict(zip(pods, await asyncio.gather(*map(scrape, pods)), strict=True))


async def _zone(kube: Kube, node: str) -> str:
    try:
        manifest = await kube.get(NODES, "", node)
    except ApiError:
        return ""
    labels = ((manifest or {}).get("metadata") or {}).get("labels") or {}
    return str(labels.get(DEFAULT_ZONE_LABEL, ""))


def members_of(manifest: Json) -> list[Json]:
    """Return the members of all shards from the status."""
    rows = (manifest.get("status") or {}).get("shards") or []
    return [member for row in rows for member in row.get("members") or []]
