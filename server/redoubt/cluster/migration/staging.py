"""Applies the batches of a slot migration to hidden keyspaces, for `target.py`.

Most batches are applied on arrival. A value that arrives as one long string, such as a JSON document, is
decoded in steps after its last batch. Later batches wait in order until that value is stored.
"""

from __future__ import annotations

from collections import deque
from typing import Final

from redoubt.access.databases import database_in, named_database
from redoubt.cluster.migration.stream import EntryReader, read_commands
from redoubt.command_table.declare import TABLE, Row, find
from redoubt.command_table.renaming import with_original_name
from redoubt.commands.keys.generic import copy_key, move_key
from redoubt.data.keyspace.database import Keyspace
from redoubt.data.time_slice import TimeSlice
from redoubt.persist.codec.constants import CorruptFile
from redoubt.persist.codec.source import Underrun
from redoubt.resp.replies import CommandError, ErrorReply, ProtocolError, Reply
from redoubt.resp.requests import RequestParser
from redoubt.state.server import ServerState, Session

# Batches are applied back to back for at most this time and this many steps. Then clients get their turn.
BUSY_US_MAX: Final = 400
STEPS_MAX: Final = 16
# A replica cannot slow down its master, so beyond this limit it applies the waiting batches without a pause.
WAITING_BYTES_MAX: Final = 16 * 1024 * 1024


def never_expires(database: int, key: bytes) -> bool:
    """Keep expired keys. The source decides on expiry until the target owns the slots."""
    return False


class BrokenImport(Exception):
    """A received batch cannot be applied."""


class Staging:
    """The keys of one import. The methods that apply batches raise BrokenImport."""

    def __init__(self, state: ServerState) -> None:
        self.state = state
        self.key_count = 0
        self.command_count = 0
        # The hidden keyspaces by database, each created on first use.
        self.hidden: dict[int, Keyspace] = {}
        # The session that runs the changes. It has no gates, sends no replies, and expires nothing at time 0.
        self._applier = Session(self.state, 0, RequestParser(), "slot import", "", is_master_link=True)
        self._applier.db = self._hidden_keyspace(0)
        self._applier.now_ms = 0
        self._applier.is_unpropagated = True  # Some handlers would feed the replication stream themselves.
        self._entries = EntryReader(self.state.limits)
        # Each batch with whether it holds keys or changes.
        self._waiting: deque[tuple[bytes, bool]] = deque()
        self._waiting_bytes = 0

    @property
    def is_behind(self) -> bool:
        """Return whether a received batch is not completely applied."""
        return self._entries.is_paused or len(self._waiting) > 0

    @property
    def change_count(self) -> int:
        return self.key_count + self.command_count

    @property
    def is_within_entry(self) -> bool:
        return self._entries.is_within_entry

    def add(self, batch: bytes, has_keys: bool) -> None:
        """Queue a batch of keys or of changes, and work for one time slice."""
        self._waiting.append((batch, has_keys))
        self._waiting_bytes += len(batch)
        self._step()
        self.advance()
        while self._waiting_bytes > WAITING_BYTES_MAX:
            self._step()

    def advance(self) -> None:
        """Apply waiting batches for one time slice."""
        if self.is_behind:
            TimeSlice(self.state.latency.clock_us, BUSY_US_MAX).repeat(self._has_more_after_step, STEPS_MAX)

    def _has_more_after_step(self) -> bool:
        self._step()
        return self.is_behind

    def finish(self) -> None:
        """Apply all waiting batches without a pause. They must end with a complete entry."""
        while self.is_behind:
            self._step()
        self._require_whole()

    def discard(self) -> None:
        """Drop the keys and the waiting batches. The hidden keyspaces then free the keys incrementally."""
        self.leave_memory()
        self._waiting.clear()
        self._waiting_bytes = 0
        self._entries.give_up(self.hidden[0])
        for hidden in self.hidden.values():
            hidden.flush(at_once=0)

    def leave_memory(self) -> None:
        """Stop counting the hidden keys as used memory."""
        for database, hidden in self.hidden.items():
            main = self.state.keyspaces[database]
            main.arriving = [keyspace for keyspace in main.arriving if keyspace is not hidden]

    def _step(self) -> None:
        batch, has_keys = (b"", True) if self._entries.is_paused else self._waiting.popleft()
        self._waiting_bytes -= len(batch)
        if not has_keys:
            self._apply_changes(batch)
            return
        try:
            self.key_count += self._entries.store(batch, self._hidden_keyspace)
        except CorruptFile as error:
            raise BrokenImport(f"Invalid batch of keys: {error}") from error

    def _require_whole(self) -> None:
        if self._entries.is_within_entry:
            raise BrokenImport("Invalid batch of keys: the last entry is truncated")

    def _hidden_keyspace(self, database: int) -> Keyspace:
        """Return the hidden keyspace of a database. Raise BrokenImport if this node lacks the database."""
        hidden = self.hidden.get(database)
        if hidden is not None:
            return hidden
        count = len(self.state.keyspaces)
        if not 0 <= database < count:
            raise BrokenImport(
                f"The slots have keys in database {database}, but cluster-databases is {count} on the target"
            )
        main = self.state.keyspaces[database]
        hidden = Keyspace(database, self.state.random, True, self.state.limits.compression)
        hidden.on_expired = never_expires
        hidden.track(main.tracking, is_staging=True)
        main.arriving.append(hidden)
        self.state.search.import_began(hidden)
        self.hidden[database] = hidden
        return hidden

    def _apply_changes(self, batch: bytes) -> None:
        self._require_whole()
        try:
            commands = read_commands(batch)
        except (ProtocolError, Underrun) as error:
            raise BrokenImport("Invalid batch of changes") from error
        self.command_count += len(commands)
        for argv in commands:
            if argv[0] == b"FLUSHALL":
                for hidden in self.hidden.values():
                    hidden.flush(at_once=0)
            elif argv[0] == b"FLUSHDB":
                self._applier.db.flush(at_once=0)
            elif argv[0] == b"SELECT":
                self._applier.db = self._hidden_keyspace(database_in(argv[-1]))
                self._applier.database = self._applier.db.database
            else:
                self._run(argv)

    def _run(self, argv: list[bytes]) -> None:
        row = TABLE.get(argv[0])
        if row is None:
            found = find(with_original_name(argv))
            if not isinstance(found, Row):
                raise BrokenImport(f"Unknown command {argv[0][:40]!r}")
            row = found
        applier = self._applier
        applier.row = row
        try:
            reply = self._call(row, argv)
        except CommandError as error:
            reply = ErrorReply(error.text)
        applier.rewritten = None
        if isinstance(reply, ErrorReply):
            raise BrokenImport(f"Failed to process {row.name}: {reply.text.decode('latin-1')}")

    def _call(self, row: Row, argv: list[bytes]) -> Reply:
        """Run a change. The handlers of MOVE and COPY would write to a visible database."""
        applier = self._applier
        if row.name != "move" and row.name != "copy":
            return row.run(applier, argv)
        target = self._hidden_keyspace(named_database(row, argv, applier.database))
        if row.name == "move":
            return move_key(applier, argv[1], target)
        return copy_key(applier, argv[1], argv[2], target, True)
