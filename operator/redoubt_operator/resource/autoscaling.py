"""`spec.autoscaling`: the bounds and thresholds of the autoscaler.

plan/scaling/autoscaling.py applies these settings.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Any, Final

from redoubt_operator.resource import duration, quantity
from redoubt_operator.resource.field_metadata import about

SHARDS_MAX: Final = 100  # Must match the limit of spec.shards.


class ScalingMode(StrEnum):
    """Whether the autoscaler applies a decision or only reports it."""

    APPLY = "Apply"
    RECOMMEND = "Recommend"


@dataclass(frozen=True, slots=True)
class MemoryBounds:
    """The bounds of each container's memory limit."""

    min: str = field(
        default="",
        metadata=about("Lower bound of the memory limit.", required=True, quantity=True, max_length=32),
    )
    max: str = field(
        default="",
        metadata=about("Upper bound of the memory limit.", required=True, quantity=True, max_length=32),
    )


@dataclass(frozen=True, slots=True)
class ShardBounds:
    """The bounds of the shard count."""

    min: int = field(
        default=1,
        metadata=about("Lower bound of the shard count.", required=True, minimum=1, maximum=SHARDS_MAX),
    )
    max: int = field(
        default=1,
        metadata=about("Upper bound of the shard count.", required=True, minimum=1, maximum=SHARDS_MAX),
    )


@dataclass(frozen=True, slots=True)
class Autoscaling:
    """Settings of the autoscaler."""

    mode: ScalingMode = field(
        default=ScalingMode.APPLY,
        metadata=about(
            "`Apply` scales the cluster. `Recommend` only reports a recommendation in `status.autoscaling`."
        ),
    )
    memory: MemoryBounds | None = field(
        default=None,
        metadata=about(
            "Bounds for vertical scaling of `spec.resources.limits.memory`, which must be set. An increase "
            "resizes the Pods in place on Kubernetes 1.33 or later. A decrease, or an increase that "
            "Kubernetes cannot apply in place, causes a rolling update. If unset, the memory limit is not "
            "autoscaled."
        ),
    )
    shards: ShardBounds | None = field(
        default=None,
        metadata=about(
            "Bounds for horizontal scaling. The operator adds shards when the memory limit cannot grow "
            "further or a master exceeds `commandsPerSecond`. Not allowed in the Replicated topology. If "
            "unset, the shard count is not autoscaled."
        ),
    )
    commands_per_second: int | None = field(
        default=None,
        metadata=about(
            "Throughput threshold per master. The operator adds shards when a master exceeds the threshold. "
            "If unset, throughput does not trigger scaling.",
            minimum=1,
            maximum=100_000_000,
        ),
    )
    evictions_per_second: int | None = field(
        default=None,
        metadata=about(
            "Eviction rate threshold per member. The operator adds memory, and then shards, when a member "
            "exceeds the threshold. With an `allkeys-*` eviction policy, memory usage does not trigger a "
            "scale-up. For a cache, prefer `targetHitRatioPercent`.",
            minimum=1,
            maximum=100_000_000,
        ),
    )
    target_hit_ratio_percent: int | None = field(
        default=None,
        metadata=about(
            "Hit ratio that a cache should reach. The operator chooses the smallest size within the bounds "
            "that reaches the target, and evicts keys to shrink an oversized cache. Requires an `allkeys-*` "
            "eviction policy, and excludes `evictionsPerSecond`.",
            minimum=1,
            maximum=99,
        ),
    )
    calm_for: str = field(
        default="24h",
        metadata=about(
            "Stabilization window: the operator scales down only to the largest size that the load has "
            "needed during this period.",
            renamed="scaleDownDelay",
            duration=True,
        ),
    )

    @property
    def scale_down_delay_s(self) -> int:
        return duration.seconds_of(self.calm_for) or 0


def check_autoscaling(scaling: Autoscaling, raw: Mapping[str, Any], faults: list[str]) -> None:
    """Add a fault for bounds that are missing, inverted or in conflict with the rest of the spec in `raw`."""
    where = "spec.autoscaling"
    if scaling.memory is None and scaling.shards is None:
        faults.append(f"{where}: expected bounds for memory, shards or both, found neither")
    if scaling.memory is not None:
        lowest, highest = quantity.parse(scaling.memory.min), quantity.parse(scaling.memory.max)
        if lowest is not None and highest is not None and not 0 < lowest <= highest:
            faults.append(
                f"{where}.memory: min {scaling.memory.min} is greater than max {scaling.memory.max}"
            )
        if not ((raw.get("resources") or {}).get("limits") or {}).get("memory"):
            faults.append(f"{where}.memory: requires resources.limits.memory as the initial limit")
        template = ((raw.get("podTemplate") or {}).get("resources") or {}).get("limits") or {}
        if template.get("memory"):
            faults.append(
                f"{where}.memory: remove podTemplate.resources.limits.memory, which overrides autoscaling"
            )
    if scaling.shards is not None:
        if scaling.shards.min > scaling.shards.max:
            faults.append(
                f"{where}.shards: min {scaling.shards.min} is greater than max {scaling.shards.max}"
            )
        if raw.get("topology") == "Replicated":
            faults.append(f"{where}.shards: not allowed in the Replicated topology, which has one shard")
    if scaling.target_hit_ratio_percent is not None:
        faults += [f"{where}.targetHitRatioPercent: {one}" for one in _target_conflicts(scaling, raw)]


def _target_conflicts(scaling: Autoscaling, raw: Mapping[str, Any]) -> list[str]:
    window = str((raw.get("config") or {}).get("hit-ratio-window"))
    policy = str((raw.get("memory") or {}).get("evictionPolicy"))
    resources = (raw.get("resources"), (raw.get("podTemplate") or {}).get("resources"))
    has_limit = any(((one or {}).get("limits") or {}).get("memory") for one in resources)
    conflicts = {
        "requires an allkeys-* policy in memory.evictionPolicy": not policy.startswith("allkeys-"),
        "requires resources.limits.memory": not has_limit,
        "remove evictionsPerSecond, which would undo each scale-down": scaling.evictions_per_second,
        "remove config.hit-ratio-window, because 0 disables the estimate": window == "0",
    }
    return [text for text, applies in conflicts.items() if applies]
