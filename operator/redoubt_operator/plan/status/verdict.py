"""Compute Stalled and Reconciling, from which kstatus (sigs.k8s.io/cli-utils) gives Helm and Flux a verdict.

    Failed      Stalled is true: the spec cannot take effect without manual action.
    InProgress  Otherwise, Reconciling is true: the spec is not in force yet.
    Current     Both are false.

A pipeline acts on the first Failed or Current that it reads for a generation. A generation therefore becomes
Current only in a reconcile that has nothing left to do, whichever rule has the work. From then on, routine
work such as a certificate renewal does not change the verdict.
"""

from collections.abc import Sequence
from typing import Final

from redoubt_operator.model.actions import ApplyObject, DeletePod, RaiseLease, RecordEvent, SetConfig
from redoubt_operator.model.blocker_type import Priority
from redoubt_operator.model.blockers import BlockerReason
from redoubt_operator.model.condition_type import FALSE, TRUE, Condition
from redoubt_operator.model.conditions import CONDITIONS, Paused, Reconciling, Stalled
from redoubt_operator.model.lanes import OPTIONAL_WRITES
from redoubt_operator.model.slot_migrations import progress
from redoubt_operator.plan.config.live_config import Difference
from redoubt_operator.plan.core.conditions import INVALID_SPEC, previous_condition, was_current
from redoubt_operator.plan.core.draft import Draft
from redoubt_operator.plan.core.messages import counted, named, sentences
from redoubt_operator.plan.core.view import ClusterView
from redoubt_operator.plan.members.member_count import is_outdated, members_wanted
from redoubt_operator.plan.owned.volumes import expanding_claims
from redoubt_operator.plan.rollout.maintenance import deferred_work
from redoubt_operator.plan.sites.group import is_standby
from redoubt_operator.resource.spec import ClusterSpec

WITHOUT_FILES: Final = frozenset({("appendonly", "no"), ("save", "")})
SAVE_FAILS: Final = (BlockerReason.DISK_REFUSES_WRITES, BlockerReason.SNAPSHOT_NOT_WRITTEN)


def with_verdict(
    spec: ClusterSpec,
    view: ClusterView,
    draft: Draft,
    differences: tuple[Difference, ...],
    conditions: Sequence[Condition],
) -> tuple[Condition, ...]:
    """Insert Stalled and Reconciling into all other conditions, of which Ready is the first."""
    ready, *others = conditions
    stalled = _stalled(view, draft)
    reconciling = _operation(spec, view, draft, differences, ready)
    if reconciling is None and stalled.status == FALSE:
        reconciling = _remaining_work(view, draft, others)
    # kstatus uses the first true condition of these two. Stalled must win, because waiting does not help.
    return (ready, stalled, reconciling or _idle(spec, view, draft, differences), *others)


def _stalled(view: ClusterView, draft: Draft) -> Condition:
    # A rollback deletes the failed Pod, or ends the persistence, in a reconcile that still reports the fault.
    changes = [one for one in draft.actions if isinstance(one, SetConfig)]
    relieved = {one.shard for one in changes if not WITHOUT_FILES.isdisjoint(one.directives)}
    repairing = {one.shard for one in draft.actions if isinstance(one, DeletePod)}
    # A crashed Pod is deleted in the reconcile after its redis.conf has changed.
    applied = {one.manifest["kind"] for one in draft.actions if isinstance(one, ApplyObject)}
    # The headroom is measured against the limits in force. A resize that fails has its own blocker.
    is_resizing = bool(view.pods_resizable) or any("maxmemory" in dict(one.directives) for one in changes)
    lasting = (
        one
        for one in draft.blockers
        if one.reason.type.priority is not Priority.MEMBER or one.shard not in repairing
        if one.reason not in SAVE_FAILS or one.shard not in relieved
        if one.reason is not BlockerReason.CONTAINER_CRASHES or "ConfigMap" not in applied
        if one.reason is not BlockerReason.NO_HEADROOM or not is_resizing
    )
    stalling = next((one for one in lasting if one.is_stalling), None)
    if stalling is None:
        return Stalled.NOT_BLOCKED("No manual action is required.")
    return Stalled.relay("True", stalling.reason.value, sentences(stalling.evidence, stalling.hint))


def _operation(
    spec: ClusterSpec,
    view: ClusterView,
    draft: Draft,
    differences: tuple[Difference, ...],
    ready: Condition,
) -> Condition | None:
    """Describe the repair or the planned operation that is in progress, if any."""
    if draft.is_planning:
        message = "The operator is planning the slot migrations."
        return Reconciling.PLANS_MOVES(message)
    outdated = [one for one in view.servers if one.is_staying and is_outdated(view, one)]
    if ready.status != "True":
        return Reconciling.REPAIRING(ready.message)
    if outdated:
        # The number of Pods would rise and fall with additional and terminating members.
        total = max(len(outdated), len(view.shards) * spec.members_per_shard)
        message = f"A rolling update has {len(outdated)} of {total} Pods left to replace."
        return Reconciling.ROLLING(message)
    if view.pods_resizable:
        message = f"Resizing {len(view.pods_resizable)} of {len(view.servers)} Pods in place."
        return Reconciling.RESIZING(message)
    if expanding := expanding_claims(spec, view):
        return Reconciling.RESIZING(f"Expanding {counted(len(expanding), 'volume')} to spec.storage.size.")
    moving = progress((draft.journal or view.journal).moves)
    if moving:
        return Reconciling.SLOTS_MOVE(moving)
    if scaling := _scaling(spec, view, draft):
        return Reconciling.SHARDS_CHANGE(scaling)
    if view.member_move is not None:
        return Reconciling.MEMBERS_CHANGE(
            f"Moving a member of shard {view.member_move.shard} to another node."
        )
    wrong = [one for one in view.shards if len(one.servers) != members_wanted(spec, view, one)]
    if indexes := sorted({shard.index for shard in wrong} | draft.busy | view.surge.shards):
        message = f"Members are changing in {named('shard', indexes)}."
        return Reconciling.MEMBERS_CHANGE(message)
    if any(one.found is not None or one.directive not in spec.config for one in differences):
        return Reconciling.CONFIG_CHANGES("Applying configuration changes.")
    if awaiting := [one.pod.name for one in view.servers if draft.awaits_address(one)]:
        return Reconciling.CONFIG_CHANGES(f"Waiting for the stable address of {named('Pod', awaiting)}.")
    return None


def _remaining_work(view: ClusterView, draft: Draft, conditions: Sequence[Condition]) -> Condition | None:
    """Describe anything else that keeps a generation from becoming Current."""
    seen = view.seen
    if any(one.type == Paused.name and one.status == TRUE for one in conditions):
        before = previous_condition(seen, Reconciling.name)
        is_edited = before.get("observedGeneration") != seen.meta.generation
        if is_edited or before.get("reason") == Reconciling.PAUSED.name:
            return Reconciling.PAUSED("The spec has changed, and takes effect when reconciliation resumes.")
        return None
    if was_current(seen):
        return None
    if draft.hibernation_reason and not draft.is_hibernating:
        return Reconciling.CONFIG_CHANGES("Preparing to hibernate.")
    unapplied = [one for one in conditions if CONDITIONS[one.type].tracks_spec and one.status == FALSE]
    if unapplied and not deferred_work(view, draft):
        return Reconciling.CONFIG_CHANGES(unapplied[0].message)
    if unlogged := [one.pod.name for one in view.servers if one.status and one.status.aof_pending]:
        return Reconciling.CONFIG_CHANGES(f"Writing the first AOF on {named('Pod', unlogged)}.")
    statuses = ((one.pod.name, one.status) for one in view.servers)
    if unsaved := [pod for pod, one in statuses if one and (one.rdb_pending or one.rdb_error)]:
        return Reconciling.CONFIG_CHANGES(f"Writing the first snapshot on {named('Pod', unsaved)}.")
    # The API server or a member may still refuse an action, so a planned action does not count as done.
    if not all(isinstance(one, (RecordEvent, RaiseLease, *OPTIONAL_WRITES)) for one in draft.actions):
        return Reconciling.CONFIG_CHANGES("Applying the spec.")
    return None


def _idle(
    spec: ClusterSpec, view: ClusterView, draft: Draft, differences: tuple[Difference, ...]
) -> Condition:
    """Say why the operator has nothing to do."""
    if any(one.reason == INVALID_SPEC for one in draft.blockers):
        return Reconciling.INVALID_SPEC("The cluster runs its last valid spec.")
    if any(one.reason is BlockerReason.MEMORY_TOO_SMALL for one in draft.blockers):
        return Reconciling.RESIZING("The reduction of memory waits until the data fits.")
    if deferred := deferred_work(view, draft):
        return Reconciling.MAINTENANCE_PENDING(deferred)
    if differences or spec.config_mistakes:
        return Reconciling.SETTLED("Only ignored directives differ from the spec.")
    return Reconciling.SETTLED("The cluster matches the spec.")


def _scaling(spec: ClusterSpec, view: ClusterView, draft: Draft) -> str:
    """Describe a change of the shard count while no slots are migrating, or return ""."""
    joining = [str(one.index) for one in view.shards if one.is_empty and not one.is_leaving]
    changing = joining or [str(one.index) for one in view.shards if one.is_leaving and not one.is_empty]
    if changing and is_standby(spec, view):
        return f"Waiting for the primary site to move the slots of {named('shard', changing)}."
    if joining:
        return f"Adding {named('shard', joining)}. The new members are starting and syncing."
    going = [one for one in view.shards if one.is_leaving]
    if going:
        what = named("shard", [one.index for one in going])
        is_going = all(one.index in draft.removing for one in going)
        return f"Removing {what}." if is_going else f"Waiting to migrate the slots out of {what}."
    target = (draft.journal or view.journal).target_shards
    if target is not None and target != spec.shards:
        return f"Resharding from {target} to {counted(spec.shards, 'shard')}."
    return ""
