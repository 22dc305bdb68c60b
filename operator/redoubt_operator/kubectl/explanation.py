"""`kubectl redoubt why CLUSTER`: what the operator is doing, and what blocks it.

    cache (namespace shop)   Updating
    Reconciling for 3m: Migrating 1365 slots from shard 0 to shard 3 (2 of 3 migrations done).
      Migration: 1365 slots, 120 keys from shard 0 to shard 3: Moving
    Stalled for 2m, action required:
      shard 1: PodCannotStart: ...
    Recent Events:
      ...

This module only selects and orders messages from the status and from Events.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

from rich.text import Text

from redoubt_operator.kube.events import ClusterEvent
from redoubt_operator.kube.resources import Json
from redoubt_operator.kubectl.ages import format_duration
from redoubt_operator.kubectl.cluster_page import EXPECTED, headline, move_lines
from redoubt_operator.kubectl.event_log import event_lines
from redoubt_operator.kubectl.overview.sites import SITE_REQUESTS
from redoubt_operator.model.conditions import CONDITIONS
from redoubt_operator.model.slot_migrations import MigrationState
from redoubt_operator.model.timestamps import seconds
from redoubt_operator.plan.failover.switchover import ACCEPTED
from redoubt_operator.plan.rollout.hibernation import HIBERNATED

EVENTS_SHOWN: Final = 5  # The newest Events. The `events` subcommand shows all.
LEADING_CONDITIONS: Final = frozenset({"Ready", "Reconciling", "Stalled", "Paused"})
"""The conditions that get their own lines before the others."""
INDEPENDENT_OF_PODS: Final = frozenset(name for name, one in CONDITIONS.items() if not one.needs_pods)
"""The conditions that can report a problem while all Pods are stopped."""


def explain(manifest: Json, events: Sequence[ClusterEvent], now_s: float, width: int | None) -> list[Text]:
    """Render the explanation. `width` is the terminal's width, or None for no limit."""
    metadata, status = manifest["metadata"], manifest.get("status") or {}
    sentences = [
        *_activity(status, now_s),
        *_blocked(status, now_s),
        *_requests(status),
        *_other_problems(status, now_s),
    ]
    if not status.get("conditions"):
        sentences = ["The operator has not reconciled this cluster yet."]
    elif status.get("observedGeneration") != metadata.get("generation"):
        sentences.insert(
            0, "The operator has not reconciled the latest spec yet. This status may be outdated."
        )
    lines = [headline(metadata, status)]
    lines += [Text(line) for line in sentences or ["The cluster is up to date and has no blockers."]]
    if events:
        lines += [Text("Recent Events:"), *event_lines(events[-EVENTS_SHOWN:], metadata["name"], width)]
    return lines


def _activity(status: Json, now_s: float) -> Iterator[str]:
    """Yield lines about the operator's current work and the cluster's readiness."""
    conditions = _conditions(status)
    paused, working, ready = (conditions.get(one, {}) for one in ("Paused", "Reconciling", "Ready"))
    if paused.get("status") == "True":
        yield f"Paused{_for(paused, now_s)}: {paused['message']}"
    if ready and ready["status"] != "True":
        yield f"Not ready{_for(ready, now_s)}: {ready['message']}"
    if working.get("status") == "True":
        # During a repair, Reconciling repeats the message of Ready.
        is_repeated = working["message"] == ready.get("message") and ready["status"] != "True"
        yield f"Reconciling{_for(working, now_s)}: {working['reason'] if is_repeated else working['message']}"
    if waiting := (status.get("maintenance") or {}).get("message"):
        yield waiting
    moves = [one for one in status.get("moves") or [] if one["state"] != MigrationState.MOVED]
    yield from (f"  {line}" for line in move_lines({"moves": moves}))


def _blocked(status: Json, now_s: float) -> Iterator[str]:
    """Yield the blockers with their evidence and hints."""
    blockers = status.get("blockers") or []
    stalled = _conditions(status).get("Stalled", {})
    if stalled.get("status") == "True":
        yield f"Stalled{_for(stalled, now_s)}, action required:"
        if stalled["reason"] not in {one["reason"] for one in blockers}:
            yield f"  {stalled['reason']}: {stalled['message']}"
    elif blockers:
        yield "Blockers:"
    for one in blockers:
        shard = f"shard {one['shard']}: " if "shard" in one else ""
        yield f"  {shard}{one['reason']}: {one['evidence']}"
        if one.get("hint"):
            yield f"    {one['hint']}"


def _requests(status: Json) -> Iterator[str]:
    """Yield the requested operations that are still in progress."""
    rows = {**status, **(status.get("sites") or {})}
    for row, what in {"lastSwitchover": "switchover", "lastRebalance": "rebalance", **SITE_REQUESTS}.items():
        last = rows.get(row) or {}
        if last.get("result") == ACCEPTED:
            yield f"The requested {what} is in progress: {last.get('message')}"


def _other_problems(status: Json, now_s: float) -> Iterator[str]:
    """Yield the other unhealthy conditions, the open slots and the operator's notes."""
    for type_, one in _conditions(status).items():
        if status.get("phase") == HIBERNATED and type_ not in INDEPENDENT_OF_PODS:
            continue
        if type_ not in LEADING_CONDITIONS and one["status"] != EXPECTED.get(type_, one["status"]):
            yield f"{type_} is {one['status']}{_for(one, now_s)}: {one['message']}"
    for one in status.get("openSlots") or []:
        yield f"Slot {one['slot']} has been open on {one['pod']} since {one['since']} (CLUSTER SETSLOT)"
    yield from (f"Warning: {one}" for one in status.get("warnings") or [])
    yield from (f"Note: {one}" for one in status.get("notes") or [])


def _conditions(status: Json) -> Mapping[str, Mapping[str, Any]]:
    return {one["type"]: {"reason": "", "message": "", **one} for one in status.get("conditions") or []}


def _for(condition: Mapping[str, Any], now_s: float) -> str:
    """Return how long a condition has had its status, as in ` for 3m`, or an empty string."""
    since_s = seconds(condition.get("lastTransitionTime"))
    return "" if since_s is None else f" for {format_duration(now_s - since_s)}"
