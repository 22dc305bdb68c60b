"""Decide whether a replica is stale after its master has failed.

While a master serves, `Shard.healthy_replicas` says which replicas are in sync. The ledger (copies/ledger.py)
keeps the last verdict beyond the master's failure. Only evidence makes a replica stale, so the writes that
were in transit at a single failure delay no failover.
"""

from redoubt_operator.plan.core.view import Server, Shard


def is_stale(shard: Shard, replica: Server) -> bool:
    """Return whether a replica was not in sync when its master was last seen, and still lacks a write."""
    write = shard.ledger.get("unreplicated") or {}
    if replica.status is None or replica.pod.name not in (write.get("missedBy") or ()):
        return False
    return replica.status.has_write(write["position"]) is False
