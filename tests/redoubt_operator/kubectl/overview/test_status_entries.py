"""The overview's lines that come from a cluster's status."""

from __future__ import annotations

from typing import Any

import pytest

from redoubt_operator.kube.resources import Json
from redoubt_operator.kubectl.overview.entry import Detail, Entry, Tone
from redoubt_operator.kubectl.overview.status_entries import status_entries

NOW_S = 1_769_860_800.0  # 2026-01-31T12:00:00Z
OLDER = {"from": "2026-01-24T09:00:00Z", "until": "2026-01-29T08:00:00Z"}
NEWEST = {"from": "2026-01-29T09:00:00Z", "until": "2026-01-31T11:59:00Z"}


def only(**status: Any) -> Entry:
    [found] = status_entries(status, NOW_S)
    return found


def condition(type_: str, status: str, reason: str) -> list[Json]:
    return [{"type": type_, "status": status, "reason": reason, "message": "Why."}]


def test_a_healthy_cluster_has_no_entries() -> None:
    status = {"phase": "Running", "conditions": condition("SearchReady", "True", "IndexesBuilt")}
    assert status_entries(status, NOW_S) == []


@pytest.mark.parametrize("phase", ["Invalid", "FailingOver"])
def test_the_last_valid_spec_is_reported_in_any_phase(phase: str) -> None:
    found = only(phase=phase, blockers=[{"reason": "InvalidSpec"}])
    assert found == Entry("Spec", Tone.BAD, "Invalid. The last valid spec stays in effect.")


def test_a_cluster_without_any_valid_spec_is_reported_as_unattended() -> None:
    assert "neither repairs the cluster nor updates" in only(phase="Invalid").summary


def test_a_rebuild_names_the_slowest_members() -> None:
    members = [{"pod": "done"}, *({"pod": f"p{n}", "indexedPercent": 99 - n} for n in range(100))]
    assert only(shards=[{"members": members}]) == Entry(
        "Search indexes", Tone.WAITING, "Rebuilding: p99 at 0%, p98 at 1%, p97 at 2% and 97 more."
    )


def test_a_rebuild_without_progress_has_the_message_of_its_condition() -> None:
    assert only(conditions=condition("SearchReady", "False", "IndexesBuilding")).summary == "Why."


def test_replaced_volumes_are_shown_for_a_day() -> None:
    volumes = [
        {"claim": "a", "shard": 0, "reason": "NodeLost", "at": "2026-01-30T11:59:00Z"},
        {"claim": "b", "shard": 1, "reason": "NodeLost", "at": "2026-01-30T12:01:00Z"},
        {"claim": "c", "shard": 2, "reason": "FilesDamaged", "at": "2026-01-31T11:50:00Z"},
    ]
    assert only(replacedVolumes=volumes).summary == (
        "In shard 2 (FilesDamaged, 10m ago), shard 1 (NodeLost, 23h ago). "
        "Any remaining old claim has the label redoubt.dev/retired."
    )
    assert status_entries({"replacedVolumes": volumes[:1]}, NOW_S) == []


def test_the_recoverable_range_does_not_span_a_gap() -> None:
    found = only(
        conditions=condition("Archived", "True", "Archiving"), recoverable={"ranges": [OLDER, NEWEST]}
    )
    gap = "1 older range since 2026-01-24T09:00:00Z. The last gap starts at 2026-01-29T08:00:00Z."
    assert found == Entry(
        "Archive",
        Tone.GOOD,
        "Recoverable from 2026-01-29T09:00:00Z to 2026-01-31T11:59:00Z.",
        (Detail(Tone.NEUTRAL, gap),),
    )


@pytest.mark.parametrize(("reason", "tone"), [("StoreFull", Tone.BAD), ("Copying", Tone.WAITING)])
def test_an_archive_that_has_stopped_says_why_and_how_old_it_is(reason: str, tone: Tone) -> None:
    found = only(conditions=condition("Archived", "False", reason), recoverable={"ranges": [OLDER]})
    assert (found.tone, found.details) == (tone, (Detail(tone, f"Not archiving: {reason}: Why."),))
    assert found.summary.endswith("to 2026-01-29T08:00:00Z (2d ago).")


def test_an_archive_without_ranges_claims_no_start() -> None:
    assert only(recoverable={"store": "s3://backups"}).summary == "No recoverable range yet."
    found = only(archivedUntil=NEWEST["until"], archive={"warning": "Cannot prune."})
    assert found.summary == "Recoverable up to 2026-01-31T11:59:00Z."
    assert found.details == (Detail(Tone.WAITING, "Warning: Cannot prune."),)
