"""Find the members whose local volumes would make a drain wait forever.

A Pod that was evicted from a local volume stays Pending until its node returns or is deleted. If the same
shard has another member to evict, the drain waits for that Pod, and the Pod waits for the end of the drain.
An additional member therefore stands in, and the PodDisruptionBudget does not count the Pending Pod.
"""

from typing import Final

from redoubt_operator.plan.core.view import ClusterView, Server, Shard

# The fixed texts of older and newer versions of kube-scheduler.
WRONG_NODE: Final = ("volume node affinity conflict", "PersistentVolume's node affinity")


def pinned_during_drain(view: ClusterView, shard: Shard) -> list[Server]:
    """Return the members that their volumes keep Pending, while another member is on a cordoned node."""
    hosts = map(view.host, shard.staying)
    if shard.master is None or not any(one and one.is_cordoned for one in hosts):
        return []
    pending = (one for one in shard.staying if one not in view.failing_members(shard))
    return [one for one in pending if any(text in one.pod.unschedulable for text in WRONG_NODE)]
