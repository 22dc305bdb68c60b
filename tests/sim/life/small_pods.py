"""Check the operator under a LimitRange that leaves new Pods no room for the data. `verdicts.py` calls this.

- The operator neither replaces a member with such a Pod nor adds one, if a dry run can show the limit.
- No requested switchover promotes such a Pod.
- While a shard has such a Pod, the verdict is not Current.
- A shard that has enough members without such a Pod does not stall because of it.
- The hint for a LimitRange or a quota names no unrelated field.

The simulated servers have no hard memory limit here. A real replica of that size stops its master's writes.
"""

from __future__ import annotations

from typing import Final

from redoubt.data.keyspace.memory import used_memory
from redoubt_operator.model.container_failures import BACK_OFF
from redoubt_operator.resource import quantity
from tests.sim.kubernetes import Placed
from tests.sim.life.cluster import Cluster
from tests.sim.life.disturbances import NEVER
from tests.sim.life.layout import TINY_DATA_BYTES, TINY_MEMORY
from tests.sim.life.script import Violation

TINY_BYTES: Final = quantity.bytes_of(TINY_MEMORY)
# A plan may use a dry run from before the LimitRange, or from a time when the quota was full.
DRY_RUN_AGE_MS_MAX: Final = 1_000
# The operator sees the limit in the Pod, and needs only a status of the master.
REPORT_MS_MAX: Final = 8_000
START_S: Final = 2.0
FULL_SHARE_MIN: Final = 0.9  # Of maxmemory, which also counts buffers.
# The only field of the Pod template that a run changes.
UNRELATED_FIELD: Final = "spec.podTemplate.labels"


class SmallPods:
    """Raises a `Violation` as soon as a rule is broken."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster, self.world = cluster, cluster.world
        self._visible_since_ms = self._unreported_since_ms = NEVER

    def check(self, is_current: bool, is_due: bool) -> None:
        """Check the status. `is_due` is false while a fault may hide a member from the operator."""
        cluster, now_ms = self.cluster, self.world.now_ms
        is_visible = self._is_lowered() and not cluster.kubernetes.is_full()
        self._visible_since_ms = min(self._visible_since_ms, now_ms) if is_visible else NEVER
        pods = cluster.kubernetes.pods.values()
        small = [one.pod.name for one in pods if self._is_too_small(one)] if self._is_lowered() else []
        is_unreported = bool(small) and is_current and is_due
        self._unreported_since_ms = min(self._unreported_since_ms, now_ms) if is_unreported else NEVER
        if now_ms - self._unreported_since_ms > REPORT_MS_MAX:
            raise Violation("verdict", f"Pod {small[0]} has no room for the data, but the verdict is Current")
        self._check_switchover(small)
        for blocker in cluster.blockers():
            if (
                blocker["reason"] == "MemberTooSmall"
                and is_due
                and self._needs_no_small_pod(blocker["shard"])
            ):
                raise Violation("verdict", f"the shard has enough other members, but stalls: {blocker}")
            is_policy = "ResourceQuota" in blocker["hint"] or "LimitRange" in blocker["hint"]
            if UNRELATED_FIELD in blocker["hint"] and (is_policy or "exceeded quota" in blocker["evidence"]):
                raise Violation("verdict", f"a hint names a field for the fault of a policy: {blocker}")

    def check_deletion(self, placed: Placed) -> None:
        """Check the operator's deletion of a member of a shard that stays."""
        is_lost = placed.pod.node in self.cluster.removed or placed.pod.node in self.cluster.cordoned
        is_dispensable = _is_tiny(placed) or is_lost or _fails_at_start(placed) or self._is_spare(placed)
        if self._is_foreseeable(placed) and not is_dispensable:
            message = f"the operator deletes Pod {placed.pod.name}, whose successor has no room for the data"
            raise Violation("replacement", message)

    def check_creation(self, placed: Placed) -> None:
        others = [one for one in self._staying(placed) if one is not placed]
        is_needless = self._is_spare(placed) and not any(map(_is_tiny, others))
        if self._is_foreseeable(placed) and _is_tiny(placed) and is_needless:
            message = f"the operator adds Pod {placed.pod.name}, which has no room for the data"
            raise Violation("replacement", message)

    def _check_switchover(self, small: list[str]) -> None:
        row, pods = self.cluster.kubernetes.status.get("lastSwitchover", {}), self.cluster.kubernetes.pods
        master = pods.get(row.get("from", ""))
        if row.get("result") == "Accepted" and row["to"] in small and master and not _is_tiny(master):
            raise Violation("replacement", f"the operator accepts a switchover to the small Pod {row['to']}")

    def _needs_no_small_pod(self, shard: int) -> bool:
        """Return whether the current generation could simply remove the shard's small Pods."""
        cluster = self.cluster
        if cluster.kubernetes.status.get("observedGeneration") != cluster.meta.generation:
            return False
        staying = [one for one in cluster.pods_of(shard) if not one.pod.is_terminating]
        large = [one for one in staying if not _is_tiny(one) and one.pod.is_ready]
        was_added = any(one.replicas > cluster.wanted.replicas for one in cluster.layouts)
        has_one_revision = len({one.pod.revision for one in staying}) == 1
        return was_added and has_one_revision and len(large) >= cluster.spec.members_per_shard

    def _is_lowered(self) -> bool:
        return self.cluster.wanted.memory == "none" and self.cluster.kubernetes.default_memory == TINY_MEMORY

    def _is_foreseeable(self, placed: Placed) -> bool:
        late = (one.paused_ms for one in self.cluster.operators if one.is_late and not one.is_stopped)
        planned_ms = min(late, default=self.world.now_ms)
        is_visible = self._is_lowered() and planned_ms - self._visible_since_ms > DRY_RUN_AGE_MS_MAX
        return is_visible and self._has_large_shard(placed)

    def _is_too_small(self, placed: Placed) -> bool:
        return _is_tiny(placed) and not placed.pod.is_terminating and self._has_large_shard(placed)

    def _has_large_shard(self, placed: Placed) -> bool:
        cluster, shard = self.cluster, placed.pod.shard or 0
        master = shard < len(cluster.members) and cluster.master_of(shard)
        return bool(master) and used_memory(cluster.cluster(master).state.keyspaces) > TINY_DATA_BYTES

    def _is_spare(self, placed: Placed) -> bool:
        return len(self._staying(placed)) > self.cluster.spec.members_per_shard

    def _staying(self, placed: Placed) -> list[Placed]:
        return [one for one in self.cluster.pods_of(placed.pod.shard or 0) if not one.pod.is_terminating]


def has_filled_up(cluster: Cluster, address: str) -> bool:
    """Return whether a tiny Pod is full of data that it has accepted itself, as after a loss."""
    pods = cluster.kubernetes.pods.values()
    if not any(one.address == address and _is_tiny(one) for one in pods) or not cluster.is_running(address):
        return False
    state = cluster.cluster(address).state
    return 0 < state.config.maxmemory * FULL_SHARE_MIN < used_memory(state.keyspaces) <= TINY_DATA_BYTES


def _fails_at_start(placed: Placed) -> bool:
    """Only a new Pod can bring the correction for a container that never gets to serve."""
    last = placed.pod.container.last_termination
    is_short = last is not None and last.finished_at_s - last.started_at_s < START_S
    return is_short and placed.pod.container.reason == BACK_OFF


def _is_tiny(placed: Placed) -> bool:
    return placed.pod.memory_limit_bytes == TINY_BYTES
