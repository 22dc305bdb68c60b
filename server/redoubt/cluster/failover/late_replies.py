"""The clients whose replies wait at the write gate, which decides their fate (`write_gate.py`).

Such a client leaves the dirty lane with its output, and runs no further command. All other clients are
answered as usual. That includes the operator, which may be the only party that can end the wait.
"""

from __future__ import annotations

from redoubt.clients import holds
from redoubt.command_table.declare import MAY_REPLICATE, WRITE
from redoubt.interfaces import LANE_CLIENT, Link
from redoubt.state.server import ServerState, Session
from redoubt.state.wait_reasons import CONFIRMATION, TURN


class LateReplies:
    """The waiting clients of one server."""

    def __init__(self, state: ServerState) -> None:
        self.state = state
        # These sessions keep `is_dirty`, so further output does not put them back into the lane.
        self.sessions: list[Session] = []

    def hold(self) -> None:
        """Hold every client whose unsent output may acknowledge a write."""
        others: list[Link] = []
        for link in self.state.dirty_lanes[LANE_CLIENT]:
            if isinstance(link, Session) and link.unanswered_flags & (WRITE | MAY_REPLICATE):
                holds.hold(link, CONFIRMATION)
                holds.take_back(link, TURN)  # It would keep the event loop turning until the output leaves.
                self.sessions.append(link)
            else:
                others.append(link)
        self.state.dirty_lanes[LANE_CLIENT] = others

    def send(self) -> None:
        """Let the replies leave with this iteration."""
        for ctx in self.sessions:
            holds.release(ctx, CONFIRMATION)
            ctx.is_dirty = False
            self.state.mark_dirty(ctx)
        self.sessions = []

    def drop(self, cause: str) -> None:
        """Close the clients without their replies."""
        for ctx in self.sessions:
            ctx.out.clear()
            holds.disconnect(ctx, cause)
        self.sessions = []
