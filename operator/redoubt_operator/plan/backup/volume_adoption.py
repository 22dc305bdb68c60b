"""Decide whether a cluster with `spec.bootstrap` adopts the data on retained volumes.

A resource that is deleted and applied again has lost its status, so the volumes must show what they hold.
Each PersistentVolumeClaim has an annotation: `none`, or the source of the bootstrap that completed on the
volume. Each master also reports the marker key of an unfinished restore or migration. The operator adopts the
volumes only if neither contradicts a complete bootstrap. Otherwise the bootstrap Pod runs. The Pod resumes
its own interrupted work and refuses any other data.

Volumes of earlier operator versions have no annotation. They are adopted if they hold keys and no marker key.
"""

from dataclasses import replace
from typing import Final

from redoubt_operator.model.actions import PatchClaim
from redoubt_operator.model.blockers import BlockerReason
from redoubt_operator.model.names import ANNOTATION_BOOTSTRAP, NOT_BOOTSTRAPPED
from redoubt_operator.plan.core.completeness import data_gaps, has_loss
from redoubt_operator.plan.core.conditions import ADOPTED, ANNOTATION_ACKNOWLEDGE_LOSS, slots_covered
from redoubt_operator.plan.core.draft import WAITING_S, Blocker, Draft
from redoubt_operator.plan.core.jobs import JobStatus, Phase
from redoubt_operator.plan.core.view import ClusterView, Shard
from redoubt_operator.resource.spec import ClusterSpec

RESTORE_KEY: Final = "redoubt:restore"
FOLLOW_KEY: Final = "redoubt:follow"
NO_MARKER: Final = "none"
TARGET_NOT_EMPTY: Final = "TargetNotEmpty"
START_OVER: Final = (
    "To bootstrap again, delete the cluster and its PersistentVolumeClaims, then apply the cluster again."
)
NOT_EMPTY_HINT: Final = (
    "The cluster holds data that is not a completed bootstrap from this source. To keep the data on its "
    f"volumes, delete the cluster and apply it without spec.bootstrap. {START_OVER}"
)


def source_of(spec: ClusterSpec) -> str:
    """Name the source of `spec.bootstrap` without credentials or endpoints, which may change."""
    bootstrap = spec.bootstrap
    if bootstrap is not None and bootstrap.replica_of is not None:
        return f"server {','.join(sorted(bootstrap.replica_of.addresses))}"
    if bootstrap is None or bootstrap.backup is None:
        return NOT_BOOTSTRAPPED
    backup = bootstrap.backup
    archive = "the archive" if backup.source is None else f"the archive of {backup.source}"
    what = archive if backup.name is None else f"backup {backup.name}"
    return f"{what} in {backup.store}" + ("" if backup.time is None else f" as of {backup.time}")


def adopt_volumes(
    spec: ClusterSpec, view: ClusterView, draft: Draft, journal: JobStatus, now_s: float
) -> JobStatus | None:
    """Return the job status of an adoption or of its blocker. Return None if the bootstrap should run."""
    source = source_of(spec)
    retained = [shard for shard in view.shards if _recorded(shard) & {source, ""}]
    if not retained or any(shard.master is None for shard in retained):
        return None  # The bootstrap does not start before every slot is served.
    if slots_covered(view).status != "True":
        if any(shard.master is None and shard.was_formed for shard in view.shards):
            return None
        hint = f"Restore the missing PersistentVolumeClaims. {START_OVER}"
        return _block(
            journal,
            BlockerReason.VOLUMES_INCOMPLETE,
            "The retained volumes do not cover all slots.",
            hint,
            draft,
        )
    statuses = [one.master.status for one in view.shards if one.master is not None and one.master.status]
    keys = sum(status.keys for status in statuses)
    markers = {status.bootstrap_marker for status in statuses}
    is_recorded = any(source in _recorded(shard) for shard in retained)
    if not is_recorded and (not keys or markers != {NO_MARKER}):
        return None
    own_key = RESTORE_KEY if spec.bootstrap and spec.bootstrap.backup else FOLLOW_KEY
    if own_key in markers:
        evidence = (
            f"The bootstrap from {source} completed on these volumes, but they hold the key {own_key} of an "
            "unfinished bootstrap. Resuming could overwrite newer writes."
        )
        hint = f"To keep the data as it is, delete the key {own_key}. {START_OVER}"
        return _block(journal, BlockerReason.BOOTSTRAP_MARKER_FOUND, evidence, hint, draft)
    if draft.losses or has_loss(data_gaps(spec, view.seen.status)):
        if not keys:
            return None  # Nothing is left that a bootstrap could overwrite.
        evidence = "The retained volumes hold only part of the data. Condition DataLost names the shards."
        hint = f"To keep the remaining data, set the annotation {ANNOTATION_ACKNOWLEDGE_LOSS}. {START_OVER}"
        return _block(journal, BlockerReason.VOLUMES_INCOMPLETE, evidence, hint, draft)
    message = f"Adopted the existing volumes with {keys:,} keys. Nothing was copied from {source}."
    return replace(journal, phase=Phase.COMPLETE, reason=ADOPTED, message=message, finished_at_s=now_s)


def annotate_volumes(spec: ClusterSpec, view: ClusterView, draft: Draft) -> None:
    """Keep the annotation of each volume consistent with the status of the bootstrap job."""
    source = source_of(spec)
    for shard in view.shards:
        for claim in shard.claims:
            wanted = _annotation(claim.bootstrap, source, draft.restore)
            if wanted != claim.bootstrap and not claim.is_terminating:
                patch = {"metadata": {"annotations": {ANNOTATION_BOOTSTRAP: wanted}}}
                because = f"Recording the bootstrap source on PersistentVolumeClaim {claim.name}: {wanted}."
                draft.do(PatchClaim(claim.name, claim.uid, claim.resource_version, patch, because), WAITING_S)


def _annotation(current: str, source: str, journal: JobStatus | None) -> str:
    """Return the annotation that a volume should have. Only a completed bootstrap replaces another source."""
    if journal is None:
        return current or NOT_BOOTSTRAPPED
    if journal.phase is Phase.COMPLETE:
        return source
    may_have_written = journal.attempts > 0 and journal.reason != TARGET_NOT_EMPTY
    return NOT_BOOTSTRAPPED if may_have_written and current in ("", source) else current


def _recorded(shard: Shard) -> set[str]:
    return {claim.bootstrap for claim in shard.claims}


def _block(journal: JobStatus, reason: BlockerReason, evidence: str, hint: str, draft: Draft) -> JobStatus:
    draft.block(Blocker(reason, evidence, hint))
    return replace(journal, reason=reason.value, message=evidence)
