"""Prove from the recorded exclusions that a member has stopped writing, and disregard outdated masters.

Everything here reads the record from the observed status, and never the record that this plan will write.
"""

from collections.abc import Iterable
from dataclasses import replace
from typing import Final

from redoubt_operator.model.observation import Member, Observation, Phase, Unknown
from redoubt_operator.model.tie_breaker import Entry, State
from redoubt_operator.plan.core.view import ClusterView, Server, ServerState, Shard

DEPOSED: Final = "the tie-breaker has excluded this master"
REPLACED: Final = "this master has not heard of its successor"


def fence_state(view: ClusterView, entry: Entry) -> State:
    """Return a member's state according to the current reports of its witnesses."""
    if entry.state is not State.FENCING:
        return entry.state
    record = view.tie_breaker
    wanted = record.witnesses(entry)
    reports = {
        one.node_id: one.status
        for one in view.servers
        if one.node_id in wanted and one.status and one.status.witnesses_version == record.version
    }
    if reports.keys() != wanted or any(entry.node_id not in one.revoked for one in reports.values()):
        return State.FENCING
    return State.FENCED if any(entry.node_id in one.attested for one in reports.values()) else State.EXCLUDED


def is_deposed(view: ClusterView, server: Server) -> bool:
    """Return whether a server still claims the slots that it had when the operator excluded it."""
    entry, status = view.tie_breaker.find(server.node_id), server.status
    return bool(entry and status and status.is_serving and status.config_epoch <= entry.master_epoch)


def without_deposed_masters(view: ClusterView, now_s: float) -> Observation:
    """Return the observation in which no excluded master serves, although the operator may reach it."""
    return _without(view, [one for one in view.servers if is_deposed(view, one)], Unknown(DEPOSED, now_s))


def without_replaced_masters(view: ClusterView, now_s: float) -> Observation:
    """Return the observation in which no master serves whose recorded successor may still have the data.

    No exclusion records a failover after an exit or an election. If the successor then becomes unreachable,
    the tie-breaker would exclude it and release the old master from its witnesses.
    """
    replaced = [shard.master for shard in view.shards if shard.master and _has_absent_successor(view, shard)]
    return _without(view, replaced, Unknown(REPLACED, now_s))


def _has_absent_successor(view: ClusterView, shard: Shard) -> bool:
    # A failover does not wait for the status, so the operator may know a later master than it has stored.
    seen = [(one.from_epoch, one.from_pod) for one in view.seen.outages if one.shard == shard.index]
    last_epoch, last_pod = max([(shard.last_master_epoch, shard.last_master), *seen], key=lambda one: one[0])
    master = shard.master
    successor = next((one for one in shard.servers if one.pod.name == last_pod), None)
    if master is None or master.status is None or successor is None or successor is master:
        return False
    if shard.is_empty and view.is_on_unreachable_node(successor):
        return False  # An idle master serves nothing, and takes a new epoch only with its first slots.
    epoch = master.status.config_epoch
    if successor.status is None:
        return successor.state is not ServerState.LOST and last_epoch > epoch
    return successor.status.slots_at_boot > 0 and successor.status.config_epoch > epoch


def _without(view: ClusterView, masters: Iterable[Server], unknown: Unknown) -> Observation:
    by_uid = {one.pod.uid: one for one in masters}
    if not by_uid:
        return view.seen
    members = (
        _not_serving(view, by_uid[one.pod_uid], one, unknown) if one.pod_uid in by_uid else one
        for one in view.seen.members
    )
    return replace(view.seen, members=tuple(members))


def _not_serving(view: ClusterView, server: Server, member: Member, unknown: Unknown) -> Member:
    assert server.status is not None
    others = (one.status for one in view.shards[server.shard].servers if one.status is not None)
    if any(one.slots_at_boot and one.config_epoch > server.status.config_epoch for one in others):
        # The successor has restarted, and would wait forever for the data of an unreachable member.
        status = replace(server.status, phase=Phase.YIELDING, slots=0, boot_slots=server.status.slots)
        return replace(member, status=status)
    return replace(member, status=unknown, nodes=unknown, config=unknown)


def is_rest_fenced(view: ClusterView, shard: Shard, survivor: Server) -> bool:
    """Return whether a member continues without unreachable or excluded members, all of which are fenced."""
    excluded_ids = view.tie_breaker.excluded_ids
    rest = [
        one for one in shard.servers if one.state is ServerState.UNREACHABLE or one.node_id in excluded_ids
    ]
    return (
        survivor.node_id not in excluded_ids
        and bool(rest)
        and all(is_fenced_member(view, one) for one in rest)
    )


def is_fenced_member(view: ClusterView, server: Server) -> bool:
    """Return whether the tie-breaker has proved that this member's Pod cannot accept writes."""
    entry = view.tie_breaker.find(server.node_id)
    if entry is None or entry.is_returning or entry.pod_uid != server.pod.uid:
        return False
    return fence_state(view, entry) is State.FENCED
