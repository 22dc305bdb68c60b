"""The registry that builds an operation from a command line.

The command modules register their builders at startup. A node uses the registry to rebuild an operation that
another node coordinates.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from redoubt.resp.replies import CommandError

if TYPE_CHECKING:
    from redoubt.search.operation import Operation
    from redoubt.search.service.service import SearchService

# The operations of a cursor, which only nodes send.
CURSOR_LISTING: Final = b"CURSOR-LISTING"
CURSOR_PAGE: Final = b"CURSOR-PAGE"
# The two rounds of a query with text scores (`redoubt.search.pipeline.shared_statistics`).
COUNT_TERMS: Final = b"COUNT-TERMS"
WITH_COUNTS: Final = b"WITH-COUNTS"
# A coordinator recognizes a shard of an older release by this text.
UNKNOWN_OPERATION: Final = b"ERR the command is not a search operation"

type Builder = Callable[[list[bytes], SearchService], Operation]
_BUILDERS: Final[dict[bytes, Builder]] = {}


def register(*names: bytes) -> Callable[[Builder], Builder]:
    """Return a decorator that registers the builder of these upper-case command names."""

    def add(builder: Builder) -> Builder:
        _BUILDERS.update(dict.fromkeys(names, builder))
        return builder

    return add


def build(argv: list[bytes], service: SearchService) -> Operation:
    """Parse a command line. Raise CommandError if the line is invalid, or a library cannot be loaded."""
    builder = _BUILDERS.get(argv[0].upper())
    if builder is None:
        raise CommandError(UNKNOWN_OPERATION)
    if argv[0].upper() == b"FT.INFO":  # asking whether an index exists must not cost the libraries' memory
        service.indexes.require_libraries()
    else:
        service.indexes.load_libraries()
    return builder(argv, service)
