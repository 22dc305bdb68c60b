"""Redirects a standalone replica's clients to the master, if they have sent CLIENT CAPA redirect.

A server with a cluster bus does not redirect, because clients may be unable to reach its master's address.
Source: the Valkey documentation of CLIENT CAPA.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from redoubt.command_table.declare import WRITE
from redoubt.resp.replies import ErrorReply

if TYPE_CHECKING:
    from redoubt.state.server import Session


def refusal(ctx: Session, flags: int) -> ErrorReply | None:
    """Return REDIRECT for a write on a replica, and for a read unless the client has sent READONLY."""
    state = ctx.state
    if not state.replication.is_replica or state.cluster is not None:
        return None
    if ctx.cluster_mode.is_readonly and not flags & WRITE:
        return None
    host, port = state.replication.master_address()
    return ErrorReply(b"REDIRECT %b:%d" % (host.encode("utf-8", "surrogateescape"), port))
