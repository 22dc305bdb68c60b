"""Start a snapshot of every shard at nearly the same time, covering each slot exactly once.

Each snapshot comes from a replica through PSYNC, which spares the master. A shard is read from its master
only if no replica catches up within a few seconds. All snapshots are requested in parallel, and each start
time is recorded.

Slots can migrate, masters can change and replicas can lag. The slot map and the config epochs must therefore
be equal before and after the requests, and each snapshot must reach the offset that its master had
beforehand. The backup then has every write that preceded its start. Otherwise the attempt is discarded and
repeated.

A standby site's data is only as recent as the primary's last heartbeat, so its snapshots get that time.

A shard may still hold keys of slots that it gave away, so a restore skips keys outside the snapshot's slots.
"""

from __future__ import annotations

import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import Final

from redoubt.data.key_slot import SLOTS
from redoubt.persist.codec.formats import CAPABILITY
from redoubt.toolkit import sync
from redoubt.toolkit.connection import LinkError
from redoubt.toolkit.nodes import UNREACHABLE_FLAGS, ClusterError, Node, SlotRange, ranges
from redoubt.toolkit.options import ConnectionOptions
from redoubt.toolkit.transfer.connections import (
    READ_TIMEOUT_S,
    TransferClient,
    info_fields,
    node_at,
    replica_addresses,
    transfer_error,
)
from redoubt.toolkit.transfer.disconnections import server_state
from redoubt.toolkit.transfer.errors import Reason, TransferError

ATTEMPTS: Final = 5
PAUSE_S: Final = 1.0
CATCH_UP_S: Final = 5.0
"""How long a replica may take to reach the offset that its master had at the start."""
REPLICA_TIMEOUT_S: Final = 5.0
"""A frozen replica must not hold up the backup of its healthy master."""
POLL_S: Final = 0.02
CHANGED: Final = "a slot migration or a failover happened while the snapshots were starting"


@dataclass(frozen=True, slots=True)
class Shard:
    """A shard's slots, replication position and members at one moment."""

    master_id: str
    config_epoch: int
    slots: tuple[SlotRange, ...]
    replid: str
    offset: int
    members: tuple[Node, ...]  # The master comes first.
    complete_ms: int = 0
    """At a standby site: the time before which the shard has every write of the primary site."""


class SnapshotStream:
    """A replication link that delivers the snapshot of one shard."""

    def __init__(self, node: Node, shard: Shard, role: str) -> None:
        self.address = node.address
        self.node_id = node.id  # Empty for a standalone server.
        self.shard = shard
        self.role = role
        self.replid = ""
        self.offset = 0
        self.taken_at_ms = 0
        self.state_at_start: dict[str, str] = {}  # INFO of the server, to explain a lost connection.
        self.client = TransferClient(node.client.options, node.client.host, node.client.port)

    def begin(self) -> None:
        """Request a snapshot and wait for +FULLRESYNC. Raises TransferError."""
        try:
            self._connect()
            reply = sync.request_snapshot(self.client, CAPABILITY)
        except sync.PsyncRefused as refused:
            text = f"{self.address} refused to send a snapshot: {refused.line}"
            raise TransferError(Reason.SOURCE_UNAVAILABLE, text) from None
        except (ClusterError, LinkError) as error:
            raise transfer_error(error, Reason.SOURCE_UNAVAILABLE) from None
        now_ms = time.time_ns() // 1_000_000
        self.taken_at_ms = min(now_ms, self.shard.complete_ms or now_ms)
        self.replid, self.offset = reply.replid, reply.offset

    def close(self) -> None:
        """Close the link, which makes the server abort the snapshot."""
        self.client.close()

    def _connect(self) -> None:
        """Connect to the chosen node. Raises ClusterError or LinkError.

        The user's address may be a load balancer, which leads each connection to another node. That node
        would send the snapshot of another shard, so the link moves to the chosen node's own address.
        """
        self.client.connect()
        if not self.node_id or self._is_at_chosen_node():
            return
        addresses = {words[0]: words[1] for words in Node(self.client).cluster_nodes()}
        self.close()
        if self.node_id in addresses:
            own = node_at(self.client.options, addresses[self.node_id], Reason.SOURCE_UNAVAILABLE).client
            self.client = TransferClient(own.options, own.host, own.port)
            if self._is_at_chosen_node():
                return
        raise ClusterError(f"{self.address} no longer leads to node {self.node_id}. Use one node's address")

    def _is_at_chosen_node(self) -> bool:
        # A backup user needs no permission for CLUSTER MYID.
        lines = Node(self.client).text("CLUSTER", "NODES").splitlines()
        return any(line.startswith(self.node_id) and " myself" in line for line in lines)


def start_snapshots(options: ConnectionOptions, address: str) -> list[SnapshotStream]:
    """Start a consistent set of snapshots, retrying if the topology changes. Raises TransferError."""
    entry = node_at(options, address, Reason.SOURCE_UNAVAILABLE)
    why = ""
    for attempt in range(ATTEMPTS):
        if attempt:
            time.sleep(PAUSE_S)
        sources: list[SnapshotStream] = []
        try:
            before = read_shards(entry)
            with ThreadPoolExecutor(len(before)) as pool:
                sources = list(pool.map(_choose_source, before))
                list(pool.map(SnapshotStream.begin, sources))
            why = difference(before, read_shards(entry)) or _lagging_replica(sources)
            if not why:
                for source in sources:
                    source.state_at_start = server_state(source.client)
                return sources
        except ClusterError as error:
            _close(sources)
            raise transfer_error(error, Reason.SOURCE_UNAVAILABLE) from None
        except TransferError as problem:
            _close(sources)
            if problem.reason is not Reason.SLOTS_MOVE:
                raise
            why = str(problem)
        _close(sources)
    text = f"cannot take a consistent snapshot of all shards in {ATTEMPTS} attempts: {why}. Try again later"
    raise TransferError(Reason.SLOTS_MOVE, text)


def read_shards(entry: Node) -> list[Shard]:
    """Read the current shards. Raises ClusterError, or TransferError for an uncovered or migrating slot."""
    if "redoubt_version" not in info_fields(entry, "server"):
        text = f"{entry.address} is not a Redoubt server. A backup needs a Redoubt source"
        raise TransferError(Reason.INVALID_OPTIONS, text)
    if info_fields(entry, "cluster").get("cluster_enabled") != "1":
        return [_standalone_shard(entry)]
    lines = entry.refresh()
    nodes = [entry]
    for words in lines:
        flags = set(words[2].split(","))
        if "myself" not in flags and not flags & UNREACHABLE_FLAGS:
            timeout_s = REPLICA_TIMEOUT_S if "slave" in flags else READ_TIMEOUT_S
            nodes.append(node_at(entry.client.options, words[1], Reason.SOURCE_UNAVAILABLE, timeout_s))
    shards = _shards(nodes)
    owned = [slot for shard in shards for first, last in shard.slots for slot in range(first, last + 1)]
    if missing := sorted(set(range(SLOTS)) - set(owned)):
        first, last = ranges(set(missing))[0]
        raise TransferError(
            Reason.SOURCE_UNAVAILABLE, f"no master serves slots {first}-{last}. Repair the cluster first"
        )
    if len(owned) != SLOTS:
        raise TransferError(Reason.SLOTS_MOVE, "two masters claim the same slots")
    return shards


def _standalone_shard(server: Node) -> Shard:
    """Describe a standalone server and its replicas as one shard."""
    fields = info_fields(server, "replication")
    options = server.client.options
    replicas = [
        node_at(options, one, Reason.SOURCE_UNAVAILABLE, REPLICA_TIMEOUT_S)
        for one in replica_addresses(fields)
    ]
    members = [server, *replicas]
    return Shard("", 0, (), fields["master_replid"], int(fields["master_repl_offset"]), tuple(members))


def _shards(nodes: list[Node]) -> list[Shard]:
    epochs: dict[str, int] = {}
    answering: list[Node] = []
    for node in nodes:
        try:
            lines = node.refresh()
        except ClusterError:
            continue  # A replica may be down. A missing master shows up as uncovered slots.
        epochs[node.id] = next(int(words[6]) for words in lines if words[0] == node.id)
        answering.append(node)
        if node.migrating or node.importing:
            slot = min((*node.migrating, *node.importing))
            raise TransferError(Reason.SLOTS_MOVE, f"slot {slot} is being migrated on {node.address}")
    shards = []
    for master in answering:
        if master.is_master and master.slots:
            replicas = [node for node in answering if node.master_id == master.id]
            replid, offset, complete_ms = _replication_position(master)
            slots = tuple(ranges(master.slots))
            shards.append(
                Shard(master.id, epochs[master.id], slots, replid, offset, (master, *replicas), complete_ms)
            )
    return sorted(shards, key=lambda shard: shard.slots)


def _replication_position(node: Node) -> tuple[str, int, int]:
    fields = info_fields(node, "replication")
    is_standby = fields.get("site_role") == "standby"
    complete_ms = int(fields["site_complete_until_ms"]) if is_standby else 0
    if is_standby and not complete_ms:
        text = f"{node.address} is a standby that does not know the age of its data. Repair its site link"
        raise TransferError(Reason.SOURCE_UNAVAILABLE, text)
    return fields["master_replid"], int(fields["master_repl_offset"]), complete_ms


def _choose_source(shard: Shard) -> SnapshotStream:
    """Choose the first replica that has every write from before the backup, or else the master."""
    replicas, deadline_s = list(shard.members[1:]), time.monotonic() + CATCH_UP_S
    while replicas and time.monotonic() < deadline_s:
        offsets = {node: offset for node in replicas if (offset := _synced_offset(node, shard)) is not None}
        replicas = sorted(offsets, key=lambda node: -offsets[node])
        if replicas and offsets[replicas[0]] >= shard.offset:
            return SnapshotStream(replicas[0], shard, "replica")
        time.sleep(POLL_S)
    [master, *_] = shard.members
    role = (
        "replica" if not shard.slots and info_fields(master, "replication")["role"] == "slave" else "master"
    )
    return SnapshotStream(master, shard, role)


def _synced_offset(replica: Node, shard: Shard) -> int | None:
    """Return a replica's offset, or None if the replica does not receive its master's stream."""
    try:
        fields = info_fields(replica, "replication")
    except ClusterError:
        return None
    is_synced = fields.get("master_link_status") == "up" and fields.get("master_sync_in_progress") == "0"
    is_current = is_synced and fields.get("master_replid") == shard.replid
    return int(fields.get("master_repl_offset", "0")) if is_current else None


def difference(before: list[Shard], after: list[Shard]) -> str:
    """Describe a change between two slot maps, or return an empty string."""
    maps = [[(one.master_id, one.config_epoch, one.slots) for one in shards] for shards in (before, after)]
    return "" if maps[0] == maps[1] else CHANGED


def _lagging_replica(sources: list[SnapshotStream]) -> str:
    """Describe a snapshot that lacks writes from before the backup started, or return an empty string."""
    for source in sources:
        if source.address == source.shard.members[0].address:
            continue  # A master cannot lag, and this PSYNC may have changed its replication ID.
        if source.replid != source.shard.replid or source.offset < source.shard.offset:
            return f"replica {source.address} is behind its master"
    return ""


def _close(sources: list[SnapshotStream]) -> None:
    for source in sources:
        source.close()
