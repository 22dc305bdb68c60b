"""Send the keys of a MIGRATE to the target server over a cached connection.

Unlike Redis, the server keeps serving during a `Transfer`. The calling client is blocked and the keys stay
readable. Writes to the keys wait (`pauses.hold_keys`) until the outcome is known, so no write is lost when
the local copy is deleted. A transaction or script cannot block, so there MIGRATE stops the whole server until
the target replies.

A key is deleted only after the target confirms it, and the deletion propagates as DEL. The deletion waits
while writes are paused, and is skipped if this server has become a replica. The key then exists twice, and
this shard's copy is authoritative.

A link carries one transfer at a time and stays cached for ten seconds. As documented for MIGRATE, the timeout
applies to each wait (connecting, sending, each reply), not to the whole transfer. If a cached link closes
before the first reply, the transfer retries once on a new link.

Reference: MIGRATE in the Redis documentation, and `migrateCommand` for error texts, order and limits.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.clients import blocking, holds, outbound, pauses
from redoubt.clients.blocking import ROLE_CHANGED
from redoubt.clients.keyspace_events import EVENT_GENERIC
from redoubt.clients.outbound import Route
from redoubt.command_table.gates import GATE_PAUSED
from redoubt.data.keyspace.access_hints import restore_options
from redoubt.hooks.cluster import TransfersHook
from redoubt.hooks.memory import UNCHECKED_BYTES
from redoubt.hooks.process import CONNECTING, READING, WRITING
from redoubt.interfaces import LANE_CLIENT, Link
from redoubt.persist.codec.formats import FORMATS
from redoubt.persist.rdb.payload import dump, dump_in_pieces, is_large
from redoubt.resp.decoder import NeedMore, ReplyDecoder
from redoubt.resp.large_arguments import command_around
from redoubt.resp.replies import OK, CommandError, ErrorReply, ProtocolError, Reply, encode_command
from redoubt.state import wait_reasons
from redoubt.state.server import Session, Waiter

if TYPE_CHECKING:
    from redoubt.data.keyspace.database import Keyspace
    from redoubt.data.types.value import Value
    from redoubt.state.server import ServerState

# Redis: MIGRATE_SOCKET_CACHE_ITEMS and MIGRATE_SOCKET_CACHE_TTL.
CACHED_LINKS_MAX: Final = 64
CACHED_LINK_TTL_MS: Final = 10_000

NOT_CONNECTED: Final = ErrorReply(b"IOERR error or timeout connecting to the client")
NOT_WRITTEN: Final = ErrorReply(b"IOERR error or timeout writing to target instance")
NOT_READ: Final = ErrorReply(b"IOERR error or timeout reading to target instance")
FAILURES: Final = {CONNECTING: NOT_CONNECTED, WRITING: NOT_WRITTEN, READING: NOT_READ}


def refused_by_target(error: ErrorReply) -> ErrorReply:
    """Wrap an error reply from the target for the client."""
    return ErrorReply(b"ERR Target instance replied with error: " + error.text)


class MigrateTarget:
    """The route, address, database and credentials of a MIGRATE target."""

    def __init__(self, route: Route, host: str, port: int, database: int, credentials: list[bytes]) -> None:
        self.route = route
        self.host = host
        self.port = port
        self.database = database
        # The arguments of AUTH, or empty.
        self.credentials = credentials


class TargetLink(Link):
    """A connection to a target."""

    def __init__(self, owner: Transfers, target: MigrateTarget) -> None:
        super().__init__(owner, LANE_CLIENT)
        self.target = target
        self.decoder = ReplyDecoder()
        self.is_connected = False
        # The database selected on this connection, or -1 if unknown.
        self.database = -1
        self.transfer: Transfer | None = None
        self.idle_since_ms = 0

    def matches(self, target: MigrateTarget) -> bool:
        """Return whether this link has the target's route, address and credentials."""
        own = self.target
        is_same_peer = own.route is target.route and own.host == target.host and own.port == target.port
        return is_same_peer and own.credentials == target.credentials


class Transfer(Waiter):
    """One MIGRATE in progress."""

    def __init__(self, ctx: Session, target: MigrateTarget, keys: list[bytes], timeout_ms: int) -> None:
        super().__init__(0)
        self.ctx: Session | None = ctx
        self.keyspace: Keyspace = ctx.db
        self.database = ctx.database
        self.target = target
        self.keys.extend(keys)
        self.is_copy = False
        self.is_replacing = False
        self.timeout_ms = timeout_ms
        # The deadline of the current wait.
        self.due_ms = ctx.state.now_ms + timeout_ms
        self.link: TargetLink | None = None
        self.has_retried = False
        self.setup_replies = 0  # outstanding replies to AUTH and SELECT
        self.is_selecting = False  # the keys wait for the reply to SELECT
        self.sent: list[bytes] = []  # keys whose RESTORE has been sent, in order
        self.answered = 0  # RESTORE replies received
        self.memory_error: CommandError | None = None
        self.error: ErrorReply | None = None  # the first error from the target
        self.is_refused = False  # AUTH or SELECT failed, so keep the keys whatever RESTORE returns
        self.unsent_bytes = 0  # as of the last tick
        self.restored: list[bytes] = []  # keys that the target has confirmed
        # The reply for the client, stored while a pause delays completion.
        self.outcome: Reply = None

    def timed_out(self, ctx: Session) -> Reply:
        """Reply early for CLIENT UNBLOCK. The transfer still runs to completion."""
        self.ctx = None
        return NOT_READ

    def abandoned(self, ctx: Session) -> None:
        """Continue the transfer without the client."""
        self.ctx = None


class Transfers(TransfersHook):
    """A server's active transfers and cached links."""

    def __init__(self, state: ServerState) -> None:
        super().__init__()
        self.state = state
        self.active: list[Transfer] = []
        self.cached: list[TargetLink] = []

    def hold(self, is_held: bool) -> None:
        self.holds += 1 if is_held else -1
        if not self.holds:
            pauses.retry_postponed(self.state)

    def begin(self, ctx: Session, transfer: Transfer) -> None:
        """Block the client and send the keys."""
        self.active.append(transfer)
        pauses.hold_keys(self.state, transfer.database, transfer.keys)
        holds.block(ctx, transfer, wait_reasons.RESULT)
        self._connect(transfer)

    def run_synchronously(self, ctx: Session, transfer: Transfer) -> Reply:
        """Transfer the keys while blocking the whole server, for MIGRATE inside EXEC or a script."""
        target = transfer.target
        link = TargetLink(self, target)
        self._write_setup(transfer, link)
        if self._must_confirm_database(transfer, link):
            replies, failure = self.state.process.send_blocking_request(
                target.host, target.port, link.out, transfer.setup_replies, transfer.timeout_ms
            )
            for reply in replies:
                if isinstance(reply, ErrorReply):
                    return refused_by_target(reply)
            if failure:
                return FAILURES[failure]
        self._write_keys(transfer, link)
        if transfer.memory_error is not None:
            raise transfer.memory_error
        if not transfer.sent:
            return OK
        count = transfer.setup_replies + len(transfer.sent)
        replies, failure = self.state.process.send_blocking_request(
            target.host, target.port, link.out, count, transfer.timeout_ms
        )
        for reply in replies:
            self._handle_reply(transfer, reply)
        if transfer.restored and not transfer.is_copy:
            deleted = [key for key in transfer.restored if transfer.keyspace.delete(key)]
            self.keys_moved += len(deleted)
            for key in deleted:
                ctx.notify(EVENT_GENERIC, b"del", key)
            ctx.rewrite([b"DEL", *deleted])
        if failure:
            return FAILURES[failure]
        return OK if transfer.error is None else refused_by_target(transfer.error)

    def cached_link_count(self) -> int:
        """Return the number of idle links, for INFO."""
        return len(self.cached)

    def _connect(self, transfer: Transfer) -> None:
        target = transfer.target
        link = next((cached for cached in self.cached if cached.matches(target)), None)
        if link is not None and not transfer.has_retried:
            self.cached.remove(link)
            link.transfer = transfer
            transfer.link = link
            self._send(transfer, link)
            return
        link = TargetLink(self, target)
        link.transfer = transfer
        transfer.link = link
        outbound.connect(self.state, link, target.route, target.host, target.port, transfer.timeout_ms)

    def _send(self, transfer: Transfer, link: TargetLink) -> None:
        transfer.due_ms = self.state.now_ms + transfer.timeout_ms
        self._write_setup(transfer, link)
        transfer.is_selecting = self._must_confirm_database(transfer, link)
        if not transfer.is_selecting:
            self._write_keys(transfer, link)
        self.state.mark_dirty(link)
        self._finish_if_complete(transfer, link)

    def _must_confirm_database(self, transfer: Transfer, link: TargetLink) -> bool:
        """Return whether a failed SELECT could overwrite migrated keys of another database."""
        return self.state.config.is_cluster_mode and transfer.target.database not in (0, link.database)

    def _write_setup(self, transfer: Transfer, link: TargetLink) -> None:
        """Buffer AUTH and SELECT if needed."""
        target = transfer.target
        transfer.sent = []
        transfer.memory_error = None
        transfer.setup_replies = int(outbound.log_in(self.state, link, target.credentials))
        if link.database != target.database:
            link.out.append(encode_command([b"SELECT", b"%d" % target.database]))
            transfer.setup_replies += 1

    def _write_keys(self, transfer: Transfer, link: TargetLink) -> None:
        """Buffer a RESTORE for each key that still exists, or for no key if they do not fit in memory."""
        now_ms = self.state.unix_ms()
        config = self.state.config
        name = b"RESTORE-ASKING" if config.is_cluster_mode else b"RESTORE"
        pieces: list[bytes] = []
        unchecked_bytes = 0
        for key in transfer.keys:
            value = transfer.keyspace.get(key)
            due_ms = transfer.keyspace.expire_at(key)
            if value is None or 0 < due_ms < now_ms:
                continue
            ttl_ms = max(1, due_ms - now_ms) if due_ms else 0
            try:
                payload = self._payload_of(value)
                unchecked_bytes += len(payload[0])
                if unchecked_bytes > UNCHECKED_BYTES:
                    self._require(unchecked_bytes)
                    unchecked_bytes = 0
            except CommandError as error:
                transfer.memory_error = error.with_traceback(None)  # The traceback holds the pieces.
                transfer.sent = []
                return
            options = [b"REPLACE"] if transfer.is_replacing else []
            options += restore_options(transfer.keyspace, key)
            pieces += command_around([name, key, b"%d" % ttl_ms], payload, options)
            transfer.sent.append(key)
        link.out.extend(pieces)

    def _payload_of(self, value: Value) -> list[bytes]:
        """Return a payload in pieces, or raise CommandError if a large value does not fit in memory."""
        config = self.state.config
        if is_large(value):
            return dump_in_pieces(value, config.rdbcompression, FORMATS[config.rdb_format], self._require)
        return [dump(value, config.rdbcompression, FORMATS[config.rdb_format])]

    def _require(self, size_bytes: int) -> None:
        self.state.memory.require_for_command(size_bytes, "the command")

    # LinkOwner.

    def opened(self, link: Link, now_ms: int) -> None:
        """Send the transfer that was waiting for the connection."""
        assert isinstance(link, TargetLink)
        link.is_connected = True
        if link.transfer is not None:
            self._send(link.transfer, link)

    def failed(self, link: Link, is_refused: bool, now_ms: int) -> None:
        """Fail the transfer. Redis reports a refused connection as a write error."""
        assert isinstance(link, TargetLink)
        if link.transfer is not None:
            self._fail(link.transfer, NOT_WRITTEN if is_refused else NOT_CONNECTED)

    def received(self, link: Link, data: bytes, now_ms: int) -> None:
        """Process the target's replies."""
        assert isinstance(link, TargetLink)
        transfer = link.transfer
        if transfer is None:
            self._close_cached(link)  # unsolicited data
            return
        link.decoder.feed(data)
        try:
            while link.transfer is transfer:
                reply = link.decoder.next()
                if isinstance(reply, NeedMore):
                    return
                transfer.due_ms = now_ms + transfer.timeout_ms
                self._handle_reply(transfer, reply)
                self._finish_if_complete(transfer, link)
        except ProtocolError:
            self._fail(transfer, NOT_READ)
            return
        if link.decoder.take_rest():
            self._close_cached(link)

    def drained(self, link: Link, now_ms: int) -> None:
        """Restart the timeout, because the payload is sent and the wait for replies begins."""
        assert isinstance(link, TargetLink)
        if link.transfer is not None:
            link.transfer.due_ms = now_ms + link.transfer.timeout_ms

    def closed(self, link: Link, now_ms: int) -> None:
        """Drop the link. Retry its transfer if the link was cached and stale, otherwise fail it."""
        assert isinstance(link, TargetLink)
        if link in self.cached:
            self.cached.remove(link)
        transfer = link.transfer
        link.transfer = None
        if transfer is None:
            return
        has_answered = transfer.answered > 0 or transfer.error is not None
        if link.idle_since_ms and not has_answered and not transfer.has_retried:
            transfer.has_retried = True
            self._connect(transfer)
            return
        self._fail(transfer, NOT_WRITTEN if link.unsent_bytes else NOT_READ)

    # Outcomes.

    def _handle_reply(self, transfer: Transfer, reply: Reply) -> None:
        """Process one reply. Replies to AUTH and SELECT come first, then one per RESTORE."""
        is_error = isinstance(reply, ErrorReply)
        if isinstance(reply, ErrorReply) and transfer.error is None:
            transfer.error = reply
        if transfer.setup_replies:
            transfer.setup_replies -= 1
            transfer.is_refused = transfer.is_refused or is_error
            return
        key = transfer.sent[transfer.answered]
        transfer.answered += 1
        if not is_error and not transfer.is_refused:
            transfer.restored.append(key)

    def _finish_if_complete(self, transfer: Transfer, link: TargetLink) -> None:
        """Cache the link and complete the transfer if all replies have arrived."""
        if transfer.is_selecting and not transfer.setup_replies:
            transfer.is_selecting = False
            if not transfer.is_refused:
                self._write_keys(transfer, link)
                self.state.mark_dirty(link)
        if transfer.setup_replies or transfer.answered < len(transfer.sent):
            return
        error = transfer.error
        link.database = transfer.target.database if error is None else -1
        link.transfer = None
        link.idle_since_ms = self.state.now_ms
        self.cached.append(link)
        if len(self.cached) > CACHED_LINKS_MAX:
            self._close_cached(self.cached[0])
        if transfer.memory_error is not None:
            self._complete(transfer, ErrorReply(transfer.memory_error.text))
        else:
            self._complete(transfer, OK if error is None else refused_by_target(error))

    def _fail(self, transfer: Transfer, outcome: ErrorReply) -> None:
        link = transfer.link
        if link is not None and link.transfer is transfer:
            link.transfer = None
            self.state.close(link)
        self._complete(transfer, outcome)

    def _complete(self, transfer: Transfer, outcome: Reply) -> None:
        """Delete the restored keys, release the held writes and reply. A pause defers all three."""
        transfer.link = None
        transfer.outcome = outcome
        state = self.state
        if transfer.restored and not transfer.is_copy:
            if state.gates & GATE_PAUSED or self._is_changing_owner(transfer.restored):
                return  # `tick` retries
            if not state.replication.is_replica:
                self._delete(transfer)
            elif outcome is OK:
                outcome = ROLE_CHANGED
        pauses.release_keys(state, transfer.database, transfer.keys)
        self.active.remove(transfer)
        ctx = transfer.ctx
        transfer.ctx = None
        if ctx is not None and ctx.wait.waiter is transfer:
            blocking.unblock(ctx, outcome)

    def _is_changing_owner(self, keys: list[bytes]) -> bool:
        """Return whether the slot of any key is being handed to another node right now."""
        cluster = self.state.cluster
        return cluster is not None and any(cluster.is_changing_owner(key) for key in keys)

    def _delete(self, transfer: Transfer) -> None:
        """Delete the restored keys, and propagate one DEL."""
        deleted = [key for key in transfer.restored if transfer.keyspace.delete(key)]
        self.keys_moved += len(deleted)
        for key in deleted:
            self.state.events.notify(transfer.database, EVENT_GENERIC, b"del", key)
        replication = self.state.replication
        if deleted and replication.is_feeding:
            replication.feed(transfer.database, [b"DEL", *deleted])

    # Timers.

    def tick(self, now_ms: int) -> None:
        """Time out stalled transfers, retry deferred completions and close idle links."""
        for transfer in list(self.active):
            if transfer.link is None:
                self._complete(transfer, transfer.outcome)
            else:
                self._check_timeout(transfer, transfer.link, now_ms)
        for link in [cached for cached in self.cached if now_ms - cached.idle_since_ms > CACHED_LINK_TTL_MS]:
            self._close_cached(link)

    def _check_timeout(self, transfer: Transfer, link: TargetLink, now_ms: int) -> None:
        """Fail the transfer if the target has neither read nor replied within the timeout."""
        if link.unsent_bytes < transfer.unsent_bytes:
            transfer.due_ms = now_ms + transfer.timeout_ms
        transfer.unsent_bytes = link.unsent_bytes
        if now_ms < transfer.due_ms:
            return
        if not link.is_connected:
            self._fail(transfer, NOT_CONNECTED)
        else:
            self._fail(transfer, NOT_WRITTEN if link.unsent_bytes else NOT_READ)

    def next_tick_ms(self) -> int:
        """Return the earliest transfer deadline, or 0 if there is none."""
        if not self.active:
            return 0
        return min([transfer.due_ms for transfer in self.active if transfer.link is not None], default=0)

    def _close_cached(self, link: TargetLink) -> None:
        self.cached.remove(link)
        self.state.close(link)
