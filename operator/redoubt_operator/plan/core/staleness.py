"""Decide whether a replica is stale after its master has failed.

While a master serves, `Shard.healthy_replicas` says which replicas are in sync. The ledger (copies/ledger.py)
keeps the last verdict beyond the master's failure. The operator may not have seen that verdict, so it also
asks the servers: the replica itself, and the voters, which know what a cut-off replica has missed. Only
evidence makes a replica stale, so the writes that were in transit at a single failure delay no failover.
"""

from collections.abc import Mapping
from typing import Any

from redoubt_operator.plan.core.view import ClusterView, Server, Shard


def is_stale(view: ClusterView, shard: Shard, replica: Server) -> bool:
    """Return whether a replica was not in sync when its master failed, and still lacks a write."""
    if (status := replica.status) is None:
        return False
    required = max(one.status.required_offset(status.master_id) for one in view.servers if one.status)
    return status.stale or status.repl_offset < required or bool(missed_write(shard, replica))


def missed_write(shard: Shard, replica: Server) -> Mapping[str, Any]:
    """Return the ledger's last write if the replica was not in sync then and lacks the write, or else {}."""
    write = shard.ledger.get("unreplicated") or {}
    if replica.status is None or replica.pod.name not in (write.get("missedBy") or ()):
        return {}
    return write if replica.status.has_write(write["position"]) is False else {}
