"""Write nodes.conf at most once per event-loop iteration, before that iteration's messages are sent.

Code that changes persistent state calls `mark`, and `Cluster.settle` calls `flush` after every event. A vote,
a new epoch and a lease are urgent: the file is fsynced before the message leaves, because the runtime
performs effects before it flushes links. If the write fails, the node drops the pending messages and exits,
as Redis does. A voter that forgot its vote could vote twice.

Any other write is fsynced in a thread right afterwards. Until then, a power failure can leave the file empty,
and the node would restart under a new ID.

Changes that peers would announce again after a restart use `mark_lazily`. A large cluster batches these
changes: 100 nodes that start together produce 10,000 changes, and each write has a line per node.
"""

from __future__ import annotations

import logging
from typing import Final

from redoubt.cluster.bus.transport import Bus
from redoubt.cluster.model import nodes_conf
from redoubt.interfaces import LANE_REPLICA, Exit, FileJob, SaveFile, SyncFile
from redoubt.state.server import ServerState

# In a large cluster, lazy writes are spaced by this delay per known node.
PAUSE_MS_EACH: Final = 1
log = logging.getLogger("redoubt")


class ConfigFile(FileJob):
    """The writer of one node's nodes.conf."""

    def __init__(self, state: ServerState, bus: Bus) -> None:
        self._state = state
        self._bus = bus
        self._is_dirty = False
        self._is_urgent = False
        self._has_lazy_changes = False
        self._written_ms = 0
        self._pending: SaveFile | None = None
        self._late_sync = LateSync(state)
        self.path = state.config.cluster_config_file
        # This master is handing over because of its disk, on which an fsync would outlast the election.
        self.spares_disk = False
        # The error of the last write, or empty if the write succeeded.
        self.error = ""

    def mark(self, is_urgent: bool = False) -> None:
        """Schedule a write for the end of this event. An urgent write is fsynced before any send."""
        self._is_dirty = True
        self._is_urgent = self._is_urgent or is_urgent

    def mark_lazily(self) -> None:
        """Schedule a write that may be delayed, for state that peers would announce again."""
        self._has_lazy_changes = True

    def flush(self) -> None:
        """Queue a write if the state changed, or update the write that is already queued."""
        if not self._is_dirty and not (self._has_lazy_changes and self._has_paused()):
            return
        if self.spares_disk and self._may_wait_for_handover():
            return
        self._is_dirty = False
        self._has_lazy_changes = False
        self._written_ms = self._state.now_ms
        chunks = [nodes_conf.render(self._bus.topology)]
        # A power failure can empty a file that was replaced without an fsync, and promises must survive.
        self._is_urgent = self._is_urgent or self._has_promises()
        pending = self._pending
        if pending is not None and any(effect is pending for effect in self._state.effects):
            pending.chunks = chunks
            pending.is_synced = pending.is_synced or self._is_urgent
        else:
            pending = SaveFile(self, self.path, chunks, self._is_urgent)
            self._pending = pending
            self._state.effects.append(pending)
        self._is_urgent = False

    def _has_promises(self) -> bool:
        """Return whether the file has a roster or a site term, on which other nodes rely."""
        return self._bus.topology.synchronous.is_used() or bool(self._bus.topology.site)

    def _may_wait_for_handover(self) -> bool:
        """A file with promises cannot be written without an fsync, so only an urgent change is written."""
        return self._has_promises() and not self._is_urgent and self._bus.topology.myself.owns_slots

    def _has_paused(self) -> bool:
        topology = self._bus.topology
        pause_ms = len(topology.nodes) * PAUSE_MS_EACH
        return not topology.is_large or self._state.now_ms - self._written_ms >= pause_ms

    def done(self, error: str, now_ms: int) -> None:
        self.error = error
        if error:
            log.critical("Cannot write the cluster configuration to %s: %s. Exiting.", self.path, error)
            self._bus.drop_unsent()
            if self._has_promises():
                self._drop_confirmations()
            self._state.effects.append(Exit(1))
        elif self._pending is not None and not self._pending.is_synced:
            self._late_sync.request(self.path)

    def _drop_confirmations(self) -> None:
        """Close the client and replication links, whose output may rely on the unwritten file."""
        for link in [*self._state.sessions.values(), *self._state.dirty_lanes[LANE_REPLICA]]:
            link.out.clear()
            self._state.close(link)


class LateSync(FileJob):
    """Fsyncs the file in a thread, one request at a time, so that a stalled disk takes only one thread."""

    def __init__(self, state: ServerState) -> None:
        self._state = state
        self._is_running = False
        self._next_path = ""

    def request(self, path: str) -> None:
        if self._is_running:
            self._next_path = path
        else:
            self._is_running, self._next_path = True, ""
            self._state.effects.append(SyncFile(self, path))

    def done(self, error: str, now_ms: int) -> None:
        self._is_running = False
        if error:
            log.warning("Cannot fsync the cluster configuration: %s", error)
        if self._next_path:
            self.request(self._next_path)
