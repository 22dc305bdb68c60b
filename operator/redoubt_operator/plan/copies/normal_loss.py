"""Recognize the diverged files that an ordinary failover leaves behind.

The former master measures the loss (replication/loss_window.py), and reports writes that were no longer in
transit, even after a restart. An older server forgets that when it restarts. A file therefore counts as in
flight only if neither the new master nor the operator has evidence of a loss either.
A file is classified once, when it enters `status.keptCopies`. Without the status, no file is ordinary.
"""

from typing import Final

from redoubt_operator.model.conditions import DataLost
from redoubt_operator.model.timestamps import seconds
from redoubt_operator.plan.core.conditions import ANNOTATION_ACKNOWLEDGE_LOSS, previous_condition
from redoubt_operator.plan.core.view import ClusterView, Shard
from redoubt_operator.plan.sites.group import master_status

IN_FLIGHT: Final = "InFlight"  # Nothing shows that a client has seen one of the writes acknowledged.
RECENT: Final = "Recent"  # The last seconds of a partitioned master. DataLost has reported them.


def normal_writes(view: ClusterView, shard: Shard, store: str, file: str) -> str:
    """Return `IN_FLIGHT` or `RECENT` for a diverged file, or "" if the file may have more."""
    for row in shard.kept:
        if (row.get("claim", row.get("pod")), row.get("file")) == (store, file):
            return str(row.get("writes", ""))
    status = next((one.status for one in shard.servers if one.store == store), None)
    if status is None or status.diverged_in_window != file or not shard.ledger:
        return ""
    if status.discarded_file == file:
        return RECENT
    return "" if _may_have_known_loss(view, shard) else IN_FLIGHT


def _may_have_known_loss(view: ClusterView, shard: Shard) -> bool:
    seen, write, master = view.seen, shard.ledger.get("unreplicated"), master_status(shard)
    if previous_condition(seen, DataLost.name).get("status") != "False":
        return True
    if master and master.discarded_cause == "promotion":
        return True  # DataLost may be about to report this.
    if write and not (master and master.has_write(write["position"])):
        return True
    # A user can acknowledge a loss before the former master returns with the writes.
    acknowledged_s = seconds(seen.meta.annotations.get(ANNOTATION_ACKNOWLEDGE_LOSS, ""))
    failover_s = seconds(str((seen.status.get("lastFailover") or {}).get("at", "")))
    return acknowledged_s is not None and (failover_s is None or acknowledged_s >= failover_s)
