"""Keep each shard at the wanted number of members.

Creating a Pod is always safe and needs no complete view. A Pod for an existing volume takes the volume's
serial, because the same member returns. Removing a Pod requires a serving master, a complete view and synced
replicas that stay. Removing its volume also requires a snapshot on the master.

A shard without replicas gets a temporary replica when its only Pod is outdated or on a cordoned node, so that
a switchover can precede the deletion. A synchronous shard gets one if its writes need every replica.
With `spec.update.surge`, other shards get one during their update (rollout/surge.py).
A shard also gets one while a member moves to another node (placement/member_moves.py).
A member with the last working template stands in for each Pod that halts a rolling update.
"""

import math
from collections.abc import Iterable
from typing import Final

from redoubt_operator.model import names
from redoubt_operator.model.actions import CreateClaim, CreatePod, DeleteClaim
from redoubt_operator.model.blockers import BlockerReason
from redoubt_operator.model.file_actions import SaveSnapshot
from redoubt_operator.model.observation import Claim
from redoubt_operator.plan.auth.passwords import is_record_ours
from redoubt_operator.plan.core.deletion_hints import retained_volumes_hint
from redoubt_operator.plan.core.draft import SOON_S, WAITING_S, Blocker, Draft, pod_deletion, target
from redoubt_operator.plan.core.messages import named
from redoubt_operator.plan.core.pinned_members import pinned_during_drain
from redoubt_operator.plan.core.view import ClusterView, Server, ServerState, Shard, matches_storage
from redoubt_operator.plan.failover.candidates import is_on_cordoned_node, zone_of
from redoubt_operator.plan.manifests import objects, pods
from redoubt_operator.plan.manifests.pods import GRACE_PERIOD_S
from redoubt_operator.plan.owned.disruption_budgets import allows_eviction
from redoubt_operator.plan.owned.volumes import attainable_size
from redoubt_operator.resource.directives import has_save_points
from redoubt_operator.resource.spec import ClusterSpec

RETURN_GRACE_S: Final = 30.0  # How long to wait for a terminating Pod beyond its grace period.


def members_wanted(spec: ClusterSpec, view: ClusterView, shard: Shard) -> int:
    """Return the wanted member count, including a temporary replica and members for unmounted volumes."""
    if shard.is_empty and (shard.is_leaving or shard.is_being_removed):
        return 0
    wanted = _regular_members(spec, view, shard)
    if shard.is_synchronous:
        wanted = max(wanted, _members_for_proof(shard))
    elif shard.master is None:
        wanted = max(wanted, _members_for_volumes(shard, shard.claims))
    return wanted


def _members_for_volumes(shard: Shard, claims: Iterable[Claim]) -> int:
    """Return the member count at which each of these volumes has a Pod.

    While the shard waits, no rolling update replaces the members that have none of the volumes.
    """
    usable = {one.name for one in claims if not one.is_terminating}
    if not shard.unmounted:
        return len(usable)
    return len(usable) + sum(one.pod.claim not in usable for one in shard.staying)


def _regular_members(spec: ClusterSpec, view: ClusterView, shard: Shard) -> int:
    is_adding = shard.index in view.surge.shards or bool(view.move_in(shard.index).hostnames)
    temporary = int(needs_temporary_replica(spec, view, shard) or is_adding)
    stand_ins = 0 if shard.master is None else len(view.failing_members(shard))
    return spec.members_per_shard + max(temporary, stand_ins) + len(pinned_during_drain(view, shard))


def needs_temporary_replica(spec: ClusterSpec, view: ClusterView, shard: Shard) -> bool:
    """Return whether a shard cannot replace a member without an additional replica."""
    if shard.master is None:
        return False
    # A replica that is added during a pause of the update would be outdated too, and only use up the quota.
    is_paused = view.fallback is not None and view.fallback.is_paused
    is_updating = not is_paused or len(shard.staying) > spec.members_per_shard
    if shard.is_synchronous and spec.replicas_per_shard == spec.durability.replicas:
        return any(_will_leave(view, one, is_updating) for one in shard.staying)
    return spec.replicas_per_shard == 0 and _will_leave(view, shard.master, is_updating)


def _will_leave(view: ClusterView, server: Server, is_updating: bool) -> bool:
    """A drifted node still accepts Pods, so the additional replica only lets Karpenter begin its drain."""
    host = view.host(server)
    is_drained = is_on_cordoned_node(view, server) or (host is not None and host.is_drifted)
    return is_drained or (is_updating and is_outdated(view, server))


def _needs_every_volume(shard: Shard) -> bool:
    """Return whether the shard waits for a member that any volume may hold, whatever spec.storage says.

    No member is forgotten until every volume has been read, and no volume is deleted until the shard serves.
    """
    master = shard.master
    if master is None or master.status is None:
        return True
    return not set(master.status.missing_ids) <= {one.node_id for one in shard.servers}


def _members_for_proof(shard: Shard) -> int:
    """Return how many volumes need a Pod while a synchronous shard waits for a member, or else 0."""
    if not _needs_every_volume(shard):
        return 0
    stuck = {one.pod.claim for one in shard.servers if one.pod.is_terminating}
    return _members_for_volumes(shard, (one for one in shard.claims if one.name not in stuck))


def is_outdated(view: ClusterView, server: Server) -> bool:
    """Return whether a rolling update must replace a Pod.

    The cause is an old revision, the wrong volume, the old topology, a refused resize, too little admitted
    memory, or an old Pod template when a newer template is required or approved.
    """
    if server.pod.name in view.pods_deferred:
        return False
    if server.pod.name in view.pods_with_wrong_volume or server.pod.name in view.pods_with_old_topology:
        return True
    if server.pod.name in view.pods_undersized:
        return True
    if server.pod.template < view.template_min or is_resize_refused(view, server):
        return True
    if server.pod.revision != view.revision and server.pod.name not in view.pods_resizable:
        return True
    approved = view.seen.meta.annotations.get(names.ANNOTATION_APPROVED_TEMPLATE, "").strip()
    return approved in map(str, range(server.pod.template + 1, pods.TEMPLATE + 1))


def is_resize_refused(view: ClusterView, server: Server) -> bool:
    """Return whether the in-place resize to the wanted revision was refused."""
    return server.pod.is_resize_refused and server.pod.resize_revision == view.revision


def must_be_replaced(view: ClusterView, server: Server) -> bool:
    """Return whether a Pod is outdated or on a cordoned node."""
    return is_outdated(view, server) or is_on_cordoned_node(view, server)


def create_missing_pods(
    spec: ClusterSpec, view: ClusterView, shard: Shard, draft: Draft, now_s: float
) -> None:
    """Create the missing members, reusing unmounted volumes first.

    A quota may have no room for all Pods, and a shard without a master waits for every volume with data. A
    new member therefore comes last, and waits while another member is about to return to its volume.
    """
    if spec.storage is None and shard.master is None and shard.unmounted:
        draft.block(_storage_missing(shard))
        return
    cut_off = _cut_off(spec, view, shard)
    present = [
        one
        for one in shard.servers
        if (one not in cut_off if one.is_staying else _will_free_volume(one, now_s))
    ]
    missing = members_wanted(spec, view, shard) - len(present) if draft.can_create_pods else 0
    missing -= sum(bool(pod.claim) for pod in shard.foreign_pods if shard.master is None)
    taken = {one.serial for one in shard.servers} | {
        pod.serial for pod in shard.foreign_pods if pod.serial is not None
    }
    regular = _regular_members(spec, view, shard)
    if fallback := view.fallback_for(shard.index):
        spec = fallback.spec
    # Two servers on one volume would corrupt its files.
    mounted = {one.pod.claim for one in shard.servers} | {pod.claim for pod in shard.foreign_pods}
    orphans = sorted(
        (
            claim
            for claim in shard.claims
            if claim.name not in mounted
            and not claim.is_terminating
            and (_needs_every_volume(shard) or matches_storage(spec, claim))
        ),
        key=lambda claim: (claim.is_blank, claim.serial or 0),
    )
    claimed = {claim.serial for claim in (*shard.claims, *shard.retired) if claim.serial is not None}
    # A member beyond the regular count exists only to mount a volume. A new volume would raise that need.
    reusable = 0 if spec.storage is None else len(orphans)
    missing = min(missing, max(regular - len(present), reusable))
    if not all(one.is_staying for one in present):
        missing = min(missing, sum(not one.is_blank for one in orphans))
    for _ in range(missing):
        if spec.storage is not None and orphans:
            claim = orphans.pop(0)
            is_free = claim.serial not in taken and not _is_name_taken(view, shard, claim.serial)
            serial = (
                claim.serial
                if is_free and claim.serial is not None
                else _free_serial(view, shard, taken | claimed)
            )
            because = f"Starting a Pod on existing volume {claim.name} of shard {shard.index}."
            _create(spec, view, shard, serial, claim.name, because, draft)
        else:
            serial = _free_serial(view, shard, taken | claimed)
            because = (
                f"Adding a Pod because shard {shard.index} has {len(present)} of {len(present) + missing} "
                "members."
            )
            _create_new(spec, view, shard, serial, because, draft)
        taken.add(serial)


def _storage_missing(shard: Shard) -> Blocker:
    volumes = [one.name for one in shard.unmounted]
    return Blocker(
        BlockerReason.STORAGE_MISSING,
        f"An earlier spec or cluster left {named('volume', volumes)}, but spec.storage is not set.",
        retained_volumes_hint(volumes),
        shard.index,
        is_transient=True,  # The garbage collector may be about to delete the volumes.
    )


def _free_serial(view: ClusterView, shard: Shard, used: set[int]) -> int:
    """Return the lowest unused serial whose Pod and volume names no foreign object has taken."""
    serial = free_serial(used)
    while _is_name_taken(view, shard, serial):
        used = used | {serial}
        serial = free_serial(used)
    return serial


def _is_name_taken(view: ClusterView, shard: Shard, serial: int | None) -> bool:
    if serial is None:
        return False
    cluster = view.seen.meta.name
    wanted = {
        ("Pod", names.pod_name(cluster, shard.index, serial)),
        ("PersistentVolumeClaim", names.volume_name(cluster, shard.index, serial)),
    }
    return any((one.kind, one.name) in wanted for one in view.seen.foreign)


def remove_surplus_member(spec: ClusterSpec, view: ClusterView, shard: Shard, draft: Draft) -> None:
    """Remove one surplus member, or the volume of a removed member."""
    wanted = members_wanted(spec, view, shard)
    if not shard.has_proven_master or shard.unseen:
        return
    if len(shard.staying) <= wanted:
        if len(shard.staying) == wanted and len(shard.healthy_replicas) == wanted - 1:
            _delete_volumes(spec, shard, draft)
        return
    victim = next(iter(_removable(spec, view, shard, wanted)), None)
    if victim is None:
        draft.block(
            Blocker(
                BlockerReason.REPLICA_NOT_REMOVED,
                f"Shard {shard.index} has {len(shard.staying)} members instead of {wanted}, but too few of "
                "the remaining replicas are in sync to remove a member.",
                "Wait for the replicas to catch up. If this persists, check their logs.",
                shard.index,
                is_transient=True,
            )
        )
        return
    is_counted = victim in shard.healthy_replicas  # The budget does not count an unhealthy replica.
    if is_counted and not allows_eviction(spec, view, shard):
        draft.requeue(SOON_S)
        return
    because = (
        f"Removing Pod {victim.pod.name} because shard {shard.index} has {len(shard.staying)} members "
        f"instead of {wanted}."
    )
    draft.do(pod_deletion(victim, because, uses_eviction=is_counted), WAITING_S)


def is_surplus(spec: ClusterSpec, view: ClusterView, server: Server) -> bool:
    """Return whether a member is among those that its shard removes."""
    shard = view.shards[server.shard]
    wanted = members_wanted(spec, view, shard)
    excess = max(0, len(shard.staying) - wanted)
    return server in _removable(spec, view, shard, wanted)[:excess]


def _removable(spec: ClusterSpec, view: ClusterView, shard: Shard, wanted: int) -> list[Server]:
    """Return the replicas that the shard can spare, in the order of their removal.

    Prefer a Pod that must be replaced anyway, then the one with the least memory, then the highest serial.
    After a surge, the members that stay must cover as many zones and nodes as possible.
    """

    def rank(server: Server) -> tuple[bool, float, int, int, int]:
        rest = [one for one in shard.staying if one is not server]
        zones, nodes = spread_of(view, rest) if spec.uses_surge else (0, 0)
        limit = server.pod.memory_limit_bytes or math.inf
        return not must_be_replaced(view, server), limit, -zones, -nodes, -server.serial

    others = [one for one in shard.staying if one is not shard.master]
    if leaving_uid := view.move_in(shard.index).leaving_uid:
        others = [one for one in others if one.pod.uid == leaving_uid]
    needed = max(min(wanted - 1, 1), shard.replicas_required)
    spare = (one for one in others if sum(each is not one for each in shard.healthy_replicas) >= needed)
    return sorted(spare, key=rank)


def spread_of(view: ClusterView, servers: Iterable[Server]) -> tuple[int, int]:
    """Count the zones and the nodes in which these members run."""
    placed = [one for one in servers if one.pod.node]
    return len({zone_of(view, one) for one in placed}), len({one.pod.node for one in placed})


def _delete_volumes(spec: ClusterSpec, shard: Shard, draft: Draft) -> None:
    """Until the master has saved, a removed member's volume may have the only snapshot."""
    master = shard.master
    takes_snapshots = spec.storage is not None and has_save_points(spec)
    status = master.status if master is not None and master.pod.claim and takes_snapshots else None
    if master is not None and status is not None and status.saves == 0 and shard.unmounted:
        draft.requeue(WAITING_S)
        if not status.saving and not status.write_error:  # The server repeats a failed save by itself.
            because = f"Saving a snapshot on Pod {master.pod.name} before an unused volume is deleted."
            draft.do(SaveSnapshot(target(master), because, shard.index), WAITING_S)
        return
    for claim in shard.unmounted:
        because = (
            f"Deleted PersistentVolumeClaim {claim.name} of a removed member. All remaining members are in "
            "sync."
        )
        draft.do(DeleteClaim(claim.name, claim.uid, claim.resource_version, because, shard.index), WAITING_S)


def awaiting_stand_in(spec: ClusterSpec, view: ClusterView, shard: Shard) -> list[Server]:
    """Return the Pods on lost nodes, if the shard needs a new member only until those Pods return."""
    cut_off = _cut_off(spec, view, shard)
    lost = [one for one in shard.servers if one.state is ServerState.LOST and not one.pod.is_terminating]
    missing = members_wanted(spec, view, shard) - len(shard.staying) + len(cut_off)
    return lost + cut_off if 0 < missing <= len(lost + cut_off) else []


def _cut_off(spec: ClusterSpec, view: ClusterView, shard: Shard) -> list[Server]:
    """Return the members on unreachable nodes, for each of which the shard needs another member.

    A Pod that tolerates every taint can land on such a node again, so only a few that never ran count.
    """
    lost = [one for one in shard.staying if view.is_on_unreachable_node(one)]
    unstarted = [one for one in lost if one.state is ServerState.STARTING]
    return [one for one in lost if one not in unstarted[spec.members_per_shard :]]


def _will_free_volume(server: Server, now_s: float) -> bool:
    """Return whether a terminating Pod will soon release its volume for a replacement."""
    pod = server.pod
    if not pod.claim:
        return False
    if server.state is ServerState.LOST or pod.deleting_since_s is None:
        return True
    grace_s = pod.grace_period_s if pod.grace_period_s is not None else GRACE_PERIOD_S
    return now_s < pod.deleting_since_s + grace_s + RETURN_GRACE_S


def _create_new(
    spec: ClusterSpec, view: ClusterView, shard: Shard, serial: int, because: str, draft: Draft
) -> None:
    claim_name = ""
    if spec.storage is not None:
        manifest = objects.claim(spec, view.seen.meta, shard.index, serial, attainable_size(view, shard))
        claim_name = names.volume_name(view.seen.meta.name, shard.index, serial)
        draft.do(CreateClaim(manifest, because, shard.index), WAITING_S)
    _create(spec, view, shard, serial, claim_name, because, draft)


def _create(
    spec: ClusterSpec,
    view: ClusterView,
    shard: Shard,
    serial: int,
    claim_name: str,
    because: str,
    draft: Draft,
) -> None:
    if view.fallback_for(shard.index):
        because += " The Pod has the last working template, because the rolling update is halted."
    manifest = pods.pod(
        spec, view.seen.meta, shard.index, serial, claim_name, mounts_record=is_record_ours(view.seen)
    )
    if hostnames := view.move_in(shard.index).hostnames:
        manifest = pods.preferring_nodes(manifest, hostnames)
    draft.do(CreatePod(manifest, because, shard.index), WAITING_S)


def free_serial(taken: Iterable[int]) -> int:
    """Return the lowest serial that is not in `taken`."""
    used = frozenset(taken)
    return next(serial for serial in range(len(used) + 1) if serial not in used)
