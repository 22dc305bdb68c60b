"""The truth check finds a status that is too green or too red, and accepts one that is late within limits."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace
from typing import Any

import pytest

from campaigns.truth import verdict
from campaigns.truth.probe import Member, replication_problems
from campaigns.truth.samples import Condition, Health, Problem, Sample, Trouble
from testbed.prometheus import shipped_rules

FOR_S = {"RedoubtShardWithoutMaster": 60.0, "RedoubtNotReady": 600.0, "RedoubtReplicaMissing": 300.0}
TRUE, FALSE = Condition("True", "Because"), Condition("False", "Because")
GREEN = {"Ready": TRUE, "ReplicationHealthy": TRUE, "Stalled": FALSE, "DataLost": FALSE, "Reconciling": FALSE}
RED = GREEN | {"Ready": FALSE, "ReplicationHealthy": FALSE}
OUTAGE = Health({Problem(Trouble.OUTAGE, "key"): "SET: MISCONF"})
NO_REPLICA = Health({Problem(Trouble.MISSING_REPLICA, "0"): "demo-0-0 has 0 of 1"})
NO_MASTER = frozenset({"RedoubtShardWithoutMaster"})
NOT_READY = frozenset({"RedoubtNotReady"})
NO_LEADER = frozenset({verdict.NO_LEADER})
Phase = tuple[int, dict[str, Any]]


def lasting(seconds: int, **fields: Any) -> Phase:
    return seconds, fields


def timeline(phases: Iterable[Phase]) -> list[Sample]:
    """Return one sample for each second. By default all is well, and the status says so."""
    each_second = [fields for seconds, fields in phases for _ in range(seconds)]
    none: frozenset[str] = frozenset()
    return [
        replace(Sample(at_s, Health(), GREEN, none, none, none, "operator-a", str(at_s)), **fields)
        for at_s, fields in enumerate(each_second)
    ]


def check(*phases: Phase) -> list[str]:
    return verdict.violations(timeline(phases), FOR_S)


def test_a_green_status_without_alerts_fails_during_an_outage() -> None:
    assert check(lasting(25, health=OUTAGE)) == [
        "writes or reads fail for 15 s (SET: MISCONF), but the status says Ready=True",
        "writes or reads fail for 20 s (SET: MISCONF), but no alert for it is pending",
    ]


def test_a_missing_replica_needs_its_own_condition_and_alert() -> None:
    assert check(lasting(25, health=NO_REPLICA, conditions=GREEN | {"Ready": FALSE}, alerts=NOT_READY)) == [
        "a replica is missing for 15 s (demo-0-0 has 0 of 1), but the status says ReplicationHealthy=True",
        "a replica is missing for 20 s (demo-0-0 has 0 of 1), but no alert for it is pending",
    ]


@pytest.mark.parametrize(("silent_s", "count"), [(15, 0), (16, 1)])
def test_the_status_has_15_seconds(silent_s: int, count: int) -> None:
    reported = lasting(20, health=OUTAGE, conditions=RED, alerts=NO_MASTER)
    assert len(check(lasting(silent_s, health=OUTAGE), reported)) == count


@pytest.mark.parametrize(("green_s", "count"), [(3, 0), (4, 1)])
def test_a_status_that_turns_green_too_early_fails_unless_it_is_a_blip(green_s: int, count: int) -> None:
    reported = lasting(20, health=OUTAGE, conditions=RED, alerts=NO_MASTER)
    assert len(check(reported, lasting(green_s, health=OUTAGE, alerts=NO_MASTER), reported)) == count


def test_short_problems_do_not_add_up() -> None:
    other_shard = Health({Problem(Trouble.MISSING_REPLICA, "1"): "demo-1-0 has 0 of 1"})
    first = lasting(14, health=NO_REPLICA)
    assert check(first, lasting(14, health=other_shard), first, lasting(1), first) == []


@pytest.mark.parametrize(("alerts", "due_s"), [(NO_MASTER | NOT_READY, 80), (NOT_READY, 620)])
def test_an_alert_must_fire_after_its_own_duration(alerts: frozenset[str], due_s: int) -> None:
    red = {"health": OUTAGE, "conditions": RED, "alerts": alerts}
    assert check(lasting(due_s, **red), lasting(10, **red, firing=alerts)) == []
    assert check(lasting(due_s + 10, **red)) == [
        f"writes or reads fail for {due_s} s (SET: MISCONF), but no alert for it fires"
    ]


def test_alerts_that_take_turns_must_fire_after_the_longest_duration() -> None:
    turns = [lasting(35, health=OUTAGE, conditions=RED, alerts=one) for one in (NO_MASTER, NOT_READY)]
    assert check(*turns * 9) == ["writes or reads fail for 620 s (SET: MISCONF), but no alert for it fires"]


def test_a_route_to_a_busy_replica_fails_whatever_the_status_says() -> None:
    busy = Health({Problem(Trouble.BAD_ROUTE, "replicas"): "GET: BUSY"})
    assert check(lasting(16, health=busy, conditions=RED)) == []
    assert check(lasting(17, health=busy, conditions=RED)) == [f"{Trouble.BAD_ROUTE} for 15 s (GET: BUSY)"]


@pytest.mark.parametrize(
    ("claims", "text"),
    [
        ({"conditions": GREEN | {"Ready": FALSE}}, "the status says Ready=False (Because)"),
        ({"conditions": GREEN | {"Stalled": TRUE}}, "the status says Stalled=True (Because)"),
        ({"conditions": GREEN | {"New": Condition("Unknown", "Why")}}, "the status says New=Unknown (Why)"),
        ({"blockers": frozenset({"NotAnswering"})}, "the status has the blocker NotAnswering"),
        ({"alerts": NOT_READY}, "the alert RedoubtNotReady is active"),
    ],
)
def test_every_report_must_end_within_30_seconds(claims: dict[str, Any], text: str) -> None:
    assert check(lasting(30, **claims), lasting(10)) == []
    assert check(lasting(40, **claims)) == [f"all was well for 30 s, but {text}"]


@pytest.mark.parametrize(
    "cause",
    [
        {"is_provoked": True},
        {"health": Health({Problem(Trouble.UNHEALTHY_MEMBER, "demo-0-2"): "no Pod IP"})},
        {"health": Health(members=frozenset({"a restarted server"}))},
    ],
)
def test_a_cause_restarts_the_calm_period(cause: dict[str, Any]) -> None:
    red = lasting(25, conditions=RED)
    assert check(red, lasting(1, conditions=RED, **cause), red) == []


def test_data_loss_stays_reported_and_a_past_outage_only_for_its_hold_time() -> None:
    alerts = frozenset({"RedoubtDataLost", "RedoubtLongOutage"})
    assert check(lasting(2000, conditions=GREEN | {"DataLost": TRUE}, alerts=alerts)) == [
        "all was well for 630 s, but the alert RedoubtLongOutage is active"
    ]


def test_a_new_leader_has_its_own_15_seconds() -> None:
    vacancy = lasting(25, health=OUTAGE, renewed="last", alerts=NO_LEADER)
    assert check(lasting(10, health=OUTAGE), vacancy, lasting(14, health=OUTAGE, leader="operator-b")) == []
    assert len(check(vacancy, lasting(18, health=OUTAGE, leader="operator-b"))) == 1


def test_a_missing_leader_is_no_excuse_without_its_alert_or_for_long() -> None:
    assert check(lasting(25, renewed="last")) == [
        "the operator had no leader for 20 s, without RedoubtOperatorWithoutLeader"
    ]
    assert check(lasting(62, renewed="last", alerts=NO_LEADER)) == ["the operator had no leader for 61 s"]


def test_a_slow_api_server_extends_the_deadline_by_four_writes() -> None:
    assert check(lasting(28, health=OUTAGE, api_delay_s=2.5)) == [
        "writes or reads fail for 25 s (SET: MISCONF), but the status says Ready=True"
    ]


def test_the_calm_is_measured_from_the_last_problem() -> None:
    assert verdict.calm_s(timeline([lasting(50), lasting(1, health=OUTAGE), lasting(12)])) == 10
    assert verdict.calm_s(timeline([lasting(50), lasting(1, health=OUTAGE)])) == 0


def test_the_coverage_counts_only_periods_that_were_long_enough() -> None:
    fired = lasting(20, health=OUTAGE, firing=NO_MASTER)
    phases = [fired, lasting(40), lasting(20, health=NO_REPLICA), lasting(10), lasting(5, health=OUTAGE)]
    assert verdict.coverage(timeline(phases)) == (
        "1 outages (1 with a firing alert), 1 missing replicas (0 with a firing alert) and 1 calm periods"
    )


def test_the_rules_name_only_shipped_alerts() -> None:
    held = {name for name in verdict.HOLD_S if name.startswith("Redoubt")}
    named = held.union({verdict.NO_LEADER}, *verdict.ALERTS.values())
    assert named - {rule["alert"] for rule in shipped_rules()} == set()


LINK = "ip=127.0.0.2,port=6379,state=online,offset=1,lag=0"
MASTER = Member("demo-0-0", "0", "127.0.0.1", {"role": "master", "slave0": LINK}, has_slots=True)
FOLLOWING = {"role": "slave", "master_host": "127.0.0.1", "master_link_status": "up"}
REPLICA = Member("demo-0-1", "0", "127.0.0.2", FOLLOWING)


@pytest.mark.parametrize(
    ("master", "replica", "troubles"),
    [
        (MASTER, REPLICA, []),
        (replace(MASTER, info={"role": "master"}), REPLICA, [Trouble.MISSING_REPLICA]),
        (
            MASTER,
            replace(REPLICA, info=FOLLOWING | {"master_link_status": "down"}),
            [Trouble.MISSING_REPLICA],
        ),
        (
            MASTER,
            replace(REPLICA, info={}, error="BUSY"),
            [Trouble.UNHEALTHY_MEMBER, Trouble.MISSING_REPLICA],
        ),
        (
            MASTER,
            replace(REPLICA, info=FOLLOWING | {"aof_last_write_status": "err"}),
            [Trouble.UNHEALTHY_MEMBER],
        ),
        (replace(MASTER, info={"role": "master"}, has_slots=False), REPLICA, []),
    ],
)
def test_a_replica_counts_if_both_ends_agree(
    master: Member, replica: Member, troubles: list[Trouble]
) -> None:
    assert [one.trouble for one in replication_problems([master, replica], 1)] == troubles
