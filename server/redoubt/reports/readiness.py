"""The readiness checks behind /readyz and /primary-site.

A node is ready when it has a role, its dataset is loaded and, on a replica, the sync is complete. A replica
with a broken link stays ready for the node timeout plus 5 seconds, the duration of a failover. Otherwise all
replicas of a dead master would leave the Service exactly when they are needed.

Components can register further checks. Liveness does not depend on any of them.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from redoubt.command_table.gates import GATE_AWAITING, GATE_LOADING

if TYPE_CHECKING:
    from redoubt.state.server import ServerState

# Added to cluster-node-timeout, for the election and the resync after a failure is agreed.
LINK_GRACE_MS: Final = 5000

Check = Callable[["ServerState", int], str]

_CHECKS: Final[list[Check]] = []


def register(check: Check) -> None:
    """Add a check, which returns the reason why the node is not ready, or ""."""
    _CHECKS.append(check)


def reasons(state: ServerState, now_ms: int) -> list[str]:
    """Return all reasons why the node is not ready. An empty list means ready."""
    return [reason for check in _CHECKS if (reason := check(state, now_ms))]


def primary_site_reasons(state: ServerState, now_ms: int) -> list[str]:
    """Return why a global load balancer must not choose this node's site. Replicas answer as masters do."""
    return ["this site does not accept writes"] if state.replication.is_standby else reasons(state, now_ms)


def role_is_known(state: ServerState, now_ms: int) -> str:
    """Check that a managed node's role is assigned or confirmed."""
    return "waiting for its role" if state.gates & GATE_AWAITING else ""


def dataset_is_loaded(state: ServerState, now_ms: int) -> str:
    """Check that the initial load has finished."""
    return "loading the dataset" if state.gates & GATE_LOADING else ""


def replica_is_synced(state: ServerState, now_ms: int) -> str:
    """Check that a replica has completed a sync and that its link has not been down for too long."""
    replication = state.replication
    if not replication.is_replica:
        return ""
    if replication.out_of_sync:
        return f"the replica is out of sync with its master: {replication.out_of_sync}"
    if not replication.is_synced:
        return "the replica has not completed a full sync"
    down_ms = now_ms - replication.link_down_since_ms
    if not replication.link_is_up and down_ms > state.config.cluster_node_timeout + LINK_GRACE_MS:
        return f"the link to the master has been down for {down_ms // 1000} seconds"
    return ""


for _check in (role_is_known, dataset_is_loaded, replica_is_synced):
    register(_check)
