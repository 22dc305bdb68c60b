"""Frees replaced databases in time slices.

A full sync discards either the old dataset or, if it fails, the partial new dataset. Freeing ten million keys
at once would block the server for a second. The databases are therefore flushed and freed lazily.
"""

from __future__ import annotations

from collections.abc import Callable

from redoubt.data.keyspace.database import Keyspace
from redoubt.data.keyspace.memory import release_slice


class Discard:
    """The databases that remain to be freed."""

    def __init__(self) -> None:
        self.keyspaces: list[Keyspace] = []

    def add(self, keyspaces: list[Keyspace]) -> None:
        """Flush databases, and queue their contents for freeing."""
        for keyspace in keyspaces:
            keyspace.flush(at_once=1)
            if not keyspace.discarded.is_empty():
                self.keyspaces.append(keyspace)

    def is_empty(self) -> bool:
        return not self.keyspaces

    def tick(self, clock_us: Callable[[], int]) -> None:
        """Free for one time slice."""
        if self.keyspaces and not release_slice(self.keyspaces, clock_us):
            self.keyspaces = []
