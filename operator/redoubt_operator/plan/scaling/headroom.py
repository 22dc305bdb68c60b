"""Check that planned slot migrations fit into the memory and the volumes of their target shards.

For each member of a target shard, the current usage plus the net incoming bytes must stay within `SHARE_MAX`
of maxmemory, or else of the container limit. Without slot statistics, a server's memory counts as evenly
spread over its slots. Under an allkeys eviction policy, everything fits (`leaving_cache.py`).
A snapshot counts with the size of the data in memory, although it is usually smaller.
"""

from collections.abc import Iterator, Mapping
from typing import Final

from redoubt_operator.model.observation import Unknown
from redoubt_operator.model.slots import SlotRange, slots_in
from redoubt_operator.plan.config.member_memory import SHARE_MAX
from redoubt_operator.plan.core.conditions import CACHE_POLICIES
from redoubt_operator.plan.core.view import ClusterView, Server, Shard
from redoubt_operator.plan.owned.volumes import capacity_bytes
from redoubt_operator.resource.directives import has_save_points
from redoubt_operator.resource.memory import EvictionPolicy
from redoubt_operator.resource.spec import ClusterSpec
from redoubt_operator.resource.storage import PersistenceMode

MIB: Final = 1024 * 1024
SNAPSHOTS_ON_VOLUME: Final = 2  # The last one, and the next while it is written.

Moves = Mapping[tuple[int, int], tuple[SlotRange, ...]]


def headroom_shortfall(view: ClusterView, moves: Moves, spec: ClusterSpec) -> str:
    """Describe each member that would exceed its memory or its volume, or return "" if everything fits."""
    reasons = (
        _memory_shortfall(spec, shard, server, coming) or _volume_shortfall(spec, view, server, coming)
        for shard, server, coming in _receivers(view, moves)
    )
    return " ".join(filter(None, reasons))


def memory_shortfall(view: ClusterView, moves: Moves, spec: ClusterSpec) -> str:
    """Describe each member that would exceed its memory, or return "" if everything fits."""
    return " ".join(filter(None, (_memory_shortfall(spec, *one) for one in _receivers(view, moves))))


def evicts_for_imports(spec: ClusterSpec) -> bool:
    """Return whether a full target would evict keys that must stay, instead of refusing the migration."""
    return spec.memory.eviction_policy not in (*CACHE_POLICIES, EvictionPolicy.NOEVICTION)


def _receivers(view: ClusterView, moves: Moves) -> Iterator[tuple[Shard, Server, int]]:
    """Yield each member whose shard grows, with the net incoming bytes."""
    change: dict[int, int] = {}
    for (source, target), slots in moves.items():
        size = _size_of(view.shards[source], slots)
        change[target] = change.get(target, 0) + size
        change[source] = change.get(source, 0) - size
    for shard in view.shards:
        if (coming := change.get(shard.index, 0)) > 0:
            yield from ((shard, server, coming) for server in shard.staying)


def _memory_shortfall(spec: ClusterSpec, shard: Shard, server: Server, coming: int) -> str:
    limit, used = limit_bytes(server), used_bytes(server, shard)
    if spec.memory.eviction_policy in CACHE_POLICIES or not limit or used + coming <= SHARE_MAX * limit:
        return ""
    return (
        f"Pod {server.pod.name} uses {_mib(used)} and would receive {_mib(coming)}. The total "
        f"of {_mib(used + coming)} exceeds the limit of {_mib(int(SHARE_MAX * limit))}."
    )


def _volume_shortfall(spec: ClusterSpec, view: ClusterView, server: Server, coming: int) -> str:
    """A migration saves only one snapshot, so a volume without room for the next would fail much later."""
    status, capacity = server.status, capacity_bytes(view.shards[server.shard], server)
    if status is None or not capacity or not has_save_points(spec):
        return ""
    total = min(status.dataset_bytes + coming, limit_bytes(server) or status.dataset_bytes + coming)
    needed = SNAPSHOTS_ON_VOLUME * total + coming * (spec.persistence_mode is PersistenceMode.AOF)
    # The current snapshot may be missing or small, so its space does not count. An older server reports none.
    room = capacity if status.disk_free_bytes < 0 else status.disk_free_bytes
    if needed <= room or _is_relief(view, total, room + SNAPSHOTS_ON_VOLUME * status.dataset_bytes):
        return ""
    return (
        f"Pod {server.pod.name} would hold {_mib(total)}, whose new files can take {_mib(needed)}, but "
        f"its volume has room for {_mib(room)}."
    )


def _is_relief(view: ClusterView, total: int, space: int) -> bool:
    """Return whether a member will be no worse off than the others are, with `space` for its files.

    A scale-out relieves full volumes, so it must not wait for more room than the current members have.
    """
    owners = (one.status for shard in view.shards if not shard.is_empty for one in shard.staying)
    statuses = [one for one in owners if one is not None]
    largest = max((one.dataset_bytes for one in statuses), default=0)
    least_free = min((one.disk_free_bytes for one in statuses), default=0)
    return SHARE_MAX * total <= largest and space >= SHARE_MAX * least_free


def used_bytes(server: Server, shard: Shard) -> int:
    """Return a member's memory usage, or the size of its shard's slots if that is larger."""
    master = shard.master
    stats = () if master is None or isinstance(master.slot_stats, Unknown) else master.slot_stats
    return max(_reported_bytes(server), sum(one.memory_bytes for one in stats))


def _reported_bytes(server: Server) -> int:
    """The size of the dataset is from this reconcile, and may have grown a lot since the last scrape."""
    scraped = 0 if isinstance(server.sample, Unknown) else server.sample.used_memory_bytes
    return max(scraped, 0 if server.status is None else server.status.dataset_bytes)


def limit_bytes(server: Server) -> int:
    """Return a member's maxmemory, or else its container limit, or else 0."""
    if not isinstance(server.config, Unknown):  # The last scrape may be from before a resize.
        text = server.config.get("maxmemory", "")
        if text.isdigit() and int(text):
            return int(text)
    if not isinstance(server.sample, Unknown) and server.sample.maxmemory_bytes:
        return server.sample.maxmemory_bytes
    return server.pod.memory_limit_bytes or 0


def _size_of(source: Shard, slots: tuple[SlotRange, ...]) -> int:
    """Return the size of slots according to their master, even if other masters sent no statistics."""
    moved = set(slots_in(slots))
    master = source.master
    if master is not None and not isinstance(master.slot_stats, Unknown):
        return sum(one.memory_bytes for one in master.slot_stats if one.slot in moved)
    held = sum(len(one) for one in source.slots)
    return 0 if master is None or not held else _reported_bytes(master) * len(moved) // held


def _mib(number: int) -> str:
    return f"{number / MIB:.1f} MiB"
