"""A replica as its master sees it: announced options, offsets and queued output.

A peer is created at a client's first REPLCONF, and becomes a replica at PSYNC. `redoubt.replication.master`
keeps the peers and makes the decisions.
"""

from __future__ import annotations

from typing import Final

from redoubt.command_table.replica_guard import NEEDS_MODULES
from redoubt.hooks.sites import Framing
from redoubt.interfaces import LANE_REPLICA
from redoubt.persist.codec.constants import VERSION_WRITTEN
from redoubt.persist.codec.formats import (
    FORMATS,
    LEVEL_FIELD_TTLS,
    LEVEL_HSETEX,
    NEEDS_LONG_BACK_LENGTHS,
    NEEDS_SHORT_BACK_LENGTHS,
    NEWEST,
    PROBE,
    REDIS_7_4,
    VALKEY_9,
    VALKEY_9_1,
    RdbFormat,
    format_of_valkey,
)
from redoubt.replication.backlog import Backlog
from redoubt.replication.popularity import PopularityWalk
from redoubt.state.server import CLASS_REPLICA, Session

# The states of a replica, as INFO reports them.
WAITING: Final = "wait_bgsave"  # for a full sync to start
SENDING: Final = "send_bulk"  # the snapshot is being sent, or is not yet acknowledged
ONLINE: Final = "online"
# The client requested only the snapshot (redis-cli --rdb), so no stream follows.
SERVED: Final = "rdb_transmitted"

# A link gets no more of the stream while it has this many unsent bytes, which is what Linux buffers at most.
# The rest waits in the backlog, which all replicas share.
WINDOW_BYTES: Final = 4 * 1024 * 1024
# A replica has stalled if it reads nothing and sends nothing for this long. It acknowledges every second.
SILENT_MS_MAX: Final = 3_000
# A replica that still acknowledges has stalled if it reads nothing for this long.
STUCK_MS_MAX: Final = 10_000


class SyncProgress:
    """A running full sync as its replicas see it. `redoubt.replication.full_sync` implements it."""

    def __init__(self, is_marked: bool, now_ms: int) -> None:
        # An EOF mark ends the snapshot. Otherwise the snapshot's size precedes it.
        self.is_marked = is_marked
        self.progressed_ms = now_ms

    def pending_bytes(self) -> int:
        """Return the memory of the snapshot that counts toward a replica's output limit."""
        raise AssertionError

    def extra_bytes(self) -> int:
        """Return an upper bound of all the memory that the snapshot costs."""
        raise AssertionError

    def remaining_ms(self, now_ms: int) -> int:
        """Estimate the time until the snapshot is sent."""
        raise AssertionError

    def set_alarm(self, size_bytes: int) -> None:
        """Pause writes as soon as `extra_bytes` exceeds this size. 0 disables the alarm."""
        raise AssertionError

    def lose(self, peer: Peer) -> None:
        """Continue without a replica that has disconnected."""
        raise AssertionError


class Peer:
    """One replica of this server."""

    def __init__(self, session: Session) -> None:
        self.session = session
        self.state = WAITING
        # Options from REPLCONF.
        self.announced_ip = ""
        self.node_id = ""  # Only a Redoubt replica in cluster mode sends its ID.
        self.port = 0
        self.version = ""
        self.can_eof = False
        self.can_psync2 = False  # Every server announces this capability, but redis-cli does not.
        self.is_redis_8 = False  # Redis 8.0 added the capability rdb-channel-repl.
        self.is_redoubt = False
        self.reads_history = False
        self.reads_newest_format = False
        self.reads_both_forms = False  # of a listpack's back length
        self.popularity: PopularityWalk | None = None
        self.has_announced_port = False
        # An archiver, a follower or a standby master. It cannot take over here, so nothing waits for it.
        self.is_observer = False
        # For a standby master: the link's encoding, and the offset beyond which nothing is sent, or -1.
        self.framing: Framing | None = None
        self.horizon = -1
        self.wants_snapshot_only = False
        # The content of the snapshot. Tools can omit either part.
        self.wants_data = True
        self.wants_functions = True
        # An old replica or a tool that sent SYNC instead of PSYNC. It never acknowledges.
        self.uses_sync = False
        # The offset of the version 12 snapshot that proves Redis 7.4, or -1. See `version_probe`.
        self.probe_offset = -1
        self.ack_offset = 0
        self.ack_ms = 0
        self.behind_ms = 0  # see `redoubt.replication.in_sync`
        self.fitness = ""  # see `redoubt.cluster.health.sick_master`
        self.capacity_bytes = 0  # see `redoubt.replication.replica_capacity`
        self.durable_offset = -1  # the fsynced offset of the replica's AOF
        # The last confirmation of a member of a synchronous shard.
        self.member_id = ""
        self.promised = 0
        self.confirmed_offset = -1
        # When the wait for a full sync started.
        self.waiting_since_ms = 0
        self.sync: SyncProgress | None = None
        self.over_soft_limit_since_ms = 0
        # This many of the backlog's newest bytes have yet to be sent, after a full sync or as the link
        # drains.
        self.queue_bytes = 0
        # From the start of a full sync until the stream that was queued meanwhile has been sent.
        self.is_in_full_sync = False
        # The limit of `cost_bytes` above which writes wait. See `redoubt.replication.write_throttle`.
        self.ceiling_bytes = 0
        # The queued bytes that were sent between the last two ticks, and since the last tick.
        self.drained_bytes = 0
        self._draining_bytes = 0
        # All output, the part that has left this host, and when that part last grew.
        self._sent_bytes = 0
        self._delivered_bytes = 0
        self._progressed_ms = session.state.now_ms

    def ip(self) -> str:
        """Return the replica's announced IP address, or else its connection's address."""
        return self.announced_ip or self.session.peer.rpartition(":")[0].strip("[]")

    def is_counted(self) -> bool:
        """Return whether this peer counts for WAIT, min-replicas-to-write, failovers and slot migrations."""
        return self.state == ONLINE and not self.is_observer

    def is_fed(self) -> bool:
        """Return whether this peer is receiving a snapshot or the stream."""
        return (self.state == ONLINE or self.state == SENDING) and not self.session.is_closed

    def is_own_replica(self) -> bool:
        """Return whether this peer is a server that could take over, and not a tool or an observer."""
        is_tool = self.is_observer or self.wants_snapshot_only or self.uses_sync or not self.wants_data
        return self.has_announced_port and self.can_eof and not is_tool

    def note_progress(self, now_ms: int) -> None:
        """Record what the replica has read since the last tick."""
        self.drained_bytes, self._draining_bytes = self._draining_bytes, 0
        link_bytes = self.link_bytes()
        delivered = self._sent_bytes - link_bytes
        is_idle = link_bytes == 0 and (self.state == ONLINE or self.sync is not None)
        if delivered > self._delivered_bytes or is_idle:
            self._progressed_ms = now_ms
        self._delivered_bytes = delivered

    def is_stalled(self, now_ms: int) -> bool:
        """Return whether the replica is dead, frozen or stuck, so that waiting for it would block writes."""
        stuck_ms = now_ms - self._progressed_ms
        return stuck_ms > STUCK_MS_MAX or min(stuck_ms, now_ms - self.session.active_ms) > SILENT_MS_MAX

    def snapshot_shape(self) -> tuple[bool, bool, bool, str, bool, bool, bool]:
        """Return the options that shape a snapshot. Replicas with equal options can share a full sync."""
        rdb_format = PROBE if self.needs_probe() else self.rdb_format()
        return (
            self.can_eof,
            self.wants_data,
            self.wants_functions,
            rdb_format.name,
            self.is_foreign(),
            self.can_apply(NEEDS_MODULES),
            self.can_apply(NEEDS_LONG_BACK_LENGTHS),
        )

    def uses_index_images(self) -> bool:
        """Return whether this peer is a Redoubt server, and not a tool such as a backup."""
        return self.is_redoubt and self.has_announced_port

    def is_foreign(self) -> bool:
        """Return whether this peer is neither a Redoubt server nor one of Redoubt's tools."""
        return not (self.is_redoubt or self.reads_newest_format)

    def rdb_format(self) -> RdbFormat:
        """Return the format of this peer's snapshot. Only Redoubt and Valkey announce what they read."""
        if self.reads_newest_format:
            return NEWEST
        if self.is_redoubt:
            return REDIS_7_4
        if self.version:
            return format_of_valkey(self.version)
        rdb_format = FORMATS[self.session.state.config.rdb_format]
        # The back lengths of Valkey 9.1 say nothing about those of a Redis replica.
        return VALKEY_9 if rdb_format is VALKEY_9_1 and self.has_announced_port else rdb_format

    def can_apply(self, version: int) -> bool:
        """Return whether this peer is known to support the commands of an RDB version.

        Redis does not announce its version, so only an explicit rdb-format vouches for its stream commands.
        Its capabilities can vouch for its hash commands. An observer never skips a command. A peer that
        requests no keys, such as `redis-cli --replica`, has no dataset that could lose a write. The same
        holds for a client that sends a bare SYNC or PSYNC, because every server announces itself first.
        """
        reads_all = self.reads_both_forms if version == NEEDS_SHORT_BACK_LENGTHS else self.reads_newest_format
        if reads_all or self.wants_snapshot_only or not self.wants_data or self._observes():
            return True
        if not (self.has_announced_port or self.can_psync2 or self.can_eof or bool(self.version)):
            return True
        if version == NEEDS_MODULES:
            return self.session.state.config.replicas_have_modules and not self.is_redoubt
        rdb_format = self.rdb_format()
        if version == NEEDS_SHORT_BACK_LENGTHS:
            return rdb_format.has_short_back_lengths
        if version == NEEDS_LONG_BACK_LENGTHS:
            may_be_redis_8_8 = self.is_redis_8 and rdb_format.leaves_back_lengths_open()
            return not (rdb_format.has_short_back_lengths or may_be_redis_8_8)
        if version in (LEVEL_FIELD_TTLS, LEVEL_HSETEX):
            if not self.may_be_redis_7():
                return rdb_format.has_field_ttls
            if rdb_format is REDIS_7_4 or (rdb_format is NEWEST and self.probe_offset >= 0):
                return version == LEVEL_FIELD_TTLS
        return version <= (VERSION_WRITTEN if rdb_format is NEWEST else rdb_format.version_max)

    def needs_probe(self) -> bool:
        """Return whether only a full sync can show that this peer supports hash field TTLs."""
        return self.may_be_redis_7() and self.rdb_format() is NEWEST and not self.can_apply(LEVEL_FIELD_TTLS)

    def may_be_redis_7(self) -> bool:
        """Return whether this peer is a server whose handshake is that of Redis 7.0 to 7.4."""
        is_server = self.can_psync2 and self.has_announced_port
        return is_server and not (self.is_redis_8 or self.is_redoubt or bool(self.version))

    def _observes(self) -> bool:
        # Older archivers do not send REPLCONF OBSERVER. Unlike a Redoubt replica, they announce no port.
        return self.is_observer or (self.is_redoubt and not self.has_announced_port)

    def name(self) -> str:
        """Return the replica's address for log messages."""
        return f"{self.ip()}:{self.port or self.session.peer.rpartition(':')[2]}"

    def lag_s(self, now_ms: int) -> int:
        """Return the seconds since the last acknowledgement."""
        return max(0, now_ms - self.ack_ms) // 1000

    def unsent_bytes(self) -> int:
        """Return the output that has not left this host, including the queue of an online replica."""
        return self.link_bytes() + (self.queue_bytes if self.state == ONLINE else 0)

    def link_bytes(self) -> int:
        """Return the link's output that has not left this host, as of the last sample."""
        session = self.session
        waiting = 0
        for piece in session.out:
            waiting += len(piece)
        return waiting + session.unsent_bytes

    def output_bytes(self) -> int:
        """Return the memory that counts toward client-output-buffer-limit."""
        return self.link_bytes() + self.queue_bytes + (0 if self.sync is None else self.sync.pending_bytes())

    def snapshot_bytes(self) -> int:
        """Return the memory that writes have cost the snapshot of a running full sync."""
        return 0 if self.sync is None else self.sync.extra_bytes()

    def cost_bytes(self) -> int:
        """Return the memory that grows with the writes until the replica has caught up."""
        return self.queue_bytes + self.snapshot_bytes()

    def feed(self, data: bytes) -> None:
        """Send a new chunk of the stream if the link has room. Otherwise leave the chunk in the backlog."""
        is_current = self.state == ONLINE and not self.queue_bytes and self.horizon < 0
        if is_current and len(data) <= WINDOW_BYTES and self.link_bytes() < WINDOW_BYTES:
            self.send(data)
        elif not self.wants_snapshot_only or self.state == ONLINE:
            self.queue_bytes += len(data)

    def send_popularity(self) -> None:
        """Send a batch of access stamps, if the link is between two commands and has room."""
        is_current = self.is_counted() and not self.queue_bytes and self.horizon < 0
        if self.popularity is not None and is_current and self.link_bytes() < WINDOW_BYTES // 2:
            messages = self.popularity.step()
            if messages:
                self.send(messages)

    def send_queued(self, backlog: Backlog, size_bytes_max: int) -> None:
        """Send the oldest queued bytes to an online replica, as far as the link has room."""
        size_bytes = min(size_bytes_max, self.due_bytes(backlog), WINDOW_BYTES - self.link_bytes())
        if size_bytes > 0:
            for piece in backlog.since(backlog.offset + 1 - self.queue_bytes, size_bytes):
                self.send(piece)
            self.queue_bytes -= size_bytes
            self._draining_bytes += size_bytes
        if not self.queue_bytes:
            self.is_in_full_sync = False

    def due_bytes(self, backlog: Backlog) -> int:
        """Return the queued bytes that are not beyond the horizon."""
        if self.horizon < 0:
            return self.queue_bytes
        return max(0, self.queue_bytes - max(0, backlog.offset - self.horizon))

    def send(self, data: bytes) -> None:
        """Queue output for the end of this iteration."""
        self.send_encoded(data if self.framing is None else self.framing.wrap(data))

    def send_encoded(self, data: bytes) -> None:
        """Queue output that already has the link's encoding."""
        state = self.session.state
        state.statistics.net_repl_output_bytes += len(data)
        self._sent_bytes += len(data)
        state.send(self.session, data)

    def enlist(self) -> None:
        """Turn the client into a replica, which is written before clients and has its own output limit."""
        self.is_observer = self._observes()
        session = self.session
        self._progressed_ms = session.state.now_ms
        session.is_replica = True
        session.state.replica_sessions[session.session_id] = session
        session.lane = LANE_REPLICA
        session.client_class = CLASS_REPLICA


def idle_ms(peer: Peer, now_ms: int) -> int:
    """Return the time since a replica last responded, or since its full sync last progressed."""
    if peer.sync is not None:
        return now_ms - peer.sync.progressed_ms
    if peer.state in (WAITING, SERVED) or peer.uses_sync:
        return 0
    # A loading replica sends empty lines instead of acknowledgements.
    received_ms = peer.session.active_ms if peer.state == SENDING else 0
    return now_ms - max(peer.ack_ms, received_ms)
