"""Drops a large request while it arrives, if the request would cross the hard memory limit.

The part that has arrived is already in real memory. A request also needs the rest of its current argument,
and the copies that the command and the replication stream make. `redoubt.dispatch.pipeline` calls
`limit_request` after each read of a large request. Transactions, scripts and replicas use the same estimates.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.clients.keyspace_events import EVENT_GENERIC, EVENT_HASH, EVENT_NEW, EVENT_SET, EVENT_SORTED_SET
from redoubt.command_table.declare import DENYOOM, READONLY, TABLE, WRITE, Row
from redoubt.data.storage.compression import LENGTH_MAX, NEVER_BYTES
from redoubt.resp.large_arguments import FRAME_BYTES, JOINED_BYTES_MAX, LARGE_ARGUMENT_BYTES

if TYPE_CHECKING:
    from redoubt.state.server import Session

# These commands keep a long argument itself, or ask the budget before they copy it.
NOT_COPYING: Final = frozenset((
    "append", "arset", "echo", "getset", "hmset", "hset", "hsetex", "hsetnx", "mset", "msetex", "msetnx",
    "psetex", "restore", "restore-asking", "sadd", "set", "setex", "setnx", "setrange", "zadd",
))  # fmt: skip
# A bucket holds a copy of a shorter string, and refers to a longer string.
PACKED_BYTES_MAX: Final = 256
# These commands add each name to an index by score or by expiry time.
INDEXING: Final = frozenset((
    "geoadd", "hexpire", "hexpireat", "hgetex", "hpexpire", "hpexpireat", "hsetex", "zadd",
))  # fmt: skip
# While a write of these groups runs, each argument also takes a parsed value or a place in a list or a set,
# and leaves gaps as its bucket grows (measured). That memory is free again before the write is propagated.
TABLE_GROUPS: Final = frozenset(("geo", "hash", "set", "sorted-set", "stream", "string"))
ARGUMENT_WORK_BYTES: Final = 48
# The margins of the limit cover the working memory of a command with fewer arguments.
MANY_ARGUMENTS: Final = 4096
# With many arguments, these commands free about as much as they store (`redoubt.commands.portions`).
PORTIONED: Final = frozenset(
    ("geoadd", "hmset", "hset", "hsetex", "mset", "msetex", "msetnx", "sadd", "zadd")
)
# These removals also run in portions. The arguments that they free outweigh their copy in the stream.
KEY_REMOVALS: Final = frozenset(("del", "unlink"))
ELEMENT_REMOVALS: Final = frozenset(("hdel", "srem", "zrem"))
# The most that such an index takes beside the names, per argument.
INDEXED_EXCESS_BYTES: Final = 28
# A portion holds whole elements of one, two or three arguments.
PORTION_ARGUMENTS: Final = 3072
# Each portion would repeat these keyspace notifications.
_REPEATED_EVENTS: Final = EVENT_GENERIC | EVENT_HASH | EVENT_NEW | EVENT_SET | EVENT_SORTED_SET


def limit_request(ctx: Session) -> None:
    """Drop an incomplete request unless it fits."""
    parser = ctx.parser
    if not parser.arguments_missing or ctx.is_closed:
        return
    if parser.is_dropping or not ctx.state.memory.fits_growth(_needed_bytes(ctx), ctx.session_id):
        parser.drop_request()
    elif parser.big is not None:
        parser.big.allocate_if_due()  # before another client can take the memory


def make_room_for_request(ctx: Session) -> None:
    """Free memory for an incomplete request of the master, which cannot be dropped."""
    if ctx.parser.gathered_bytes > JOINED_BYTES_MAX:
        ctx.state.memory.fits_growth(_needed_bytes(ctx))


def allows_portions(ctx: Session, notifies_once: bool = True) -> bool:
    """Return whether a write with many arguments can run in portions without any client noticing.

    `notifies_once` is false for a command that has a keyspace notification for each argument anyway.
    """
    state = ctx.state
    if len(state.monitors) > 0 or state.hot_keys is not None:  # These read the arguments afterwards.
        return False
    is_logged_whole = state.config.slowlog_entry_max_argc > PORTION_ARGUMENTS
    repeats_events = notifies_once and state.event_classes & _REPEATED_EVENTS != 0
    return state.memory.limit_bytes > 0 and not is_logged_whole and not repeats_events


def unit_bytes(ctx: Session, row: Row, argv: list[bytes]) -> int:
    """Return what a command adds to the memory of its unit, beside its arguments.

    The replication stream has a copy of the short arguments, and keeps the large arguments alive.
    """
    if row.flags & READONLY:
        return 0
    size = 0
    for word in argv:
        is_large = len(word) >= LARGE_ARGUMENT_BYTES
        size += FRAME_BYTES + (_copied_bytes(ctx, row, len(word), 1) if is_large else len(word))
    return size


def peak_bytes(ctx: Session, row: Row, argv: list[bytes]) -> int:
    """Like `unit_bytes`, with the memory that a command with many arguments needs only while it runs."""
    size = unit_bytes(ctx, row, argv)
    return size if len(argv) < MANY_ARGUMENTS else _running_bytes(ctx, row, size, len(argv), size)


def make_room_for_propagation(ctx: Session, argv: list[bytes]) -> None:
    """Reclaim the working memory of a write with many arguments, before the stream copies them."""
    if ctx.row is not None and ctx.state.memory.limit_bytes and ctx.state.replication.is_feeding:
        ctx.state.memory.fits_growth(unit_bytes(ctx, ctx.row, argv))


def _needed_bytes(ctx: Session) -> int:
    """Return the memory that the request has yet to take, up to the end of its current argument."""
    parser = ctx.parser
    # An allocated argument becomes real memory as its pages are written, so each read needs room too.
    arriving = max(JOINED_BYTES_MAX, 0 if parser.big is None else parser.big.unallocated_bytes())
    row = TABLE.get(parser.argv[0]) if parser.argv else None
    if row is not None and row.flags & READONLY:
        return arriving
    size = parser.gathered_bytes + parser.big_missing
    encoded = 0 if ctx.is_master_link else max(size - parser.large_bytes, 0)  # A replica relays its input.
    if row is None:
        return arriving + encoded + size
    return arriving + _running_bytes(ctx, row, size, len(parser.argv), encoded)


def _running_bytes(ctx: Session, row: Row, size_bytes: int, count: int, encoded_bytes: int) -> int:
    """Return the peak memory of a write beside its `count` arguments, which have this total size."""
    is_removal = row.name in KEY_REMOVALS or row.name in ELEMENT_REMOVALS
    if count >= MANY_ARGUMENTS and is_removal and allows_portions(ctx, row.name in ELEMENT_REMOVALS):
        return 0
    is_compressing = ctx.db.compression.bytes_min != NEVER_BYTES
    if count >= MANY_ARGUMENTS and row.name in PORTIONED and allows_portions(ctx) and not is_compressing:
        return encoded_bytes + (count * INDEXED_EXCESS_BYTES if row.name in INDEXING else 0)
    stored = _copied_bytes(ctx, row, size_bytes, count)
    if row.name in INDEXING:
        stored += count * INDEXED_EXCESS_BYTES
    work_bytes = count * ARGUMENT_WORK_BYTES if row.documentation.group in TABLE_GROUPS else 0
    return stored + max(encoded_bytes, work_bytes)


def _copied_bytes(ctx: Session, row: Row, size_bytes: int, count: int) -> int:
    """Return an upper bound of what a command copies of `count` arguments with this total size."""
    if row.flags & WRITE and not row.flags & DENYOOM:
        return 0
    if row.name not in NOT_COPYING:
        return size_bytes
    is_compressing = ctx.db.compression.bytes_min != NEVER_BYTES
    return min(size_bytes, count * (LENGTH_MAX if is_compressing else PACKED_BYTES_MAX))
