"""Build `status.shards`, with one row for each shard and its members.

Roles, Pods and states are always current. Metrics change at most every 30 seconds, to limit status writes,
and only after a significant change: a percentage moves by five points, the key count doubles or halves, or a
condition flips. The operator's /metrics endpoint has the live values.

The table also persists state across operator restarts: each shard's slots, master and data loss, and each
Pod's last observed node ID and restart count.
"""

from collections.abc import Mapping
from typing import Any, Final

from redoubt_operator.model.observation import CONNECTION_REFUSED, Observation, Phase, Role, Unknown
from redoubt_operator.model.slots import format_slots
from redoubt_operator.plan.copies.ledger import discarded_at
from redoubt_operator.plan.core.draft import Draft
from redoubt_operator.plan.core.view import ClusterView, Server, ServerState, Shard
from redoubt_operator.plan.failover.sick_master import handover_cause
from redoubt_operator.plan.members.pod_repair import is_booting
from redoubt_operator.plan.status.search_status import indexed_percent
from redoubt_operator.resource import quantity

METRICS_PERIOD_S: Final = 30.0
METRICS_STEP: Final = 5  # Percentage points.
KEYS_STEP: Final = 100  # Smaller changes are noise from jobs and locks.
UNLIMITED_BYTES_MIN: Final = 100 << 20  # Without maxmemory, percentages refer to at least this much memory.

METRICS: Final = ("memory", "memoryUsed", "hitRate", "evictedPerSecond", "keys")


def shard_rows(
    view: ClusterView,
    draft: Draft,
    durability: Mapping[int, str],
    has_flipped: bool,
    is_due: bool,
    now_s: float,
) -> tuple[list[Any], bool]:
    """Return the rows, and whether their metrics are newer than in the previous status."""
    before = {
        member.get("pod"): member
        for row in view.seen.status.get("shards") or ()
        for member in row.get("members") or ()
    }
    fresh = {server.pod.name: member_metrics(server) for server in view.servers}
    moved = any(_has_changed(before[pod], fresh[pod]) for pod in fresh if pod in before)
    is_refreshed = is_due and (moved or has_flipped)
    if moved and not is_due:
        draft.requeue(METRICS_PERIOD_S)
    is_newer = False
    rows = []
    for shard in view.shards:
        members = []
        for server in shard.servers:
            old = before.get(server.pod.name, {})
            kept = {name: old[name] for name in METRICS if name in old}
            shown = fresh[server.pod.name] if is_refreshed or not kept else kept
            is_newer = is_newer or shown != kept
            members.append({**_member(shard, server, old, now_s), **shown})
        row = _row(shard, draft)
        if shard.index in durability:
            row["durability"] = str(durability[shard.index])
        rows.append({**row, "members": members})
    return rows, is_newer


def shards_served(status: Mapping[str, Any]) -> dict[int, bool]:
    """Map each shard in a status to whether it is served. Omit joining, leaving and hibernated shards."""
    return {
        int(row["shard"]): row.get("state") not in ("NoMaster", "ClusterDown", "Forming")
        and not any(
            one.get("role") == "master" and one.get("state") == "Busy" for one in row.get("members") or ()
        )
        for row in status.get("shards") or ()
        if row.get("state") not in ("Joining", "Leaving", "Hibernated")
    }


def conditions_held(status: Mapping[str, Any]) -> dict[str, bool]:
    """Map each condition type in a status to whether the condition is true."""
    return {one["type"]: one["status"] == "True" for one in status.get("conditions") or ()}


def member_metrics(server: Server) -> dict[str, Any]:
    """Return a member's metrics from its latest scrape, or {} if there is no scrape."""
    sample = server.sample
    if isinstance(sample, Unknown):
        return {}
    shown: dict[str, Any] = {
        "memoryUsed": _mebibytes(sample.used_memory_bytes),
        "evictedPerSecond": round(sample.evicted_per_s),
        "keys": sample.keys,
    }
    if sample.memory_share is not None:
        shown["memory"] = round(100 * sample.memory_share)
    if sample.hit_ratio is not None:
        shown["hitRate"] = round(100 * sample.hit_ratio)
    return shown


def memory_column(rows: list[Any]) -> str:
    """Return the highest maxmemory usage of any member, for the printer column."""
    shares = [member["memory"] for row in rows for member in row["members"] if "memory" in member]
    return f"{max(shares)}%" if shares else ""


def recorded_restarts(seen: Observation) -> dict[str, int]:
    """Return the restart count of each Pod in the previous status."""
    return {
        member["pod"]: member["restarts"]
        for row in seen.status.get("shards") or ()
        for member in row.get("members") or ()
        if "restarts" in member
    }


def _row(shard: Shard, draft: Draft) -> dict[str, Any]:
    row: dict[str, Any] = {"shard": shard.index, "state": _shard_state(shard, draft)}
    if shard.was_formed and shard.slots and not shard.has_guessed_slots:
        row["slots"] = format_slots(shard.slots)
    master, epoch = shard.last_master, shard.last_master_epoch
    if shard.master is not None and shard.master.status is not None:
        master, epoch = shard.master.pod.name, shard.master.status.config_epoch
    if master:
        row["master"] = master
    if epoch:
        row["masterEpoch"] = epoch
    if shard.master is None and (shard.loss_recorded or shard.index in draft.losses):
        row["dataLost"] = True
    return row


def _shard_state(shard: Shard, draft: Draft) -> str:
    if draft.is_hibernating and shard.master is None:
        return "Hibernated"
    if shard.index in draft.removing:
        return "Leaving"
    if shard.is_leaving:
        return "Draining"
    if shard.is_empty:
        return "Joining"
    if shard.master is not None:
        return "Serving" if shard.master.status is None or shard.master.status.cluster_ok else "ClusterDown"
    return "NoMaster" if shard.was_formed else "Forming"


def _member(shard: Shard, server: Server, old: Mapping[str, Any], now_s: float) -> dict[str, Any]:
    pod = server.pod
    member: dict[str, Any] = {"pod": pod.name, "state": _state(shard, server, now_s)}
    role = _role(shard, server)
    if role:
        member["role"] = role
    if pod.node:
        member["node"] = pod.node
    if server.node_id:
        member["nodeId"] = server.node_id
    if server.state is ServerState.REACHABLE:
        member["restarts"] = pod.container.restart_count
    elif "restarts" in old:
        member["restarts"] = old["restarts"]
    if server.status.data_lost if server.status else _may_still_run(server) and old.get("resumedEmpty"):
        member["resumedEmpty"] = True
    if (percent := indexed_percent(server)) is not None:
        member["indexedPercent"] = percent
    if server.status is not None and server.status.diverged:
        member["divergedCopy"] = server.status.diverged
    if cause := handover_cause(server) if server.status else old.get("handedOver"):
        member["handedOver"] = cause
    if at := discarded_at(server) or old.get("discardedAt"):
        member["discardedAt"] = at
    return member


def _may_still_run(server: Server) -> bool:
    """Return whether a server that gave no reply may only be slow."""
    is_refusing = isinstance(server.answer, Unknown) and server.answer.reason == CONNECTION_REFUSED
    return server.state is ServerState.UNREACHABLE and not is_refusing


def _role(shard: Shard, server: Server) -> str:
    if server is shard.master:
        return Role.MASTER.value
    if server.status is not None and server.status.phase is Phase.ASSIGNED:
        return server.status.role.value if server.status.role is Role.REPLICA else ""
    return ""


def _state(shard: Shard, server: Server, now_s: float) -> str:
    status = server.status
    if server.pod.is_terminating:
        return "Terminating"
    if status is None:
        return "Starting" if is_booting(server, now_s) else server.state.value.capitalize()
    if status.loading:
        return "Loading"
    if status.phase is not Phase.ASSIGNED:
        return status.phase.value.capitalize()
    if server.is_busy:
        return "Busy"
    if server is shard.master:
        return "Serving"
    if server in shard.healthy_replicas:
        return "InSync"
    if shard.master is not None and status.master_id != shard.master.node_id:
        return "Astray"
    is_joining = shard.is_synchronous and status.link_up
    return "Syncing" if status.syncing or not status.synced or is_joining else "LinkDown"


def _has_changed(before: Mapping[str, Any], fresh: Mapping[str, Any]) -> bool:
    fewer, more = sorted((before.get("keys", 0), fresh.get("keys", 0)))
    if more - fewer >= max(fewer, KEYS_STEP) and "keys" in fresh:
        return True
    if "memory" not in fresh and "memoryUsed" in fresh:
        # Without maxmemory there is no percentage, but `kubectl redoubt check` relies on the usage.
        less, most = sorted(quantity.bytes_of(one.get("memoryUsed", "0")) or 0 for one in (before, fresh))
        if 100 * (most - less) >= METRICS_STEP * max(most, UNLIMITED_BYTES_MIN):
            return True
    return any(
        name in before and name in fresh and abs(fresh[name] - before[name]) >= METRICS_STEP
        for name in ("memory", "hitRate")
    )


def _mebibytes(number: int) -> str:
    return f"{round(number / 2**20)}Mi"
