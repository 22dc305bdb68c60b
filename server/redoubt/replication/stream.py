"""The replication stream: encodes writes, counts the offset, and keeps the replication IDs and the backlog.

A dataset is the result of a stream of commands, counted in bytes. The replication ID and the offset identify
exactly what a dataset contains. A promoted replica takes a new ID and keeps the old ID as `replid2`, valid up
to `offset2`. Its former siblings can then continue with a partial resync, and so can its former master unless
that master was ahead. A server that was ahead needs a full sync (see `redoubt.replication.diverged`).

Datasets of different streams are ranked by `data_epoch`, the config epoch under which the data was written,
and then by offset. The epoch travels in the RDB auxiliary field redoubt-epoch, and in the stream as a PING
with an argument, which Redis ignores. The epoch therefore reaches exactly as far as the data.

The IDs and the offset are attributes of `ReplicationHook`, where lower layers read them. `feed` runs for
every write. Source: the replication page of the Redis documentation (PSYNC2).
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from redoubt.hooks.replication import ChangeListener, ReplicationHook
from redoubt.persist.replay.errors import OUT_OF_SYNC_FIELD
from redoubt.persist.replay.markers import (
    ANCESTORS_FIELD,
    CARRIED_FIELDS,
    SITE_FIELD,
    TIMESTAMPS_FIELD,
    UPSTREAM_FIELD,
    WRITTEN_FIELD,
    epoch_ping,
    field_ping,
    slots_ping,
    time_ping,
)
from redoubt.persist.replay.origin import ORIGIN_FIELD
from redoubt.persist.replay.renames import RENAMES_FIELD, encode_renames
from redoubt.replication.backlog import Backlog
from redoubt.replication.history import History, Point, parse_history
from redoubt.replication.timestamps import Timestamps
from redoubt.replication.unit import CHUNK_BYTES, Unit, encoded, encoded_pieces, select
from redoubt.replication.upstream_position import Position, missing_bytes, position_at
from redoubt.resp.bulks import take_joined
from redoubt.resp.large_arguments import LARGE_ARGUMENT_BYTES, is_large_command
from redoubt.resp.replies import encode_command

if TYPE_CHECKING:
    from redoubt.state.server import ServerState

NO_REPLID: Final = "0" * 40
MULTI: Final = [b"MULTI"]
EXEC: Final = encode_command([b"EXEC"])
_take_joined: Final = take_joined  # Bound once, to avoid a global lookup per call.


class ReplicationStream:
    """The stream that this server produces as a master, or relays as a replica."""

    def __init__(self, state: ServerState, replication: ReplicationHook) -> None:
        self.state = state
        self.replication = replication
        self.backlog: Backlog | None = None
        self.timestamps = Timestamps()
        # The database that the stream is in at the current offset.
        self.database = 0
        # The database for which the next write needs no SELECT, or -1.
        self._selected = -1
        # The writes of the running unit (EXEC or a script), or None before its first write.
        self._unit: Unit | None = None
        self._unit_depth = 0
        # Bytes of this event-loop iteration that have not reached the backlog and the replicas yet.
        self.pending: list[bytes] = []
        self._pending_bytes = 0
        # Takes `pending` before it exceeds a chunk, so that much output is neither copied nor noticed late.
        self.on_full: Callable[[], None] | None = None
        self.wants_acknowledgements = False
        # A replica has connected under the current replication ID.
        self.is_replid_known = False
        # This server has neither produced nor received a stream, so there is nothing to continue.
        self.is_new = True
        # Slot migrations that receive each write.
        self.watchers: list[ChangeListener] = []
        # The state that travels with the data, by the names in CARRIED_FIELDS.
        self.fields: dict[bytes, bytes] = {}
        self.ancestors = History([])
        # No write ends after this offset. A master does not count its own expiries and evictions.
        self.written_offset = 0
        # The offset from which this process has produced the stream.
        self.own_offset = 0
        # The range of offsets whose writes never got a reply, because the process stalled.
        self.unanswered = (0, 0)
        # On a standby master: the time before which the stream has every write. 0 without a link.
        self.upstream_ms = 0
        self.forget_replids()

    def feed(self, database: int, argv: list[bytes]) -> None:
        """Append one write, or collect it if a unit is open."""
        for watcher in self.watchers:
            watcher.changed(database, argv)
        if self._unit_depth:
            if self._unit is None:
                self._unit = Unit(database)
            self._unit.add(database, argv)
            return
        if self.timestamps.is_enabled:
            self.stamp()
        if database != self._selected:
            self._select(database)
        if is_large_command(argv):
            self._append_pieces(encoded_pieces(argv))
        else:
            self.append(encoded(argv))
        self.written_offset = self.replication.offset

    def begin_unit(self) -> None:
        """Collect writes until `end_unit`, which appends them as one transaction. Units can be nested."""
        self._unit_depth += 1

    def end_unit(self) -> None:
        """Close a unit. Closing the outermost unit appends the collected writes."""
        self._unit_depth -= 1
        if self._unit is not None and not self._unit_depth:
            self.write_unit()

    def is_in_unit(self) -> bool:
        return self._unit_depth > 0

    def write_unit(self) -> None:
        """Append the collected writes, wrapped in MULTI and EXEC if there are several."""
        unit, self._unit = self._unit, None
        if unit is None:
            return
        if self.timestamps.is_enabled:
            self.stamp()
        if unit.first_database != self._selected:
            self._select(unit.first_database)
        self.database = self._selected = unit.database
        if unit.count > 1:
            self.append(encoded(MULTI))
        self._append_pieces(unit.pieces)
        if unit.count > 1:
            self.append(EXEC)
        self.written_offset = self.replication.offset

    def stamp(self) -> None:
        """Record the time of the write that follows, and append a timestamp if one is due."""
        now_ms = self.state.now_ms
        if (self.upstream_ms or not self.replication.is_standby) and self.timestamps.take_due(now_ms):
            last_write_ms = self.state.unix_of(self.timestamps.last_write_ms)
            self.append(time_ping(self.replication.offset, last_write_ms, self.complete_ms()))
        self.timestamps.note_write(now_ms)

    def complete_ms(self) -> int:
        """Return the Unix time before which this master has every acknowledged write, or 0 if unknown."""
        now_ms = self.state.unix_ms()
        return min(self.upstream_ms, now_ms) if self.replication.is_standby else now_ms

    def history(self) -> History:
        """Return the streams that have produced this dataset."""
        return self.ancestors.extended(self.replication.replid, self.replication.offset)

    def last_write(self) -> Point:
        """Return the point that another dataset must have in order to contain this dataset."""
        return self.history().locate(min(self.written_offset, self.replication.offset))

    def acknowledged_offset(self) -> int:
        """Return the end of the last write whose reply may have reached a client."""
        start, end = self.unanswered
        return min(start if end == self.written_offset else self.written_offset, self.replication.offset)

    def take_history(self, fields: dict[bytes, bytes]) -> None:
        """Take the history of a loaded dataset. In an older file, any byte may belong to a write."""
        self.ancestors = parse_history(fields.get(ANCESTORS_FIELD, b"").decode("latin-1"))
        written = fields.get(WRITTEN_FIELD, b"")
        self.written_offset = int(written) if written.isdigit() else self.replication.offset
        self.own_offset = self.replication.offset

    def _select(self, database: int) -> None:
        self.append(select(database))
        self.database = self._selected = database

    def append(self, data: bytes) -> None:
        size = len(data)
        if self._pending_bytes + size > CHUNK_BYTES:
            self._pass_on()
        self.pending.append(data)
        self._pending_bytes += size
        self.replication.offset += size

    def _append_pieces(self, pieces: list[bytes]) -> None:
        """Append whole commands that are split at any positions. A large piece is not joined to others."""
        offset = self.replication.offset
        for piece in pieces:
            if len(piece) < LARGE_ARGUMENT_BYTES:
                self.append(piece)
            else:
                self._pass_on()
                self.append(piece)
                self._pass_on()
        # The end of a command must not wait, because the AOF may put an annotation before a later chunk.
        if self._pending_bytes < self.replication.offset - offset:
            self._pass_on()

    def _pass_on(self) -> None:
        if self.pending and self.on_full is not None:
            self.on_full()

    def take_pending(self) -> bytes:
        """Remove the pending bytes, and return them as one chunk."""
        self._pending_bytes = 0
        return _take_joined(self.pending)

    def set_data_epoch(self, epoch: int) -> None:
        """Set the config epoch of later writes, and announce it to the replicas."""
        if epoch != self.replication.data_epoch:
            self.replication.data_epoch = epoch
            if self.replication.is_feeding:
                self.append(epoch_ping(epoch))

    def slots_changed(self, ranges: str, is_complete: bool) -> None:
        """Notify archivers whether this shard has all keys of some slots from this offset on."""
        if self.replication.is_feeding and self.timestamps.is_enabled:
            self.stamp()
            self.append(slots_ping(self.replication.offset, ranges, is_complete))

    def put_field(self, name: bytes, value: bytes) -> None:
        """Set a carried field here and on the replicas. An empty value removes the field."""
        self._set_field(name, value)
        if self.replication.is_feeding:
            self.append(field_ping(name, value))

    def take_fields(self, fields: dict[bytes, bytes]) -> None:
        """Set the carried fields that the files or this replica's master have."""
        for name in CARRIED_FIELDS:
            if name in fields:
                self._set_field(name, fields[name])
        if SITE_FIELD in fields:
            self.state.sites.record_changed()

    def replace_fields(self, fields: dict[bytes, bytes]) -> None:
        """Take the carried fields of another dataset."""
        self.take_fields({name: fields.get(name, b"") for name in CARRIED_FIELDS})

    def _set_field(self, name: bytes, value: bytes) -> None:
        if value:
            self.fields[name] = value
        else:
            self.fields.pop(name, None)

    def upstream_position(self) -> Position | None:
        """Return the position of this dataset in the primary site's stream, if it has one."""
        return position_at(self.fields.get(UPSTREAM_FIELD, b""), self.replication.offset, self.database)

    def append_upstream(self, run: list[bytes], database: int, end: Position) -> None:
        """Append bytes of the primary site's stream, which begin in `database` and lead to `end`."""
        if run and self.timestamps.is_enabled:
            self.stamp()
        if run and database != self._selected:
            self._select(database)
        size = sum([len(chunk) for chunk in run])
        self.put_field(UPSTREAM_FIELD, end.marker(size, self.replication.offset))
        self._append_pieces(run)
        if run:
            self.database = self._selected = end.database

    def restart_backlog(self) -> None:
        """Leave a gap in the stream, so that every replica needs a full sync. The dataset was replaced.

        A new replication ID would do the same, but replicas in managed mode take that for a lost dataset.
        """
        self.replication.before_flush(self.state.now_ms)
        self.replication.offset += 1
        self.written_offset = self.replication.offset
        self.timestamps.note_write(self.state.now_ms)
        self._selected = -1
        self._create_backlog()

    def request_acks(self) -> None:
        """Send GETACK at the end of this iteration."""
        self.wants_acknowledgements = True

    def can_continue(self, replid: str, offset: int) -> bool:
        """Return whether a PSYNC with this ID and offset can be served from the backlog."""
        is_ours = replid == self.replication.replid or (
            replid == self.replication.replid2 and offset <= self.replication.offset2
        )
        self.replication.before_flush(self.state.now_ms)
        return is_ours and self.backlog is not None and self.backlog.has(offset)

    def prepare_full_sync(self) -> None:
        """Flush pending writes and ensure a backlog, before a snapshot is taken for a replica."""
        if self.state.cluster is not None and not self.replication.is_replica:
            self.state.cluster.full_sync_started(self.state.now_ms)
        self.replication.before_flush(self.state.now_ms)
        self.ensure_backlog()
        if not self.replication.is_replica:  # a replica relays its master's bytes and cannot insert a SELECT
            self._selected = -1  # the new replica has no selected database

    def ensure_backlog(self) -> None:
        if self.backlog is None:
            # Earlier writes were not counted, so the old ID does not describe this dataset.
            self.forget_replids()
            self._create_backlog()

    def _create_backlog(self) -> None:
        self.backlog = Backlog(self.state.config.repl_backlog_size, self.replication.offset)
        self.replication.is_feeding = True
        self.is_new = False

    def shift_replid(self) -> None:
        """Start producing the stream under a new ID. The old ID stays valid up to the current offset."""
        self.is_replid_known = False
        self.timestamps.restart(self.state.now_ms)
        self.unanswered = (0, 0)
        self.ancestors = self.history()
        self.own_offset = self.replication.offset
        self.replication.replid2 = self.replication.replid
        self.replication.offset2 = self.replication.offset + 1
        self.replication.replid = self.new_replid()
        self._selected = -1
        if self.backlog is None:
            self._create_backlog()
        self.replication.is_feeding = True
        # The rest of a run from the primary site will not come, and later bytes must not count as that rest.
        position = self.upstream_position()
        if position is not None and missing_bytes(self.fields[UPSTREAM_FIELD], self.replication.offset):
            self.append_upstream([], 0, position)

    def forget_replids(self) -> None:
        """Take a replication ID that no other server knows, so that no partial resync is possible."""
        self.replication.replid = self.new_replid()
        self.ancestors = History([])
        self.written_offset = self.replication.offset
        self.replication.replid2 = NO_REPLID
        self.replication.offset2 = -1

    def new_replid(self) -> str:
        return f"{self.state.random.getrandbits(160):040x}"

    def dump_fields(self, is_for_log: bool = False) -> list[tuple[bytes, bytes]]:
        """Return the RDB auxiliary fields that describe the current position in the stream."""
        fields = []
        # A snapshot, unlike the AOF, lacks slots that are being imported. An unknown ID forces a full sync,
        # and the offset still shows which member of a shard has the newest data.
        is_partial = not is_for_log and self.state.cluster is not None and self.state.cluster.is_importing()
        if self.backlog is not None or self.replication.is_replica:
            fields = [
                (b"repl-stream-db", b"%d" % self.database),
                (b"repl-id", (self.new_replid() if is_partial else self.replication.replid).encode()),
                (b"repl-offset", b"%d" % self.replication.offset),
            ]
        # A start compares the history of a snapshot with the AOF.
        if fields and (self.state.config.cluster_enabled or not is_for_log):
            fields.append((WRITTEN_FIELD, b"%d" % self.written_offset))
            ancestors = self.history() if is_partial else self.ancestors
            if ancestors.ends:
                fields.append((ANCESTORS_FIELD, ancestors.text().encode()))
        if not self.replication.has_own_writes:
            fields.append((b"redoubt-copied", b"1"))
        if self.replication.out_of_sync:
            fields.append((OUT_OF_SYNC_FIELD, b"1"))
        if self.replication.data_epoch:
            fields.append((b"redoubt-epoch", b"%d" % self.replication.data_epoch))
        if self.replication.origin:
            fields.append((ORIGIN_FIELD, b"%d" % self.replication.origin))
        if self.timestamps.is_enabled:
            fields.append((TIMESTAMPS_FIELD, b"1"))
            fields.append((RENAMES_FIELD, encode_renames()))
        if self.replication.synchronous.is_on and self.state.cluster is not None:
            fields += self.state.cluster.dump_fields()
        return fields + list(self.fields.items())
