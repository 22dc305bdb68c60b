"""Moves the clients that write to a standby on to the primary site.

A client looks up its host name, or asks its Sentinels, only when it connects. READONLY alone would therefore
keep a writer at the former primary forever. Once the primary site has changed, a refused write ends its
connection, as in cluster/standalone_clients.py. Readers stay connected.

- While no site accepts writes, a write waits. It then runs if this site has become or stayed the primary.
- Idle writers are disconnected at the demotion. A pool then replaces the connection, and needs no retry.
- Any other connection from before the change closes without a reply, so that its library resends the write.
- A connection from shortly afterwards closes with a delay, so that its few retries outlast more of a DNS TTL.
- A later connection gets READONLY first, so that a wrong address causes a clear error.

A cluster client reconnects to the nodes that it knows, so only `site-redirect` can move it. The operator, the
tools and the other sites have sent a REDOUBT command. They mean this site, and get a plain READONLY.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.clients import holds, pauses
from redoubt.cluster.standalone_clients import LateWrite
from redoubt.command_table.declare import WRITE
from redoubt.sites.site import Site
from redoubt.sites.transitions import CONFIRMATION_WAIT_MS
from redoubt.state import wait_reasons

if TYPE_CHECKING:
    from redoubt.state.server import Session

# A switchover has succeeded or backed out by then, unless the link has failed.
HOLD_MS: Final = CONFIRMATION_WAIT_MS + 500
# Health checks and DNS caches may lead to the former primary for this long.
SUCCESSION_MS: Final = 30_000
# Below the default read timeouts of client libraries, of which Jedis has the shortest with 2 seconds.
LATE_WRITE_MS: Final = 1_000
MAY_WRITE: Final = frozenset({"exec", "eval", "evalsha", "fcall"})


class SiteClients:
    """Postpones, disconnects or redirects the clients of one node."""

    def __init__(self, site: Site) -> None:
        self.site = site
        self._has_postponed = False
        self._was_primary = False

    def is_switching(self) -> bool:
        """Return whether this read-only site may be about to accept writes."""
        site, term = self.site, self.site.term
        if term is None or term.epoch == 1 or site.state.now_ms - site.term_since_ms >= HOLD_MS:
            return False
        is_involved = term.primary == site.name or (term.previous == site.name and not term.is_active)
        return is_involved and site.replication.is_standby

    def settle(self) -> None:
        """At the end of a switchover, disconnect the idle writers and retry the postponed writes."""
        if self.is_switching():
            return
        if self._was_primary and self._has_primary_moved():
            self._close_idle_writers()
        self._was_primary = not self.site.replication.is_standby
        if self._has_postponed:
            self._has_postponed = False
            pauses.retry_postponed(self.site.state)

    def divert_write(self, ctx: Session, argv: list[bytes]) -> bool:
        """Handle a write that this standby cannot run. Return False if the client gets READONLY."""
        site = self.site
        if ctx.is_atomic or ctx.cluster_mode.knows_redoubt:
            return False
        if self.is_switching():
            self._has_postponed = True
            holds.postpone(ctx, argv, wait_reasons.FAILOVER)
            return True
        if not self._has_primary_moved() or ctx.created_ms >= site.term_since_ms + SUCCESSION_MS:
            self.dismiss_writer(ctx)
            return False
        delay_ms = LATE_WRITE_MS if ctx.created_ms > site.term_since_ms else 0
        holds.block(ctx, LateWrite(site.state.now_ms + delay_ms), wait_reasons.FORMER_MASTER)
        return True

    def dismiss_writer(self, ctx: Session) -> None:
        """Close a connection after the reply to its refused write."""
        if self._has_primary_moved() and not ctx.cluster_mode.knows_redoubt:
            ctx.state.close_after_flush(ctx)

    def redirection(self) -> tuple[str, int] | None:
        """Return the address of the primary site, if external cluster clients must go there."""
        site, term = self.site, self.site.term
        if not site.config.site_redirect or term is None or not term.is_active or term.primary == site.name:
            return None
        for name, host, port in site.config.site_members:
            if name == term.primary:
                return host, port
        return None

    def _close_idle_writers(self) -> None:
        """Close the connections whose latest command wrote. Tracking earlier writes would slow each write."""
        state = self.site.state
        for ctx in list(state.sessions.values()):
            row = ctx.row
            if row is None or not (row.flags & WRITE or row.name in MAY_WRITE):
                continue
            is_redirected = ctx.is_external and self.redirection() is not None
            is_internal = ctx.is_master_link or ctx.is_replica or ctx.cluster_mode.knows_redoubt
            if not (is_redirected or is_internal or ctx.holds or ctx is state.current):
                holds.close_after_replies(ctx, "this site has become a standby")

    def _has_primary_moved(self) -> bool:
        term = self.site.term
        return term is not None and term.epoch > 1 and term.primary != self.site.name
