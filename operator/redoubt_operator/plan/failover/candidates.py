"""Choose the replica that takes over in a switchover.

A replica is caught up when it is in sync (`Shard.healthy_replicas`), can take over without a long pause, and
has built its search indexes. Planned changes wait for that state, not only for a running Pod, and therefore
lose no data and fail no query. Among several candidates, the operator prefers the most even spread of
masters, so that rolling updates do not concentrate them.
"""

from collections import Counter
from collections.abc import Iterable
from typing import Final

from redoubt_operator.model.actions import Handover
from redoubt_operator.model.observation import Unknown
from redoubt_operator.plan.core.draft import WAITING_S, Draft, target
from redoubt_operator.plan.core.view import ClusterView, Server, Shard

# A switchover pauses writes until the replica has the remaining stream. An in-sync replica can be 5 s behind,
# and an older master sets no limit. This much takes 8 ms at 1 Gbit/s, and is the default backlog of Redis.
LAG_BYTES_MAX: Final = 1024 * 1024


def lag_bytes(shard: Shard, server: Server) -> int:
    """Return a replica's replication lag as of this observation, or 0 if the lag is unknown."""
    master = shard.master
    if master is None or master.status is None or server.status is None:
        return 0
    return max(0, master.status.repl_offset - server.status.repl_offset)


def caught_up_replicas(shard: Shard, *, is_urgent: bool = False) -> tuple[Server, ...]:
    """Return the in-sync replicas that could take over now. An urgent switchover waits for no index."""
    close = (one for one in shard.healthy_replicas if lag_bytes(shard, one) <= LAG_BYTES_MAX)
    return tuple(one for one in close if is_urgent or not one.is_building_indexes)


def why_not_caught_up(shard: Shard, server: Server) -> str:
    """Return a phrase that explains why a member is not caught up."""
    status = server.status
    if status is None:
        return f"is {server.state.text}"
    if status.loading:
        return "is loading its data"
    if server.pod.is_terminating or status.terminating:
        return "is terminating"
    if status.needs:
        return f"is waiting for {status.needs}"
    if status.syncing or not status.synced:
        return "has not completed its sync"
    if not status.link_up:
        return "has no replication link to its master"
    if server in shard.replicas and server not in shard.healthy_replicas:
        return "has not confirmed its master's writes recently"
    if server.is_building_indexes:
        return "is building its search indexes"
    lag = lag_bytes(shard, server)
    return (
        f"has a replication lag of {lag} bytes" if lag > LAG_BYTES_MAX else "replicates from another master"
    )


def best_candidate(view: ClusterView, among: Iterable[Server]) -> Server | None:
    """Choose a replica: healthy, indexed, fewest masters in the zone and on the node, newest data."""
    masters = [shard.master for shard in view.shards if shard.master is not None]
    zones = Counter(zone_of(view, one) for one in masters)
    nodes = Counter(one.pod.node for one in masters)

    def rank(server: Server) -> tuple[bool, bool, int, int, int, int]:
        offset = server.status.repl_offset if server.status is not None else 0
        spread = zones[zone_of(view, server)], nodes[server.pod.node]
        return (server.may_be_sick, server.is_building_indexes, *spread, -offset, server.serial)

    return min(among, key=rank, default=None)


def is_known_to_masters(view: ClusterView, server: Server) -> bool:
    """Return whether the server and every master know each other, as far as observed.

    Masters do not vote for an unknown node, so an earlier switchover would pause writes without completing.
    """
    if isinstance(server.nodes, Unknown):
        return False
    masters = [shard.master for shard in view.shards if shard.master is not None and not shard.is_empty]
    return all(
        master.node_id in server.known_ids
        and (isinstance(master.nodes, Unknown) or server.node_id in master.known_ids)
        for master in masters
    )


def zone_of(view: ClusterView, server: Server) -> str:
    """Return the zone of a server's node, or "" if the zone is unknown."""
    host = view.host(server)
    return "" if host is None else host.zone


def is_on_cordoned_node(view: ClusterView, server: Server) -> bool:
    """Return whether a server's node is cordoned, or given up while the server runs. Eviction is next."""
    host = view.host(server)
    return host is not None and (host.is_cordoned or (host.is_given_up and server.status is not None))


def switch_over(
    shard: Shard, candidate: Server, because: str, draft: Draft, *, is_leaving: bool = False
) -> None:
    """Start a switchover to `candidate`. `is_leaving` means that the master's Pod is deleted next."""
    assert shard.master is not None
    if draft.awaits_address(candidate) and not draft.awaits_address(shard.master):
        return  # Clients would keep the candidate's Pod IP.
    if candidate.node_id in draft.excluded_ids:
        draft.requeue(WAITING_S)
        return  # Each attempt would pause the writes until its timeout.
    draft.do(Handover(target(shard.master), candidate.node_id, because, shard.index, is_leaving), WAITING_S)
