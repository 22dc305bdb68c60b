"""Compare the result of the autoscaler's last step with its prediction.

`status.autoscaling.lastStep` stores the prediction, so the comparison survives a restart of the operator.
Each trigger has a measure that growth should lower. More shards are judged by the share of the most loaded
master, because the total load may rise meanwhile. The autoscaler does not repeat growth that left the measure
unchanged, and it undoes a scale-down that costs the target hit ratio.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from enum import StrEnum
from typing import Any, Final

from redoubt_operator.model.timestamps import rfc3339, seconds
from redoubt_operator.plan.scaling.load import DAY_S, Load, Situation
from redoubt_operator.plan.scaling.size import Size, within_bounds
from redoubt_operator.resource import quantity

HELPFUL_SHARE: Final = 1 / 3  # Of the predicted gain.
MISS_RATIO_NOISE: Final = 0.03
# After growth without a gain, these changes of the measure indicate another workload.
MISS_RATIO_FALL: Final = 0.15
RELATIVE_CHANGE: Final = 0.3
# For this long after a step, a larger cache may still be filling, and the estimate of a smaller one is new.
PROBATION_S: Final = 3600
# In multiples of scaleDownDelay. Growth within a week proves a scale-down wrong, such as that of a weekend.
REVERSAL_PERIODS: Final = 7
HOLD_PERIODS: Final = 30
HOLD_S_MAX: Final = 90 * DAY_S


class Trigger(StrEnum):
    """The cause of a step."""

    MEMORY = "Memory"
    COMMANDS = "Commands"
    EVICTIONS = "Evictions"
    HIT_RATIO = "HitRatio"
    SURPLUS = "Surplus"


class Result(StrEnum):
    """The outcome of a step."""

    PENDING = "Pending"
    CONFIRMED = "Confirmed"
    NO_GAIN = "NoGain"


@dataclass(frozen=True, slots=True)
class Step:
    """A new size, with the predicted measure of its trigger if the result is in doubt."""

    size: Size
    trigger: Trigger
    reason: str
    expected: float | None = None


def measure(trigger: str, load: Load) -> float | None:
    """Return the value by which the steps of a trigger are judged."""
    match trigger:
        case Trigger.MEMORY:
            return load.largest_share(lambda one: one.used_memory_bytes)
        case Trigger.COMMANDS:
            return load.largest_share(lambda one: one.commands_per_s)
        case Trigger.EVICTIONS:
            return load.evicted_per_s
    return load.miss_ratio


def record_step(now: Situation, step: Step) -> None:
    """Store a step. Growth that reverses a scale-down suspends further scale-downs."""
    origin = {"fromShards": now.size.shards, "fromMemory": quantity.format_bytes(now.size.memory_bytes)}
    if _has_shrunk_lately(now) and step.trigger is Trigger.SURPLUS:
        origin = {name: _last(now)[name] for name in origin}  # A series of scale-downs is undone as a whole.
    elif _has_shrunk_lately(now):
        now.row["scaleDownAfter"] = rfc3339(
            now.now_s + min(HOLD_PERIODS * now.scaling.scale_down_delay_s, HOLD_S_MAX)
        )
    now.row["lastStep"] = {"trigger": step.trigger.value, **origin}
    if step.expected is not None:
        now.row["lastStep"] |= {
            "before": round(measure(step.trigger, now.load) or 0.0, 3),
            "expected": round(step.expected, 3),
            "result": Result.PENDING.value,
        }


def confirm_step(now: Situation, *, has_rates: bool) -> None:
    """Record that the last step has had its predicted effect.

    Memory needs no rates. Its step is judged at once, because later writes could hide the gain.
    """
    last = _last(now)
    value = measure(last.get("trigger", ""), now.load)
    if last.get("result") != Result.PENDING or value is None:
        return
    if not has_rates and last["trigger"] != Trigger.MEMORY:
        return
    if last["trigger"] in (Trigger.EVICTIONS, Trigger.SURPLUS) and _age_s(now) < PROBATION_S:
        return
    if value <= last["expected"] if last["trigger"] == Trigger.SURPLUS else _has_gained(last, value):
        now.row["lastStep"] = {**last, "result": Result.CONFIRMED.value}


def is_unconfirmed(now: Situation, trigger: Trigger) -> bool:
    """Return whether the last step had this trigger, and has not shown its effect."""
    last = _last(now)
    return last.get("trigger") == trigger and last.get("result") in (Result.PENDING, Result.NO_GAIN)


def is_futile(now: Situation, trigger: Trigger) -> bool:
    """Return whether this trigger has already caused growth that did not help, and record that result."""
    last, value = _last(now), measure(trigger, now.load)
    if not is_unconfirmed(now, trigger) or value is None:
        return False
    if last["result"] == Result.PENDING and _has_gained(last, value):
        return False
    fall = rise = RELATIVE_CHANGE * last["before"]
    if trigger is Trigger.HIT_RATIO:
        fall, rise = MISS_RATIO_FALL, MISS_RATIO_NOISE
    if not -fall < value - last["before"] < rise:
        return False
    now.row["lastStep"] = {**last, "result": Result.NO_GAIN.value}
    return True


def undoing_step(now: Situation) -> Step | None:
    """Return the step back to the previous size if a scale-down has lowered the hit ratio too far."""
    last, misses, allowed = _last(now), now.load.miss_ratio, now.target_miss_ratio
    if not _has_shrunk_lately(now) or misses is None or allowed is None or not now.load.evicted_per_s:
        return None
    expected = max(allowed, last.get("expected", 0.0))
    previous = within_bounds(
        now.scaling, Size(last["fromShards"], quantity.bytes_of(last["fromMemory"]) or 0)
    )
    if misses <= expected + MISS_RATIO_NOISE or previous == now.size:
        return None
    if _age_s(now) > PROBATION_S and now.target is not None and not now.target.would_gain(previous):
        return None  # The misses have another cause, such as a scan.
    reason = (
        f"After the scale-down, the hit ratio is {1 - misses:.0%} instead of at least {1 - expected:.0%}."
    )
    return Step(previous, Trigger.HIT_RATIO, reason)


def withdrawing_step(now: Situation, shards: int) -> Step | None:
    """Return the step back to the existing `shards`, if the last step is a scale-in that lacks headroom."""
    existing = within_bounds(now.scaling, Size(shards, now.size.memory_bytes))
    if _last(now).get("trigger") != Trigger.SURPLUS or existing.shards <= now.size.shards:
        return None
    return Step(existing, Trigger.MEMORY, "The data does not fit into fewer shards.")


def _has_gained(last: Mapping[str, Any], value: float) -> bool:
    return bool(last["before"] - value >= HELPFUL_SHARE * (last["before"] - last["expected"]))


def _has_shrunk_lately(now: Situation) -> bool:
    period_s = max(REVERSAL_PERIODS * now.scaling.scale_down_delay_s, PROBATION_S)
    return _last(now).get("trigger") == Trigger.SURPLUS and _age_s(now) < period_s


def _age_s(now: Situation) -> float:
    return now.now_s - (seconds(now.row.get("changedAt")) or 0.0)


def _last(now: Situation) -> Mapping[str, Any]:
    return now.row.get("lastStep") or {}
