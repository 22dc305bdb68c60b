"""Decide the next master of a shard that has none. `next_master` is the operator's only such decision.

The servers elect a master by themselves if they have a majority and a current replica. The operator adds what
only Kubernetes knows, and decides where the servers cannot. promotion.py turns the decision into actions.

For a synchronous shard, the operator proves nothing itself. It proposes a candidate, and the server refuses
unless it has every acknowledged write. A refusing server names the missing members, or a member with a proof.
"""

from dataclasses import dataclass
from typing import Final

from redoubt_operator.model.blockers import BlockerReason
from redoubt_operator.model.conditions import SlotsCovered
from redoubt_operator.model.observation import MemberStatus, Phase, Unknown
from redoubt_operator.model.slots import SLOTS
from redoubt_operator.model.tie_breaker import State
from redoubt_operator.model.timers import NODE_TIMEOUT_MS, RETURN_S
from redoubt_operator.plan.core.conditions import CACHE_POLICIES, age_s, slots_served, unavailable_s
from redoubt_operator.plan.core.deletion_hints import deletion_hint, describe_copies
from redoubt_operator.plan.core.draft import Blocker
from redoubt_operator.plan.core.messages import counted, named, sentences
from redoubt_operator.plan.core.staleness import is_stale, missed_write
from redoubt_operator.plan.core.view import ClusterView, Server, ServerState, Shard
from redoubt_operator.plan.failover import evidence
from redoubt_operator.plan.failover.fenced import fence_state, is_fenced_member, is_rest_fenced
from redoubt_operator.plan.failover.quorum import VOTERS_MIN, voters, votes_missing
from redoubt_operator.resource.spec import ClusterSpec
from redoubt_operator.resource.storage import PersistenceMode

TAKEOVER: Final = "CLUSTER FAILOVER TAKEOVER"
TURN_S: Final = 3.0  # Several reconciles of a cluster that is not ready.


@dataclass(frozen=True, slots=True)
class Wait:
    """Promote no member yet."""

    evidence: str
    blocker: Blocker | None = None  # What the status shows, if a user may have to act.
    is_loss: bool = False  # The status must record the evidence as a data loss before any promotion.
    is_brief: bool = False  # The wait ends within a few round trips.


@dataclass(frozen=True, slots=True)
class Elect:
    """Make a replica ask the voters now. The voters then skip their own checks of its master and its data."""

    candidate: Server
    evidence: str
    tie_break: int = 0  # The version of `status.tieBreaker` under which the master is fenced.


@dataclass(frozen=True, slots=True)
class Assign:
    """Make a member the master without a vote."""

    candidate: Server
    evidence: str
    tie_break: int = 0  # As in Elect.
    is_newest: bool = False  # The member need not be a synced replica.
    needs_slots: bool = False  # No slot map connects the member with the shard's slots.


Decision = Wait | Elect | Assign


def next_master(
    spec: ClusterSpec, view: ClusterView, shard: Shard, now_s: float, *, is_waived: bool, assigned: int
) -> Decision:
    """Return the first rule that applies.

    `is_waived` means that a user has accepted a loss (durability/override.py). `assigned` is the number of
    masters that this plan already assigns in other shards.
    """
    if is_waived:
        return _newest_copy(shard)
    if not shard.was_formed:
        return _first_master(view, shard)

    # Which member has the data?
    candidate = evidence.failover_candidate(view, shard)
    death = evidence.proof_of_master_death(view, shard)
    if candidate is None and not shard.is_complete:
        return _copies_not_seen(view, shard, now_s)
    if shard.is_synchronous:
        if candidate is not None and (death or candidate.is_idle_master):
            if (proven := _named_successor(shard, candidate, now_s)) and not proven.is_synced_replica:
                why = f"which has every acknowledged write of shard {shard.index}"
                return Assign(proven, f"Promoting Pod {proven.pod.name}, {why}.", is_newest=True)
            candidate = proven or candidate
        # A server cannot refuse CLUSTER ADDSLOTS, so only a user may give the slots to another member.
        if candidate is None or candidate.is_idle_master or not _demands_proof(candidate):
            return Wait("No member can prove that it has every acknowledged write.")
    if candidate is None or candidate.status is None or not candidate.is_synced_replica:
        if (other := evidence.shard_of_lost_owner(view, shard)) is not None:
            return Wait(f"The slots of shard {shard.index} may have moved to shard {other.index}.")
        return _newest_copy(shard)
    waited_s = max(age_s(view.seen, SlotsCovered.name, status, now_s) for status in ("False", "Unknown"))
    if not shard.is_synchronous and (newer := _newer_copy(spec, view, shard, candidate, waited_s)):
        return newer

    # Has the old master stopped writing?
    is_fenced = not death and is_rest_fenced(view, shard, candidate)
    # Without the tie-breaker's verdict, only the lack of an election shows that unreachable voters are down.
    is_hopeful = is_fenced or waited_s * 1000 < NODE_TIMEOUT_MS
    missing = votes_missing(view, evidence.able_voters(view, counts_unreachable=is_hopeful))
    if not death and not is_fenced:
        return _master_silent(view, shard, missing)
    if is_fenced and candidate.status.witnesses_version != view.tie_breaker.version:
        return Wait(f"Pod {candidate.pod.name} has not received the exclusion yet.", is_brief=True)

    # Can the voters elect?
    state = "is cut off and its lease has ended" if is_fenced else f"is down ({death})"
    because = (
        f"Promoting Pod {candidate.pod.name}, the most up-to-date replica, because the master of shard "
        f"{shard.index} {state}."
    )
    may_be_barred = shard.is_synchronous or candidate.node_id in view.tie_breaker.excluded_ids
    if may_be_barred and death and shard.is_complete and waited_s * 1000 >= NODE_TIMEOUT_MS:
        # Voters silently refuse a replica outside the roster, and an excluded replica never stands. An
        # assignment succeeds or gets a reason.
        return Assign(candidate, because)
    if not missing:
        return Elect(candidate, because, view.tie_breaker.version if is_fenced else 0)
    if not is_fenced:
        if hidden := _hidden_majority(view):
            return _majority_may_be_hidden(shard, hidden)
        return Assign(candidate, f"{because} The masters have no quorum for an election.")
    if writers := _unfenced_masters(view) or _unfenced_successors(view):
        return _majority_would_be_early(shard, writers)
    if assigned < missing:
        return Assign(candidate, because, view.tie_breaker.version)
    return Wait("Other promotions restore the majority, which then holds an election.", is_brief=True)


def _unfenced_masters(view: ClusterView) -> list[str]:
    """Return the Pods of the excluded masters that may still write.

    Excluded masters can confirm each other. An assignment would create a second majority, which could elect
    their replicas before their witness leases end.
    """
    return [
        entry.pod
        for shard in view.shards
        for entry in view.tie_breaker.entries
        if shard.master is None and entry.node_id in shard.owner_ids[:1] and entry.is_excluded
        if fence_state(view, entry) is not State.FENCED and not evidence.proof_of_master_death(view, shard)
    ]


def _unfenced_successors(view: ClusterView) -> list[str]:
    """Return the Pods that the excluded masters may have elected in other shards, and that may still write.

    A replica that joined just before the partition has no witnesses. Its former master may not have heard of
    the election, and would write again as soon as an assignment gave it a second majority.
    """
    lost = [shard for shard in view.shards if shard.master is None and not shard.is_empty]
    if 2 * len(lost) <= len(view.owned):
        return []
    pods = []
    for shard in view.shards:
        serving = [one for one in shard.servers if one.is_serving_master]
        if shard.master is not None and serving:
            unseen = [one for one in shard.servers if one.state is ServerState.UNREACHABLE]
            elected = [shard.master] if len(serving) > 1 else []
            pods += [one.pod.name for one in (*unseen, *elected) if not is_fenced_member(view, one)]
    return pods


def _majority_would_be_early(shard: Shard, writers: list[str]) -> Wait:
    text = (
        f"The master of shard {shard.index} is fenced, but the tie-breaker has not fenced "
        f"{named('Pod', writers)}. A promotion could give another shard two masters."
    )
    hint = "Repair the network. If the nodes of those Pods have stopped, mark them as out of service."
    return Wait(text, Blocker(BlockerReason.MASTER_SILENT, text, hint, shard.index, is_transient=True))


def _hidden_majority(view: ClusterView) -> list[Server]:
    """Return the unreachable members if they may run a majority of the shards behind a partition.

    That side can have replaced masters on this side, to which an assignment would give a second majority.
    """
    running = evidence.able_voters(view, counts_unreachable=True)
    hidden = [one for one in view.servers if one.status is None and one.node_id in running]
    shards = {one.shard for one in hidden if not view.shards[one.shard].is_empty}
    return hidden if len(view.owned) > 1 and 2 * len(shards) > len(view.owned) else []


def _majority_may_be_hidden(shard: Shard, hidden: list[Server]) -> Wait:
    pods = named("Pod", [one.pod.name for one in hidden])
    text = (
        f"The master of shard {shard.index} is down. The operator cannot reach {pods}, which may serve most "
        "shards behind a network partition."
    )
    hint = "Repair the network. If the nodes of those Pods have stopped, mark them as out of service."
    return Wait(text, Blocker(BlockerReason.MASTER_SILENT, text, hint, shard.index, is_transient=True))


def _first_master(view: ClusterView, shard: Shard) -> Decision:
    """Give a shard that never had data its first master, as soon as no data can exist."""
    candidate = evidence.first_master(shard)
    if shard.is_empty:
        # An added shard needs an epoch above the cluster's, or a dead node's claim would take its slots.
        is_known = any(one.master is not None and not one.is_empty for one in view.shards)
        is_ready = is_known and not (shard.is_leaving or shard.is_being_removed)
        role = f"the master of new shard {shard.index}, which has no slots yet"
    else:
        # With the recorded shard count, an interrupted creation splits the slots the same way.
        is_ready = view.shards_recorded is not None and not _waits_for_volumes(view)
        role = f"the first master of new shard {shard.index}"
    if candidate is None or not (shard.is_complete or _has_lost_no_slots(view, shard)) or not is_ready:
        return Wait(f"Shard {shard.index} is not certainly new.")
    because = f"Pod {candidate.pod.name} becomes {role}."
    return Assign(candidate, because, is_newest=shard.is_empty, needs_slots=True)


def _has_lost_no_slots(view: ClusterView, shard: Shard) -> bool:
    """Return whether an empty shard lacks only members on lost nodes, and those can own no slot.

    A target gets slots only from a source that then stops serving them, or still reports the migration.
    """
    rest = [one for one in shard.servers if not view.is_on_unreachable_node(one)]
    if not shard.is_empty or len(rest) == len(shard.servers) or shard.foreign_pods or view.unseen:
        return False
    is_rest_seen = all(one.is_staying and one.status is not None and not one.status.loading for one in rest)
    is_moving = any(view.is_moving(one.index) for one in view.shards)
    return is_rest_seen and not is_moving and slots_served(view) == SLOTS


def _waits_for_volumes(view: ClusterView) -> bool:
    """Return whether any volume lacks a reachable server. Such a volume may hold the cluster's slot map."""
    return any(
        shard.unmounted
        or any(one.pod.claim and one.state is not ServerState.REACHABLE for one in shard.servers)
        for shard in view.shards
    )


def _copies_not_seen(view: ClusterView, shard: Shard, now_s: float) -> Wait:
    # No hint mentions deleting a volume while its Pod may still be starting.
    overdue = shard.unmounted if unavailable_s(view.seen, now_s) >= RETURN_S else ()
    is_serving = any(one.master is not None for one in view.shards)
    is_needed = is_serving and votes_missing(view, evidence.able_voters(view, counts_unreachable=False))
    hint = sentences(
        "Without this shard, the other masters have no majority and answer CLUSTERDOWN." if is_needed else "",
        "The operator promotes the member with the newest data after it has checked every copy.",
        "A replica that returns without a restart can be elected first." if shard.unreachable else "",
        deletion_hint(shard, shard.unreachable, overdue),
    )
    text = f"Shard {shard.index} has no master and no replica in sync. {sentences(*shard.missing_copies)}"
    return Wait(text, Blocker(BlockerReason.COPIES_NOT_SEEN, text, hint, shard.index, is_transient=True))


def _named_successor(shard: Shard, candidate: Server, now_s: float) -> Server | None:
    """Return the member that a refusing candidate has named, unless it is the candidate's turn again.

    A server updates its refusal only when it is proposed, so if both have refused, either refusal may be
    outdated. Asking both at once would let each supersede the other's term. A server also drops an attempt
    that is not repeated, so a turn must span consecutive reconciles.
    """
    if candidate.status is None or (candidate.is_idle_master and not candidate.status.exports):
        return None
    for one in shard.staying:
        if one.status and one.node_id == candidate.status.synchronous_successor and _demands_proof(one):
            return one if not one.status.synchronous_blocker or now_s // TURN_S % 2 == 0 else None
    return None


def _demands_proof(server: Server) -> bool:
    return server.status is not None and server.status.synchronous_replicas > 0


def _newest_copy(shard: Shard) -> Decision:
    """Promote the newest copy, or restart the shard empty. The status first records any known loss."""
    newest = evidence.newest_copy(shard)
    if newest is None or newest.status is None:
        return _empty_restart(shard)
    pod = newest.pod.name
    if newest.status.out_of_sync:
        text = (
            f"Shard {shard.index} has no master. Pod {pod} has the newest data but is out of sync "
            f"({newest.status.out_of_sync})."
        )
        hint = f"To promote Pod {pod} and lose the writes that it lacks, send it {TAKEOVER}."
        return Wait(text, Blocker(BlockerReason.REPLICA_OUT_OF_SYNC, text, hint, shard.index))
    if not shard.loss_recorded and (other := evidence.member_with_lost_write(shard, newest)):
        text = (
            f"The newest copy of shard {shard.index} is on Pod {pod}. It lacks writes that Pod "
            f"{other.pod.name} had received but not saved."
        )
        return Wait(text, is_loss=True, is_brief=True)
    because = f"Promoting Pod {pod}, which has the newest data, because shard {shard.index} has no master."
    # An idle master has lost its slots to a member that is gone, so the role alone would change nothing.
    return Assign(newest, because, is_newest=True, needs_slots=newest.is_idle_master)


def _empty_restart(shard: Shard) -> Decision:
    if not shard.loss_recorded:
        but = " that is not in status.keptCopies" if shard.kept else ""
        return Wait(f"No member or volume of shard {shard.index} has a copy of its data{but}.", is_loss=True)
    owner_ids = set(shard.owner_ids)
    related = [
        one
        for one in shard.staying
        if one.status and not one.status.loading and owner_ids & {one.node_id, one.status.master_id}
    ]
    candidate = min(
        related, key=lambda one: one.node_id not in owner_ids, default=evidence.first_master(shard)
    )
    if candidate is None:
        return Wait(f"The Pods of shard {shard.index} are starting.")
    because = f"Shard {shard.index} restarts empty because its data is lost. See condition DataLost."
    return Assign(candidate, because, is_newest=True, needs_slots=not related)


def _newer_copy(
    spec: ClusterSpec, view: ClusterView, shard: Shard, replica: Server, waited_s: float
) -> Decision | None:
    """Prefer the failed master's copy to a stale replica. Return None if the replica is the best choice.

    The servers hold back their own elections meanwhile (`redoubt.cluster.failover.stale_copy`).
    """
    status, is_behind = replica.status, is_stale(view, shard, replica)
    is_cache = spec.memory.eviction_policy in CACHE_POLICIES
    if status is None or is_cache or not (is_behind or status.may_be_stale):
        return None
    master = next((one for one in shard.staying if one.node_id in shard.owner_ids[:1]), None)
    if master is None or master.status is None or master.status.phase is not Phase.YIELDING:
        write = missed_write(shard, replica)
        volume = _awaited_volume(spec, view, shard, write.get("claim"))
        if waited_s >= RETURN_S or not is_behind or not volume:
            return None
        amount = (
            f"at least {status.bytes_before(write['position']):,} bytes of" if write else "its master's last"
        )
        text = (
            f"Pod {replica.pod.name} lacks {amount} writes. The operator waits up to {RETURN_S / 60:.0f} "
            f"minutes for volume {volume}."
        )
    elif master.status.loading:
        text = f"Pod {master.pod.name} is loading data that may be newer than that of its replicas."
    elif not _is_ahead(master.status, status):
        return None
    elif waited_s < RETURN_S and shard.unreachable:
        text = f"Pod {master.pod.name} has newer data, but an unreachable replica may have been elected."
    else:
        because = (
            f"Promoting Pod {master.pod.name}, the restarted master of shard {shard.index}, because Pod "
            f"{replica.pod.name} lacks {status.bytes_before(master.status.last_write):,} bytes of its writes."
        )
        return Assign(master, because, is_newest=True)
    hint = (
        f"Recover the master's Pod or node. To stop waiting while the master is down, send {TAKEOVER} to Pod "
        f"{replica.pod.name}. Warning: the shard then loses the writes that this Pod lacks."
    )
    text = f"Shard {shard.index} has no master and no replica in sync. {text}"
    return Wait(text, Blocker(BlockerReason.NEWER_COPY_AWAITED, text, hint, shard.index, is_transient=True))


def _is_ahead(master: MemberStatus, replica: MemberStatus) -> bool:
    """Return whether the master's files have every write of the replica, and more."""
    has_all = bool(master.has_write(replica.last_write)) and not master.out_of_sync
    return has_all and replica.has_write(master.last_write) is False


def _awaited_volume(spec: ClusterSpec, view: ClusterView, shard: Shard, holder: str | None) -> str:
    """Return the volume with the master's AOF, if a server can still start on that volume.

    `holder` is that volume according to the ledger. Without it, only the volumes of other members are known.
    """
    ruled_out = {
        one.pod.claim
        for one in shard.servers
        if one.status or (holder is None and one.node_id not in ("", *shard.owner_ids))
    }
    claims = (one for one in shard.claims if holder in (None, one.name) and one.name not in ruled_out)
    usable = (
        one for one in claims if not (one.is_terminating or one.is_blank or one.uid in view.seen.stranded)
    )
    # The master has not received a change of the spec that came after its failure.
    configs = (one.config for one in shard.servers if not isinstance(one.config, Unknown))
    has_aof = any(one.get("appendonly") == "yes" for one in configs)
    return next((one.name for one in usable if has_aof or spec.persistence_mode is PersistenceMode.AOF), "")


def _master_silent(view: ClusterView, shard: Shard, missing: int) -> Wait:
    if len(voters(view)) < VOTERS_MIN:
        obstacle = f"With {counted(len(view.owned), 'master')}"
    elif missing:
        obstacle = "Without a reachable majority of the voters"
    else:
        return Wait("The voters can replace an unreachable master by themselves.")
    text = (
        f"The master of shard {shard.index} is unreachable. {obstacle}, the cluster cannot distinguish a "
        f"failed server from a network partition. {describe_copies(shard)}"
    )
    hint = deletion_hint(shard, shard.unreachable)
    return Wait(text, Blocker(BlockerReason.MASTER_SILENT, text, hint, shard.index, is_transient=True))
