"""Implements `ReplicationHook`: role changes, periodic work, and the wiring of the replication parts.

- `stream` holds the replication stream and the backlog.
- `master` serves this server's replicas. It always exists, because a replica can have replicas.
- `replica` holds this server's state as a replica, and `link` is the connection to its master.
- `failover` runs the FAILOVER command.
- `synchronous_master` holds replies under `synchronous-replicas`.

Methods without a docstring are documented in the hook. Source: the replication page of the Redis
documentation (PSYNC2).
"""

from __future__ import annotations

import logging
from typing import Final

from redoubt.clients import holds, key_waits
from redoubt.command_table.gates import GATES_FROZEN
from redoubt.config.safety_timers import IN_TRANSIT_MS
from redoubt.data.keyspace.database import Keyspace
from redoubt.hooks.replication import ChangeListener, ReplicationHook
from redoubt.interfaces import Link
from redoubt.persist.replay.errors import OUT_OF_SYNC_FIELD
from redoubt.persist.replay.markers import OPEN_SLOTS_FIELD, SITE_FIELD, TIMESTAMPS_FIELD, UPSTREAM_FIELD
from redoubt.persist.replay.origin import origin_in
from redoubt.replication.diverged import PROMOTION
from redoubt.replication.failover import Failover
from redoubt.replication.gates import GATE_DIRECTIVES, refresh_gates
from redoubt.replication.master import Master
from redoubt.replication.master_link import MasterLink
from redoubt.replication.older_replicas import OlderReplicas
from redoubt.replication.out_of_sync import accept_dataset, lose_sync, note_marked_files
from redoubt.replication.replica import Replica
from redoubt.replication.replica_capacity import lowest_capacity
from redoubt.replication.stream import NO_REPLID, ReplicationStream
from redoubt.replication.synchronous import Synchronous
from redoubt.resp.replies import encode_command
from redoubt.state.scheduler import Backlog
from redoubt.state.server import ServerState, Session

log = logging.getLogger("redoubt")

# Replicas acknowledge every second.
REPLICA_SILENT_MS: Final = 3_000
# A longer queue would keep writes paused for too long. The operator has the same limit for its switchovers.
SWITCHOVER_BYTES_MAX: Final = 1024 * 1024


class Replication(ReplicationHook):
    """The replication of one server."""

    def __init__(self, state: ServerState) -> None:
        super().__init__()
        self.state = state

        self.stream = ReplicationStream(state, self)
        self.master = Master(self.stream)
        self.older_replicas = OlderReplicas(self.master)
        self.replica = Replica(self.master, self.older_replicas)
        self.failover = Failover(self.master)
        self.synchronous_master = Synchronous(self.master, self._follow_config)
        self.synchronous = self.synchronous_master
        self.stream.on_full = self._pass_on
        self.link: MasterLink | None = None
        self._resync_job = state.scheduler.register("resync", self._resync_slice)
        # Replies of this and earlier iterations are waiting for the replicas' links.
        self._is_holding = False
        self._is_popularity_due = False
        for name in GATE_DIRECTIVES:
            state.config.on_change(name, self._follow_config)

    # The stream.

    def feed(self, database: int, argv: list[bytes]) -> None:
        self.stream.feed(database, argv)

    def feed_incidental(self, database: int, argv: list[bytes]) -> None:
        written_offset = self.stream.written_offset
        self.is_incidental = True
        self.stream.feed(database, argv)
        self.is_incidental = False
        self.stream.written_offset = written_offset

    def count_as_write(self, offset: int) -> None:
        self.stream.written_offset = max(self.stream.written_offset, offset)

    def admit_newer(self, command: str, version: int, is_replayed: bool) -> None:
        self.older_replicas.admit(command, version, is_replayed)

    def begin_unit(self) -> None:
        self.stream.begin_unit()

    def end_unit(self) -> None:
        self.stream.end_unit()

    def set_data_epoch(self, epoch: int) -> None:
        self.stream.set_data_epoch(epoch)

    def slots_changed(self, ranges: str, is_complete: bool) -> None:
        self.stream.slots_changed(ranges, is_complete)

    def open_slots(self) -> str:
        return self.stream.fields.get(OPEN_SLOTS_FIELD, b"").decode("latin-1")

    def put_open_slots(self, text: str) -> None:
        self.stream.put_field(OPEN_SLOTS_FIELD, text.encode())

    def request_acks(self) -> None:
        self.stream.request_acks()

    def dump_fields(self, is_for_log: bool = False) -> list[tuple[bytes, bytes]]:
        return self.stream.dump_fields(is_for_log)

    def history_text(self) -> str:
        return self.stream.history().text()

    def discard_diverged(self, name: str) -> bool:
        return self.replica.diverged_files.remove(name)

    def copy_status(self) -> list[tuple[str, str | int]]:
        files, in_sync = self.replica.diverged_files, self.master.in_sync.replicas()
        self.replica.unreplicated_write.report_was_read()
        return [
            ("diverged-files", ",".join(files.names)),
            ("diverged-full", int(files.is_full())),
            ("discarded-ms", files.discarded_ms),
            ("discarded-file", files.discarded_file),
            ("discarded-bytes", files.discarded_bytes),
            ("discarded-cause", files.discarded_cause),
            ("diverged-in-window", files.in_window),
            ("history", self.history_text()),
            ("last-write", self.stream.last_write().text()),
            ("silent-replicas", self.master.silent_replicas(self.state.now_ms - REPLICA_SILENT_MS)),
            ("in-sync-replicas", len(in_sync)),
            ("in-sync-ids", ",".join([peer.node_id for peer in in_sync if peer.node_id])),
        ]

    def member_links(self, master_id: str) -> list[tuple[str, Link]]:
        session = None if self.link is None else self.link.session
        if session is not None:
            return [(master_id, session)]
        return [(peer.node_id, peer.session) for peer in self.master.peers if peer.node_id]

    def fitness_of(self, node_id: str) -> str:
        for peer in self.master.in_sync.replicas():
            if peer.node_id == node_id and peer.unsent_bytes() <= SWITCHOVER_BYTES_MAX:
                return peer.fitness
        return ""

    def is_behind(self, node_id: str) -> bool:
        return self.master.in_sync.is_behind(node_id)

    def note_missed_writes(self, size_bytes: int) -> None:
        self.replica.diverged_files.note_loss("", size_bytes, PROMOTION)

    def track_unreplicated_write(self, replica_count: int) -> None:
        if self.is_standby:
            return  # A partitioned master may have writes that the new primary site never got.
        now_ms, stream = self.state.now_ms, self.stream
        offset = min(
            self.replica.loss_window.written_by(now_ms - IN_TRANSIT_MS), stream.acknowledged_offset()
        )
        if self.master.acknowledged_count(offset) >= replica_count or not self.may_lose_writes():
            self.replica.unreplicated_write.forget()
        elif offset:
            self.replica.unreplicated_write.keep(stream.history().locate(offset), now_ms)

    def want_timestamps(self) -> None:
        """Turn timestamps on for an archiver. The first timestamp passes the setting on to the replicas."""
        was_enabled = self.stream.timestamps.is_enabled
        self.stream.timestamps.enable(self.state.now_ms)
        if not was_enabled:
            self._stamp_now()

    def writes_ended(self) -> None:
        """Notify archivers at shutdown that the stream has every write up to now."""
        if self.stream.timestamps.is_enabled and self.master.peers:
            self._stamp_now()
        if self.quorum is not None:
            self.quorum.writes_ended()

    def _stamp_now(self) -> None:
        cluster = self.state.cluster
        is_held = cluster is not None and (cluster.is_stream_frozen() or not cluster.is_confirmed_master())
        if self.is_feeding and not self.failover.is_active() and not is_held:
            self.stream.timestamps.restart(self.state.now_ms)
            self.stream.stamp()

    def before_flush(self, now_ms: int) -> None:
        """Pass this iteration's writes to the backlog, the replicas and the AOF."""
        if self.synchronous.is_on and not self.stream.is_in_unit():
            self.synchronous_master.commits.seal(may_probe=self.quorum is None or self.quorum.term() > 0)
        if self.stream.wants_acknowledgements:
            self.stream.wants_acknowledgements = False
            if self.is_feeding and self.master.peers:  # a first replica may still wait for the stream
                self.stream.append(encode_command([b"REPLCONF", b"GETACK", b"*"]))
        if self.older_replicas.pending_versions and not self.is_replica:
            self.older_replicas.settle(is_complete=True)
        if self.stream.pending:
            self._pass_on()
        if self._is_popularity_due:  # Only here is it certain that no link is within a transaction.
            self._is_popularity_due = False
            for peer in self.master.peers:
                peer.send_popularity()
        self.master.budget.throttle.check(is_iteration_over=True)

    def last_write_offset(self) -> int:
        return self.stream.written_offset

    def note_unanswered(self, answered_offset: int) -> None:
        self.stream.unanswered = (answered_offset, self.stream.written_offset)

    def _pass_on(self) -> None:
        """Pass the pending writes to the backlog, the replicas and the AOF."""
        if self.older_replicas.pending_versions:
            self.older_replicas.settle(is_complete=False)
        data = self.stream.take_pending()
        self.master.feed(data)
        self.state.log.append(data)

    def watch(self, listener: ChangeListener) -> None:
        """Send every write to a listener. This starts the stream even without replicas."""
        if self.stream.backlog is None and not self.master.peers:
            self.master.alone_since_ms = self.state.now_ms  # repl-backlog-ttl frees the backlog later
        self.stream.ensure_backlog()
        self.stream.watchers.append(listener)

    def unwatch(self, listener: ChangeListener) -> None:
        self.stream.watchers = [watcher for watcher in self.stream.watchers if watcher is not listener]

    def aof_started(self) -> None:
        """Start the stream even without replicas, because the AOF consists of the stream."""
        if not self.is_replica:
            self.stream.ensure_backlog()

    def log_synced(self) -> None:
        """Answer WAITAOF clients, and report the fsynced offset to the master."""
        if self.master.waiters:
            self.master.answer_waiters()
        if self.link is not None and self.link_is_up:
            self.link.acknowledge()

    def stream_database(self) -> int:
        return self.stream.database

    def is_acknowledged(self, offset: int) -> bool:
        is_everywhere = self.master.acknowledged_count(offset) >= self.master.counted_replicas()
        return is_everywhere and self.synchronous.is_committed(offset)

    def request_full_sync(self) -> None:
        """Go out of sync because the master has imported slots whose keys this replica lacks."""
        reason = "CLUSTER SYNCSLOTS COMMIT failed: the imported keys are missing"
        if self.link is not None and self.link.applier is not None:
            self.link.applier.failure = reason
        elif self.is_replica:
            lose_sync(self.master, reason)
        else:
            self.state.sites.lose_position(reason)

    def replicas_support_migration(self) -> bool:
        return all(peer.is_redoubt or peer.is_observer for peer in self.master.peers)

    def replica_count(self) -> int:
        return self.master.online_count()

    def successor_count(self) -> int:
        return self.master.counted_replicas()

    def follow_memory(self) -> None:
        if self.link is not None:
            self.link.follow_memory()

    def side_keyspaces(self) -> list[Keyspace]:
        receiver = None if self.link is None else self.link.receiver
        loading = self.state.sites.side_keyspaces() if receiver is None else receiver.keyspaces
        return self.replica.discard.keyspaces + loading

    def backlog_bytes(self) -> int:
        return 0 if self.stream.backlog is None else self.stream.backlog.size_bytes

    def retained_bytes(self) -> int:
        return 0 if self.stream.backlog is None else self.stream.backlog.retained_bytes

    def unapplied_bytes(self) -> int:
        applier = None if self.link is None else self.link.applier
        return self.state.sites.unapplied_bytes() if applier is None else applier.unapplied_bytes

    def replica_capacity_bytes(self) -> int:
        return 0 if self.is_replica else lowest_capacity(self.master.peers)

    def is_throttling(self) -> bool:
        return self.master.budget.throttle.is_paused

    def unsent_bytes(self) -> int:
        return self.master.unsent_bytes()

    def holds_replies(self) -> bool:
        """Return whether replies must wait until min-replicas-to-write replicas have been sent everything.

        Without enough good replicas, writes are refused, and replies must not wait. Otherwise clients could
        not even get the error or run INFO. Replies that were waiting at that point would promise replication
        that did not happen, so their clients are closed instead.
        """
        if self.synchronous.is_on:
            self.synchronous_master.end_iteration()
            return False
        if not self.master.peers and not self._is_holding:
            return False
        wanted = self.state.config.min_replicas_to_write
        if wanted == 0 or self.is_replica:
            self._is_holding = False
            return False
        is_promising = self.master.good_count() >= wanted
        if self._is_holding and not is_promising:
            self.state.close_unanswered()
        self._is_holding = is_promising and self.master.sent_count() < wanted
        return self._is_holding

    def session_closed(self, link: Link) -> None:
        assert isinstance(link, Session)
        self.master.lose(link)
        if self.synchronous.is_on:
            self.synchronous_master.acknowledged(0)

    def set_standby(self, is_standby: bool) -> None:
        """Refuse or accept client writes, as this node's site requires."""
        if is_standby != self.is_standby:
            self.is_standby = is_standby
            refresh_gates(self.master)
            if is_standby and not self.is_replica:
                # Client libraries resend a command without a reply, but would report UNBLOCKED.
                for ctx in key_waits.sessions(self.state):
                    holds.close_after_replies(ctx, "this site has become a standby")

    # Roles.

    def become_replica(self, host: str, port: int, now_ms: int) -> None:
        """Become a replica of host:port. Keep the replication ID and offset for a partial resync.

        With an empty host, the replica waits for its master's address.
        """
        before = self.link
        if before is not None and before.host == host and before.port == port:
            return
        self.stream.write_unit()  # inside a transaction, propagate the writes made so far
        if self.synchronous.is_on:
            self.synchronous_master.stop(keeps_writes=False)
        self.before_flush(now_ms)
        if before is not None:
            before.stop()
            self.replica.is_expendable |= before.host != ""
        else:
            self.is_synced = False
            self._undo_idle_promotion()
        self.is_replica = True
        self.is_feeding = False
        self.link_is_up = False
        self.link_down_since_ms = now_ms
        self.master.unblock_all()
        if self.state.cluster is not None:
            if before is None:
                self.state.cluster.became_replica()
            self.state.cluster.redirect_waiters()
        key_waits.unblock_all_after_demotion(self.state)
        self.link = MasterLink(self.replica, self.failover, host, port, now_ms)
        self.link.tick(now_ms)
        refresh_gates(self.master)
        log.info("Now a replica of %s", f"{host}:{port}" if host else "a master whose address is unknown")

    def reconnect(self) -> None:
        if self.link is not None:
            self.link.reconnect()

    def reconnect_if_silent(self, since_ms: int) -> None:
        link = self.link
        if link is not None and self.link_is_up and max(link.received_ms, link.paused_ms) < since_ms:
            log.warning("Reconnecting to master %s, whose replication stream has stalled.", link.name())
            link.reconnect()

    def master_address(self) -> tuple[str, int]:
        return ("", 0) if self.link is None else (self.link.host, self.link.port)

    def become_master(self, now_ms: int) -> None:
        """Become a master, with a new replication ID. Keep the old ID for the former siblings."""
        if self.out_of_sync:
            accept_dataset(self.master)
        if self.link is None:
            return
        self.link.stop()
        self.link = None
        self.is_replica = False
        self.is_synced = True
        self.link_is_up = False
        self.has_own_writes = True
        self.is_dataset_dropped = False
        self.stream.shift_replid()
        self.state.log.full_sync_ended(True)  # an interrupted full sync may have dropped the dataset
        # The replicas must learn the new ID. They reconnect with a partial resync.
        self.master.disconnect_all()
        refresh_gates(self.master)
        self.synchronous.refresh()
        log.info("Now a master, replid %s, offset %d", self.replid, self.offset)

    # Startup and ticks.

    def start(self, now_ms: int) -> None:
        """Apply `replicaof`, and in cluster mode scan for diverged datasets."""
        if self.state.config.cluster_enabled:
            self.replica.diverged_files.scan()
        if self.state.config.await_role:
            self.replica.unreplicated_write.read()
        host, port = self.state.config.replicaof
        if host:
            self.become_replica(host, port, now_ms)
        self.synchronous.refresh()

    def restore(self, fields: dict[bytes, bytes], now_ms: int) -> None:
        """Restore the replication ID and offset from loaded files, so that a restart needs no full sync."""
        self.data_epoch = int(fields.get(b"redoubt-epoch", b"0"))
        self.origin = origin_in(fields)
        self.has_own_writes = b"redoubt-copied" not in fields
        if TIMESTAMPS_FIELD in fields:
            self.stream.timestamps.enable(now_ms)
        replid = fields.get(b"repl-id", b"").decode("latin-1")
        offset = int(fields.get(b"repl-offset", b"-1"))
        self.stream.replace_fields(fields)
        if OUT_OF_SYNC_FIELD in fields or self.out_of_sync or len(replid) != 40 or offset < 0:
            self.stream.fields.pop(UPSTREAM_FIELD, None)
        if OUT_OF_SYNC_FIELD in fields or self.out_of_sync:
            replid = self.stream.new_replid()
            note_marked_files(self.master)
        if len(replid) != 40 or offset < 0:
            return
        self.replid = replid
        self.offset = offset
        self.stream.take_history(fields)
        if self.quorum is not None:
            self.quorum.dataset_loaded(replid, offset)
        self.stream.is_new = False
        self.stream.database = max(0, int(fields.get(b"repl-stream-db", b"0")))
        if not self.is_replica:
            self.stream.shift_replid()
            self.master.alone_since_ms = now_ms

    def tick(self, now_ms: int) -> None:
        if self.link is not None:
            self.link.tick(now_ms)
        if self._is_resyncing():
            self.state.wake(self._resync_job)
        self.replica.diverged_files.tick(now_ms)
        self.replica.loss_window.tick(
            self.stream.written_offset, self.state.config.cluster_node_timeout, now_ms
        )
        self.master.tick(now_ms)
        self.failover.tick(now_ms)
        if self.synchronous.is_on:
            self.synchronous_master.tick(now_ms)
        if not self.is_replica and not self.failover.is_active():
            self._ping(now_ms)
            self._is_popularity_due = True
            self._free_idle_backlog(now_ms)
            self.stream.timestamps.expire(now_ms)
            has_site = SITE_FIELD in self.stream.fields or UPSTREAM_FIELD in self.stream.fields
            if has_site and not self.state.sites.is_active:
                self._erase_site_fields()
        refresh_gates(self.master)

    def _is_resyncing(self) -> bool:
        is_loading = self.link is not None and self.link.is_loading()
        return is_loading or not self.replica.discard.is_empty() or self.replica.diverged_save is not None

    def _resync_slice(self) -> Backlog:
        """For a replica's full sync, save a diverged dataset, load the new one and free the old one."""
        replica = self.replica
        replica.discard.tick(self.state.latency.clock_us)
        if replica.diverged_save is not None:
            replica.diverged_save.tick()
        backlog = Backlog.NONE if self.link is None else self.link.load_slice()
        if not replica.discard.is_empty():
            return Backlog.GROWING
        return Backlog.STALLED if backlog is Backlog.NONE and self._is_resyncing() else backlog

    def next_tick_ms(self) -> int:
        """Request an early tick while the replicas' buffers need watching, or to wake the job."""
        is_busy = self.master.is_busy() or (not self._resync_job.is_awake and self._is_resyncing())
        # Held replies depend on the replicas' send queues, which are sampled at each tick.
        is_busy = is_busy or (not self.synchronous.is_on and self.holds_replies())
        return self.state.now_ms + 1 if is_busy else 0

    def _follow_config(self) -> str:
        """Apply a changed directive from the next command on."""
        refresh_gates(self.master)
        return ""

    def _undo_idle_promotion(self) -> None:
        """Restore the previous ID if the new ID has no writes and no replica has seen it."""
        if self.stream.is_replid_known:
            return
        if self.replid2 != NO_REPLID and self.offset2 == self.offset + 1:
            self.stream.ancestors = self.stream.ancestors.ancestors()
            self.replid = self.replid2
            self.replid2 = NO_REPLID
            self.offset2 = -1
            self.master.disconnect_all()

    def _ping(self, now_ms: int) -> None:
        period_ms = self.state.config.repl_ping_replica_period * 1000
        cluster = self.state.cluster
        if cluster is not None and cluster.is_stream_frozen():
            return
        if self.master.peers and self.is_feeding and now_ms - self.master.pinged_ms >= period_ms:
            self.master.pinged_ms = now_ms
            self.stream.append(encode_command([b"PING"]))

    def _erase_site_fields(self) -> None:
        """Forget the data's place in a group of sites, which this master's own writes make untrue."""
        cluster = self.state.cluster
        if not (self.state.gates & GATES_FROZEN or (cluster is not None and cluster.is_stream_frozen())):
            self.stream.put_field(UPSTREAM_FIELD, b"")
            self.stream.put_field(SITE_FIELD, b"")

    def _free_idle_backlog(self, now_ms: int) -> None:
        """Free the backlog after repl-backlog-ttl without replicas. Uncounted writes then need a new ID."""
        ttl_ms = self.state.config.repl_backlog_ttl * 1000
        since_ms = self.master.alone_since_ms
        if self.stream.backlog is None or ttl_ms == 0 or since_ms == 0 or now_ms - since_ms < ttl_ms:
            return
        if self.stream.watchers or self.state.log.needs_stream or self.state.sites.is_active:
            return
        self.before_flush(now_ms)
        self.stream.backlog = None
        self.is_feeding = False
        self.stream.forget_replids()
        self.master.alone_since_ms = 0
        log.info("Replication backlog freed after %d ms without replicas.", ttl_ms)
