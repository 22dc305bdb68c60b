"""Recognizes the sessions of the control plane, which neither `maxclients` nor `user-limits` applies to.

A user with these permissions can already read all data or change the cluster, so the exemption grants little.
`redoubt.clients.reserve` and `redoubt.clients.user_limits` call this module.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from redoubt.access.check import denial
from redoubt.command_table.declare import CONTAINERS, ORIGINALS

if TYPE_CHECKING:
    from redoubt.access.user import User
    from redoubt.state.server import Session


def is_control(ctx: Session) -> bool:
    """Return whether a session has sent REDOUBT RESERVE and is logged in as a user that may use it."""
    return ctx.introduction.claims_reserve and ctx.is_authenticated and may_use_reserve(ctx.user)


def may_use_reserve(user: User) -> bool:
    """Return whether a user may replicate or manage this server."""
    if denial(user, ORIGINALS[b"psync"], [b"PSYNC", b"?", b"-1"], 0) is None:
        return True
    return denial(user, CONTAINERS[b"redoubt"].subcommands[b"status"], [b"REDOUBT", b"STATUS"], 0) is None
