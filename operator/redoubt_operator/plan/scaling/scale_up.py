"""Decide how a cluster answers too much load: with more memory, a rebalance, more shards or a warning.

Shards divide slots, but never one slot. Before adding shards, the autoscaler therefore checks whether one
slot causes the load, and whether the existing shards would suffice with other slots.
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from math import ceil
from typing import Final

from redoubt_operator.model.sample import Sample
from redoubt_operator.model.timestamps import rfc3339, seconds
from redoubt_operator.plan.core.conditions import CACHE_POLICIES
from redoubt_operator.plan.scaling.last_step import (
    MISS_RATIO_NOISE,
    Result,
    Step,
    Trigger,
    is_futile,
    is_unconfirmed,
    measure,
)
from redoubt_operator.plan.scaling.load import DAY_S, SCRAPES_PER_RATE, MemberLoad, Situation
from redoubt_operator.plan.scaling.size import GROWS_BY, STEP_BYTES, Size, memory_bounds
from redoubt_operator.resource.autoscaling import ScalingMode

GROWS_AT: Final = 0.80  # Of maxmemory. Leaves room for writes while the cluster scales.
INDIVISIBLE_SHARE: Final = 0.9  # One slot has this much of a shard's data, or of `commandsPerSecond`.
UNEVEN_AT: Final = 0.8  # A rebalance is enough if the average master is below this share of a threshold.
TRIAL_AFTER_S: Final = 300  # Without an estimate, a cache must miss its target for this long.
SYMPTOMS: Final = {
    Trigger.MEMORY: "relieve the fullest shard",
    Trigger.COMMANDS: "relieve the busiest shard",
    Trigger.EVICTIONS: "lower the eviction rate",
    Trigger.HIT_RATIO: "raise the hit ratio",
}


@dataclass(frozen=True, slots=True)
class Growth:
    """The answer to the load. `rebalance` is the reason for a rebalance."""

    step: Step | None = None
    rebalance: str = ""
    warning: str = ""


@dataclass(frozen=True, slots=True)
class _Pressure:
    """A trigger that applies, the step that it asks for, and the members that it concerns."""

    step: Step
    members: list[MemberLoad]
    is_uneven: bool = False


def scale_up(now: Situation, *, has_rates: bool) -> Growth:
    """Answer the first trigger that can be helped. Without `has_rates`, the rates predate the last change."""
    warning = ""
    for pressure in _pressures(now, has_rates=has_rates):
        growth = _answer(now, pressure)
        if growth.step is not None or growth.rebalance:
            return growth
        warning = warning or growth.warning
    return Growth(warning=warning)


def _pressures(now: Situation, *, has_rates: bool) -> Iterator[_Pressure]:
    scaling, load = now.scaling, now.load
    since = now.row.pop("evictingSince", None)
    limit = scaling.commands_per_second
    if has_rates and limit and (busy := _above(load.masters, _commands, limit)):
        reason = f"Pod {busy[0].pod} processes {busy[0].sample.commands_per_s:.0f} commands per second."
        step = _dividing(now, Step(_more_shards(now), Trigger.COMMANDS, reason))
        yield _Pressure(step, busy, _mean(now, _commands) < UNEVEN_AT * limit)
    limit = scaling.evictions_per_second
    evicting = _above(list(load.members), lambda one: one.evicted_per_s, limit or 0)
    if has_rates and limit and evicting:
        # A cache that has just filled its new memory shows only a part of its eviction rate.
        rate_s = SCRAPES_PER_RATE * now.spec.monitor.interval_seconds
        if not is_unconfirmed(now, Trigger.EVICTIONS) or _has_lasted(now, since, rate_s):
            reason = f"Pod {evicting[0].pod} evicts {load.evicted_per_s:.0f} keys per second."
            step = Step(_more_capacity(now), Trigger.EVICTIONS, reason, load.evicted_per_s / GROWS_BY)
            yield _Pressure(step, evicting)
    is_cache = now.spec.memory.eviction_policy in CACHE_POLICIES
    if not is_cache and (full := _above(list(load.members), _usage, GROWS_AT)):
        reason = f"Pod {full[0].pod} uses {_usage(full[0].sample):.0%} of maxmemory."
        step = _dividing(now, Step(_more_capacity(now), Trigger.MEMORY, reason))
        yield _Pressure(step, full, _mean(now, _usage) < UNEVEN_AT * GROWS_AT)
    if wanted := _estimated_step(now) or (_trial_step(now, since) if has_rates and evicting else None):
        yield _Pressure(wanted, evicting)


def _estimated_step(now: Situation) -> Step | None:
    if now.target is None or not now.target.curve.is_settled:
        return None
    size, reason = now.target.larger()
    misses, gain = now.load.miss_ratio, now.target.gain(size)
    expected = misses - gain if misses is not None and gain >= MISS_RATIO_NOISE else None
    return None if size == now.size else Step(size, Trigger.HIT_RATIO, reason, expected)


def _trial_step(now: Situation, since: str | None) -> Step | None:
    """Try more memory for a cache that misses its target and has no estimate, as with reads on replicas."""
    misses, allowed = now.load.miss_ratio, now.target_miss_ratio
    if now.target is not None or misses is None or allowed is None or misses <= allowed:
        return None
    if not _has_lasted(now, since, TRIAL_AFTER_S):
        return None
    reason = f"The hit ratio is {1 - misses:.0%}, and there is no estimate. The target is {1 - allowed:.0%}."
    return Step(_more_capacity(now), Trigger.HIT_RATIO, reason, misses - min(MISS_RATIO_NOISE, misses / 3))


def _answer(now: Situation, pressure: _Pressure) -> Growth:
    step = pressure.step
    slots = [_indivisible_slot(now, step.trigger, one.shard) for one in pressure.members]
    is_indivisible = bool(slots) and all(slots)
    if step.size.memory_bytes > now.size.memory_bytes:
        if is_indivisible and step.size.shards > now.size.shards:
            step = replace(step, size=replace(step.size, shards=now.size.shards), expected=None)
    elif is_indivisible:
        return Growth(warning=slots[0])
    elif pressure.is_uneven and _may_rebalance(now):
        return Growth(rebalance=step.reason)
    if step.size == now.size:
        return Growth()
    if step.expected is not None and is_futile(now, step.trigger):
        return Growth(
            warning=f"Scaling to {now.size} did not {SYMPTOMS[step.trigger]}, so the autoscaler does not "
            "grow further for this load. Find the cause with kubectl redoubt memory."
        )
    return Growth(step)


def _indivisible_slot(now: Situation, trigger: Trigger, shard: int) -> str:
    """Return a message if one slot causes the load of a shard. Changing numbers would cause status writes."""
    sample = next(one.sample for one in now.load.masters if one.shard == shard)
    if trigger is Trigger.COMMANDS:
        rate = sample.busiest_slot.share * sample.commands_per_s
        if rate >= INDIVISIBLE_SHARE * (now.scaling.commands_per_second or 0):
            return (
                f"Slot {sample.busiest_slot.slot} alone overloads shard {shard}, and more shards cannot "
                "divide a slot. Find the hot key with kubectl redoubt memory --hot-keys."
            )
    elif sample.largest_slot.share >= INDIVISIBLE_SHARE:
        return (
            f"Slot {sample.largest_slot.slot} holds almost all data of shard {shard}, and more shards cannot "
            "divide a slot. Find the hash tag or the large key with kubectl redoubt memory."
        )
    return ""


def _may_rebalance(now: Situation) -> bool:
    """Return whether the user lets the autoscaler move slots, and it has not tried that today."""
    moves_slots = now.scaling.shards is not None and now.scaling.mode is ScalingMode.APPLY
    moves_slots &= not now.is_hindered  # The request would wait, and hold up the growth.
    is_new = now.now_s - (seconds(now.row.get("rebalancedAt")) or 0.0) > DAY_S
    return moves_slots and is_new and (now.row.get("lastStep") or {}).get("result") != Result.NO_GAIN


def _dividing(now: Situation, step: Step) -> Step:
    """Add the prediction for more shards. More memory certainly lowers the usage."""
    share = measure(step.trigger, now.load)
    if share is None or step.size.shards == now.size.shards:
        return step
    return replace(step, expected=share * now.size.shards / step.size.shards)


def _more_capacity(now: Situation) -> Size:
    if now.scaling.memory is None or now.size.memory_bytes >= memory_bounds(now.scaling)[1]:
        return _more_shards(now)
    wanted = ceil(now.size.memory_bytes * GROWS_BY / STEP_BYTES) * STEP_BYTES
    return replace(now.size, memory_bytes=min(wanted, memory_bounds(now.scaling)[1]))


def _more_shards(now: Situation) -> Size:
    if now.scaling.shards is None or now.size.shards >= now.scaling.shards.max:
        return now.size
    return replace(now.size, shards=min(ceil(now.size.shards * GROWS_BY), now.scaling.shards.max))


def _has_lasted(now: Situation, since: str | None, duration_s: float) -> bool:
    since_s = seconds(since) or now.now_s
    now.row["evictingSince"] = rfc3339(since_s)
    return now.now_s - since_s >= duration_s


def _above(members: list[MemberLoad], value: Callable[[Sample], float], limit: float) -> list[MemberLoad]:
    """Return the members that exceed a limit, the highest first."""
    return sorted((one for one in members if value(one.sample) > limit), key=lambda one: -value(one.sample))


def _mean(now: Situation, value: Callable[[Sample], float]) -> float:
    return sum(value(one.sample) for one in now.load.masters) / len(now.load.masters)


def _commands(sample: Sample) -> float:
    return sample.commands_per_s


def _usage(sample: Sample) -> float:
    return sample.memory_share or 0.0
