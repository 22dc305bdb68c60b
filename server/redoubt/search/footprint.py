"""Keeps running queries within the memory budget, by the real memory that each query adds to the process.

The scheduler measures the process around each time slice of a query, which covers every allocation of every
library. A step that can allocate megabytes calls `check_running` as it goes. The first slice is not measured,
so a short query costs nothing and also works on a full server.
"""

from __future__ import annotations

from contextvars import ContextVar
from typing import TYPE_CHECKING, Final

from redoubt.commands.reply_size import size_of
from redoubt.hooks.memory import UNCHECKED_BYTES

if TYPE_CHECKING:
    from redoubt.state.server import ServerState

QUERY: Final = "the query"
# One step can resize a table or a list, which takes up to this share of what the query already has.
HEADROOM_SHARE: Final = 1 / 4
# Encoding makes a list of pieces or a growing buffer, and then the message.
ENCODING_COPIES: Final = 2
_RUNNING: Final[ContextVar[Footprint | None]] = ContextVar("footprint", default=None)


class Footprint:
    """The memory of one query. Enter the context for each time slice."""

    def __init__(self, state: ServerState) -> None:
        self._state = state
        self._grown_bytes = 0
        # A query that reuses free memory of the heap does not grow the process, but still holds that memory.
        self._metered_bytes = 0
        self._level_bytes: int | None = None

    def __enter__(self) -> None:
        self._token = _RUNNING.set(self)
        if self._level_bytes is not None:
            self._level_bytes = self._state.process.unreclaimable_bytes()

    def __exit__(self, *_: object) -> None:
        _RUNNING.reset(self._token)

    def size_bytes(self) -> int:
        return max(self._grown_bytes, self._metered_bytes)

    def check(self, metered_bytes: int = 0) -> None:
        """Raise an OOM CommandError if the query has just grown, and the budget has no room for more."""
        self._metered_bytes = max(self._metered_bytes, metered_bytes)
        previous, self._level_bytes = self._level_bytes, self._state.process.unreclaimable_bytes()
        added = 0 if previous is None else self._level_bytes - previous
        self._grown_bytes = max(self._grown_bytes + added, 0)
        if added > 0 and self._grown_bytes > UNCHECKED_BYTES:
            self.require(max(int(HEADROOM_SHARE * self.size_bytes()), UNCHECKED_BYTES + 1))

    def require(self, size_bytes: int) -> None:
        self._state.memory.require(size_bytes, QUERY)


def check_running(metered_bytes: int) -> None:
    """Check the running query in the middle of a time slice. `metered_bytes` estimates its results."""
    if (footprint := _RUNNING.get()) is not None:
        footprint.check(metered_bytes)


def require_running(size_bytes: int) -> None:
    """Raise an OOM CommandError unless the running query can allocate this much in one piece."""
    if size_bytes > UNCHECKED_BYTES and (footprint := _RUNNING.get()) is not None:
        footprint.require(size_bytes)


def require_room_for(state: ServerState, result: object) -> None:
    """Raise an OOM CommandError unless a reply or a partial result can be encoded within the budget."""
    if state.memory.limit_bytes:
        state.memory.require(ENCODING_COPIES * size_of(result), QUERY)
