"""Interfaces to replication between sites, which `redoubt.sites` implements.

Replication and the cluster call the hook, because they lie below that package and must not load it.
"""

from __future__ import annotations

from mypy_extensions import mypyc_attr

from redoubt.data.keyspace.database import Keyspace
from redoubt.interfaces import Link


@mypyc_attr(allow_interpreted_subclasses=True)
class Framing:
    """Encodes the output of a link to another site."""

    def wrap(self, data: bytes) -> bytes:
        raise AssertionError


@mypyc_attr(allow_interpreted_subclasses=True)
class SitesHook:
    """This node's part in a group of sites. The base class serves a node that belongs to no site."""

    def __init__(self) -> None:
        # False until the node has a site name. Frequent callers test this flag first.
        self.is_active = False

    def tick(self, now_ms: int) -> None:
        """Send heartbeats and reports, and dial other sites."""

    def next_tick_ms(self) -> int:
        """Return the time of the next early tick, or 0 if none is needed."""
        return 0

    def settle(self) -> None:
        """React to a changed role, slot map or acknowledged offset."""

    def record_changed(self) -> None:
        """Handle a site record that came from the files or from this replica's master."""

    def heard(self, node_id: str, report: bytes) -> None:
        """Handle the report of another master of this cluster."""

    def standby_acknowledged(self, link: Link, progress: bytes) -> None:
        """Handle the progress that a standby master sends with REPLCONF ACK."""

    def before_sweep(self) -> None:
        """Notify the standbys of lost slots, before the keys of these slots are deleted."""

    def lose_position(self, reason: str) -> None:
        """Request a full sync from the primary site, because this standby master lacks data."""

    def side_keyspaces(self) -> list[Keyspace]:
        """Return the databases that a full sync from the primary site is loading."""
        return []

    def unapplied_bytes(self) -> int:
        """Return the size of the primary site's stream that is received but not applied."""
        return 0

    def is_switching(self) -> bool:
        """Return whether writes wait, because this read-only site may be about to accept them."""
        return False

    def divert_write(self, link: Link, argv: list[bytes]) -> bool:
        """Postpone a write to this standby, or disconnect its client. Return False to reply READONLY."""
        return False

    def dismiss_writer(self, link: Link) -> None:
        """Disconnect a client after its reply, because its script has tried to write to a former primary."""

    def redirection(self) -> tuple[str, int] | None:
        """Return the address to which this standby redirects external cluster clients, if any."""
        return None

    def status(self) -> list[tuple[str, str | int]]:
        """Return the fields for REDOUBT STATUS and INFO."""
        return []
