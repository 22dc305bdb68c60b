"""Maintain the voter list with which three or more members of a Replicated cluster elect their master.

With a voter list, the members replace a dead or unreachable master even while no operator runs. Fewer members
cannot distinguish a dead master from a network partition, so the operator decides (next_master.py).

The operator can crash after any command. The master therefore gets a list first and loses the list last: the
replicas must never be able to elect a master while the current master accepts writes without a majority. A
new list starts only after the old list is cleared. A returning member is updated then, and elects no master
while its list is older than the master's.

The server side is REDOUBT VOTERS (docs/development/protocol-extensions.md).
"""

from redoubt_operator.model.actions import NameVoters
from redoubt_operator.plan.core.draft import Draft, target
from redoubt_operator.plan.core.view import ClusterView, Server, ServerState, Shard
from redoubt_operator.plan.failover.evidence import able_voters
from redoubt_operator.plan.failover.fenced import is_rest_fenced
from redoubt_operator.plan.failover.quorum import VOTERS_MIN, votes_missing
from redoubt_operator.resource.spec import ClusterSpec
from redoubt_operator.resource.topology import Topology


def reconcile_voters(spec: ClusterSpec, view: ClusterView, shard: Shard, draft: Draft) -> None:
    """Set the voter list when all members are healthy, and clear the list when it becomes outdated."""
    master = shard.master
    if spec.topology is not Topology.REPLICATED or master is None or master.status is None:
        return
    others = [(one, one.status) for one in shard.servers if one is not master and one.status is not None]
    listed = master.status.voter_ids
    newest = max((status.voters_version for _, status in others), default=0)
    version = master.status.voters_version
    if version < 0 or master.pod.name in view.pods_with_old_topology:
        return  # An older server version or the Cluster topology has no voter lists.
    behind = [one for one, status in others if 0 <= status.voters_version < version]
    is_whole = _is_fully_healthy(spec, view, shard, master)
    because = (
        "The topology is changing to Cluster."
        if draft.ends_voting
        else _why_outdated(view, shard, master, listed, is_whole)
    )
    if newest > version:
        _clear_voters(
            view, shard, master, newest + 1, "Some members still have an earlier voter list.", draft
        )
    elif listed and because:
        _clear_voters(view, shard, master, version + 1, because, draft)
    elif behind:
        because = f"Pod {master.pod.name} has a newer voter list."
        for server in behind:
            if server.known_ids >= set(listed):
                _send_voters(view, server, version, listed, because, draft)
    elif is_whole and not (listed or draft.ends_voting or draft.is_busy(shard.index)):
        ids = tuple(sorted(one.node_id for one in shard.servers))
        for server in (master, *(one for one, _ in others)):
            _send_voters(
                view,
                server,
                version + 1,
                ids,
                f"The {len(ids)} members can elect a master among themselves.",
                draft,
            )


def _why_outdated(
    view: ClusterView, shard: Shard, master: Server, listed: tuple[str, ...], is_whole: bool
) -> str:
    """Explain why the voter list must be cleared, or return ""."""
    present = {one.node_id: one for one in shard.servers if _has_its_id(one)}
    gone = [node_id for node_id in listed if node_id not in present]
    if gone:
        return f"{len(gone)} of {len(listed)} voters no longer exist."
    if any(one.status is not None and one.status.voters_version < 0 for one in present.values()):
        return "A member runs an older server version that cannot vote."
    if is_rest_fenced(view, shard, master) and votes_missing(
        view, able_voters(view, counts_unreachable=True)
    ):
        return f"Pod {master.pod.name} continues without a majority, because the other voters are fenced."
    heard = [node_id for node_id in listed if present[node_id].state is ServerState.REACHABLE]
    if votes_missing(view, heard) and master.status is not None and not master.status.cluster_ok:
        return f"{len(listed) - len(heard)} of {len(listed)} voters are down, so the master rejects writes."
    if is_whole and {one.node_id for one in shard.servers} != set(listed):
        return "The members no longer match the voter list."
    return ""


def _has_its_id(server: Server) -> bool:
    """Return whether a Pod keeps its known node ID. A new Pod without a volume gets a new ID."""
    is_new = server.state is ServerState.STARTING and not server.pod.claim
    return server.state is not ServerState.LOST and not is_new


def _is_fully_healthy(spec: ClusterSpec, view: ClusterView, shard: Shard, master: Server) -> bool:
    """Return whether exactly the wanted members exist, are healthy, know each other and can vote."""
    count = spec.replicas_per_shard + 1
    ids = {one.node_id for one in shard.servers}
    return (
        count >= VOTERS_MIN
        and len(shard.servers) == count
        and master.is_staying
        and len(shard.healthy_replicas) == count - 1
        and all(one.status is not None and one.status.voters_version >= 0 for one in shard.servers)
        and all(one.known_ids >= ids for one in shard.servers)
        and not any(one.pod.name in view.pods_with_old_topology for one in shard.servers)
    )


def _clear_voters(
    view: ClusterView, shard: Shard, master: Server, version: int, because: str, draft: Draft
) -> None:
    """Clear the list on every member, the master last. Wait while an unreachable member can write."""
    others = [one for one in shard.servers if one is not master]
    if shard.unreachable and not is_rest_fenced(view, shard, master):
        return
    for server in (*others, master):
        if server.status is not None and server.status.voters_version >= 0:
            _send_voters(view, server, version, (), because, draft)


def _send_voters(
    view: ClusterView, server: Server, version: int, ids: tuple[str, ...], because: str, draft: Draft
) -> None:
    if server.pod.name in view.pods_with_old_topology:
        return  # The refusal would end the lane, and with it the update that replaces this member.
    transitions = view.seen.lease_transitions
    draft.do(NameVoters(target(server), version, transitions, ids, because, server.shard))
