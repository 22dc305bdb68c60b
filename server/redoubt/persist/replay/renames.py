"""The snapshot field that maps renamed commands, so that an archive's replication stream can be replayed.

`redoubt.replication.stream` writes the field while an archiver is attached, and `redoubt.backup.archive`
reads it. The new names are secrets, so the field omits commands that never appear in the stream.
"""

from __future__ import annotations

from typing import Final

from redoubt.command_table.declare import MAY_REPLICATE, WRITE, all_rows
from redoubt.command_table.renaming import NEW_NAMES

RENAMES_FIELD: Final = b"redoubt-renamed"


def encode_renames() -> bytes:
    """Return this server's renamed commands as words of the form `NAME=HEX`."""
    if not NEW_NAMES:
        return b""
    writes = [row for row in all_rows() if row.flags & (WRITE | MAY_REPLICATE)]
    names = sorted({row.name.partition("|")[0].encode() for row in writes})
    return b" ".join([name + b"=" + NEW_NAMES[name].hex().encode() for name in names if name in NEW_NAMES])


def parse_renames(text: bytes) -> dict[str, str]:
    """Map each original name to its new name. Raise ValueError if the text is invalid."""
    renames: dict[str, str] = {}
    for word in text.decode().split():
        name, new_name = word.split("=")
        renames[name] = bytes.fromhex(new_name).decode("utf-8", "surrogateescape")
    return renames
