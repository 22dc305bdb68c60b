"""The cursors of FT.AGGREGATE and FT.HYBRID.

A cursor lives on the node that merged its query, and holds the keys of its unread rows (`key_list`) or the
rows themselves. Any connection of the same ACL user can read the cursor, because clients use connection
pools. Cursors do not count toward maxmemory. The memory budget deletes them before it evicts a key.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from redoubt.data.work import Work
from redoubt.hooks.memory import MemoryHolder
from redoubt.resp.replies import CommandError, Reply
from redoubt.search.footprint import require_room_for
from redoubt.search.pipeline.arguments import INTEGER_MAX, Arguments
from redoubt.search.pipeline.meter import RESULT_BYTES_MAX, Meter
from redoubt.search.pipeline.values import Row

if TYPE_CHECKING:
    from redoubt.state.server import ServerState, Session

# The default of Redis.
CURSORS_PER_INDEX_MAX: Final = 128
# Random IDs keep a read on the wrong node from finding another cursor. Lua prints 14 digits exactly.
_ID_BITS: Final = 46
# Idle cursors leave the rest of the memory budget to snapshots, clients and queries.
BUDGET_SHARE: Final = 1 / 2
_TOO_LARGE: Final = b"The open cursors would exceed %d bytes%b. Read them, or delete them with FT.CURSOR DEL."


@dataclass(slots=True)
class CursorOptions:
    """The options of WITHCURSOR."""

    count: int = 1000
    idle_ms_max: int = INTEGER_MAX

    def updated(self, arguments: Arguments) -> CursorOptions:
        """Read COUNT and MAXIDLE, and return a copy with their values."""
        values = {b"COUNT": self.count, b"MAXIDLE": self.idle_ms_max}
        while option := arguments.accept(*values):
            values[option] = arguments.integer(1)
        return CursorOptions(*values.values())


class Unread:
    """What a cursor has left. This class itself stands for rows that the memory budget took."""

    count = 0
    size_bytes = 0

    def drop(self, count: int) -> None:
        """Remove the next rows."""
        raise AssertionError


class StoredRows(Unread):
    """Complete rows and their sizes, with the next row last."""

    def __init__(self, rows: list[Row], sizes: list[int]) -> None:
        self._rows = rows
        self._sizes = sizes
        self.count = len(rows)
        self.size_bytes = sum(sizes)

    def peek(self, count: int) -> list[Row]:
        return self._rows[-count:][::-1]

    def drop(self, count: int) -> None:
        self.count -= count
        self.size_bytes -= sum(self._sizes[self.count :])
        del self._rows[self.count :], self._sizes[self.count :]


@dataclass(slots=True)
class Cursor:
    """One cursor. Its ID is 0 until the cursor is open."""

    index: tuple[int, bytes]  # The database and the name.
    user: bytes
    total: int
    unread: Unread
    options: CursorOptions
    id: int = 0
    used_ms: int = 0

    def is_expired(self, state: ServerState) -> bool:
        """Return whether the cursor was idle for too long."""
        return state.now_ms - self.used_ms > min(
            self.options.idle_ms_max, state.config.search_cursor_max_idle
        )


class Cursors(MemoryHolder):
    """The open cursors of one server. `name` is the name of an index, and never an alias."""

    def __init__(self) -> None:
        self.size_bytes_max = RESULT_BYTES_MAX
        self._cursors: dict[int, Cursor] = {}

    def __len__(self) -> int:
        return len(self._cursors)

    @property
    def size_bytes(self) -> int:
        return sum([cursor.unread.size_bytes for cursor in self._cursors.values()])

    def count_of(self, database: int, name: bytes) -> int:
        """Return the number of cursors of one index."""
        return sum([cursor.index == (database, name) for cursor in self._cursors.values()])

    def open(
        self, ctx: Session, name: bytes, options: CursorOptions, total: int, rows: list[Row]
    ) -> Work[int]:
        """Store rows, and return the ID of their cursor."""
        sizes, meter = [], Meter()
        for row in reversed(rows):
            sizes.append(row.size_bytes())
            if meter.is_due(1 + len(row.fields)):
                yield
        cursor = Cursor((ctx.database, name), ctx.user.name, total, StoredRows(rows[::-1], sizes), options)
        return self._add(ctx.state, cursor)

    def find(self, ctx: Session, name: bytes, cursor_id: int) -> Cursor | None:
        """Return a cursor if it belongs to this index and to the client's user."""
        cursor = self._cursors.get(cursor_id)
        if cursor is None or cursor.is_expired(ctx.state):
            return None
        return cursor if cursor.index == (ctx.database, name) and cursor.user == ctx.user.name else None

    def advance(self, ctx: Session, cursor: Cursor, unread_count: int, count: int, reply: Reply) -> int:
        """Remove the rows of a read that began with `unread_count` rows. Return the ID, or 0 at the end.

        Every check of an open cursor precedes the removal, so a failed read loses no row. Of two concurrent
        reads, the later one to finish fails instead of returning the same rows.
        """
        if cursor.unread.count != unread_count or (cursor.id and cursor.id not in self._cursors):
            raise CommandError(b"Cursor %d was read or deleted while this read ran" % cursor.id)
        require_room_for(ctx.state, reply)
        cursor.unread.drop(count)
        cursor.used_ms = ctx.state.now_ms
        if cursor.unread.count:
            return cursor.id or self._add(ctx.state, cursor)
        self.close(cursor)
        return 0

    def close(self, cursor: Cursor) -> None:
        """Delete a cursor."""
        self._cursors.pop(cursor.id, None)

    def close_all(self, database: int, name: bytes) -> None:
        """Delete the cursors of a dropped index."""
        for cursor in list(self._cursors.values()):
            if cursor.index == (database, name):
                self.close(cursor)

    def expire(self, state: ServerState) -> None:
        """Delete the cursors that were idle for too long."""
        for cursor in list(self._cursors.values()):
            if cursor.is_expired(state):
                self.close(cursor)

    def held_bytes(self) -> int:
        return self.size_bytes

    def shed(self, wanted_bytes: int) -> None:
        """Empty the largest cursors. Each stays open, so that its next read can name the cause."""
        for cursor in sorted(self._cursors.values(), key=lambda one: -one.unread.size_bytes):
            if wanted_bytes <= 0:
                return
            wanted_bytes -= cursor.unread.size_bytes
            cursor.unread = Unread()

    def _add(self, state: ServerState, cursor: Cursor) -> int:
        """Open a cursor and return its ID, or raise CommandError.

        No cursor is displaced before it expires.
        """
        self.expire(state)
        if self.count_of(*cursor.index) >= CURSORS_PER_INDEX_MAX:
            raise CommandError(
                b"INDEX_CURSOR_LIMIT of %d has been reached for an index" % CURSORS_PER_INDEX_MAX
            )
        size_bytes = self.size_bytes + cursor.unread.size_bytes
        if size_bytes > (share := int(BUDGET_SHARE * state.memory.spare_bytes())):
            reason = b", their share of the memory limit of %d bytes" % state.memory.limit_bytes
            raise CommandError(b"OOM " + _TOO_LARGE % (share, reason))
        if size_bytes > self.size_bytes_max:
            raise CommandError(_TOO_LARGE % (self.size_bytes_max, b""))
        cursor.id, cursor.used_ms = state.random.getrandbits(_ID_BITS) + 1, state.now_ms
        while cursor.id in self._cursors:
            cursor.id += 1
        self._cursors[cursor.id] = cursor
        return cursor.id
