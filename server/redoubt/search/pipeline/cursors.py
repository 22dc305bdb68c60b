"""The cursors of FT.AGGREGATE and FT.HYBRID.

A cursor holds the remaining rows of a finished query on the node that merged them. Later writes, slot
migrations and failovers of other shards therefore do not affect a cursor. Any connection of the same ACL user
can read the cursor, because clients use connection pools.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from redoubt.data.work import Work
from redoubt.resp.replies import CommandError
from redoubt.search.pipeline.arguments import INTEGER_MAX, Arguments
from redoubt.search.pipeline.meter import RESULT_BYTES_MAX, Meter
from redoubt.search.pipeline.values import Row

if TYPE_CHECKING:
    from redoubt.state.server import ServerState, Session

# The default of Redis.
CURSORS_PER_INDEX_MAX: Final = 128
# Random IDs keep a read on the wrong node from finding another cursor. Lua prints 14 digits exactly.
_ID_BITS: Final = 46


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


@dataclass(slots=True)
class Cursor:
    """The unread rows and their sizes, with the next row last."""

    id: int
    index: tuple[int, bytes]  # The database and the name.
    user: bytes
    total: int
    rows: list[Row]
    sizes: list[int]
    options: CursorOptions
    used_ms: int

    def is_expired(self, state: ServerState) -> bool:
        """Return whether the cursor was idle for too long."""
        return state.now_ms - self.used_ms > min(
            self.options.idle_ms_max, state.config.search_cursor_max_idle
        )


class Cursors:
    """The open cursors of one server. `name` is the name of an index, and never an alias."""

    def __init__(self) -> None:
        self.size_bytes = 0
        self.size_bytes_max = RESULT_BYTES_MAX
        self._cursors: dict[int, Cursor] = {}

    def __len__(self) -> int:
        return len(self._cursors)

    def count_of(self, database: int, name: bytes) -> int:
        """Return the number of cursors of one index."""
        return sum([cursor.index == (database, name) for cursor in self._cursors.values()])

    def open(
        self, ctx: Session, name: bytes, options: CursorOptions, total: int, rows: list[Row]
    ) -> Work[int]:
        """Store rows, and return the ID of their cursor."""
        state, sizes, meter = ctx.state, [], Meter()
        for row in reversed(rows):
            sizes.append(row.size_bytes())
            if meter.is_due(1 + len(row.fields)):
                yield
        self.expire(state)
        if self.count_of(ctx.database, name) >= CURSORS_PER_INDEX_MAX:
            raise CommandError(
                b"INDEX_CURSOR_LIMIT of %d has been reached for an index" % CURSORS_PER_INDEX_MAX
            )
        if self.size_bytes + sum(sizes) > self.size_bytes_max:
            text = b"The open cursors would exceed %d bytes. Read them, or delete them with FT.CURSOR DEL."
            raise CommandError(text % self.size_bytes_max)
        cursor_id = state.random.getrandbits(_ID_BITS) + 1
        while cursor_id in self._cursors:
            cursor_id += 1
        self._cursors[cursor_id] = Cursor(
            cursor_id, (ctx.database, name), ctx.user.name, total, rows[::-1], sizes, options, state.now_ms
        )
        self.size_bytes += sum(sizes)
        return cursor_id

    def find(self, ctx: Session, name: bytes, cursor_id: int) -> Cursor | None:
        """Return a cursor if it belongs to this index and to the client's user."""
        cursor = self._cursors.get(cursor_id)
        if cursor is None or cursor.is_expired(ctx.state):
            return None
        return cursor if cursor.index == (ctx.database, name) and cursor.user == ctx.user.name else None

    def take(self, cursor: Cursor, now_ms: int) -> list[Row]:
        """Remove the next rows. A cursor without further rows is closed."""
        batch = slice(-cursor.options.count, None)
        rows = cursor.rows[batch]
        self.size_bytes -= sum(cursor.sizes[batch])
        del cursor.rows[batch], cursor.sizes[batch]
        cursor.used_ms = now_ms
        if not cursor.rows:
            self.close(cursor)
        return rows[::-1]

    def close(self, cursor: Cursor) -> None:
        """Delete a cursor."""
        self.size_bytes -= sum(self._cursors.pop(cursor.id).sizes)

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
