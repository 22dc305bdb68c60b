"""Choose and order the blockers that the status shows.

model/blockers.py declares the priorities and grace periods. The STATUS column has room for one problem, so an
outage precedes everything else, even if no blocker explains the outage yet.
"""

from typing import Any, Final

from redoubt_operator.model.blocker_type import Priority
from redoubt_operator.model.blockers import BlockerReason
from redoubt_operator.model.observation import Observation
from redoubt_operator.model.timers import RETURN_S
from redoubt_operator.plan.core.conditions import slots_covered, unavailable_s
from redoubt_operator.plan.core.draft import Blocker, Draft
from redoubt_operator.plan.core.view import ClusterView
from redoubt_operator.plan.rollout.hibernation import HIBERNATED, HIBERNATING, WAKING

BLOCKERS_MAX: Final = 20


def visible_blockers(draft: Draft, seen: Observation, now_s: float) -> list[Blocker]:
    """Return the blockers whose grace period has ended, in order and without duplicates."""
    not_ready_s = unavailable_s(seen, now_s)
    is_waking = seen.status.get("phase") in (HIBERNATING, HIBERNATED, WAKING) and not_ready_s < RETURN_S
    shown: list[Blocker] = []
    for one in draft.blockers:
        if is_waking and one.reason is BlockerReason.COPIES_NOT_SEEN:
            continue
        age_s = not_ready_s if one.since_s is None else now_s - one.since_s
        if (not one.is_transient or age_s >= one.reason.type.grace_s) and one not in shown:
            shown.append(one)
    return sorted(shown, key=_rank)[:BLOCKERS_MAX]


def outage_summary(view: ClusterView, blockers: list[Blocker]) -> str:
    """Describe the shards that have lost their master, or return ""."""
    down = {one.index for one in view.shards if one.master is None and one.was_formed and not one.is_empty}
    if not down:
        return ""
    related = [one for one in blockers if one.shard is None or one.shard in down]
    # A cause that needs manual action, such as a crash, says more than the wait that results from it.
    cause = next((one for one in related if one.is_stalling and one.shard in down), None)
    causes = related[:1] if cause is None else [cause]
    if causes and causes[0].reason.type.priority is Priority.OUTAGE:
        return headline(causes[0])
    return " ".join([slots_covered(view).message, *map(headline, causes)])


def headline(blocker: Blocker) -> str:
    """Return a blocker's text for the STATUS column."""
    if blocker.reason is BlockerReason.INVALID_SPEC:
        return blocker.evidence
    return f"{blocker.reason}: {blocker.evidence}"


def blocker_row(blocker: Blocker) -> dict[str, Any]:
    """Return an entry of `status.blockers`."""
    row: dict[str, Any] = {"reason": blocker.reason.value, "evidence": blocker.evidence, "hint": blocker.hint}
    if blocker.shard is not None:
        row["shard"] = blocker.shard
    return row


def _rank(blocker: Blocker) -> tuple[bool, bool, Priority, int]:
    priority, shard = blocker.reason.type.priority, -1 if blocker.shard is None else blocker.shard
    return priority is not Priority.OUTAGE, not blocker.is_stalling, priority, shard
