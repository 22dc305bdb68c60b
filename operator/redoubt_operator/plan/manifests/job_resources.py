"""Size a job Pod for the data that it holds, within the namespace's LimitRanges.

A job Pod has a CPU or memory limit if the servers have that limit. A ResourceQuota that requires limits then
admits both. A resource that `spec.jobPodTemplate.resources` names is used as written.

Source: Kubernetes documentation, "Resource Quotas" and "Limit Ranges".
"""

from collections.abc import Iterable, Sequence
from copy import deepcopy
from dataclasses import replace
from decimal import Decimal
from math import ceil
from typing import Any, Final

from redoubt_operator.model import names
from redoubt_operator.model.observation import Manifest, Pod
from redoubt_operator.plan.manifests.pod_resources import wanted_resources
from redoubt_operator.resource import quantity
from redoubt_operator.resource.memory import Resources
from redoubt_operator.resource.spec import ClusterSpec

DEFAULTED: Final = f"{names.GROUP}/default-resources"
"""An annotation of job Pods: the resources that the operator sized, and may therefore adjust."""

MIB: Final = 1 << 20
CPU_REQUEST: Final = Decimal("0.1")
CPU_LIMIT_MAX: Final = Decimal(2)  # Only compression and uploads run in parallel.
REQUEST_BYTES: Final = 256 * MIB
PROGRAM_BYTES: Final = 384 * MIB  # The interpreter, and the upload buffers that all shards share.
STREAM_BYTES: Final = 8 * MIB  # The compressor and the read buffer of one shard.
VALUE_BYTES_MAX: Final = 1024 * MIB  # Two copies of the longest string that a server accepts by default.


def size_job_pod(
    pod: Manifest,
    cluster: ClusterSpec,
    *,
    shards_loaded: int = 0,
    value_bytes_max: int | None = VALUE_BYTES_MAX,
) -> None:
    """Set the resources of a job Pod, whose temporary server holds the data of `shards_loaded` shards.

    The job holds one value at a time, of up to `value_bytes_max`. None means a value that fills a server.
    """
    server = {(kind, name): quantity.parse(value) for kind, name, value in wanted_resources(cluster)}
    cpu_limit, memory_limit = server.get(("limits", "cpu")), server.get(("limits", "memory"))
    loaded_bytes = shards_loaded * (server.get(("requests", "memory")) or Decimal(0))
    requests = {"cpu": min(CPU_REQUEST, cpu_limit or CPU_REQUEST), "memory": REQUEST_BYTES + loaded_bytes}
    limits = {"cpu": min(cpu_limit, CPU_LIMIT_MAX)} if cpu_limit else {}
    if memory_limit:
        value_bytes = memory_limit if value_bytes_max is None else min(memory_limit, Decimal(value_bytes_max))
        data_bytes = max(shards_loaded * memory_limit, value_bytes)
        limits["memory"] = PROGRAM_BYTES + STREAM_BYTES * cluster.shards + data_bytes
    given = cluster.job_pod_template.resources or Resources()
    defaulted = [name for name in requests if name not in given.requests and name not in given.limits]
    if defaulted:
        pod["metadata"]["annotations"][DEFAULTED] = ",".join(defaulted)
    pod["spec"]["containers"][0]["resources"] = {
        kind: {**{name: _text(name, sized[name]) for name in defaulted if name in sized}, **written}
        for kind, sized, written in (("requests", requests, given.requests), ("limits", limits, given.limits))
    }


def with_observed_size(cluster: ClusterSpec, members: Sequence[Pod]) -> ClusterSpec:
    """Return the spec with the members' actual size, which an autoscaler or a LimitRange may have set."""
    largest = max(members, key=lambda one: one.memory_limit_bytes or 0)
    requests, limits = (
        {name: value for kind, name, value in largest.resources if kind == wanted}
        for wanted in ("requests", "limits")
    )
    return replace(cluster, shards=len({one.shard for one in members}), resources=Resources(requests, limits))


def within_limit_ranges(pod: Manifest, limit_ranges: Iterable[Manifest]) -> Manifest:
    """Return a job Pod whose default resources meet the LimitRanges."""
    items = [item for one in limit_ranges for item in one["spec"].get("limits") or ()]
    fitted = deepcopy(pod)
    for name in pod["metadata"]["annotations"][DEFAULTED].split(","):
        _fit(fitted["spec"]["containers"][0]["resources"], name, items)
    return fitted


def _fit(resources: dict[str, Any], name: str, items: Sequence[Manifest]) -> None:
    def values(field: str, sources: Sequence[Manifest] = items) -> list[Decimal]:
        parsed = (quantity.parse(str(one.get(field, {}).get(name))) for one in sources)
        return [one for one in parsed if one is not None]

    request = max(values("requests", [resources]) + values("min"))
    if limits := values("limits", [resources]) or values("default") or values("max"):
        limit = min([max(limits + values("min")), *values("max")])
        request = max([min(request, limit), *(limit / ratio for ratio in values("maxLimitRequestRatio"))])
        resources["limits"][name] = _text(name, limit)
    resources["requests"][name] = _text(name, request)


def _text(name: str, amount: Decimal) -> str:
    if name == "cpu":
        return f"{ceil(amount * 1000)}m"
    return str(ceil(amount)) if amount % MIB else f"{int(amount) // MIB}Mi"
