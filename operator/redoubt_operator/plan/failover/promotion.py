"""Promote a member when a shard has lost its master.

The servers elect a master by themselves. The operator adds what Kubernetes knows, in this order:

1. The master is certainly dead and a synced replica exists. The operator sends REDOUBT FAILOVER if a quorum
   can vote, and REDOUBT ROLE otherwise.
2. The master is only unreachable. With three or more voters (masters, or the members in voters.py), the
   servers decide. With fewer, or without a majority, a dead master looks like a network partition, so the
   operator promotes a replica only after the tie-breaker has fenced the master (fenced.py). A refused
   connection is different: if the replicas have also lost their links, the process has exited, and the
   operator does not wait for the kubelet.
3. No replica is synced. The operator waits until it has observed every possible copy, and then promotes the
   newest, which may be the master that yielded. If that copy lacks writes, the status first records the loss.
4. No member has data. The operator first records the loss in the status. The next reconcile restarts the
   shard empty.
"""

from typing import Final

from redoubt_operator.model.actions import AssignMaster, ForceFailover, Forget
from redoubt_operator.model.blockers import BlockerReason
from redoubt_operator.model.conditions import SlotsCovered
from redoubt_operator.model.observation import CONNECTION_REFUSED, Phase, Unknown
from redoubt_operator.model.tie_breaker import read_record
from redoubt_operator.plan.core.conditions import age_s, unavailable_s
from redoubt_operator.plan.core.deletion_hints import deletion_hint, describe_copies
from redoubt_operator.plan.core.draft import SOON_S, WAITING_S, Blocker, Draft, target
from redoubt_operator.plan.core.messages import counted, sentences
from redoubt_operator.plan.core.view import ClusterView, Server, ServerState, Shard
from redoubt_operator.plan.failover.fenced import replace_fenced_master
from redoubt_operator.plan.failover.first_master import assign_slots, first_master
from redoubt_operator.plan.failover.voters import VOTERS_MIN, voter_ids

ELECTION_TIMEOUT_S: Final = 3.0  # The node timeout. A winnable election has finished by then.
STARTUP_S: Final = 300.0
"""Scheduling, attaching a volume and pulling an image can take this long. Until then no hint mentions
deleting a volume, and a cluster that wakes from hibernation does not report CopiesNotSeen."""
TAKEOVER: Final = "CLUSTER FAILOVER TAKEOVER"
QUORUM_MASTERS_MIN: Final = 3  # With fewer masters, the survivors of a partition are not a majority.


def fail_over(view: ClusterView, shard: Shard, draft: Draft, now_s: float) -> None:
    """Promote the shard's next master, or report what the failover is waiting for."""
    draft.requeue(WAITING_S)
    if best := best_replica(shard, read_record(view.seen.status).excluded_ids):
        promote_replica(view, shard, best, draft, now_s)
    elif not shard.is_complete:
        unreachable = [one for one in shard.servers if one.state is ServerState.UNREACHABLE]
        is_overdue = unavailable_s(view.seen, now_s) >= STARTUP_S
        advice = deletion_hint(shard, unreachable, shard.unmounted if is_overdue else ())
        draft.block(
            Blocker(
                BlockerReason.COPIES_NOT_SEEN,
                f"Shard {shard.index} has no master and no replica in sync. "
                f"{sentences(*shard.missing_copies)}",
                sentences(
                    "The operator promotes the member with the newest data after it has checked every copy.",
                    "A replica that returns without a restart can be elected first." if unreachable else "",
                    advice,
                ),
                shard.index,
                is_transient=True,
            )
        )
    else:
        promote_newest_copy(view, shard, draft)


def best_replica(shard: Shard, excluded_ids: frozenset[str] = frozenset()) -> Server | None:
    """Return the synced replica with the newest data. An excluded replica is the last choice."""
    candidates = [one for one in shard.servers if one.is_synced_replica and one.is_staying]
    candidates = [one for one in candidates if one.node_id not in excluded_ids] or candidates
    # Members are read one by one. A replica may already follow a sibling that was read before it won.
    node_ids = {one.node_id for one in candidates}

    def rank(one: Server) -> tuple[bool, bool, tuple[int, int, int]]:
        follows_sibling = _master_id(one) in node_ids
        # Around a switchover, two members seem to follow each other. Forcing the loser would lose writes.
        return follows_sibling, follows_sibling and one.node_id not in shard.owner_ids[:1], _newest_first(one)

    return min(candidates, key=rank, default=None)


def newest_copy(shard: Shard) -> Server | None:
    """Return the reachable member with the newest data, in any role."""
    copies = [one for one in shard.staying if one.data_version is not None]
    return min(copies, key=lambda one: _newest_copy_first(shard, one), default=None)


def record_data_loss(shard: Shard, draft: Draft) -> None:
    """Record a data loss that the master reports: it found no files, or a snapshot without its last writes.

    A master without replicas resumes without the operator. The server reports the loss until it restarts.
    """
    master = shard.master
    if master is None or master.status is None or not master.status.data_lost:
        return
    if not shard.loss_recorded and master.pod.name not in shard.losses_reported:
        draft.losses[shard.index] = (
            f"Pod {master.pod.name} serves shard {shard.index} again, but its files lacked some or all of "
            "its earlier writes."
        )


def proof_of_master_death(view: ClusterView, shard: Shard) -> str:
    """Return the evidence that the shard's last master is dead, or "" if there is none."""
    owner_ids = shard.owner_ids
    unreachable = [one for one in shard.servers if one.state is ServerState.UNREACHABLE]
    for server in unreachable:
        was_restarted = (
            server.recorded_restarts is not None
            and server.pod.container.restart_count > server.recorded_restarts
        )
        if _has_exited(view, server):
            return f"Pod {server.pod.name} refuses connections, and its replicas have lost their link"
        if not was_restarted and (not server.node_id or server.node_id in owner_ids):
            return ""
    for server in shard.servers:
        if server.node_id in owner_ids or server.state in (ServerState.DEAD, ServerState.LOST):
            return _how_it_died(server)
    return "its Pod no longer exists"


def _has_exited(view: ClusterView, server: Server) -> bool:
    """Return whether the last master's process has certainly exited, before Kubernetes reports the exit."""
    is_refusing = isinstance(server.answer, Unknown) and server.answer.reason == CONNECTION_REFUSED
    has_served = any(
        one.shard == server.shard and one.ended_at_s is None and one.from_pod == server.pod.name
        for one in view.seen.outages
    )
    followers = [one.status for one in view.servers if one.status and one.status.master_id == server.node_id]
    is_lost = bool(followers) and not any(one.link_up for one in followers)
    return is_refusing and has_served and is_lost and len(view.owned) < QUORUM_MASTERS_MIN


def has_quorum(view: ClusterView, now_s: float) -> bool:
    """Return whether a majority of the voters can vote.

    A master that restarted with its nodes.conf votes over its outgoing bus links. A voter that only the
    operator cannot reach may still vote, so unreachable voters count until `ELECTION_TIMEOUT_S` has passed.
    """
    voters = unreachable = 0
    listed = voter_ids(view)
    wanted = listed or view.owned
    for server in view.servers:
        if server.node_id in wanted:
            status = server.status
            unreachable += server.state is ServerState.UNREACHABLE and not _has_exited(view, server)
            has_map = status is not None and status.phase is not Phase.ASSIGNED and status.boot_slots > 0
            has_list = status is not None and status.voter_ids == listed != ()
            voters += server.is_serving_master or has_map or has_list
    uncovered_s = max(age_s(view.seen, SlotsCovered.name, status, now_s) for status in ("False", "Unknown"))
    if uncovered_s < ELECTION_TIMEOUT_S:
        voters += unreachable
    return voters > len(wanted) // 2


def _master_id(replica: Server) -> str:
    return replica.status.master_id if replica.status else ""


def promote_replica(view: ClusterView, shard: Shard, best: Server, draft: Draft, now_s: float) -> None:
    """Promote a synced replica if the master is certainly dead or fenced."""
    death = proof_of_master_death(view, shard)
    if not death:
        if replace_fenced_master(view, shard, best, draft):
            return
        if obstacle := _election_obstacle(view, now_s):
            unreachable = [one for one in shard.servers if one.state is ServerState.UNREACHABLE]
            draft.block(
                Blocker(
                    BlockerReason.MASTER_SILENT,
                    f"The master of shard {shard.index} is unreachable. {obstacle}, the cluster cannot "
                    f"distinguish a failed server from a network partition. {describe_copies(shard)}",
                    deletion_hint(shard, unreachable),
                    shard.index,
                    is_transient=True,
                )
            )
        return
    because = (
        f"Promoting Pod {best.pod.name}, the most up-to-date replica, because the master of shard "
        f"{shard.index} is down ({death})."
    )
    if has_quorum(view, now_s):
        draft.do(ForceFailover(target(best), _master_id(best), because, shard.index))
    else:
        because += " The masters have no quorum for an election."
        transitions = view.seen.lease_transitions
        draft.do(AssignMaster(target(best), shard.epoch_seen, transitions, because, shard=shard.index))


def _election_obstacle(view: ClusterView, now_s: float) -> str:
    """Return why the servers cannot replace an unreachable master by themselves, or ""."""
    masters = len(view.owned)
    if masters < QUORUM_MASTERS_MIN and len(voter_ids(view)) < VOTERS_MIN:
        return f"With {counted(masters, 'master')}"
    return "" if has_quorum(view, now_s) else "Without a reachable majority of the voters"


def promote_newest_copy(view: ClusterView, shard: Shard, draft: Draft) -> None:
    """Promote the member with the newest data, or record the loss. Unobserved copies are given up."""
    transitions = view.seen.lease_transitions
    if newest := newest_copy(shard):
        if newest.status is not None and newest.status.out_of_sync:
            evidence = (
                f"Shard {shard.index} has no master. Pod {newest.pod.name} has the newest data but is out "
                f"of sync ({newest.status.out_of_sync})."
            )
            hint = f"To promote Pod {newest.pod.name} and lose the writes that it lacks, send it {TAKEOVER}."
            draft.block(Blocker(BlockerReason.REPLICA_OUT_OF_SYNC, evidence, hint, shard.index))
            return
        if not shard.loss_recorded and (witness := _member_with_lost_write(shard, newest)):
            draft.losses[shard.index] = (
                f"The newest copy of shard {shard.index} is on Pod {newest.pod.name}. It lacks writes that "
                f"Pod {witness.pod.name} had received but not saved."
            )
            draft.requeue(SOON_S)
            return
        because = (
            f"Promoting Pod {newest.pod.name}, which has the newest data, because shard {shard.index} has "
            "no master."
        )
        if newest.is_idle_master:
            # The master lost its slots to a member that is gone, so assigning the role would change nothing.
            _take_over_slots(view, shard, newest, because, draft)
            return
        draft.do(
            AssignMaster(target(newest), shard.epoch_seen, transitions, because, True, shard=shard.index)
        )
        return
    if not shard.loss_recorded:
        but = " that is not in status.keptCopies" if shard.kept else ""
        draft.losses[shard.index] = f"No member or volume of shard {shard.index} has a copy of its data{but}."
        return
    _restart_empty(view, shard, draft)


def _member_with_lost_write(shard: Shard, newest: Server) -> Server | None:
    """Return another member that has marked a write beyond the newest copy. Each server checks its own mark.

    Offsets alone cannot show a loss, because a master's pings advance them too.
    """
    copy = newest.data_version
    assert copy is not None
    marks = ((one, one.status) for one in shard.servers if one is not newest and one.status is not None)
    ahead = (
        one for one, mark in marks if (mark.marked_epoch, mark.marked_offset) > (copy.data_epoch, copy.offset)
    )
    return next(ahead, None)


def _restart_empty(view: ClusterView, shard: Shard, draft: Draft) -> None:
    because = f"Shard {shard.index} restarts empty because its data is lost. See condition DataLost."
    transitions = view.seen.lease_transitions
    able = [one for one in shard.staying if one.status is not None and not one.status.loading]
    candidates = [one for one in able if _may_take_over(shard, one)]
    if candidates:
        candidate = min(candidates, key=lambda one: (one.node_id not in shard.owner_ids, one.serial))
        draft.do(
            AssignMaster(target(candidate), shard.epoch_seen, transitions, because, True, shard=shard.index)
        )
        return
    fresh = first_master(shard)
    if fresh is None:
        return  # The Pods are starting.
    _take_over_slots(view, shard, fresh, because, draft)


def _take_over_slots(view: ClusterView, shard: Shard, candidate: Server, because: str, draft: Draft) -> None:
    """Give the slots of vanished owners to a member that has no claim to the slots in any slot map."""
    for server in view.reachable_servers if candidate.knows_others else ():
        # A node cannot forget itself or its master. Such a node becomes a replica of the new master later.
        followed = "" if server.status is None else server.status.master_id
        for owner in shard.owner_ids:
            if owner not in (server.node_id, followed) and server.knows(owner) is not None:
                draft.do(Forget(target(server), owner, because, shard.index))
    assign_slots(view, shard, candidate, because, draft, is_newest=True)


def _may_take_over(shard: Shard, server: Server) -> bool:
    """Return whether a server is an owner of the shard's slots, or a replica of an owner."""
    status = server.status
    return status is not None and (
        status.node_id in shard.owner_ids or (bool(status.master_id) and status.master_id in shard.owner_ids)
    )


def _newest_first(server: Server) -> tuple[int, int, int]:
    status = server.status
    assert status is not None
    return (-status.data_epoch, -status.repl_offset, server.serial)


def _newest_copy_first(shard: Shard, server: Server) -> tuple[int, int, int, bool, int]:
    copy = server.data_version
    assert copy is not None
    return (-copy.data_epoch, -copy.offset, -copy.keys, server.node_id not in shard.owner_ids, server.serial)


def _how_it_died(server: Server) -> str:
    pod = server.pod
    last = pod.container.last_termination
    match server.state:
        case ServerState.REACHABLE:
            return f"Pod {pod.name} restarted and is waiting for a role"
        case ServerState.LOST:
            return f"Pod {pod.name} will not run again"
        case ServerState.UNREACHABLE:
            return f"the container of Pod {pod.name} restarted"
        case _:
            return f"the container of Pod {pod.name} exited: {last.reason if last else 'no reason given'}"
