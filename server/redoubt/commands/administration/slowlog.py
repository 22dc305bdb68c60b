"""SLOWLOG: read and reset the log of slow commands.

`redoubt.dispatch.slow_commands` detects slow commands, and `redoubt.statistics.slowlog` truncates and stores
them. Reference: the SLOWLOG pages of the Redis documentation.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.command_table.declare import ADMIN, LOADING, SERVER, STALE, command, container
from redoubt.command_table.memory_use import Memory
from redoubt.command_table.tips import TO_ALL_NODES
from redoubt.commands.arguments import integer
from redoubt.resp.replies import OK, CommandError, Reply

if TYPE_CHECKING:
    from redoubt.state.server import Session
    from redoubt.statistics.slowlog import SlowLog

ADMIN_FLAGS: Final = ADMIN | LOADING | STALE
COUNT_DEFAULT: Final = 10
BAD_COUNT: Final = b"ERR count should be greater than or equal to -1"

container("SLOWLOG", group=SERVER, since="2.2.12", summary="Inspect the slow log.")


@command(
    "SLOWLOG GET",
    "[count:integer]",
    group=SERVER,
    flags=ADMIN_FLAGS,
    memory=Memory.BOUNDED,
    since="2.2.12",
    complexity="O(N) for N entries",
    summary="Return the newest slow log entries. The default count is 10, and -1 returns all.",
    tips=("request_policy:all_nodes", "nondeterministic_output"),
)
def slowlog_get(ctx: Session, argv: list[bytes]) -> Reply:
    if len(argv) > 3:
        raise CommandError(
            b"ERR unknown subcommand or wrong number of arguments for '%s'. Try SLOWLOG HELP." % argv[1][:128]
        )
    return entries_reply(ctx.state.slow_log, parse_count(argv[2]) if len(argv) == 3 else COUNT_DEFAULT)


def parse_count(word: bytes) -> int:
    """Parse the number of entries to return, where -1 means all."""
    count = integer(word, BAD_COUNT)
    if count < -1:
        raise CommandError(BAD_COUNT)
    return count


def entries_reply(log: SlowLog, count: int) -> Reply:
    """Return the newest entries of a log."""
    entries = list(log.entries)
    shown = entries if count == -1 else entries[:count]
    return [
        [entry.number, entry.started_s, entry.duration_us, list(entry.words), entry.peer, entry.client_name]
        for entry in shown
    ]


@command(
    "SLOWLOG LEN",
    group=SERVER,
    flags=ADMIN_FLAGS,
    memory=Memory.BOUNDED,
    since="2.2.12",
    complexity="O(1)",
    summary="Count the entries of the slow log.",
    tips=("request_policy:all_nodes", "response_policy:agg_sum", "nondeterministic_output"),
)
def slowlog_len(ctx: Session, argv: list[bytes]) -> Reply:
    return len(ctx.state.slow_log.entries)


@command(
    "SLOWLOG RESET",
    group=SERVER,
    flags=ADMIN_FLAGS,
    memory=Memory.BOUNDED,
    since="2.2.12",
    complexity="O(N) for N entries",
    summary="Clear the slow log.",
    tips=TO_ALL_NODES,
)
def slowlog_reset(ctx: Session, argv: list[bytes]) -> Reply:
    """Clear the log. Entry IDs keep increasing."""
    ctx.state.slow_log.entries.clear()
    return OK
