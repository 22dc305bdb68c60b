"""A replica's connection to its master: handshake, full sync and replication stream.

    IDLE -> CONNECTING -> SENT_PING -> SENT_REPLCONF -> SENT_PSYNC
    SENT_PSYNC -- CONTINUE ------------------------------> STREAMING
               -- FULLRESYNC --> RECEIVING -- loaded ----> STREAMING
               -- FULLRESYNC with diverged writes --> PRESERVING -- saved --> IDLE

Any failure returns to IDLE and reconnects, at first immediately and then with back-off. The dataset, the
replication ID and the offset stay, so the next PSYNC asks only for the rest. A full sync replaces the dataset
only when it is complete (`redoubt.replication.sync_receiver`).

In STREAMING, `redoubt.replication.applier` runs the commands, and the same bytes are relayed to this server's
replicas. Only the master expires keys. If a command fails, the replica is out of sync, and requests a full
sync with back-off. Source: Redis `src/replication.c` (syncWithMaster).
"""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Final

from redoubt.clients import outbound
from redoubt.clients.outbound import FULL, Route
from redoubt.clients.peer_check import RESERVE_REQUEST
from redoubt.command_table.gates import GATE_LOADING
from redoubt.interfaces import LANE_REPLICA, Link, LinkOwner
from redoubt.persist.codec.constants import CorruptFile, UnsupportedValue
from redoubt.persist.codec.formats import BOTH_FORMS_CAPABILITY, CAPABILITY, VALKEY_RELEASE_READ
from redoubt.persist.replay.origin import origin_after_handshake
from redoubt.replication.applier import Applier
from redoubt.replication.diverged import DivergedSave
from redoubt.replication.history import HISTORY_CAPABILITY, History, parse_history
from redoubt.replication.out_of_sync import ResyncBackoff, lose_sync
from redoubt.replication.popularity import POPULARITY_CAPABILITY
from redoubt.replication.replica_capacity import capacity_words
from redoubt.replication.sync_receiver import DoesNotFit, SyncReceiver
from redoubt.resp.replies import encode_command
from redoubt.resp.requests import RequestParser
from redoubt.state.scheduler import Backlog
from redoubt.state.server import Session

if TYPE_CHECKING:
    from redoubt.replication.failover import Failover
    from redoubt.replication.replica import Replica

log = logging.getLogger("redoubt")

IDLE: Final = "connect"
CONNECTING: Final = "connecting"
SENT_PING: Final = "handshake: ping"
SENT_REPLCONF: Final = "handshake: replconf"
SENT_PSYNC: Final = "handshake: psync"
RECEIVING: Final = "sync"
PRESERVING: Final = "preserving"
STREAMING: Final = "connected"

# Reconnect immediately after a lost link, and then with doubling delays.
RETRY_MS_MIN: Final = 100
RETRY_MS_MAX: Final = 1000
# As in Redis, the interval between acknowledgements, and between keepalives while loading.
ACKNOWLEDGE_MS: Final = 1000
# Far longer than any valid handshake line.
LINE_BYTES_MAX: Final = 16 * 1024


class MasterLink(LinkOwner):
    """The state machine of the connection to the master."""

    def __init__(self, replica: Replica, failover: Failover, host: str, port: int, now_ms: int) -> None:
        self.replica = replica
        self.failover = failover
        self.replication = replica.replication
        self.stream = replica.stream
        self.state = replica.state
        self.host = host
        self.port = port
        self.stage = IDLE
        self.session: Session | None = None
        self.receiver: SyncReceiver | None = None
        self.received_ms = now_ms
        self.paused_ms = 0  # when this replica last left the stream unread for lack of memory
        self._retry_ms = now_ms
        self._pause_ms = 0
        self._sent_ms = now_ms
        # An incomplete handshake line.
        self._line = b""
        # The handshake requests that await a reply, in order.
        self._unanswered: list[str] = []
        self._version_reply = ""
        self._sent_fitness = ""
        # Only a master that has refused a connection is asked for a reserved one. It may be a Redis server.
        self._needs_reserve = False
        self._awaits_reserve = False
        # Why no further full sync is requested. Empty unless the master has a value that cannot be loaded.
        self.stop_reason = ""
        self._backoff = ResyncBackoff()
        self.applier: Applier | None = None  # set while STREAMING

    def name(self) -> str:
        """Return the master's address for log messages."""
        return f"{self.host}:{self.port}"

    # Ticks.

    def tick(self, now_ms: int) -> None:
        """Reconnect, acknowledge or time out, depending on the stage."""
        if self.stage == IDLE:
            if now_ms >= self._retry_ms:
                self._dial()
            return
        if self.stage in (CONNECTING, PRESERVING):
            return
        if self.stage != RECEIVING and self.applier is not None:
            self._run_held()
            self._pace_reading()
        if now_ms - self.received_ms > self.state.config.repl_timeout * 1000:
            self._fail(f"no data for {self.state.config.repl_timeout} seconds")
        elif self.stage == STREAMING and self._has_tls_mismatch():
            self._fail("tls-replication has changed")
        elif now_ms - self._sent_ms >= ACKNOWLEDGE_MS:
            if self.stage == STREAMING:
                self.acknowledge()
            elif self.stage == RECEIVING:
                self._send(b"\n")

    def _has_tls_mismatch(self) -> bool:
        """Return whether the link's encryption differs from `tls-replication`.

        Only a cluster knows both ports of the master. Outside cluster mode, the next REPLICAOF sets the port.
        """
        session, config = self.session, self.state.config
        if session is None or self.state.cluster is None:
            return False
        return session.is_encrypted != config.tls_replication

    def load_slice(self) -> Backlog:
        """Load buffered input of a full sync. Reading pauses until that is done."""
        receiver, session = self.receiver, self.session
        if self.stage != RECEIVING or receiver is None or session is None:
            return Backlog.NONE
        offset = receiver.reader.offset()
        self._load(self.state.now_ms)
        return Backlog.GROWING if session.is_paused and receiver.reader.offset() > offset else Backlog.STALLED

    def is_loading(self) -> bool:
        return self.stage == RECEIVING

    def stop(self) -> None:
        """Close the link permanently."""
        self._drop_link()
        self.stage = IDLE

    def reconnect(self) -> None:
        """Start a new handshake immediately. A diverged dataset is saved first."""
        if self.stage != PRESERVING:
            self.stop()
            self._dial()

    def acknowledge(self) -> None:
        """Send REPLCONF ACK with the applied and fsynced offsets."""
        if self.replication.is_exiting:
            return  # confirming a write that the final snapshot lacks would revoke the saved position
        words = [b"REPLCONF", b"ACK", b"%d" % self.replication.offset]
        if self.state.log.is_on:
            words += [b"FACK", b"%d" % max(self.state.log.synced_offset, 0)]
        words += capacity_words(self.state)
        if self.replication.fitness != self._sent_fitness:
            self._sent_fitness = self.replication.fitness
            words += [b"FITNESS", self._sent_fitness.encode()]
        if self.replication.quorum is not None:
            words += self.replication.quorum.confirmation()
        self._request(*words)

    def follow_memory(self) -> None:
        """Stop reading the stream while writes must wait for memory. The master then slows them."""
        if self.stage == STREAMING and self.session is not None:
            self._pace_reading()
            self.acknowledge()

    def _pace_reading(self) -> None:
        """Keep reading if waiting cannot end the shortage, because the master's deletions can."""
        memory, applier = self.state.memory, self.applier
        if self.session is not None and applier is not None:
            awaits_deletions = memory.is_exhausted() and applier.can_run_without_room()
            self.session.is_paused = memory.holds_writes and not awaits_deletions
            if self.session.is_paused:
                self.paused_ms = self.state.now_ms

    # Link callbacks.

    def opened(self, link: Link, now_ms: int) -> None:
        if link is self.session:
            self.received_ms = now_ms
            self.stage = SENT_PING
            # The master probably has the same user limits, which would delay the handshake.
            self._awaits_reserve = self._needs_reserve or bool(self.state.config.user_limits)
            if self._awaits_reserve:
                self._send(RESERVE_REQUEST)
            self._request(b"PING")

    def failed(self, link: Link, is_refused: bool, now_ms: int) -> None:
        if link is self.session:
            self.session = None
            self._back_to_idle()

    def closed(self, link: Link, now_ms: int) -> None:
        self._run_held()
        if link is self.session:
            log.warning("Connection with master %s lost.", self.name())
            self.session = None
            self._drop_link()
            self._back_to_idle()
            if self.state.cluster is not None:
                self.state.cluster.master_link_ended(now_ms)

    def drained(self, link: Link, now_ms: int) -> None:
        """Do nothing, because no output waits for room on this link."""

    def received(self, link: Link, data: bytes, now_ms: int) -> None:
        """Process handshake replies, the snapshot or the stream, depending on the stage."""
        if link is not self.session:
            return
        self.received_ms = now_ms
        self.state.statistics.net_repl_input_bytes += len(data)
        link.net_input_bytes += len(data)
        if self.stage == STREAMING:
            self._apply(data)
            return
        if self.stage == RECEIVING:
            self._receive(data, now_ms)
            return
        self._line += data
        while self.stage in (SENT_PING, SENT_REPLCONF, SENT_PSYNC):
            end = self._line.find(b"\n")
            if end < 0:
                if len(self._line) > LINE_BYTES_MAX:
                    self._fail("the master's handshake reply is too long")
                return
            line = self._line[:end].rstrip(b"\r")
            self._line = self._line[end + 1 :]
            if line:  # empty lines are keepalives
                self._on_handshake_reply(line.decode("latin-1"), now_ms)
        rest, self._line = self._line, b""
        if self.stage == STREAMING:
            self._apply(rest)
        elif self.stage == RECEIVING:
            self._receive(rest, now_ms)

    # Handshake.

    def _dial(self) -> None:
        state = self.state
        if self.stop_reason or not self.host:
            return
        if state.gates & GATE_LOADING:
            return  # the files may contain the replication ID and offset
        parser = RequestParser(state.config.stored_bulk_len)
        session = Session(state, 0, parser, self.name(), "", is_master_link=True)
        session.owner = self
        session.lane = LANE_REPLICA
        self.session = session
        self.stage = CONNECTING
        self._line = b""
        self._unanswered = []
        timeout_ms = state.config.repl_timeout * 1000
        outbound.connect(state, session, Route.REPLICATION, self.host, self.port, timeout_ms)

    def _on_handshake_reply(self, line: str, now_ms: int) -> None:
        if line.startswith("-" + FULL.decode()):
            self._needs_reserve = True
            self._fail(f"the master refused the connection with {line!r}")
        elif self._awaits_reserve:
            self._awaits_reserve = False
        elif self.stage == SENT_PING:
            # A master that requires a password rejects PING, but accepts AUTH. A master with a full disk
            # rejects PING too, and needs a replica that can take over.
            is_tolerated = line.startswith(("-NOAUTH", "-NOPERM", "-ERR operation not", "-MISCONF"))
            if line.startswith("-") and not is_tolerated:
                self._fail(f"the master answered PING with {line!r}")
            else:
                self._send_replconf()
        elif self.stage == SENT_REPLCONF:
            request = self._unanswered.pop(0)
            if request == "REPLCONF version":
                self._version_reply = line
            if request == "REPLCONF MEMBER" and self.replication.quorum is not None:
                if refusal := self.replication.quorum.joined(line):
                    self._fail(refusal)
                    return
            elif line.startswith("-"):
                if request == "AUTH":
                    self._fail(f"authentication failed, check masteruser and masterauth: {line!r}")
                    return
                log.info("Master %s does not understand %s: %r", self.name(), request, line)
            if not self._unanswered:
                self._send_psync()
        else:
            self._on_psync_reply(line, now_ms)

    def _send_replconf(self) -> None:
        config = self.state.config
        self.stage = SENT_REPLCONF
        own = config.tls_port if config.tls_replication and config.tls_port else config.port
        port = config.replica_announce_port or own
        assert self.session is not None
        if outbound.log_in(self.state, self.session, outbound.credentials(config, Route.REPLICATION)):
            self._unanswered.append("AUTH")
        self._request(b"REPLCONF", b"listening-port", b"%d" % port)
        self._unanswered.append("REPLCONF listening-port")
        ip = config.replica_announce_ip or config.cluster_announce_ip
        if ip:
            self._request(b"REPLCONF", b"ip-address", ip.encode())
            self._unanswered.append("REPLCONF ip-address")
        # Redis ignores the capabilities that it does not know.
        capabilities = [b"eof", b"psync2", b"redoubt", CAPABILITY, BOTH_FORMS_CAPABILITY]
        capabilities.append(POPULARITY_CAPABILITY)
        if config.cluster_enabled:
            capabilities.append(HISTORY_CAPABILITY)
        self._request(b"REPLCONF", *[word for one in capabilities for word in (b"capa", one)])
        self._unanswered.append("REPLCONF capa")
        self._request(b"REPLCONF", b"version", VALKEY_RELEASE_READ)
        self._unanswered.append("REPLCONF version")
        if self.replication.quorum is not None:
            self._request(b"REPLCONF", b"MEMBER", self.replication.quorum.join_request().encode())
            self._unanswered.append("REPLCONF MEMBER")

    def _send_psync(self) -> None:
        """Request the stream after the current offset, or a full sync."""
        self.stage = SENT_PSYNC
        replication = self.replication
        if replication.out_of_sync or self.stream.is_new:
            self._request(b"PSYNC", b"?", b"-1")
        else:
            word = [b"FAILOVER"] if self.failover.is_active() else []
            offset = b"%d" % (replication.offset + 1)
            self._request(b"PSYNC", replication.replid.encode(), offset, *word)

    def _on_psync_reply(self, line: str, now_ms: int) -> None:
        words = line.split(" ")
        failover = self.failover
        if failover.is_active():
            if words[0] not in ("+CONTINUE", "+FULLRESYNC"):
                log.warning("The failover target rejected PSYNC FAILOVER: %r", line)
                failover.abort(now_ms)
                return
            failover.end()
        history = parse_history(words[-1])
        if words[0] == "+CONTINUE" and not self.replication.out_of_sync:
            self._continue(words[1] if len(words) > 1 else self.replication.replid, history)
        elif words[0] == "+FULLRESYNC" and len(words) > 2 and len(words[1]) == 40 and words[2].isdigit():
            self._begin_full_sync(words[1], int(words[2]), words[3] if len(words) > 3 else "", history)
        else:
            self._fail(f"the master answered PSYNC with {line!r}")

    def _continue(self, replid: str, history: History) -> None:
        log.info("Successful partial resynchronization with master %s.", self.name())
        self.replication.origin = origin_after_handshake(self._version_reply, self.replication.origin)
        self.replica.continue_as(replid, history)
        self._start_streaming()

    def _begin_full_sync(self, replid: str, offset: int, replid2: str, history: History) -> None:
        cluster = self.state.cluster
        if cluster is not None and not cluster.may_full_sync(replid, replid2, offset):
            self._pause_ms = RETRY_MS_MAX
            self._fail(f"refusing a full sync (replid {replid}): the master may have lost its data")
            return
        if self.replica.must_preserve(offset, history):
            if self.state.config.diverged_size_max:
                self._preserve()
                return
            self.replica.preserved("")
        log.info("Full resync from master %s: %s:%d", self.name(), replid, offset)
        self.stage = RECEIVING
        self.receiver = SyncReceiver(self.state, f"full sync from {self.name()}", replid, offset)
        self.replica.full_sync_begins()

    def _preserve(self) -> None:
        """Save the diverged dataset. The link reconnects for the full sync afterwards."""
        self._drop_link()
        self.stage = PRESERVING
        self.replica.diverged_save = DivergedSave(self.replica.diverged_files, self._preserved)

    def _preserved(self, name: str, now_ms: int) -> None:
        self.replica.preserved(name)
        if self.stage == PRESERVING:
            self.stage = IDLE
            self._retry_ms = now_ms

    # Full sync.

    def _receive(self, data: bytes, now_ms: int) -> None:
        assert self.receiver is not None
        try:
            self.receiver.feed(data)
        except CorruptFile as corrupt:
            self._fail(str(corrupt))
            return
        self._load(now_ms)

    def _load(self, now_ms: int) -> None:
        """Load one step of the received snapshot, and pause reading while more is buffered."""
        receiver = self.receiver
        session = self.session
        assert receiver is not None and session is not None
        try:
            session.is_paused = receiver.advance(not self.replica.discard.is_empty())
        except DoesNotFit as error:
            self.replica.sync_error = str(error)
            self._pause_ms = self._backoff.next_delay_ms(now_ms)
            self._fail(f"{error}. Raise the memory limit. The next attempt follows in {self._pause_ms} ms")
            return
        except CorruptFile as corrupt:
            if isinstance(corrupt, UnsupportedValue):
                self.stop_reason = f"the master has {corrupt.found}"
                log.critical("Replication stops until the next REPLICAOF or restart: %s", self.stop_reason)
            self._fail(str(corrupt))
            return
        if session.is_paused:
            self.received_ms = now_ms
        self.replica.discard.add(receiver.take_garbage())
        if not receiver.is_done:
            return
        duration_ms = now_ms - receiver.started_ms
        log.info(
            "Full sync loaded %d keys (%d bytes) in %d ms",
            receiver.loader.keys_loaded,
            receiver.received_bytes,
            duration_ms,
        )
        self.receiver = None
        self._backoff.synced(now_ms)
        self.replica.discard.add(receiver.install())
        self.replica.adopt(receiver.replid, receiver.offset, receiver.loader.fields)
        self._start_streaming()
        self._apply(receiver.rest())

    # Stream.

    def _start_streaming(self) -> None:
        session = self.session
        assert session is not None
        self.stage = STREAMING
        self._sent_fitness = ""
        self._pause_ms = 0
        self.applier = Applier(self.replica, session, self.stream.database)
        session.is_paused = self.state.memory.holds_writes
        self.replica.synced(self.received_ms)
        self.acknowledge()
        if self.state.cluster is not None:
            self.state.cluster.stream_applied(self.state.now_ms)

    def _apply(self, data: bytes) -> None:
        """Run the complete commands, and relay their bytes."""
        applier = self.applier
        if not data or applier is None:
            return
        applier.feed(data)
        self._run(applier)

    def _run_held(self) -> None:
        applier = self.applier
        if applier is not None and applier.held is not None and not self.state.memory.holds_writes:
            self._run(applier)

    def _run(self, applier: Applier) -> None:
        memory = self.state.memory
        applied = applier.run(may_grow=not (memory.holds_writes and memory.is_critical))
        if memory.holds_writes:
            self._pace_reading()
        if self.applier is not applier:
            return  # a command has closed the link
        self.stream.database = applier.session.database
        if applied:
            self.replica.relay(applied)
        if applier.failure:
            lose_sync(self.replica.master, applier.failure)
            self._fail("this replica is out of sync")
            return
        if applied and self.state.cluster is not None:
            self.state.cluster.stream_applied(self.state.now_ms)
        if applier.owes_acknowledgement:  # The ACK follows all commands that arrived in the same read.
            applier.owes_acknowledgement = False
            self.acknowledge()

    # Failures.

    def _fail(self, reason: str) -> None:
        """Log the reason, close the link and schedule a retry."""
        log.warning("Replication from %s: %s", self.name(), reason)
        self._drop_link()
        self._back_to_idle()

    def _back_to_idle(self) -> None:
        pause_ms = self._pause_ms
        if self.replication.out_of_sync and self.stage in (RECEIVING, STREAMING):
            pause_ms = self._backoff.next_delay_ms(self.state.now_ms)
            if not self.stop_reason:
                log.warning("Requesting a full sync from master %s in %d ms", self.name(), pause_ms)
        self.stage = IDLE
        self._retry_ms = self.state.now_ms + pause_ms
        self._pause_ms = min(max(2 * pause_ms, RETRY_MS_MIN), RETRY_MS_MAX)
        if pause_ms == 0:
            self._dial()

    def _drop_link(self) -> None:
        """Close the link and abandon any running full sync."""
        self.applier = None
        session, self.session = self.session, None
        if session is not None:
            self.state.close(session)
        receiver, self.receiver = self.receiver, None
        if receiver is not None:
            self.replica.discard.add(receiver.abandon())
            self.replica.full_sync_failed()
        if self.replica.diverged_save is not None:
            self.replica.diverged_save.give_up()
            self.replica.diverged_save = None
        self.replica.link_lost(self.state.now_ms)

    def _request(self, *words: bytes) -> None:
        self._send(encode_command(list(words)))

    def _send(self, data: bytes) -> None:
        if self.session is not None:
            self._sent_ms = self.state.now_ms
            self.state.send(self.session, data)
