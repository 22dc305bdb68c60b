"""What an observation shows about a shard without a master: who is dead, who can vote, who has the data.

next_master.py decides with these facts. fenced.py has the proof that an unreachable master is fenced.
"""

from redoubt_operator.model.observation import CONNECTION_REFUSED, Phase, Role, Unknown
from redoubt_operator.model.tie_breaker import State
from redoubt_operator.plan.core.view import ClusterView, Server, ServerState, Shard
from redoubt_operator.plan.failover.quorum import VOTERS_MIN, voter_list


def proof_of_master_death(view: ClusterView, shard: Shard) -> str:
    """Return the evidence that the shard's last master is dead, or "" if there is none."""
    owner_ids = shard.owner_ids
    # A restart ends only the term that the status has recorded. The new process may have won a later one.
    has_later_term = 0 < shard.last_master_epoch < shard.epoch_seen
    # A Pod without a volume has a new node ID, so the ID that the status recorded earlier rules out nothing.
    is_owner_unknown = has_later_term and not any(one.node_id in owner_ids for one in shard.servers)
    for server in shard.unreachable:
        was_restarted = (
            not has_later_term
            and server.recorded_restarts is not None
            and server.pod.container.restart_count > server.recorded_restarts
        )
        if _has_exited(view, server):
            return f"Pod {server.pod.name} refuses connections, and its replicas have lost their link"
        if not was_restarted and (is_owner_unknown or not server.node_id or server.node_id in owner_ids):
            return ""
    for server in shard.servers:
        if server.node_id in owner_ids and server.is_idle_master and server.status and server.status.imports:
            return ""  # Members are read one by one. This one has claimed its first slots since its reply.
        if server.node_id in owner_ids or server.state in (ServerState.DEAD, ServerState.LOST):
            return _how_it_died(server)
    return "its Pod no longer exists"


def _has_exited(view: ClusterView, server: Server) -> bool:
    """Return whether the last master's process has exited, before Kubernetes reports the exit.

    A dead mesh proxy refuses connections too. Only a lease then stops the master when the proxy returns.
    """
    entry = view.tie_breaker.find(server.node_id)
    if entry is None or entry.state in (State.JOINING, State.EXCLUDED):
        return False
    is_refusing = isinstance(server.answer, Unknown) and server.answer.reason == CONNECTION_REFUSED
    has_served = any(
        one.shard == server.shard and one.ended_at_s is None and one.from_pod == server.pod.name
        for one in view.seen.outages
    )
    followers = [one.status for one in view.servers if one.status and one.status.master_id == server.node_id]
    is_lost = bool(followers) and not any(one.link_up for one in followers)
    return is_refusing and has_served and is_lost and len(view.owned) < VOTERS_MIN


def _how_it_died(server: Server) -> str:
    pod = server.pod
    last = pod.container.last_termination
    match server.state:
        case ServerState.REACHABLE:
            return f"Pod {pod.name} restarted and is waiting for a role"
        case ServerState.LOST:
            return f"Pod {pod.name} will not run again"
        case ServerState.UNREACHABLE:
            return f"the container of Pod {pod.name} restarted"
        case _:
            return f"the container of Pod {pod.name} exited: {last.reason if last else 'no reason given'}"


def able_voters(view: ClusterView, *, counts_unreachable: bool) -> set[str]:
    """Return the members whose vote would count. A voter that only the operator cannot reach still votes.

    A master that restarted with its nodes.conf votes over its outgoing bus links.
    """
    listed = voter_list(view)

    def can_vote(server: Server) -> bool:
        if (status := server.status) is None:
            is_unreachable = server.state is ServerState.UNREACHABLE
            return counts_unreachable and is_unreachable and not _has_exited(view, server)
        return status.is_serving or status.slots_at_boot > 0 or status.voter_ids == listed != ()

    return {one.node_id for one in view.servers if can_vote(one)} - view.tie_breaker.excluded_ids


def failover_candidate(view: ClusterView, shard: Shard) -> Server | None:
    """Return the member to propose first. Without a synced replica, every copy must have been observed."""
    if found := exporters(shard):
        return found[0]
    return _best_replica(view, shard) or (newest_copy(shard) if shard.is_complete else None)


def shard_of_lost_owner(view: ClusterView, shard: Shard) -> Shard | None:
    """Return another shard to which the absent owner of this shard's slots may belong.

    An outdated status knows neither a finished migration nor a new master, and leaves the slots here.
    """

    def is_followed(owner_id: str, within: Shard) -> bool:
        return any(one.status and one.status.master_id == owner_id for one in within.servers)

    for other in view.shards:
        owners = (one for one in shard.owner_ids if one in other.owner_ids and not is_followed(one, shard))
        if other is not shard and any(is_followed(one, other) or not other.is_complete for one in owners):
            return other
    return None


def exporters(shard: Shard) -> list[Server]:
    """Return the members that have replaced a synchronous master which was granting the shard's last slots.

    Such a member claims no slots, so no other member follows it.
    """
    idle = (one for one in shard.staying if shard.is_synchronous and one.is_idle_master)
    return [one for one in idle if one.status and one.status.exports]


def _best_replica(view: ClusterView, shard: Shard) -> Server | None:
    """Return the synced replica with the newest data. An excluded replica is the last choice."""
    # Members are read one by one. The newest claim's owner can look like a replica, because it has won since
    # its reply. Promoting any other member would make two masters.
    for one in shard.servers:
        if one.is_synced_replica and one.node_id in shard.owner_ids[:1]:
            return one
    excluded_ids = view.tie_breaker.excluded_ids
    candidates = [one for one in shard.replicas if one.node_id not in excluded_ids] or shard.replicas
    node_ids = {one.node_id for one in candidates}

    def rank(one: Server) -> tuple[bool, int, int, int]:
        assert one.status is not None
        # A follower also reveals a winner if its CLUSTER NODES could not be read.
        return one.status.master_id in node_ids, -one.status.data_epoch, -one.status.repl_offset, one.serial

    return min(candidates, key=rank, default=None)


def newest_copy(shard: Shard) -> Server | None:
    """Return the reachable member with the newest data, in any role."""

    def rank(one: Server) -> tuple[int, int, int, bool, int]:
        copy = one.data_version
        assert copy is not None
        return -copy.data_epoch, -copy.offset, -copy.keys, one.node_id not in shard.owner_ids, one.serial

    return min((one for one in shard.staying if one.data_version is not None), key=rank, default=None)


def member_with_lost_write(shard: Shard, newest: Server) -> Server | None:
    """Return another member that has marked a write beyond the newest copy. Each server checks its own mark.

    Offsets alone cannot show a loss, because a master's pings advance them too.
    """
    copy = newest.data_version
    assert copy is not None
    marks = ((one, one.status) for one in shard.servers if one is not newest and one.status is not None)
    ahead = (
        one for one, mark in marks if (mark.marked_epoch, mark.marked_offset) > (copy.data_epoch, copy.offset)
    )
    return next(ahead, None)


def first_master(shard: Shard) -> Server | None:
    """Choose the master of a shard without data: a partly assigned member, or else the lowest serial."""
    able = [server for server in shard.staying if server.status is not None and not server.status.loading]
    if shard.is_synchronous and shard.replicas:  # Only the most current replica can prove its term.
        return max(shard.replicas, key=lambda one: one.status.repl_offset if one.status else 0)
    return min(able, key=lambda server: (not _is_partly_assigned(server), server.serial), default=None)


def _is_partly_assigned(server: Server) -> bool:
    status = server.status
    assert status is not None
    is_master = status.phase is Phase.ASSIGNED and status.role is Role.MASTER
    return is_master or (status.config_epoch > 0 and not server.knows_others)
