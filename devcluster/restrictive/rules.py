"""The policies of the restrictive mode, as functions of the objects that the API server admits.

Sources: OpenShift's `restricted-v2` security context constraint and its cluster-wide proxy, and the rules
of Gatekeeper's library for unique Service selectors and required probes, which AKS Automatic enforces.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Any, Final

Json = dict[str, Any]

USER_ID: Final = 1_000_680_000  # No image has this user.
REFUSED: Final = "refused"  # Begins the log line of each refusal.
PROBES: Final = ("readinessProbe", "livenessProbe")
NAMESPACE_OBJECTS: Final[dict[str, Json]] = {
    "resourcequotas": {"hard": {"requests.memory": "16Gi", "limits.memory": "32Gi", "services": "100"}},
    # There is no default limit, because it would hide a Pod that the quota rejects.
    "limitranges": {
        "limits": [
            {"type": "Pod", "max": {"memory": "4Gi"}},
            {"type": "PersistentVolumeClaim", "max": {"storage": "16Gi"}},
        ]
    },
}
"""The spec of the object that each namespace gets, by plural."""


def pod_violations(pod: Json) -> Iterator[str]:
    """Yield the reasons to reject a new Pod."""
    spec = pod["spec"]
    for owner in (spec, *spec["containers"], *spec.get("initContainers", ())):
        for field in ("runAsUser", "fsGroup"):
            if owner.get("securityContext", {}).get(field, USER_ID) != USER_ID:
                yield f"{field} must be unset or {USER_ID}"
    for container in spec["containers"]:
        yield from (f"container {container['name']} has no {one}" for one in PROBES if one not in container)


def pod_patch(pod: Json, variables: dict[str, str]) -> list[Json]:
    """Return the JSON patch that assigns the user, and gives each container the variables that it lacks."""
    spec = pod["spec"]
    context = spec.get("securityContext", {}) | {"runAsUser": USER_ID, "fsGroup": USER_ID}
    patch: list[Json] = [{"op": "add", "path": "/spec/securityContext", "value": context}]
    for index, container in enumerate(spec["containers"]):
        own = container.get("env", [])
        taken = {one["name"] for one in own}
        added = [{"name": name, "value": value} for name, value in variables.items() if name not in taken]
        patch.append({"op": "add", "path": f"/spec/containers/{index}/env", "value": [*own, *added]})
    return patch


def service_violations(service: Json, existing: Iterable[Json]) -> Iterator[str]:
    """Yield the reasons to reject a new or changed Service. The rule spans all namespaces."""
    selector = service["spec"].get("selector")
    for other in existing if selector else ():
        is_itself = all(other["metadata"][key] == service["metadata"][key] for key in ("namespace", "name"))
        if not is_itself and other["spec"].get("selector") == selector:
            yield f"Service {other['metadata']['name']} has the same selector"
