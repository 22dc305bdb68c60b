"""Classifies the commands that the flag DENYOOM does not keep below the hard memory limit.

Some handlers may be stopped at any allocation, because they have changed nothing yet
(`redoubt.dispatch.memory_guard`). Others keep a little memory for good, although Redis allows them above
maxmemory. A server refuses those only as a last resort.
"""

from __future__ import annotations

from typing import Final

from redoubt.command_table.gates import GATE_OVERFULL

# These reads limit their own memory. They change internal state as they run, or use libraries such as orjson
# that do not expect an allocation to fail.
SELF_LIMITING_GROUPS: Final = frozenset(("json", "scripting", "search", "vector_set"))
# The most frequent reads return one stored element, and do not pay for the guard.
SINGLE_READS: Final = frozenset(("exists", "get", "hget", "sismember", "ttl", "zscore"))
# Writes that build their whole result first. Each must call `Session.begin_writing` before its first change.
BUILDERS: Final = frozenset((
    "bitop", "copy", "georadius", "georadiusbymember", "geosearchstore", "restore", "restore-asking",
    "sdiffstore", "sinterstore", "sort", "sunionstore", "zdiffstore", "zinterstore", "zrangestore",
    "zunionstore",
))  # fmt: skip
ACCUMULATING: Final = frozenset((
    "expire", "expireat", "function|load", "getex", "hexpire", "hexpireat", "hgetex", "hpexpire",
    "hpexpireat", "pexpire", "pexpireat", "psubscribe", "rename", "renamenx", "script|load", "ssubscribe",
    "subscribe", "watch", "xclaim", "xreadgroup",
))  # fmt: skip


def is_stoppable(name: str, group: str, is_read_only: bool) -> bool:
    """Return whether a command is a plain read or one of the BUILDERS."""
    return name in BUILDERS or (
        is_read_only and group not in SELF_LIMITING_GROUPS and name not in SINGLE_READS
    )


def gates_of(name: str) -> int:
    """Return GATE_OVERFULL for a command that accumulates memory, and otherwise 0."""
    return GATE_OVERFULL if name in ACCUMULATING else 0
