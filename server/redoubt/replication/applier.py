"""Runs the commands of an incoming replication stream, and returns the bytes that took effect.

A session without gates and replies runs the commands. A transaction is applied as a whole. If a command
fails, the applied bytes end before that command or transaction. The callers are a replica's link to its
master, and a standby master's link to the primary site.
"""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Final

from redoubt.command_table.declare import DENYOOM, TABLE
from redoubt.command_table.gates import GATE_OVERFULL
from redoubt.command_table.renaming import with_original_name
from redoubt.dispatch.request_memory import make_room_for_request
from redoubt.hooks.memory import request_bytes
from redoubt.persist.replay.databases import NONE_MISSING, Databases
from redoubt.persist.replay.errors import describe_failure, is_harmless
from redoubt.persist.replay.markers import (
    SPECIAL,
    announced_epoch,
    carried_field,
    catalog_records,
    is_timestamp,
)
from redoubt.persist.replay.transaction import OpenTransaction
from redoubt.replication.popularity import apply_popularity, is_popularity
from redoubt.resp.recording import Recording
from redoubt.resp.replies import ErrorReply, ProtocolError
from redoubt.state.server import Session

if TYPE_CHECKING:
    from redoubt.replication.replica import Replica

log = logging.getLogger("redoubt")

# The number of harmless failures that are logged. More would repeat the same message.
FAILURES_LOGGED: Final = 10
# The replica makes room for a command or transaction above this size.
LARGE_UNIT_BYTES: Final = 1024 * 1024
# These SYNCSLOTS commands name nodes and config epochs, which mean nothing in another cluster.
_CLUSTER_WORDS: Final = (b"EPOCH", b"GRANTED", b"SETTLED")


class Applier:
    """One stream, from a partial or full sync until the link ends."""

    def __init__(self, replica: Replica, session: Session, database: int, is_foreign: bool = False) -> None:
        """A foreign stream comes from another cluster. `run` stops at each command about that cluster."""
        self.replica = replica
        self.state = replica.state
        self.session = session
        self.is_foreign = is_foreign
        # The command at which `run` has stopped. `skip` continues after it.
        self.stopped_at: list[bytes] | None = None
        # The command that waits for memory. The next `run` begins with it.
        self.held: list[bytes] | None = None
        # Why the stream cannot be applied any further. Empty while it can.
        self.failure = ""
        # The master sent GETACK, or a large write that it keeps until the ACK. The caller clears the flag.
        self.owes_acknowledgement = False
        # Received bytes that do not yet form a complete command or transaction.
        self.unapplied_bytes = 0
        self._applied_bytes = 0
        # Where the last write ends in the bytes that `run` has returned, or 0 if they have no write.
        self.written_bytes = 0
        session.parser.recording = Recording()
        self._transaction: OpenTransaction | None = None
        self._databases = Databases(len(self.state.keyspaces), database)
        session.now_ms = 0  # the local clock expires nothing while the stream is applied
        session.semantics_version = 0 if is_foreign else replica.replication.origin
        session.database = database
        if database < len(self.state.keyspaces):  # otherwise no command runs before the next SELECT
            session.db = self.state.keyspaces[database]

    def feed(self, data: bytes) -> None:
        """Buffer the next bytes of the stream."""
        self.unapplied_bytes += len(data)
        if self.unapplied_bytes > LARGE_UNIT_BYTES:
            self.replica.displace_backlog(self.unapplied_bytes)
            make_room_for_request(self.session)
        self.session.parser.feed(data)

    def run(self, may_grow: bool = True) -> list[bytes]:
        """Run the complete commands up to the first failure or stop, and return their bytes.

        Without `may_grow`, also stop before a command that can add data.
        """
        session = self.session
        parser = session.parser
        whole_bytes = self._applied_bytes
        applied: list[bytes] = []
        start, writes, self.written_bytes = whole_bytes, self._writes_applied(), 0
        self.state.dispatcher.long_work.begin()
        try:
            argv = self.held or parser.next()
            self.held = None
            while argv is not None:
                if not may_grow and self._can_grow(argv):
                    self.held = argv
                    break
                if self.is_foreign and self._transaction is None and _is_about_cluster(argv):
                    self.stopped_at = argv
                    break
                missing = NONE_MISSING if argv[0] in SPECIAL else self._databases.missing(argv)
                if is_popularity(argv) and self._transaction is None:
                    applied += self._take(whole_bytes)
                    start += self.skip()  # These bytes have no offset.
                    apply_popularity(self.state, argv)
                elif missing == NONE_MISSING:
                    self._run(argv)
                else:
                    count = self._databases.count
                    self.failure = f"the master writes to database {missing}, but this replica has {count}"
                if self.failure or session.is_closed:
                    break
                if self._transaction is None:
                    whole_bytes = parser.consumed_bytes()
                    before, writes = writes, self._writes_applied()
                    if writes != before and argv[0] != b"SELECT" and not _is_about_cluster(argv):
                        self.written_bytes = whole_bytes - start
                argv = parser.next()
        except ProtocolError as error:
            self.failure = f"the replication stream is invalid: {error.text.decode('latin-1')!a}"
        finally:
            self.state.dispatcher.long_work.end(self.state.process)
        if self.written_bytes and not self.is_foreign:
            self.replica.stream.written_offset = self.replica.replication.offset + self.written_bytes
        return applied + self._take(whole_bytes) if applied else self._take(whole_bytes)

    def _writes_applied(self) -> int:
        """Count the commands, apart from those whose loss is no lost write."""
        return self.session.commands_processed - self.replica.replication.incidental_applied

    def can_run_without_room(self) -> bool:
        """Return whether more input could bring a deletion that can run, and is safe to buffer."""
        is_large = self.unapplied_bytes > LARGE_UNIT_BYTES or self.session.parser.big_missing > 0
        return self.held is None and not is_large

    def _can_grow(self, argv: list[bytes]) -> bool:
        transaction = self._transaction
        if transaction is None:
            return _adds_data(argv)
        if argv[0].upper() != b"EXEC":
            return False
        queued = transaction.commands(self.session.parser.recorded(), self.state.config.stored_bulk_len)
        return any(_adds_data(command) for command in queued)

    def skip(self) -> int:
        """Discard the latest command, which is no part of this stream, and return its size."""
        self.stopped_at = None
        return sum([len(chunk) for chunk in self._take(self.session.parser.consumed_bytes())])

    def _take(self, end: int) -> list[bytes]:
        """Remove and return the buffered bytes before a position of the input."""
        size = end - self._applied_bytes
        if not size:
            return []
        self._applied_bytes = end
        self.unapplied_bytes -= size
        if size > LARGE_UNIT_BYTES:
            self.owes_acknowledgement = True
        return self.session.parser.recorded().take(end)

    def _run(self, argv: list[bytes]) -> None:
        if argv[0] in SPECIAL and self._run_special(argv):
            return
        session = self.session
        if self._transaction is not None:
            self._transaction.add(argv, session.parser.consumed_bytes())
            return
        try:
            reply = self.state.dispatcher.execute(session, with_original_name(argv))
        except Exception as error:
            # The command may have made half of its change, so a partial resync must not repeat it.
            log.exception("A replicated command raised an exception")
            reply = ErrorReply(type(error).__name__.encode())
        self.state.statistics.commands_processed += 1
        session.commands_processed += 1
        if isinstance(reply, ErrorReply):
            self._note_failure(argv, reply)

    def _run_special(self, argv: list[bytes]) -> bool:
        """Handle PING, REPLCONF, MULTI or EXEC. Return False for a PING that must run as a command."""
        name = argv[0].upper()
        if name == b"PING":
            if catalog_records(argv):
                return False
            if len(argv) > 1 and not self.is_foreign:
                self._take_marker(argv)
        elif name == b"REPLCONF":
            if len(argv) > 1 and argv[1].upper() == b"GETACK":
                self.owes_acknowledgement = True
        elif name == b"MULTI":
            self._transaction = OpenTransaction(self.session.parser.consumed_bytes())
        elif self._transaction is not None:
            self._run_transaction(self._transaction)
        return True

    def _take_marker(self, ping: list[bytes]) -> None:
        epoch = announced_epoch(ping)
        if epoch >= 0:
            self.replica.replication.data_epoch = epoch
        elif is_timestamp(ping):
            self.replica.stream.timestamps.enable(self.state.now_ms)
        elif name := carried_field(ping):
            self.replica.stream.take_fields({name: ping[1][len(name) + 1 :]})

    def _run_transaction(self, transaction: OpenTransaction) -> None:
        self._transaction = None
        self.state.dispatcher.begin_unit()
        if transaction.unknown is not None:
            # An unknown command runs first and fails, so that no part of its transaction takes effect.
            self._run(transaction.unknown)
        else:
            bulk_bytes_max = self.state.config.stored_bulk_len
            for command in transaction.commands(self.session.parser.recorded(), bulk_bytes_max):
                if not self.failure:
                    self._run_queued(command)
        self.state.dispatcher.end_unit()

    def _run_queued(self, argv: list[bytes]) -> None:
        """Run one command of a transaction, which can neither wait for memory nor be undone.

        The master stops a transaction by its own memory, and this server may have less. A full sync then
        costs less than a kill. A standby master never stops, because its replicas would copy its half of the
        transaction, and a forced promotion would serve that half. After a kill, they keep their whole copies.
        """
        memory = self.state.memory
        memory.before_replay(request_bytes(argv))
        is_at_risk = memory.is_critical and not self.is_foreign and _adds_data(argv)
        if is_at_risk and not memory.can_continue_replay():
            self._note_failure(argv, ErrorReply(memory.refusal("the transaction").text))
        else:
            self._run(argv)

    def _note_failure(self, argv: list[bytes], reply: ErrorReply) -> None:
        """Count a replicated command that failed, and stop the stream unless the failure is harmless."""
        self.replica.failed_commands += 1
        failure = describe_failure(argv, reply.text)
        if not is_harmless(argv):
            self.failure = failure
        elif self.replica.failed_commands <= FAILURES_LOGGED:
            log.warning("Skipping a replicated command that changes no key: %s", failure)


def _adds_data(argv: list[bytes]) -> bool:
    row = TABLE.get(with_original_name(argv)[0].upper())
    return row is not None and (row.flags & DENYOOM != 0 or row.gates & GATE_OVERFULL != 0)


def _is_about_cluster(argv: list[bytes]) -> bool:
    """Return whether a command describes the sending cluster or its stream, and not the data."""
    if argv[0] == b"PING":
        return len(argv) > 1 and not catalog_records(argv)
    return len(argv) > 3 and argv[1] == b"SYNCSLOTS" and argv[0] == b"CLUSTER" and argv[2] in _CLUSTER_WORDS
