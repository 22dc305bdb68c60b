"""The INFO fields and metrics of synchronous replication.

Importing this module registers both reports. They are empty while the feature is off.
"""

from __future__ import annotations

from typing import Final

from redoubt.replication.synchronous import Synchronous
from redoubt.reports import info, metrics
from redoubt.state.server import ServerState

_REPLICAS: Final = metrics.gauge("redoubt_synchronous_replicas", "Replicas that must confirm each write.")
_AVAILABLE: Final = metrics.gauge(
    "redoubt_synchronous_available_replicas", "Replicas that keep up with this synchronous master."
)
_DEGRADED: Final = metrics.gauge(
    "redoubt_synchronous_degraded", "1 if this master acknowledges writes with too few replicas, otherwise 0."
)
_BLOCKED: Final = metrics.gauge(
    "redoubt_synchronous_blocked", "1 if this synchronous master delays or refuses writes, otherwise 0."
)
_HELD: Final = metrics.gauge("redoubt_synchronous_held_bytes", "Bytes of replies that wait for replicas.")
_DISCONNECTIONS: Final = metrics.counter(
    "redoubt_synchronous_disconnections_total", "Clients disconnected because a write's outcome was unknown."
)


def synchronous_fields(state: ServerState) -> info.Fields:
    """Return the fields for INFO replication."""
    return [(name.replace("-", "_"), value) for name, value in state.replication.synchronous.status()]


def synchronous_samples(state: ServerState) -> list[metrics.Sample]:
    """Return the metrics."""
    synchronous = state.replication.synchronous
    assert isinstance(synchronous, Synchronous)
    wanted = synchronous.settings().replicas
    if not wanted:
        return []
    return [
        _REPLICAS.sample(wanted),
        _AVAILABLE.sample(len(synchronous.available)),
        _DEGRADED.sample(int(synchronous.is_degraded)),
        _BLOCKED.sample(int(synchronous.state_name() == "blocked")),
        _HELD.sample(synchronous.held.size_bytes),
        _DISCONNECTIONS.sample(synchronous.held.disconnections),
    ]


info.register("replication", synchronous_fields)
metrics.register(synchronous_samples, [_REPLICAS, _AVAILABLE, _DEGRADED, _BLOCKED, _HELD, _DISCONNECTIONS])
