"""Move masters off cordoned and unready nodes before their Pods are evicted.

A drain cordons a node and then evicts its Pods. An evicted master would switch over at SIGTERM, but an
earlier switchover costs the same and has more time. A master without replicas first gets a temporary replica
(members/member_count.py). After the switchover, the old Pod is removed as surplus.
A replica that builds search indexes takes over only after `INDEX_WAIT_S`.

Kubernetes also evicts the Pods of a node that has been unready for five minutes. Such a master may still be
serving, but its kubelet would deliver no SIGTERM. The master moves as soon as the node has the NoExecute
taint, which Kubernetes withholds while all nodes are unready.

If the operator cannot read Nodes, only the switchover at SIGTERM remains, and `status.notes` says so.
"""

from redoubt_operator.model.blockers import BlockerReason
from redoubt_operator.plan.core.draft import WAITING_S, Blocker, Draft
from redoubt_operator.plan.core.view import INDEX_WAIT_S, ClusterView, Server
from redoubt_operator.plan.failover.candidates import (
    best_candidate,
    caught_up_replicas,
    is_known_to_masters,
    is_on_cordoned_node,
    switch_over,
)


def move_masters_off_cordoned_nodes(view: ClusterView, draft: Draft) -> None:
    """Switch over from each master on a cordoned node to a replica on another node."""
    for shard in view.shards:
        master = shard.master
        if master is None or not master.is_staying or not is_on_cordoned_node(view, master):
            continue
        draft.requeue(WAITING_S)
        if draft.is_busy(shard.index) or view.is_moving(shard.index):
            continue
        host = view.host(master)
        state = "cordoned" if host is not None and host.is_cordoned else "unready"
        elsewhere = [
            one for one in caught_up_replicas(shard, is_urgent=True) if not is_on_cordoned_node(view, one)
        ]
        candidates = [one for one in elsewhere if not one.delays_drains]
        candidate = best_candidate(view, (one for one in candidates if is_known_to_masters(view, one)))
        if candidate is None and candidates:
            continue  # The replica is still meeting the masters, whose votes it needs.
        if candidate is not None:
            because = (
                f"Switching over from Pod {master.pod.name} to Pod {candidate.pod.name} because node "
                f"{master.pod.node} is {state}."
            )
            switch_over(shard, candidate, because, draft, is_leaving=True)
            continue
        draft.block(_drain_waits(master, state, elsewhere))


def _drain_waits(master: Server, state: str, building: list[Server]) -> Blocker:
    evidence = (
        f"Pod {master.pod.name}, the master of shard {master.shard}, is on {state} node {master.pod.node}."
    )
    if building:
        evidence += f" Pod {building[0].pod.name} is still building its search indexes."
        hint = f"The drain continues when the indexes are built, or after {INDEX_WAIT_S // 60} minutes."
    else:
        evidence += " No replica on another node is in sync."
        hint = (
            "The drain continues when a replica is in sync. Check that another node has capacity for the "
            "replica."
        )
    return Blocker(BlockerReason.DRAIN_WAITS, evidence, hint, master.shard, is_transient=not building)
