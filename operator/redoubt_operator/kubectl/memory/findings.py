"""Say in plain words what a memory report means, and what to do about it.

The most urgent finding comes first. Shares of a nearly empty or idle shard mean nothing, and are omitted.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from redoubt_operator.kube.resources import Json
from redoubt_operator.kubectl.ages import format_duration
from redoubt_operator.kubectl.memory.report import OTHER, percent
from redoubt_operator.model.slots import SLOTS
from redoubt_operator.plan.scaling.slot_placement import SLOT_BYTES_MIN

FULL_PERCENT: Final = 90
FORECAST_S_MAX: Final = 7 * 86_400
NOTABLE_BYTES: Final = 1 << 20
NOTABLE_US: Final = 10_000
# Percentages of the cluster, of a prefix or of a shard.
LARGE_PERCENT: Final = 25
NO_TTL_PERCENT: Final = 50
LARGE_KEY_PERCENT: Final = 5
SKEW_MIN: Final = 1.25
PARTS: Final = {
    "indexBytes": ("Search indexes use", "Drop unused indexes or fields."),
    "clientBytes": ("Client buffers use", "Find the clients with CLIENT LIST."),
    "replicationBytes": ("Replication buffers use", "Check the replicas' lag with kubectl redoubt top."),
    "fragmentationBytes": ("Fragmentation takes", "The server compacts its heap when it needs the memory."),
}


def findings_of(report: Json) -> list[str]:
    """Return the findings for the result of `build_report`."""
    if not report["shards"]:
        return []
    return [*_forecast(report), *_prefixes(report), *_skew(report), *_keys(report), *_parts(report)]


def format_size(size_bytes: float) -> str:
    """Format bytes with a binary unit, as Kubernetes does."""
    for unit, shift in (("Ti", 40), ("Gi", 30), ("Mi", 20), ("Ki", 10)):
        if abs(size_bytes) >= 1 << shift:
            return f"{size_bytes / (1 << shift):.1f}{unit}"
    return f"{size_bytes:.0f}"


def used_percent(shard: Json) -> float:
    """Return a shard's usage of maxmemory, or 0 without a limit."""
    return percent(shard["datasetBytes"], shard["maxmemoryBytes"])


def _forecast(report: Json) -> Iterator[str]:
    shard = max(report["shards"], key=used_percent)
    growing = [one for one in report["shards"] if 0 < (one["secondsUntilFull"] or 0) < FORECAST_S_MAX]
    if used_percent(shard) < FULL_PERCENT:
        if not growing:
            return
        shard = min(growing, key=lambda one: one["secondsUntilFull"])
    text = f"Shard {shard['shard']} uses {used_percent(shard):.0f}% of maxmemory"
    if shard in growing and used_percent(shard) < 99:
        text += f", and will be full in about {format_duration(shard['secondsUntilFull'])}"
    if shard["evictionPolicy"].startswith("allkeys-"):
        yield f"{text}. A full cache evicts keys. kubectl redoubt status shows what more memory would gain."
    else:
        when = " once no key has a TTL" if shard["evictionPolicy"].startswith("volatile-") else ""
        yield f"{text}. A full shard refuses writes{when}. Delete keys, or add memory or shards."


def _prefixes(report: Json) -> Iterator[str]:
    for row in report["prefixes"]:
        if row["memoryPercent"] >= LARGE_PERCENT and row["prefix"] != OTHER and row["keys"] > 1:
            about = "about " if row["estimated"] else ""
            text = f"{row['prefix']} holds {about}{row['memoryPercent']:.0f}% of the data"
            if row["noTtlPercent"] >= NO_TTL_PERCENT:
                text += f", and {about}{row['noTtlPercent']:.0f}% of its keys have no TTL"
            yield f"{text}."


def _skew(report: Json) -> Iterator[str]:
    shard = max(report["shards"], key=lambda one: one["datasetBytes"])
    slot = shard["largestSlot"]
    if report["skew"] < SKEW_MIN or shard["datasetBytes"] < NOTABLE_BYTES or slot is None:
        return
    text = f"Shard {shard['shard']} holds {report['skew']:.1f} times the data of an average shard."
    if slot["shardPercent"] * report["skew"] > 100:
        yield (
            f"{text} About {slot['shardPercent']:.0f}% is in slot {slot['slot']}, which no resharding can "
            f"divide. Check the hash tag or the size of keys such as {slot['exampleKey']}."
        )
    elif sum(one["datasetBytes"] for one in report["shards"]) >= SLOT_BYTES_MIN * SLOTS:
        # With less data, a rebalance mostly counts slots, and would leave the skew.
        yield f"{text} Run kubectl redoubt rebalance."


def _keys(report: Json) -> Iterator[str]:
    for key in report["largestKeys"][:1]:
        if key["shardPercent"] >= LARGE_KEY_PERCENT and key["bytes"] >= NOTABLE_BYTES:
            yield (
                f"The {key['type']} {key['key']} holds {key['shardPercent']:.0f}% of shard {key['shard']}. "
                "Trim or split the key."
            )
    for key in report["busiestKeys"][:1]:
        if key["shardPercent"] >= LARGE_PERCENT and key["cpuMicroseconds"] >= NOTABLE_US:
            yield (
                f"The key {key['key']} takes {key['shardPercent']:.0f}% of the command time of shard "
                f"{key['shard']}. Split the key, or cache its value in the clients."
            )


def _parts(report: Json) -> Iterator[str]:
    for name, (subject, advice) in PARTS.items():
        shard = max(report["shards"], key=lambda one: one[name])
        if percent(shard[name], shard["maxmemoryBytes"]) >= LARGE_PERCENT:
            yield f"{subject} {format_size(shard[name])} on shard {shard['shard']}. {advice}"
