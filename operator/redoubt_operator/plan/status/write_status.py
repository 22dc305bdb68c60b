"""Compute the Writable condition from each master's own answer.

The condition changes neither a role nor a Service. A replica has the same data and directives as its master,
and a full master still serves the reads and deletions that repair it. failover/unwritable_master.py handles
the one cause that a replica may not share.
"""

from typing import Final

from redoubt_operator.model.condition_type import Condition
from redoubt_operator.model.conditions import Writable
from redoubt_operator.plan.core.draft import UNHURRIED_S, Draft
from redoubt_operator.plan.core.messages import named, sentences
from redoubt_operator.plan.core.view import ClusterView
from redoubt_operator.plan.sites.group import is_standby, master_status
from redoubt_operator.plan.status.health_conditions import MORE_MEMORY
from redoubt_operator.resource.spec import ClusterSpec

# The reason and the remedy for each error code. Any other code has the reason Refused.
_CAUSES: Final = {
    "OOM": (Writable.OUT_OF_MEMORY, MORE_MEMORY),
    "NOREPLICAS": (
        Writable.TOO_FEW_REPLICAS,
        "Recover the replicas, or require fewer in min-replicas-to-write or spec.durability.",
    ),
    "PAUSED": (Writable.CLIENTS_PAUSED, "To end the pause early, send CLIENT UNPAUSE."),
    "MISCONF": (Writable.DISK_REFUSES_WRITES, "Check the volume."),
    "BUSY": (Writable.SCRIPT_BLOCKS_SERVER, "Wait for the script, or send SCRIPT KILL."),
}


def writable(spec: ClusterSpec, view: ClusterView, draft: Draft) -> tuple[Condition, ...]:
    """Return the condition, or () if the cluster is not meant to accept writes now."""
    if is_standby(spec, view) or draft.is_hibernating:
        return ()
    shards = [one for one in view.shards if not one.is_empty]
    refusing: dict[str, list[str]] = {}
    for shard in shards:
        if shard.master is not None and (code := shard.master.write_refusal):
            refusing.setdefault(code, []).append(shard.master.pod.name)
    if refusing:
        draft.requeue(UNHURRIED_S)
        reason, remedy = _CAUSES.get(next(iter(refusing)), (Writable.REFUSED, ""))
        return (reason(sentences(*(_describe(code, pods) for code, pods in refusing.items()), remedy)),)
    if down := [one.index for one in shards if not ((status := master_status(one)) and status.cluster_ok)]:
        return (Writable.NO_MASTER(f"No master is known to serve {named('shard', down)}."),)
    return (Writable.ACCEPTING("Every master accepts writes."),)


def _describe(code: str, pods: list[str]) -> str:
    outcome = "wait in CLIENT PAUSE" if code == "PAUSED" else f"fail with {code}"
    return f"Writes {outcome} on {named('Pod', pods)}."
