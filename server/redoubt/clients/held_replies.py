"""Holds client output until the data that it reveals is committed (`synchronous-replicas`).

Commands run as usual, and record in `Session.awaits` what their replies depend on. At the end of the
event-loop iteration, `redoubt.replication.synchronous` moves that output here. Later output of the same
client queues behind it. A held reply is either sent unchanged or dropped with its connection, because its
write may still survive.
"""

from __future__ import annotations

from redoubt.clients import holds
from redoubt.command_table.declare import READONLY, SKIP_MONITOR, Row, keys_of
from redoubt.command_table.gates import GATE_SYNCHRONOUS
from redoubt.hooks.synchronous import AWAITS_ALL, AWAITS_LEASE
from redoubt.state.server import REPLIES_ON, ServerState, Session
from redoubt.state.wait_reasons import COMMIT


def note_command(ctx: Session, row: Row, argv: list[bytes]) -> None:
    """Record what the reply to an admitted data command depends on."""
    if ctx.awaits == AWAITS_ALL:
        return
    # Scripts and SORT can read keys that they do not declare.
    is_plain_read = row.flags & (READONLY | SKIP_MONITOR) == READONLY and row.name != "sort_ro"
    keys = keys_of(row, argv) if is_plain_read else None
    if not keys or ctx.replies != REPLIES_ON:  # without output, nothing would ever clear the keys
        ctx.awaits = AWAITS_ALL
        return
    ctx.awaits |= AWAITS_LEASE
    if ctx.read_keys is None:
        ctx.read_keys = list(keys)
    else:
        ctx.read_keys.extend(keys)


def note_keyless_read(ctx: Session) -> None:
    """Record that a reply reveals replicated data, although its command is not a data command."""
    if ctx.gates & GATE_SYNCHRONOUS:
        ctx.awaits = AWAITS_ALL


class HeldOutput:
    """One client's output of one iteration, and the offsets that must be committed and confirmed first."""

    def __init__(self, ctx: Session, write_offset: int, lease_offset: int) -> None:
        self.ctx = ctx
        self.pieces = ctx.out.copy()
        self.write_offset = write_offset
        self.lease_offset = lease_offset
        # Set by the next tick. The time of this iteration precedes the command, which may have taken long.
        self.since_ms = 0
        self.size_bytes = 0
        for piece in self.pieces:
            self.size_bytes += len(piece)


class HeldReplies:
    """The held output of all clients."""

    def __init__(self, state: ServerState) -> None:
        self.state = state
        self.queues: dict[int, list[HeldOutput]] = {}  # by session ID, oldest first
        self.size_bytes = 0
        self.disconnections = 0

    def hold(self, ctx: Session, write_offset: int, lease_offset: int) -> int:
        """Take a client's output, and return its size. The caller removes the client from its dirty lane."""
        output = HeldOutput(ctx, write_offset, lease_offset)
        ctx.out.clear()
        ctx.is_dirty = False
        queue = self.queues.get(ctx.session_id)
        if queue is None:
            self.queues[ctx.session_id] = [output]
            holds.hold(ctx, COMMIT)
        else:
            queue.append(output)
        self.size_bytes += output.size_bytes
        return output.size_bytes

    def release(self, committed_offset: int, confirmed_offset: int) -> None:
        """Send the output that waits for no later offsets."""
        for queue in list(self.queues.values()):
            ready = 0
            for output in queue:
                if output.write_offset > committed_offset or output.lease_offset > confirmed_offset:
                    break
                ready += 1
            ctx = queue[0].ctx
            # The next flush ends a closing connection, so that flush must have all replies.
            if ready == len(queue) or (ready and not ctx.closes_after_flush):
                self._send(ctx, queue, ready)

    def close_overdue(self, timeout_ms: int, now_ms: int) -> None:
        """Disconnect the clients whose output has been held for this long."""
        for queue in list(self.queues.values()):
            for output in reversed(queue):
                if output.since_ms:
                    break
                output.since_ms = now_ms
            if now_ms - queue[0].since_ms >= timeout_ms or queue[0].ctx.is_closed:
                self.close(queue[0].ctx)

    def close(self, ctx: Session) -> None:
        """Disconnect a client, and drop its output."""
        for output in self.queues.pop(ctx.session_id):
            self.size_bytes -= output.size_bytes
        if not ctx.is_closed:
            self.disconnections += 1
        holds.disconnect(ctx, "synchronous replicas have not confirmed the writes behind its replies")
        holds.release(ctx, COMMIT)
        ctx.out.clear()

    def _send(self, ctx: Session, queue: list[HeldOutput], count: int) -> None:
        for index in range(count):
            ctx.out.extend(queue[index].pieces)
            self.size_bytes -= queue[index].size_bytes
        if count == len(queue):
            del self.queues[ctx.session_id]
            holds.release(ctx, COMMIT)
        else:
            del queue[:count]
        self.state.mark_dirty(ctx)
