"""Stop all Pods and keep the volumes (`spec.hibernate` and `spec.hibernationSchedule`).

Replicas stop first and each master stops last, so the master's final snapshot is the newest copy of its
shard. The operator stops nothing that could lose data. It waits if storage or persistence is missing, a
master cannot write, or a member is unreachable. It also waits for a member that is down, because a resumed
shard has no master until the operator has seen every copy. A hibernation replaces all members at once, so
it waits unless the new Pods would have the memory for the data.

Resuming needs no rule. A resumed cluster is a cluster whose Pods are all missing, which
members/member_count.py and failover/promotion.py repair.
"""

from collections.abc import Iterable
from itertools import chain
from typing import Final

from redoubt_operator.model.blockers import BlockerReason
from redoubt_operator.model.condition_type import Condition
from redoubt_operator.model.conditions import Hibernated, Ready, Reconciling
from redoubt_operator.model.container_failures import NO_SPACE
from redoubt_operator.model.timestamps import rfc3339
from redoubt_operator.plan.config.live_config import Difference, refused_directives
from redoubt_operator.plan.core.conditions import age_s, has_hibernation_begun, previous_condition
from redoubt_operator.plan.core.draft import UNHURRIED_S, WAITING_S, Blocker, Draft, pod_deletion
from redoubt_operator.plan.core.messages import counted, named
from redoubt_operator.plan.core.view import ClusterView, ServerState, Shard
from redoubt_operator.plan.failover.unwritable_master import gets_room, has_snapshot_room
from redoubt_operator.plan.members.pod_repair import end_missed_deletion
from redoubt_operator.plan.members.volume_replacement import is_reloading_damaged_files
from redoubt_operator.plan.rollout.rolling_update import has_large_successor
from redoubt_operator.plan.sites.switchover import is_switchover_under_way
from redoubt_operator.resource import directives
from redoubt_operator.resource.spec import ClusterSpec
from redoubt_operator.resource.storage import PersistenceMode

LAST_SNAPSHOT_S: Final = 3600  # Grace period, sized for a large dataset on a slow disk.
HIBERNATED: Final = "Hibernated"
HIBERNATING: Final = "Hibernating"
WAKING: Final = "Waking"


def should_hibernate(spec: ClusterSpec, view: ClusterView, draft: Draft, now_s: float) -> bool:
    """Return whether hibernation is requested and safe. Add a blocker if it would lose data."""
    _check_schedule(spec, draft, now_s)
    if not draft.hibernation_reason:
        return False
    lack, remedy = _missing_persistence(spec, view)
    if lack:
        draft.block(
            Blocker(
                BlockerReason.CANNOT_HIBERNATE,
                f"{draft.hibernation_reason}, but {lack}. Hibernating could lose the data, so the cluster "
                "keeps running.",
                f"{remedy}, or remove the hibernation settings from the spec.",
                needs_action=True,
            )
        )
    if not lack and view.pods_with_wrong_volume:
        draft.block(
            Blocker(
                BlockerReason.CANNOT_HIBERNATE,
                f"{draft.hibernation_reason}, but the data of "
                f"{counted(len(view.pods_with_wrong_volume), 'Pod')} is not on the volumes of "
                "spec.storage yet.",
                "The cluster hibernates after a rolling update has moved the data.",
                is_transient=True,
            )
        )
        return False
    if lack or has_hibernation_begun(view.seen):
        return not lack
    return not (
        _awaits_switchover(spec, view, draft)
        or _awaits_proof(view, draft)
        or _awaits_repair(view, draft, now_s)
        or _lacks_room(spec, view, draft)
        or _would_wake_small(spec, view, draft, now_s)
    )


def _awaits_switchover(spec: ClusterSpec, view: ClusterView, draft: Draft) -> bool:
    """Return whether a site switchover must end first, because the next primary site needs this one."""
    if spec.sites is None or not is_switchover_under_way(spec.sites, view):
        return False
    evidence = f"{draft.hibernation_reason}, but the switchover between the sites has not ended."
    hint = (
        "The cluster hibernates when the new primary site accepts writes. Set the same spec.sites.primary at "
        "every site, and see the condition PrimarySiteApplied."
    )
    draft.block(Blocker(BlockerReason.CANNOT_HIBERNATE, evidence, hint, is_transient=True))
    return True


def _awaits_proof(view: ClusterView, draft: Draft) -> bool:
    """Return whether a synchronous shard must recover first, because a restart weakens a member's proof."""
    waiting = [
        one.index for one in view.shards if one.is_synchronous and one.servers and not one.has_proven_master
    ]
    if waiting:
        evidence = f"{draft.hibernation_reason}, but writes are blocked in {named('shard', waiting)}."
        hint = "The cluster hibernates when every shard has a master with all acknowledged writes."
        draft.block(Blocker(BlockerReason.CANNOT_HIBERNATE, evidence, hint, is_transient=True))
    return bool(waiting)


def _awaits_repair(view: ClusterView, draft: Draft, now_s: float) -> bool:
    """Return whether a serving shard has a volume that would not come back. Repairs continue meanwhile."""
    is_waiting = False
    for shard in view.shards:
        if shard.master is None or shard.is_empty:
            continue
        volumes = [*_failing_volumes(shard, now_s), *(one.name for one in shard.unmounted)]
        if volumes:
            is_waiting = True
            evidence = f"{draft.hibernation_reason}, but no server is running on {named('volume', volumes)}."
            hint = f"{_repair_hint(shard)} The cluster keeps running until then."
            draft.block(
                Blocker(BlockerReason.CANNOT_HIBERNATE, evidence, hint, shard.index, is_transient=True)
            )
    return is_waiting


def _lacks_room(spec: ClusterSpec, view: ClusterView, draft: Draft) -> bool:
    """Return whether a master's final snapshot may not fit. A deleted Pod cannot wait for room forever."""
    # During a failover, any member may have the newest data.
    holders = ((one.master,) if one.master else one.servers for one in view.shards if not one.is_empty)
    measured = (one for one in chain(*holders) if one.status is not None and one.status.disk_free_bytes >= 0)
    full = [one for one in measured if not has_snapshot_room(one)]
    if not full or spec.persistence_mode is not PersistenceMode.RDB:
        return False
    pods = named("Pod", [one.pod.name for one in full])
    evidence = f"{draft.hibernation_reason}, but the final snapshot of {pods} may not fit the volume."
    hint = "Raise spec.storage.size, or free up as much space as the dataset takes in memory."
    lasting = (one for one in full if one.status and not one.status.saving)  # A running save holds two files.
    will_pass = all(gets_room(spec, view, view.shards[one.shard], one, NO_SPACE) for one in lasting)
    draft.block(Blocker(BlockerReason.CANNOT_HIBERNATE, evidence, hint, needs_action=not will_pass))
    draft.requeue(UNHURRIED_S)
    return True


def _would_wake_small(spec: ClusterSpec, view: ClusterView, draft: Draft, now_s: float) -> bool:
    """Return whether the Pods might not return with enough memory.

    If a quota stops a resize halfway, a shard can outgrow the old limit, and the quota cannot admit the new
    limit for every Pod.
    """
    reason = BlockerReason.CANNOT_HIBERNATE
    if resizing := [one.pod.name for one in view.servers if one.pod.name in view.pods_resizable]:
        evidence = f"{draft.hibernation_reason}, but the resize of {named('Pod', resizing)} has not finished."
        hint = "The cluster hibernates when the resize has finished, or has been reverted."
        since_s = now_s - age_s(view.seen, Reconciling.name, "True", now_s)
        draft.block(Blocker(reason, evidence, hint, is_transient=True, since_s=since_s))
        return True
    masters = (one.master for one in view.shards if one.master is not None and not one.is_empty)
    return not all(has_large_successor(spec, view, one, draft, reason) for one in masters)


def _failing_volumes(shard: Shard, now_s: float) -> list[str]:
    """Return the volumes that may hold a copy of the data, and whose member is down."""
    copies = {one.name for one in shard.claims if one.phase != "Pending" and not one.is_terminating}
    return [
        one.pod.claim
        for one in shard.staying
        if one.pod.claim in copies
        and (one.state in (ServerState.STARTING, ServerState.DEAD) or is_reloading_damaged_files(one, now_s))
    ]


def _repair_hint(shard: Shard) -> str:
    return f"Shard {shard.index} needs every volume to wake. Recover the member, or retire its volume."


def _check_schedule(spec: ClusterSpec, draft: Draft, now_s: float) -> None:
    """Set the reason and the end of the hibernation in the draft, if the cluster should hibernate now."""
    if spec.hibernate:
        draft.hibernation_reason, draft.hibernation_end = (
            "Hibernation is requested by spec.hibernate",
            "until spec.hibernate is false",
        )
    elif spec.hibernation_schedule is not None:
        sleeps_s, wakes_s = spec.hibernation_schedule.next_times(now_s)
        draft.requeue(min(sleeps_s, wakes_s) - now_s)
        if wakes_s < sleeps_s:  # The next event is a wake-up, so the cluster is hibernating.
            draft.hibernation_reason = "Hibernation is due under spec.hibernationSchedule"
            draft.hibernation_end = f"until {rfc3339(wakes_s)} (spec.hibernationSchedule)"


def hibernate(view: ClusterView, differences: Iterable[Difference], draft: Draft, now_s: float) -> None:
    """Stop the next members. A shard waits while `differences` has a persistence directive of its master."""
    draft.is_hibernating = True
    unwritten = {one.pod for one in differences if one.directive in (directives.APPENDONLY, "save")}
    statuses = [one.status for one in view.servers if one.status is not None]
    if any(one.exports or one.imports for one in statuses):
        draft.requeue(WAITING_S)  # A running slot migration finishes by itself.
        return
    for shard in view.shards:
        for server in shard.servers:
            end_missed_deletion(shard, server, draft, now_s)
        if shard.master is not None and shard.master.pod.name in unwritten:
            draft.requeue(WAITING_S)
        elif shard.master is not None and (volumes := _failing_volumes(shard, now_s)):
            _wait(shard, f"No server is running on {named('volume', volumes)}.", _repair_hint(shard), draft)
        else:
            _stop(shard, draft)


def _stop(shard: Shard, draft: Draft) -> None:
    master = shard.master
    others = [one for one in shard.servers if one is not master]
    unreachable = [
        one.pod.name
        for one in shard.servers
        if one.state is ServerState.UNREACHABLE and not one.pod.is_terminating
    ]
    if unreachable:
        _wait(
            shard,
            f"Pod {unreachable[0]} is running but unreachable.",
            "Recover the Pod. Deleting the Pod loses any writes that it has not saved.",
            draft,
        )
        return
    if not others and master is not None and master.status is not None and master.status.write_error:
        evidence = f"Pod {master.pod.name} cannot save its data: {master.status.write_error}"
        _wait(shard, evidence, "Free up space on the Pod's volume, or repair the volume.", draft)
        return
    for server in others or shard.servers:
        draft.requeue(WAITING_S)
        if not server.pod.is_terminating:
            because = f"{draft.hibernation_reason}. Pod {server.pod.name} saves its data and stops."
            draft.do(pod_deletion(server, because, grace_period_s=LAST_SNAPSHOT_S), WAITING_S)


def _wait(shard: Shard, evidence: str, hint: str, draft: Draft) -> None:
    hint += f" Shard {shard.index} keeps running until its data is saved."
    draft.block(Blocker(BlockerReason.HIBERNATION_WAITS, evidence, hint, shard.index))
    draft.requeue(WAITING_S)


def _missing_persistence(spec: ClusterSpec, view: ClusterView) -> tuple[str, str]:
    """Return why the data might not survive its Pods, and the remedy. Both are empty if it would."""
    if spec.storage is None:
        return "spec.storage is not set", "Configure storage and persistence"
    if spec.persistence_mode is PersistenceMode.NONE:
        return "spec.persistence.mode is none", "Set spec.persistence.mode to rdb or aof"
    if spec.persistence_mode is PersistenceMode.RDB and not directives.has_save_points(spec):
        return "spec.config.save is empty, which disables the snapshot at shutdown", "Remove spec.config.save"
    # `hibernate` would wait forever for the masters to report this value, and no repair runs meanwhile.
    if any(one.directive == "save" for one in refused_directives(spec, view)):
        return "the servers reject spec.config.save", "Correct spec.config.save"
    return "", ""


# --- Conditions -------------------------------------------------------------------------------------------


def with_hibernation_conditions(
    conditions: tuple[Condition, ...], view: ClusterView, draft: Draft
) -> tuple[Condition, ...]:
    """Add the Hibernated condition, and override Ready and Reconciling during hibernation."""
    if not draft.is_hibernating:
        if not previous_condition(view.seen, Hibernated.name):
            return conditions
        return (*conditions, Hibernated.AWAKE("The cluster is not hibernating."))
    running = [one.pod.name for one in view.servers]
    volumes = sum(len(shard.claims) for shard in view.shards)
    message = (
        f"All Pods are stopped {draft.hibernation_end}. The data is kept on {counted(volumes, 'volume')}."
    )
    if bare := [one.index for one in view.shards if one.was_formed and one.slots and not one.claims]:
        message = f"All Pods are stopped. The volumes of {named('shard', bare)} and their data are gone."
    if running:
        message = f"Waiting for {named('Pod', running)} to save the data and stop."
    mine = [
        (one.HIBERNATING if running else one.HIBERNATED)(message) for one in (Ready, Reconciling, Hibernated)
    ]
    types = {one.type: one for one in mine}
    return (*(types.pop(one.type, one) for one in conditions), *types.values())
