"""Handle a master that serves its slots but rejects all writes, because of its disk or a running script.

The servers elect no successor for such a master, because it is reachable. If its disk has failed, the
operator switches over to a replica whose disk works. The former master keeps its error, so the role cannot
move back and forth.
"""

from typing import Final

from redoubt_operator.plan.core.conditions import Condition
from redoubt_operator.plan.core.draft import Blocker, Draft
from redoubt_operator.plan.core.messages import named
from redoubt_operator.plan.core.view import ClusterView, Server, Shard
from redoubt_operator.plan.failover.candidates import (
    best_candidate,
    current_replicas,
    is_known_to_masters,
    switch_over,
)

DISK_FAILS: Final = "DiskRefusesWrites"
SCRIPT_RUNS: Final = "ScriptBlocksServer"
# The end of a script triggers no watch event.
SCRIPT_CHECK_S: Final = 2.0


def leave_failed_disk(view: ClusterView, shard: Shard, draft: Draft) -> None:
    """Switch over from a master whose disk stops its writes, or else report the master."""
    master = shard.master
    if master is None or master.status is None or not master.refuses_writes_for_disk:
        return
    evidence = f"Pod {master.pod.name} rejects writes with MISCONF: {master.status.write_error}"
    able = [one for one in current_replicas(shard) if _has_working_disk(one)]
    candidate = best_candidate(view, (one for one in able if is_known_to_masters(view, one)))
    can_switch = candidate is not None and not view.is_moving(shard.index)
    if candidate is not None and can_switch and not draft.is_busy(shard.index):
        switch_over(shard, candidate, f"Switching over to Pod {candidate.pod.name}. {evidence}", draft)
    hint = "If the volume is full, raise spec.storage.size. Writes resume when the server can write again."
    draft.block(
        Blocker(DISK_FAILS, evidence, hint, shard.index, is_transient=can_switch, is_stalling=not can_switch)
    )


def report_busy_members(shard: Shard, draft: Draft) -> None:
    """Report each member that answers BUSY, because a script has run beyond busy-reply-threshold."""
    for server in shard.servers:
        if server.is_busy:
            evidence = f"Pod {server.pod.name} answers BUSY, because a script or function is still running."
            hint = (
                "Wait, or send SCRIPT KILL or FUNCTION KILL to the Pod. If the script has already written, "
                "only SHUTDOWN NOSAVE stops it."
            )
            draft.block(Blocker(SCRIPT_RUNS, evidence, hint, shard.index))
            draft.requeue(SCRIPT_CHECK_S)


def masters_writable(view: ClusterView) -> Condition:
    """Return the part of the Ready condition that says whether the masters accept writes."""
    masters = [shard.master for shard in view.shards if shard.master is not None and not shard.is_empty]
    if failing := [one.pod.name for one in masters if one.refuses_writes_for_disk]:
        return Condition(
            "Ready", "False", DISK_FAILS, f"A disk error stops writes on {named('Pod', failing)}."
        )
    if busy := [one.pod.name for one in masters if one.is_busy]:
        return Condition("Ready", "False", SCRIPT_RUNS, f"A running script blocks {named('Pod', busy)}.")
    return Condition("Ready", "True", "Writable", "The masters accept writes.")


def _has_working_disk(server: Server) -> bool:
    return server.status is not None and not server.status.write_error
