"""Timestamps in the replication stream, from which an archiver learns when each write was executed.

A timestamp at offset N states two facts: every write before N ran at or before `last_write_ms`, and every
write after N runs at or after `now_ms`. The facts travel with the data, so they stay true when an archiver
reads a lagging replica, stalls, restarts or follows a failover.

A standby master applies writes later than they ran. Its `now_ms` is the primary site's last heartbeat.

Timestamps are off until an archiver sends `REPLCONF MARK`. The master then writes one before a write whenever
the previous timestamp is older than INTERVAL_MS, and none while it is idle. Replicas inherit the setting, so
a promoted replica stamps its first write. The wire format is in `redoubt.persist.replay.markers`.
"""

from __future__ import annotations

from typing import Final

# The resolution of point-in-time recovery. A timestamp takes about 70 bytes.
INTERVAL_MS: Final = 100
# A master stops writing timestamps when no archiver has asked for this long.
UNUSED_MS_MAX: Final = 86_400_000


class Timestamps:
    """Decides when a timestamp is due, and remembers the time of the last write."""

    def __init__(self) -> None:
        self.is_enabled = False
        # No write in the stream is newer. On a replica this is the arrival time of the last data.
        self.last_write_ms = 0
        self._stamped_ms = 0
        self._wanted_ms = 0

    def enable(self, now_ms: int) -> None:
        """Write timestamps from now on."""
        if not self.is_enabled:
            self.is_enabled = True
            self.last_write_ms = now_ms
        self._wanted_ms = now_ms

    def restart(self, now_ms: int) -> None:
        """Make a timestamp due at once, and give archivers time to find this master."""
        self._stamped_ms = 0
        self._wanted_ms = now_ms

    def take_due(self, now_ms: int) -> bool:
        """Return whether the next write needs a timestamp, which the caller then writes."""
        if 0 <= now_ms - self._stamped_ms < INTERVAL_MS:
            return False
        self._stamped_ms = now_ms
        return True

    def note_write(self, now_ms: int) -> None:
        """Record a write. The time of a long script can be older than that of an earlier call."""
        if now_ms > self.last_write_ms:
            self.last_write_ms = now_ms

    def expire(self, now_ms: int) -> None:
        """Turn timestamps off on a master that is no longer archived."""
        if now_ms - self._wanted_ms > UNUSED_MS_MAX:
            self.is_enabled = False
