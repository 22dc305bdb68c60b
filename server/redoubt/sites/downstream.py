"""Serves the standby masters of other sites.

A standby is an observer of the replication stream, so it never counts for WAIT or a commit, and no write
waits for it. It receives only what a local replica has acknowledged. Otherwise a failover at this site could
leave the standby ahead of the new master, and the standby would refuse that master.

If no replica acknowledges, either the replicas have failed or this master is cut off and about to be
replaced. The write gate tells which: the standbys continue once the site has confirmed this master again.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from redoubt.cluster.model.endpoints import direct_endpoint
from redoubt.data.keyspace.memory import used_memory
from redoubt.interfaces import Link
from redoubt.replication.peer import ONLINE, Peer
from redoubt.resp.replies import CommandError
from redoubt.sites.directory import Directory
from redoubt.sites.frames import FrameWriter, Heartbeat
from redoubt.sites.messages import Answer, BadMessage, Hello, Progress, decode
from redoubt.sites.site import Site
from redoubt.state.server import Session

# Slightly less than a tick, so that each regular tick sends a heartbeat.
HEARTBEAT_MS: Final = 90
# Replicas acknowledge every second. A replica that is silent for longer has failed, or is unreachable.
REPLICA_SILENT_MS: Final = 2_000
# A switchover starts only if the standby needs at most this long for the remaining writes.
SWITCHOVER_LAG_MS_MAX: Final = 1_000
# Standbys acknowledge five times per second. The status omits a standby that is silent for this long.
STANDBY_SILENT_MS: Final = 3_000
# How long a new primary keeps its whole stream for the other sites. They need a few round trips.
REJOIN_MS: Final = 30_000


@dataclass(slots=True)
class Standby:
    """The link of one standby master."""

    site: str
    peer: Peer
    progress: Progress | None = None
    heard_ms: int = 0

    def lag_ms(self, now_ms: int) -> int:
        """Return the reported lag plus the age of the report, or -1 before the first report."""
        return -1 if self.progress is None else self.progress.lag_ms + now_ms - self.heard_ms


class Downstream:
    """The standbys of one master."""

    def __init__(self, site: Site, directory: Directory) -> None:
        self.site = site
        self.directory = directory
        self.master = site.replication.master
        self.standbys: list[Standby] = []
        self._beat_ms = 0
        # The offset for which acknowledgements were requested, while the standbys wait for it.
        self._awaited_offset = -1
        self._rejoin_until_ms = 0
        # Since when no replica has been acknowledging, or 0.
        self._alone_since_ms = 0

    @property
    def is_waiting(self) -> bool:
        return self._awaited_offset >= 0

    def answer(self, ctx: Session, hello: Hello) -> Answer:
        """Answer a hello, and prepare the link of a standby. Raise CommandError if the hello is refused."""
        site = self.site
        if hello.to != site.name:
            raise CommandError(f"ERR This is site {site.name}, not site {hello.to}".encode())
        if hello.site not in site.other_sites():
            raise CommandError(f"ERR site-members of site {site.name} does not list {hello.site}".encode())
        site.learn(hello.term if site.term else None)
        if hello.shard < 0 or site.term is None:
            return Answer(site.term, copies=self.directory.copies())
        if site.is_master and site.shard() == hello.shard and site.cluster.is_confirmed_master():
            if site.record is not None and not site.cluster.is_loading:
                if hello.is_trial:
                    site.tried_ms = site.state.now_ms
                else:
                    self._enroll(ctx, hello)
                return self._description()
            return Answer(site.term)
        master = self.directory.master_of(hello.shard)
        endpoint = None if master is None else direct_endpoint(ctx, master)
        if master is None or endpoint is None:
            return Answer(site.term, departures=site.record.departures if site.record else ())
        return Answer(site.term, host=endpoint.host or master.ip, port=endpoint.port)

    def _description(self) -> Answer:
        site, replication = self.site, self.site.replication
        return Answer(
            site.term,
            site.record,
            used_memory(site.state.keyspaces),
            replid=replication.replid,
            offset=replication.offset,
            inherited_offset=replication.offset2 - 1 if replication.offset2 > 0 else replication.offset,
            history=replication.history_text(),
            copies=self.directory.copies(),
        )

    def _enroll(self, ctx: Session, hello: Hello) -> None:
        peer = self.master.peer_for(ctx)
        if peer.framing is not None or ctx.is_replica:
            raise CommandError(b"ERR This connection already replicates")
        peer.is_observer = True
        peer.framing = FrameWriter(hello.compresses)
        peer.horizon = self._horizon(0, self._acknowledged_offsets())
        self.standbys.append(Standby(hello.site, peer))

    def acknowledged(self, link: Link, data: bytes) -> None:
        """Record a standby's progress."""
        for standby in self.standbys:
            if standby.peer.session is link:
                try:
                    standby.progress, standby.heard_ms = decode(Progress, data), self.site.state.now_ms
                except BadMessage:
                    self.site.state.close(link)

    def tick(self, now_ms: int) -> None:
        """Send heartbeats, and ask the replicas to acknowledge what the standbys wait for."""
        site = self.site
        if not site.is_master:
            self.disconnect()
        self.standbys = [one for one in self.standbys if not one.peer.session.is_closed]
        if self.master.budget.expects_replicas:
            have_rejoined = set(site.other_sites()) <= set(self.linked_sites())
            self.master.budget.expects_replicas = not have_rejoined and now_ms < self._rejoin_until_ms
        if not self.standbys or now_ms - self._beat_ms < HEARTBEAT_MS:
            return
        self._beat_ms = now_ms
        self.expedite()
        # Only the site that writes the data can promise that no other write exists.
        if site.is_writer and site.cluster.is_confirmed_master():
            frame = Heartbeat(site.state.unix_of(now_ms), site.replication.offset).frame()
            for standby in self.standbys:
                if standby.peer.is_fed():
                    standby.peer.send_encoded(frame)

    def expect_standbys(self, now_ms: int) -> None:
        """Keep the stream from now on. Clients could overrun the backlog before the other sites connect."""
        self._rejoin_until_ms = now_ms + REJOIN_MS
        self.master.budget.expects_replicas = True
        self.master.budget.tick(now_ms)

    def expedite(self) -> None:
        """Send the stream up to the current offset as soon as a replica acknowledges it."""
        self._awaited_offset = self.site.replication.offset
        self.release()
        if self.is_waiting and self.site.may_append():
            self.site.replication.request_acks()

    def release(self) -> None:
        """Advance the horizon of each standby to the acknowledged offset."""
        offsets = self._acknowledged_offsets()
        horizons = [self._horizon(max(one.peer.horizon, 0), offsets) for one in self.standbys]
        for standby, horizon in zip(self.standbys, horizons, strict=True):
            self.master.set_horizon(standby.peer, horizon)
        if all(horizon < 0 or horizon >= self._awaited_offset for horizon in horizons):
            self._awaited_offset = -1

    def _acknowledged_offsets(self) -> list[int]:
        """Return the offset of each replica that is not silent, and note when the last one falls silent."""
        now_ms = self.site.state.now_ms
        offsets = [
            peer.ack_offset
            for peer in self.master.peers
            if peer.is_counted() and now_ms - peer.ack_ms <= REPLICA_SILENT_MS
        ]
        self._alone_since_ms = 0 if offsets else self._alone_since_ms or now_ms
        return offsets

    def _horizon(self, current: int, offsets: list[int]) -> int:
        """Return the offset that a failover would keep, or -1 if no replica is about to take over."""
        site, replication = self.site, self.site.replication
        if not replication.synchronous.is_on:
            if offsets or not site.topology.myself.replicas:
                return max(offsets, default=-1)
            return (
                -1
                if site.cluster.gate.is_confirmed_since(self._alone_since_ms, site.state.now_ms)
                else current
            )
        committed = [
            one for one in [*offsets, replication.offset] if replication.synchronous.is_committed(one)
        ]
        return max([current, *committed])

    def online(self, name: str) -> Standby | None:
        """Return the newest link on which a site receives the stream."""
        links = (one for one in reversed(self.standbys) if one.site == name and one.peer.state == ONLINE)
        return next((one for one in links if not one.peer.session.is_closed), None)

    def progress_of(self, name: str) -> Progress | None:
        standby = self.online(name)
        return None if standby is None else standby.progress

    def linked_sites(self) -> list[str]:
        """Return the sites whose standby has acknowledged recently, and has therefore not been promoted."""
        now_ms = self.site.state.now_ms
        return [one.site for one in self.standbys if now_ms - one.heard_ms <= SWITCHOVER_LAG_MS_MAX]

    def lags_ms(self) -> dict[str, int]:
        """Return the lag of each standby that is not silent, or -1 during its full sync."""
        now_ms = self.site.state.now_ms
        return {
            one.site: one.lag_ms(now_ms)
            for one in self.standbys
            if one.peer.session.is_replica
            and (one.progress is None or now_ms - one.heard_ms <= STANDBY_SILENT_MS)
        }

    def disconnect(self) -> None:
        """Close the links of all standbys."""
        self.master.budget.expects_replicas = False
        for standby in self.standbys:
            self.site.state.close(standby.peer.session)
