"""Shrink the leaving shards of a full cache before their slots move.

A target can evict its own keys, but not the hidden keys of a running import. The keys of a full shard would
therefore displace all other keys, and still not fit. Instead, each leaving shard gets a lower maxmemory and
evicts its own coldest keys. `live_config.py` sends the value, and `scaling/resharding.py` waits for it.
"""

from typing import Final

from redoubt_operator.model.observation import Unknown
from redoubt_operator.plan.config.directive_values import size_bytes
from redoubt_operator.plan.core.conditions import CACHE_POLICIES
from redoubt_operator.plan.core.view import ClusterView, Server, Shard
from redoubt_operator.resource.spec import ClusterSpec

SHARE_MAX: Final = 0.9  # Of maxmemory, which also covers buffers. Writers keep a cache near its limit.
STEPS: Final = 4  # Per fair share. Without steps, each write would change the limit.


def leaving_maxmemory(spec: ClusterSpec, view: ClusterView, server: Server) -> int | None:
    """Return the most maxmemory that a member may have because its shard leaves, or None for no limit.

    The shard keeps its fair share of the remaining memory, or more if the other shards leave more room.
    """
    shard = next((one for one in view.shards if one.index == server.shard and one.is_leaving), None)
    if shard is None or spec.memory.eviction_policy not in CACHE_POLICIES:
        return None
    limits = [_maxmemory(one.master) for one in view.shards if one.master and not one.is_leaving]
    if not limits or not all(limits) or all(one.source != shard.index for one in view.journal.unfinished):
        return None
    if shard.master is not None and shard.master.exports:  # The keys now count on both sides.
        return _maxmemory(server) or None
    total_bytes = min(limits) * spec.shards
    # A smaller share than this part of one target would not help the running imports.
    fair_bytes = max(total_bytes // len(view.shards), min(limits) // (2 * spec.update.moves_at_once), STEPS)
    room_bytes = int(SHARE_MAX * total_bytes) - sum(
        _data_bytes(one) for one in view.shards if one is not shard
    )
    return max(fair_bytes, room_bytes - room_bytes % (fair_bytes // STEPS))


def why_too_full(spec: ClusterSpec, view: ClusterView, source: Shard) -> str:
    """Return a sentence while a leaving shard still has to evict keys, or ""."""
    master = source.master
    if master is None or master.status is None or not master.status.keys:
        return ""
    limit = leaving_maxmemory(spec, view, master)
    if limit is None or SHARE_MAX * _data_bytes(source) <= limit:
        return ""
    return f"Shard {source.index} is evicting keys, so that its data fits into the remaining shards."


def _maxmemory(server: Server) -> int:
    return 0 if isinstance(server.config, Unknown) else size_bytes(server.config.get("maxmemory", "")) or 0


def _data_bytes(shard: Shard) -> int:
    status = None if shard.master is None else shard.master.status
    return 0 if status is None else status.dataset_bytes
