"""COMMANDLOG: read and reset the logs of slow commands, large requests and large replies.

The log `slow` is the log of SLOWLOG. Reference: the COMMANDLOG pages of the Valkey documentation.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.command_table.declare import SERVER, command, container
from redoubt.command_table.memory_use import Memory
from redoubt.command_table.tips import TO_ALL_NODES
from redoubt.commands.administration.slowlog import ADMIN_FLAGS, entries_reply, parse_count
from redoubt.resp.replies import OK, CommandError, Reply

if TYPE_CHECKING:
    from redoubt.state.server import Session
    from redoubt.statistics.slowlog import SlowLog

TYPE_USAGE: Final = "<SLOW | LARGE-REQUEST | LARGE-REPLY>"

container("COMMANDLOG", group=SERVER, since="8.1.0", summary="Inspect the logs of slow and large commands.")


@command(
    "COMMANDLOG GET",
    f"count:integer {TYPE_USAGE}",
    group=SERVER,
    flags=ADMIN_FLAGS,
    memory=Memory.BOUNDED,
    since="8.1.0",
    complexity="O(N) for N entries",
    summary="Return the newest entries of a command log. A count of -1 returns all.",
    tips=("request_policy:all_nodes", "nondeterministic_output"),
)
def commandlog_get(ctx: Session, argv: list[bytes]) -> Reply:
    count = parse_count(argv[2])
    return entries_reply(_log(ctx, argv[3]), count)


@command(
    "COMMANDLOG LEN",
    TYPE_USAGE,
    group=SERVER,
    flags=ADMIN_FLAGS,
    memory=Memory.BOUNDED,
    since="8.1.0",
    complexity="O(1)",
    summary="Count the entries of a command log.",
    tips=("request_policy:all_nodes", "response_policy:agg_sum", "nondeterministic_output"),
)
def commandlog_len(ctx: Session, argv: list[bytes]) -> Reply:
    return len(_log(ctx, argv[2]).entries)


@command(
    "COMMANDLOG RESET",
    TYPE_USAGE,
    group=SERVER,
    flags=ADMIN_FLAGS,
    memory=Memory.BOUNDED,
    since="8.1.0",
    complexity="O(N) for N entries",
    summary="Clear a command log.",
    tips=TO_ALL_NODES,
)
def commandlog_reset(ctx: Session, argv: list[bytes]) -> Reply:
    _log(ctx, argv[2]).entries.clear()
    return OK


def _log(ctx: Session, word: bytes) -> SlowLog:
    name = word.lower()
    if name == b"slow":
        return ctx.state.slow_log
    if name == b"large-request":
        return ctx.state.large_commands.requests
    if name == b"large-reply":
        return ctx.state.large_commands.replies
    raise CommandError(b"ERR type should be one of the following: slow, large-request, large-reply")
