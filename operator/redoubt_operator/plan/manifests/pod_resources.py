"""Decide whether a resource change can be applied in place or needs a new Pod.

The `resize` subresource (Kubernetes 1.33) changes CPU and adds memory without a restart. Less memory needs a
new Pod, because a server releases memory gradually and the kernel kills a process above its limit.

A revision is a hash and does not show what changed. The operator therefore hashes the current spec with the
Pod's own resources. If the result is the Pod's revision, only the resources have changed.

Source: Kubernetes documentation, "Resize CPU and Memory Resources".
"""

from collections.abc import Iterator
from dataclasses import replace
from typing import Final

from redoubt_operator.model.observation import Pod, PodPhase, Quantities, ResizeState
from redoubt_operator.plan.manifests.pods import resources, revision
from redoubt_operator.resource import quantity
from redoubt_operator.resource.memory import Resources
from redoubt_operator.resource.spec import ClusterSpec

MEMORY_LIMIT: Final = ("limits", "memory")


def wanted_resources(spec: ClusterSpec) -> Quantities:
    """Return the resources of a new container. As in Kubernetes, a missing request defaults to the limit."""
    merged = resources(spec)
    limits = merged.get("limits") or {}
    whole = {"limits": limits, "requests": {**limits, **(merged.get("requests") or {})}}
    return tuple((kind, name, str(value)) for kind in whole for name, value in sorted(whole[kind].items()))


def has_wanted_resources(spec: ClusterSpec, pod: Pod) -> bool:
    """Return whether a Pod's spec has the wanted resources, even if the kubelet has not applied them yet."""
    has, wanted = _by_name(pod.resources), _by_name(wanted_resources(spec))
    return has.keys() == wanted.keys() and all(quantity.same(has[one], wanted[one]) for one in wanted)


def fits_in_place(spec: ClusterSpec, pod: Pod, wanted: str) -> bool:
    """Return whether an in-place resize can bring a Pod to the wanted revision."""
    is_on_the_way = bool(pod.resize_revision) and not (
        pod.is_resize_refused and has_wanted_resources(spec, pod)
    )
    if pod.revision == wanted and not is_on_the_way:
        return False
    if pod.phase is not PodPhase.RUNNING or pod.is_terminating or pod.container.started_at_s is None:
        return False
    if pod.resize_revision == wanted:
        is_infeasible = pod.resize is not None and pod.resize.state is ResizeState.INFEASIBLE
        if pod.is_resize_refused or is_infeasible:
            return False
    came_from = {pod.revision, pod.resize_revision}
    return _only_grows(wanted_resources(spec), pod) and any(
        revision(replace(spec, resources=one)) in came_from for one in _possible_specs(pod)
    )


def _only_grows(resources: Quantities, pod: Pod) -> bool:
    """Return whether the change keeps every request and limit, and does not lower the memory limit."""
    has, wanted = _by_name(pod.resources), _by_name(resources)
    memory = wanted.get(MEMORY_LIMIT)
    if memory is None:
        return has.keys() <= wanted.keys()
    has_bytes = pod.memory_limit_bytes
    return (
        has.keys() <= wanted.keys()
        and has_bytes is not None
        and has_bytes <= (quantity.bytes_of(memory) or 0)
    )


def _by_name(resources: Quantities) -> dict[tuple[str, str], str]:
    return {(kind, name): value for kind, name, value in resources}


def _possible_specs(pod: Pod) -> Iterator[Resources]:
    """Yield each `spec.resources` that could have produced the Pod's resources, since requests are
    optional.
    """
    limits = {name: value for kind, name, value in pod.resources if kind == "limits"}
    requests = {name: value for kind, name, value in pod.resources if kind == "requests"}
    yield Resources(requests, limits)
    yield Resources({name: value for name, value in requests.items() if limits.get(name) != value}, limits)
