"""Classifies and describes commands that fail when a replica or the AOF loader replays them.

A master propagates only commands that succeeded. If such a command fails here, this server lacks the command
or holds different data, and from then on its dataset differs from the master's. The exceptions are commands
that change no key.
"""

from __future__ import annotations

import logging
from typing import Final

from redoubt.command_table.declare import TABLE, find
from redoubt.command_table.renaming import with_original_name
from redoubt.data.knn.libraries import NO_LIBRARY
from redoubt.interfaces import Exit
from redoubt.persist.codec.constants import CorruptFile, UnsupportedValue
from redoubt.resp.replies import ErrorReply

log = logging.getLogger("redoubt")

# The RDB auxiliary field that marks the dataset of an out-of-sync replica.
OUT_OF_SYNC_FIELD: Final = b"redoubt-out-of-sync"
# Ends the last log line if the content of a file is invalid. The operator then replaces the volume.
FILES_DAMAGED: Final = "[FilesDamaged]"
# Descriptions appear in INFO and in the log, and both of their parts come from another server.
NAME_BYTES_MAX: Final = 40
ERROR_BYTES_MAX: Final = 160
# The search commands of Redis that change no key. They fail for an index that the full sync has left out.
# The last two carry a definition in the private format of Redis 8 or of valkey-search.
_INDEX_CHANGES: Final = (
    b"CREATE", b"ALTER", b"ALIAS", b"DROP", b"SYN", b"DICT", b"RESTOREIFNX", b"INTERNAL_UPDATE",
)  # fmt: skip


def is_harmless(argv: list[bytes]) -> bool:
    """Return whether the dataset stays exact if this command fails.

    A server outside cluster mode cannot run the commands of a slot migration. Only their COMMIT adds keys.
    """
    words = [word.upper() for word in argv[:3]]
    if words[:2] == [b"CLUSTER", b"SYNCSLOTS"]:
        return words[2:] != [b"COMMIT"]
    return words[0] in (b"PUBLISH", b"SPUBLISH") or is_index_change(words[0])


def is_local_fault(error: bytes) -> bool:
    """Return whether a valid command failed only because this process lacks memory or a library.

    Only error codes decide. The error of a file or a slot import quotes its cause after a colon.
    """
    return error.startswith(b"OOM ") or b": OOM " in error or NO_LIBRARY in error


def exit_after_load(cause: str | CorruptFile) -> Exit:
    """Log why the files cannot be loaded, and return the effect that ends the process."""
    reason = str(cause)
    is_local = is_local_fault(reason.encode(errors="replace"))
    is_damage = isinstance(cause, CorruptFile) and not isinstance(cause, UnsupportedValue) and not is_local
    code = f" {FILES_DAMAGED}" if is_damage else ""
    log.critical("Fatal error loading the DB, check server logs. Exiting. %s%s", reason, code)
    return Exit(1, "" if is_local else reason)


def is_index_change(name: bytes) -> bool:
    """Return whether an upper-case command of Redis changes only indexes, aliases or their vocabulary."""
    return name.startswith((b"FT.", b"_FT.")) and name[3:].lstrip(b"._").startswith(_INDEX_CHANGES)


def is_unknown(argv: list[bytes]) -> bool:
    """Return whether this server lacks a command and cannot skip it."""
    if argv[0] in TABLE:
        return False
    return isinstance(find(with_original_name(argv)), ErrorReply) and not is_harmless(argv)


def describe_failure(argv: list[bytes], error: bytes) -> str:
    """Return one printable line with the name of the command and its error, but without its arguments."""
    name = argv[0][:NAME_BYTES_MAX].upper()
    text = b"%s failed: %s" % (name, error.partition(b", with args")[0][:ERROR_BYTES_MAX])
    return "".join([chr(byte) if 32 <= byte < 127 else "?" for byte in text])


def out_of_sync_error(reason: str, override: str) -> bytes:
    """Return the error with which an out-of-sync replica refuses a promotion."""
    text = f"NOTSYNCED this replica is out of sync ({reason}). To promote it and lose writes, send {override}"
    return text.encode()
