"""Detect the writes that send no keyspace notification, from the source's `INFO commandstats`.

The statistics count every command, also inside scripts and transactions, and do not depend on notifications.
A write command counts as silent unless its group is known to notify, so a new or unknown command makes
`key_scanner.py` copy too much rather than too little. Every method raises TransferError.
"""

from __future__ import annotations

from typing import Final

from redoubt.command_table.declare import WRITE, all_rows
from redoubt.command_table.type_catalog import BLOOM_INFO, STREAM_INFO, SUGGESTIONS_INFO, VECTOR_SET_INFO
from redoubt.follow import calls
from redoubt.follow.reader import Reader
from redoubt.toolkit.transfer.connections import text_of

EMPTIED: Final = b"emptied"
"""The scope of a command that removes or swaps a whole database."""
ANY_KEY: Final = b"any"
"""The scope of a command that may have written any key. Every other scope is the name of a type."""

NOTIFYING_GROUPS: Final = frozenset(
    (
        "array",
        "bitmap",
        "generic",
        "geo",
        "hash",
        "hyperloglog",
        "json",
        "list",
        "set",
        "sorted-set",
        "string",
    )
)
KEYLESS_GROUPS: Final = frozenset(("scripting", "search"))
"""Function libraries and indexes are polled, and the statistics count each command of a script."""
NOTIFYING_COMMANDS: Final = frozenset(("xadd", "xdel", "xtrim", "xsetid", "xgroup", "restore-asking"))
TYPE_OF_GROUP: Final = {
    "stream": STREAM_INFO.name,
    "bf": BLOOM_INFO.name,
    "vector_set": VECTOR_SET_INFO.name,
}
PREFIX: Final = "cmdstat_"


class SilentWrites:
    """Watches the command statistics of one source master."""

    def __init__(self, reader: Reader) -> None:
        self._reader = reader
        self._calls: dict[str, int] = {}
        self._scopes = known_scopes()

    @property
    def has_statistics(self) -> bool:
        """Whether the source reported any command. The tool's own commands are always among them."""
        return bool(self._calls)

    def poll(self) -> set[bytes]:
        """Return the scopes of the silent writes since the last call."""
        before, self._calls = self._calls, _calls_in(self._reader.info("commandstats"))
        if any(self._calls.get(name, 0) < count for name, count in before.items()):
            return {ANY_KEY}  # CONFIG RESETSTAT has erased the evidence.
        called = [name for name, count in self._calls.items() if count > before.get(name, 0)]
        return {scope for scope in map(self._scope, called) if scope}

    def _scope(self, name: str) -> bytes:
        if name not in self._scopes:
            self._scopes[name] = ANY_KEY if self._may_write(name) else b""
        return self._scopes[name]

    def _may_write(self, name: str) -> bool:
        """Ask the source about a command that Redoubt does not have."""
        [reply] = self._reader.execute([[b"COMMAND", b"INFO", name.encode()]])
        if isinstance(reply, list) and reply and isinstance(reply[0], list):
            return "write" in map(text_of, reply[0][2])
        return self._scopes.get(name.partition("|")[0], ANY_KEY) != b""


def known_scopes() -> dict[str, bytes]:
    """Return the scope of each command that Redoubt has. The scope is empty if no write is silent."""
    scopes = {}
    for row in all_rows():
        name, group = row.name.lower(), row.documentation.group
        is_notifying = group in NOTIFYING_GROUPS or name.partition("|")[0] in NOTIFYING_COMMANDS
        if name.upper().encode() in calls.EMPTYING:
            scopes[name] = EMPTIED
        elif name.startswith("ft.sug") and row.flags & WRITE:
            scopes[name] = SUGGESTIONS_INFO.name
        elif not row.flags & WRITE or is_notifying or group in KEYLESS_GROUPS:
            scopes[name] = b""
        else:
            scopes[name] = TYPE_OF_GROUP.get(group, ANY_KEY)
    return scopes


def _calls_in(statistics: dict[str, str]) -> dict[str, int]:
    """Return the number of calls by command. Rejected calls, as after the cutover, do not count."""
    return {
        name.removeprefix(PREFIX).lower(): int(text.partition(",")[0].removeprefix("calls="))
        for name, text in statistics.items()
        if name.startswith(PREFIX)
    }
