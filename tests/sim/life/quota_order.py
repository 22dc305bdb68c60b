"""Check who gets the room of a full quota. `verdicts.py` calls this.

A shard without a master waits for every volume with data. A new member that starts before such a volume has
its Pod again can take the last room in the quota, and no revert ends that outage.
"""

from __future__ import annotations

from tests.sim.kubernetes import Placed
from tests.sim.life.cluster import Cluster
from tests.sim.life.script import Violation


class QuotaOrder:
    """Raises a `Violation` if an outage lasts because a new member has overtaken a volume."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self._overtaken: dict[str, Placed] = {}  # By claim name: the new member that came first.

    def note_creation(self, placed: Placed) -> None:
        volumes = self.cluster.kubernetes.volumes
        if placed.disk or placed.pod.claim not in volumes:
            return
        own, _ = volumes[placed.pod.claim]
        for claim, disk in volumes.values():
            # An update replaces a volume with another request on purpose.
            is_alike = (claim.shard, claim.request) == (own.shard, own.request)
            if disk and is_alike and not (claim.is_retired or claim.is_terminating):
                self._overtaken[claim.name] = placed
        self._forget_mounted()

    def check(self) -> None:
        self._forget_mounted()
        refused = {one.get("shard") for one in self.cluster.blockers() if "exceeded quota" in one["evidence"]}
        awaited = [one["evidence"] for one in self.cluster.blockers() if one["reason"] == "CopiesNotSeen"]
        for claim, placed in self._overtaken.items():
            if placed.pod.shard in refused and not placed.is_gone and any(claim in one for one in awaited):
                raise Violation("replacement", f"the new Pod {placed.pod.name} keeps {claim} from its Pod")

    def _forget_mounted(self) -> None:
        for one in self.cluster.kubernetes.pods.values():
            if not one.pod.is_terminating:
                self._overtaken.pop(one.pod.claim, None)
