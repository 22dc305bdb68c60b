"""Count the work and the memory of one query.

Every loop over documents, rows or groups reports to a `Meter`. The meter says when the query must pause, and
fails a query that holds too much memory. The meter only estimates, and `footprint` checks the real memory.
"""

from __future__ import annotations

from typing import Final

from redoubt.hooks.memory import UNCHECKED_BYTES
from redoubt.resp.replies import CommandError
from redoubt.search.footprint import check_running

# Intermediate results do not count toward maxmemory. This limit also applies without a hard memory limit.
RESULT_BYTES_MAX: Final = 256 * 1024 * 1024
# A unit of work takes about a microsecond.
UNITS_PER_STEP: Final = 200
BYTES_PER_UNIT: Final = 256
_TOO_LARGE: Final = b"The query's results exceed %d bytes. Load fewer fields, or narrow the query."


class Meter:
    """The work since the last pause, and the memory of the results so far."""

    __slots__ = ("_row_bytes", "_unchecked_bytes", "held_bytes", "units")

    def __init__(self) -> None:
        self.units = 0
        self.held_bytes = 0
        self._row_bytes = 0
        self._unchecked_bytes = 0

    def is_due(self, units: int) -> bool:
        """Count work, and return whether the caller must yield."""
        self.units += units
        if self.units < UNITS_PER_STEP:
            return False
        self.units = 0
        return True

    def hold(self, size_bytes: int) -> None:
        """Count memory that the query keeps, and the work of producing it."""
        self.held_bytes += size_bytes
        self._count(size_bytes, self.held_bytes)

    def begin_row(self) -> None:
        """Forget the memory of the previous row. Whatever is kept of that row was counted by `hold`."""
        self._row_bytes = 0

    def add_to_row(self, size_bytes: int) -> None:
        """Count a value of the current row. A query can repeat a large field many times in one row."""
        self._row_bytes += size_bytes
        self._count(size_bytes, self._row_bytes)

    def release(self, size_bytes: int) -> None:
        """Count memory that the query no longer keeps."""
        self.held_bytes -= size_bytes

    def _count(self, size_bytes: int, total_bytes: int) -> None:
        self.units += size_bytes // BYTES_PER_UNIT
        self._unchecked_bytes += size_bytes
        if self._unchecked_bytes > UNCHECKED_BYTES:
            self._unchecked_bytes = 0
            if total_bytes > RESULT_BYTES_MAX:
                raise CommandError(_TOO_LARGE % RESULT_BYTES_MAX)
            check_running(total_bytes)
