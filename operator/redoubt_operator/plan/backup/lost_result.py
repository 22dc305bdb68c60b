"""Decide from the data whether a bootstrap has finished, if its Pod is gone with the result.

A migration keeps a marker key from its first write, and lets the key expire as the last step of the cutover.
The status records that the marker existed, so its absence proves the cutover. Without that record, the next
Pod reads the result from the expiring key, and exits with 0 (`--migration-id`).

A restore also removes its marker when it fails, so only a person can decide to keep that data.
"""

from dataclasses import replace
from typing import Final

from redoubt_operator.model.timestamps import seconds
from redoubt_operator.plan.backup.volume_adoption import FOLLOW_KEY, NO_MARKER, START_OVER, TARGET_NOT_EMPTY
from redoubt_operator.plan.core.completeness import data_gaps, has_loss
from redoubt_operator.plan.core.conditions import (
    ADOPTED,
    ANNOTATION_ACKNOWLEDGE_LOSS,
    FOLLOWING,
    slots_covered,
)
from redoubt_operator.plan.core.draft import Draft
from redoubt_operator.plan.core.jobs import JobStatus, Phase
from redoubt_operator.plan.core.view import ClusterView
from redoubt_operator.resource.spec import ClusterSpec

KEEP: Final = (
    f"To keep the data without verification, set the annotation {ANNOTATION_ACKNOWLEDGE_LOSS} to the "
    "current time."
)


def with_migration_evidence(
    spec: ClusterSpec, view: ClusterView, draft: Draft, journal: JobStatus
) -> JobStatus:
    """Record that the migration has written its marker. A data loss may have removed the marker again."""
    if _has_lost_data(spec, view, draft):
        return replace(journal, has_written=False)
    has_written = journal.reason == FOLLOWING or FOLLOW_KEY in _markers(view)
    return replace(journal, has_written=True) if has_written and journal.attempts else journal


def recovered_result(
    spec: ClusterSpec, view: ClusterView, draft: Draft, journal: JobStatus, now_s: float
) -> JobStatus | None:
    """Return the status of a bootstrap that is complete although no Pod says so, or None."""
    if journal.phase is Phase.COMPLETE or not _has_unmarked_data(view):
        return None
    done = replace(journal, phase=Phase.COMPLETE, retry_at_s=0.0, finished_at_s=now_s)
    if journal.has_written and not journal.is_over and not _has_lost_data(spec, view, draft):
        return replace(done, reason="Complete", message="")
    acknowledged_s = seconds(view.seen.meta.annotations.get(ANNOTATION_ACKNOWLEDGE_LOSS, "")) or 0.0
    if may_have_finished(journal, view) and acknowledged_s >= journal.finished_at_s:
        return replace(
            done, reason=ADOPTED, message="Kept the existing data on request, without verification."
        )
    return None


def may_have_finished(journal: JobStatus, view: ClusterView) -> bool:
    """Return whether an attempt has refused to overwrite data that an earlier attempt may have written."""
    is_refused = journal.phase is Phase.FAILED and journal.reason == TARGET_NOT_EMPTY
    return is_refused and journal.attempts > 1 and _markers(view) <= {NO_MARKER}


def unknown_result_hint(spec: ClusterSpec, view: ClusterView, draft: Draft) -> str:
    """Return the hint for a bootstrap that `may_have_finished`."""
    if _has_lost_data(spec, view, draft):  # The lost shard may have had the marker.
        return (
            "A shard has lost its data, so the remaining data is incomplete. It may be that of an "
            f"unfinished attempt. {START_OVER} That also deletes any writes of clients. {KEEP}"
        )
    return (
        "An earlier attempt may have finished, and clients may have written since, so do not delete the "
        f"cluster. {KEEP}"
    )


def _has_lost_data(spec: ClusterSpec, view: ClusterView, draft: Draft) -> bool:
    return bool(draft.losses) or has_loss(data_gaps(spec, view.seen.status))


def _has_unmarked_data(view: ClusterView) -> bool:
    # During a slot migration, the operator can observe both masters at a moment when they lack the marker.
    if slots_covered(view).status != "True" or view.journal.unfinished:
        return False
    masters = [shard.master for shard in view.shards if shard.master is not None]
    return _markers(view) == {NO_MARKER} and any(one.status and one.status.keys for one in masters)


def _markers(view: ClusterView) -> set[str]:
    """Return the marker that each master reports. A server that is too old to report a marker gives ""."""
    masters = [shard.master for shard in view.shards if shard.master is not None]
    return {one.status.bootstrap_marker if one.status else "" for one in masters}
