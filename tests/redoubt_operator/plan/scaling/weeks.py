"""Runs the real planner for days against a model of an application and its cache.

The model knows the hit ratio that the application sees, and reports what real servers would: a master
estimates only its own reads, and needs traffic and time for that. The planner is a pure function, and its
status passes through the CRD's schema. Every reconcile therefore also is a restart of the operator.
"""

from __future__ import annotations

import math
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from random import Random
from typing import Any

from redoubt_operator.model.hit_ratio_estimate import FACTORS
from redoubt_operator.observe.samples import History, read_series
from redoubt_operator.resource.codegen.status_schema import status_schema
from tests.redoubt_operator.world import running

MIB, HOUR, DAY = 2**20, 3600, 86_400
TARGET = 0.9
ESTIMATED_READS_MIN = 1500
# Time passes in large steps while nothing happens.
CALM_STEP_S, ALERT_STEP_S, BUSY_STEP_S = 1500, 60, 10


@dataclass(frozen=True)
class Traffic:
    """The application at one moment. It reads its working set uniformly."""

    working_set_mib: float
    reads_per_s: float = 20_000
    replica_share: float = 0
    stored_mib: float = math.inf  # Old keys fill any cache, unless they expire.
    hit_ratio_max: float = 0.99
    estimate_error: float = 1  # The masters underestimate the working set by this factor.
    hot_slots: dict[int, float] = field(default_factory=dict)  # Shares of the commands.
    tagged_slot: int | None = None  # The slot of all keys.
    reports_slots: bool = True
    is_flushed: bool = False
    is_operator_down: bool = False

    def hit_ratio(self, held_mib: float) -> float:
        return self.hit_ratio_max * min(held_mib / self.working_set_mib, 1)


class Weeks:
    """One cluster, which starts with 4Gi. `harm_s` is the longest miss that this size would have avoided."""

    def __init__(self, shards: int = 1, replicas: int = 0, **scaling: Any) -> None:
        bounds = {"memory": {"min": "256Mi", "max": "8Gi"}, "targetHitRatioPercent": round(100 * TARGET)}
        bounds |= {"shards": scaling.pop("shard_bounds", None), **scaling}
        self.world = running(
            {
                "shards": shards,
                "replicasPerShard": replicas,
                "resources": {"limits": {"memory": "4Gi"}},
                "memory": {"evictionPolicy": "allkeys-lru", "percentOfLimit": 50},
                "autoscaling": {name: value for name, value in bounds.items() if value is not None},
            }
        )
        self.sizes = [(shards, 4096)]
        self.harm_s = self.hit_ratio = 0.0
        self._start_s = self._resized_s = self._well_s = self.world.now_s
        self._capacity_mib = self._first_mib = self._held_mib = self._unscaled_mib = 2048.0 * shards
        self._random = Random(1)
        self._schema = status_schema()["properties"]["autoscaling"]

    @property
    def reversals(self) -> int:
        totals = [shards * memory for shards, memory in self.sizes]
        return sum((b - a) * (c - b) < 0 for a, b, c in zip(totals, totals[1:], totals[2:], strict=False))

    def run(self, days: float, application: Callable[[float], Traffic]) -> Weeks:
        """`application` takes the hours since the first midnight."""
        world, step_s = self.world, BUSY_STEP_S
        end_s = world.now_s + days * DAY
        while world.now_s < end_s:
            traffic, before = application((world.now_s - self._start_s) / HOUR), world.status
            is_harmed = self._serve(traffic, step_s)
            is_busy = not traffic.is_operator_down and self._reconcile()
            is_alert = is_harmed or before["autoscaling"].keys() != world.status["autoscaling"].keys()
            step_s = BUSY_STEP_S if is_busy else ALERT_STEP_S if is_alert else min(2 * step_s, CALM_STEP_S)
            world.step()
            world.now_s += step_s - 1
            if not is_harmed:
                self._well_s = world.now_s
            self.harm_s = max(self.harm_s, world.now_s - self._well_s)
            assert self.harm_s <= 600, f"{self.hit_ratio:.0%} hits after the sizes {self.sizes}"
        return self

    def _reconcile(self) -> bool:
        world = self.world
        is_busy = bool(world.reconcile().actions) or world.condition("Reconciling") == "True"
        row = _pruned(world.status["autoscaling"], self._schema)
        world.status = {**world.status, "autoscaling": row}
        size = row["shards"], int(row["memory"][:-2]) * (1024 if row["memory"].endswith("Gi") else 1)
        if size != self.sizes[-1]:
            self.sizes.append(size)
        return is_busy

    def _serve(self, traffic: Traffic, elapsed_s: float) -> bool:
        """Let the members report the traffic. Return whether the autoscaler causes a miss of the target."""
        hosts = [one for one in self.world.hosts.values() if one.server and one.server.config["maxmemory"]]
        shares = [(one.server, _data_share(traffic, one.server.slots)) for one in hosts]
        limits = [int(server.config["maxmemory"]) / MIB / share for server, share in shares if share]
        capacity = min(limits, default=self._capacity_mib)
        if capacity != self._capacity_mib:
            self._capacity_mib, self._resized_s = capacity, self.world.now_s
        first = self._first_mib if traffic.tagged_slot is None else 2048
        self._held_mib = _filled(traffic, self._held_mib, capacity, elapsed_s)
        self._unscaled_mib = _filled(traffic, self._unscaled_mib, first, elapsed_s)
        self.hit_ratio = traffic.hit_ratio(self._held_mib)
        for host in hosts:
            master = self.world.master(host.pod.shard)
            self._report(traffic, host.server, master.server.slots if master else 0, host is master)
        return self.hit_ratio < min(TARGET, traffic.hit_ratio(self._unscaled_mib)) - 0.05

    def _report(self, traffic: Traffic, server: Any, slots: int, is_master: bool) -> None:
        share, is_full = _data_share(traffic, slots), self._held_mib >= self._capacity_mib
        hot = {slot: part for slot, part in traffic.hot_slots.items() if slots >> slot & 1}
        load = share * (1 - sum(traffic.hot_slots.values())) + sum(hot.values())
        reads = (
            traffic.reads_per_s * load * (1 - traffic.replica_share if is_master else traffic.replica_share)
        )
        sees_all = not (is_master and traffic.replica_share)
        noise, age_s = self._random.uniform(-0.005, 0.005), self.world.now_s - self._resized_s
        series = {
            "redis_memory_used_bytes": self._held_mib * share * MIB,
            "redis_memory_max_bytes": server.config["maxmemory"],
        }
        if is_master and traffic.reads_per_s >= ESTIMATED_READS_MIN and age_s >= 60:
            series["redoubt_cache_estimate_reads_per_second"] = reads
            series["redoubt_cache_estimate_settled"] = int(age_s >= 300)
            for factor in FACTORS:
                held = min(factor * self._capacity_mib, traffic.stored_mib if is_full else self._held_mib)
                ratio = max(traffic.hit_ratio(held * traffic.estimate_error) + noise, 0) if sees_all else 1
                series[f'redoubt_cache_estimated_hit_ratio{{memory_factor="{factor:g}"}}'] = ratio
        if traffic.reports_slots and hot:
            series["redoubt_cluster_busiest_slot"] = max(hot, key=hot.get)
            series["redoubt_cluster_busiest_slot_ratio"] = max(hot.values()) / load
        if traffic.reports_slots and traffic.tagged_slot is not None:
            series["redoubt_cluster_largest_slot"] = traffic.tagged_slot
            series["redoubt_cluster_largest_slot_ratio"] = share
        history = History()
        history.add(self.world.now_s, read_series("\n".join(f"{name} {one}" for name, one in series.items())))
        server.sample = replace(
            history.sample(),
            commands_per_s=reads,
            lookups_per_s=reads,
            hit_ratio=max(self.hit_ratio + noise, 0) if sees_all else 1,
            evicted_per_s=traffic.reads_per_s * share * (1 - self.hit_ratio) * (is_full and is_master),
        )


def _data_share(traffic: Traffic, slots: int) -> float:
    return slots.bit_count() / 16384 if traffic.tagged_slot is None else slots >> traffic.tagged_slot & 1


def _filled(traffic: Traffic, held_mib: float, capacity_mib: float, elapsed_s: float) -> float:
    """Return the data after a while in which each miss has stored 1 KiB."""
    for _ in range(0, int(elapsed_s), 10):
        held_mib += 10 * traffic.reads_per_s * (1 - traffic.hit_ratio(held_mib)) / 1024
    return 0 if traffic.is_flushed else min(held_mib, capacity_mib, traffic.stored_mib)


def _pruned(value: Any, schema: dict[str, Any]) -> Any:
    """Drop the fields that an API server would not store."""
    known = schema.get("properties")
    return (
        {name: _pruned(one, known[name]) for name, one in value.items() if name in known} if known else value
    )
