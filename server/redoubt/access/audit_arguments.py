"""Decides which commands the audit log records, and which of their arguments.

The log must never contain a password or a value. Arguments are therefore recorded only for the commands that
are listed here. A new administrative command is recorded automatically, without its arguments.
"""

from __future__ import annotations

from typing import Final

from redoubt.command_table.declare import ADMIN, WRITE, Row
from redoubt.config.config import DIRECTIVES

# The events of commands, as named in `audit-log-events`.
ADMINISTRATION: Final = "admin"
INSPECTION: Final = "admin-read"

# Bounds the size of one record.
ARGUMENTS_MAX: Final = 64
REDACTED: Final = b"(redacted)"

# Administrative commands that change nothing, or that servers keep sending to each other. Monitoring tools
# and the operator repeat many of them every few seconds.
_INSPECTIONS: Final = (
    "acl|dryrun", "acl|getuser", "acl|list", "acl|users", "client|list", "cluster|count-failure-reports",
    "cluster|replicas", "cluster|slaves", "cluster|syncslots", "commandlog|get", "commandlog|len",
    "config|get", "ft.config|get", "hotkeys|get", "lastsave", "latency|doctor", "latency|graph",
    "latency|histogram", "latency|history", "latency|latest", "memory|prefixes", "memory|sample",
    "module|list", "redoubt|site-hello", "redoubt|slot-load", "redoubt|status", "replconf", "role",
    "slowlog|get", "slowlog|len",
)  # fmt: skip
# These affect other users or export data, but are neither in @admin nor writes without a key.
_UNFLAGGED: Final = (
    "ft._dump", "function|dump", "function|kill", "memory|purge", "migrate", "script|flush", "script|kill",
)  # fmt: skip
# Every argument of these commands is a name, a number or an address.
_WITH_ALL_ARGUMENTS: Final = (
    "acl|deluser", "acl|getuser", "client|kill", "client|pause", "client|unblock", "cluster|addslots",
    "cluster|addslotsrange", "cluster|delslots", "cluster|delslotsrange", "cluster|failover",
    "cluster|flushslot", "cluster|forget", "cluster|meet", "cluster|migrateslots", "cluster|migration",
    "cluster|replicate", "cluster|reset", "cluster|setslot", "failover", "flushall", "flushdb", "ft.aliasadd",
    "ft.aliasdel", "ft.aliasupdate", "ft.drop", "ft.dropindex", "function|delete", "redoubt|failover",
    "redoubt|handover", "redoubt|role", "replicaof", "shutdown", "slaveof", "swapdb", "trimslots",
)  # fmt: skip
# The number of leading arguments that are safe.
_LEADING_ARGUMENTS: Final = {
    "debug": 1, "ft.alter": 1, "ft.create": 1, "ft.dictadd": 1, "ft.dictdel": 1, "ft.synupdate": 1,
    "migrate": 2,
}  # fmt: skip


def event_of(row: Row) -> str:
    """Return the event of a command, or "" if the audit log ignores the command."""
    if row.name in _INSPECTIONS:
        return INSPECTION
    is_global_write = row.flags & WRITE != 0 and not row.key_specs
    return ADMINISTRATION if row.flags & ADMIN or is_global_write or row.name in _UNFLAGGED else ""


def safe_arguments(row: Row, argv: list[bytes]) -> list[bytes]:
    """Return the arguments to record for a call that the server has accepted."""
    first = 2 if "|" in row.name else 1
    words = argv[first : first + ARGUMENTS_MAX]
    if row.name in _WITH_ALL_ARGUMENTS:
        return words
    if row.name == "acl|setuser":
        return [REDACTED if word[:1] in (b">", b"<", b"#", b"!") else word for word in words]
    if row.name in ("config|set", "config|get"):
        names = words[::2] if row.name == "config|set" else words
        return [name for name in names if name.lower().decode("latin-1") in DIRECTIVES]
    return words[: _LEADING_ARGUMENTS.get(row.name, 0)]
