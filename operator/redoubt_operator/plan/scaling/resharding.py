"""Plan and run the slot migrations of a resharding or a rebalance.

`spec.shards` may change at any time, even during a resharding. Each reconcile takes one of these steps:

- The spec has changed: cancel conflicting migrations, and wait for the other running migrations.
- A shard needs slots or must give them up, or a rebalance is requested: plan all migrations into
  `status.moves`.
- Migrations are pending: start a few that the observed status already lists. Retry failures with back-off.
- All migrations are done: clear the journal. shard_removal.py then removes the empty shards.

A migration is one CLUSTER MIGRATESLOTS command. The source owns the slots until the target does, so after any
crash each slot has an owner with its keys. The next reconcile reads the progress from the slot maps. Repairs
come first: a busy shard starts no migration.
"""

from collections.abc import Mapping
from dataclasses import replace
from typing import Any, Final

from redoubt_operator.model.actions import CancelMoves, MigrateSlots, RecordEvent
from redoubt_operator.model.blockers import BlockerReason
from redoubt_operator.model.names import ANNOTATION_REBALANCE
from redoubt_operator.model.observation import SlotMigration, SlotStats, Unknown
from redoubt_operator.model.slot_migrations import (
    DEFERRED,
    REBALANCE_PENDING,
    MigrationJournal,
    MigrationState,
    PlannedMigration,
)
from redoubt_operator.model.slots import SLOTS, SlotRange, format_slots, slots_in
from redoubt_operator.model.timestamps import rfc3339, seconds
from redoubt_operator.plan.config.leaving_cache import why_too_full
from redoubt_operator.plan.core.conditions import slots_served
from redoubt_operator.plan.core.deletion_hints import unreachable_members_hint
from redoubt_operator.plan.core.draft import SOON_S, UNHURRIED_S, WAITING_S, Blocker, Draft, target
from redoubt_operator.plan.core.messages import counted, sentences
from redoubt_operator.plan.core.origin import pending_request
from redoubt_operator.plan.core.slot_ownership import covers, intersection, overlap, without
from redoubt_operator.plan.core.view import ClusterView, Server, Shard
from redoubt_operator.plan.members.member_count import is_outdated
from redoubt_operator.plan.owned.volumes import is_undersized
from redoubt_operator.plan.scaling.headroom import evicts_for_imports, headroom_shortfall, memory_shortfall
from redoubt_operator.plan.scaling.hot_slots import spread_hot_slots
from redoubt_operator.plan.scaling.open_slots import open_slots
from redoubt_operator.plan.scaling.slot_placement import moves_of, place_slots, slot_weights
from redoubt_operator.plan.sites.group import is_standby, why_standbys_lack
from redoubt_operator.resource.autoscaling import ScalingMode
from redoubt_operator.resource.spec import ClusterSpec

POLL_S: Final = 0.2  # A small migration takes a few tenths of a second.
RETRY_FIRST_S: Final = 1.0
RETRY_MAX_S: Final = 60.0
FAILURES_TOLERATED: Final = 2  # One failover and one more failure. Further failures cause a blocker.


def reshard(spec: ClusterSpec, view: ClusterView, draft: Draft, now_s: float) -> None:
    """Take the next step towards the wanted shard count or the requested rebalance."""
    journal = _refresh_journal(view, now_s)
    draft.journal = journal
    if view.shards_recorded is None or any(shard.awaits_initial_slots for shard in view.shards):
        if not journal.unfinished:
            draft.journal = replace(journal, target_shards=spec.shards)
        return
    if is_standby(spec, view):
        draft.journal = _follow_primary_site(spec, view, journal, draft, now_s)
    elif journal.target_shards != spec.shards:
        draft.journal = _change_target(spec, view, journal, draft)
    elif journal.unfinished:
        draft.journal = _start_moves(spec, view, journal, draft, now_s)
    elif journal.moves:
        draft.journal = _finish(view, journal, draft, now_s)
    elif _needs_placement(view) or _is_rebalance_due(view, journal):
        draft.journal = _plan_moves(spec, view, journal, draft, now_s)
    elif _is_requested(view, journal):
        draft.journal = _defer_rebalance(view, journal, draft, now_s)
    elif (journal.rebalance or {}).get("result") == DEFERRED:
        draft.journal = replace(journal, rebalance=None)  # The user has withdrawn the request.


def _follow_primary_site(
    spec: ClusterSpec, view: ClusterView, journal: MigrationJournal, draft: Draft, now_s: float
) -> MigrationJournal:
    """Plan nothing on a standby site, whose servers move slots when the primary site does."""
    if _is_requested(view, journal):
        message = "A standby site follows the slots of the primary site. Request the rebalance there."
        journal = _record_rebalance(view, journal, _request(view), "Refused", message, draft, now_s)
    return replace(journal, target_shards=spec.shards, moves=())


# --- Refreshing the journal -------------------------------------------------------------------------------


def _refresh_journal(view: ClusterView, now_s: float) -> MigrationJournal:
    """Return the journal, updated from the slot maps and the sources' migration states."""
    held = {shard.index: _owned_slots(view, shard) for shard in view.shards}
    moves = []
    for move in view.journal.moves:
        others = [
            one for index, own in held.items() if index not in (move.source, move.target) for one in own
        ]
        slots = without(move.slots, others)  # Drop slots that a user has moved to a third shard.
        if slots:
            moves.append(_refresh_move(view, replace(move, slots=slots), held, now_s))
    return view.journal.with_moves(moves)


def _refresh_move(
    view: ClusterView, move: PlannedMigration, held: Mapping[int, tuple[SlotRange, ...]], now_s: float
) -> PlannedMigration:
    if covers(held.get(move.target, ()), move.slots):
        return replace(move, state=MigrationState.MOVED, retry_at="")
    if move.source >= len(view.shards) or move.target >= len(view.shards):
        return move
    source = view.shards[move.source].master
    if source is None or isinstance(source.migrations, Unknown):
        return move
    rest = intersection(move.slots, held[move.source])
    matching = [one for one in source.migrations if one.is_export and overlap(one.slots, rest)]
    if any(one.is_active for one in matching):
        return replace(move, state=MigrationState.MOVING)
    has_ended = move.state is MigrationState.MOVING and bool(rest)
    if not has_ended or (matching and matching[0].state == "success"):
        return move  # Not started, or just finished and not yet in the slot maps.
    return _failed(move, matching[0] if matching else None, now_s)


def _failed(move: PlannedMigration, last: SlotMigration | None, now_s: float) -> PlannedMigration:
    failures = move.failures + 1
    message = (
        f"{last.state}: {last.message}"
        if last is not None
        else "The source master has no record of the migration. It was unreachable or has been replaced."
    )
    pause_s = min(RETRY_MAX_S, RETRY_FIRST_S * 2.0 ** (failures - 1))
    return replace(
        move,
        state=MigrationState.WAITING,
        failures=failures,
        retry_at=rfc3339(now_s + pause_s),
        message=message.rstrip(": "),
    )


def _owned_slots(view: ClusterView, shard: Shard) -> tuple[SlotRange, ...]:
    """Return the slots that the shard's members own according to the slot maps."""
    ids = sorted({server.node_id for server in shard.servers if server.node_id})
    return tuple(one for node_id in ids for one in view.owned.get(node_id, ()))


# --- Changing the shard count -----------------------------------------------------------------------------


def _change_target(
    spec: ClusterSpec, view: ClusterView, journal: MigrationJournal, draft: Draft
) -> MigrationJournal:
    """Cancel migrations that conflict with the new shard count. Reset the journal when none is running."""
    is_running = False
    for shard in view.shards:
        master = shard.master
        if master is None or not master.exports:
            continue
        is_running = True
        if any(_conflicts_with_spec(spec, view, journal, shard, one) for one in master.exports):
            because = (
                f"Cancelled the slot migrations from shard {shard.index} because spec.shards changed to "
                f"{spec.shards}."
            )
            draft.do(CancelMoves(target(master), because, shard.index), POLL_S)
    is_unsure = any(
        move.state is MigrationState.MOVING and _is_unsure(view, move.source) for move in journal.unfinished
    )
    if is_running or is_unsure:
        draft.requeue(POLL_S)
        return journal
    draft.requeue(SOON_S)
    return replace(journal, target_shards=spec.shards, moves=())


def _conflicts_with_spec(
    spec: ClusterSpec, view: ClusterView, journal: MigrationJournal, source: Shard, export: SlotMigration
) -> bool:
    """Return whether a migration fills a leaving shard, or drains a shard that now stays."""
    to = next((one.shard for one in view.servers if one.node_id == export.target_id), None)
    was_leaving = journal.target_shards is not None and source.index >= journal.target_shards
    return (to is not None and to >= spec.shards) or (was_leaving and not source.is_leaving)


def _is_unsure(view: ClusterView, index: int) -> bool:
    """Return whether the migration state of a shard's master could not be read."""
    masters = [shard.master for shard in view.shards if shard.index == index]
    return any(one is not None and isinstance(one.migrations, Unknown) for one in masters)


# --- Running migrations -----------------------------------------------------------------------------------


def _start_moves(
    spec: ClusterSpec, view: ClusterView, journal: MigrationJournal, draft: Draft, now_s: float
) -> MigrationJournal:
    """Start pending migrations, up to the concurrency limit."""
    draft.requeue(POLL_S)
    if evicts_for_imports(spec) and view.was_planning:
        rest = {(move.source, move.target): move.slots for move in journal.unfinished}
        if shortfall := memory_shortfall(view, rest, spec):
            return _drop_outgrown_plan(view, journal, shortfall, draft, now_s)
    written = {(move.source, move.target) for move in view.journal.moves}
    under_way = sum(move.state is MigrationState.MOVING for move in journal.moves)
    moves = []
    for move in journal.moves:
        if move.state is MigrationState.WAITING and move.failures > FAILURES_TOLERATED:
            # The data may have grown since the plan was made.
            shortfall = headroom_shortfall(view, {(move.source, move.target): move.slots}, spec)
            source, sink = view.shards[move.source], view.shards[move.target]
            is_needed = _is_needed(view, move.source, move.target)
            if shortfall and not is_needed:
                journal = _give_up(view, journal, move, shortfall, draft, now_s)
                continue
            # The journal holds up a rolling update, which may be the remedy. A new plan follows the update.
            if is_needed and any(is_outdated(view, one) for one in (*source.staying, *sink.staying)):
                continue
            draft.block(_headroom_blocker(spec, shortfall) if shortfall else _failure_blocker(move))
        may_begin = (
            move.state is MigrationState.WAITING
            and (move.source, move.target) in written
            and under_way < spec.update.moves_at_once
            and (seconds(move.retry_at) or 0.0) <= now_s
        )
        if may_begin and _start_move(spec, view, move, draft):
            under_way += 1
            move = replace(move, state=MigrationState.MOVING, retry_at="")
        moves.append(move)
    return journal.with_moves(moves)


def _drop_outgrown_plan(
    view: ClusterView, journal: MigrationJournal, shortfall: str, draft: Draft, now_s: float
) -> MigrationJournal:
    """Drop the pending migrations. `_plan_moves` then decides again on those that the spec needs."""
    if any(move.state is MigrationState.MOVING for move in journal.moves):
        draft.is_planning = True
        return journal  # The keys of a running migration count twice.
    for move in journal.unfinished:
        if not _is_needed(view, move.source, move.target):
            journal = _give_up(view, journal, move, shortfall, draft, now_s)
    return journal.with_moves(move for move in journal.moves if move.is_over)


def _is_needed(view: ClusterView, source: int, sink: int) -> bool:
    """Return whether a migration changes the shard count. Any other only improves the balance."""
    return view.shards[source].is_leaving or view.shards[sink].is_empty


def _start_move(spec: ClusterSpec, view: ClusterView, move: PlannedMigration, draft: Draft) -> bool:
    source, sink = view.shards[move.source], view.shards[move.target]
    if draft.is_busy(source.index) or draft.is_busy(sink.index):
        return False
    why_not = _why_not(spec, view, source, sink)
    if why_not:
        draft.block(
            Blocker(
                BlockerReason.MOVE_WAITS,
                f"The migration of {move} cannot start. {why_not}",
                "The migration starts automatically when this is resolved.",
                move.source,
                is_transient=not source.is_leaving and not why_standbys_lack(view, source, sink),
            )
        )
        return False
    donor, receiver = source.master, sink.master
    assert donor is not None and receiver is not None
    if draft.awaits_address(receiver):
        return False  # Clients would keep the receiver's Pod IP.
    rest = intersection(move.slots, _owned_slots(view, source))
    is_met = donor.knows(receiver.node_id) is not None
    if isinstance(donor.migrations, Unknown) or donor.exports or not is_met or not rest:
        return False
    if evicts_for_imports(spec) and not view.was_planning:
        draft.is_planning = True  # The data may have grown, and only the slot statistics show where.
        return False
    because = f"Migrating {move}: {format_slots(rest)}."
    draft.do(MigrateSlots(target(donor), rest, receiver.node_id, because, source.index), POLL_S)
    return True


def _why_not(spec: ClusterSpec, view: ClusterView, source: Shard, sink: Shard) -> str:
    """Explain why a migration cannot start, or return ""."""
    for shard in (source, sink):
        if shard.master is None or not shard.master.is_staying:
            return f"Shard {shard.index} has no master, or its master is terminating."
        if open_slots(shard.master):
            return f"Pod {shard.master.pod.name} has slots left open by CLUSTER SETSLOT."
    lacking = (
        _replicas_lacking(spec, sink)
        or why_standbys_lack(view, source, sink)
        or why_too_full(spec, view, source)
    )
    if lacking:
        return lacking
    if source.is_leaving and not view.is_complete:
        return sentences(*_unseen(view))
    return ""


def _replicas_lacking(spec: ClusterSpec, shard: Shard) -> str:
    """Return a sentence if a target lacks synced replicas. Migrated keys must be replicated at once."""
    in_sync, wanted = len(shard.healthy_replicas), spec.replicas_per_shard
    return f"Shard {shard.index} has {in_sync} of {wanted} replicas in sync." if in_sync < wanted else ""


def _unseen(view: ClusterView) -> tuple[str, ...]:
    return (*view.unseen, *(why for shard in view.shards for why in shard.missing_copies))


def _headroom_blocker(spec: ClusterSpec, shortfall: str) -> Blocker:
    scaling = spec.autoscaling
    is_autoscaled = (
        scaling is not None and scaling.memory is not None and scaling.mode is not ScalingMode.RECOMMEND
    )
    memory = "spec.autoscaling.memory.min" if is_autoscaled else "the memory limit in spec.resources"
    return Blocker(
        BlockerReason.NO_HEADROOM,
        shortfall,
        f"Delete keys, raise {memory} or a volume's size in spec.storage, or keep more shards in "
        "spec.shards. Several shards need the topology Cluster.",
    )


def _give_up(
    view: ClusterView, journal: MigrationJournal, move: PlannedMigration, why: str, draft: Draft, now_s: float
) -> MigrationJournal:
    """Report a migration that was to improve the balance. Keeping it would prevent a rebalance."""
    because = f"Skipped the migration of {move}. {why} Request a rebalance."
    draft.actions.append(RecordEvent("Warning", "MoveSkipped", because))
    draft.skips_migration = True
    before = journal.rebalance
    if before is None or before.get("result") != "Accepted":
        return journal
    return _record_rebalance(view, journal, str(before.get("request")), "Refused", because, draft, now_s)


def _failure_blocker(move: PlannedMigration) -> Blocker:
    return Blocker(
        BlockerReason.MOVE_FAILS,
        f"The migration of {move} failed {move.failures} times: {move.message}",
        "Check the logs of both masters and the network between them. The operator retries automatically.",
        move.source,
    )


def _finish(view: ClusterView, journal: MigrationJournal, draft: Draft, now_s: float) -> MigrationJournal:
    """Record an Event for the finished migrations, and clear the journal."""
    slots = sum(move.slot_count for move in journal.moves)
    because = f"Moved {counted(slots, 'slot')} in {counted(len(journal.moves), 'migration')}."
    draft.actions.append(RecordEvent("Normal", "SlotsMoved", because))
    draft.requeue(SOON_S)
    before = journal.rebalance
    if before is not None and before.get("result") == "Accepted":
        journal = _record_rebalance(view, journal, str(before.get("request")), "Done", because, draft, now_s)
    return journal.with_moves(())


# --- Planning migrations ----------------------------------------------------------------------------------


def _needs_placement(view: ClusterView) -> bool:
    return any(shard.is_empty != shard.is_leaving for shard in view.shards)


def _is_rebalance_due(view: ClusterView, journal: MigrationJournal) -> bool:
    """The autoscaler's rebalance replaces a scale-up, and so does not wait for the maintenance window."""
    is_automatic = bool((view.seen.status.get("autoscaling") or {}).get(REBALANCE_PENDING))
    return is_automatic or (_is_requested(view, journal) and not view.is_window_closed)


def _is_requested(view: ClusterView, journal: MigrationJournal) -> bool:
    request, last = _request(view), journal.rebalance or {}
    return bool(request) and (last.get("request") != request or last.get("result") == DEFERRED)


def _request(view: ClusterView) -> str:
    return pending_request(view.seen, ANNOTATION_REBALANCE)


def _defer_rebalance(
    view: ClusterView, journal: MigrationJournal, draft: Draft, now_s: float
) -> MigrationJournal:
    if (journal.rebalance or {}).get("request") == _request(view):
        return journal
    message = "The rebalance starts in the next maintenance window."
    return _record_rebalance(view, journal, _request(view), DEFERRED, message, draft, now_s)


def _plan_moves(
    spec: ClusterSpec, view: ClusterView, journal: MigrationJournal, draft: Draft, now_s: float
) -> MigrationJournal:
    """Plan the final slot placement and record its migrations, or report what planning is waiting for."""
    if _is_too_early(spec, view, draft):
        draft.requeue(WAITING_S)
        return journal
    masters = [shard.master for shard in view.shards if shard.master is not None and not shard.is_empty]
    draft.is_planning = True
    if not view.was_planning:
        draft.requeue(SOON_S)
        return journal  # The next reconcile fetches the slot statistics.
    # Partial statistics would make the reporting shards seem heavier than the others.
    is_known = not any(isinstance(master.slot_stats, Unknown) for master in masters)
    stats = tuple(one for master in masters for one in _slot_stats(master)) if is_known else ()
    owned = {shard.index: shard.slots for shard in view.shards if not shard.is_empty}
    staying = [shard.index for shard in view.shards if not shard.is_leaving]
    placed = spread_hot_slots(place_slots(owned, staying, slot_weights(stats)), stats)
    moves = moves_of(owned, placed)
    request = _request(view)
    is_requested = _is_requested(view, journal) and not _needs_placement(view)
    full = headroom_shortfall(view, moves, spec)
    if full and _needs_placement(view):  # A full shard must not block the scale-out that relieves another.
        needed = {pair: slots for pair, slots in moves.items() if _is_needed(view, *pair)}
        if needed and not headroom_shortfall(view, needed, spec):
            moves, full = needed, ""
    if full:
        if is_requested:
            return _record_rebalance(view, journal, request, "Refused", full, draft, now_s)
        if not _needs_placement(view):
            return journal  # The autoscaler adds shards instead.
        # A larger volume may end the shortfall. An expansion that fails has its own blocker.
        if not any(is_undersized(spec, view.shards[one.shard], one) for one in view.servers):
            draft.block(_headroom_blocker(spec, full))
        draft.requeue(UNHURRIED_S)
        return journal
    keys = {one.slot: one.keys for one in stats}
    rows = tuple(
        PlannedMigration(
            source, to, slots, keys=sum(keys.get(slot, 0) for slot in slots_in(slots)) if keys else None
        )
        for (source, to), slots in moves.items()
    )
    draft.requeue(SOON_S)
    if is_requested:
        count = sum(row.slot_count for row in rows)
        message = (
            f"Moving {counted(count, 'slot')} in {counted(len(rows), 'migration')}."
            if rows
            else "The slots are already balanced."
        )
        result = "Accepted" if rows else "Done"
        journal = _record_rebalance(view, journal, request, result, message, draft, now_s)
    return journal.with_moves(rows)


def _is_too_early(spec: ClusterSpec, view: ClusterView, draft: Draft) -> bool:
    """Return whether planning must wait. Add a blocker if the user can help."""
    leaving = [shard for shard in view.shards if shard.is_leaving and not shard.is_empty]
    if leaving and not view.is_complete:
        draft.block(
            Blocker(
                BlockerReason.SCALE_IN_WAITS,
                f"Shard {leaving[-1].index} cannot be removed until the state of every member is known. "
                f"{sentences(*_unseen(view))}",
                unreachable_members_hint(view),
                leaving[-1].index,
            )
        )
        return True
    if slots_served(view) != SLOTS or any(shard.is_being_removed for shard in view.shards):
        return True
    for shard in view.shards:
        is_concerned = not shard.is_leaving or not shard.is_empty
        if is_concerned and not _is_idle(shard.master):
            return True
        if not shard.is_leaving and _replicas_lacking(spec, shard):
            return True
        if is_concerned and any(is_outdated(view, one) for one in shard.staying):
            return True
    return False


def _is_idle(master: Server | None) -> bool:
    """Return whether the master exists, stays and has no slot migration."""
    if master is None or master.status is None or not master.is_staying:
        return False
    return not master.status.exports and not master.status.imports


def _slot_stats(master: Server) -> tuple[SlotStats, ...]:
    return () if isinstance(master.slot_stats, Unknown) else master.slot_stats


def _record_rebalance(
    view: ClusterView,
    journal: MigrationJournal,
    request: str,
    result: str,
    message: str,
    draft: Draft,
    now_s: float,
) -> MigrationJournal:
    """Report the result of a rebalance request in an Event and in `status.lastRebalance`."""
    row: dict[str, Any] = {
        "request": request,
        "result": result,
        "message": message,
        "at": rfc3339(now_s),
    }
    kind = "Warning" if result == "Refused" else "Normal"
    because = f"Rebalance request {request!r}: {message}"
    draft.actions.append(RecordEvent(kind, f"Rebalance{result}", because))  # type: ignore[arg-type]
    return replace(journal, rebalance=row)
