"""Compare the data of a shard with the memory of a member.

The check of a new spec (scaling/memory_fit.py) and the check of an admitted Pod (rollout/member_proof.py)
share these sizes, so the limit that one of them advises passes both.
"""

import math
from typing import Final

from redoubt_operator.model.observation import Unknown
from redoubt_operator.plan.config.directive_values import size_bytes
from redoubt_operator.plan.core.view import Server
from redoubt_operator.resource.maxmemory import MIB, PROCESS_BYTES, limit_for, maxmemory_for
from redoubt_operator.resource.spec import ClusterSpec

SHARE_MAX: Final = 0.90  # Of a member's limit. MemoryHealthy turns false at the same level.


def room_bytes(spec: ClusterSpec, limit: int | None) -> float:
    """Return the size of the largest dataset of a member whose container has this memory limit."""
    derived = None if limit is None else maxmemory_for(spec, limit)
    maxmemory = size_bytes(spec.config["maxmemory"]) if "maxmemory" in spec.config else derived
    return min(maxmemory or math.inf, (limit or math.inf) - PROCESS_BYTES)


def data_bytes(server: Server) -> int:
    """Return the size that maxmemory limits. An older server reports only its total memory usage."""
    if server.status is not None and (server.status.dataset_bytes or not server.status.keys):
        return server.status.dataset_bytes
    return 0 if isinstance(server.sample, Unknown) else server.sample.used_memory_bytes


def exceeds_by_far(size_bytes: int, room: float) -> bool:
    """Return whether only a larger master can have accepted this much data. Writes stop at the limit."""
    return room < size_bytes * SHARE_MAX


def rounded_up(size: int) -> int:
    """Round to four significant bits, which keeps the status from changing with every write."""
    step_bytes = max(MIB, 1 << size.bit_length() >> 4)
    return math.ceil(size / step_bytes) * step_bytes


def sufficient_limit_mib(spec: ClusterSpec, needed_bytes: int) -> int:
    """Return the smallest memory limit that leaves this much room."""
    return max(limit_for(spec, needed_bytes), needed_bytes + PROCESS_BYTES) // MIB
