"""Maintain cluster membership with CLUSTER MEET, replica assignments, role labels and CLUSTER FORGET.

A member's identity is its node ID, never its address. A member whose address changed is met again. New
members are met only after their shard has a master, so that a future master can still get a config epoch. A
node is forgotten only when both its Pod and its volume are certainly gone, and never while it is the only
claimant of a slot.
"""

from collections.abc import Iterable, Mapping
from itertools import combinations
from typing import Final

from redoubt_operator.model import names
from redoubt_operator.model.actions import AssignReplica, Forget, LabelPod, Meet
from redoubt_operator.model.blockers import BlockerReason
from redoubt_operator.model.conditions import ReplicationHealthy, SlotsCovered
from redoubt_operator.model.observation import MemberStatus, Phase, Role, Unknown
from redoubt_operator.model.slots import SlotRange
from redoubt_operator.model.timers import IN_SYNC_MS
from redoubt_operator.plan.core.conditions import age_s, previous_condition
from redoubt_operator.plan.core.draft import WAITING_S, Blocker, Draft, target
from redoubt_operator.plan.core.slot_ownership import covers
from redoubt_operator.plan.core.view import ClusterView, Server, Shard
from redoubt_operator.plan.failover.candidates import lag_bytes
from redoubt_operator.resource import quantity
from redoubt_operator.resource.spec import ClusterSpec

LAGGING_ROLE: Final = "late-replica"
"""The role label of a replica that must get no reads, for example because it exceeds `maxReplicaLag`."""
JOIN_TIMEOUT_S: Final = 15.0  # Joining takes a few reconciles, even on a busy node.
LAG_CHECK_S: Final = 5.0  # Interval between checks of the replication lag.


def assign_replicas(view: ClusterView, shard: Shard, master: Server, draft: Draft) -> None:
    """Make members without a role, or with another master, replicas of this master."""
    assert master.status is not None
    for server in shard.staying:
        status = server.status
        if status is None or server is master or status.loading:
            continue
        mismatch = _replication_problem(server, status, master)
        if not mismatch:
            continue
        known = server.knows(master.node_id)
        if known is None or (known.ip != master.pod.ip and not known.is_master):
            # A rejected assignment would block the CLUSTER MEET that introduces the master.
            draft.requeue(WAITING_S)
            continue
        because = (
            f"Pod {server.pod.name} {mismatch}. The master of shard {shard.index} is Pod {master.pod.name}."
        )
        draft.do(
            AssignReplica(
                target(server),
                max(shard.epoch_seen, master.status.config_epoch, _epoch_followed(server, status)),
                view.seen.lease_transitions,
                master.node_id,
                because,
                shard.index,
            )
        )


def report_unjoined(view: ClusterView, shard: Shard, draft: Draft, now_s: float) -> None:
    """Add a blocker for each running member that has not joined its shard within `JOIN_TIMEOUT_S`."""
    master = shard.master
    if master is None and (not shard.was_formed or any(one.shard == shard.index for one in draft.blockers)):
        return  # Another blocker already reports the cause.
    if master is not None and master.status is not None and master.status.site_dataset_dropped:
        return  # The master keeps its replicas away, because they have the last complete dataset.
    seen = view.seen
    if (
        age_s(seen, SlotsCovered.name, str(previous_condition(seen, SlotsCovered.name).get("status")), now_s)
        < JOIN_TIMEOUT_S
    ):
        return  # The master may be new.
    is_degraded = age_s(seen, ReplicationHealthy.name, "False", now_s) >= JOIN_TIMEOUT_S
    for server in shard.staying:
        status = server.status
        if status is None or server is master or status.loading or status.uptime_ms < JOIN_TIMEOUT_S * 1000:
            continue
        problem = _join_problem(server, status, master)
        if problem and (is_degraded or status.phase is not Phase.ASSIGNED):
            name = server.pod.name
            hint = (
                f"Check the log of Pod {name}, and that the members can reach each other on ports "
                f"{names.PORT_CLIENT} and {names.PORT_BUS}. The operator retries automatically."
            )
            evidence = f"Pod {name} has not joined shard {shard.index}: {problem}."
            draft.block(Blocker(BlockerReason.MEMBER_NOT_JOINED, evidence, hint, shard.index))


def _join_problem(server: Server, status: MemberStatus, master: Server | None) -> str:
    """Describe why a member is not a replica of the master at its current address, or return ""."""
    if master is None:
        is_waiting = status.phase is not Phase.ASSIGNED
        return f"it is in phase {status.phase.value}, and the shard has no master" if is_waiting else ""
    mismatch = _replication_problem(server, status, master)
    problems = [f"it {mismatch}"] if mismatch else []
    if _knows(server, master) is False and not status.link_up:
        problems.append(f"it does not know master {master.pod.name} at {master.pod.ip}")
    if not problems and status.link_down_ms >= JOIN_TIMEOUT_S * 1000 and not status.syncing:
        return f"its replication link to master {master.pod.name} is down"
    return ", and ".join(problems)


def _epoch_followed(server: Server, status: MemberStatus) -> int:
    """Return the config epoch of a member's current master, which may belong to another shard.

    A master that was killed during a slot migration can mistake the target for its replacement. The member
    would reject an assignment with a lower epoch as stale.
    """
    followed = server.knows(status.master_id) if status.master_id else None
    return 0 if followed is None else followed.config_epoch


def label_roles(spec: ClusterSpec, shard: Shard, draft: Draft) -> None:
    """Update the role labels of the Pods, by which the replicas Service selects."""
    for server in shard.servers:
        role = _role_label(shard, server)
        if role == Role.REPLICA.value and (_is_lagging(spec, shard, server, draft) or _fails_reads(server)):
            role = LAGGING_ROLE
        if _is_cut_off(shard, server):
            role = LAGGING_ROLE
        if role and role != server.pod.role_label and not server.pod.is_terminating:
            labels: Mapping[str, str] = {names.LABEL_ROLE: role}
            because = f"Pod {server.pod.name} now has the role {role}."
            draft.actions.append(LabelPod(server.pod.name, server.pod.uid, labels, because, shard.index))


def meet_members(view: ClusterView, draft: Draft) -> None:
    """Introduce members that do not know each other, or that know each other by an old address."""
    serving = [shard.master for shard in view.shards if shard.master is not None and not shard.is_empty]
    hub = serving[0] if serving else None
    if hub is None:
        return
    wanted = [
        shard
        for shard in view.shards
        if not (shard.is_empty and (shard.is_leaving or shard.is_being_removed))
    ]
    masters = [shard.master for shard in wanted if shard.master not in (None, hub)]
    _introduce(hub, [one for one in masters if one is not None], None, draft)
    for shard in wanted:
        members = [one for one in shard.servers if one.status is not None and not one.pod.is_terminating]
        if shard.master is not None:
            _introduce(shard.master, [one for one in members if one is not shard.master], shard.index, draft)
        else:
            _introduce(hub, [one for one in members if one.knows_others], None, draft)


def meet_within_shard(shard: Shard, draft: Draft) -> None:
    """Introduce the returning members of a shard without a master. A proof needs their new addresses."""
    members = [one for one in shard.staying if one.status is not None and one.knows_others]
    for one, other in combinations(members, 2):
        _introduce(one, [other], shard.index, draft)


def forget_removed_members(view: ClusterView, draft: Draft) -> None:
    """Forget the nodes whose Pods and volumes are gone. This requires a complete view.

    A returning member may still hold the claim of a node that has since died. That claim would persist
    against a master with the same config epoch, because resolving an epoch collision needs both nodes.
    """
    serving = [shard for shard in view.shards if not shard.is_empty]
    if not view.is_complete or any(shard.master is None for shard in serving) or _may_return(view):
        return
    members = {server.node_id for server in view.reachable_servers}
    served = _slots_served(view)
    sole_owners = {node_id for node_id, slots in view.owned.items() if not covers(served, slots)}
    # A synchronous successor reclaims granted slots only with a commit, for which it awaits its lost master.
    for status in (shard.master.status for shard in serving if shard.master is not None):
        if status is not None and status.exports:
            sole_owners -= set(status.missing_ids)
    for server in view.reachable_servers:
        master_id = server.status.master_id if server.status is not None else ""
        for node in server.known_nodes:
            if node.node_id in members or node.node_id in sole_owners or node.node_id == master_id:
                continue
            if (node.is_suspected or "noaddr" in node.flags) and not node.is_handshaking:
                because = f"Cluster node {node.node_id} no longer has a Pod or a volume."
                draft.do(Forget(target(server), node.node_id, because, server.shard))


def _may_return(view: ClusterView) -> bool:
    """Return whether a volume is waiting for its Pod, which will return with its old node ID.

    `is_complete` does not cover this case for a shard without slots, whose volumes hold no data.
    """
    mounted = {server.pod.claim for server in view.reachable_servers}
    return any(
        claim.name not in mounted and not claim.is_terminating
        for shard in view.shards
        if not (shard.is_leaving or shard.is_being_removed)
        for claim in shard.claims
    )


def _replication_problem(server: Server, status: MemberStatus, master: Server) -> str:
    """Return a phrase that explains why a member is not a replica of the master, or ""."""
    if status.phase is not Phase.ASSIGNED:
        return f"has no role (phase {status.phase.value})"
    if status.role is Role.MASTER:
        return "still acts as a master"
    if status.master_id != master.node_id:
        return "replicates from another master"
    return ""


def _slots_served(view: ClusterView) -> tuple[SlotRange, ...]:
    """Return the slots that the serving masters claim, regardless of competing claims."""
    masters = [shard.master for shard in view.shards if shard.master is not None]
    lines = (master.knows(master.node_id) for master in masters)
    return tuple(one for line in lines if line is not None for one in line.slots)


def _is_lagging(spec: ClusterSpec, shard: Shard, server: Server, draft: Draft) -> bool:
    """Return whether a replica lags too much for reads. A lagging replica recovers at half the limit."""
    most = None if spec.max_replica_lag is None else quantity.bytes_of(spec.max_replica_lag)
    if most is None:
        return False
    draft.requeue(LAG_CHECK_S)
    is_linked = server.status is not None and server.status.link_up
    return not is_linked or lag_bytes(shard, server) > (
        most // 2 if server.pod.role_label == LAGGING_ROLE else most
    )


def _is_cut_off(shard: Shard, server: Server) -> bool:
    """Return whether a replica would serve outdated reads, because it is no longer in sync."""
    master, status = shard.master, server.status
    if master is None or master.status is None or server in shard.confirming_replicas:
        return False
    if status is None:  # Clients may reach a Pod that the operator cannot reach.
        ids = master.status.confirming_ids
        return server.pod.role_label == Role.REPLICA.value and ids is not None and server.node_id not in ids
    if server.pod.role_label == LAGGING_ROLE:
        return status.role is Role.REPLICA
    # After a failover, all replicas reconnect at once, perhaps just after the master was read. They stay in
    # the Service for that moment.
    if status.link_up:
        return status.may_be_stale or (master.status.confirming_count or 0) < master.status.linked_replicas
    return server.is_synced_replica and status.link_down_ms >= IN_SYNC_MS


def _fails_reads(server: Server) -> bool:
    """Return whether a script blocks a replica, or the replica rebuilds the indexes that clients query.

    A new index does not count. All replicas build it at once, so the Service would lose all its endpoints.
    """
    return server.is_busy or (server.status is not None and server.status.indexes_rebuilding > 0)


def _role_label(shard: Shard, server: Server) -> str:
    if server is shard.master:
        return Role.MASTER.value
    status = server.status
    if shard.master is not None and status is not None and status.phase is Phase.ASSIGNED:
        return Role.REPLICA.value if status.role is Role.REPLICA else ""
    return ""


def _introduce(knowing: Server, others: Iterable[Server], lane: int | None, draft: Draft) -> None:
    """Introduce `knowing` to each of `others` that it does not know at the current address.

    Each side completes its half of a handshake independently. If only one side knows the other, the other
    side gets the MEET. A yielding member keeps its bus port closed, so that member must always connect.
    Two yielding members complete no handshake, but each needs the other's address for its proof.
    """
    for other in others:
        if _is_yielding(other):
            if _knows(other, knowing) is False:
                _meet(other, knowing, lane, draft)
            if _is_yielding(knowing) and _knows(knowing, other) is False:
                _meet(knowing, other, lane, draft)
        elif _knows(knowing, other) is False:
            _meet(knowing, other, lane, draft)
        elif _knows(knowing, other) and _knows(other, knowing) is False:
            _meet(other, knowing, lane, draft)


def _is_yielding(server: Server) -> bool:
    return server.status is not None and server.status.phase is Phase.YIELDING


def _knows(server: Server, other: Server) -> bool | None:
    """Return whether a member knows another member at its current address, or None if that is unknown."""
    if isinstance(server.nodes, Unknown) or not other.pod.ip:
        return None
    known = server.knows(other.node_id)
    return known is not None and known.ip == other.pod.ip


def _meet(server: Server, other: Server, lane: int | None, draft: Draft) -> None:
    """Send CLUSTER MEET, unless the handshake is already in progress."""
    ip = other.pod.ip
    if any(node.is_handshaking and node.ip == ip for node in server.known_nodes):
        draft.requeue(WAITING_S)
        return
    because = f"Pod {server.pod.name} does not know Pod {other.pod.name} at {ip}."
    draft.do(Meet(target(server), ip, names.PORT_CLIENT, names.PORT_BUS, because, lane))
