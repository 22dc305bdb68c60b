"""How a replica that could not apply a command enters and leaves the out-of-sync state.

`ReplicationHook.out_of_sync` holds the reason. A full sync or an explicit promotion ends the state. All other
promotions check the reason and refuse. See docs/concepts/replication.md.
"""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Final

from redoubt.persist.replay.markers import UPSTREAM_FIELD

if TYPE_CHECKING:
    from redoubt.replication.master import Master

log = logging.getLogger("redoubt")

DELAY_MS_MIN: Final = 100
DELAY_MS_MAX: Final = 60_000
# The delay starts again at its minimum after this long without a failure.
RESET_AFTER_MS: Final = 600_000


def lose_sync(master: Master, reason: str) -> None:
    """Mark a replica as out of sync.

    Its dataset gets a replication ID that no other server knows. That rules out every partial resync from or
    to it, also after a restart or a promotion.
    """
    log.critical("This replica is out of sync and cannot be promoted until a full sync ends: %s", reason)
    master.replication.out_of_sync = reason
    master.replication.is_synced = False
    master.stream.forget_replids()
    master.stream.fields.pop(UPSTREAM_FIELD, None)
    master.disconnect_all()
    master.state.log.append(b"")  # writes the AOF annotation with the new ID and the mark


def note_marked_files(master: Master) -> None:
    """Continue after loading files that are marked as out of sync, or in which a command failed."""
    cluster = master.state.cluster
    if master.replication.is_replica or (cluster is not None and cluster.is_replica()):
        lose_sync(master, "a replicated command failed before the restart")
    else:
        log.warning("Starting as a master with an out-of-sync dataset: a replicated command had failed")


def accept_dataset(master: Master) -> None:
    """End the state because the user promotes the replica with the data that it has."""
    log.warning("Promoting a replica that is out of sync: %s", master.replication.out_of_sync)
    master.replication.out_of_sync = ""
    append_log = master.state.log
    if append_log.is_on:
        append_log.schedule()  # the AOF has the mark, and lacks a partly applied transaction


class ResyncBackoff:
    """The exponential delay between full syncs from one master, each of which costs the master a snapshot."""

    def __init__(self) -> None:
        self._delay_ms = 0
        self._synced_ms = 0

    def synced(self, now_ms: int) -> None:
        """Record that a full sync has succeeded."""
        self._synced_ms = now_ms

    def next_delay_ms(self, now_ms: int) -> int:
        """Record a failure and return how long to wait before the next full sync."""
        if self._synced_ms and now_ms - self._synced_ms >= RESET_AFTER_MS:
            self._delay_ms = 0
        self._synced_ms = 0
        self._delay_ms = min(max(2 * self._delay_ms, DELAY_MS_MIN), DELAY_MS_MAX)
        return self._delay_ms
