"""Let a person keep the data of a bootstrap that may have finished, if its Pod is gone with the result.

A migration leaves its result in an expiring key, from which the next Pod reads it (`--migration-id`). The
absence of a marker key proves nothing: a failed restore removes its marker, and a client can delete one.
"""

from dataclasses import replace
from typing import Final

from redoubt_operator.model.timestamps import seconds
from redoubt_operator.plan.backup.volume_adoption import NO_MARKER, START_OVER, TARGET_NOT_EMPTY
from redoubt_operator.plan.core.completeness import data_gaps, has_loss
from redoubt_operator.plan.core.conditions import (
    ADOPTED,
    ANNOTATION_ACKNOWLEDGE_LOSS,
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


def accepted_result(view: ClusterView, journal: JobStatus, now_s: float) -> JobStatus | None:
    """Return the status of a bootstrap whose data a person has decided to keep, or None."""
    acknowledged_s = seconds(view.seen.meta.annotations.get(ANNOTATION_ACKNOWLEDGE_LOSS, "")) or 0.0
    is_accepted = may_have_finished(journal, view) and acknowledged_s >= journal.finished_at_s
    if not is_accepted or not _has_unmarked_data(view):
        return None
    message = "Kept the existing data on request, without verification."
    return replace(
        journal, phase=Phase.COMPLETE, reason=ADOPTED, message=message, retry_at_s=0.0, finished_at_s=now_s
    )


def may_have_finished(journal: JobStatus, view: ClusterView) -> bool:
    """Return whether an attempt has refused to overwrite data that an earlier attempt may have written."""
    is_refused = journal.phase is Phase.FAILED and journal.reason == TARGET_NOT_EMPTY
    return is_refused and journal.attempts > 1 and _markers(view) <= {NO_MARKER}


def unknown_result_hint(spec: ClusterSpec, view: ClusterView, draft: Draft) -> str:
    """Return the hint for a bootstrap that `may_have_finished`."""
    if _has_lost_data(spec, view, draft):  # The lost shard may have had the marker.
        return (
            "A shard has lost its data, so the remaining data is incomplete unless an attempt has "
            f"finished since. {KEEP} {START_OVER} That also deletes any writes of clients."
        )
    return (
        "An earlier attempt may have finished, and clients may have written since, so do not delete the "
        f"cluster unless you know that none has finished. {KEEP}"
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
