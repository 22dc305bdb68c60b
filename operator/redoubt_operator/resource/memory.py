"""`spec.resources` and `spec.memory`: a server's requests and limits, and its eviction policy.

`maxmemory.py` derives the server's `maxmemory` from both.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum

from redoubt_operator.resource.field_metadata import about


class EvictionPolicy(StrEnum):
    """The values of `maxmemory-policy`."""

    NOEVICTION = "noeviction"
    ALLKEYS_LRU = "allkeys-lru"
    VOLATILE_LRU = "volatile-lru"
    ALLKEYS_LFU = "allkeys-lfu"
    VOLATILE_LFU = "volatile-lfu"
    ALLKEYS_RANDOM = "allkeys-random"
    VOLATILE_RANDOM = "volatile-random"
    VOLATILE_TTL = "volatile-ttl"
    ALLKEYS_LRM = "allkeys-lrm"
    VOLATILE_LRM = "volatile-lrm"


@dataclass(frozen=True, slots=True)
class Resources:
    """Requests and limits of the `server` container."""

    requests: Mapping[str, str] = field(
        default_factory=dict, metadata=about("CPU and memory requests.", quantities=True)
    )
    limits: Mapping[str, str] = field(
        default_factory=dict,
        metadata=about(
            "CPU and memory limits. A server's `maxmemory` derives from its memory limit.", quantities=True
        ),
    )


@dataclass(frozen=True, slots=True)
class Memory:
    """The maxmemory and eviction settings."""

    percent_of_limit: int | None = field(
        default=None,
        metadata=about(
            "`maxmemory` as a percentage of the container's memory limit. If unset, the operator computes "
            "`maxmemory` by subtracting headroom for the process, buffers and snapshots.",
            minimum=10,
            maximum=90,
        ),
    )
    eviction_policy: EvictionPolicy = field(
        default=EvictionPolicy.NOEVICTION,
        metadata=about(
            "Eviction policy (`maxmemory-policy`) that applies when a server reaches `maxmemory`."
        ),
    )
