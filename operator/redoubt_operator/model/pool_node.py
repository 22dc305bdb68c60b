"""A Node as a possible place for a member, and the scheduler's rules that exclude it.

These rules only keep the operator from attempts that cannot succeed. The scheduler has the last word, because
it also knows the free resources and the volumes.

Source: Kubernetes documentation, "Assigning Pods to Nodes" and "Taints and Tolerations".
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any, Final, NamedTuple

HOSTNAME_LABEL: Final = "kubernetes.io/hostname"


class Taint(NamedTuple):
    """A taint that keeps new Pods away."""

    key: str
    value: str
    effect: str

    def is_tolerated_by(self, toleration: Mapping[str, Any]) -> bool:
        """Return whether a toleration matches. An empty key or effect matches any."""
        has_value = toleration.get("operator") == "Exists" or (toleration.get("value") or "") == self.value
        has_key = toleration.get("key") in (None, "", self.key)
        return has_value and has_key and toleration.get("effect") in (None, "", self.effect)


@dataclass(frozen=True, slots=True)
class PoolNode:
    """Any Node of the Kubernetes cluster."""

    name: str
    labels: Mapping[str, str]
    taints: tuple[Taint, ...] = ()  # Without those that only mirror the state of the Node.
    open_since_s: float | None = None  # None while the Node is cordoned or unhealthy.

    def admits(
        self, selector: Mapping[str, str], tolerations: Iterable[Any], affinity: Mapping[str, Any]
    ) -> bool:
        """Return whether a Pod with these settings may run here."""
        if not selector.items() <= self.labels.items():
            return False
        try:
            required = affinity.get("nodeAffinity", {}).get("requiredDuringSchedulingIgnoredDuringExecution")
            is_selected = not required or any(map(self._matches, required["nodeSelectorTerms"]))
        except AttributeError, KeyError, IndexError, TypeError, ValueError:
            return False  # The CRD does not check an affinity. Kubernetes would reject the Pod.
        return is_selected and all(any(map(one.is_tolerated_by, tolerations)) for one in self.taints)

    def _matches(self, term: Mapping[str, Any]) -> bool:
        results = [_holds(one, self.labels.get(one["key"])) for one in term.get("matchExpressions") or ()]
        results += [_holds(one, self.name) for one in term.get("matchFields") or ()]
        return bool(results) and all(results)


def _holds(requirement: Mapping[str, Any], value: str | None) -> bool:
    match requirement["operator"]:
        case "In":
            return value in requirement["values"]
        case "NotIn":
            return value not in requirement["values"]
        case "Exists":
            return value is not None
        case "DoesNotExist":
            return value is None
        case "Gt":
            return value is not None and int(value) > int(requirement["values"][0])
        case "Lt":
            return value is not None and int(value) < int(requirement["values"][0])
    return False
