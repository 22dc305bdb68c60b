"""Stops a command whose result would not fit in the memory budget, while the result is being built.

The size of most results is unknown until they are complete. A read, or the first part of a write such as
SUNIONSTORE, therefore runs under the allocator's guard (`redoubt.data.native.heap`). The guard raises
MemoryError instead of crossing the budget, and the partial result is dropped. Other writes cannot be stopped
halfway, so they estimate their needs beforehand (`Session.require_growth`).
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from redoubt.command_table.declare import WRITE
from redoubt.hooks.memory import GUARDED, REFUSED, UNGUARDED
from redoubt.resp.replies import Reply

if TYPE_CHECKING:
    from redoubt.command_table.declare import Row
    from redoubt.state.server import Session


def run_guarded(ctx: Session, row: Row, argv: list[bytes]) -> Reply:
    """Call a stoppable handler. Raise CommandError if its result does not fit."""
    memory = ctx.state.memory
    has_reclaimed = False
    while True:
        memory.guard_state = GUARDED
        try:
            return row.run(ctx, argv)
        except MemoryError:
            if memory.guard_state != REFUSED:
                raise
        finally:
            if memory.guard_state > GUARDED:  # The command has allocated a lot.
                memory.unmeasured_bytes_left = -1
            memory.guard_state = UNGUARDED
        if has_reclaimed:
            break
        # The guard cannot tell gaps from used memory, so the command gets a second try without them.
        memory.reclaim_now()
        has_reclaimed = True
    if ctx.is_refusable():
        raise memory.refusal("the result" if row.flags & WRITE else "the reply")
    return row.run(ctx, argv)
