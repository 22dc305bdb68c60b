"""Name the volumes and files that may have writes of their own, in `status.keptCopies` and in CopiesKept.

A copy stays listed until it is deleted. The module also warns about deleted claims that are in use.
"""

from collections.abc import Mapping
from typing import Any, Final

from redoubt_operator.model.actions import (
    RecordEvent,
)
from redoubt_operator.model.blockers import BlockerReason
from redoubt_operator.model.condition_type import Condition
from redoubt_operator.model.conditions import CopiesKept
from redoubt_operator.model.observation import Unknown
from redoubt_operator.model.timestamps import rfc3339
from redoubt_operator.plan.copies.guard import UNPROVEN
from redoubt_operator.plan.copies.ledger import released_volumes
from redoubt_operator.plan.copies.normal_loss import IN_FLIGHT, normal_writes
from redoubt_operator.plan.core.conditions import previous_condition
from redoubt_operator.plan.core.containment import diverged_files, is_redundant
from redoubt_operator.plan.core.deletion_hints import kept_files_hint, kept_volume_hint
from redoubt_operator.plan.core.draft import Blocker, Draft
from redoubt_operator.plan.core.messages import named
from redoubt_operator.plan.core.view import ClusterView, Shard
from redoubt_operator.resource.spec import ClusterSpec

# Deleting a file triggers no watch event.
POLL_S: Final = 10.0

Row = dict[str, Any]


def kept_copies(spec: ClusterSpec, view: ClusterView, now_s: float) -> list[Row]:
    """Return `status.keptCopies`."""
    rows = [row for shard in view.shards for row in (*_volumes(spec, shard), *_files(view, shard))]
    claims = () if isinstance(view.seen.claims, Unknown) else view.seen.claims
    listed = {one.get("claim") for one in view.seen.status.get("keptCopies") or ()}
    for claim in claims:
        is_of_removed_shard = claim.shard is not None and claim.shard >= len(view.shards)
        if is_of_removed_shard and (claim.name in listed or claim.replaced.startswith(UNPROVEN)):
            rows.append({"shard": claim.shard, "claim": claim.name})
    since = {_identity(one): one.get("since") for one in view.seen.status.get("keptCopies") or ()}
    return [{**one, "since": since.get(_identity(one)) or rfc3339(now_s)} for one in rows]


def copies_kept(view: ClusterView, rows: list[Row], draft: Draft) -> tuple[Condition, ...]:
    """Return the CopiesKept condition, or () for a cluster that has never kept a copy."""
    if rows:
        draft.requeue(POLL_S)
    rows = [one for one in rows if one.get("writes") != IN_FLIGHT]
    if not rows:
        none = CopiesKept.NONE_KEPT("No kept volume or file needs a decision.")
        return (none,) if previous_condition(view.seen, CopiesKept.name) else ()
    message = _describe(rows[0])
    if len(rows) > 1:
        message += f" status.keptCopies lists {len(rows) - 1} more."
    if full := [one.pod.name for one in view.servers if one.status and one.status.diverged_full]:
        limit = f"Another diverged file may not fit on {named('Pod', full)}."
        return (CopiesKept.LIMIT_REACHED(f"{limit} {message}"),)
    return (CopiesKept.UNRESOLVED(message),)


def copy_events(view: ClusterView, rows: list[Row]) -> list[RecordEvent]:
    """Return an Event for each newly kept copy."""
    known = [_identity(one) for one in view.seen.status.get("keptCopies") or ()]
    new = (one for one in rows if _identity(one) not in known)
    return [_event(one) for one in new]


def report_deleted_volumes(shard: Shard, draft: Draft) -> None:
    """Warn about claims that Kubernetes will destroy as soon as their Pods end."""
    mounted = {one.pod.claim for one in shard.staying}
    if doomed := [one.name for one in shard.claims if one.is_terminating and one.name in mounted]:
        evidence = f"The deletion of {named('volume', doomed)} takes effect when the Pod stops."
        hint = "Do not delete the Pods. A rolling update moves the data to new volumes."
        draft.block(Blocker(BlockerReason.VOLUME_DELETED, evidence, hint, shard.index))


def _volumes(spec: ClusterSpec, shard: Shard) -> list[Row]:
    in_use = [one.store for one in shard.servers if one.status is not None]
    released = [*released_volumes(spec, shard), *in_use]
    # A synchronous shard that waits for its proof gives up nothing, unless a person overrides the proof.
    is_undecided = shard.is_synchronous and not (shard.has_proven_master or shard.loss_recorded)
    listed = {one.get("claim") for one in shard.kept}
    return [
        {"shard": shard.index, "claim": one.name}
        for one in shard.retired
        if not (one.is_terminating or one.name in released or is_redundant(shard, one.name))
        and (one.name in listed or not is_undecided)
    ]


def _files(view: ClusterView, shard: Shard) -> list[Row]:
    places: dict[str, Row] = {one.name: {"claim": one.name} for one in (*shard.claims, *shard.retired)}
    for server in shard.servers:
        places.setdefault(server.store, {})["pod"] = server.pod.name
    return [
        {"shard": shard.index, **place, "file": file}
        | ({"writes": writes} if (writes := normal_writes(view, shard, store, file)) else {})
        for store, place in sorted(places.items())
        for file in diverged_files(shard, store)
    ]


def _identity(row: Mapping[str, Any]) -> tuple[str, str]:
    return row.get("claim") or row.get("pod", ""), row.get("file", "")


def _event(row: Row) -> RecordEvent:
    if row.get("writes") != IN_FLIGHT:
        return RecordEvent("Warning", "CopyKept", _describe(row), row["shard"])
    text = (
        f"File {row['file']} of Pod {row.get('pod')} has writes that were in flight when shard "
        f"{row['shard']} failed over. The file expires automatically."
    )
    return RecordEvent("Normal", "InFlightWritesSaved", text, row["shard"])


def _describe(row: Row) -> str:
    doubt = f"may have writes that shard {row['shard']} lacks."
    if "pod" in row:
        return f"File {row['file']} of Pod {row['pod']} {doubt} {kept_files_hint(row['pod'], [row['file']])}"
    if "file" in row:
        hint = "Fetch the file when a member runs on the volume, or mount the volume in a Pod of your own."
        return f"File {row['file']} on volume {row['claim']} {doubt} {hint}"
    return f"Volume {row['claim']} {doubt} {kept_volume_hint(row['claim'])}"
