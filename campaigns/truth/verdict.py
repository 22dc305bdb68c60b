"""Decide from a series of samples whether the status and the alerts told the truth.

1. After 15 s of failing writes or of a missing replica, the conditions in `MUST_BE_FALSE` are not true.
2. After 5 s more, one of `ALERTS` is pending or firing. It fires when its `for` duration has passed.
3. The replicas' Service does not route to a Pod that refuses reads for 15 s.
4. After 30 s without a problem, no condition, blocker or alert reports one, except as `HOLD_S` allows.

An operator without a leader can report nothing. These periods therefore start again with each new leader.
Meanwhile `NO_LEADER` must become active instead, and a leader must return within `TAKEOVER_S`. A slow API
server extends each period by the time of `SLOW_WRITES` writes.

This module is pure.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Hashable, Iterator, Mapping, Sequence
from itertools import groupby
from typing import Final

from campaigns.truth.samples import Problem, Sample, Trouble

REPORT_S: Final = 15.0
CALM_S: Final = 30.0
ALERT_DELAY_S: Final = 5.0  # For a scrape and an evaluation on a busy machine.
BLIP_S: Final = 3.0
"""A claim must be wrong for this long. The operator can see a brief change that falls between two probes."""
LEASE_STALE_S: Final = 8.0  # A leader renews every second, plus the delay of a slow write.
TAKEOVER_S: Final = 60.0  # The Lease lasts 15 s. If a lost node had both operator Pods, they are replaced.
SLOW_WRITES: Final = 4  # The status waits for the writes of the running reconcile, and is a write itself.

NO_LEADER: Final = "RedoubtOperatorWithoutLeader"
MUST_BE_FALSE: Final = {Trouble.OUTAGE: ("Ready",), Trouble.MISSING_REPLICA: ("Ready", "ReplicationHealthy")}
ALERTS: Final = {
    Trouble.OUTAGE: (
        "RedoubtShardWithoutMaster",
        "RedoubtWritesBlocked",
        "RedoubtWritesRefused",
        "RedoubtPersistenceFails",
        "RedoubtNotReady",
    ),
    Trouble.MISSING_REPLICA: ("RedoubtReplicaMissing",),
}
BAD_IF_TRUE: Final = frozenset({"Stalled", "DataLost", "Evicting", "CertificateExpires"})
NEUTRAL: Final = frozenset({"Reconciling", "Paused", "Hibernated", "CopiesKept", "FaultTolerant"})
"""Conditions that say nothing about health. Every other condition must be true when all is well."""
HOLD_S: Final = {
    "DataLost": math.inf,
    "RedoubtDataLost": math.inf,
    "RedoubtCopiesKept": math.inf,
    "Evicting": 60.0,
    "MemoryHealthy": 60.0,
    "RedoubtEvicting": 60.0,
    "RedoubtEvictionsCostHits": 300.0,
    "RedoubtMemoryFillingUp": 900.0,
    "RedoubtMemoryLimitReached": 60.0,
    "RedoubtWritesThrottled": 60.0,
    "RedoubtPodsNotScraped": 300.0,
    "RedoubtLongOutage": 600.0,
    "RedoubtReconcileFails": 600.0,
    "RedoubtAvailabilityBurns": 1800.0,
}
"""How long a report outlasts its cause, from docs/reference/status.md and from the windows of the rules."""

Period = Sequence[Sample]


def violations(samples: Period, for_s: Mapping[str, float]) -> list[str]:
    """Describe each broken rule. `for_s` has the `for` duration of every shipped alert."""
    found: list[str] = []
    for period, has_leader in _leaderships(samples):
        if not has_leader:
            found += _judge_vacancy(period)
            continue
        for problem, lasting in _problems(period):
            found += _judge_problem(problem, lasting, for_s)
        for calm in _calm_periods(period):
            found += _judge_calm(calm)
    return found


def calm_s(samples: Period) -> float:
    """Return for how long all has been well at the end of the samples, under one leader."""
    *_, (period, has_leader) = _leaderships(samples)
    current = (one for one in _calm_periods(period) if has_leader and one[-1] is period[-2])
    return next(map(_span_s, current), 0.0)


def coverage(samples: Period) -> str:
    """Say how often each rule applied, because a run without long problems proves little."""
    periods = [period for period, has_leader in _leaderships(samples) if has_leader]
    problems = [(*problem, lasting) for period in periods for problem, lasting in _problems(period)]
    parts = []
    for trouble, name in ((Trouble.OUTAGE, "outages"), (Trouble.MISSING_REPLICA, "missing replicas")):
        # The probes of several keys share one outage.
        long = {
            one[-1].at_s: one for kind, _, one in problems if kind is trouble and _span_s(one) >= REPORT_S
        }
        fired = sum(any(each.firing & set(ALERTS[trouble]) for each in one) for one in long.values())
        parts.append(f"{len(long)} {name} ({fired} with a firing alert)")
    calm = sum(_span_s(one) >= CALM_S for period in periods for one in _calm_periods(period))
    return f"{', '.join(parts)} and {calm} calm periods"


# --- Periods --------------------------------------------------------------------------------------------


def _leaderships(samples: Period) -> Iterator[tuple[Period, bool]]:
    """Split the samples into the terms of the leaders and the vacancies between them."""
    vacant = {
        one.at_s
        for _, unrenewed in _runs(samples, lambda one: (one.leader, one.renewed))
        if _span_s(unrenewed) >= LEASE_STALE_S
        for one in unrenewed
    }
    for leader, period in _runs(samples, lambda one: None if one.at_s in vacant else one.leader):
        yield period, leader is not None


def _problems(period: Period) -> Iterator[tuple[Problem, Period]]:
    """Yield each problem with its samples, except the last, whose claims may postdate the recovery."""
    for problem in sorted({problem for one in period for problem in one.health.problems}):
        for is_present, run in _runs(period, lambda one: problem in one.health.problems):  # noqa: B023
            if is_present and len(run) > 1:
                yield problem, run[:-1]


def _calm_periods(period: Period) -> Iterator[Period]:
    """Yield the periods in which all is well, without the last sample, whose claims may postdate the calm."""
    runs = _runs(period, lambda one: None if one.is_provoked or one.health.problems else one.health.members)
    return (run[:-1] for members, run in runs if members is not None and len(run) > 1)


def _runs(samples: Period, key: Callable[[Sample], Hashable]) -> list[tuple[Hashable, Period]]:
    return [(value, list(run)) for value, run in groupby(samples, key)]


def _span_s(period: Period) -> float:
    return period[-1].at_s - period[0].at_s


# --- Rules ----------------------------------------------------------------------------------------------


def _judge_vacancy(period: Period) -> Iterator[str]:
    if _span_s(period) > TAKEOVER_S:
        yield f"the operator had no leader for {_span_s(period):.0f} s"
    if wrong := _first_wrong(period, REPORT_S + ALERT_DELAY_S, lambda one: NO_LEADER not in one.alerts):
        yield f"the operator had no leader for {wrong.at_s - period[0].at_s:.0f} s, without {NO_LEADER}"


def _judge_problem(problem: Problem, period: Period, for_s: Mapping[str, float]) -> Iterator[str]:
    def check(due_s: float, is_wrong: Callable[[Sample], bool], claim: str) -> list[str]:
        wrong = _first_wrong(period, due_s, is_wrong)
        if wrong is None:
            return []
        what = f"{problem.trouble} for {wrong.at_s - period[0].at_s:.0f} s"
        return [f"{what} ({wrong.health.problems[problem]}){claim}"]

    if problem.trouble is Trouble.BAD_ROUTE:
        yield from check(REPORT_S, lambda _: True, "")
    for name in MUST_BE_FALSE.get(problem.trouble, ()):
        yield from check(REPORT_S, _is_true(name), f", but the status says {name}=True")
    if names := frozenset(ALERTS.get(problem.trouble, ())):
        due_s = REPORT_S + ALERT_DELAY_S
        firing_s = due_s + _shortest_for_s(names, period, for_s)
        silent = check(due_s, lambda one: not one.alerts & names, ", but no alert for it is pending")
        yield from silent or check(
            firing_s, lambda one: not one.firing & names, ", but no alert for it fires"
        )


def _is_true(condition: str) -> Callable[[Sample], bool]:
    return lambda one: condition in one.conditions and one.conditions[condition].status == "True"


def _shortest_for_s(names: frozenset[str], period: Period, for_s: Mapping[str, float]) -> float:
    """Return the shortest `for` of the alerts that stayed active. If they took turns, return the longest."""
    late = [one.alerts for one in period if one.at_s - period[0].at_s >= REPORT_S + ALERT_DELAY_S]
    longest_s = max(for_s.get(name, 0.0) for name in names)
    return min((for_s.get(name, 0.0) for name in names.intersection(*late)), default=longest_s)


def _judge_calm(period: Period) -> Iterator[str]:
    for name in sorted({name for one in period for name in _complaints(one)}):
        due_s = CALM_S + HOLD_S.get(name, 0.0)
        if wrong := _first_wrong(period, due_s, lambda one: name in _complaints(one)):  # noqa: B023
            yield f"all was well for {wrong.at_s - period[0].at_s:.0f} s, but {_complaints(wrong)[name]}"


def _complaints(sample: Sample) -> dict[str, str]:
    """Describe the conditions, blockers and alerts that report a problem, by name."""
    conditions = {
        name: f"the status says {name}={one.status} ({one.reason})"
        for name, one in sample.conditions.items()
        if name not in NEUTRAL and one.status != ("False" if name in BAD_IF_TRUE else "True")
    }
    blockers = {name: f"the status has the blocker {name}" for name in sample.blockers}
    return conditions | blockers | {name: f"the alert {name} is active" for name in sample.alerts}


def _first_wrong(period: Period, due_s: float, is_wrong: Callable[[Sample], bool]) -> Sample | None:
    """Return the first sample from `due_s` into the period whose claim has been wrong for `BLIP_S`."""
    due_s += SLOW_WRITES * max(one.api_delay_s for one in period)
    late = (
        one
        for is_run_wrong, run in _runs(period, is_wrong)
        if is_run_wrong
        for one in run
        if one.at_s >= max(period[0].at_s + due_s, run[0].at_s + BLIP_S)
    )
    return next(late, None)
