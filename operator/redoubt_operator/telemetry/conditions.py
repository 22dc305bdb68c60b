"""Export the conditions that the shipped alerts need as a metric.

The reconciler updates the series after each plan, and removes them with the cluster.
"""

from collections.abc import Mapping
from typing import Any, Final

from prometheus_client import CollectorRegistry, Gauge

from redoubt_operator.model.conditions import CONDITIONS
from redoubt_operator.model.names import Key

EXPORTED: Final = frozenset(name for name, one in CONDITIONS.items() if one.is_exported)


class ConditionGauge:
    """One series for each exported condition of a cluster, with the condition's reason as a label."""

    def __init__(self, registry: CollectorRegistry) -> None:
        self._gauge = Gauge(
            "redoubt_operator_condition",
            "1 if the cluster's condition is true, otherwise 0.",
            ("namespace", "cluster", "type", "reason"),
            registry=registry,
        )
        self._labels: dict[Key, frozenset[tuple[str, str]]] = {}

    def set(self, key: Key, status: Mapping[str, Any]) -> None:
        """Replace a cluster's series. An empty status removes them."""
        conditions = [one for one in status.get("conditions") or () if one["type"] in EXPORTED]
        values = {(one["type"], one["reason"]): one["status"] == "True" for one in conditions}
        for labels, value in values.items():
            self._gauge.labels(key.namespace, key.name, *labels).set(value)
        for labels in self._labels.pop(key, frozenset()) - values.keys():
            self._gauge.remove(key.namespace, key.name, *labels)
        if values:
            self._labels[key] = frozenset(values)
