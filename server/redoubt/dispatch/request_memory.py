"""Drops a large request while it arrives, if the request would cross the hard memory limit.

The part that has arrived is already in real memory. A request also needs the rest of its current argument,
and the copies that the command and the replication stream make. `redoubt.dispatch.pipeline` calls
`limit_request` after each read of a large request. Transactions, scripts and replicas use the same estimates.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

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
    return arriving + encoded + (size if row is None else _copied_bytes(ctx, row, size, len(parser.argv)))


def _copied_bytes(ctx: Session, row: Row, size_bytes: int, count: int) -> int:
    """Return an upper bound of what a command copies of `count` arguments with this total size."""
    if row.flags & WRITE and not row.flags & DENYOOM:
        return 0
    if row.name not in NOT_COPYING:
        return size_bytes
    is_compressing = ctx.db.compression.bytes_min != NEVER_BYTES
    return min(size_bytes, count * (LENGTH_MAX if is_compressing else PACKED_BYTES_MAX))
