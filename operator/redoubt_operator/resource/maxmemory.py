"""Derive maxmemory from the memory limit of the server's container.

The dataset gets the memory that the process, its buffers and a snapshot do not need. The directives and the
autoscaler use the same formula.
"""

from bisect import bisect_left
from typing import Final

from redoubt_operator.resource import quantity
from redoubt_operator.resource.spec import ClusterSpec

MIB: Final = 1024 * 1024

PROCESS_BYTES: Final = 48 * MIB  # An empty server, measured at up to 45 MiB.
BUFFERS_BYTES: Final = 16 * MIB  # Client and replica buffers in normal operation.
BUFFERS_SHARE: Final = 0.05  # Buffers grow with the size of the Pod.
SNAPSHOT_OVERHEAD: Final = 0.25  # Old values that a forkless snapshot keeps, and fragmentation.
MAXMEMORY_SMALLEST_BYTES: Final = 16 * MIB  # A tiny limit must not yield 0, which means unlimited.


def maxmemory_bytes(spec: ClusterSpec) -> int | None:
    """Return maxmemory, or None if the container has no memory limit.

    The value is `memory.percentOfLimit`, or else (limit - process - buffers) / (1 + snapshot overhead).
    """
    limit = memory_limit_bytes(spec)
    return None if limit is None else maxmemory_for(spec, limit)


def maxmemory_for(spec: ClusterSpec, limit: int) -> int:
    """Return maxmemory for a container with this memory limit."""
    if spec.memory.percent_of_limit is not None:
        return limit * spec.memory.percent_of_limit // 100
    buffers = max(BUFFERS_BYTES, int(limit * BUFFERS_SHARE))
    for_data = int((limit - PROCESS_BYTES - buffers) / (1 + SNAPSHOT_OVERHEAD))
    return max(for_data, MAXMEMORY_SMALLEST_BYTES)


def limit_for(spec: ClusterSpec, maxmemory: int) -> int:
    """Return the smallest memory limit, in whole MiB, that gives at least this maxmemory."""
    return MIB * bisect_left(range(2**32), maxmemory, key=lambda count: maxmemory_for(spec, count * MIB))


def memory_limit_bytes(spec: ClusterSpec) -> int | None:
    """Return the memory limit of the `server` container. `podTemplate.resources` takes precedence."""
    template = spec.pod_template.resources
    text = (template.limits.get("memory") if template else None) or spec.resources.limits.get("memory")
    return None if text is None else quantity.bytes_of(text)
