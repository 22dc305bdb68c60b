"""Export `status.sites` as metrics, so that the shipped alerts need no scrape of the servers.

The reconciler updates the series after each plan, and removes them with the cluster.
"""

from collections.abc import Iterator, Mapping
from typing import Any, Final

from prometheus_client.core import GaugeMetricFamily
from prometheus_client.registry import Collector, CollectorRegistry

from redoubt_operator.model.names import Key

CLUSTER_LABELS: Final = ("namespace", "cluster")
STATES: Final = {
    "role": "1 for the current role of a cluster with spec.sites: Primary, Standby or Promoting.",
    "link": "1 for the current state of the worst link between the sites: Up, Syncing or Down.",
}


class SiteCollector(Collector):
    """The role, the link and the lag of each cluster that has sites."""

    def __init__(self, registry: CollectorRegistry) -> None:
        self._sites: dict[Key, Mapping[str, Any]] = {}
        registry.register(self)

    def set(self, key: Key, status: Mapping[str, Any]) -> None:
        """Replace a cluster's series. A status without sites removes them."""
        if sites := status.get("sites"):
            self._sites[key] = sites
        else:
            self._sites.pop(key, None)

    def collect(self) -> Iterator[GaugeMetricFamily]:
        for field, doc in STATES.items():
            family = GaugeMetricFamily(f"redoubt_operator_site_{field}", doc, labels=[*CLUSTER_LABELS, field])
            for key, state in self._values(field):
                family.add_metric([*key, state], 1)
            yield family
        doc = "Lag of the slowest shard between the sites, rounded down as in status.sites.lagSeconds."
        family = GaugeMetricFamily("redoubt_operator_site_lag_seconds", doc, labels=CLUSTER_LABELS)
        for key, lag_s in self._values("lagSeconds"):
            family.add_metric(key, lag_s)
        yield family

    def _values(self, field: str) -> list[tuple[Key, Any]]:
        return [(key, sites[field]) for key, sites in self._sites.items() if field in sites]
