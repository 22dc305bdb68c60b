"""Derive Events from the difference between the previous status and the new status.

Events report condition transitions, master changes, container restarts and new blockers. An unchanged state
produces no Event, so deduplication needs no memory other than the status.
"""

from collections.abc import Mapping, Sequence
from typing import Any, Final, Literal

from redoubt_operator.model.actions import RecordEvent
from redoubt_operator.model.blockers import BlockerReason
from redoubt_operator.model.condition_type import Condition
from redoubt_operator.model.conditions import CONDITIONS, Archived, Ready
from redoubt_operator.model.container_failures import describe_termination, log_tail
from redoubt_operator.plan.core.conditions import previous_condition
from redoubt_operator.plan.core.draft import Blocker, Draft
from redoubt_operator.plan.core.messages import abridged, sentences
from redoubt_operator.plan.core.view import ClusterView, ServerState
from redoubt_operator.plan.failover.sick_master import handover_events
from redoubt_operator.plan.status.shard_table import recorded_restarts

Kind = Literal["Normal", "Warning"]

EVIDENCE_LENGTH_MAX: Final = 500  # An Event holds 1024 characters, including the hint.


def status_events(
    view: ClusterView, conditions: Sequence[Condition], blockers: Sequence[Blocker], draft: Draft
) -> tuple[RecordEvent, ...]:
    """Return the Events for the changes since the previous status."""
    return (
        *_losses(draft),
        *_transitions(view, conditions, draft),
        *_master_changes(view),
        *handover_events(view),
        *_restarts(view),
        *_switchover(view, draft),
        *_blockers(view, blockers),
    )


def warning_events(view: ClusterView, status: Mapping[str, Any]) -> list[RecordEvent]:
    """Return an Event for each new entry of `status.warnings`."""
    before = view.seen.status.get("warnings") or ()
    return [
        RecordEvent("Warning", "SpecWarning", one) for one in status.get("warnings", ()) if one not in before
    ]


def _losses(draft: Draft) -> list[RecordEvent]:
    return [
        RecordEvent("Warning", "DataLost", why, shard)
        for shard, why in (*sorted(draft.losses.items()), *draft.discards)
    ]


def _transitions(view: ClusterView, conditions: Sequence[Condition], draft: Draft) -> list[RecordEvent]:
    events = []
    for condition in conditions:
        before = previous_condition(view.seen, condition.type).get("status")
        declared = CONDITIONS[condition.type]
        event = {"True": declared.on_true, "False": declared.on_false}.get(condition.status)
        is_first = before is None or (before == "Unknown" and condition.status == "True")
        is_new = before != condition.status and (not is_first or declared.has_initial_event)
        if (cause := declared.reasons.get(condition.reason)) and cause.event:
            event = cause.event
            is_new = previous_condition(view.seen, condition.type).get("reason") != condition.reason
        if declared in (Ready, Archived) and draft.is_hibernating:
            is_new = False  # The user requested the hibernation.
        if event is not None and is_new and not (before is None and condition.status == "False"):
            kind, reason = event
            events.append(RecordEvent(kind, reason, condition.message))
    return events


def _master_changes(view: ClusterView) -> list[RecordEvent]:
    before = {row.get("shard"): row.get("master") for row in view.seen.status.get("shards") or ()}
    events = []
    for shard in view.shards:
        old, new = before.get(shard.index), shard.master
        if old and new is not None and new.pod.name != old:
            because = f"The master of shard {shard.index} changed from Pod {old} to Pod {new.pod.name}."
            events.append(RecordEvent("Normal", "MasterChanged", because, shard.index))
    return events


def _restarts(view: ClusterView) -> list[RecordEvent]:
    recorded = recorded_restarts(view.seen)
    events = []
    for server in view.servers:
        container, name = server.pod.container, server.pod.name
        if server.state is ServerState.REACHABLE and container.restart_count > recorded.get(
            name, container.restart_count
        ):
            last = container.last_termination
            how = "" if last is None else f" after {describe_termination(last)}{log_tail(last)}"
            because = sentences(f"The container of Pod {name} restarted{how}")
            events.append(RecordEvent("Warning", "ContainerRestarted", because, server.shard))
    return events


def _switchover(view: ClusterView, draft: Draft) -> list[RecordEvent]:
    row = draft.switchover
    if row is None or row == view.seen.status.get("lastSwitchover"):
        return []
    result = str(row["result"])
    kind: Kind = "Normal" if result in ("Accepted", "Done") else "Warning"
    because = sentences(row["message"], f"Request: {row['request']}")
    return [RecordEvent(kind, f"Switchover{result}", because, row.get("shard"))]


def _with_hint(blocker: Blocker) -> str:
    return sentences(abridged(blocker.evidence, EVIDENCE_LENGTH_MAX), blocker.hint)


def _kind(blocker: Blocker) -> Kind:
    """Every update waits for its new Pods. A Pod that fails has a blocker of its own."""
    return "Normal" if blocker.reason is BlockerReason.ROLL_WAITS else "Warning"


def _blockers(view: ClusterView, blockers: Sequence[Blocker]) -> list[RecordEvent]:
    known = {(one.get("reason"), one.get("shard")) for one in view.seen.status.get("blockers") or ()}
    return [
        RecordEvent(_kind(one), one.reason.value, _with_hint(one), one.shard)
        for one in blockers
        if (one.reason, one.shard) not in known
    ]
