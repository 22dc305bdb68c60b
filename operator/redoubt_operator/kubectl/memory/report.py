"""Merge the profiles of all shards into the document that `--output json` prints.

Totals, parts and the sizes of single keys are measured. The rows of prefixes and slots are weighted sums of
the sample. Key names are escaped here, so no later step handles raw names.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from heapq import nlargest
from typing import Final

from redoubt_operator.kube.resources import Json
from redoubt_operator.kubectl.memory.patterns import escaped, literal_prefix, patterns_of
from redoubt_operator.kubectl.memory.profile import Profile, SampledKey

OTHER: Final = "(other)"
NOTABLE_SHARE: Final = 0.01  # Of all keys' memory. Such a key gets its own row among the prefixes.
GROWTH_S_MIN: Final = 600  # A shorter history is mostly the first load of the data.
STEADY_GROWTH: Final = "dataset_steady_growth_bytes"


def build_report(profiles: Sequence[Profile], rows: int) -> Json:
    """Return the report on the complete profiles, with up to `rows` prefixes and keys."""
    read = [one for one in profiles if one.is_complete]
    shards = [_shard(one) for one in read]
    sizes = [one["datasetBytes"] for one in shards]
    keys = [(key, one) for one in read for key in one.keys]
    hot = [(us, name, one) for one in read for name, us in one.hot_keys]
    return {
        "complete": not any(one.error for one in profiles),
        "errors": [{"shard": one.shard, "message": one.error} for one in profiles if one.error],
        "shardCount": len(profiles),
        "shards": shards,
        "skew": round(max(sizes) * len(sizes) / sum(sizes), 2) if sum(sizes) > 0 else 1.0,
        "sampledKeys": len(keys),
        "prefixes": _prefixes([key for key, _ in keys], rows),
        "largestKeys": [_key(*one) for one in nlargest(rows, keys, key=lambda one: one[0].size_bytes)],
        "busiestKeys": [
            {
                "key": escaped(name),
                "shard": one.shard,
                "cpuMicroseconds": us,
                "shardPercent": percent(us, max(one.hot_total_us, sum(us for _, us in one.hot_keys))),
            }
            for us, name, one in nlargest(rows, hot, key=lambda one: one[0])
        ],
    }


def percent(part: float, whole: float) -> float:
    """Return a percentage with one decimal, or 0 if there is no whole."""
    return round(100 * part / whole, 1) if whole >= 1 else 0.0


def _shard(profile: Profile) -> Json:
    number, dataset = profile.number, _dataset_bytes(profile)
    indexes, maxmemory = number("search_used_memory_indexes"), number("maxmemory")
    period_s = number("dataset_growth_seconds")
    growth = number("dataset_growth_bytes") * 3600 // period_s if period_s >= GROWTH_S_MIN else None
    # An older server does not tell a single load from lasting growth.
    steady = number(STEADY_GROWTH if STEADY_GROWTH in profile.info else "dataset_growth_bytes")
    is_filling = growth is not None and maxmemory > 0 and steady > 0
    free = max(maxmemory - dataset, 0)
    return {
        "shard": profile.shard,
        "pod": profile.pod,
        "keys": profile.key_count,
        "datasetBytes": dataset,
        "maxmemoryBytes": maxmemory,
        "evictionPolicy": profile.info.get("maxmemory_policy", ""),
        "dataBytes": dataset - indexes,
        "indexBytes": indexes,
        "clientBytes": number("mem_clients_normal"),
        "replicationBytes": number("mem_total_replication_buffers") + number("mem_aof_buffer"),
        # INFO counts the backlog as fragmentation.
        "fragmentationBytes": max(number("mem_fragmentation_bytes") - number("mem_replication_backlog"), 0),
        "growthBytesPerHour": growth,
        "growthPeriodSeconds": period_s,
        "secondsUntilFull": free * period_s // steady if is_filling else None,
        "largestSlot": _largest_slot(profile.keys),
    }


def _dataset_bytes(profile: Profile) -> int:
    return sum(profile.number(f"used_memory_{part}") for part in ("keys", "expires", "values"))


def _largest_slot(keys: list[SampledKey]) -> Json | None:
    slots: dict[int, list[SampledKey]] = defaultdict(list)
    for key in keys:
        slots[key.slot].append(key)
    own = max(slots.values(), key=_bytes, default=None)
    if own is None:
        return None
    share = percent(_bytes(own), _bytes(keys))
    example = max(own, key=lambda key: key.size_bytes * key.weight)
    return {"slot": example.slot, "shardPercent": share, "exampleKey": escaped(example.name), **_sums(own)}


def _prefixes(keys: list[SampledKey], rows: int) -> list[Json]:
    total = _bytes(keys)
    notable = frozenset(key.name for key in keys if key.size_bytes >= NOTABLE_SHARE * total)
    groups: dict[bytes, list[SampledKey]] = defaultdict(list)
    for pattern, key in zip(patterns_of([key.name for key in keys], notable), keys, strict=True):
        groups[pattern].append(key)
    ranked = sorted(groups.items(), key=lambda one: (-_bytes(one[1]), one[0]))
    shown = [(_names(pattern, own), own) for pattern, own in ranked[:rows]]
    if rest := [key for _, own in ranked[rows:] for key in own]:
        shown.append(({"prefix": OTHER, "keyPrefix": "", "exampleKey": ""}, rest))
    # Even a row of certain keys can lack smaller keys that the sample has passed over.
    is_estimate = any(key.weight != 1 for key in keys)
    return [
        {**names, "memoryPercent": percent(_bytes(own), total), **_sums(own), "estimated": is_estimate}
        for names, own in shown
    ]


def _names(pattern: bytes, keys: list[SampledKey]) -> Json:
    return {
        "prefix": escaped(pattern),
        "keyPrefix": literal_prefix(pattern, [key.name for key in keys]),
        "exampleKey": escaped(max(keys, key=lambda key: key.size_bytes).name),
    }


def _sums(keys: list[SampledKey]) -> Json:
    count = sum(key.weight for key in keys)
    lasting = sum(key.weight for key in keys if not key.has_ttl)
    return {"bytes": round(_bytes(keys)), "keys": round(count), "noTtlPercent": percent(lasting, count)}


def _key(key: SampledKey, profile: Profile) -> Json:
    return {
        "key": escaped(key.name),
        "truncated": key.name_length > len(key.name),
        "shard": profile.shard,
        "database": key.database,
        "slot": key.slot,
        "type": key.type,
        "bytes": key.size_bytes,
        "shardPercent": percent(key.size_bytes, _dataset_bytes(profile)),
        "hasTtl": key.has_ttl,
    }


def _bytes(keys: list[SampledKey]) -> float:
    return sum(key.size_bytes * key.weight for key in keys)
