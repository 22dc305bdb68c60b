"""Decides which connections see the cluster behind a server with `cluster-protocol no`.

Some client libraries choose their mode by whether CLUSTER SLOTS succeeds, and then refuse commands with keys
of several slots. With `cluster-hidden yes`, such a probe fails as on a standalone Redis. The operator, the
other members and the tools identify themselves with a REDOUBT command, which no client library sends. Their
user cannot identify them, because applications may log in as the same user. This is not access control.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from redoubt.state.server import Session


def is_cluster_hidden(ctx: Session) -> bool:
    """Return whether a session gets the replies of a server without cluster support."""
    return ctx.state.config.hides_cluster and not (ctx.cluster_mode.knows_redoubt or ctx.is_master_link)


def can_find_master(ctx: Session) -> bool:
    """Return whether a client finds a new master without being disconnected."""
    return ctx.cluster_mode.is_cluster_aware and not is_cluster_hidden(ctx)
