"""Runs a write with very many elements as a series of shorter writes, under a hard memory limit.

Otherwise each element would be in memory three times: as an argument, in the value and in the replication
stream. Here, the arguments of one portion are freed before the next portion runs. No other command runs in
between, and the portions are propagated as one transaction.

`redoubt.dispatch.request_memory` lists the commands that call `run_in_portions`. Other long removals only
reclaim memory between their portions.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Final

from redoubt.dispatch.request_memory import PACKED_BYTES_MAX, PORTION_ARGUMENTS, unit_bytes
from redoubt.resp.replies import Reply

if TYPE_CHECKING:
    from redoubt.state.server import Session

# The most that a portion stores: two copies of each short argument.
_STORED_BYTES_MAX: Final = 2 * PORTION_ARGUMENTS * PACKED_BYTES_MAX


def run_in_portions(
    ctx: Session, handler: Callable[[Session, list[bytes]], Reply], argv: list[bytes], first: int, past: int
) -> int:
    """Call the handler with each portion of `argv[first:past]`, and return the sum of its replies.

    The handler receives the other arguments around each portion, and may fail only for the first portion.
    Afterwards, only the lengths of the later elements in `argv` are valid.
    """
    replication, row = ctx.state.replication, ctx.row
    assert row is not None
    total = elements = 0
    stand_ins: dict[int, bytes] = {}
    replication.begin_unit()
    try:
        for start in range(first, past, PORTION_ARGUMENTS):
            end = min(start + PORTION_ARGUMENTS, past)
            portion = argv[:first] + argv[start:end] + argv[past:]
            # The command was admitted as a whole. This only reclaims what the earlier portions have freed.
            ctx.state.memory.fits_growth(_STORED_BYTES_MAX + unit_bytes(ctx, row, portion))
            changes = ctx.db.changes
            reply = handler(ctx, portion)
            assert isinstance(reply, int)
            total += reply
            if ctx.db.changes != changes:
                elements += ctx.elements
                _propagate(ctx, portion)
            if start > first:  # The slow log shows the first arguments.
                _free_arguments(argv, start, end, stand_ins)
    finally:
        replication.end_unit()
    if elements:
        ctx.elements = elements
        ctx.rewrite()
    return total


def reclaim_gaps(ctx: Session) -> None:
    """Make room for the next portion of a change. This is safe between `begin_change` and `end_change`.

    Even a removal takes memory at first, because each bucket that shrinks moves to a new block.
    """
    ctx.state.memory.fits_growth(_STORED_BYTES_MAX)


def portions_of(ctx: Session, names: list[bytes]) -> Iterator[list[bytes]]:
    """Yield the names in portions, and reclaim gaps in between."""
    for first in range(0, len(names), PORTION_ARGUMENTS):
        if first:
            reclaim_gaps(ctx)
        yield names[first : first + PORTION_ARGUMENTS]


def _propagate(ctx: Session, portion: list[bytes]) -> None:
    commands = [portion] if ctx.rewritten is None else ctx.rewritten
    ctx.rewritten = None
    if ctx.state.replication.is_feeding and not ctx.is_unpropagated:
        for command in commands:
            ctx.state.replication.feed(ctx.database, command)


def _free_arguments(argv: list[bytes], first: int, past: int, stand_ins: dict[int, bytes]) -> None:
    """Replace each argument with the first argument of its length, because statistics count the lengths."""
    for index in range(first, past):
        argv[index] = stand_ins.setdefault(len(argv[index]), argv[index])
