"""Decide whether a replica is stale after its master has failed.

While a master serves, `Shard.healthy_replicas` says which replicas are in sync. The ledger (copies/ledger.py)
keeps the last verdict beyond the master's failure. The operator may not have seen that verdict, so the
replica also applies the voters' rule to itself. Only evidence makes a replica stale, so the writes that were
in transit at a single failure delay no failover.
"""

from collections.abc import Mapping
from typing import Any

from redoubt_operator.plan.core.view import Server, Shard


def is_stale(shard: Shard, replica: Server) -> bool:
    """Return whether a replica was not in sync when its master failed, and still lacks a write."""
    return bool(missed_write(shard, replica)) or (replica.status is not None and replica.status.stale)


def missed_write(shard: Shard, replica: Server) -> Mapping[str, Any]:
    """Return the ledger's last write if the replica was not in sync then and lacks the write, or else {}."""
    write = shard.ledger.get("unreplicated") or {}
    if replica.status is None or replica.pod.name not in (write.get("missedBy") or ()):
        return {}
    return write if replica.status.has_write(write["position"]) is False else {}
