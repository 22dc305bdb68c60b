"""A standby master's link to the master of the same shard at the primary site.

    idle -> calling -> PSYNC sent -- CONTINUE ----------------------> streaming
                                  -- FULLRESYNC -> receiving -------> streaming

Any failure closes the link, and the next attempt asks the site for the shard's current master. The node stays
a master of its own cluster throughout. `sources.py` and `containment.py` have the decisions.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from dataclasses import replace
from typing import Final

from redoubt.command_table.gates import GATE_LOADING
from redoubt.interfaces import Link, LinkOwner
from redoubt.persist.codec.constants import CorruptFile
from redoubt.persist.replay.markers import UPSTREAM_FIELD
from redoubt.replication.history import History, Point, Verdict, parse_history
from redoubt.replication.out_of_sync import ResyncBackoff
from redoubt.replication.sync_receiver import DoesNotFit
from redoubt.replication.upstream_position import Position
from redoubt.resp.replies import encode_command
from redoubt.sites import containment, removed_shards, sources
from redoubt.sites import switchover_checks as checks
from redoubt.sites.call import Call
from redoubt.sites.downstream import SWITCHOVER_LAG_MS_MAX
from redoubt.sites.frames import FrameReader, Heartbeat
from redoubt.sites.full_sync import IncomingSync, Safeguards
from redoubt.sites.messages import (
    Answer,
    BadMessage,
    Hello,
    Obstacle,
    Progress,
    Record,
    encode,
)
from redoubt.sites.probes import different_group
from redoubt.sites.replica_stream import ReplicaStream
from redoubt.sites.site import Problem, Reason, Site
from redoubt.sites.slots import SlotFollower
from redoubt.state.scheduler import Backlog

log = logging.getLogger("redoubt")

RETRY_MS_MIN: Final = 50
RETRY_MS_MAX: Final = 1_000
ACKNOWLEDGE_MS: Final = 190
# Heartbeats arrive ten times per second. A lost node at the primary site closes no connection.
SILENT_MS_MAX: Final = 3_000
# How long a master that has dropped its dataset waits for the primary site, while it serves no reads.
ABANDONED_MS: Final = 15_000
LINE_BYTES_MAX: Final = 1_024


class Upstream(LinkOwner):
    """The state machine of the link."""

    def __init__(self, site: Site, slots: SlotFollower, on_change: Callable[[], None]) -> None:
        self.site = site
        self.state = site.state
        self.slots = slots
        self.safeguards = Safeguards(site, slots)
        self.stream: ReplicaStream | None = None
        self.sync: IncomingSync | None = None
        # The source's lineage that this node has refused, and the one that the user has accepted.
        self.refused_lineage = ""
        self.accepted_lineage = ""
        self.full_syncs = 0
        self.received_bytes = 0
        self._on_change = on_change
        self._source_site = ""
        self._call: Call | None = None
        self._link: Link | None = None
        self._answer = Answer()
        self._start: Position | None = None
        # The stream has a record that can never pass. A full sync keeps the old keys until it has the new.
        self._skips_stream = False
        self._frames = FrameReader()
        self._line = b""
        self._job = self.state.scheduler.register("site_sync", self._load_slice)
        self._complete_ms = 0
        self.obstacle: Obstacle | None = None
        self._prepared_epoch = 0
        # Since when the primary site has named no master for this shard, or 0.
        self._absent_since_ms = 0
        self._attempts = self._pause_ms = self._retry_ms = self._received_ms = self._sent_ms = 0
        self._ticked_ms = self._resumed_ms = 0
        self._backoff = ResyncBackoff()

    def stage(self) -> str:
        """Return the state of the link for the status."""
        if self.stream is not None:
            return "up"
        return "syncing" if self.sync is not None else "down" if self._source_site else "none"

    def complete_ms(self) -> int:
        """Return the primary's time before which this node has every write, or 0."""
        # The last heartbeat counts, and not the highest, because the primary's clock can step back.
        if self.stream is not None and self.site.stream.upstream_ms:
            self._complete_ms = self.site.stream.upstream_ms
        position = self.stream.position if self.stream else self.site.stream.upstream_position()
        return self._complete_ms or (position.complete_ms if position else 0)

    def lag_ms(self) -> int:
        """Return the age of the data, or -1 if it is unknown. Silence counts even if the clocks differ."""
        complete_ms, now_ms = self.complete_ms(), self.state.unix_ms()
        received_ms = self.state.unix_of(self._received_ms)
        return max(0, now_ms - min(complete_ms, received_ms or complete_ms)) if complete_ms else -1

    def switchover_obstacle(self) -> Obstacle | None:
        """Return why a switchover to this site would not succeed, as far as this master can tell."""
        if self.stream is None or not 0 <= self.lag_ms() <= SWITCHOVER_LAG_MS_MAX:
            return checks.not_caught_up(self.site.name)
        return self.obstacle or (checks.obstacle_at_primary(self.site) if self._answer.history else None)

    def settle(self, now_ms: int) -> None:
        """Follow a change of the source, and continue held commands."""
        name = sources.source_site(self.site)
        if self.stream is None and (not self.site.is_master or self.site.is_writer):
            self._complete_ms = 0  # The data has moved on without this link.
        if name != self._source_site:
            self.stop()
            self._source_site, self._pause_ms, self._retry_ms = name, 0, now_ms
        if self.stream is not None and self.stream.is_held:
            self._apply()
        elif name and self._link is None and self._call is None and now_ms >= self._retry_ms:
            self._dial(now_ms)
        if self.stream is not None and self._epoch_to_begin() != self._prepared_epoch:
            self._acknowledge()  # Writes have stopped, and the primary waits for this.

    def tick(self, now_ms: int) -> None:
        """Load, acknowledge or time out."""
        # A process that has itself been stalled, as by loading the search libraries, has not read its link.
        if now_ms - self._ticked_ms > SILENT_MS_MAX // 2:
            self._resumed_ms = now_ms
        self._ticked_ms = now_ms
        if self._call is not None:
            self._call.tick(now_ms)
        if self._link is not None and self.sync is not None:
            self.state.wake(self._job)
        if self._link is None:
            self._give_up_if_abandoned(now_ms)
            return
        limit_ms = SILENT_MS_MAX if self.stream is not None else self.site.config.repl_timeout * 1000
        if now_ms - max(self._received_ms, self._resumed_ms) > limit_ms and not self._link.is_paused:
            self._fail(Reason.UNREACHABLE, f"site {self._source_site} has sent nothing for {limit_ms} ms")
        elif now_ms - self._sent_ms >= ACKNOWLEDGE_MS:
            self._acknowledge()
        is_waiting = self.stream is not None and self.stream.awaited is not None
        if is_waiting and self._call is None and now_ms >= self._retry_ms:
            self._ask(self._check_ended)

    def _load_slice(self) -> Backlog:
        """Load buffered input of a full sync. The next tick wakes the job again after a wait for memory."""
        link, sync = self._link, self.sync
        if link is None or sync is None:
            return Backlog.NONE
        offset = sync.receiver.reader.offset()
        self._load()
        return Backlog.GROWING if link.is_paused and sync.receiver.reader.offset() > offset else Backlog.NONE

    def is_busy(self) -> bool:
        """Return whether frequent ticks are needed."""
        is_paused = self._link is not None and self._link.is_paused
        return self.safeguards.is_busy() or (self.sync is not None and is_paused)

    def stop(self) -> None:
        """Close the link, and forget the preparation of a full sync."""
        self._close()
        self._source_site = self.refused_lineage = ""
        self._skips_stream = False
        self.site.problem = None
        self._renew_safeguards()
        if self.site.replication.is_dataset_dropped and not self.site.is_master:
            # This node now replicates locally, and must not claim the offset of the dropped dataset.
            self.site.replication.replica.full_sync_failed()
            self.state.set_gate(GATE_LOADING, False)

    def accept_loss(self, lineage: str) -> None:
        """Let the next full sync from this lineage replace the dataset."""
        self.accepted_lineage = lineage
        self.safeguards.is_expendable = True
        self._retry_ms = self.state.now_ms

    def keep_dataset(self, now_ms: int) -> bool:
        """Advance the saving of a diverged file. Return whether keys may now be deleted."""
        return self.safeguards.permits_attempt(now_ms) and self.safeguards.permit_discard(Verdict.UNKNOWN)

    # The handshake.

    def _dial(self, now_ms: int) -> None:
        site = self.site
        if site.cluster.is_loading and not site.replication.is_dataset_dropped:
            return  # The files have the position.
        if site.shard() < 0:
            site.report(Reason.MISCONFIGURED, "site-shard is not set, and this cluster has several shards")
        elif self.safeguards.permits_attempt(now_ms):
            self._ask(self._call_ended)

    def _ask(self, on_end: Callable[[Call, Answer | Problem], None]) -> None:
        site = self.site
        hello = Hello(site.name, self._source_site, site.term, site.shard(), site.config.site_compression)
        self._call = Call(site, hello, on_end)
        # A refusal needs a person, who must not see the failures of other addresses in its place.
        if site.problem is None or site.problem.reason is not Reason.DIFFERENT_DATA:
            self._attempts += 1
        self._call.begin(self._attempts)

    def _check_ended(self, call: Call, outcome: Answer | Problem) -> None:
        """Stop waiting for a shard that the primary site has removed again, or that has lost its data.

        The held stream cannot tell that. A second connection asks, because the primary keeps the unread
        stream only for an open link.
        """
        self._call, self._retry_ms = None, self.state.now_ms + RETRY_MS_MAX
        if isinstance(outcome, Problem):
            return
        self.state.close(call.link)
        awaited = None if self.stream is None else self.stream.awaited
        if awaited and (self.slots.have_returned(awaited, outcome) or self.slots.lost_at_primary()):
            log.info("Site %s has removed or lost a shard that this site never copied", self._source_site)
            self._skips_stream, self._retry_ms = True, self.state.now_ms
            self._close()
            self._on_change()

    def _call_ended(self, call: Call, outcome: Answer | Problem) -> None:
        self._call = None
        if isinstance(outcome, Problem):
            self._fail(outcome.reason, outcome.message)
            return
        self._link, call.link.owner = call.link, self
        self._received_ms = self._sent_ms = self.state.now_ms
        self.site.learn_from_other_site(outcome.term)
        if problem := self._objection(outcome):
            self._fail(problem.reason, problem.message)
        else:
            self._answer, self._frames, self._line = outcome, FrameReader(), b""
            start = self._start
            words = [start.replid.encode(), b"%d" % (start.offset + 1)] if start else [b"?", b"-1"]
            self._send(encode_command([b"PSYNC", *words]))
        self._on_change()

    def _objection(self, answer: Answer) -> Problem | None:
        """Choose the start position. Return why this node cannot replicate the master that has answered."""
        site, name, source = self.site, self._source_site, answer.record
        if answer.term and site.term and answer.term.group != site.term.group:
            return different_group(name)
        if site.term is None and answer.term and answer.term.primary == site.name:
            text = f"site {name} is the standby of this site, which has lost its data, so force its promotion"
            return Problem(Reason.REFUSED, text)
        if source is None:
            return self._objection_without_source(answer)
        self._absent_since_ms = 0
        self._start = None if self._skips_stream else sources.position_in(site, source)
        if self._start is None and not sources.is_authoritative(site, name, source):
            return Problem(Reason.REFUSED, f"site {name} is not the primary site yet")
        cause = self._loss_at(source, containment.judge(site, answer))
        if not cause or self.accepted_lineage in (source.lineage, source.term.group):
            self._mark_refused(0)
            return None
        if site.record is not None:
            self._mark_refused(site.record.refused_slots or site.record.slots & source.slots)
        return self._refusal(source.lineage, cause)

    def _loss_at(self, source: Record, verdict: Verdict) -> str:
        """Return a phrase if the source lacks data that this shard has, or else an empty string."""
        site, record = self.site, self.site.record
        if record is None or record.lineage != source.lineage:
            is_moved = verdict is Verdict.CONTAINS or removed_shards.is_superseded(site, self.slots)
            if not site.has_keys or is_moved or (record and containment.is_outlived(record, source)):
                return ""
            return "does not descend from the data here, because it lost its data or this site had its own"
        is_refusing = containment.has_lost_writes(record, source, verdict)
        if is_refusing != record.is_refusing and site.may_append():
            site.write(replace(record, is_refusing=is_refusing))
        if not is_refusing:
            return ""
        return "has lost writes that this site still has, as after a restart from an older file"

    def _objection_without_source(self, answer: Answer) -> Problem:
        """A refusal outlasts the removal of its source, which cannot have passed on what it had lost."""
        site, record = self.site, self.site.record
        if record is not None and record.refused_slots and not self.accepted_lineage:
            cause = "has no master, and had lost writes that this site still has"
            return self._refusal(self.refused_lineage or record.lineage, cause)
        self._mark_refused(0)
        self._drop_if_removed(answer)
        return Problem(Reason.REFUSED, f"site {self._source_site} has no master for shard {site.shard()} yet")

    def _mark_refused(self, slots: int) -> None:
        site, record = self.site, self.site.record
        if record is not None and record.refused_slots != slots and site.may_append():
            site.write(replace(record, refused_slots=slots))

    def _refusal(self, lineage: str, cause: str) -> Problem:
        self.refused_lineage = lineage
        remedy = "Promote this site, or send REDOUBT SITE-RESYNC to replace the data here"
        text = f"shard {self.site.shard()} of site {self._source_site} {cause}. {remedy}"
        return Problem(Reason.DIFFERENT_DATA, text)

    def _drop_if_removed(self, answer: Answer) -> None:
        site = self.site
        is_left_over = site.has_keys and site.may_append() and removed_shards.is_superseded(site, self.slots)
        verdict, now_ms = containment.judge(site, answer), self.state.now_ms
        self._absent_since_ms = self._absent_since_ms or now_ms
        is_gone = verdict is Verdict.CONTAINS or now_ms - self._absent_since_ms >= removed_shards.ABSENCE_MS
        if is_left_over and is_gone and self.safeguards.permit_discard(verdict):
            removed_shards.drop_dataset(site)
            self._renew_safeguards()

    def _take_reply(self, data: bytes) -> bytes:
        """Read the reply to PSYNC, and return the data that follows it."""
        line, newline, rest = (self._line + data).lstrip(b"\r\n").partition(b"\n")
        self._line = b"" if newline else line
        words, source, start = line.decode("latin-1").split(), self._answer.record, self._start
        assert source is not None
        if not newline and len(line) <= LINE_BYTES_MAX:
            return b""
        if len(words) == 2 and words[0] == "+CONTINUE" and start is not None:
            log.info("Partial resynchronization with site %s", self._source_site)
            start.replid = words[1]
            self._begin_stream(start)
        elif len(words) > 2 and words[0] == "+FULLRESYNC" and words[2].isdigit():
            self._begin_full_sync(source, words[1], int(words[2]))
        else:
            raise BadMessage(line[:200].decode("latin-1"))
        return rest

    def _begin_full_sync(self, source: Record, replid: str, offset: int) -> None:
        site, name = self.site, self._source_site
        verdict = containment.judge(site, self._answer)
        if not sources.is_authoritative(site, name, source):
            self._fail(Reason.REFUSED, f"site {name} no longer has the writes that this shard lacks")
        elif self.safeguards.permit_sync(source, self._answer, verdict, self.state.now_ms):
            log.info("Full resynchronization with site %s", name)
            site.problem = None
            self.sync = IncomingSync(site, f"site {name}", replid, offset)
        else:
            self._close()

    # LinkOwner.

    def received(self, link: Link, data: bytes, now_ms: int) -> None:
        self._received_ms = now_ms
        self.received_bytes += len(data)
        self.state.statistics.net_repl_input_bytes += len(data)
        try:
            for item in self._frames.read(data):
                if link is self._link:
                    self._take(item)
        except (BadMessage, CorruptFile) as error:
            self._fail(Reason.REFUSED, f"site {self._source_site} answered: {error}")
        if self.sync is not None:
            self._load()
        elif self.stream is not None:
            self._apply()

    def closed(self, link: Link, now_ms: int) -> None:
        if link is self._link:
            self._fail(Reason.UNREACHABLE, f"site {self._source_site} closed the connection")

    def _take(self, item: bytes | Heartbeat) -> None:
        if self.stream is None and self.sync is None and isinstance(item, bytes):
            item = self._take_reply(item)
        if self.stream is not None:
            self.stream.take(item)
        elif self.sync is not None and isinstance(item, bytes):
            self.sync.receiver.feed(item)

    # The snapshot and the stream.

    def _load(self) -> None:
        site, sync, link = self.site, self.sync, self._link
        assert sync is not None and link is not None
        if site.cluster.is_stream_frozen():  # A replica is taking over at the current offset.
            link.is_paused = True
            return
        try:
            link.is_paused = sync.advance()
            if not sync.receiver.is_done:
                return
            position = sync.install(self.safeguards.has_saved_dump and not site.config.save)
        except (CorruptFile, DoesNotFit, BadMessage) as error:
            self._fail_with_backoff(f"the full sync failed: {error}")
            return
        self.sync, self.accepted_lineage, self._complete_ms = None, "", 0
        self.full_syncs += 1
        self._backoff.synced(self.state.now_ms)
        self._begin_stream(position).take(sync.receiver.rest())
        self._apply()
        self._on_change()

    def _begin_stream(self, start: Position) -> ReplicaStream:
        self.site.problem, self.refused_lineage, self._pause_ms = None, "", 0
        self._skips_stream = False
        self._renew_safeguards()
        self.site.tried_ms = self.state.now_ms
        ancestors = parse_history(self._answer.history).ancestors()
        history = History([*ancestors.ends, Point(start.replid, start.offset)])
        self.stream = ReplicaStream(self.site, self.slots, start, history)
        self._acknowledge()
        return self.stream

    def _apply(self) -> None:
        stream, link, record = self.stream, self._link, self.site.record
        assert stream is not None and link is not None
        try:
            stream.advance()
        except BadMessage:
            self._fail(Reason.REFUSED, f"site {self._source_site} has left the group")
            return
        if link.is_paused and not stream.is_held:
            self._received_ms = self.state.now_ms  # The silence was this node's own doing.
        link.is_paused = stream.is_held
        if stream.applier.failure:
            self._lose_position(stream.applier.failure)
        elif stream.is_sealed:
            self._close()
        if self.site.record is not record or stream.is_held:
            self._on_change()

    def _lose_position(self, failure: str) -> None:
        """Require a full sync. The replicas copy this master, because it may have half of a transaction."""
        self.site.replication.master.disconnect_all()
        self.site.stream.put_field(UPSTREAM_FIELD, b"")
        self.site.stream.restart_backlog()
        self.state.log.mark_outdated()
        self._fail_with_backoff(f"a command of the primary site failed, so a full sync follows: {failure}")

    def _acknowledge(self) -> None:
        if self.stream is not None:
            site, lag_ms = self.site, self.lag_ms()
            self.obstacle, self._prepared_epoch = checks.obstacle_to_serving(site), self._epoch_to_begin()
            if self.slots.withheld():  # The primary has no link to that shard if it has removed its own.
                self.obstacle = checks.refusing(site.name)
            wanted = site.config.site_primary if checks.have_replicas_answered(site) else ""
            words = [b"REPLCONF", b"ACK", b"%d" % self.stream.position.offset]
            if lag_ms >= 0:
                words += [b"SITE", encode(Progress(wanted, lag_ms, self.obstacle, self._prepared_epoch))]
            self._send(encode_command(words))
        elif self.sync is not None:
            self._send(b"\n")

    def _epoch_to_begin(self) -> int:
        """Return the epoch of a switchover for which this shard lacks only the seal, or else 0."""
        site, record = self.site, self.site.record
        if record is None or record.known.primary != site.name or record.known.is_active:
            return 0
        # After the seal, the term begins only if this master owns every slot of the record.
        has_slots = not record.slots & ~site.topology.myself.slots
        return record.known.epoch if site.is_record_replicated() and has_slots else 0

    def _send(self, data: bytes) -> None:
        assert self._link is not None
        self._sent_ms = self.state.now_ms
        self.state.send(self._link, data)

    # Failures.

    def _fail(self, reason: Reason, message: str) -> None:
        self.site.report(reason, message)
        self._close()
        self._retry_ms = self.state.now_ms + self._pause_ms
        self._pause_ms = min(max(2 * self._pause_ms, RETRY_MS_MIN), RETRY_MS_MAX)

    def _give_up_if_abandoned(self, now_ms: int) -> None:
        """Restore the dropped dataset if the primary is gone. A failing sync would only drop it again."""
        site = self.site
        is_unreachable = site.problem is not None and site.problem.reason is Reason.UNREACHABLE
        is_empty = site.replication.is_dataset_dropped and site.is_master
        if is_unreachable and is_empty and now_ms - self._received_ms > ABANDONED_MS:
            site.exit_for_old_dataset()

    def _fail_with_backoff(self, message: str) -> None:
        """Fail, and space out the next full syncs, each of which costs the primary a snapshot."""
        self._fail(Reason.SYNC_FAILED, message)
        self._retry_ms = self.state.now_ms + self._backoff.next_delay_ms(self.state.now_ms)

    def _close(self) -> None:
        self.complete_ms()
        self.site.stream.upstream_ms = 0
        if self._call is not None:
            self._call.abandon()
        if self._link is not None:
            self.state.close(self._link)
        if self.sync is not None:
            self.sync.abandon()
        self._call = self._link = self.sync = self.stream = None

    def _renew_safeguards(self) -> None:
        self.safeguards.abandon()
        self.safeguards = Safeguards(self.site, self.slots)
        self.safeguards.is_expendable = bool(self.accepted_lineage)
