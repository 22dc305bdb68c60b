"""Check the changes of a spec against the servers, the Pods and the volumes.

- The verdict that Helm and Flux read is Current only if the change is in force.
- The verdict becomes Failed only if the change cannot finish, and then names a field or a policy.
- The operator never deletes the last member of a shard that can hold the shard's data.
- `small_pods.py` checks a LimitRange that is too low, and `quota_order.py` a full quota.

The verdict follows sigs.k8s.io/cli-utils/pkg/kstatus. Which values cannot work follows from the constants in
`layout.py`, and not from the product's own estimates.
"""

from __future__ import annotations

import re
from pathlib import PurePath
from typing import Final

from redoubt.data.keyspace.memory import used_memory
from redoubt_operator.model.names import ANNOTATION_RESYNC
from redoubt_operator.resource import quantity
from tests.sim.kubernetes import Placed
from tests.sim.life.audit import DIVERGED, NOTICE_MS
from tests.sim.life.cluster import Cluster
from tests.sim.life.disturbances import NEVER, Disturbance, Disturbances, Effect
from tests.sim.life.layout import TIGHT_SIZES, TINY_DATA_BYTES, TINY_MEMORY, TINY_SIZE
from tests.sim.life.quota_order import QuotaOrder
from tests.sim.life.script import Violation
from tests.sim.life.small_pods import SmallPods
from tests.sim.managed_sites import USER_PENDING

CURRENT: Final = "Current"
FAILED: Final = "Failed"
IN_PROGRESS: Final = "InProgress"
NAMES_CAUSE: Final = re.compile(rf"spec\.\w+|ResourceQuota|LimitRange|{ANNOTATION_RESYNC}")
# These operations add or replace Pods, but cannot keep a change from finishing.
HARMLESS: Final = ("scale", "switch-over")


class Verdicts:
    """Raises a `Violation` as soon as a verdict is wrong."""

    def __init__(self, cluster: Cluster, disturbances: Disturbances) -> None:
        self.cluster, self.disturbances, self.world = cluster, disturbances, cluster.world
        self._judged: set[tuple[str, int, str]] = set()
        self._obstructed_ms = -NEVER  # When the change last had a reason to fail.
        self._hibernating_ms = -NEVER  # When the spec last requested hibernation.
        self._has_stopped_member = False  # In the current hibernation.
        self._kept_ms: dict[tuple[str, str], int] = {}  # When each Pod last had each diverged file.
        self._small_pods = SmallPods(cluster)
        self._quota_order = QuotaOrder(cluster)
        cluster.kubernetes.on_operator_deletion = self._check_deletion
        cluster.kubernetes.on_operator_creation = self._check_creation

    def verdict(self) -> str:
        cluster = self.cluster
        if cluster.kubernetes.status.get("observedGeneration") != cluster.meta.generation:
            return IN_PROGRESS
        return (
            FAILED if cluster.holds("Stalled") else IN_PROGRESS if cluster.holds("Reconciling") else CURRENT
        )

    def is_done(self) -> bool:
        """Return whether the verdict is Current, or waits only for a site's password."""
        is_waiting = self.verdict() == IN_PROGRESS and self.cluster.layout.standby
        if is_waiting and self.cluster.condition("Reconciling")["message"] == USER_PENDING:
            return self.cluster.kubernetes.status["observedGeneration"] == self.cluster.meta.generation
        return self.verdict() == CURRENT

    def summary(self) -> str:
        reason = f" ({self.cluster.condition('Stalled')['reason']})" if self.verdict() == FAILED else ""
        return self.verdict() + reason

    def faults(self) -> list[Disturbance]:
        """Return the unsettled disturbances that are no changes of the spec or the namespace."""
        causes = (one for one in self.disturbances.unsettled() if not one.drift_percent)
        return [one for one in causes if not one.is_change and one.step.name not in HARMLESS]

    def must_decide(self) -> bool:
        """Return whether a verdict is due. A site waits for a password, which the simulation lacks."""
        return not self.faults() and not self.cluster.layout.standby

    def check(self) -> None:
        cluster, verdict = self.cluster, self.verdict()
        if self.faults() or self._cannot_finish():
            self._obstructed_ms = self.world.now_ms
        self._note_kept_files()
        if cluster.spec.hibernate:
            self._hibernating_ms = self.world.now_ms
        else:
            self._has_stopped_member = False
        # A small Pod keeps a fault unsettled, so only the faults that last count here.
        is_disturbed = any(one.effect is not Effect.PLANNED for one in self.disturbances.active())
        is_due = not is_disturbed and self.disturbances.is_operator_working()
        self._small_pods.check(is_current=verdict == CURRENT, is_due=is_due)
        self._quota_order.check()
        key = (cluster.meta.uid, cluster.meta.generation, verdict)
        if key in self._judged:
            return  # A pipeline acts on the first verdict.
        self._judged.add(key)
        if verdict == CURRENT and not self._may_have_changed() and (lack := cluster.not_in_force()):
            raise Violation("verdict", f"the verdict is Current, but {lack}")
        if verdict != FAILED:
            return
        message = cluster.condition("Stalled")["message"]
        if self._names_kept_file(message):
            return
        is_first = (cluster.meta.uid, cluster.meta.generation, CURRENT) not in self._judged
        if self.world.now_ms - self._obstructed_ms > NOTICE_MS or (is_first and self._is_revert_of_mistake()):
            raise Violation("verdict", f"the verdict is Failed, but the change can finish: {message}")
        if not self.faults() and not NAMES_CAUSE.search(message):
            raise Violation("verdict", f"the verdict is Failed, but names no field: {message}")

    def _note_kept_files(self) -> None:
        for placed in self.cluster.kubernetes.pods.values():
            for path in () if placed.pod.claim else placed.disk:
                if DIVERGED in path:
                    self._kept_ms[placed.pod.name, PurePath(path).name] = self.world.now_ms

    def _names_kept_file(self, message: str) -> bool:
        """Return whether a message names a diverged file that would end with its Pod, which must stay."""
        return any(
            f"Pod {pod} " in message and file in message and self.world.now_ms - seen_ms <= NOTICE_MS
            for (pod, file), seen_ms in self._kept_ms.items()
        )

    def _may_have_changed(self) -> bool:
        """Return whether a fault may have undone what the operator saw."""
        return any(one.effect is not Effect.MILD for one in self.faults())

    def _is_revert_of_mistake(self) -> bool:
        """Return whether the obstacle had ended before this generation, which must then never fail."""
        return self._obstructed_ms <= self.cluster.edited_ms and not (self.faults() or self._cannot_finish())

    def _wants_tiny_members(self) -> bool:
        wanted = self.cluster.wanted
        has_tiny_pods = wanted.memory == "none" and self.cluster.kubernetes.default_memory == TINY_MEMORY
        has_tiny_volumes = wanted.volumes != "none" and wanted.size == TINY_SIZE
        return wanted.memory == TINY_MEMORY or has_tiny_pods or has_tiny_volumes

    def _cannot_finish(self) -> bool:
        cluster, wanted = self.cluster, self.cluster.wanted
        kubernetes, spec = cluster.kubernetes, cluster.spec
        # Without a spare member, a shard needs an additional Pod to replace another.
        needs_extra = any(one.replicas <= (one.durability != "asynchronous") for one in cluster.layouts)
        shards = max(cluster.shards, len(cluster.members))
        lacks_quota = 0 < kubernetes.pods_max < shards * (spec.members_per_shard + needs_extra)
        cannot_hibernate = spec.hibernate and not wanted.can_hibernate
        is_tiny = self._wants_tiny_members()
        is_tiny |= wanted.size in TIGHT_SIZES and (wanted.persistence == "aof" or cluster.shards < shards)
        return is_tiny or lacks_quota or cannot_hibernate or self._cannot_merge() or self._needs_resync()

    def _needs_resync(self) -> bool:
        """Return whether a site asks for a resync. `Group` judges that, because it sees all sites."""
        return any(ANNOTATION_RESYNC in one["hint"] for one in self.cluster.blockers())

    def _cannot_merge(self) -> bool:
        """Return whether a scale-in may lack headroom."""
        cluster = self.cluster
        is_limited = cluster.spec.autoscaling is not None or not all(
            map(self._is_roomy, cluster.kubernetes.pods.values())
        )
        return is_limited and cluster.shards < len(cluster.members)

    def _check_creation(self, placed: Placed) -> None:
        # The API server has no precondition for a creation, so only the next leader can remove that Pod.
        if not any(one.is_late and not one.is_stopped for one in self.cluster.operators):
            self._small_pods.check_creation(placed)
        self._quota_order.note_creation(placed)

    def _check_deletion(self, placed: Placed) -> None:
        cluster, shard = self.cluster, placed.pod.shard or 0
        if shard >= cluster.shards:
            return
        if self._may_hibernate():
            self._check_hibernation(placed)
            return
        self._small_pods.check_deletion(placed)
        if not cluster.is_running(placed.address):
            return
        state = cluster.cluster(placed.address).state
        if not state.replication.is_synced and not self._wants_tiny_members():
            return  # This replica could not take over, and its successor has room too.
        is_large = used_memory(state.keyspaces) > TINY_DATA_BYTES
        others = [one for one in cluster.pods_of(shard) if one is not placed and not one.pod.is_terminating]
        is_last = self._is_roomy(placed) and others and not any(map(self._is_roomy, others))
        if is_large and is_last and placed.pod.node not in cluster.cordoned:
            message = f"the operator deletes Pod {placed.pod.name}, the last member with room for the data"
            raise Violation("replacement", message)

    def _may_hibernate(self) -> bool:
        """A paused leader can still act on a request that the spec has withdrawn meanwhile."""
        pauses = (one for one in self.faults() if one.step.name == "pause-leader")
        return self.cluster.spec.hibernate or any(one.began_ms <= self._hibernating_ms for one in pauses)

    def _check_hibernation(self, placed: Placed) -> None:
        """A hibernation gives up every member, so it must not begin if their successors are too small."""
        cluster = self.cluster
        is_first = cluster.spec.hibernate and not self._has_stopped_member
        self._has_stopped_member = cluster.spec.hibernate
        # Only a master shows the size of the data, and the operator may have decided during an earlier fault.
        history = self.disturbances.history
        asked_ms = max((one.began_ms for one in history if one.effect is Effect.HIBERNATION), default=NEVER)
        since = (one for one in history if one.ended_ms >= asked_ms)
        is_calm = all(one.effect in (Effect.PLANNED, Effect.HIBERNATION) for one in since)
        if is_first and is_calm and cluster.holds("SlotsCovered"):
            self._small_pods.check_deletion(placed)

    def _is_roomy(self, placed: Placed) -> bool:
        claim, _ = self.cluster.kubernetes.volumes.get(placed.pod.claim, (None, None))
        saves = all(one.persistence != "none" for one in self.cluster.layouts)
        has_tiny_volume = claim is not None and claim.size_requested == TINY_SIZE and saves
        return not has_tiny_volume and placed.pod.memory_limit_bytes != quantity.bytes_of(TINY_MEMORY)
