"""The interface through which a keyspace reports changed keys.

Blocked clients, WATCH, client tracking and search implement this interface.
"""

from __future__ import annotations

from mypy_extensions import mypyc_attr

from redoubt.data.keyspace.key_tables import KeyTables


@mypyc_attr(allow_interpreted_subclasses=True)
class KeyListener:
    """A subscriber to the key changes of a keyspace.

    A listener only records a change. Any resulting action runs after the command.
    """

    def key_changed(self, database: int, key: bytes) -> None:
        """Record that a key was written, was deleted or expired."""

    def database_changed(self, database: int) -> None:
        """Record that all keys are about to be deleted, or that keys were imported in bulk."""

    def database_flushed(self, keyspace: KeyTables) -> None:
        """Record that all keys are about to be deleted."""
        self.database_changed(keyspace.database)

    def slot_deleted(self, database: int, slot: int) -> None:
        """Record that all keys of a slot are about to be deleted."""
        self.database_changed(database)

    def database_swapped(self, keyspace: KeyTables, other: KeyTables) -> None:
        """Record that a database is about to receive the contents of another (SWAPDB, full sync)."""
        self.database_changed(keyspace.database)
