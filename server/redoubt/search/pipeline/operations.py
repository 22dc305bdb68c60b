"""Build the operation of a query command.

The command declarations import this module at first use, because the pipeline needs the search libraries.
"""

from __future__ import annotations

from collections.abc import Callable

from redoubt.search.operation import Operation
from redoubt.search.pipeline.aggregate import Aggregate
from redoubt.search.pipeline.cursors import Cursors
from redoubt.search.pipeline.hybrid import Hybrid
from redoubt.search.pipeline.inspection import Explain, Profile
from redoubt.search.pipeline.search import Search


def operation_of(argv: list[bytes], cursors: Cursors, clock_us: Callable[[], int]) -> Operation:
    """Parse a command line, or raise CommandError."""
    match argv[0].upper():
        case b"FT.SEARCH":
            return Search(argv)
        case b"FT.AGGREGATE":
            return Aggregate(argv, cursors)
        case b"FT.HYBRID":
            return Hybrid(argv, cursors)
        case b"FT.PROFILE":
            return Profile(argv, cursors, clock_us)
        case _:
            return Explain(argv)
