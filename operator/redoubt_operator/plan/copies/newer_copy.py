"""Prefer a failed master's newer copy to a stale replica, in an asynchronous shard.

The planner asks this rule before any failover. The shard waits while the master loads its files, and for
`RETURN_S` while its AOF may return. A cache never waits. The servers hold back their own elections meanwhile
(`redoubt.cluster.failover.stale_copy`). If the replica is promoted in the end, ledger.py reports the loss.
"""

from typing import Final

from redoubt_operator.model.actions import AssignMaster
from redoubt_operator.model.blockers import BlockerReason
from redoubt_operator.model.conditions import SlotsCovered
from redoubt_operator.model.observation import MemberStatus, Phase
from redoubt_operator.plan.core.conditions import CACHE_POLICIES, age_s
from redoubt_operator.plan.core.draft import Blocker, Draft, target
from redoubt_operator.plan.core.staleness import is_stale
from redoubt_operator.plan.core.view import ClusterView, Server, ServerState, Shard
from redoubt_operator.plan.failover.promotion import TAKEOVER, best_replica
from redoubt_operator.resource.spec import ClusterSpec, PersistenceMode

RETURN_S: Final = 300.0  # The time for a machine to reboot. Kubernetes gives up its Pods after this time too.


def prefer_newer_copy(spec: ClusterSpec, view: ClusterView, shard: Shard, draft: Draft, now_s: float) -> bool:
    """Wait for a newer copy or promote it. Return False if the failover should take its usual course."""
    replica = best_replica(shard)
    if replica is None or replica.status is None or spec.memory.eviction_policy in CACHE_POLICIES:
        return False
    if not (is_stale(shard, replica) or replica.status.may_be_stale):
        return False
    waited_s = max(age_s(view.seen, SlotsCovered.name, status, now_s) for status in ("False", "Unknown"))
    master = _restarted_master(shard)
    if master is None or master.status is None:
        if waited_s >= RETURN_S or not is_stale(shard, replica) or not _may_return(spec, view, shard):
            return False
        write = shard.ledger["unreplicated"]
        evidence = (
            f"Pod {replica.pod.name} lacks at least {replica.status.bytes_before(write['position']):,} bytes "
            f"of writes. The operator waits up to {RETURN_S / 60:.0f} minutes for {write['holder']}."
        )
    elif master.status.loading:
        evidence = f"Pod {master.pod.name} is loading data that may be newer than that of its replicas."
    elif not _is_ahead(master.status, replica.status):
        return False
    elif waited_s < RETURN_S and any(one.state is ServerState.UNREACHABLE for one in shard.servers):
        evidence = f"Pod {master.pod.name} has newer data, but an unreachable replica may have been elected."
    else:
        because = (
            f"Promoting Pod {master.pod.name}, the restarted master of shard {shard.index}, because Pod "
            f"{replica.pod.name} lacks {replica.status.bytes_before(master.status.last_write):,} bytes of "
            "its writes."
        )
        transitions = view.seen.lease_transitions
        draft.do(AssignMaster(target(master), shard.epoch_seen, transitions, because, True, shard.index))
        return True
    hint = (
        f"Recover the master's Pod or node. To stop waiting while the master is down, send {TAKEOVER} to Pod "
        f"{replica.pod.name}. Warning: the shard then loses the writes that this Pod lacks."
    )
    evidence = f"Shard {shard.index} has no master and no replica in sync. {evidence}"
    draft.block(Blocker(BlockerReason.NEWER_COPY_AWAITED, evidence, hint, shard.index, is_transient=True))
    return True


def _restarted_master(shard: Shard) -> Server | None:
    owners = (one for one in shard.staying if one.node_id in shard.owner_ids[:1])
    return next((one for one in owners if one.status and one.status.phase is Phase.YIELDING), None)


def _is_ahead(master: MemberStatus, replica: MemberStatus) -> bool:
    """Return whether the master's files have every write of the replica, and more."""
    has_all = bool(master.has_write(replica.last_write)) and not master.out_of_sync
    return has_all and replica.has_write(master.last_write) is False


def _may_return(spec: ClusterSpec, view: ClusterView, shard: Shard) -> bool:
    """Return whether the missing writes are in an AOF on which a server can still start."""
    running = {one.pod.claim for one in shard.servers if one.status is not None}
    return spec.persistence_mode is PersistenceMode.AOF and any(
        shard.ledger["unreplicated"].get("claim") == one.name
        and not (one.is_terminating or one.name in running or one.uid in view.seen.stranded)
        for one in shard.claims
    )
