"""Interfaces to replication, for the dispatcher, commands, persistence and the cluster.

`redoubt.replication` implements `ReplicationHook`.
"""

from __future__ import annotations

from mypy_extensions import mypyc_attr

from redoubt.data.keyspace.database import Keyspace
from redoubt.hooks.synchronous import QuorumHook, SynchronousHook
from redoubt.interfaces import Link


@mypyc_attr(allow_interpreted_subclasses=True)
class ChangeListener:
    """Observes every write that a master adds to the replication stream."""

    def changed(self, database: int, argv: list[bytes]) -> None:
        raise AssertionError


@mypyc_attr(allow_interpreted_subclasses=True)
class ReplicationHook:
    """The replication state and operations of this server."""

    def __init__(self) -> None:
        self.replid = ""  # the replication ID, 40 hex digits
        self.replid2 = "0" * 40  # the ID before the last promotion, valid up to offset2
        self.offset = 0  # bytes of the replication stream produced or applied
        self.offset2 = -1
        self.is_replica = False
        # Another site decides this node's data. A master then neither accepts writes nor expires keys.
        self.is_standby = False
        # A sync has completed since the start and none is running. Always True on a master.
        self.is_synced = True
        # Why this replica's dataset differs from its master's, or "". A full sync clears the reason.
        self.out_of_sync = ""
        # This replica is receiving a full sync.
        self.is_syncing = False
        # A full sync has dropped the old dataset for lack of memory and has not completed. The files on disk
        # hold the only copy, so nothing may overwrite them.
        self.is_dataset_dropped = False
        # This replica's link to its master is connected and past the sync.
        self.link_is_up = False
        self.link_down_since_ms = 0
        # The config epoch under which the data was written, or 0 outside cluster mode. Stored with the data.
        self.data_epoch = 0
        # The version of Redis that wrote the stream, or 0. See `redoubt.persist.replay.origin`.
        self.origin = 0
        # Writes must be fed, because a backlog exists. The hot path tests only this flag.
        self.is_feeding = False
        # `feed_incidental` is running.
        self.is_incidental = False
        # The commands from a master or the AOF whose loss is no lost write: messages, and deletions of keys
        # that have expired or moved.
        self.incidental_applied = 0
        # This server has accepted writes since its dataset last matched another server's.
        self.has_own_writes = True
        # The newest diverged file, or "".
        self.diverged = ""
        # The final save has begun, so a restart would lose any later part of the stream.
        self.is_exiting = False
        # What this replica reports to its master about its health. See `redoubt.cluster.health`.
        self.fitness = ""
        self.synchronous = SynchronousHook()
        self.quorum: QuorumHook | None = None  # None outside cluster mode

    def start(self, now_ms: int) -> None:
        """Start replicating the configured master, if there is one."""

    def session_closed(self, link: Link) -> None:
        """Handle a closed session that belonged to a replica or to this server's master."""

    def feed(self, database: int, argv: list[bytes]) -> None:
        """Append a write to the backlog and to every replica's link."""
        raise AssertionError

    def feed_incidental(self, database: int, argv: list[bytes]) -> None:
        """Append a command whose loss is no lost write, such as an expiry, an eviction or a message."""
        self.feed(database, argv)

    def count_as_write(self, offset: int) -> None:
        """Note that the loss of the incidental command which ends at this offset has become a lost write."""

    def admit_newer(self, command: str, version: int, is_replayed: bool) -> None:
        """Announce a write that needs this RDB version. Raise CommandError if a replica would discard it."""

    def begin_unit(self) -> None:
        """Collect writes until `end_unit`. Units can be nested."""

    def end_unit(self) -> None:
        """End a unit. The outermost unit appends the collected writes as one transaction."""

    def watch(self, listener: ChangeListener) -> None:
        """Report every further write of this master to the listener."""
        raise AssertionError

    def unwatch(self, listener: ChangeListener) -> None:
        """Remove a listener if it is registered."""

    def request_acks(self) -> None:
        """Ask every replica to report its offset immediately."""

    def is_acknowledged(self, offset: int) -> bool:
        """Return whether every online replica has applied the stream up to `offset`."""
        return True

    def slots_changed(self, ranges: str, is_complete: bool) -> None:
        """Notify archivers whether this shard has all keys of these slots from the current offset on."""

    def open_slots(self) -> str:
        """Return the open slots that were last put into the stream, by this server or by its master."""
        return ""

    def put_open_slots(self, text: str) -> None:
        """Replicate the open slots (`cluster/migration/open_slots.py`)."""

    def writes_ended(self) -> None:
        """Notify archivers that the stream is complete, because the server is shutting down."""

    def request_full_sync(self) -> None:
        """Request a full sync, because this replica's dataset is incomplete."""

    def replicas_support_migration(self) -> bool:
        """Return whether every replica supports the slot migration commands. Redis does not."""
        return True

    def before_flush(self, now_ms: int) -> None:
        """Move this iteration's writes to the replicas' links, before the links are flushed."""

    def holds_replies(self) -> bool:
        """Return whether client replies must wait, because too few replica links have accepted their data.

        Call this just before the flush. A synchronous master also holds individual replies here.
        """
        return False

    def set_data_epoch(self, epoch: int) -> None:
        """Set the config epoch of this master's further writes, and send it to every replica."""
        raise AssertionError

    def dump_fields(self, is_for_log: bool = False) -> list[tuple[bytes, bytes]]:
        """Return the aux fields that record a snapshot's position in the replication stream."""
        return []

    def aof_started(self) -> None:
        """Produce the replication stream even without replicas, because the AOF consists of it."""

    def log_synced(self) -> None:
        """Handle the AOF's durable offset advancing."""

    def stream_database(self) -> int:
        """Return the database that is currently selected in the replication stream."""
        return 0

    def restore(self, fields: dict[bytes, bytes], now_ms: int) -> None:
        """Resume at the position in a loaded snapshot's aux fields, so that a restart needs no full sync."""

    def next_tick_ms(self) -> int:
        """Return the time of the next early tick, or 0 if none is needed."""
        return 0

    def become_replica(self, host: str, port: int, now_ms: int) -> None:
        """Replicate host:port, keeping the replication ID and offset for a partial resync."""
        raise AssertionError

    def reconnect(self) -> None:
        """Repeat the handshake with the master, and continue with a partial resync."""

    def master_address(self) -> tuple[str, int]:
        """Return the host and port of the current master. Port 0 means that there is none."""
        return ("", 0)

    def become_master(self, now_ms: int) -> None:
        """Promote this server under a new replication ID. The old ID becomes replid2, and replicas stay."""
        raise AssertionError

    def tick(self, now_ms: int) -> None:
        """Send pings and acknowledgments, apply timeouts, and advance full syncs."""

    def follow_memory(self) -> None:
        """On a replica, stop or resume applying writes as the memory budget says, and report the capacity."""

    def side_keyspaces(self) -> list[Keyspace]:
        """Return the databases that a full sync is loading, and those that it has replaced but not freed."""
        return []

    def retained_bytes(self) -> int:
        """Return the part of the backlog that a replica has yet to be sent."""
        return 0

    def unapplied_bytes(self) -> int:
        """Return the size of the incomplete command or transaction that this replica has received."""
        return 0

    def replica_capacity_bytes(self) -> int:
        """Return the largest dataset that all replicas can hold, or 0 if none has a limit."""
        return 0

    def backlog_bytes(self) -> int:
        """Return the memory used by the backlog."""
        return 0

    def replica_count(self) -> int:
        """Return the number of online replicas."""
        return 0

    def history_text(self) -> str:
        """Return the streams that have produced this dataset. See `redoubt.replication.history`."""
        return ""

    def reconnect_if_silent(self, since_ms: int) -> None:
        """Replace the link to the master if this replica reads its stream, but got nothing since a time."""

    def member_links(self, master_id: str) -> list[tuple[str, Link]]:
        """Return the replication links, each with the node ID of its other end."""
        return []

    def fitness_of(self, node_id: str) -> str:
        """Return a replica's reported fitness, or "" if the replica could not catch up in a switchover."""
        return ""

    def may_lose_writes(self) -> bool:
        """Return whether a failover can lose acknowledged writes. A standby acknowledges none."""
        return not (self.is_standby or self.synchronous.settings().replicas)

    def is_behind(self, node_id: str) -> bool:
        """Return whether a replica is linked, but too far behind to be in sync."""
        return False

    def note_missed_writes(self, size_bytes: int) -> None:
        """Report that this server becomes a master without writes that its master had announced."""

    def track_unreplicated_write(self, replica_count: int) -> None:
        """Keep evidence of the writes that a replica may lack. A serving master calls this each tick."""

    def last_write_offset(self) -> int:
        """Return the offset at which the last write ends. Pings, expiries and evictions do not count."""
        return 0

    def note_unanswered(self, answered_offset: int) -> None:
        """Note that no client has a reply to the writes after an offset, so losing them is no data loss."""

    def discard_diverged(self, name: str) -> bool:
        """Delete a diverged file. Return whether the file exists."""
        return False

    def copy_status(self) -> list[tuple[str, str | int]]:
        """Return the fields of REDOUBT STATUS about writes that may exist only on this node."""
        return []

    def successor_count(self) -> int:
        """Return the number of online replicas that could take over, which excludes observers."""
        return 0

    def is_throttling(self) -> bool:
        """Return whether writes are waiting for a replica. Other producers of the stream must wait too."""
        return False

    def unsent_bytes(self) -> int:
        """Return the unsent bytes on the links of all online replicas."""
        return 0
