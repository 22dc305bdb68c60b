"""The state of this server as a replica, and its transitions during a sync.

`redoubt.replication.master_link` speaks the protocol and reports each step here. This state outlives a link,
because REPLICAOF replaces the link. Each transition keeps the replication ID, the AOF and this server's own
replicas consistent with the dataset.
"""

from __future__ import annotations

from redoubt.persist.replay.markers import TIMESTAMPS_FIELD
from redoubt.persist.replay.origin import origin_in
from redoubt.replication.backlog import Backlog
from redoubt.replication.discard import Discard
from redoubt.replication.diverged import RESTART, DivergedFiles, DivergedSave
from redoubt.replication.gates import refresh_gates
from redoubt.replication.history import History, Verdict
from redoubt.replication.loss_window import IN_FLIGHT_BYTES_MAX, LossWindow, missing_bytes
from redoubt.replication.master import Master
from redoubt.replication.older_replicas import OlderReplicas
from redoubt.replication.stream import NO_REPLID
from redoubt.replication.unreplicated_write import UnreplicatedWrite


class Replica:
    """The replica side of replication."""

    def __init__(self, master: Master, older_replicas: OlderReplicas) -> None:
        # The master side of this same server, which serves chained replicas.
        self.master = master
        self.older_replicas = older_replicas
        self.state = master.state
        self.stream = master.stream
        self.replication = master.replication
        self.diverged_save: DivergedSave | None = None
        self.diverged_files = DivergedFiles(self.state)
        # Whether the offered snapshot has the last acknowledged write, and the last write that a file has or
        # cannot get.
        self._verdict = Verdict.UNKNOWN
        self._preserved_write = ""
        self.loss_window = LossWindow()
        self.unreplicated_write = UnreplicatedWrite(self.state)
        self._offered = History([])
        self.discard = Discard()
        self.failed_commands = 0
        # Why the last full sync did not fit in memory. Empty after a successful full sync.
        self.sync_error = ""
        # The value of `is_synced` before the current full sync.
        self._was_synced = False
        # Since the last sync, this replica has changed its master or tried to save a diverged file.
        self.is_expendable = False

    def relay(self, chunks: list[bytes]) -> None:
        """Pass applied bytes of the master's stream to the backlog, the replicas and the AOF."""
        self.stream.timestamps.note_write(self.state.now_ms)
        for at, data in enumerate(chunks):
            self.replication.offset += len(data)
            if self.older_replicas.pending_versions:
                self.older_replicas.settle(is_complete=at == len(chunks) - 1)
            if self.stream.backlog is not None:
                self.master.feed(data)
            self.state.log.append(data)
        self.master.budget.release_large_writes()

    def displace_backlog(self, size_bytes: int) -> None:
        """Free the part of the backlog that a large transaction will push out, before it needs the memory."""
        backlog = self.stream.backlog
        if backlog is not None and self.state.memory.limit_bytes:
            backlog.shrink(backlog.size_bytes_max - size_bytes)

    def synced(self, now_ms: int) -> None:
        """Record that the sync is complete and the stream is flowing."""
        self.is_expendable = False
        self.replication.is_synced = True
        self.replication.is_syncing = False
        self.replication.link_is_up = True
        self.replication.has_own_writes = False
        refresh_gates(self.master)

    def link_lost(self, now_ms: int) -> None:
        self.replication.is_syncing = False
        if self.replication.link_is_up:
            self.replication.link_is_up = False
            self.replication.link_down_since_ms = now_ms
        refresh_gates(self.master)

    def must_preserve(self, offered_offset: int, offered: History) -> bool:
        """Return whether a full sync would destroy writes that may exist only here."""
        write = self.stream.last_write()
        self._offered = offered
        self._verdict = offered.judge(self.stream.history().locate(self.stream.acknowledged_offset()))
        if self.state.cluster is None or not any(map(len, self.state.keyspaces)):
            return False
        if offered.judge(write) is Verdict.CONTAINS or write.text() == self._preserved_write:
            return False
        if self.replication.has_own_writes:
            return True
        if self.state.config.await_role:
            # A replica can be ahead of the promoted one. An older master sends no history.
            return bool(offered.ends) and not self.replication.out_of_sync
        # Without the operator, a master that restarted without its data keeps its role. Its stream is new,
        # but need not be empty: another replica or synchronous replication can have started it.
        return not self.is_expendable and (offered_offset == 0 or offered_offset < self.replication.offset)

    def preserved(self, name: str) -> None:
        """Let the full sync proceed, even without a file, because all other data needs this replica."""
        replication, stream = self.replication, self.stream
        # After a crash, the files can end with writes whose replies were never sent.
        was_acknowledged = replication.has_own_writes and stream.written_offset > stream.own_offset
        size_bytes = missing_bytes(self._offered, stream.last_write())
        is_lost = self._verdict is Verdict.LACKS and replication.may_lose_writes()
        lacks_older_write = self.unreplicated_write.settle(self._offered)
        if lacks_older_write or (is_lost and (was_acknowledged or not name)):
            self.diverged_files.note_loss(name, size_bytes)
        if was_acknowledged:
            is_normal = self.loss_window.covers(stream.history(), self._offered, stream.own_offset)
        else:
            is_normal = not lacks_older_write and 0 < size_bytes <= IN_FLIGHT_BYTES_MAX
        self.diverged_files.in_window = name if is_normal and not replication.is_standby else ""
        self._preserved_write = stream.last_write().text()
        self.diverged_save = None
        self.is_expendable = True
        replication.has_own_writes = False

    def _report_unsaved_loss(self, offered: History) -> None:
        """Report writes that neither the new master nor this restarted server's files have."""
        if self.unreplicated_write.settle(offered):
            self.diverged_files.note_loss("", 0, RESTART)

    def full_sync_begins(self) -> None:
        """Record the start of a full sync. This server is not synced until the sync completes."""
        self._report_unsaved_loss(self._offered)
        self._was_synced = self.replication.is_synced
        self.replication.is_synced = False
        self.replication.is_syncing = True
        self.state.log.full_sync_started()
        if self.replication.quorum is not None:
            self.replication.quorum.full_sync_begins()
        # The replicas have the dataset that is being replaced. They reconnect for the new dataset.
        self.master.disconnect_all()

    def full_sync_failed(self) -> None:
        """Record an interrupted full sync, after which the dataset is either unchanged or empty."""
        self.replication.is_syncing = False
        if not self.replication.is_dataset_dropped:
            self.replication.is_synced = self._was_synced
            self.state.log.full_sync_ended(False)
            return
        # The replication ID must not outlive the data, or a partial resync could continue from nothing.
        self.stream.forget_replids()
        self.replication.offset = 0
        self.stream.backlog = None
        self.replication.data_epoch = 0
        self.stream.is_new = True
        self.stream.replace_fields({})

    def adopt(self, replid: str, offset: int, fields: dict[bytes, bytes]) -> None:
        """Adopt the replication ID, offset and auxiliary fields of the snapshot that was just installed."""
        self.replication.out_of_sync = ""
        self.replication.is_dataset_dropped = False
        self.sync_error = ""
        self.replication.replid = replid
        self.replication.replid2 = NO_REPLID
        self.replication.offset = offset
        self.replication.offset2 = -1
        self.stream.take_history(fields)
        self.stream.database = max(0, int(fields.get(b"repl-stream-db", b"0")))
        self.replication.data_epoch = int(fields.get(b"redoubt-epoch", b"0"))
        self.replication.origin = origin_in(fields)
        self.stream.backlog = Backlog(self.state.config.repl_backlog_size, offset)
        self.stream.is_new = False
        self.stream.replace_fields(fields)
        self.stream.timestamps.note_write(self.state.now_ms)
        if TIMESTAMPS_FIELD in fields:
            self.stream.timestamps.enable(self.state.now_ms)
        self.state.log.synced_offset = -1  # the fsynced offset belonged to the replaced dataset
        self.state.log.full_sync_ended(True)
        self.state.persistence.outdate_file()
        if self.state.cluster is not None:
            self.state.cluster.full_sync_installed(fields)

    def continue_as(self, replid: str, history: History) -> None:
        """Continue the stream after a partial resync, under the master's current replication ID."""
        self._report_unsaved_loss(history)
        if replid != self.replication.replid:
            # Only the master knows where the previous stream ended, because this replica may lag.
            self.stream.ancestors = history.ancestors() if history.ends else self.stream.history()
            self.replication.replid2 = self.replication.replid
            self.replication.offset2 = self.replication.offset + 1
            self.replication.replid = replid
            self.master.disconnect_all()
        if self.stream.backlog is None:
            self.stream.backlog = Backlog(self.state.config.repl_backlog_size, self.replication.offset)
