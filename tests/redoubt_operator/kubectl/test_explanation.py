"""`kubectl redoubt why`: what the operator does or waits for, out of the status and Events alone."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from redoubt_operator.kube.events import ClusterEvent
from redoubt_operator.kubectl.ages import format_duration
from redoubt_operator.kubectl.explanation import explain
from redoubt_operator.model.timestamps import seconds
from tests.redoubt_operator.fake_api import FakeApi
from tests.redoubt_operator.kubectl_command import CLUSTERS, command

NOW_S = seconds("2026-01-31T12:00:00Z") or 0.0


def condition(type_: str, status: str, reason: str, message: str, since: str = "11:57:00") -> dict[str, str]:
    at = f"2026-01-31T{since}Z"
    return {"type": type_, "status": status, "reason": reason, "message": message, "lastTransitionTime": at}


READY = condition("Ready", "True", "Serving", "all 16384 slots are served")
SETTLED = condition("Reconciling", "False", "Settled", "nothing has to change")
NOT_BLOCKED = condition("Stalled", "False", "NotBlocked", "nothing waits for a person")


def explained(*conditions: dict[str, str], events: tuple[ClusterEvent, ...] = (), **status: Any) -> list[str]:
    manifest = {
        "metadata": {"namespace": "shop", "name": "cache", "generation": 2},
        "status": {"observedGeneration": 2, "phase": "Running", "conditions": list(conditions), **status},
    }
    return [line.plain for line in explain(manifest, events, NOW_S, None)][1:]


def test_a_settled_cluster_has_no_blockers() -> None:
    assert explained(READY, SETTLED, NOT_BLOCKED) == ["The cluster is up to date and has no blockers."]


def test_unfinished_migrations_are_listed_with_their_failures() -> None:
    moving = condition("Reconciling", "True", "SlotsMove", "moving 7 slots from shard 0 to shard 3")
    moves = [
        {"from": 0, "to": 3, "slots": "0-6", "count": 7, "keys": 9, "state": "Moving"},
        {"from": 1, "to": 3, "slots": "9", "count": 1, "state": "Waiting", "failures": 2, "message": "full"}
        | {"retryAt": "later"},
        {"from": 2, "to": 3, "slots": "8", "count": 1, "state": "Moved"},
    ]
    assert explained(READY, moving, NOT_BLOCKED, moves=moves) == [
        "Reconciling for 3m: moving 7 slots from shard 0 to shard 3",
        "  Migration: 7 slots, 9 keys from shard 0 to shard 3: Moving",
        "  Migration: 1 slots from shard 1 to shard 3: Waiting, next attempt at later. Failure 2: full",
    ]


def test_a_stalled_cluster_shows_its_blocker_and_hint() -> None:
    unready = condition("Ready", "False", "SlotsNotServed", "5461 of 16384 slots are served", "11:00:00")
    repairing = condition("Reconciling", "True", "Repairing", "5461 of 16384 slots are served", "11:00:00")
    stalled = condition("Stalled", "True", "PodCannotStart", "pod cache-1-0 ...; correct spec.image")
    blockers = [
        {
            "reason": "PodCannotStart",
            "shard": 1,
            "evidence": "pod cache-1-0 ...",
            "hint": "correct spec.image",
        }
    ]
    assert explained(unready, stalled, repairing, blockers=blockers) == [
        "Not ready for 60m: 5461 of 16384 slots are served",
        "Reconciling for 60m: Repairing",
        "Stalled for 3m, action required:",
        "  shard 1: PodCannotStart: pod cache-1-0 ...",
        "    correct spec.image",
    ]


def test_a_stall_without_a_blocker_has_its_own_words() -> None:
    stalled = condition("Stalled", "True", "InvalidSpec", "spec.shards: 0 is too small")
    assert explained(READY, SETTLED, stalled) == [
        "Stalled for 3m, action required:",
        "  InvalidSpec: spec.shards: 0 is too small",
    ]


def test_pauses_switchovers_open_slots_and_notes_are_explained() -> None:
    paused = condition("Paused", "True", "Annotated", "annotation redoubt.dev/paused is true")
    full = condition("MemoryHealthy", "False", "NearlyFull", "memory is nearly used up in cache-0-0")
    assert explained(
        READY,
        SETTLED,
        NOT_BLOCKED,
        paused,
        full,
        blockers=[{"reason": "NodeDrains", "evidence": "node-1 is cordoned", "hint": ""}],
        lastSwitchover={"result": "Accepted", "message": "cache-0-1 takes over"},
        lastRebalance={"result": "Done", "message": "balanced"},
        openSlots=[{"pod": "cache-0-0", "slot": 7, "since": "2026-01-31T11:59:00Z"}],
        notes=["Nodes cannot be seen"],
    ) == [
        "Paused for 3m: annotation redoubt.dev/paused is true",
        "Blockers:",
        "  NodeDrains: node-1 is cordoned",
        "The requested switchover is in progress: cache-0-1 takes over",
        "MemoryHealthy is False for 3m: memory is nearly used up in cache-0-0",
        "Slot 7 has been open on cache-0-0 since 2026-01-31T11:59:00Z (CLUSTER SETSLOT)",
        "Note: Nodes cannot be seen",
    ]


def test_an_outdated_status_is_noted_first() -> None:
    assert explained() == ["The operator has not reconciled this cluster yet."]
    told = explained(READY, SETTLED, NOT_BLOCKED, observedGeneration=1)
    assert told[0] == "The operator has not reconciled the latest spec yet. This status may be outdated."


def test_the_last_events_follow() -> None:
    events = tuple(
        ClusterEvent(NOW_S + number, "Normal", "Pulled", "cache-0-0", f"event {number}", 1, str(number))
        for number in range(7)
    )
    told = explained(READY, SETTLED, NOT_BLOCKED, events=events)
    assert told[1] == "Recent Events:"
    assert [line[-7:] for line in told[3:]] == [f"event {number}" for number in range(2, 7)]


def test_why_works_without_permission_to_read_events(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    api = FakeApi()
    api.put(f"{CLUSTERS}/cache", {"metadata": {"generation": 2}, "status": {}})
    api.answers, api.answers_to, api.words = [(403, {})] * 2, "/events", "events is forbidden"
    ended = command(api, tmp_path, capsys, "why", "cache")
    assert ended.status == 0
    assert "The operator has not reconciled this cluster yet." in ended.output
    assert ended.output.splitlines()[-1].endswith("events is forbidden")


@pytest.mark.parametrize(
    ("duration_s", "text"), [(-5, "0s"), (119, "119s"), (120, "2m"), (7200, "2h"), (172_800, "2d")]
)
def test_durations_have_one_unit(duration_s: float, text: str) -> None:
    assert format_duration(duration_s) == text


def test_a_hibernated_cluster_does_not_miss_its_members() -> None:
    stopped = condition("Ready", "False", "Hibernated", "All Pods are stopped.")
    replicas = condition("ReplicationHealthy", "False", "ReplicasNotInSync", "Waiting for replicas.")
    lost = condition("DataLost", "True", "NoCopyLeft", "Shard 0 lost its data.")
    assert explained(stopped, replicas, lost, phase="Hibernated") == [
        "Not ready for 3m: All Pods are stopped.",
        "DataLost is True for 3m: Shard 0 lost its data.",
    ]
