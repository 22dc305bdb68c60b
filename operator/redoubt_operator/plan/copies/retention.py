"""Delete the kept copies whose retention period has ended (`spec.failover.keepCopiesFor`).

This is the only rule that destroys a copy without a proof, so it does not use `Draft.do`. Nothing expires
while a person may still need it: during a fault, or before someone has acknowledged DataLost.
"""

from collections.abc import Mapping
from typing import Any, Final

from redoubt_operator.model.actions import DeleteClaim, DiscardFile
from redoubt_operator.model.conditions import DataLost, Ready
from redoubt_operator.model.observation import Unknown
from redoubt_operator.model.timestamps import seconds
from redoubt_operator.plan.copies.normal_loss import IN_FLIGHT
from redoubt_operator.plan.core.conditions import previous_condition
from redoubt_operator.plan.core.draft import UNHURRIED_S, Draft, target
from redoubt_operator.plan.core.view import ClusterView
from redoubt_operator.resource.duration import seconds_of
from redoubt_operator.resource.spec import ClusterSpec

# Each reboot can leave a dump of the whole dataset, which must not take the room of a more important file.
IN_FLIGHT_S: Final = 24 * 3600


def expire_copies(spec: ClusterSpec, view: ClusterView, draft: Draft, now_s: float) -> None:
    """Delete each listed file and volume that is due."""
    states = [previous_condition(view.seen, one.name).get("status") for one in (Ready, DataLost)]
    is_serving = all(one.has_proven_master or one.is_empty for one in view.shards)
    if states != ["True", "False"] or not is_serving or draft.losses:
        return
    for row in view.seen.status.get("keptCopies") or ():
        since_s, period_s = seconds(str(row.get("since", ""))), _period_s(spec, row)
        if since_s is None or period_s is None or now_s < since_s + period_s:
            continue
        if action := _file_deletion(view, row) if "file" in row else _volume_deletion(view, row):
            draft.actions.append(action)
            draft.requeue(UNHURRIED_S)


def _period_s(spec: ClusterSpec, row: Mapping[str, Any]) -> int | None:
    if spec.failover.keep_copies_for is not None:
        return seconds_of(spec.failover.keep_copies_for)
    return IN_FLIGHT_S if row.get("writes") == IN_FLIGHT else None


def _file_deletion(view: ClusterView, row: Mapping[str, Any]) -> DiscardFile | None:
    for server in view.servers:
        status, pod, file = server.status, server.pod.name, row["file"]
        if pod == row.get("pod") and status and file in status.kept_files and status.discarded_bytes >= 0:
            because = f"Deleted file {file} of Pod {pod} at the end of its retention period."
            return DiscardFile(target(server), file, because, server.shard)
    return None


def _volume_deletion(view: ClusterView, row: Mapping[str, Any]) -> DeleteClaim | None:
    mounted = {one.pod.claim for one in view.servers}
    for claim in () if isinstance(view.seen.claims, Unknown) else view.seen.claims:
        is_unused = claim.is_retired and not claim.is_terminating and claim.name not in mounted
        if claim.name == row.get("claim") and is_unused:
            because = f"Deleted kept volume {claim.name} at the end of spec.failover.keepCopiesFor."
            return DeleteClaim(claim.name, claim.uid, claim.resource_version, because)
    return None
