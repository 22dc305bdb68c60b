"""Give a new shard the data that belongs to no slot: the search catalog and the function libraries.

Cluster clients and catalog broadcasts skip a master without slots. The definitions therefore travel with its
first slots, ahead of the grant. A source that gives away all its slots becomes a replica of the target, so
anything that the target lacks at that time is lost.

    CATALOG encoded-records    merged by version
    LIBRARY code               replaces a library of that name, unless the target has gained slots meanwhile

An older target ignores both messages.
"""

from __future__ import annotations

from typing import Final

from redoubt.cluster.migration.staging import BrokenImport
from redoubt.persist.replay.markers import catalog_ping
from redoubt.resp.replies import CommandError
from redoubt.state.server import ServerState

CATALOG: Final = b"CATALOG"
LIBRARY: Final = b"LIBRARY"


class UnsentDefinitions:
    """Produces the messages of one export, and repeats none that the target already has."""

    def __init__(self, state: ServerState) -> None:
        self._state = state
        self._catalog_changes = 0
        self._libraries: set[bytes] = set()

    def take(self, has_libraries: bool) -> list[tuple[bytes, bytes]]:
        """Return the word and the argument of each new message."""
        messages: list[tuple[bytes, bytes]] = []
        search = self._state.search
        if search.catalog_changes() != self._catalog_changes:
            self._catalog_changes = search.catalog_changes()
            messages.append((CATALOG, search.encoded_catalog()))
        if has_libraries:
            codes = self._state.scripting.library_codes()
            messages += [(LIBRARY, code) for code in codes if code not in self._libraries]
            self._libraries = set(codes)
        return messages


def apply_definition(state: ServerState, word: bytes, argument: bytes, has_slots: bool) -> None:
    """Apply and replicate a message on the target. Raise BrokenImport on failure."""
    if word == CATALOG:
        problem = state.search.merge_catalog(argument)
        if problem:
            raise BrokenImport(f"The target cannot load the search indexes: {problem}")
        _replicate(state, catalog_ping(argument))
        return
    try:
        if state.scripting.add_library(argument, replaces=not has_slots):
            _replicate(state, [b"FUNCTION", b"LOAD", b"REPLACE", argument])
    except CommandError as error:
        reason = error.text.decode("latin-1")
        raise BrokenImport(f"The target cannot load a function library: {reason}") from None


def _replicate(state: ServerState, argv: list[bytes]) -> None:
    state.dispatcher.elements_changed += 1
    replication = state.replication
    if replication.is_feeding:
        replication.feed(replication.stream_database(), argv)
