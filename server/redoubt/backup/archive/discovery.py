"""Find the masters of the source, and recognize a shard again after a failover or a resharding.

A shard has no stable name: its master, members and slots all change. `match` therefore compares the node IDs
and slots that were last seen. PSYNC confirms the match, because only the same shard can continue a
replication stream.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from redoubt.backup.archive.cut_points import ALL_SLOTS
from redoubt.backup.archive.probe import TIMEOUT_S, owned_slots
from redoubt.backup.archive.settings import Settings
from redoubt.toolkit.nodes import UNREACHABLE_FLAGS, ClusterError, Node
from redoubt.toolkit.transfer.connections import info_fields, node_at, transfer_error
from redoubt.toolkit.transfer.errors import Reason, TransferError


@dataclass(frozen=True, slots=True)
class Master:
    """A master in the view of one source node."""

    address: str
    node_id: str
    """Empty for a standalone server."""
    members: frozenset[str]
    """The node ids of the master and its replicas."""
    slots: int


@dataclass(slots=True)
class LastSeen:
    """The topology information that one timeline passes to the next."""

    members: list[str] = field(default_factory=list)
    """The addresses of the cluster's members."""
    replid: str = ""
    """The replication id of a standalone master."""


class Discovery:
    """Queries one node of the source, and switches nodes only after a failure."""

    def __init__(self, settings: Settings, last_seen: LastSeen) -> None:
        self.is_cluster = False
        self._settings = settings
        self._last_seen = last_seen
        self._addresses = list(dict.fromkeys([*last_seen.members, *settings.addresses]))
        self._has_bus = False
        self._node: Node | None = None

    def masters(self) -> list[Master]:
        """Return the masters, ordered by their first slot. Raises TransferError if no node answers."""
        errors: list[str] = []
        for _ in range(len(self._addresses)):
            try:
                return self._query()
            except ClusterError as error:
                errors.append(str(transfer_error(error, Reason.SOURCE_UNAVAILABLE)))
                self.use_next_node()
        raise TransferError(Reason.SOURCE_UNAVAILABLE, "; ".join(errors))

    def use_next_node(self) -> None:
        """Switch to the next node, because the current node's view may be outdated."""
        self.close()
        self._addresses.append(self._addresses.pop(0))

    def close(self) -> None:
        """Close the connection."""
        node, self._node = self._node, None
        if node is not None:
            node.client.close()

    def _query(self) -> list[Master]:
        node, login = self._node, self._settings.login
        if node is None:
            node = self._node = node_at(login, self._addresses[0], Reason.INVALID_OPTIONS, TIMEOUT_S)
            self.is_cluster = info_fields(node, "cluster").get("cluster_enabled") == "1"
            # A Replicated cluster looks like a standalone server to clients, but its members know each other.
            if not self.is_cluster:
                node.execute("REDOUBT", "NOWAIT")  # Lifts cluster-hidden. Redis replies with an error.
            self._has_bus = self.is_cluster or isinstance(node.execute("CLUSTER", "NODES"), bytes)
            if not self._has_bus and len(self._addresses) > 1:
                self._check_only_master(node)
        masters = self._cluster(node) if self._has_bus else []
        if self.is_cluster:
            return masters
        fields = info_fields(node, "replication")
        self._last_seen.replid = fields.get("master_replid", "")
        is_replica = fields.get("role") == "slave"
        address = f"{fields['master_host']}:{fields['master_port']}" if is_replica else node.address
        return [Master(address, "", frozenset({""}), ALL_SLOTS)]

    def _check_only_master(self, node: Node) -> None:
        """Raise ClusterError if the node may be a former master that came back after a failover."""
        own = info_fields(node, "replication").get("master_replid", "")
        if own == self._last_seen.replid:
            return
        for address in self._addresses[1:]:
            other = node_at(self._settings.login, address, Reason.INVALID_OPTIONS, TIMEOUT_S)
            try:
                fields = info_fields(other, "replication")
            except ClusterError:
                continue
            finally:
                other.client.close()
            if fields.get("role") == "master" and fields.get("master_replid") != own:
                text = f"{address} is a master that {node.address} does not replicate"
                raise ClusterError(f"{text}: make one a replica of the other, or name only one with --from")

    def _cluster(self, node: Node) -> list[Master]:
        lines = node.cluster_nodes()
        members: dict[str, set[str]] = {}
        for words in lines:
            members.setdefault(words[0] if words[3] == "-" else words[3], set()).add(words[0])
        masters, reachable = [], []
        for words in lines:
            flags, slots = set(words[2].split(",")), owned_slots(words)
            host, _, port = words[1].partition("@")[0].partition(",")[0].rpartition(":")
            address, is_reachable = (
                f"{host or node.client.host}:{port}",
                port != "0" and not flags & UNREACHABLE_FLAGS,
            )
            if is_reachable:
                reachable.append(address)
            if "master" in flags and (slots or is_reachable):
                masters.append(Master(address, words[0], frozenset(members[words[0]]), slots))
        if not any(master.slots for master in masters):
            raise ClusterError(f"{node.address}: the cluster has no slots assigned")
        # Members are replaced over time. Keep the order, so that `use_next_node` tries each in turn.
        named, self._last_seen.members = self._settings.addresses, reachable
        known = [one for one in self._addresses[1:] if one in reachable or one in named]
        self._addresses = list(dict.fromkeys([self._addresses[0], *known, *reachable, *named]))
        return sorted(masters, key=lambda master: (not master.slots, master.slots & -master.slots))


def match[Shard](shards: Mapping[Shard, Master], masters: list[Master]) -> dict[Shard, Master]:
    """Map each shard to its current master, given its last master. Omit shards without a master."""
    found: dict[Shard, Master] = {}
    free = list(masters)
    # The second round finds a resumed shard whose members were all replaced while no archiver ran. Once a
    # shard has been seen, an unknown master with the same slots is a new shard after a migration.
    for by_members in (True, False):
        for shard, last in sorted(shards.items(), key=lambda item: not item[1].slots):
            candidates = [
                one for one in free if (one.node_id in last.members if by_members else one.slots & last.slots)
            ]
            if candidates and shard not in found and (by_members or not last.address):
                found[shard] = max(candidates, key=lambda one: _likeness(last, one))
                free.remove(found[shard])
    return found


def _likeness(last: Master, candidate: Master) -> tuple[int, bool]:
    return (last.slots & candidate.slots).bit_count(), last.node_id == candidate.node_id
