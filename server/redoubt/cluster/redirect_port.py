"""Serve `redirect-port`, to which the stable address of an absent node leads.

A client with an outdated slot map gets MOVED there, instead of a refused connection or a timeout. This node
redirects even its own slots, so that the client stops using the address.

The address may later belong to a new node. Clients identify a connection by its address, so a client that
kept its connection to this node would be redirected to that same connection forever. These connections
therefore close when a node gets an address, and when a client keeps coming back.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.clients import holds
from redoubt.cluster.routing import UNSERVED, Routing
from redoubt.command_table.declare import Row, keys_of
from redoubt.resp.replies import ErrorReply
from redoubt.state.server import ServerState

if TYPE_CHECKING:
    from redoubt.state.server import Session

# Long enough to answer the commands that a client sends before it has a new slot map. rueidis waits for up
# to a second after the first MOVED before it requests the map.
REDIRECTS_MS: Final = 1_500


class RedirectPort:
    """Redirects and closes the clients of `redirect-port`."""

    def __init__(self, state: ServerState, routing: Routing) -> None:
        self.state = state
        self.routing = routing
        self._addresses = state.config.stable_addresses

    def refusal(self, ctx: Session, row: Row, argv: list[bytes]) -> ErrorReply | None:
        """Return the redirection for a command with keys, or None for another command."""
        keys = keys_of(row, argv, True)
        if not keys:
            return None
        if not ctx.cluster_mode.redirected_ms:
            ctx.cluster_mode.redirected_ms = self.state.now_ms
        elif self.state.now_ms - ctx.cluster_mode.redirected_ms >= REDIRECTS_MS:
            ctx.state.close_after_flush(ctx)
        slot = ctx.db.slot_of(keys[0])
        owner = self.routing.topology.owners[slot]
        return UNSERVED if owner is None else self.routing.moved(ctx, slot, owner)

    def addresses_changed(self) -> str:
        """Close the port's connections if a node has a new address. Any of them may have come through it."""
        before, self._addresses = self._addresses, self.state.config.stable_addresses
        if any(before.get(node_id) != hosts for node_id, hosts in self._addresses.items()):
            for ctx in list(self.state.sessions.values()):
                if ctx.is_redirected and ctx is not self.state.current:
                    holds.close_after_replies(ctx, "its address may now belong to another node")
        return ""
