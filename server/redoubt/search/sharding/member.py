"""This node as a member of a search cluster: what the other modules of the package share.

A `Task` waits for other nodes. The member wakes each task at the time that the task asks for.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from typing import TYPE_CHECKING, Final

from redoubt.cluster.cluster import Cluster
from redoubt.cluster.model.nodes import ClusterNode
from redoubt.cluster.model.topology import Topology
from redoubt.search.sharding.peers import Peers

if TYPE_CHECKING:
    from redoubt.search.service.service import SearchService

# How long a command waits for an unavailable shard. An election or a slot transfer ends well within this.
UNAVAILABLE_MS_MAX: Final = 2_000
# The delay before a retry doubles between these limits.
RETRY_MS_MIN: Final = 2
RETRY_MS_MAX: Final = 100


class Task(ABC):
    """An exchange with other nodes that has retries or a deadline."""

    @abstractmethod
    def wake(self) -> None:
        """Retry or give up."""


class Member:
    """The search service, the cluster state, the connections and the waiting tasks of one node."""

    def __init__(self, service: SearchService) -> None:
        self.service = service
        self.state = service.state
        self.peers = Peers(self.state)
        self.due_ms: dict[Task, int] = {}
        self.partial_bytes = 0  # of the partial results that all running queries have received

    @property
    def cluster(self) -> Cluster:
        cluster = self.state.cluster
        assert isinstance(cluster, Cluster)
        return cluster

    @property
    def topology(self) -> Topology:
        return self.cluster.topology

    def other_shards(self) -> list[ClusterNode]:
        """Return the other masters with slots, including a master that was just granted its first slots."""
        topology = self.topology
        shards = [node for node in topology.masters() if node is not topology.myself]
        for grant in topology.grants.values():
            target = topology.find(grant.target_id)
            if target is not None and target.is_master and target not in (topology.myself, *shards):
                shards.append(target)
        return shards

    def is_down(self, node: ClusterNode) -> bool:
        """Return whether a master failed so long ago that waiting for a failover is pointless."""
        return node.is_failed and self.state.now_ms - node.fail_ms > UNAVAILABLE_MS_MAX

    def retry_ms(self, since_ms: int) -> int:
        """Return when to retry a request that has been failing since this time."""
        now_ms = self.state.now_ms
        return now_ms + min(max(now_ms - since_ms, RETRY_MS_MIN), RETRY_MS_MAX)

    def tick(self, now_ms: int) -> None:
        self.peers.tick(now_ms)
        for task in [task for task, due_ms in self.due_ms.items() if due_ms <= now_ms]:
            if self.due_ms.pop(task, None) is not None:
                task.wake()
