"""Handle a master that serves its slots but rejects all writes, because of its disk or a running script.

The servers elect no successor for such a master, because it is reachable. If its disk has failed, the
operator switches over to a replica that reports enough free space for a snapshot. The absence of an error
proves nothing: the volumes of a shard fill together, and a replica may not have tried to save yet. The former
master keeps its error, so the role cannot move back and forth.
"""

from typing import Final

from redoubt_operator.model.blockers import BlockerReason
from redoubt_operator.model.condition_type import Condition
from redoubt_operator.model.conditions import Ready
from redoubt_operator.model.container_failures import NO_SPACE
from redoubt_operator.plan.core.draft import WAITING_S, Blocker, Draft
from redoubt_operator.plan.core.messages import named, sentences
from redoubt_operator.plan.core.view import ClusterView, Server, Shard
from redoubt_operator.plan.failover.candidates import (
    best_candidate,
    caught_up_replicas,
    is_known_to_masters,
    switch_over,
)
from redoubt_operator.plan.owned.volumes import is_undersized
from redoubt_operator.resource.directives import has_save_points
from redoubt_operator.resource.spec import ClusterSpec
from redoubt_operator.resource.storage import PersistenceMode

# The end of a script triggers no watch event.
SCRIPT_CHECK_S: Final = 2.0
# A volume with less free space counts as full. A candidate needs this much beyond its snapshot.
FREE_BYTES_MIN: Final = 1024 * 1024


def leave_failed_disk(spec: ClusterSpec, view: ClusterView, shard: Shard, draft: Draft) -> None:
    """Switch over from a master whose disk stops its writes, or else report the master."""
    master = shard.master
    if master is None or master.status is None or not master.refuses_writes_for_disk:
        return
    evidence = f"Pod {master.pod.name} rejects writes with MISCONF: {master.status.write_error}"
    able = [one for one in caught_up_replicas(shard, is_urgent=True) if _has_working_disk(one)]
    candidate = best_candidate(view, (one for one in able if is_known_to_masters(view, one)))
    can_switch = candidate is not None and not view.is_moving(shard.index)
    if candidate is not None and can_switch and not draft.is_busy(shard.index):
        switch_over(shard, candidate, f"Switching over to Pod {candidate.pod.name}. {evidence}", draft)
    hint = "If the volume is full, raise spec.storage.size. Writes resume when the server can write again."
    if candidate is None:
        hint = sentences(hint, _why_no_switchover(shard))
    will_pass = gets_room(spec, view, shard, master, master.status.write_error)
    draft.block(
        Blocker(
            BlockerReason.DISK_REFUSES_WRITES,
            evidence,
            hint,
            shard.index,
            is_transient=can_switch,
            needs_action=not can_switch and not will_pass,
        )
    )


def report_unwritten_files(spec: ClusterSpec, view: ClusterView, shard: Shard, draft: Draft) -> None:
    """Watch the first files of a new persistence mode, and report a member that cannot write them."""
    for server in shard.staying:
        if (status := server.status) is None:
            continue
        awaits_aof = status.aof_pending and spec.persistence_mode is PersistenceMode.AOF
        if awaits_aof or status.rdb_pending or status.rdb_error:
            draft.requeue(WAITING_S)
        is_reported = server is shard.master and server.refuses_writes_for_disk  # by `leave_failed_disk`
        aof_error = status.aof_error if awaits_aof else ""
        rdb_error = status.rdb_error if has_save_points(spec) and not is_reported else ""
        if not (error := aof_error or rdb_error):
            continue
        file = "the AOF" if aof_error else "a snapshot"
        evidence = f"Pod {server.pod.name} cannot write its data to {file}: {error}"
        hint = (
            "If the volume is full, free up space or raise spec.storage.size. Otherwise revert spec.storage "
            "or spec.persistence.mode. Warning: until then, a restart loses the unsaved writes."
        )
        lasts = not gets_room(spec, view, shard, server, error)
        draft.block(
            Blocker(BlockerReason.AOF_NOT_WRITTEN, evidence, hint, shard.index, needs_action=lasts)
            if aof_error
            else Blocker(BlockerReason.SNAPSHOT_NOT_WRITTEN, evidence, hint, shard.index, needs_action=lasts)
        )
        if lasts:
            return


def report_busy_members(shard: Shard, draft: Draft) -> None:
    """Report each member that answers BUSY, because a script has run beyond busy-reply-threshold."""
    for server in shard.servers:
        if server.is_busy:
            evidence = f"Pod {server.pod.name} answers BUSY, because a script or function is still running."
            hint = (
                "Wait, or send SCRIPT KILL or FUNCTION KILL to the Pod. If the script has already written, "
                "only SHUTDOWN NOSAVE stops it. Warning: that loses all writes that exist only in this Pod."
            )
            draft.block(Blocker(BlockerReason.SCRIPT_BLOCKS_SERVER, evidence, hint, shard.index))
            draft.requeue(SCRIPT_CHECK_S)


def masters_writable(view: ClusterView) -> Condition:
    """Return the part of the Ready condition that says whether the masters accept writes."""
    masters = [shard.master for shard in view.shards if shard.master is not None and not shard.is_empty]
    if failing := [one.pod.name for one in masters if one.refuses_writes_for_disk]:
        return Ready.DISK_REFUSES_WRITES(f"A disk error stops writes on {named('Pod', failing)}.")
    if busy := [one.pod.name for one in masters if one.is_busy]:
        return Ready.SCRIPT_BLOCKS_SERVER(f"A running script blocks {named('Pod', busy)}.")
    return Ready.SERVING("The masters accept writes.")


def _has_working_disk(server: Server) -> bool:
    return server.status is not None and not server.status.write_error and has_snapshot_room(server)


def has_snapshot_room(server: Server) -> bool:
    """Return whether a member's volume certainly has room for another snapshot."""
    status = server.status
    return status is not None and status.disk_free_bytes >= status.dataset_bytes + FREE_BYTES_MIN


def gets_room(spec: ClusterSpec, view: ClusterView, shard: Shard, server: Server, error: str) -> bool:
    """Return whether a volume that was full is being replaced or expanded, or has room for the next attempt.

    A server keeps its error until then. A replacement or an expansion that fails has its own blocker.
    """
    is_replaced = server.pod.name in view.pods_with_wrong_volume
    return NO_SPACE in error and (
        is_replaced or is_undersized(spec, shard, server) or has_snapshot_room(server)
    )


def _why_no_switchover(shard: Shard) -> str:
    warning = "Warning: restarting the master can lose the writes that it has not saved."
    statuses = {
        one.pod.name: one.status
        for one in caught_up_replicas(shard, is_urgent=True)
        if one.status is not None
    }
    if older := [pod for pod, one in statuses.items() if one.disk_free_bytes < 0 and not one.write_error]:
        return (
            f"Pod {older[0]} runs an older server that does not report its free disk space. If `kubectl exec "
            f"{older[0]} -- df -h /data` shows room for a snapshot, request a switchover to that Pod. "
            "Warning: a switchover to a full volume stops both servers and loses their unsaved writes."
        )
    return f"No replica is in sync and has disk space for a snapshot. {warning}"
