"""The overview's lines about backups and schedules."""

from __future__ import annotations

from itertools import product

import pytest

from redoubt_operator.kube.resources import Json
from redoubt_operator.kubectl.overview.backups import backups_entry
from redoubt_operator.kubectl.overview.entry import Detail, Entry, Tone
from redoubt_operator.kubectl.overview.related import Listing
from redoubt_operator.plan.core.jobs import Phase
from redoubt_operator.runtime.backup_controller import backup_health
from tests.redoubt_operator.related_resources import HOUR_S, backup, schedule

NOW_S = 1_769_860_800.0  # 2026-01-31T12:00:00Z, nine hours after a run of the daily schedule.
TODAY = backup("today", NOW_S - 9 * HOUR_S + 60, schedule="nightly")
YESTERDAY = backup("yesterday", NOW_S - 33 * HOUR_S + 60, schedule="nightly")
FAILED = backup("today", NOW_S - 9 * HOUR_S, Phase.FAILED, "nightly", reason="StoreFull", message="No space.")


def shown(backups: list[Json], *schedules: Json) -> Entry:
    return backups_entry(Listing(tuple(backups)), Listing(schedules), NOW_S)


def test_healthy_backups_take_two_lines() -> None:
    backups = [YESTERDAY, TODAY]
    assert shown(backups, schedule("nightly", NOW_S, backups)) == Entry(
        "Backups",
        Tone.GOOD,
        "Last success 8h ago (today), 2 available.",
        (Detail(Tone.NEUTRAL, "Schedule nightly (0 3 * * * UTC): next backup in 15h."),),
    )


def test_no_backups_are_neither_good_nor_bad() -> None:
    assert shown([]) == Entry("Backups", Tone.NEUTRAL, "None.")


def test_a_failure_has_its_reason_and_makes_the_schedule_overdue() -> None:
    backups = [YESTERDAY, FAILED]
    found = shown(backups, schedule("nightly", NOW_S, backups))
    assert (found.tone, found.summary) == (Tone.BAD, "Last success 32h ago (yesterday), 1 available.")
    assert found.details == (
        Detail(Tone.BAD, "today failed 9h ago: StoreFull: No space."),
        Detail(Tone.BAD, "Schedule nightly (0 3 * * * UTC): overdue by 9h, next backup in 15h."),
    )


def test_a_failure_is_shown_exactly_while_its_alert_fires() -> None:
    kinds = list(product((Phase.COMPLETE, Phase.FAILED), ("", "nightly", "weekly", "deleted")))
    schedules = [schedule(name, NOW_S, [], suspend=True) for name in ("nightly", "weekly")]
    for history in product(kinds, repeat=3):
        backups = [backup(f"b{number}", NOW_S - 10 + number, *kind) for number, kind in enumerate(history)]
        is_firing = any(one.is_failed for one in backup_health(schedules, backups, NOW_S))
        assert (shown(backups, *schedules).tone is Tone.BAD) == is_firing, history


@pytest.mark.parametrize(
    ("phase", "status", "tone", "text"),
    [
        (Phase.RUNNING, {"progress": {"keys": 12}}, Tone.GOOD, "running for 5m: 12 keys so far."),
        (
            Phase.RUNNING,
            {"attempts": 2, "message": "Runs."},
            Tone.WAITING,
            "running for 5m: Attempt 2. Runs.",
        ),
        (Phase.RUNNING, {"reason": "PodWaits", "message": "x"}, Tone.WAITING, "running for 5m: PodWaits: x"),
        (Phase.PENDING, {"reason": "PodRefused", "message": "x"}, Tone.BAD, "pending for 5m: PodRefused: x"),
    ],
)
def test_an_unfinished_backup_shows_its_phase_and_duration(
    phase: Phase, status: Json, tone: Tone, text: str
) -> None:
    found = shown([backup("now", NOW_S - 300, phase, **status)])
    assert (found.summary, found.details) == ("No complete backup.", (Detail(tone, f"now has been {text}"),))


def test_resources_without_a_status_are_waiting() -> None:
    found = shown([backup("now", NOW_S - 5) | {"status": {}}], schedule("new", NOW_S, []) | {"status": {}})
    assert found.details == (
        Detail(Tone.WAITING, "now has been pending for 5s: Not reconciled yet."),
        Detail(Tone.WAITING, "Schedule new (0 3 * * * UTC) is not reconciled yet."),
    )


@pytest.mark.parametrize(
    ("spec", "tone", "text"),
    [
        ({"suspend": True}, Tone.WAITING, "Schedule nightly (0 3 * * * UTC) is suspended."),
        ({"timeZone": "CEST"}, Tone.BAD, "Schedule nightly is invalid: spec.timeZone: unknown time zone"),
        ({"backup": {"clusterName": "cache", "store": {}}}, Tone.BAD, "is invalid: spec.backup.store"),
    ],
)
def test_a_schedule_that_starts_no_backup_says_why(spec: Json, tone: Tone, text: str) -> None:
    found = shown([TODAY], schedule("nightly", NOW_S, [TODAY], **spec))
    assert found.tone is tone
    assert text in found.details[0].text


def test_hundreds_of_failures_take_four_lines() -> None:
    found = shown([backup(f"b{number}", NOW_S - 1000 + number, Phase.FAILED) for number in range(500)])
    assert [one.text.split()[0] for one in found.details] == ["b499", "b498", "b497", "497"]
    assert found.details[-1] == Detail(Tone.BAD, "497 more failed backups are not shown.")


@pytest.mark.parametrize(
    ("backups", "tone", "text"),
    [([TODAY], Tone.NEUTRAL, "last success 8h ago"), ([FAILED], Tone.BAD, "Backup today failed: No space.")],
)
def test_a_schedule_stands_in_for_backups_that_cannot_be_listed(
    backups: list[Json], tone: Tone, text: str
) -> None:
    found = backups_entry(Listing(note="No."), Listing((schedule("nightly", NOW_S, backups),)), NOW_S)
    assert (found.summary, found.tone) == ("No.", tone)
    assert text in found.details[0].text
