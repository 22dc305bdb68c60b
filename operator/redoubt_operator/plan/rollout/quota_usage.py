"""Compute what a Pod counts against a ResourceQuota, and whether its removal makes room for its replacement.

The callers have the error with which a quota has rejected a Pod or a dry run. That error names only the first
exceeded quota and not its scopes, so the old Pod is assumed to count against that quota.
Source: Kubernetes documentation, "Resource Quotas", "Sidecar Containers" and "Pod Overhead".
"""

import re
from collections import defaultdict
from collections.abc import Mapping
from decimal import Decimal
from typing import Any, Final

from redoubt_operator.model.observation import Manifest, Quantities
from redoubt_operator.resource import quantity

Usage = dict[str, Decimal]

# The fixed text of the API server. Each list has the exceeded resources, such as `limits.cpu=2,pods=1`.
EXCESS: Final = re.compile(r"exceeded quota: \S+, requested: (\S+), used: (\S+), limited: (\S+)")


def fits_after_removal(error: str, pod: Manifest) -> bool:
    """Return whether a quota's error shows that removing `pod` frees enough of every exceeded resource."""
    match = EXCESS.search(error)
    if match is None:
        return False
    requested, used, limited = (defaultdict(Decimal, _listed(one)) for one in match.groups())
    freed = defaultdict(Decimal, pod_usage(pod))
    return all(used[name] - freed[name] + requested[name] <= limited[name] for name in requested)


def exceeds_further(error: str, refused: Quantities, other: Quantities) -> bool:
    """Return whether a container with `other` resources needs more of what a quota has `refused`."""
    match = EXCESS.search(error)
    if match is None:
        return False
    before, after = container_usage(refused), container_usage(other)
    return any(after[name] > before[name] for name in _listed(match[1]).keys() & before.keys() & after.keys())


def pod_usage(pod: Manifest) -> Usage:
    """Return what a Pod counts against a quota, under every name that a quota can use."""
    spec = pod["spec"]
    usage = {"pods": Decimal(1), "count/pods": Decimal(1)}
    for kind in ("requests", "limits"):
        amounts = _containers_peak(spec, kind) | _amounts(spec, kind)  # Pod-level resources take precedence.
        for name, text in (spec.get("overhead") or {}).items():
            if kind == "requests" or name in amounts:
                amounts[name] = amounts.get(name, Decimal(0)) + amount_of(text)
        usage |= {f"{kind}.{name}": amount for name, amount in amounts.items()}
        if kind == "requests":
            usage |= amounts  # In a quota, `cpu` means `requests.cpu`.
    return usage


def container_usage(resources: Quantities) -> Usage:
    """Return what one container counts against a quota."""
    usage = {f"{kind}.{name}": amount_of(text) for kind, name, text in resources}
    return usage | {name: amount_of(text) for kind, name, text in resources if kind == "requests"}


def amount_of(text: str) -> Decimal:
    """Return the value of a quantity from the API server."""
    return quantity.parse(text) or Decimal(0)


def _containers_peak(spec: Manifest, kind: str) -> Usage:
    """Return the highest total at any time. An init container runs beside the sidecars that precede it."""
    running: Usage = defaultdict(Decimal)
    peak: Usage = defaultdict(Decimal)
    containers = [(one, one.get("restartPolicy") == "Always") for one in spec.get("initContainers") or ()]
    containers += [(one, True) for one in spec["containers"]]
    for container, keeps_running in containers:
        for name, amount in _amounts(container, kind).items():
            peak[name] = max(peak[name], running[name] + amount)
            if keeps_running:
                running[name] += amount
    return dict(peak)


def _amounts(owner: Mapping[str, Any], kind: str) -> Usage:
    return {name: amount_of(text) for name, text in ((owner.get("resources") or {}).get(kind) or {}).items()}


def _listed(text: str) -> Usage:
    pairs = (one.partition("=") for one in text.split(","))
    return {name: amount_of(value) for name, _, value in pairs}
