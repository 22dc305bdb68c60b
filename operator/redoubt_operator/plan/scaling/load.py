"""The load of a cluster according to the latest scrapes, and the other inputs of an autoscaling decision.

Hits and misses count on every member, because an application may read from replicas.
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Final

from redoubt_operator.model.observation import Unknown
from redoubt_operator.model.sample import Sample
from redoubt_operator.plan.core.view import ClusterView, Server, ServerState, Shard
from redoubt_operator.plan.scaling.hit_ratio_target import HitRatioTarget
from redoubt_operator.plan.scaling.size import Size
from redoubt_operator.resource.autoscaling import Autoscaling
from redoubt_operator.resource.spec import ClusterSpec

SCRAPES_PER_RATE: Final = 12  # Scrape intervals over which a rate is computed.
LOOKUPS_PER_S_MIN: Final = 10  # With fewer lookups, a minute's hit ratio is off by several points.
DAY_S: Final = 86_400


@dataclass(frozen=True, slots=True)
class MemberLoad:
    """The latest scrape of one member."""

    pod: str
    shard: int
    is_master: bool
    sample: Sample


@dataclass(frozen=True, slots=True)
class Load:
    """The members that have been scraped since the last change. At least one is a master."""

    members: tuple[MemberLoad, ...]
    is_complete: bool
    rates_since_s: float  # The start of the period that the rates cover.

    @property
    def masters(self) -> list[MemberLoad]:
        return [one for one in self.members if one.is_master]

    @property
    def lookups_per_s(self) -> float:
        return sum(one.sample.lookups_per_s for one in self.members)

    @property
    def miss_ratio(self) -> float | None:
        """The fraction of all lookups that miss, or None without enough lookups."""
        hits = sum(one.sample.lookups_per_s * (one.sample.hit_ratio or 0.0) for one in self.members)
        return 1 - hits / self.lookups_per_s if self.lookups_per_s >= LOOKUPS_PER_S_MIN else None

    @property
    def evicted_per_s(self) -> float:
        """The highest eviction rate."""
        return max(one.sample.evicted_per_s for one in self.members)

    def largest_share(self, measure: Callable[[Sample], float]) -> float | None:
        """Return the largest part that one master has of the total, or None if the total is 0."""
        values = [measure(one.sample) for one in self.masters]
        return max(values) / sum(values) if sum(values) > 0 else None


@dataclass(frozen=True, slots=True)
class Situation:
    """The inputs of one decision. The rules keep their memory in `row`, which is `status.autoscaling`."""

    spec: ClusterSpec
    scaling: Autoscaling
    size: Size
    load: Load
    target: HitRatioTarget | None  # None without a target hit ratio or without an estimate.
    row: dict[str, Any]
    now_s: float
    is_hindered: bool = False  # A resharding is blocked or a member is lost, which permits only growth.

    @property
    def target_miss_ratio(self) -> float | None:
        percent = self.scaling.target_hit_ratio_percent
        return None if percent is None else 1 - percent / 100


def load_of(view: ClusterView, changed_at_s: float, interval_s: float) -> Load | None:
    """Return the load, or None until a master has been scraped since the last change."""
    members = tuple(
        MemberLoad(server.pod.name, shard.index, server is shard.master, server.sample)
        for shard in loaded_shards(view)
        for server in reachable(view, shard)
        if not isinstance(server.sample, Unknown)
        and server.sample.taken_at_s > changed_at_s
        and server.sample.maxmemory_bytes > 0
    )
    if not any(one.is_master for one in members):
        return None
    oldest_s = min(one.sample.taken_at_s for one in members)
    expected = sum(len(reachable(view, shard)) for shard in loaded_shards(view))
    return Load(members, len(members) == expected, oldest_s - SCRAPES_PER_RATE * interval_s)


def loaded_shards(view: ClusterView) -> list[Shard]:
    """Return all shards except those that have given their slots away, and only await their removal."""
    return [shard for shard in view.shards if not (shard.is_empty and shard.is_leaving)]


def reachable(view: ClusterView, shard: Shard) -> list[Server]:
    """Return the members without those of a lost node, whose Pods can stay until a person acts."""
    lost = (ServerState.UNREACHABLE, ServerState.LOST)
    return [one for one in shard.servers if one.state not in lost and not view.is_on_unreachable_node(one)]
