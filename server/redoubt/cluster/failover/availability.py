"""Compute `cluster_state`, which is ok or fail.

The state is fail if a majority of the voters is unreachable. With `cluster-require-full-coverage`, the state
is also fail if a slot has no owner or a failed owner.

After a start or a time in the minority, a master becomes ok only once a majority has answered
(`write_gate.py`). If some voters run real Redis, the master also waits as long as Redis does, because their
PONGs do not reveal a takeover.

Source: `clusterUpdateState`, and "Availability" in the Redis Cluster specification.
"""

from __future__ import annotations

import logging
from typing import Final

from redoubt.cluster.bus.transport import Bus
from redoubt.cluster.failover.write_gate import WriteGate
from redoubt.cluster.model.nodes import FAILED, PFAIL
from redoubt.cluster.model.topology import Topology
from redoubt.cluster.slots import ALL_SLOTS, count
from redoubt.state.server import ServerState

# As in Redis: a starting master waits this long before serving.
WRITABLE_DELAY_MS: Final = 2_000
# As in Redis: a master that rejoins the majority waits one node timeout, clamped to these bounds.
REJOIN_DELAY_MS_MIN: Final = 500
REJOIN_DELAY_MS_MAX: Final = 5_000
log = logging.getLogger("redoubt")


class Availability:
    """The cluster state as this node sees it."""

    def __init__(
        self, state: ServerState, topology: Topology, bus: Bus, gate: WriteGate, now_ms: int
    ) -> None:
        self.state = state
        self.topology = topology
        self.bus = bus
        self.gate = gate
        self.is_ok = False
        self._started_ms = now_ms
        self._minority_ms = 0  # when this node was last in the minority

    def update(self, now_ms: int) -> None:
        """Recompute the state."""
        is_ok = not self.state.config.cluster_require_full_coverage or self.topology.serves_all_slots()
        if self.topology.reachable_voter_count() < self.topology.quorum():
            is_ok = False
            self._minority_ms = now_ms
            self.gate.lost_majority(now_ms)
        if is_ok and not self.is_ok and self.topology.myself.owns_slots and self._must_wait(now_ms):
            is_ok = False
        if is_ok != self.is_ok:
            log.warning("Cluster state changed: %s", "ok" if is_ok else "fail")
        self.is_ok = is_ok
        self.bus.state_is_ok = is_ok

    def _must_wait(self, now_ms: int) -> bool:
        """Return whether this master must still wait to learn whether it was replaced."""
        if self.gate.is_closed:
            return True
        if all(voter.is_redoubt for voter in self.topology.other_voters()):
            return False
        if now_ms - self._started_ms < WRITABLE_DELAY_MS:
            return True
        delay_ms = min(max(self.state.config.cluster_node_timeout, REJOIN_DELAY_MS_MIN), REJOIN_DELAY_MS_MAX)
        return self._minority_ms > 0 and now_ms - self._minority_ms < delay_ms

    # Metrics.

    def slots_assigned(self) -> int:
        return count(ALL_SLOTS & ~self.topology.unowned())

    def slots_of_nodes_flagged(self, flags: int) -> int:
        """Count the slots whose owner has any of these flags."""
        return sum(node.slot_count for node in self.topology.nodes.values() if node.flags & flags)

    def slots_ok(self) -> int:
        return self.slots_assigned() - self.slots_of_nodes_flagged(PFAIL | FAILED)
