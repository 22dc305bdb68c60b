"""Remember what each shard's copies held, and notice writes that a failover or a full sync has discarded.

The planner has no memory, so `status.shards[].copies` keeps the facts that a lost member can no longer tell.
Losing the status only makes the operator keep more volumes.
"""

from collections.abc import Mapping
from typing import Any, Final

from redoubt_operator.model.actions import (
    CreateClaim,
    CreatePod,
)
from redoubt_operator.model.observation import MemberStatus
from redoubt_operator.model.timestamps import rfc3339, seconds
from redoubt_operator.plan.core.containment import contained_stores, is_redundant, stream_of
from redoubt_operator.plan.core.draft import Draft
from redoubt_operator.plan.core.messages import sentences
from redoubt_operator.plan.core.view import ClusterView, Server, ServerState, Shard
from redoubt_operator.plan.sites.group import is_standby, master_status
from redoubt_operator.resource.spec import ClusterSpec

# Each newer write in the ledger costs a write of the status.
WITNESS_PERIOD_S: Final = 2.0
UNSAVED: Final = "No file has them. Check diverged-file-max-size and the free disk space."


def ledger_of(
    spec: ClusterSpec, view: ClusterView, shard: Shard, draft: Draft, now_s: float
) -> dict[str, Any]:
    """Return the `copies` field of a shard."""
    stream = stream_of(shard)
    if not stream and not shard.is_empty:
        write = None if is_standby(spec, view) else _returned_write(shard, now_s)
        return {**shard.ledger, **({"unreplicated": write} if write else {})}
    existing = {one.name for one in (*shard.claims, *shard.retired)} | {one.store for one in shard.servers}
    created = {
        one.manifest["metadata"]["name"]
        for one in draft.actions
        if isinstance(one, CreatePod if spec.storage is None else CreateClaim) and one.shard == shard.index
    }
    fields = {
        "stream": stream,
        "source": shard.master.store if stream and shard.master else "",
        "contained": sorted(contained_stores(shard) & existing | created),
        "released": released_volumes(spec, shard),
        "unreplicated": None if is_standby(spec, view) else _unreplicated_write(spec, shard, now_s),
    }
    return {name: value for name, value in fields.items() if value}


def released_volumes(spec: ClusterSpec, shard: Shard) -> list[str]:
    """Return the retired volumes that no user needs to inspect, whatever happens to the shard later."""
    is_replicated = len(shard.healthy_replicas) >= spec.replicas_per_shard
    kept = {one.get("claim") for one in shard.kept}
    return [
        one.name
        for one in shard.retired
        if one.name in (shard.ledger.get("released") or ())
        or (is_replicated and is_redundant(shard, one.name))
        # The volume of an earlier shard with this index was empty when it was retired.
        or (not one.replaced and one.name not in kept and (shard.is_empty or not shard.ledger))
    ]


def record_data_loss(view: ClusterView, draft: Draft) -> None:
    """Record each data loss that a master reports: it found no files, or a snapshot without its last writes.

    A master without replicas resumes without the operator. The server reports the loss until it restarts.
    Every plan must call this, because the status notes that it has seen the report.
    """
    for shard in view.shards:
        if shard.master and _has_resumed_with_loss(shard, shard.master) and not shard.loss_recorded:
            draft.losses[shard.index] = (
                f"Pod {shard.master.pod.name} serves shard {shard.index} again, but its files lacked some or "
                "all of its earlier writes."
            )


def record_discarded_writes(view: ClusterView, draft: Draft) -> None:
    """Report each loss that the ledger proves, or that a member has noticed."""
    for shard in view.shards:
        status, write = master_status(shard), shard.ledger.get("unreplicated")
        is_known = shard.loss_recorded or shard.index in draft.losses
        if (
            write
            and status
            and stream_of(shard)
            and status.has_write(write["position"]) is False
            and not is_known
        ):
            draft.discards.append((shard.index, _describe_loss(shard, status, write)))
        for server in shard.servers:
            if server.status and _has_unrecorded_discard(view, server):
                draft.discards.append((shard.index, _describe_discard(shard, server.pod.name, server.status)))


def has_unrecorded_loss(view: ClusterView, shard: Shard, server: Server) -> bool:
    """Return whether a member reports lost writes that the stored status lacks."""
    return _has_resumed_with_loss(shard, server) or _has_unrecorded_discard(view, server)


def _has_resumed_with_loss(shard: Shard, server: Server) -> bool:
    return bool(server.status and server.status.data_lost) and server.pod.name not in shard.losses_reported


def _has_unrecorded_discard(view: ClusterView, server: Server) -> bool:
    noticed = discarded_at(server)
    rows = view.seen.status.get("shards") or ()
    members = (one for row in rows for one in row.get("members") or () if one.get("pod") == server.pod.name)
    return bool(noticed) and all(one.get("discardedAt") != noticed for one in members)


def discarded_at(server: Server) -> str:
    """Return when a member last noticed lost writes, or ""."""
    return rfc3339(server.status.discarded_ms / 1000) if server.status and server.status.discarded_ms else ""


def _describe_discard(shard: Shard, pod: str, status: MemberStatus) -> str:
    amount = f"{status.discarded_bytes:,} bytes of " if status.discarded_bytes > 0 else ""
    if status.discarded_cause == "promotion":
        return f"Pod {pod} became the master of shard {shard.index} without at least {amount}writes."
    text = f"Pod {pod} had {amount}writes that shard {shard.index} no longer serves."
    if status.discarded_file:
        return f"{text} They are in its file {status.discarded_file}."
    if status.discarded_cause == "restart":
        return f"{text} The server has restarted since. status.keptCopies names any copy that remains."
    return f"{text} {UNSAVED}"


def _describe_loss(shard: Shard, master: MemberStatus, write: Mapping[str, Any]) -> str:
    size = master.bytes_before(write["position"])
    amount = f"at least {size:,} bytes of the " if size else ""
    return sentences(
        f"The new master of shard {shard.index} lacks {amount}writes that {write['holder']} had at "
        f"{write['at']}.",
        f"The operator first saw a replica fall behind at {write['since']}." if write.get("since") else "",
        "status.keptCopies names any copy that remains.",
    )


def _unreplicated_write(spec: ClusterSpec, shard: Shard, now_s: float) -> Mapping[str, Any] | None:
    """Return a recent write of the master, while a member that could be promoted does not receive writes."""
    master, status = shard.master, master_status(shard)
    if master is None or status is None or not status.last_write or shard.is_synchronous or shard.is_empty:
        return None
    others = max(spec.replicas_per_shard, len(shard.servers) - 1, len(shard.claims) - 1)
    if not status.keys or (len(shard.healthy_replicas) >= others and not status.silent_replicas):
        return None
    write = _witness(master, status.last_write, now_s)
    before = shard.ledger.get("unreplicated") if shard.ledger.get("stream") == stream_of(shard) else None
    if before:
        is_recent = now_s - (seconds(before["at"]) or 0.0) < WITNESS_PERIOD_S
        write = before if is_recent or before["position"] == status.last_write else {**before, **write}
    # The master can vouch for a replica that the operator cannot reach.
    current = {master.node_id, *(status.confirming_ids or (one.node_id for one in shard.healthy_replicas))}
    missed_by = [one.pod.name for one in shard.servers if one.node_id not in current]
    return {"since": write["at"], **write, "missedBy": missed_by}


def _returned_write(shard: Shard, now_s: float) -> Mapping[str, Any] | None:
    """Return the last write of a restarted master whose replica was cut off, and may yet be elected."""
    before = shard.ledger.get("unreplicated") or {}
    is_cut_off = bool(before) or any(one.state is ServerState.UNREACHABLE for one in shard.servers)
    for server in shard.servers if is_cut_off and not shard.is_synchronous else ():
        status = server.status
        if (
            status is None
            or status.loading
            or not (status.slots_at_boot and status.keys and status.last_write)
        ):
            continue
        if not before or (status.has_write(before["position"]) and status.last_write != before["position"]):
            return {**before, **_witness(server, status.last_write, now_s)}
    return None


def _witness(server: Server, position: str, now_s: float) -> Mapping[str, Any]:
    holder = f"volume {server.pod.claim}" if server.pod.claim else f"Pod {server.pod.name}"
    return {"position": position, "holder": holder, "claim": server.pod.claim, "at": rfc3339(now_s)}
