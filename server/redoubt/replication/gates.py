"""Sets the admission gates that depend on replication.

The gates refuse writes on a read-only replica and at a standby site (READONLY), commands on a stale replica
(MASTERDOWN), and writes without enough good replicas (NOREPLICAS).
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.command_table.gates import GATE_MIN_REPLICAS, GATE_REPLICA, GATE_STALE
from redoubt.replication.master import Master

if TYPE_CHECKING:
    from redoubt.state.server import ServerState

# The directives that affect the gates.
GATE_DIRECTIVES: Final = (
    "min-replicas-to-write",
    "min-replicas-max-lag",
    "replica-serve-stale-data",
    "replica-read-only",
)


def refresh_gates(master: Master) -> None:
    """Update the gates from the role, the links and the configuration."""
    state = master.state
    config = state.config
    is_replica = master.replication.is_replica
    wanted = config.min_replicas_to_write
    # A member of a synchronous shard may be promoted as an exact copy, even if it lacks the directive.
    is_read_only = config.replica_read_only or master.replication.synchronous.settings().replicas > 0
    _set_gate(state, GATE_REPLICA, (is_replica and is_read_only) or master.replication.is_standby)
    _set_gate(
        state,
        GATE_STALE,
        is_replica and not master.replication.link_is_up and not config.replica_serve_stale_data,
    )
    _set_gate(state, GATE_MIN_REPLICAS, not is_replica and wanted > 0 and master.good_count() < wanted)


def _set_gate(state: ServerState, bit: int, is_set: bool) -> None:
    if bool(state.gates & bit) != is_set:
        state.set_gate(bit, is_set)
