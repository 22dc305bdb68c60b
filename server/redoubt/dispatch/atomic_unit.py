"""Keeps the hard memory limit from splitting a transaction or a script.

Redis never fails a command inside a unit for lack of memory, so applications do not check for that. A unit
that continued after a refused LRANGE would delete the list unread. Three rules therefore apply:

1. A refusal ends the unit. No later command runs, even if a script catches the error.
2. Before its first write, the unit is refused like a single command, and has changed nothing.
3. After that write, the budget gives the unit all memory up to `Levels.units`, and takes memory from
   caches and other clients for it. A refusal is then the last resort, which is logged and counted.

EXEC and the script engine call these functions under a hard limit. A script inside EXEC shares its unit.
"""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Final

from redoubt.clients.client_info import client_line
from redoubt.command_table.declare import DENYOOM, MAY_REPLICATE, READONLY, SKIP_MONITOR, WRITE
from redoubt.command_table.gates import GATE_OVERFULL
from redoubt.dispatch.request_memory import peak_bytes
from redoubt.hooks.memory import UNCHECKED_BYTES, NoRoom, request_bytes
from redoubt.resp.replies import ErrorReply, Reply
from redoubt.state.server import ServerState, Session

if TYPE_CHECKING:
    from redoubt.command_table.declare import Row

log = logging.getLogger("redoubt")

STOPPED: Final = (
    b"OOM the transaction or script was stopped after it had written, because it does not fit in the memory "
    b"limit (%d bytes). Its earlier writes remain, and no later command ran."
)


def before_command(ctx: Session, row: Row, argv: list[bytes]) -> ErrorReply | None:
    """Return the error that takes the place of the unit's next command, or None if the command may run."""
    memory = ctx.state.memory
    unit = memory.unit
    unit.was_refused = False
    if unit.failure is not None:
        return unit.failure
    if row.flags & DENYOOM or row.gates & GATE_OVERFULL:
        if not ctx.is_refusable():
            memory.before_replay(request_bytes(argv))
        elif not _fits_write(ctx, row, argv):
            return stop(
                ctx.state, memory.refusal("the script" if ctx.is_script_session else "the command").text
            )
    elif row.flags & (WRITE | MAY_REPLICATE) and ctx.is_script_session and unit.has_written:
        # A script can repeat even a PUBLISH until the replication stream fills the memory.
        has_room = memory.fits_propagation(request_bytes(argv))
        if not has_room and ctx.is_refusable():
            return stop(ctx.state, memory.refusal("the script").text)
    return None


def _fits_write(ctx: Session, row: Row, argv: list[bytes]) -> bool:
    size_bytes = request_bytes(argv)
    if size_bytes > UNCHECKED_BYTES and not ctx.state.memory.fits_growth(peak_bytes(ctx, row, argv)):
        return False
    return ctx.state.memory.fits_next_write(size_bytes)


def after_command(ctx: Session, row: Row, reply: Reply) -> Reply:
    """Return the reply of a command of the unit, and end the unit if the command was refused."""
    unit = ctx.state.memory.unit
    if isinstance(reply, ErrorReply):
        return stop(ctx.state, reply.text) if unit.was_refused else reply
    if row.flags & (WRITE | MAY_REPLICATE) if ctx.is_script_session else _has_effect(row):
        unit.has_written = True
    return reply


def _has_effect(row: Row) -> bool:
    """Return whether a queued command counts as a write. SELECT or CONFIG SET cannot be undone either."""
    runs_script = row.flags & SKIP_MONITOR  # The script's commands count individually.
    return not runs_script and not row.flags & READONLY


def fits(state: ServerState, size_bytes: int, work: str) -> bool:
    """Return whether the unit may allocate this much outside a command. If not, end the unit."""
    try:
        state.memory.require_for_command(size_bytes, work)
    except NoRoom as error:
        stop(state, error.text)
        return False
    return True


def require_reply(state: ServerState, size_bytes: int) -> None:
    """End the unit unless its reply may grow by this much."""
    try:
        state.memory.require_for_reply(size_bytes)
    except NoRoom as error:
        stop(state, error.text)


def stop(state: ServerState, refusal: bytes) -> ErrorReply:
    """End the unit after a refusal, and return its error."""
    memory = state.memory
    unit = memory.unit
    if unit.failure is None:
        unit.failure = ErrorReply(STOPPED % memory.limit_bytes if unit.has_written else refusal)
        if unit.has_written:
            state.statistics.limit_stopped_units += 1
            client = state.busy_caller or state.current
            log.warning(
                "Stopped a transaction or script after it had written, because memory (%d bytes) is near the "
                "memory limit (%d bytes). Its earlier writes remain. Raise the limit, or split the work of "
                "this client: %s",
                memory.real_bytes,
                memory.limit_bytes,
                client_line(client).decode("latin-1") if isinstance(client, Session) else "unknown",
            )
    return unit.failure
