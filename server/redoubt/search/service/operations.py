"""The registry that builds an operation from a command line.

The command modules register their builders at startup. A node uses the registry to rebuild an operation that
another node coordinates.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Final, TypeAlias

from redoubt.resp.replies import CommandError

if TYPE_CHECKING:
    from redoubt.search.operation import Operation
    from redoubt.search.service.service import SearchService

Builder: TypeAlias = "Callable[[list[bytes], SearchService], Operation]"
_BUILDERS: Final[dict[bytes, Builder]] = {}


def register(*names: bytes) -> Callable[[Builder], Builder]:
    """Return a decorator that registers the builder of these upper-case command names."""

    def add(builder: Builder) -> Builder:
        _BUILDERS.update(dict.fromkeys(names, builder))
        return builder

    return add


def build(argv: list[bytes], service: SearchService) -> Operation:
    """Parse a command line. Raise CommandError if the line is invalid, or the search extra is missing."""
    builder = _BUILDERS.get(argv[0].upper())
    if builder is None:
        raise CommandError(b"ERR the command is not a search operation")
    service.indexes.require_libraries()
    return builder(argv, service)
