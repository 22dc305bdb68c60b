"""The planner's entry point, which runs every rule in order of priority.

`plan` is pure: it does no I/O, reads no clock, uses no randomness and remembers nothing outside the
observation. The reconciler calls `plan` after every change. The result contains only actions that are safe
now, even if any action fails or the operator crashes between two actions.

Repairs come before planned changes, and a failing shard does not block other shards.
"""

from collections.abc import Mapping
from dataclasses import replace
from functools import partial
from typing import Any, Final

from redoubt_operator.model.actions import Action, Plan
from redoubt_operator.model.names import ANNOTATION_PAUSED
from redoubt_operator.model.observation import Observation, Unknown
from redoubt_operator.model.user_requests import UserReport
from redoubt_operator.plan.auth.connection_secret import client_endpoint, reconcile_connection_secret
from redoubt_operator.plan.auth.member_keys import reconcile_member_keys
from redoubt_operator.plan.auth.passwords import reconcile_passwords, retain_record, with_mounted_secret
from redoubt_operator.plan.auth.requested_users import decide_users, with_requested_users
from redoubt_operator.plan.backup.archive import reconcile_archive
from redoubt_operator.plan.backup.bootstrap import (
    bootstrap_status,
    reconcile_bootstrap,
    with_bootstrap_access,
)
from redoubt_operator.plan.backup.volume_adoption import annotate_volumes
from redoubt_operator.plan.config.availability_zone import reconcile_availability_zones
from redoubt_operator.plan.config.config_map import reconcile_config_map
from redoubt_operator.plan.config.live_config import Difference, reconcile_live_config
from redoubt_operator.plan.config.service_delay import reconcile_service_delay, with_service_sync
from redoubt_operator.plan.config.standalone import reconcile_standalone
from redoubt_operator.plan.config.user_limits import reconcile_user_limits
from redoubt_operator.plan.copies.guard import guard
from redoubt_operator.plan.copies.ledger import record_data_loss, record_discarded_writes
from redoubt_operator.plan.copies.report import report_deleted_volumes
from redoubt_operator.plan.copies.retention import expire_copies
from redoubt_operator.plan.core.draft import WAITING_S, Draft
from redoubt_operator.plan.core.origin import (
    may_replace_original,
    starts_from_snapshots,
    without_sites_of_original,
)
from redoubt_operator.plan.core.view import ClusterView, Shard
from redoubt_operator.plan.core.view_builder import build_view
from redoubt_operator.plan.durability.blockers import has_proof, report_blocked_master, report_missing_proof
from redoubt_operator.plan.durability.override import (
    handle_override_request,
    waive_needless_proof,
    waive_proof,
)
from redoubt_operator.plan.durability.settings import reconcile_durability
from redoubt_operator.plan.failover.earlier_leaders import lock_out_earlier_leaders
from redoubt_operator.plan.failover.evidence import exporters
from redoubt_operator.plan.failover.fenced import without_deposed_masters, without_replaced_masters
from redoubt_operator.plan.failover.promotion import promote
from redoubt_operator.plan.failover.sick_master import report_sick_master
from redoubt_operator.plan.failover.switchover import handle_switchover_request
from redoubt_operator.plan.failover.tie_breaker import reconcile_tie_breaker
from redoubt_operator.plan.failover.unwritable_master import (
    leave_failed_disk,
    report_busy_members,
    report_unwritten_files,
)
from redoubt_operator.plan.failover.voters import reconcile_voters
from redoubt_operator.plan.members.member_count import create_missing_pods, remove_surplus_member
from redoubt_operator.plan.members.membership import (
    assign_replicas,
    forget_removed_members,
    label_roles,
    meet_members,
    meet_within_shard,
    report_unjoined,
)
from redoubt_operator.plan.members.pod_repair import repair_pods
from redoubt_operator.plan.members.unused_claims import delete_claims_without_shard, delete_unused_claims
from redoubt_operator.plan.members.volume_replacement import delete_replaced_volumes
from redoubt_operator.plan.network.address_holders import assign_addresses
from redoubt_operator.plan.network.external_access import advertise_external_addresses
from redoubt_operator.plan.network.sentinel import reconcile_sentinel_port
from redoubt_operator.plan.network.services import follow_master, reconcile_services
from redoubt_operator.plan.network.stable_addresses import advertise_stable_addresses
from redoubt_operator.plan.network.verified_names import with_verified_names
from redoubt_operator.plan.owned.api_errors import report_api_errors
from redoubt_operator.plan.owned.disruption_budgets import reconcile_disruption_budgets
from redoubt_operator.plan.owned.name_conflicts import report_name_conflicts
from redoubt_operator.plan.owned.object_metadata import reconcile_object_metadata
from redoubt_operator.plan.owned.volumes import reconcile_volumes, retain_volumes
from redoubt_operator.plan.placement.member_moves import move_members, with_member_move
from redoubt_operator.plan.rollout.hibernation import hibernate, should_hibernate
from redoubt_operator.plan.rollout.in_place_resize import resize_pods_in_place
from redoubt_operator.plan.rollout.last_working_spec import (
    WORKING_FIELD,
    earlier_template,
    last_working_spec,
    make_room_for_volumes,
    pause_update,
    with_fallback,
)
from redoubt_operator.plan.rollout.maintenance import with_maintenance_window
from redoubt_operator.plan.rollout.master_spread import spread_masters
from redoubt_operator.plan.rollout.member_proof import has_unproven_master
from redoubt_operator.plan.rollout.node_drain import move_masters_off_cordoned_nodes
from redoubt_operator.plan.rollout.passing_refusals import without_earlier_refusals, without_passing_refusals
from redoubt_operator.plan.rollout.rolling_update import may_add_member, replace_outdated_pods
from redoubt_operator.plan.rollout.small_members import (
    leave_small_masters,
    memory_flaws,
    report_small_members,
    with_irreplaceable_members,
    with_small_members,
)
from redoubt_operator.plan.rollout.surge import with_default_surge, with_surge
from redoubt_operator.plan.rollout.surge_capacity import handle_surge_capacity, with_surge_capacity
from redoubt_operator.plan.rollout.topology_change import next_topology_step
from redoubt_operator.plan.rollout.unformed_shards import update_unformed_shard
from redoubt_operator.plan.scaling.autoscaling import autoscale, previous_resources, with_autoscaled_size
from redoubt_operator.plan.scaling.memory_fit import with_enough_memory
from redoubt_operator.plan.scaling.open_slots import close_open_slots
from redoubt_operator.plan.scaling.resharding import reshard
from redoubt_operator.plan.scaling.shard_removal import remove_empty_shards
from redoubt_operator.plan.sites.report import report_site_problems
from redoubt_operator.plan.sites.requests import handle_site_requests
from redoubt_operator.plan.sites.settings import configure_sites
from redoubt_operator.plan.status.cluster_conditions import not_ready_requeue_s
from redoubt_operator.plan.status.cluster_status import (
    build_invalid_status,
    build_status,
    report_bad_references,
    report_invalid_spec,
)
from redoubt_operator.plan.status.suspect_fields import name_suspect_fields
from redoubt_operator.plan.tls.certificates import reconcile_certificate
from redoubt_operator.plan.tls.phases import reconcile_tls_phase, with_tls_phase
from redoubt_operator.plan.tls.retained_ca import retain_ca
from redoubt_operator.resource.failover import Failover
from redoubt_operator.resource.spec import ClusterSpec, InvalidSpec
from redoubt_operator.resource.spec_in_effect import STATUS_FIELD, UNRECORDED, SpecOrigin

__all__ = ["plan"]

IDLE_S: Final = 60.0  # With nothing pending, watch events, scrapes and the resync trigger reconciles.


def plan(
    spec: ClusterSpec | InvalidSpec, seen: Observation, now_s: float, origin: SpecOrigin = UNRECORDED
) -> Plan:
    """Return the next safe actions and the status of one cluster. `now_s` is Unix time in seconds."""
    if seen.meta.is_deleting:
        return Plan((), None, IDLE_S)  # The garbage collector follows the owner references.
    if isinstance(spec, InvalidSpec):
        invalid = build_invalid_status(spec, seen, now_s)
        return _with_status(Draft(requeue_after_s=IDLE_S), seen, invalid, IDLE_S)
    spec, origin, too_small = with_enough_memory(spec, origin, without_earlier_refusals(seen))
    seen = without_earlier_refusals(seen, origin.text)
    if isinstance(seen.pods, Unknown) or isinstance(seen.claims, Unknown):
        return Plan((), None, WAITING_S)
    step = next_topology_step(spec, seen, seen.claims)
    spec = without_sites_of_original(step.spec, seen)
    user_spec, spec = spec, with_autoscaled_size(spec, seen)
    spec = with_service_sync(with_bootstrap_access(spec, seen), seen)
    spec = with_default_surge(with_verified_names(spec, seen), seen.pods)
    effective = with_tls_phase(with_mounted_secret(spec, seen), seen, seen.pods, now_s)
    view = build_view(effective, seen, seen.pods, seen.claims)
    if (corrected := without_replaced_masters(view, now_s)) is not seen:
        view = build_view(effective, corrected, seen.pods, seen.claims)
    reported = view  # The tie-breaker must see an excluded master, so that it can readmit it.
    if (corrected := without_deposed_masters(reported, now_s)) is not reported.seen:
        view = build_view(effective, corrected, seen.pods, seen.claims)
    draft = Draft(restore=bootstrap_status(spec, seen), ends_voting=step.ends_voting)
    report_bad_references(user_spec, draft)
    draft.keeps_site_term = step.spec.sites is not None and may_replace_original(seen)
    view, working = _with_replacements(user_spec, effective, view, draft, origin.text, now_s)
    draft.guard = partial(guard, effective, view, now_s)
    record_data_loss(view, draft)
    differences: tuple[Difference, ...] = ()
    is_paused = seen.meta.annotations.get(ANNOTATION_PAUSED) == "true"
    # A paused operator releases no master from lost witnesses, so the masters must not need any.
    reconcile_tie_breaker(
        replace(effective, failover=Failover(False)) if is_paused else effective, reported, draft
    )
    if is_paused:
        follow_master(effective, view, draft)
        retain_volumes(effective, view, draft)
        retain_record(effective, view, draft)
        retain_ca(effective, view.seen, draft)
    else:
        for blocker in filter(None, (too_small, step.blocker)):
            draft.block(blocker)
        if decisions := decide_users(spec, view):
            endpoint = client_endpoint(effective, view)
            draft.users = UserReport(decisions, endpoint, spec.object_metadata.secrets.custom)
        reconcile_member_keys(view, draft)
        reconcile_passwords(with_requested_users(spec, view, decisions), view, draft, now_s)
        reconcile_connection_secret(replace(effective, auth=user_spec.auth), view, draft)
        reconcile_certificate(effective, view, draft, now_s)
        differences = _run_rules(effective, view, draft, now_s)
        autoscale(user_spec, view, draft, now_s)
    record_discarded_writes(view, draft)
    report_invalid_spec(origin, draft)
    name_suspect_fields(draft, origin.text, working, is_new=seen.status.get("phase") == "Creating")
    status, events = build_status(spec, view, draft, differences, is_paused, now_s)
    if text := origin.text or seen.status.get(STATUS_FIELD):
        status[STATUS_FIELD] = text
    if working:
        status[WORKING_FIELD] = working
    draft.actions.extend(events)
    return _with_status(draft, seen, status, not_ready_requeue_s(status["conditions"], view, now_s) or IDLE_S)


def _with_replacements(
    user_spec: ClusterSpec, effective: ClusterSpec, view: ClusterView, draft: Draft, text: str, now_s: float
) -> tuple[ClusterView, str]:
    """Return the view with the Pods to replace or add and their templates, and `status.lastWorkingSpec`."""
    view = with_small_members(effective, view, draft, now_s)
    view = with_irreplaceable_members(effective, view, draft)
    view = with_maintenance_window(effective, view, draft, now_s)
    working = last_working_spec(user_spec, effective, view, text)
    view = with_member_move(effective, view, now_s)
    view = with_surge_capacity(effective, view, now_s)
    view = without_passing_refusals(view, now_s)
    earlier = earlier_template(user_spec, effective, working, previous_resources(user_spec, view.seen))
    view = with_fallback(earlier, effective, view, now_s)
    return with_surge(effective, view, now_s), working


def _run_rules(spec: ClusterSpec, view: ClusterView, draft: Draft, now_s: float) -> tuple[Difference, ...]:
    """Run the rules in order of priority, and return the directives that differ from the spec."""
    _reconcile_owned_resources(spec, view, draft, now_s)
    configure_sites(spec, view, draft)
    reconcile_durability(spec, view, draft)
    reconcile_user_limits(spec, view, draft)
    reconcile_standalone(spec, view, draft)
    reconcile_availability_zones(spec, view, draft)
    reconcile_service_delay(spec, view, draft)
    overridden = handle_override_request(view, draft, now_s)
    if should_hibernate(spec, view, draft, now_s):
        reconcile_services(spec, view, draft, assign_addresses(spec, view, now_s))
        differences = reconcile_live_config(spec, view, draft, now_s)
        hibernate(view, differences, draft, now_s)
        reconcile_archive(spec, view, draft, now_s)
        return differences

    # Repairs.
    for shard in view.shards:
        _repair_shard(spec, view, shard, draft, now_s, is_overridden=shard.index == overridden)
    handle_site_requests(spec, view, draft, now_s)
    report_site_problems(spec, view, draft, now_s)
    pause_update(view, draft)
    handle_surge_capacity(view, draft)
    meet_members(view, draft)
    forget_removed_members(view, draft)

    # Planned work waits for stable addresses. The repairs above do not.
    addresses = assign_addresses(spec, view, now_s)
    advertise_stable_addresses(spec, view, addresses, draft, now_s)

    # Resharding.
    reshard(spec, view, draft, now_s)
    remove_empty_shards(spec, view, draft)
    delete_claims_without_shard(view, draft)
    close_open_slots(spec, view, draft, now_s)

    # Initial data.
    reconcile_bootstrap(spec, view, draft, now_s)
    annotate_volumes(spec, view, draft)

    # Planned changes.
    handle_switchover_request(view, memory_flaws(spec, view), draft, now_s)
    move_masters_off_cordoned_nodes(view, draft)
    for shard in view.shards:
        if not (draft.is_busy(shard.index) or shard.is_empty or has_unproven_master(spec, view, shard)):
            remove_surplus_member(spec, view, shard, draft)
    differences = (*reconcile_live_config(spec, view, draft, now_s), *reconcile_tls_phase(spec, view, draft))
    leave_small_masters(spec, view, draft)  # A resize that a quota refuses would keep the shard busy.
    resize_pods_in_place(spec, view, draft, now_s)
    replace_outdated_pods(spec, view, draft, now_s)
    report_small_members(spec, view, draft)
    spread_masters(spec, view, draft, now_s)
    move_members(spec, view, draft, now_s)
    expire_copies(spec, view, draft, now_s)

    # Client access. The Services come after every rule that can change a master.
    reconcile_sentinel_port(spec, view, draft)
    advertise_external_addresses(spec, view, draft, now_s)
    reconcile_services(spec, view, draft, addresses)

    reconcile_archive(spec, view, draft, now_s)
    return differences


def _reconcile_owned_resources(spec: ClusterSpec, view: ClusterView, draft: Draft, now_s: float) -> None:
    report_name_conflicts(spec, view, draft)
    report_api_errors(view, draft)
    reconcile_config_map(spec, view, draft, now_s)
    reconcile_disruption_budgets(spec, view, draft)
    reconcile_volumes(spec, view, draft, now_s)
    reconcile_object_metadata(spec, view, draft)


def _repair_shard(
    spec: ClusterSpec, view: ClusterView, shard: Shard, draft: Draft, now_s: float, *, is_overridden: bool
) -> None:
    lock_out_earlier_leaders(view, shard, draft)
    repair_pods(spec, view, shard, draft, now_s)
    make_room_for_volumes(view, shard, draft)
    if not delete_unused_claims(spec, view, shard, draft) and may_add_member(spec, view, shard, draft):
        create_missing_pods(spec, view, shard, draft, now_s)
    delete_replaced_volumes(spec, shard, draft)
    if is_overridden or (shard.was_formed and shard.is_synchronous and starts_from_snapshots(view, shard)):
        why = "as requested" if is_overridden else "because this cluster is a restored copy"
        if waive_proof(view, shard, draft, why) and shard.master is None:
            promote(spec, view, shard, draft, now_s, is_waived=True)
    elif shard.master is not None:
        waive_needless_proof(view, shard, draft)
        report_blocked_master(view, shard, draft, now_s)
        assign_replicas(view, shard, shard.master, draft)
        reconcile_voters(spec, view, shard, draft)
        leave_failed_disk(spec, view, shard, draft)
    elif exporter := next(filter(has_proof, exporters(shard)), None):
        draft.requeue(WAITING_S)
        assign_replicas(view, shard, exporter, draft)  # It needs replicas to settle its slot migration.
    elif not update_unformed_shard(view, shard, draft, now_s):
        if shard.was_formed and shard.is_synchronous:
            meet_within_shard(shard, draft)
            report_missing_proof(view, shard, draft, now_s)
        promote(spec, view, shard, draft, now_s)
    report_unjoined(view, shard, draft, now_s)
    report_sick_master(shard, draft)
    report_busy_members(shard, draft)
    report_unwritten_files(spec, view, shard, draft)
    report_deleted_volumes(shard, draft)
    label_roles(spec, shard, draft)


def _with_status(draft: Draft, seen: Observation, status: Mapping[str, Any], longest_s: float) -> Plan:
    requeue_after_s = min(
        longest_s, draft.requeue_after_s if draft.requeue_after_s is not None else longest_s
    )
    changed = None if status == seen.status else status
    actions: tuple[Action, ...] = tuple(draft.actions)
    return Plan(actions, changed, requeue_after_s, draft.users, draft.dry_run)
