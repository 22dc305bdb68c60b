"""Decides which command handlers may be stopped at any allocation, because they have changed nothing yet.

`redoubt.dispatch.memory_guard` uses this to keep a command of unknown size below the hard memory limit.
"""

from __future__ import annotations

from typing import Final

# These reads limit their own memory. They change internal state as they run, or use libraries such as orjson
# that do not expect an allocation to fail.
SELF_LIMITING_GROUPS: Final = frozenset(("json", "scripting", "search", "vector_set"))
# Writes that build their whole result first. Each must call `Session.begin_writing` before its first change.
BUILDERS: Final = frozenset((
    "bitop", "copy", "georadius", "georadiusbymember", "geosearchstore", "restore", "restore-asking",
    "sdiffstore", "sinterstore", "sort", "sunionstore", "zdiffstore", "zinterstore", "zrangestore",
    "zunionstore",
))  # fmt: skip


def is_stoppable(name: str, group: str, is_read_only: bool) -> bool:
    """Return whether a command is a plain read or one of the BUILDERS."""
    return name in BUILDERS or (is_read_only and group not in SELF_LIMITING_GROUPS)
