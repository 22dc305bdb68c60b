"""Stops a command whose result would not fit in the memory budget, while the result is being built.

The size of most results is unknown until they are complete. A read, or the first part of a write such as
SUNIONSTORE, therefore runs under the allocator's guard (`redoubt.data.native.memory.heap`). The guard raises
MemoryError instead of crossing the budget, and the partial result is dropped. Other writes cannot be stopped
halfway, so they estimate their needs beforehand (`Session.require_growth`).

A write that was refused before its first change can run again. It waits if other writes do.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from redoubt.clients import holds
from redoubt.command_table.declare import DENYOOM, WRITE
from redoubt.hooks.memory import GUARDED, REFUSED, UNGUARDED, NoRoom
from redoubt.resp.replies import CommandError, Reply
from redoubt.state import wait_reasons

if TYPE_CHECKING:
    from redoubt.command_table.declare import Row
    from redoubt.state.server import Session


def run_guarded(ctx: Session, row: Row, argv: list[bytes]) -> Reply:
    """Call a stoppable handler. Raise CommandError if its result does not fit."""
    memory = ctx.state.memory
    attempts = 0
    while True:
        memory.guard_state = GUARDED
        try:
            return row.run(ctx, argv)
        except MemoryError, SystemError:  # Some NumPy functions fail to allocate without setting an error.
            if memory.guard_state != REFUSED:
                raise
        finally:
            if memory.guard_state > GUARDED:  # The command has allocated a lot.
                memory.unmeasured_bytes_left = -1
            memory.guard_state = UNGUARDED
            if attempts:
                memory.update_guard()
        attempts += 1
        if not memory.prepare_retry(attempts, memory.unit.has_written or not ctx.is_refusable()):
            break
    if ctx.is_refusable():
        raise memory.refusal("the result" if row.flags & WRITE else "the reply")
    return row.run(ctx, argv)


def waits_for_room(ctx: Session, row: Row, argv: list[bytes], error: CommandError) -> bool:
    """Postpone a write that failed without a change, if memory is being freed. Return whether it waits."""
    if not isinstance(error, NoRoom) or not row.flags & DENYOOM or ctx.is_atomic or not ctx.is_refusable():
        return False
    if not ctx.state.memory.hold_refused_write():
        return False
    row.calls -= 1
    holds.postpone(ctx, argv, wait_reasons.MEMORY)
    return True
