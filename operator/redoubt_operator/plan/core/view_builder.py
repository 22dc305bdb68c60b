"""Build the `ClusterView` of an observation.

The servers' replies take precedence. The previous status fills in what an unreachable server cannot report:
its node ID, its restart count and the slots of its shard.
"""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any

from redoubt_operator.model.durability import DurabilityState
from redoubt_operator.model.observation import (
    Claim,
    ContainerState,
    HostNode,
    Member,
    Observation,
    Pod,
    Unknown,
)
from redoubt_operator.model.password_record import RecordSecret
from redoubt_operator.model.slot_migrations import is_planning, read_journal
from redoubt_operator.model.slots import SlotRange, parse_slots
from redoubt_operator.model.tie_breaker import read_record
from redoubt_operator.plan.core.orphaned_slots import OrphanedSlots, orphaned_slots
from redoubt_operator.plan.core.slot_ownership import (
    Owner,
    effective_slots,
    newest_claims,
    overlap,
    slot_ranges,
    without,
)
from redoubt_operator.plan.core.view import ClusterView, Server, ServerState, Shard, matches_storage
from redoubt_operator.plan.manifests.pod_resources import fits_in_place
from redoubt_operator.plan.manifests.pods import USERS_MOUNTED, revision, revision_with_image
from redoubt_operator.resource.shard_count import shard_count, shards_recorded
from redoubt_operator.resource.spec import ClusterSpec
from redoubt_operator.resource.topology import runs_other_topology


def _pods_with_wrong_volume(
    spec: ClusterSpec, pods: tuple[Pod, ...], claims: tuple[Claim, ...]
) -> frozenset[str]:
    found = {claim.name: claim for claim in claims}
    return frozenset(pod.name for pod in pods if not matches_storage(spec, found.get(pod.claim)))


def build_view(
    spec: ClusterSpec, seen: Observation, pods: tuple[Pod, ...], claims: tuple[Claim, ...]
) -> ClusterView:
    """Build the view of an observation whose Pods and PersistentVolumeClaims are known."""
    nodes = None if isinstance(seen.nodes, Unknown) else {node.name: node for node in seen.nodes}
    recorded = shards_recorded(seen.status)
    wanted = revision(spec)
    count = shard_count(spec, recorded, pods, claims, seen.meta.uid)
    rows = _recorded_shards(seen.status)
    members = {member.pod_uid: member for member in seen.members}
    servers = [
        _server(_with_image_in_revision(spec, pod), members.get(pod.uid), nodes, rows)
        for pod in pods
        if pod.owner_uid == seen.meta.uid and pod.shard is not None and pod.serial is not None
    ]
    owners = newest_claims((one.status, one.known_nodes) for one in servers if one.status is not None)
    owned = effective_slots(owners.values())
    by_shard: list[list[Server]] = [[] for _ in range(count)]
    for server in sorted(servers, key=lambda one: (one.shard, one.serial)):
        if server.shard < count:
            by_shard[server.shard].append(server)
    elsewhere, orphaned = _distribute_slots(by_shard, owned, rows, claims)
    founded = recorded if recorded is not None else count
    shards = tuple(
        _shard(
            index,
            by_shard[index],
            pods,
            claims,
            seen,
            owners,
            owned,
            rows.get(index, {}),
            elsewhere[index],
            orphaned.get(index, OrphanedSlots()),
            founded,
            spec,
        )
        for index in range(count)
    )
    statuses = [server.status for server in servers if server.status is not None]
    return ClusterView(
        seen=seen,
        shards=shards,
        nodes=nodes,
        owned=owned,
        revision=wanted,
        template_min=_template_min(spec, seen),
        pods_with_wrong_volume=_pods_with_wrong_volume(spec, pods, claims),
        pods_with_old_topology=frozenset(
            one.pod.name for one in servers if runs_other_topology(spec.topology, one.config)
        ),
        pods_resizable=frozenset(one.pod.name for one in servers if fits_in_place(spec, one.pod, wanted)),
        unseen=_read_failures(seen, servers),
        current_epoch=max((status.current_epoch for status in statuses), default=0),
        shards_recorded=recorded,
        journal=read_journal(seen.status),
        tie_breaker=read_record(seen.status),
        was_planning=is_planning(seen.status),
    )


def _with_image_in_revision(spec: ClusterSpec, pod: Pod) -> Pod:
    whole = revision_with_image(spec, pod.revision, pod.image, is_recorded=pod.is_image_recorded)
    return pod if whole == pod.revision else replace(pod, revision=whole)


def _template_min(spec: ClusterSpec, seen: Observation) -> int:
    """Return the oldest usable Pod template. Without the password record, new Pods get version 1 too."""
    has_record = isinstance(seen.passwords, RecordSecret) and seen.passwords.record is not None
    return USERS_MOUNTED if has_record and spec.auth.needs_internal_users else 1


def _recorded_shards(status: Mapping[str, Any]) -> dict[int, Mapping[str, Any]]:
    rows = status.get("shards") or []
    return {row["shard"]: row for row in rows if isinstance(row, Mapping) and "shard" in row}


def _server(
    pod: Pod,
    member: Member | None,
    nodes: Mapping[str, HostNode] | None,
    rows: Mapping[int, Mapping[str, Any]],
) -> Server:
    assert pod.shard is not None and pod.serial is not None
    nothing = Unknown("the Pod has no IP address yet", pod.created_at_s)
    recorded: Mapping[str, Any] = next(
        (row for row in rows.get(pod.shard, {}).get("members", ()) if row.get("pod") == pod.name), {}
    )
    answer = member.status if member else nothing
    return Server(
        pod=pod,
        shard=pod.shard,
        serial=pod.serial,
        state=_server_state(pod, member, nodes),
        answer=answer,
        status=None if isinstance(answer, Unknown) else answer,
        nodes=member.nodes if member else nothing,
        config=member.config if member else nothing,
        sample=member.sample if member else nothing,
        migrations=member.migrations if member else nothing,
        slot_stats=member.slot_stats if member else nothing,
        recorded_id=recorded.get("nodeId", ""),
        recorded_restarts=recorded.get("restarts"),
    )


def _server_state(pod: Pod, member: Member | None, nodes: Mapping[str, HostNode] | None) -> ServerState:
    if pod.is_finished:
        return ServerState.LOST
    if member is not None and not isinstance(member.status, Unknown):
        return ServerState.REACHABLE
    if nodes is not None and pod.node:
        host = nodes.get(pod.node)
        if host is None or host.is_out_of_service:
            return ServerState.LOST
    if pod.container.state is ContainerState.RUNNING:
        return ServerState.UNREACHABLE
    has_run = pod.container.restart_count > 0 or pod.container.last_termination is not None
    if has_run or pod.container.state is ContainerState.TERMINATED:
        return ServerState.DEAD
    return ServerState.STARTING


def _shard(
    index: int,
    servers: list[Server],
    pods: tuple[Pod, ...],
    claims: tuple[Claim, ...],
    seen: Observation,
    owners: Mapping[str, Owner],
    owned: Mapping[str, tuple[SlotRange, ...]],
    row: Mapping[str, Any],
    elsewhere: tuple[SlotRange, ...],
    orphaned: OrphanedSlots,
    founded: int,
    spec: ClusterSpec,
) -> Shard:
    mine = tuple(claim for claim in claims if claim.shard == index and not claim.is_retired)
    foreign = tuple(pod for pod in pods if pod.shard == index and pod.owner_uid != seen.meta.uid)
    member_ids = {server.node_id for server in servers if server.node_id}
    mine_now = (one for node_id in sorted(member_ids) for one in owned.get(node_id, ()))
    recorded = without(parse_slots(str(row.get("slots", ""))), elsewhere)
    slots = tuple(sorted(mine_now, key=lambda one: one.first)) or recorded or orphaned.slots
    first_split = slot_ranges(founded)[index : index + 1]
    awaits_initial_slots = not slots and bool(first_split) and not overlap(first_split, elsewhere)
    slots = first_split if awaits_initial_slots else slots
    ids = {node_id for node_id, ranges in owned.items() if overlap(slots, ranges)}
    owner_ids = sorted(ids, key=lambda one: (-owners[one].config_epoch, one))
    epochs = [owners[one].config_epoch for one in owner_ids]
    statuses = [server.status for server in servers if server.status is not None]
    epochs += [status.config_epoch for status in statuses if status.slots or status.slots_at_boot]
    mounted = {server.pod.claim for server in servers if server.state is not ServerState.LOST}
    blank = _blank(servers, mine, seen) if recorded else set()
    unseen = _unseen_copies(servers, foreign, blank)
    unseen += [f"Volume {one} may hold these slots and is unread." for one in orphaned.unread_volumes[:1]]
    shard = Shard(
        index=index,
        servers=tuple(servers),
        claims=mine,
        retired=tuple(claim for claim in claims if claim.shard == index and claim.is_retired),
        foreign_pods=foreign,
        slots=slots,
        awaits_initial_slots=awaits_initial_slots,
        is_leaving=index >= spec.shards,
        is_synchronous=spec.durability.is_synchronous and _has_been_synchronous(servers, row),
        is_being_removed=row.get("state") == "Leaving",
        owner_ids=tuple(owner_ids),
        epoch_seen=max(epochs, default=0),
        was_formed=bool(
            recorded
            or (slots and not awaits_initial_slots)
            or owner_ids
            or any(status.slots_at_boot for status in statuses)
        ),
        last_master=row.get("master", ""),
        last_master_epoch=row.get("masterEpoch", 0),
        ledger=row.get("copies") or {},
        kept=tuple(one for one in seen.status.get("keptCopies") or () if one.get("shard") == index),
        loss_recorded=bool(row.get("dataLost")),
        losses_reported=_losses_reported(servers, row),
        unseen=tuple(unseen),
        has_guessed_slots=orphaned.is_guess,
        # A shard without slots has no data, so its volumes hold no copy.
        unmounted=tuple(
            one for one in mine if slots and one.name not in mounted | blank and not one.is_terminating
        ),
    )
    if spec.durability.is_synchronous and _has_synchronous_volumes(shard):
        return replace(shard, is_synchronous=True)
    return shard


def _losses_reported(servers: Sequence[Server], row: Mapping[str, Any]) -> tuple[str, ...]:
    """Return the Pods whose loss the status has recorded. After a restart, a server reports a new loss."""
    recorded = {one["pod"] for one in row.get("members", ()) if one.get("resumedEmpty")}
    same = (one for one in servers if one.recorded_restarts in (None, one.pod.container.restart_count))
    return tuple(one.pod.name for one in same if one.pod.name in recorded)


def _has_synchronous_volumes(shard: Shard) -> bool:
    """Return whether the members stopped as a synchronous shard, which a recreated resource cannot know.

    The last master decides if its volume exists, because a replica can keep a roster after the mode ends.
    """
    statuses = [one.status for one in shard.servers if one.status is not None]
    witnesses = [one for one in statuses if one.slots or one.slots_at_boot] or statuses
    return shard.is_complete and any(one.synchronous_state == "suspended" for one in witnesses)


def _has_been_synchronous(servers: list[Server], row: Mapping[str, Any]) -> bool:
    is_recorded = row.get("durability") not in (None, DurabilityState.ASYNCHRONOUS)
    return is_recorded or any(one.status is not None and one.status.synchronous_replicas for one in servers)


def _distribute_slots(
    by_shard: Sequence[Sequence[Server]],
    owned: Mapping[str, tuple[SlotRange, ...]],
    rows: Mapping[int, Mapping[str, Any]],
    claims: tuple[Claim, ...],
) -> tuple[list[tuple[SlotRange, ...]], dict[int, OrphanedSlots]]:
    """Return for each shard the slots of all other shards, and the orphaned slots that it gets."""
    held: list[tuple[SlotRange, ...]] = []
    vacant: dict[int, Sequence[Server]] = {}
    for index, servers in enumerate(by_shard):
        row = rows.get(index, {})
        ids = sorted({server.node_id for server in servers if server.node_id})
        mine = tuple(one for node_id in ids for one in owned.get(node_id, ()))
        held.append(mine or parse_slots(str(row.get("slots", ""))))
        if not held[index] and row.get("state") != "Leaving":
            vacant[index] = servers
    may_grant = any(slots and _may_have_grant(servers) for slots, servers in zip(held, by_shard, strict=True))
    targets = [
        one for one in vacant if may_grant and rows.get(one, {}).get("state") in ("Joining", "Draining")
    ]
    orphaned = orphaned_slots(vacant, held, owned, claims, targets)
    for index, found in orphaned.items():
        held[index] = found.slots
    elsewhere = [
        tuple(one for other, slots in enumerate(held) if other != index for one in slots)
        for index in range(len(held))
    ]
    return elsewhere, orphaned


def _may_have_grant(servers: Sequence[Server]) -> bool:
    """Return whether a shard lacks a serving master that reports the end of all its slot migrations."""
    return not any(one.is_serving_master and one.status and not one.status.exports for one in servers)


def _blank(servers: list[Server], claims: tuple[Claim, ...], seen: Observation) -> set[str]:
    """Return the names of the claims that cannot be provisioned, and have therefore never held data.

    The caller must know that the shard has run. In a new resource, a pending claim may bind to old data.
    """
    unscheduled = {one.pod.claim for one in servers if one.pod.unschedulable}
    named, refused = {one.pod.claim for one in servers}, {one.shard for one in seen.api_refusals}
    return {
        one.name
        for one in claims
        if one.is_blank
        if one.uid in seen.warnings
        or one.name in unscheduled
        or (one.name not in named and one.shard in refused)
    }


def _unseen_copies(servers: list[Server], foreign: tuple[Pod, ...], blank: set[str]) -> list[str]:
    missing = [f"Pod {pod.name} of an earlier RedoubtCluster still exists." for pod in foreign]
    for server in servers:
        name = server.pod.name
        if server.state is ServerState.LOST:
            continue  # Any volume of the Pod counts as unmounted.
        if server.pod.is_terminating:
            missing.append(f"Pod {name} is terminating.")
        elif server.state is ServerState.UNREACHABLE:
            missing.append(f"Pod {name} is running but unreachable.")
        elif server.state is ServerState.DEAD:
            missing.append(f"The container of Pod {name} has not restarted yet.")
        elif server.state is ServerState.STARTING and server.pod.claim and server.pod.claim not in blank:
            missing.append(f"Pod {name} has not started on volume {server.pod.claim} yet.")
        elif server.status is not None and server.status.loading:
            missing.append(f"Pod {name} is loading its data.")
    return missing


def _read_failures(seen: Observation, servers: list[Server]) -> tuple[str, ...]:
    lists = (
        ("Services", seen.services),
        ("ConfigMaps", seen.config_maps),
        ("PodDisruptionBudgets", seen.budgets),
        ("password Secret", seen.auth),
    )
    unseen = [
        f"The {what} could not be read: {one.reason}" for what, one in lists if isinstance(one, Unknown)
    ]
    for server in servers:
        if isinstance(server.nodes, Unknown) and server.state is ServerState.REACHABLE:
            unseen.append(f"CLUSTER NODES failed on Pod {server.pod.name}: {server.nodes.reason}")
    return tuple(unseen)
