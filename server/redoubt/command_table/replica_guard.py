"""Decides from a command's declaration what a replica needs in order to apply the command.

A replica discards an unknown command together with its whole transaction. `declare` therefore wraps the
handler of every write that belongs to a built-in module or to arrays, so that a new command cannot lack the
check. `redoubt.replication.older_replicas` has the rules. A newer core command whose need depends on its
arguments calls the same check from its handler.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from redoubt.command_table.built_in_modules import module_of
from redoubt.command_table.type_catalog import ARRAY_INFO
from redoubt.resp.replies import Reply

# Stands for the built-in modules wherever an RDB version says what a replica must support. No version implies
# the modules: Redis and Valkey can run with or without them.
NEEDS_MODULES: Final = -1
# The RDB version of Redis 8.8.
NEEDS_ARRAYS: Final = 14
# These commands change only the search catalog, whose records reach replicas as arguments of PING.
CATALOG_WRITES: Final = (
    "ft.create", "ft.alter", "ft.drop", "ft.dropindex", "ft.aliasadd", "ft.aliasupdate", "ft.aliasdel",
    "ft.dictadd", "ft.dictdel", "ft.synupdate", "ft._restore", "ft._createifnx", "ft._alterifnx",
    "ft._dropifx", "ft._dropindexifx", "ft._aliasaddifnx", "ft._aliasdelifx",
)  # fmt: skip


def guarded(
    name: str, group: str, run: Callable[[Any, list[bytes]], Reply]
) -> Callable[[Any, list[bytes]], Reply]:
    """Return the handler of a write command, behind a check if some replicas lack the command."""
    if group == ARRAY_INFO.command_group:
        return _Guard(name.upper(), NEEDS_ARRAYS, run).run
    if module_of(name) and name not in CATALOG_WRITES:
        return _Guard(name.upper(), NEEDS_MODULES, run).run
    return run


class _Guard:
    def __init__(self, name: str, need: int, handler: Callable[[Any, list[bytes]], Reply]) -> None:
        self.name = name
        self.need = need
        self.handler = handler

    def run(self, ctx: Any, argv: list[bytes]) -> Reply:
        """`ctx` is the `Session`, which belongs to a higher layer."""
        ctx.state.replication.admit_newer(self.name, self.need, ctx.is_master_link)
        return self.handler(ctx, argv)
