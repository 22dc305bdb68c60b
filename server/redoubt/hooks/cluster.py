"""Interfaces to cluster mode and to MIGRATE.

`redoubt.state.server.ClusterRouter` extends `ClusterHook` with the methods that route a session's commands.
"""

from __future__ import annotations

from mypy_extensions import mypyc_attr

from redoubt.data.keyspace.database import Keyspace
from redoubt.interfaces import Link, LinkOwner


@mypyc_attr(allow_interpreted_subclasses=True)
class ClusterHook:
    """The cluster, as seen by replication, commands and the node."""

    def redirect_waiters(self) -> None:
        """Redirect the clients that are blocked on keys which this node no longer serves."""

    def became_replica(self) -> None:
        """Handle this server's change from master to replica."""

    def may_full_sync(self, replid: str, replid2: str, offset: int) -> bool:
        """Return whether this replica accepts the full sync that its master offers.

        `replid2` is the master's previous replication ID. It is empty if the master is Redis, which does not
        send it.
        """
        return True

    def master_link_ended(self, now_ms: int) -> None:
        """Handle the end of the replication stream, after all received commands are applied."""

    def stream_applied(self, now_ms: int) -> None:
        """Handle this replica's offset advancing, or its first sync completing."""

    def start(self, now_ms: int) -> None:
        """Start the cluster, after the configuration is read and before the first connection."""

    def accepted(self, peer: str, local: str, now_ms: int) -> Link:
        """Create the link for a connection to the bus port."""
        raise AssertionError

    def tick(self, now_ms: int) -> None:
        """Run gossip, failure detection and elections."""

    def calm_until_ms(self, now_ms: int) -> int:
        """Return until when the cluster needs no tick unless a message arrives, or 0."""
        return 0

    def next_tick_ms(self) -> int:
        """Return the time of the next early tick, or 0 if none is needed."""
        return 0

    def publish(self, channel: bytes, payload: bytes, is_sharded: bool, now_ms: int) -> None:
        """Forward a Pub/Sub message to all nodes, or only to this shard."""
        raise AssertionError

    def link_bytes(self) -> int:
        """Return the unsent bytes on all bus links."""
        return 0

    def is_stream_frozen(self) -> bool:
        """Return whether replication must add nothing, because a replica waits for the final offset."""
        return False

    def is_confirmed_master(self) -> bool:
        """Return whether this node is a master and no replica can have been elected in its place."""
        return True

    def hold_late_replies(self, now_ms: int) -> None:
        """Take the replies out of the clients' lane whose writes a promoted replica may lack.

        Call this before every flush of that lane, with a time that is read after the flush to the replicas.
        """

    def is_changing_owner(self, key: bytes) -> bool:
        """Return whether the key must not change, because its slot is being handed over right now."""
        return False

    def note_replicated_deletion(self, first_key: bytes, count: int, is_expiry: bool) -> None:
        """Handle a DEL from the master, which may be an expiry or the sweep of a slot that has moved away."""

    def shard_slots(self) -> list[int]:
        """Return the slots of this node's shard in ascending order."""
        return []

    def is_replica(self) -> bool:
        """Return whether this node is a replica in the cluster, even if its master's address is unknown."""
        return False

    def is_importing(self) -> bool:
        """Return whether a slot import is running. Snapshots omit the imported keys."""
        return False

    def imported_keyspaces(self) -> list[Keyspace]:
        """Return the hidden keyspaces of the slot imports that are about to end, for the RDB file."""
        return []

    def full_sync_started(self, now_ms: int) -> None:
        """Handle the start of a full sync to a replica. The snapshot omits slots that are being imported."""

    def dump_fields(self) -> list[tuple[bytes, bytes]]:
        """Return the aux fields that a replica needs from a snapshot."""
        return []

    def full_sync_installed(self, fields: dict[bytes, bytes]) -> None:
        """Handle a full sync having replaced this replica's dataset."""

    def leave(self, now_ms: int, deadline_ms: int) -> bool:
        """Advance the switchover before a shutdown, once per tick. Return False when nothing is left."""
        return False


class TransfersHook(LinkOwner):
    """The running MIGRATE transfers and their cached connections."""

    def __init__(self) -> None:
        self.keys_moved = 0  # the keys that MIGRATE has deleted from this server
        self.holds = 0  # the search queries for which MIGRATE waits

    def hold(self, is_held: bool) -> None:
        """Add or remove one reason to postpone MIGRATE."""
        raise AssertionError

    def tick(self, now_ms: int) -> None:
        """Time out transfers and idle connections."""
        raise AssertionError

    def next_tick_ms(self) -> int:
        """Return the time of the next early tick, or 0 if none is needed."""
        raise AssertionError

    def cached_link_count(self) -> int:
        """Return the number of idle connections that are kept for reuse."""
        raise AssertionError
