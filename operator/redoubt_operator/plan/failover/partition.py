"""Choose the members to exclude when broken links stop a shard and the servers cannot help themselves.

The evidence is the members' unanswered PINGs. A member that only the operator cannot reach is never excluded
for that reason. Leases keep every choice to one writer (fenced.py). A master that still holds its leases and
reaches none of the remaining replicas is never excluded, because the loss would grow with the age of the cut.
"""

from collections.abc import Iterator

from redoubt_operator.model.tie_breaker import Record, State
from redoubt_operator.model.timers import ELECTED_MS, LASTING_MS, LOST_MS, NODE_TIMEOUT_MS, SYMPTOM_MS
from redoubt_operator.plan.core.view import ClusterView, Server, ServerState, Shard
from redoubt_operator.plan.failover.quorum import voters, votes_missing


def broken_links(view: ClusterView) -> dict[frozenset[str], int]:
    """Return the age of each broken link, by the node IDs of its ends."""
    links: dict[frozenset[str], int] = {}
    # A member that is down or yielding refuses connections too. Otherwise something in between does that.
    running = {one.node_id for one in view.servers if one.state is ServerState.UNREACHABLE}
    for server in view.servers:
        if server.status is None or server.is_busy:  # A server reads no PONG while a script runs.
            continue
        refusing = {one: age_ms for one, age_ms in server.status.refusing_ms.items() if one in running}
        for node_id, age_ms in (refusing | server.status.unanswered_ms).items():
            link = frozenset((server.node_id, node_id))
            links[link] = max(age_ms, links.get(link, 0))
    ailing = {one.node_id for one in view.servers if one.status and one.status.symptom}
    return {link: age_ms for link, age_ms in links.items() if age_ms >= SYMPTOM_MS or not link & ailing}


class Partition:
    """The broken links among the active members of a record."""

    def __init__(self, view: ClusterView, record: Record) -> None:
        self.view = view
        self.record = record
        self.entries = {one.node_id: one for one in record.active}
        self.servers = {one.node_id: one for one in view.servers if one.node_id in self.entries}
        self.links = {link: age for link, age in broken_links(view).items() if link <= self.servers.keys()}
        self.age_ms = max(self.links.values(), default=0)
        self.ends = frozenset(node_id for link in self.links for node_id in link)
        self.unreachable = frozenset(one.node_id for one in self.servers.values() if one.status is None)
        reachable = self.servers.keys() - self.unreachable
        self.lost = frozenset(
            one
            for one in self.unreachable
            if all(frozenset((one, other)) in self.links for other in reachable)
        )
        self.voters = (voters(view) & {one.node_id for one in view.servers}) - record.excluded_ids
        self.masters = [
            (shard, self.servers[one])
            for shard in view.shards
            for one in shard.owner_ids[:1]
            if one in self.servers
        ]

    def losing_side(self) -> frozenset[str]:
        """Return the node IDs to exclude now."""
        if not self.links:
            return frozenset()
        starving = [one.node_id for _, one in self.masters if one.status and self._lacks_witness(one)]
        stuck = self.stuck_shards()
        for side in self._ranked_sides():
            if self._sole_writers(side):
                continue
            if any(one not in side for one in starving):
                # A witness that answers the operator may only be behind a lossy link.
                return side if self._is_due() or side <= self.lost else frozenset()
            if self._can_fence(side):
                if any(self._survives(shard, side) for shard in stuck):
                    return side
                if not stuck:
                    return side if self.age_ms >= LASTING_MS and side <= self.lost else frozenset()
        if starving and self.age_ms >= NODE_TIMEOUT_MS:
            # No side can be fenced, but a master can always be released from its witnesses.
            witnesses = self.record.witnesses(self.entries[starving[0]])
            return frozenset(one for one in witnesses if not self._are_linked(one, starving[0]))
        return frozenset()

    def stuck_shards(self) -> list[Shard]:
        """Return the shards that the broken links have stopped for good."""
        return [shard for shard, one in self.masters if self._is_due() and self._is_stuck(shard, one)]

    def spared_masters(self) -> list[Server]:
        """Return the masters whose writes prevent the exclusion of the best side."""
        return next((self._sole_writers(side) for side in self._ranked_sides()), [])

    def _is_due(self) -> bool:
        is_reported = self.lost == self.unreachable and self._explains_all(self.lost)
        return self.age_ms >= (LOST_MS if is_reported else NODE_TIMEOUT_MS)

    def _sole_writers(self, side: frozenset[str]) -> list[Server]:
        """Return the side's masters that still accept writes which reach no remaining replica."""
        return [
            master
            for shard, master in self.masters
            if master.node_id in side
            and not shard.is_synchronous
            and self._has_leases(master)
            and not self._reaches_replica(shard, master, side)
        ]

    def _can_fence(self, side: frozenset[str]) -> bool:
        """Return whether these members obey their leases, and none can renew the lease of another."""
        entries = [self.entries[one] for one in side]
        return len({one.domain for one in entries}) == 1 and all(one.state is State.ARMED for one in entries)

    def _are_linked(self, first: str, second: str) -> bool:
        return not (first in self.lost or second in self.lost or frozenset((first, second)) in self.links)

    def _voters_linked_to(self, server: Server) -> set[str]:
        return {one for one in self.voters if self._are_linked(one, server.node_id)}

    def _lacks_witness(self, server: Server) -> bool:
        witnesses = self.record.witnesses(self.entries[server.node_id])
        cut = [one for one in witnesses if not self._are_linked(one, server.node_id)]
        return bool(cut) and (
            len(cut) == len(witnesses) or bool(server.status and server.status.lease_expired)
        )

    def _has_leases(self, master: Server) -> bool:
        return not votes_missing(self.view, self._voters_linked_to(master)) and not self._lacks_witness(
            master
        )

    def _is_stuck(self, shard: Shard, master: Server) -> bool:
        """Return whether a master cannot serve, and no replica can be elected in its place."""
        if self._has_leases(master):
            return False
        confirming = self._voters_linked_to(master)
        return self.age_ms >= ELECTED_MS or all(
            votes_missing(self.view, self._voters_linked_to(replica) - confirming)
            for replica in shard.replicas
            if replica.node_id in self.servers and not self._lacks_witness(replica)
        )

    def _ranked_sides(self) -> list[frozenset[str]]:
        return sorted(filter(self._explains_all, self._sides()), key=self._cost)

    def _sides(self) -> Iterator[frozenset[str]]:
        """Yield the unreachable members, and the affected members of each Pod, node and domain."""
        yield self.unreachable
        affected = [self.servers[one] for one in sorted(self.ends | self.unreachable)]
        for server in affected:
            domain = self.entries[server.node_id].domain
            yield frozenset((server.node_id,))
            yield frozenset(one.node_id for one in affected if one.pod.node == server.pod.node)
            yield frozenset(one.node_id for one in affected if self.entries[one.node_id].domain == domain)

    def _explains_all(self, side: frozenset[str]) -> bool:
        """Return whether the remaining members reach each other, and the operator can instruct them."""
        return all(link & side for link in self.links) and self.ends & self.unreachable <= side

    def _survives(self, shard: Shard, side: frozenset[str]) -> bool:
        copies = (one for one in shard.servers if one.is_serving_master or one.is_synced_replica)
        return any(one.node_id in self.servers and one.node_id not in side for one in copies)

    def _gives_up_writes(self, shard: Shard, side: frozenset[str]) -> bool:
        """Return whether the side has a running master whose last writes reached no remaining replica."""
        master = shard.master
        return bool(master and master.node_id in side and not self._reaches_replica(shard, master, side))

    def _reaches_replica(self, shard: Shard, master: Server, side: frozenset[str]) -> bool:
        staying = (one.node_id for one in shard.replicas if one.node_id not in side)
        return any(self._are_linked(master.node_id, one) for one in staying)

    def _cost(self, side: frozenset[str]) -> tuple[int, int, int, int, int, int, list[str]]:
        """Rank a side. Reports arrive one by one, so a second exclusion should continue the first."""
        fencing = {one.domain for one in self.record.entries if one.state is State.FENCING}
        return (
            sum(not self._survives(shard, side) for shard in self.view.shards),
            len(fencing | {self.entries[one].domain for one in side}),
            len(self.unreachable - side),
            sum(self._gives_up_writes(shard, side) for shard in self.view.shards),
            len(side & self.view.owned.keys()),
            len(side),
            sorted(side),
        )
