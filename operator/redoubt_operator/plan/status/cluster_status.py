"""Build the status of a cluster, and the Events for its changes.

Each reconcile rebuilds the status and writes it only if it differs. No field may therefore change by itself:
the status has no scrape times, no ages and no unstable order.
"""

from collections.abc import Mapping
from dataclasses import asdict
from typing import Any, Final

from redoubt_operator.model import names
from redoubt_operator.model.actions import RecordEvent
from redoubt_operator.model.blockers import BlockerReason
from redoubt_operator.model.condition_type import Condition
from redoubt_operator.model.conditions import CONDITIONS, Ready, Reconciling, Stalled, Writable
from redoubt_operator.model.observation import Observation
from redoubt_operator.model.slot_migrations import MigrationJournal, format_migration
from redoubt_operator.model.timestamps import rfc3339, seconds
from redoubt_operator.plan.auth.auto_rotation import rotation_note
from redoubt_operator.plan.auth.connection_secret import connection_secret_note
from redoubt_operator.plan.auth.member_keys import members_authenticated
from redoubt_operator.plan.backup.archive import archive_conditions, describe_archive
from redoubt_operator.plan.config.client_changes import client_change_warnings
from redoubt_operator.plan.config.live_config import Difference, refused_directives, unknown_directives
from redoubt_operator.plan.config.original_values import original_values
from redoubt_operator.plan.copies.ledger import ledger_of
from redoubt_operator.plan.copies.report import copies_kept, copy_events, kept_copies
from redoubt_operator.plan.core.conditions import (
    INVALID_SPEC,
    previous_condition,
    render_conditions,
    slots_available,
)
from redoubt_operator.plan.core.draft import Blocker, Draft
from redoubt_operator.plan.core.jobs import print_job_status
from redoubt_operator.plan.core.messages import abridged
from redoubt_operator.plan.core.origin import copy_note, describe_identity, describe_inheritance
from redoubt_operator.plan.core.view import ClusterView
from redoubt_operator.plan.durability.report import durability_events, durability_states
from redoubt_operator.plan.failover.tie_breaker import tie_breaker_note
from redoubt_operator.plan.members.volume_replacement import replaced_volumes
from redoubt_operator.plan.network.external_access import external_address
from redoubt_operator.plan.owned.api_errors import optional_secret_notes
from redoubt_operator.plan.owned.name_conflicts import primary_service_note
from redoubt_operator.plan.owned.volumes import provisioned_size
from redoubt_operator.plan.placement.fault_tolerance import fault_tolerant
from redoubt_operator.plan.placement.member_moves import describe_member_moves
from redoubt_operator.plan.rollout.hibernation import (
    HIBERNATED,
    HIBERNATING,
    WAKING,
    with_hibernation_conditions,
)
from redoubt_operator.plan.rollout.maintenance import describe_maintenance, maintenance_warnings
from redoubt_operator.plan.rollout.passing_refusals import REMOVAL_FIELD, last_pod_removal
from redoubt_operator.plan.rollout.surge import describe_surge
from redoubt_operator.plan.rollout.surge_capacity import surge_note
from redoubt_operator.plan.sites.report import describe_sites, site_conditions, site_events
from redoubt_operator.plan.status.blocker_status import (
    blocker_row,
    headline,
    outage_summary,
    visible_blockers,
)
from redoubt_operator.plan.status.cache_status import describe_cache
from redoubt_operator.plan.status.cluster_conditions import cluster_conditions
from redoubt_operator.plan.status.events import status_events, warning_events
from redoubt_operator.plan.status.password_status import describe_auth, password_applied
from redoubt_operator.plan.status.shard_table import METRICS_PERIOD_S, memory_column, shard_rows
from redoubt_operator.plan.status.user_status import describe_users, users_applied
from redoubt_operator.plan.status.verdict import with_verdict
from redoubt_operator.plan.status.write_status import writable
from redoubt_operator.plan.tls.certificates import tls_conditions
from redoubt_operator.resource.durability_mistakes import durability_warnings
from redoubt_operator.resource.resource_mistakes import resource_warnings
from redoubt_operator.resource.spec import ClusterSpec, InvalidSpec
from redoubt_operator.resource.spec_in_effect import SpecOrigin

NODES_UNREADABLE: Final = (
    "The operator cannot read Nodes. It detects lost nodes through their Pods, relies on the switchover at "
    "shutdown during drains, and leaves zone spreading to topologySpreadConstraints."
)

MEASURED: Final = frozenset({"MemoryHealthy", "Evicting"})


def build_status(
    spec: ClusterSpec,
    view: ClusterView,
    draft: Draft,
    differences: tuple[Difference, ...],
    is_paused: bool,
    now_s: float,
) -> tuple[dict[str, Any], tuple[RecordEvent, ...]]:
    """Return the complete status and the Events that report its changes."""
    seen, kept = view.seen, kept_copies(spec, view, now_s)
    aspects = (
        *cluster_conditions(spec, view, draft, differences, is_paused, now_s),
        fault_tolerant(spec, view),
        *writable(spec, view, draft),
        password_applied(spec, view, now_s),
        *members_authenticated(view),
        *users_applied(spec, view),
        *tls_conditions(spec, seen, now_s),
        *archive_conditions(spec, view, draft),
        *site_conditions(spec, view, draft),
        *copies_kept(view, kept, draft),
    )
    conditions = with_hibernation_conditions(
        with_verdict(spec, view, draft, differences, aspects), view, draft
    )
    flipped = any(
        one.type in MEASURED and previous_condition(seen, one.type).get("status") not in (None, one.status)
        for one in conditions
    )
    changed_s = seconds(str(seen.status.get("figuresChangedAt", "")))
    is_due = changed_s is None or now_s - changed_s >= METRICS_PERIOD_S
    rows, is_newer = shard_rows(view, draft, durability_states(spec, view, draft), flipped, is_due, now_s)
    for shard, row in zip(view.shards, rows, strict=True):
        if ledger := ledger_of(spec, view, shard, draft, now_s):
            row["copies"] = ledger
    blockers = visible_blockers(draft, seen, now_s)

    masters = sum(shard.master is not None for shard in view.shards)
    replicas = sum(len(shard.healthy_replicas) for shard in view.shards)
    status: dict[str, Any] = {
        "observedGeneration": seen.meta.generation,
        "phase": _phase(conditions, view, is_paused, seen),
        "message": abridged(_summary(view, conditions, blockers, is_paused)),
        "topology": str(spec.topology),
        "currentShards": shards_present(view),
        # An HPA multiplies the load by the number of selected Pods, so select one Pod for each shard.
        "selector": f"{names.LABEL_CLUSTER}={seen.meta.name},{names.LABEL_ROLE}=master",
        "members": f"{masters}/{replicas}",
        "slots": slots_available(view),
        "conditions": render_conditions(conditions, seen, now_s),
        "shards": rows,
        "blockers": [blocker_row(one) for one in blockers],
    }
    status |= _moves(draft.journal or view.journal) | _restore(draft) | describe_archive(view, draft)
    if is_newer:
        status["figuresChangedAt"] = rfc3339(now_s)
    elif "figuresChangedAt" in seen.status:
        status["figuresChangedAt"] = seen.status["figuresChangedAt"]
    status |= _optional_fields(spec, view, draft, rows, now_s) | ({"keptCopies": kept} if kept else {})
    events = (*status_events(view, conditions, blockers, draft), *durability_events(spec, view, draft))
    return status, (
        *events,
        *copy_events(view, kept),
        *site_events(spec, view, draft),
        *warning_events(view, status),
    )


def _optional_fields(
    spec: ClusterSpec, view: ClusterView, draft: Draft, rows: list[Any], now_s: float
) -> dict[str, Any]:
    """Return the status fields that are present only if they have a value."""
    seen = view.seen
    fields = {
        "openSlots": [dict(row) for row in draft.open_slots],
        "memory": memory_column(rows),
        "unknownDirectives": list(unknown_directives(spec, view)),
        "refusedDirectives": [asdict(one) for one in refused_directives(spec, view)],
        "originalDirectives": original_values(spec, view),
        "auth": describe_auth(spec, view, now_s),
        "users": describe_users(spec, view, now_s),
        "autoscaling": draft.autoscaling or (seen.status.get("autoscaling") if spec.autoscaling else None),
        "cache": describe_cache(spec, view, now_s),
        "externalAddress": external_address(spec, view),
        "sites": describe_sites(spec, view, draft),
        "identity": {**describe_identity(seen), **describe_inheritance(view)},
        "notes": _notes(spec, view),
        "warnings": [
            *resource_warnings(spec),
            *durability_warnings(spec),
            *maintenance_warnings(spec, view),
            *client_change_warnings(spec, view),
        ],
        "maintenance": describe_maintenance(spec, view, draft),
        "lastSwitchover": draft.switchover or seen.status.get("lastSwitchover"),
        "lastDataLossOverride": draft.override or seen.status.get("lastDataLossOverride"),
        "tieBreaker": draft.tie_breaker or seen.status.get("tieBreaker"),
        "pausedUpdate": view.update_pause,
        "memberMoves": describe_member_moves(view, draft),
        "surge": describe_surge(view),
        REMOVAL_FIELD: last_pod_removal(view, now_s),
        "volumeSize": provisioned_size(view),
        "replacedVolumes": replaced_volumes(view),
        "lastFailover": _last_failover(seen),
    }
    return {name: value for name, value in fields.items() if value}


def _notes(spec: ClusterSpec, view: ClusterView) -> list[str]:
    """Return the limitations that do not block the operator."""
    notes = (
        NODES_UNREADABLE if view.nodes is None else "",
        tie_breaker_note(spec, view),
        rotation_note(spec, view.seen),
        connection_secret_note(view.seen),
        *optional_secret_notes(view),
        primary_service_note(spec, view.seen),
        surge_note(view),
        copy_note(view.seen),
    )
    return [one for one in notes if one]


def _restore(draft: Draft) -> dict[str, Any]:
    """Return `status.restore` if the cluster has `spec.bootstrap`."""
    return {} if draft.restore is None else {"restore": print_job_status(draft.restore)}


def _moves(journal: MigrationJournal) -> dict[str, Any]:
    """Return the status fields of the migration journal."""
    rows: dict[str, Any] = {}
    if journal.target_shards is not None:
        rows["targetShards"] = journal.target_shards
    if journal.moves:
        rows["moves"] = [format_migration(move) for move in journal.moves]
    if journal.rebalance is not None:
        rows["lastRebalance"] = dict(journal.rebalance)
    return rows


def shards_present(view: ClusterView) -> int:
    """Return `status.currentShards`: shards that have slots, await initial slots or are being removed."""
    present = [
        shard.index + 1
        for shard in view.shards
        if not shard.is_empty or (shard.is_leaving and (shard.servers or shard.claims))
    ]
    return max(present, default=len(view.shards))


def report_invalid_spec(origin: SpecOrigin, draft: Draft) -> None:
    """Add the blocker of a cluster that runs its last valid spec."""
    if origin.faults:
        hint = "Correct the spec. Until then, the operator keeps running status.lastValidSpec."
        draft.block(Blocker(BlockerReason.INVALID_SPEC, "; ".join(origin.faults), hint))


def report_bad_references(spec: ClusterSpec, draft: Draft) -> None:
    """Add the blocker for malformed names. It must precede the blockers for the missing objects."""
    if spec.bad_references:
        hint = "Correct the name. A Secret must be in the namespace of the RedoubtCluster."
        draft.block(Blocker(BlockerReason.INVALID_REFERENCE, "; ".join(spec.bad_references), hint))


def build_invalid_status(spec: InvalidSpec, seen: Observation, now_s: float) -> dict[str, Any]:
    """Return the status of a cluster without any valid spec: the previous one, marked as Stalled."""
    message = "; ".join(spec.messages)
    before = previous_condition(seen, Ready.name)
    ready = Ready.relay(
        str(before.get("status", "Unknown")),
        str(before.get("reason", INVALID_SPEC)),
        str(before.get("message", message)),
    )
    mine = (
        ready,
        Reconciling.INVALID_SPEC("The operator changes nothing while the spec is invalid."),
        Stalled.INVALID_SPEC(message),
    )
    kept = [
        dict(one)
        for one in seen.status.get("conditions") or ()
        if one.get("type") not in {condition.type for condition in mine}
    ]
    return {
        **seen.status,
        "observedGeneration": seen.meta.generation,
        "phase": "Invalid",
        "message": abridged(message),
        "conditions": [*render_conditions(mine, seen, now_s), *kept],
    }


def _phase(conditions: tuple[Condition, ...], view: ClusterView, is_paused: bool, seen: Observation) -> str:
    by_type = {one.type: one for one in conditions}
    if is_paused:
        return "Paused"
    if by_type["Ready"].status == "True":
        if by_type["Stalled"].reason == INVALID_SPEC:
            return "Invalid"
        return "Updating" if by_type["Reconciling"].status == "True" else "Running"
    if by_type["Ready"].reason in (HIBERNATING, HIBERNATED):
        return by_type["Ready"].reason
    if seen.status.get("phase") in (HIBERNATING, HIBERNATED, WAKING):
        return WAKING
    if seen.status.get("phase") in (None, "Creating") and by_type["DataLost"].status != "True":
        return "Creating"
    if any(shard.master is None and shard.was_formed for shard in view.shards):
        return "FailingOver"
    return "Degraded"


def _summary(
    view: ClusterView, conditions: tuple[Condition, ...], blockers: list[Blocker], is_paused: bool
) -> str:
    by_type = {one.type: one for one in conditions}
    ready = by_type["Ready"]
    if is_paused:
        return f"Reconciliation is paused. {ready.message}"
    if ready.reason not in (HIBERNATING, HIBERNATED) and (outage := outage_summary(view, blockers)):
        return outage
    if (writes := by_type.get(Writable.name)) and writes.status == "False":
        return " ".join([writes.message, *map(headline, blockers[:1])])
    if blockers:
        return headline(blockers[0])
    if by_type["DataLost"].status == "True":
        return f"Data was lost (see condition DataLost). {ready.message}"
    has_work = (
        by_type["Reconciling"].status == "True" or by_type["Reconciling"].reason == "MaintenancePending"
    )
    if ready.status == "True" and has_work:
        return by_type["Reconciling"].message
    for type_ in (name for name, one in CONDITIONS.items() if one.is_in_summary):
        if ready.status == "True" and type_ in by_type and by_type[type_].status == "False":
            return by_type[type_].message
    return ready.message


def _last_failover(seen: Observation) -> Mapping[str, Any]:
    """Return the latest finished outage, or the previous `status.lastFailover` if that is newer."""
    before: Mapping[str, Any] = seen.status.get("lastFailover") or {}
    ended = [one for one in seen.outages if one.ended_at_s is not None]
    if not ended:
        return before
    newest = max(ended, key=lambda one: (one.ended_at_s or 0.0, -one.shard))
    assert newest.ended_at_s is not None
    before_s = seconds(str(before.get("at", "")))
    if before_s is not None and before_s > newest.ended_at_s:
        return before
    return {
        "shard": newest.shard,
        "at": rfc3339(newest.ended_at_s),
        "from": newest.from_pod,
        "to": newest.to_pod,
        "unavailableSeconds": f"{newest.ended_at_s - newest.began_at_s:.3f}",
    }
