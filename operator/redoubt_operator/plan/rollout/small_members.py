"""Handle the members that Kubernetes has admitted with too little memory for their shard.

A LimitRange or a webhook sets such a limit, so its correction changes no revision. While a member lacks
memory, the plan therefore asks for the dry run of a new Pod. The member counts as outdated as soon as that
Pod is larger and passes member_proof.py, and the rolling update or members/pod_repair.py replaces the member.

A failover promotes a small member like any other, because that member still serves reads and deletions.
The role then moves on to a member with enough memory.

The same dry run keeps a crashed member in its Pod if a new Pod would be too small.
"""

from dataclasses import replace

from redoubt_operator.model.blockers import BlockerReason
from redoubt_operator.model.container_failures import BACK_OFF, lacked_memory
from redoubt_operator.model.observation import Admission, Unknown
from redoubt_operator.plan.config.member_memory import room_bytes
from redoubt_operator.plan.core.conditions import was_current
from redoubt_operator.plan.core.draft import SOON_S, UNHURRIED_S, WAITING_S, Blocker, Draft
from redoubt_operator.plan.core.view import ClusterView, Server, Shard
from redoubt_operator.plan.failover.candidates import (
    best_candidate,
    caught_up_replicas,
    is_known_to_masters,
    is_on_cordoned_node,
    switch_over,
)
from redoubt_operator.plan.members.member_count import is_surplus
from redoubt_operator.plan.members.pod_repair import crash_reason
from redoubt_operator.plan.rollout.member_proof import (
    flaw_of,
    lacks_room,
    memory_flaw,
    memory_shortage,
    outgrown,
    overflow,
)
from redoubt_operator.plan.rollout.rolling_update import replacement_of
from redoubt_operator.plan.sites.group import is_standby
from redoubt_operator.resource.maxmemory import memory_limit_bytes
from redoubt_operator.resource.spec import ClusterSpec


def with_small_members(spec: ClusterSpec, view: ClusterView, draft: Draft, now_s: float) -> ClusterView:
    """Return the view with the Pods for which the API server would now admit a better replacement."""
    small = [one for one in view.servers if _is_admitted_small(spec, view, one, now_s)]
    if not small:
        return view
    draft.dry_run = replacement_of(spec, view, small[0])
    draft.requeue(UNHURRIED_S)
    view = replace(view, pods_admitted_small=frozenset(one.pod.name for one in small))
    admission = view.seen.admission
    if not isinstance(admission, Admission) or admission.revision != view.revision:
        return view
    limit = admission.memory_limit_bytes
    names = (
        one.pod.name
        for one in small
        if room_bytes(spec, limit) > room_bytes(spec, one.pod.memory_limit_bytes)
        and not memory_shortage(spec, view.shards[one.shard], limit)
    )
    return replace(view, pods_undersized=frozenset(names))


def with_irreplaceable_members(spec: ClusterSpec, view: ClusterView, draft: Draft) -> ClusterView:
    """Return the view with the crashed Pods that must restart in place, because that keeps their limit."""
    crashed = [one for one in view.servers if one.pod.container.reason == BACK_OFF]
    admission = view.seen.admission
    if not crashed or memory_limit_bytes(spec) is not None:
        return view
    # A slow webhook must not delay a failover, during which the size of the data is unknown anyway.
    served = [one for one in crashed if view.shards[one.shard].master is not None]
    if served:
        draft.dry_run = replacement_of(spec, view, served[0])
    if isinstance(admission, Unknown):
        return view
    if admission is None or admission.revision != view.revision:
        draft.requeue(SOON_S if served else WAITING_S)
    else:
        limit = admission.memory_limit_bytes
        crashed = [
            one
            for one in crashed
            if room_bytes(spec, limit) < room_bytes(spec, one.pod.memory_limit_bytes)
            and (one not in served or lacks_room(spec, view.shards[one.shard], limit))
        ]
    return replace(view, pods_irreplaceable=frozenset(one.pod.name for one in crashed))


def leave_small_masters(spec: ClusterSpec, view: ClusterView, draft: Draft) -> None:
    """Switch over to an able replica from each master that fails the proof or is outgrown by its data."""
    for shard in view.shards:
        master = shard.master
        if master is None or draft.is_busy(shard.index) or view.is_moving(shard.index):
            continue
        if not (flaw := memory_flaw(spec, view, master) or outgrown(spec, shard, master)):
            continue
        able = (one for one in caught_up_replicas(shard, is_urgent=True) if _can_lead(spec, view, shard, one))
        if candidate := best_candidate(view, able):
            because = f"Switching over to Pod {candidate.pod.name}. Pod {master.pod.name} {flaw.phrase}"
            switch_over(shard, candidate, because, draft)


def memory_flaws(spec: ClusterSpec, view: ClusterView) -> dict[str, str]:
    """Return why no switchover may promote a member, by the name of its Pod."""
    flaws = {one.pod.name: memory_flaw(spec, view, one) for one in view.servers}
    return {name: f"Pod {name} {flaw.phrase}" for name, flaw in flaws.items() if flaw}


def report_small_members(spec: ClusterSpec, view: ClusterView, draft: Draft) -> None:
    """Report a member that lacks memory and stays, unless a halted update already explains the cause."""
    if any(one.reason is BlockerReason.ROLL_HALTED for one in draft.blockers):
        return
    # A single large write can also outgrow the limit in the spec, so only a new generation is judged by it.
    is_new = not was_current(view.seen) and not is_standby(spec, view)
    for one in view.servers:
        stays = one.is_staying and one.pod.revision == view.revision
        flaw = memory_flaw(spec, view, one) or overflow(spec, view, one)
        if is_new and one.pod.memory_limit_bytes == memory_limit_bytes(spec):
            flaw = flaw or outgrown(spec, view.shards[one.shard], one)
        if stays and flaw and one.pod.name not in view.pods_undersized and not is_surplus(spec, view, one):
            evidence = f"Pod {one.pod.name} {flaw.phrase}"
            draft.block(Blocker(BlockerReason.MEMBER_TOO_SMALL, evidence, flaw.hint, one.shard))
            return


def _is_admitted_small(spec: ClusterSpec, view: ClusterView, server: Server, now_s: float) -> bool:
    """Return whether a Pod of the wanted revision may lack memory, under a limit that the spec lacks."""
    pod, last = server.pod, server.pod.container.last_termination
    if pod.revision != view.revision or pod.memory_limit_bytes in (None, memory_limit_bytes(spec)):
        return False
    if not server.is_staying or pod.resize_revision:
        return False
    has_crashed = last is not None and lacked_memory(last) and bool(crash_reason(view, server, now_s))
    shard = view.shards[server.shard]
    is_joining = shard.is_empty and not shard.is_leaving  # Its slots may be waiting for headroom.
    return has_crashed or is_joining or lacks_room(spec, shard, pod.memory_limit_bytes)


def _can_lead(spec: ClusterSpec, view: ClusterView, shard: Shard, replica: Server) -> bool:
    """Leave out the replicas from which another rule would take the role again."""
    is_shunned = replica.may_be_sick or replica.refuses_writes_for_disk or is_on_cordoned_node(view, replica)
    flaw = flaw_of(spec, view, shard, replica) or outgrown(spec, shard, replica)
    return not is_shunned and not flaw and is_known_to_masters(view, replica)
