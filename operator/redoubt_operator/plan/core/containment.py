"""Prove that a shard's master has everything that a volume or a Pod holds.

Every deletion (copies/guard.py) and every hint that calls a deletion harmless depends on this proof.

A running member shows its own last write. For a member that is down, the status remembers that the member was
contained in the master's current replication stream. That stays true while the stream continues, because the
member can have received writes only from that stream. A failover or a restart of the master voids the record.
A switchover continues the record, if the new master reports that it has every write of its predecessor.
"""

from typing import Final

from redoubt_operator.plan.core.view import Server, Shard

ID_LENGTH: Final = 8


def is_redundant(shard: Shard, store: str) -> bool:
    """Return whether destroying a claim, or a Pod without a claim, provably loses no write."""
    if diverged_files(shard, store):
        return False
    # Such a master has every acknowledged write, whatever the other members hold.
    is_proven = shard.is_synchronous and _holder(shard) not in (None, _member_on(shard, store))
    return (is_proven and not _is_kept_volume(shard, store)) or store in contained_stores(shard)


def contained_stores(shard: Shard) -> set[str]:
    """Return the claims and Pods whose dataset the master contains. An empty shard needs no master."""
    master = _holder(shard)
    if master is None and not shard.is_empty:
        return set()
    stores = _recorded_stores(shard, master)
    pending = (one for one in shard.claims if one.phase == "Pending")
    stores |= {one.name for one in pending if not one.volume and not one.has_source}
    stores |= {one.store for one in shard.servers if _is_contained(shard, one, master)}
    if master is not None and not shard.is_empty:
        stores.discard(master.store)
    return stores


def stream_of(shard: Shard) -> str:
    """Identify the replication stream of a shard's master, or return "" if there is no such master."""
    master = _holder(shard)
    if master is None or master.status is None:
        return ""
    return _stream(master.node_id, master.status.replid)


def diverged_files(shard: Shard, store: str) -> tuple[str, ...]:
    """Return the diverged files in a claim or Pod. The status stands in for a server that is down."""
    server = _member_on(shard, store)
    if server is not None and server.status is not None and not server.status.loading:
        return server.status.kept_files
    return tuple(
        one["file"] for one in shard.kept if "file" in one and one.get("claim", one.get("pod")) == store
    )


def _recorded_stores(shard: Shard, master: Server | None) -> set[str]:
    """Return the stores for which the record in the status still holds."""
    stream, stores = shard.ledger.get("stream"), set(shard.ledger.get("contained") or ())
    if shard.is_empty or stream == stream_of(shard):
        return stores
    status = master.status if master else None
    if status and status.predecessor and stream == _stream(status.predecessor, status.replid2):
        return stores | ({shard.ledger["source"]} if "source" in shard.ledger else set())
    return set()


def _stream(node_id: str, replid: str) -> str:
    return f"{node_id[:ID_LENGTH]}/{replid[:ID_LENGTH]}"


def _holder(shard: Shard) -> Server | None:
    """Return the master, unless it is deposed or may lack a synchronous write."""
    master = shard.master
    if master is None or shard.owner_ids[:1] not in ((), (master.node_id,)):
        return None
    return master if shard.has_proven_master else None


def _member_on(shard: Shard, store: str) -> Server | None:
    return next((one for one in shard.servers if one.store == store), None)


def _is_kept_volume(shard: Shard, store: str) -> bool:
    """Return whether a volume may predate synchronous replication, or an override of its proof."""
    if not shard.ledger:  # Without the status, nothing says when a volume was retired.
        return any(one.name == store for one in shard.retired)
    return any(one.get("claim") == store and "file" not in one for one in shard.kept)


def _is_contained(shard: Shard, server: Server, master: Server | None) -> bool:
    status = server.status
    if status is None or status.loading:
        return False
    # A server saves a diverged file before it begins a full sync.
    if not status.keys or status.syncing or shard.is_being_removed:
        return True
    if master is None or master.status is None or server is master:
        return False
    is_following = server in shard.replicas and status.replid == master.status.replid
    return is_following or bool(master.status.has_write(status.last_write))
