"""`spec.archive`: a pod keeps every write, whatever happens to it, and people read how far it is."""

from __future__ import annotations

from dataclasses import replace
from itertools import permutations
from typing import Any

import pytest

from redoubt_operator.model.actions import CreatePod, DeletePod, RecordEvent
from redoubt_operator.model.timestamps import rfc3339
from redoubt_operator.plan.backup.archive import archive_lag
from redoubt_operator.resource.spec import InvalidSpec, read_spec
from redoubt_operator.resource.tls import Phase
from tests.redoubt_operator.views import phases
from tests.redoubt_operator.world import World

SMALL: dict[str, Any] = {"shards": 2, "replicasPerShard": 1, "storage": {"size": "1Gi"}}
STORE = {"s3": {"bucket": "backups", "credentialsSecretName": "store"}}
ARCHIVE = {"archive": {"store": STORE, "every": "2s"}}


def rounds(world: World, count: int) -> None:
    for _ in range(count):
        world.step()
        world.reconcile()


def words(world: World) -> str:
    pods = [one.manifest for one in world.log if isinstance(one, CreatePod)]
    [container] = next(one for one in reversed(pods) if one["metadata"]["name"] == "demo-archive")["spec"][
        "containers"
    ]
    return " ".join(container["args"])


def go(world: World, **progress: Any) -> None:
    """Have the pod say that it follows; it has everything until now."""
    assert world.archive is not None
    told = {"step": "Following", "archivedUntil": rfc3339(world.now_s), "reason": "", "trouble": ""}
    world.archive = replace(world.archive, ip="10.1.0.1", progress=told | progress)
    world.reconcile()


def archived(**spec: Any) -> World:
    """A cluster that runs, with an archive that goes on."""
    world = World({**SMALL, **ARCHIVE, **spec})
    rounds(world, 40)
    assert world.condition("Ready") == "True"
    go(world)
    assert world.condition("Archived") == "True"
    return world


def test_every_write_is_kept_as_soon_as_the_cluster_serves() -> None:
    world = World({**SMALL, **ARCHIVE})
    world.reconcile()
    assert world.archive is None and "no" not in world.status["archive"]["reason"]
    rounds(world, 40)
    assert world.archive is not None and world.condition("Archived") == "False"
    assert "--store s3://backups --user" not in words(world)  # `default` may log in
    assert "archive --report" in words(world) and "--every 2 --anew 86400 --keep 7" in words(world)
    assert words(world).count(":6379") == 4  # any of the members may be gone when it looks again
    go(world, archivedUntil="")
    assert world.status["archive"]["reason"] == "Copying" and "archivedUntil" not in world.status
    go(world)
    assert world.status["archivedUntil"] == rfc3339(world.now_s)
    assert world.status["archive"]["message"] == "Writes are archived to s3://backups every 2 s."


def test_how_far_it_is_costs_one_write_a_minute() -> None:
    world = archived()
    before = world.status
    for _ in range(5):
        world.now_s += 11
        go(world)
        assert world.status == before
    world.now_s += 11
    go(world)
    assert world.status["archivedUntil"] == rfc3339(world.now_s)


@pytest.mark.parametrize(
    ("exit_code", "report", "reason"),
    [
        (1, {"reason": "StoreForbidden", "message": "s3://backups: access denied"}, "StoreForbidden"),
        (75, {"reason": "SourceUnavailable", "message": "nobody answers"}, "SourceUnavailable"),
        (137, {}, "PodFailed"),
    ],
)
def test_a_failed_archiver_is_retried_without_limit(
    exit_code: int, report: dict[str, str], reason: str
) -> None:
    world = archived()
    for attempt in range(2, 12):
        assert world.archive is not None
        world.archive = replace(world.archive, exit_code=exit_code, report=report, progress={})
        world.reconcile()
        assert world.archive is None and world.status["archive"]["reason"] == reason
        assert world.condition("Archived") == "False" and world.condition("Ready") == "True"
        world.now_s += 61
        rounds(world, 1)
        assert world.archive is not None and world.archive.attempt == attempt
    go(world)
    assert world.condition("Archived") == "True"


def test_wrong_credentials_stay_visible_while_the_next_pod_starts() -> None:
    world = archived()
    assert world.archive is not None
    report = {"reason": "StoreForbidden", "message": "access denied"}
    world.archive = replace(world.archive, exit_code=1, report=report, progress={})
    world.reconcile()
    world.now_s += 61
    rounds(world, 3)
    assert world.archive is not None and world.status["archive"]["reason"] == "StoreForbidden"
    go(world)
    assert world.condition("Archived") == "True"


def test_a_terminated_archiver_pod_is_replaced_at_once() -> None:
    world = archived()
    assert world.archive is not None
    world.archive = replace(world.archive, exit_code=0, progress={})
    world.reconcile()
    assert world.archive is None
    world.reconcile()
    assert world.archive is not None


def test_the_archiver_restarts_only_when_its_own_spec_changes() -> None:
    world = archived()
    first = world.archive
    world.edit(config={"maxclients": "500"})
    rounds(world, 5)
    assert world.archive is first
    world.edit(archive={"store": STORE, "every": "1s"})
    rounds(world, 3)
    assert world.archive is not None and world.archive is not first and "--every 1 " in words(world)


def test_the_archiver_is_recreated_after_a_minute_without_its_source() -> None:
    world = archived()
    first = world.archive
    go(world, reason="SourceUnavailable", trouble="10.0.0.1:6379: no answer")
    assert world.condition("Archived") == "False" and world.archive is not None
    world.now_s += 50
    go(world, reason="SourceUnavailable", trouble="10.0.0.1:6379: no answer")
    assert world.archive is not None
    world.now_s += 11
    go(world, reason="SourceUnavailable", trouble="10.0.0.1:6379: no answer")
    rounds(world, 2)
    assert world.archive is not None and world.archive is not first


@pytest.mark.parametrize("knows_a_member", [True, False])
def test_an_archiver_with_only_old_addresses_is_recreated_at_once(knows_a_member: bool) -> None:
    world = archived()
    ip = world.observe().pods[0].ip if knows_a_member else "192.0.2.1"
    go(world, sources=[f"{ip}:6379"])
    assert world.archive is not None
    go(world, reason="SourceUnavailable", trouble="no answer", sources=[f"{ip}:6379"])
    assert (world.archive is not None) == knows_a_member


@pytest.mark.parametrize("replicas", [0, 1])
@pytest.mark.parametrize("modes", list(permutations(["Off", "Allowed", "Required"], 2)), ids="-".join)
def test_every_member_accepts_the_archiver_while_the_tls_mode_changes(
    modes: tuple[str, str], replicas: int
) -> None:
    world = archived(shards=1, replicasPerShard=replicas, tls={"mode": modes[0]})
    world.edit(tls={"mode": modes[1]})
    for _ in range(60):
        rounds(world, 1)
        refusing = Phase.PLAIN if "--cacert" in words(world) else Phase.REQUIRES
        assert world.archive is None or refusing not in phases(world)
    assert world.archive is not None and ("--cacert" in words(world)) == (modes[1] != "Off")


def test_a_lagging_archive_is_reported() -> None:
    world = archived()
    until = rfc3339(world.now_s)
    world.now_s += 121
    go(world, archivedUntil=until)
    assert world.condition("Archived") == "True"
    world.now_s += 2
    go(world, archivedUntil=until)
    assert world.status["archive"]["reason"] == "Behind"
    [event] = [
        one for one in world.log if isinstance(one, RecordEvent) and one.reason == "ArchiveInterrupted"
    ]
    assert event.because == "The archive in s3://backups is more than 120 s behind the cluster."


def test_the_archiver_stops_when_disabled_or_hibernated() -> None:
    world = archived()
    world.edit(hibernate=True)
    rounds(world, 30)
    assert world.archive is None and "archive" not in world.status and world.condition("Archived") is None
    world.edit(hibernate=False)
    rounds(world, 40)
    assert world.archive is not None
    world.edit(archive=None)
    rounds(world, 3)
    assert world.archive is None and "archive" not in world.status


def test_hibernation_stops_the_archive_pod_after_the_last_server() -> None:
    world = archived()
    world.edit(hibernate=True)
    before = len(world.log)
    rounds(world, 30)
    deleted = [one.pod for one in world.log[before:] if isinstance(one, DeletePod)]
    assert len(deleted) > 1 and [name for name in deleted if "archive" in name] == deleted[-1:]


def interruptions(world: World) -> list[str]:
    return [one.because for one in world.events if one.reason == "ArchiveInterrupted"]


def test_a_wake_up_while_the_archive_pod_stops_is_no_interruption() -> None:
    world = archived()
    stopping = replace(world.archive, progress={})
    world.edit(hibernate=True)
    for _ in range(30):
        rounds(world, 1)
        world.archive = stopping
    assert (world.condition("Hibernated"), world.condition("Archived")) == ("True", "False")
    world.edit(hibernate=False)
    rounds(world, 1)
    world.archive = None
    rounds(world, 40)
    go(world)
    assert (world.condition("Archived"), interruptions(world)) == ("True", [])


def test_the_warning_about_an_unresponsive_pod_names_the_cause() -> None:
    world = archived()
    world.archive = replace(world.archive, progress={})
    world.reconcile()
    [warning] = interruptions(world)
    assert warning.startswith("The archive Pod reports no progress.")


def span(from_s: float, until_s: float) -> dict[str, str]:
    return {"from": rfc3339(from_s), "until": rfc3339(until_s)}


def test_the_pod_gets_the_identity_and_the_retention() -> None:
    world = archived()
    assert f"--keep 7 --source {world.observe().meta.namespace}/demo --store" in words(world)
    world.edit(archive={"store": STORE, "retention": "30d", "pruneUnidentified": True})
    rounds(world, 3)
    assert "/demo --retention 2592000 --prune-unidentified --store" in words(world)


def test_ranges_gaps_and_warnings_are_written_with_the_update_of_each_minute() -> None:
    world = archived()
    began_s = world.now_s
    old = span(began_s - 900, began_s - 600)
    go(world, ranges=[old])
    before = world.status
    for step in range(6):
        assert world.status == before
        world.now_s += 11
        go(world, ranges=[old, span(began_s - 500, world.now_s)], warning=f"Delete {step} was refused.")
    assert world.status["recoverable"]["ranges"] == [old, span(began_s - 500, world.now_s)]
    assert world.status["recoverable"]["gaps"] == [span(began_s - 600, began_s - 500)]
    [condition] = [one for one in world.status["conditions"] if one["type"] == "Archived"]
    assert (condition["status"], condition["message"]) == (
        "True",
        "Writes are archived to s3://backups every 2 s. Warning: Delete 5 was refused.",
    )
    for warning in ("Delete 6 was refused.", ""):
        world.now_s += 60
        go(world, ranges=[span(began_s - 500, world.now_s)], warning=warning)
    assert "gaps" not in world.status["recoverable"] and "warning" not in world.status["archive"]
    events = [one for one in world.log if isinstance(one, RecordEvent) and one.reason == "ArchiveWarning"]
    assert [one.because for one in events] == ["Delete 5 was refused."]


def with_one_range() -> tuple[World, list[dict[str, str]]]:
    world = archived()
    world.now_s += 60
    ranges = [span(world.now_s - 500, world.now_s)]
    go(world, ranges=ranges)
    return world, ranges


def test_ranges_outlast_the_pod_and_hibernation() -> None:
    world, ranges = with_one_range()
    go(world, archivedUntil="", ranges=[], reason="StoreUnreachable", trouble="no answer")
    assert world.status["recoverable"]["ranges"] == ranges
    world.edit(hibernate=True)
    rounds(world, 30)
    assert world.archive is None and world.status["recoverable"]["ranges"] == ranges
    world.edit(archive=None)
    rounds(world, 3)
    assert "recoverable" not in world.status


def test_older_ranges_that_a_new_pod_finds_are_shown_at_once() -> None:
    world, ranges = with_one_range()
    ranges.insert(0, span(world.now_s - 900, world.now_s - 600))
    go(world, ranges=ranges)
    assert world.status["recoverable"]["ranges"] == ranges


def test_ranges_of_another_store_are_not_shown() -> None:
    world, _ = with_one_range()
    world.edit(archive={"store": {"claimName": "disk"}})
    world.reconcile()
    assert set(world.status["recoverable"]) == {"source", "store"} and "archivedUntil" not in world.status


def test_an_upgrade_replaces_only_the_archive_pod_and_remembers_unidentified_timelines() -> None:
    world = archived()
    assert world.archive is not None
    world.archive = replace(world.archive, revision="without --source")
    world.status = {name: value for name, value in world.status.items() if name != "recoverable"}
    until = world.status["archivedUntil"]
    world.log.clear()
    rounds(world, 5)
    created = [one.manifest["metadata"]["name"] for one in world.log if isinstance(one, CreatePod)]
    assert created == ["demo-archive"] and "--source " in words(world)
    world.now_s += 8 * 86_400
    go(world)
    assert world.status["recoverable"]["unidentifiedUntil"] == until
    world.edit(archive={"store": STORE, "pruneUnidentified": True})
    world.reconcile()
    assert "unidentifiedUntil" not in world.status["recoverable"]


def test_a_healthy_pod_that_dies_is_replaced_within_a_second_every_time() -> None:
    world = archived()
    for attempt in range(2, 9):
        assert world.archive is not None
        if attempt % 2:
            world.archive = replace(world.archive, progress={})  # The kubelet has not noticed yet.
            world.reconcile()
        world.archive = replace(world.archive, exit_code=137, progress={})
        world.reconcile()
        world.now_s += 1
        world.reconcile()
        assert world.archive is not None and world.archive.attempt == attempt
        go(world)


def test_the_lag_follows_the_pod_and_grows_without_it() -> None:
    def lag() -> tuple[float, float] | None:
        return archive_lag(read_spec({**SMALL, **ARCHIVE}), world.observe(), world.status, world.now_s)

    world = archived()
    world.now_s = float(int(world.now_s)) + 30
    go(world, archivedUntil=rfc3339(world.now_s - 3))
    assert lag() == (3, 2)
    world.archive = None
    world.now_s += 100
    assert lag() == (130, 2)
    world.edit(hibernate=True)
    rounds(world, 30)
    assert lag() is None


def test_a_restore_names_its_source_and_may_ask_for_the_latest_time() -> None:
    backup = {"time": "latest", "source": "shop/prod", "store": STORE}
    world = World({**SMALL, "bootstrap": {"backup": backup}})
    rounds(world, 12)
    [pod] = [one.manifest for one in world.log if isinstance(one, CreatePod) and "-restore" in str(one)]
    assert "--until latest --source=shop/prod --to" in " ".join(pod["spec"]["containers"][0]["args"])


def test_a_foreign_pod_with_the_archiver_name_is_left_alone() -> None:
    world = archived()
    assert world.archive is not None
    world.archive = theirs = replace(world.archive, owner_uid="uid-other")
    rounds(world, 3)
    assert world.archive is theirs and world.status["archive"]["reason"] == "NameTaken"


def test_a_new_cluster_can_begin_with_the_data_of_a_time() -> None:
    backup = {"time": "2026-01-31T14:05:00Z", "store": STORE}
    world = World({**SMALL, **ARCHIVE, "bootstrap": {"backup": backup}})
    rounds(world, 12)
    assert world.restore is not None and world.archive is None  # half of the data are nothing to keep
    [pod] = [one.manifest for one in world.log if isinstance(one, CreatePod) and "-restore" in str(one)]
    assert "--until 2026-01-31T14:05:00Z" in " ".join(pod["spec"]["containers"][0]["args"])
    world.restore = replace(world.restore, exit_code=0)
    rounds(world, 30)
    assert world.condition("Ready") == "True" and world.archive is not None


@pytest.mark.parametrize(
    ("spec", "fault"),
    [
        ({"archive": {"store": {}}}, "spec.archive.store: expected one of s3, gcs, azure and claimName"),
        ({"archive": {"store": STORE, "every": "0s"}}, "spec.archive.every: expected at least 1s"),
        ({"archive": {"store": STORE, "retention": "0d"}}, "spec.archive.retention: expected at least 1s"),
        ({"archive": {"store": STORE, "every": "1h", "anew": "1h"}}, "spec.archive.anew: expected more than"),
        (
            {"bootstrap": {"backup": {"store": STORE}}},
            "spec.bootstrap.backup: expected a name, a time or both",
        ),
        (
            {"bootstrap": {"backup": {"store": STORE, "time": "Tuesday"}}},
            "spec.bootstrap.backup.time: expected a time such as 2026-01-31T14:05:00Z, found 'Tuesday'",
        ),
    ],
)
def test_an_invalid_archive_spec_is_refused(spec: dict[str, Any], fault: str) -> None:
    found = read_spec({**SMALL, **spec})
    assert isinstance(found, InvalidSpec) and found.messages[0].startswith(fault)
