"""Discover the masters of a source: one server, a master monitored by Sentinels, or a cluster.

Each source shard has its own replication stream. A shard's master can change, so every new connection looks
the master up. A shard's slots must not change: one stream would delete a migrated key after the other stream
wrote it. A follower therefore polls `layout`, and starts a full sync after a change.

The module uses only commands that Redis 2.8 supports.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import closing
from dataclasses import dataclass
from functools import partial
from weakref import ref

from redoubt.data.key_slot import key_slot
from redoubt.toolkit.nodes import UNREACHABLE_FLAGS, ClusterError, Node, SlotRange, ranges, slots_of
from redoubt.toolkit.options import ConnectionOptions
from redoubt.toolkit.transfer.connections import TransferClient, info_fields, node_at, transfer_error
from redoubt.toolkit.transfer.errors import Reason, TransferError

Layout = dict[tuple[SlotRange, ...], str]
"""Maps each shard's slots to its master's address. A standalone server has no slots."""


@dataclass(frozen=True, slots=True)
class SourceShard:
    """One shard of the source."""

    slots: tuple[SlotRange, ...]
    """Empty for a standalone server, which has all keys."""
    find: Callable[[], Node]
    """Returns the current master. Raises TransferError."""

    @property
    def name(self) -> str:
        """Identifies the shard in progress keys and messages."""
        return ",".join(f"{first}-{last}" for first, last in self.slots) or "all"

    def has_key(self, key: bytes) -> bool:
        """Return whether a key belongs to this shard."""
        slot = key_slot(key) if self.slots else 0
        return not self.slots or any(first <= slot <= last for first, last in self.slots)


class SourceTopology:
    """Finds the source's masters, starting from a list of addresses."""

    def __init__(self, options: ConnectionOptions, addresses: list[str], master_name: str = "") -> None:
        """With `master_name`, the addresses are Sentinels that monitor a master of that name."""
        self.options = options
        self.addresses = self._named = addresses
        self.master_name = master_name
        self.is_cut_off = False
        self._clients: list[ref[TransferClient]] = []

    def names(self) -> list[str]:
        """Return the given addresses. One Sentinel monitors many masters, so the master's name is added."""
        return [f"{self.master_name}@{one}" if self.master_name else one for one in self._named]

    def cut_off(self) -> None:
        """Break all connections from another thread, and refuse new ones until `is_cut_off` is reset."""
        self.is_cut_off = True
        for reference in list(self._clients):
            if (client := reference()) is not None:
                client.interrupt()

    def check_stable(self, source_shards: list[SourceShard]) -> None:
        """Raise TransferError unless these shards are current and no key is moving between them."""
        layout = self.layout()
        if set(layout) != {one.slots for one in source_shards}:
            raise TransferError(Reason.SLOTS_MOVE, "the source has been resharded")
        for address in layout.values() if len(layout) > 1 else ():
            node = self.node(address)
            try:
                node.refresh()
            except ClusterError as error:
                raise transfer_error(error, Reason.SOURCE_UNAVAILABLE) from None
            finally:
                node.client.close()
            if slots := [*node.migrating, *node.importing]:
                raise TransferError(Reason.SLOTS_MOVE, f"slot {min(slots)} is being migrated on {address}")

    def source_shards(self) -> list[SourceShard]:
        """List the shards of the source. Raises TransferError."""
        return self.shards_of(self.layout())

    def shards_of(self, layout: Layout) -> list[SourceShard]:
        """List the shards of a layout."""
        return [SourceShard(slots, partial(self._master, slots)) for slots in sorted(layout)]

    def layout(self) -> Layout:
        """Return the current layout from the first address that replies. Raises TransferError."""
        problem: list[str] = []
        for address in self.addresses:
            node = self.node(address)
            try:
                return self._layout_by(node)
            except ClusterError as error:
                problem.append(str(transfer_error(error, Reason.SOURCE_UNAVAILABLE)))
            finally:
                node.client.close()
        raise TransferError(Reason.SOURCE_UNAVAILABLE, "; ".join(problem))

    def _master(self, slots: tuple[SlotRange, ...]) -> Node:
        address = self.layout().get(slots)
        if address is None:
            raise TransferError(Reason.SLOTS_MOVE, "the source has been resharded")
        return self.node(address)

    def node(self, address: str) -> Node:
        """Return an unconnected server of the source, which `cut_off` can interrupt. Raises TransferError."""
        if self.is_cut_off:
            raise TransferError(Reason.SOURCE_UNAVAILABLE, "the source was declared lost")
        node = node_at(self.options, address, Reason.SOURCE_UNAVAILABLE)
        assert isinstance(node.client, TransferClient)
        # The list drops a reference when its client is freed. Appending and copying are atomic.
        self._clients.append(ref(node.client, self._clients.remove))
        return node

    def _layout_by(self, node: Node) -> Layout:
        if self.master_name:
            reply = node.execute_checked("SENTINEL", "GET-MASTER-ADDR-BY-NAME", self.master_name)
            if not isinstance(reply, list) or len(reply) != 2:
                raise ClusterError(
                    f"Sentinel {node.address} does not monitor a master named {self.master_name!r}"
                )
            return {(): f"{reply[0].decode()}:{reply[1].decode()}"}
        if info_fields(node, "cluster").get("cluster_enabled") == "1":
            found, members = _cluster(node)
            # Members are replaced over time, so try the current members first.
            self.addresses = list(dict.fromkeys([*members, *self._named]))
            return found
        return {(): self._top_of_chain(node)}

    def _top_of_chain(self, node: Node) -> str:
        """Return the address of the server that says it is a master. A replica's master can be a replica."""
        chain = [node.address]
        upstream = upstream_of(node)
        while upstream:
            if upstream in chain:  # During a failover, two servers can name each other.
                raise ClusterError(f"{' and '.join(chain)} are replicas, and none of them leads to a master")
            chain.append(upstream)
            server = self.node(upstream)
            with closing(server.client):
                upstream = upstream_of(server)
        return chain[-1]


def upstream_of(node: Node) -> str:
    """Return the address that a replica replicates from, or "" for a master. Raises ClusterError."""
    fields = info_fields(node, "replication")
    return f"{fields['master_host']}:{fields['master_port']}" if fields.get("role") == "slave" else ""


def _cluster(node: Node) -> tuple[Layout, list[str]]:
    """Return the layout and the addresses of all reachable members, starting with this node."""
    found: Layout = {}
    members = [node.address]
    for words in node.cluster_nodes():
        flags = set(words[2].split(","))
        address = words[1].partition("@")[0].partition(",")[0]
        host, _, port = address.rpartition(":")
        address = f"{host or node.client.host}:{port}"
        if "master" in flags and (slots := slots_of(words)):
            if flags & UNREACHABLE_FLAGS:
                raise ClusterError(f"{node.address}: the master of slot {min(slots)} is unreachable")
            found[tuple(ranges(slots))] = address
        if not flags & UNREACHABLE_FLAGS and port != "0":
            members.append(address)
    if not found:
        raise ClusterError(f"{node.address}: the cluster has no slots assigned")
    return found, members
