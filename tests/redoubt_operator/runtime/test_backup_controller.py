"""Backups, schedules and the first data of a cluster: each step from what was seen, and what is told."""

from __future__ import annotations

import json
from dataclasses import replace
from datetime import UTC, datetime
from typing import Any

import pytest

from redoubt_operator.model.actions import CreatePod
from redoubt_operator.model.observation import JobPod
from redoubt_operator.model.timestamps import seconds
from redoubt_operator.observe import projection
from redoubt_operator.plan.backup.backups import Source, Step, next_step
from redoubt_operator.plan.backup.retention import expired_backups
from redoubt_operator.plan.backup.schedules import due_times, next_schedule_step
from redoubt_operator.plan.core.jobs import ATTEMPTS_MAX
from redoubt_operator.resource.backup import ScheduleSpec
from redoubt_operator.resource.spec import ClusterSpec, InvalidSpec, read_spec
from redoubt_operator.runtime.backup_controller import backup_health, read_backup, read_schedule, replaced_by
from redoubt_operator.telemetry.metrics import BackupHealth, Metrics
from tests.redoubt_operator.views import blockers, rounds
from tests.redoubt_operator.world import SMALL, World

NOW_S = 1_700_000_000.0
S3 = {"bucket": "backups", "prefix": "redoubt", "endpoint": "http://s3", "credentialsSecretName": "s3"}
SPEC = {"clusterName": "cache", "store": {"s3": S3}, "bandwidth": "50Mi", "encryptionSecretName": "age"}
CLUSTER = read_spec({})
assert isinstance(CLUSTER, ClusterSpec)
READY = Source(CLUSTER, "10.0.0.7")
RUNNING = JobPod("monday-backup", "pod", "1", "uid", 1, "10.0.0.9")


def backup(status: dict[str, Any] | None = None, **spec: Any) -> dict[str, Any]:
    meta = {"name": "monday", "namespace": "shop", "uid": "uid", "generation": 1}
    return {"kind": "RedoubtBackup", "metadata": meta, "spec": SPEC | spec, "status": status or {}}


def step(
    resource: dict[str, Any], work: JobPod | None = None, source: Source = READY, now_s: float = NOW_S
) -> Step:
    return next_step(resource, read_backup(resource), source, work, {}, ("old",), "operator:1", now_s)


def ended(exit_code: int, **report: Any) -> JobPod:
    return replace(RUNNING, exit_code=exit_code, report=report)


def condition(status: Any, type_: str) -> tuple[str, str]:
    [found] = [one for one in status["conditions"] if one["type"] == type_]
    return found["status"], found["reason"]


def credential_files(pod: Any) -> dict[str, str]:
    """Map each file in `--credentials-dir` to its Secret, and check that no variable holds a credential."""
    [container] = pod["containers"]
    assert [one["name"] for one in container["env"]] == ["POD_IP"]
    path = container["args"][container["args"].index("--credentials-dir") + 1]
    [name] = [one["name"] for one in container["volumeMounts"] if one["mountPath"] == path]
    [sources] = [one["projected"]["sources"] for one in pod["volumes"] if one["name"] == name]
    return {item["path"]: one["secret"]["name"] for one in sources for item in one["secret"]["items"]}


def test_a_backup_pod_has_minimal_privileges() -> None:
    begun = step(backup())
    assert begun.create is not None and begun.status["attempts"] == 1
    pod = begun.create["spec"]
    [container] = pod["containers"]
    line = " ".join(container["args"])
    assert line.startswith("create --report /run/redoubt-report --progress-host $(POD_IP) ")
    assert "--progress-port 9121 --name monday --id uid" in line
    assert "--from 10.0.0.7:6379 --bandwidth 52428800 --key /etc/redoubt-key/key" in line
    assert "--store s3://backups/redoubt --endpoint http://s3" in line
    assert credential_files(pod) == {
        "AWS_ACCESS_KEY_ID": "s3",
        "AWS_SECRET_ACCESS_KEY": "s3",
        "AWS_SESSION_TOKEN": "s3",
    }
    assert pod["automountServiceAccountToken"] is False and pod["restartPolicy"] == "Never"
    assert pod["securityContext"]["runAsNonRoot"] and container["securityContext"]["readOnlyRootFilesystem"]
    assert begun.create["metadata"]["ownerReferences"][0]["uid"] == "uid"


@pytest.mark.parametrize(
    ("store", "line", "keys"),
    [
        (
            {"gcs": {"bucket": "backups", "credentialsSecretName": "google"}},
            "--store gs://backups",
            {"GOOGLE_SERVICE_ACCOUNT_KEY"},
        ),
        (
            {"azure": {"container": "backups", "prefix": "/shop/", "credentialsSecretName": "azure"}},
            "--store az://backups/shop",
            {"AZURE_STORAGE_ACCOUNT_NAME", "AZURE_STORAGE_ACCOUNT_KEY", "AZURE_STORAGE_SAS_TOKEN"},
        ),
    ],
)
def test_each_kind_of_bucket_gets_its_own_credentials(
    store: dict[str, Any], line: str, keys: set[str]
) -> None:
    begun = step(backup(store=store))
    assert begun.create is not None
    [container] = begun.create["spec"]["containers"]
    assert line in " ".join(container["args"])
    assert credential_files(begun.create["spec"]).keys() == keys


def test_a_pod_takes_a_role_by_a_token_for_nothing_else() -> None:
    role = {"arn": "arn:role", "serviceAccountName": "backups", "tokenEndpoint": "https://sts"}
    begun = step(backup(store={"s3": {"bucket": "backups", "role": role}}))
    assert begun.create is not None
    pod = begun.create["spec"]
    [token] = [one["projected"]["sources"] for one in pod["volumes"] if "projected" in one]
    assert [one["serviceAccountToken"]["audience"] for one in token] == ["sts.amazonaws.com"]
    assert (pod["serviceAccountName"], pod["automountServiceAccountToken"]) == ("backups", False)
    assert {one["name"]: one["value"] for one in pod["containers"][0]["env"][1:]} == {
        "AWS_ROLE_ARN": "arn:role",
        "AWS_WEB_IDENTITY_TOKEN_FILE": "/etc/redoubt-store-token/token",
        "AWS_STS_ENDPOINT": "https://sts",
    }


def test_a_backup_waits_for_its_cluster() -> None:
    waiting = step(backup(), source=Source(missing="no member of cache is ready"))
    assert waiting.create is None and waiting.status["attempts"] == 0
    assert (waiting.status["phase"], waiting.status["message"]) == ("Pending", "no member of cache is ready")


def test_a_pod_that_has_ended_well_completes_the_backup_and_goes() -> None:
    report = {"reason": "", "name": "monday", "keys": 5, "shards": 3, "verifiedKeys": 5, "deleted": ["old"]}
    done = step(backup({"phase": "Running", "attempts": 1}, verify="Restore"), ended(0, **report))
    assert done.status["message"] == "Backed up 5 keys from 3 shards." and done.status["deleted"] == ["old"]
    assert condition(done.status, "Ready") == ("True", "Complete")
    assert condition(done.status, "Verified") == ("True", "Loaded")
    assert (
        done.event == ("Normal", "BackupComplete", "Backed up 5 keys from 3 shards.") and done.delete is None
    )
    after = step(backup(dict(done.status), verify="Restore"), ended(0, **report))
    assert after.delete is not None and after.event is None and after.status == done.status
    gone = step(backup(dict(done.status), verify="Restore"))
    assert gone.create is None and gone.status == {**done.status, "podDeleted": True}


@pytest.mark.parametrize(
    ("exit_code", "report"), [(0, {"deleted": ["old"]}), (75, {"reason": "StoreFailed"})]
)
def test_a_second_pod_deletes_the_expired_backups_once(exit_code: int, report: dict[str, Any]) -> None:
    done = step(backup({"phase": "Running", "attempts": 1}), ended(0))
    pruning = step(backup(dict(done.status)))
    assert pruning.create is not None and pruning.status == done.status
    words = pruning.create["spec"]["containers"][0]["args"]
    assert words[0] == "prune" and "old" in words and "--key" not in words
    assert step(backup(dict(done.status)), replace(RUNNING, attempt=2)) == Step(done.status)
    pruned = step(backup(dict(done.status)), replace(ended(exit_code, **report), attempt=2))
    assert pruned.delete is not None
    expected = {**done.status, "deleted": report.get("deleted", []), "podDeleted": True}
    assert step(backup(dict(pruned.status))) == Step(expected)


def test_trouble_that_may_pass_is_tried_again_and_ever_later() -> None:
    status: dict[str, Any] = {}
    now_s, pauses = NOW_S, []
    for attempt in range(1, ATTEMPTS_MAX):
        begun = step(backup(status), now_s=now_s)
        assert begun.create is not None and begun.status["attempts"] == attempt
        work = replace(ended(75, reason="StoreUnreachable", message="no answer"), attempt=attempt)
        failed = step(backup(dict(begun.status)), work, now_s=now_s)
        assert failed.delete == work and condition(failed.status, "Stalled") == ("False", "NotBlocked")
        status = dict(failed.status)
        assert step(backup(status), now_s=now_s).create is None
        pauses.append((seconds(status["retryAt"]) or 0) - now_s)
        now_s += pauses[-1]
    assert pauses == [5, 10, 20, 40]
    last = step(backup(status), now_s=now_s)
    work = replace(ended(75, reason="StoreUnreachable", message="no answer"), attempt=ATTEMPTS_MAX)
    over = step(backup(dict(last.status)), work, now_s=now_s)
    assert condition(over.status, "Stalled") == ("True", "StoreUnreachable")
    assert over.event == ("Warning", "BackupFailed", "StoreUnreachable: no answer")


def test_trouble_that_stays_ends_the_backup_at_once() -> None:
    over = step(backup({"phase": "Running", "attempts": 1}), ended(1, reason="StoreForbidden", message="no"))
    assert (over.status["phase"], over.status["reason"]) == ("Failed", "StoreForbidden")


@pytest.mark.parametrize(
    ("spec", "source", "reason"),
    [({"store": {}}, READY, "InvalidSpec"), ({}, replace(READY, uid="copy", is_copy=True), "BackupExists")],
)
def test_a_backup_that_fails_without_a_pod_gets_one_event(
    spec: dict[str, Any], source: Source, reason: str
) -> None:
    resource = backup(**spec)
    resource["metadata"]["labels"] = {"redoubt.dev/schedule": "nightly"}
    failed = step(resource, source=source)
    assert failed.create is None and condition(failed.status, "Stalled") == ("True", reason)
    assert failed.event == ("Warning", "BackupFailed", f"{reason}: {failed.status['message']}")
    assert step(resource | {"status": failed.status}, source=source).event is None


def test_an_operator_that_ended_between_pod_and_status_finds_its_pod() -> None:
    found = step(backup({"phase": "Pending", "attempts": 0}), RUNNING)
    assert found.create is None and (found.status["phase"], found.status["attempts"]) == ("Running", 1)


def test_a_foreign_pod_with_the_backup_name_is_left_alone() -> None:
    taken = step(backup(), replace(RUNNING, owner_uid="another"))
    assert taken.create is None and taken.delete is None and taken.status["reason"] == "NameTaken"


@pytest.mark.parametrize(
    ("store", "expected"),
    [({}, "found none"), ({"s3": S3, "claimName": "disk"}, "found 2")],
)
def test_a_store_is_one_thing(store: dict[str, Any], expected: str) -> None:
    spec = read_backup(backup(store=store))
    assert isinstance(spec, InvalidSpec) and spec.messages == (
        f"spec.store: expected one of s3, gcs, azure and claimName, {expected}",
    )
    assert condition(step(backup(store=store)).status, "Stalled") == ("True", "InvalidSpec")


def test_the_result_of_a_job_pod_comes_from_its_termination_message() -> None:
    terminated = {"exitCode": 75, "reason": "Error", "message": json.dumps({"reason": "SlotsMove"})}
    pod = {
        "metadata": {
            "name": "x",
            "uid": "u",
            "annotations": {"redoubt.dev/attempt": "2"},
            "ownerReferences": [{"uid": "owner", "controller": True}],
        },
        "status": {"containerStatuses": [{"name": "backup", "state": {"terminated": terminated}}]},
    }
    found = projection.job_pod(pod)
    assert (found.attempt, found.owner_uid, found.exit_code) == (2, "owner", 75)
    assert found.report == {"reason": "SlotsMove"}
    pod["status"] = {"phase": "Failed", "reason": "Evicted", "message": "the node was low on memory"}
    found = projection.job_pod(pod)
    assert (found.exit_code, found.report, found.problem) == (1, {}, "the node was low on memory")


def schedule(status: dict[str, Any] | None = None, **spec: Any) -> dict[str, Any]:
    meta = {"name": "nightly", "namespace": "shop", "uid": "s", "generation": 1}
    meta["creationTimestamp"] = "2024-01-01T00:00:00Z"
    wanted = {"schedule": "0 3 * * *", "backup": SPEC, **spec}
    return {"kind": "RedoubtBackupSchedule", "metadata": meta, "spec": wanted, "status": status or {}}


def at(text: str) -> float:
    return datetime.fromisoformat(text).replace(tzinfo=UTC).timestamp()


def made(day: int, phase: str = "Complete", **status: Any) -> dict[str, Any]:
    moment = f"2024-01-{day:02}T03:00:00Z"
    one = backup({"phase": phase, "finishedAt": moment, "reason": "StoreFull", "message": "full", **status})
    one["metadata"] = one["metadata"] | {"name": f"nightly-{day:02}", "creationTimestamp": moment}
    return one


def test_a_missed_night_is_made_up_for_once_and_named_after_its_time() -> None:
    resource = schedule()
    spec = read_schedule(resource)
    due = next_schedule_step(resource, spec, [], at("2024-01-05T12:00:00"))
    assert due.create is not None and due.create["metadata"]["name"] == "nightly-20240105-030000"
    assert due.create["metadata"]["labels"]["redoubt.dev/schedule"] == "nightly"
    assert due.status["lastScheduledAt"] == "2024-01-05T03:00:00Z"
    assert due.status["nextAt"] == "2024-01-06T03:00:00Z"
    assert next_schedule_step(schedule(dict(due.status)), spec, [], at("2024-01-05T12:00:03")).create is None
    often = read_schedule(schedule(schedule="* * * * *"))
    assert isinstance(often, ScheduleSpec)
    noon_s = at("2024-01-05T12:00:00")
    assert due_times(often, at("2020-01-01T00:00:00"), noon_s) == (noon_s, noon_s + 60)


def test_no_backup_is_begun_while_one_runs_or_the_schedule_is_suspended() -> None:
    noon_s = at("2024-01-05T12:00:00")
    busy = next_schedule_step(schedule(), read_schedule(schedule()), [made(4, "Running")], noon_s)
    assert busy.create is None and busy.status["active"] == "nightly-04"
    resource = schedule(suspend=True)
    held = next_schedule_step(resource, read_schedule(resource), [], noon_s)
    assert held.create is None and condition(held.status, "Ready") == ("True", "Suspended")


@pytest.mark.parametrize(
    ("reason", "is_corrected", "now", "is_deleted"),
    [
        ("PodWaits", True, "2024-01-05T03:00:00", True),
        ("PodRefused", True, "2024-01-05T03:00:00", True),
        ("PodWaits", True, "2024-01-05T02:59:00", False),
        ("PodWaits", False, "2024-01-05T03:00:00", False),
        ("Running", True, "2024-01-05T03:00:00", False),
    ],
)
def test_a_corrected_schedule_replaces_a_backup_that_cannot_start(
    reason: str, is_corrected: bool, now: str, is_deleted: bool
) -> None:
    wanted = SPEC | {"store": {"claimName": "disk"}} if is_corrected else SPEC
    resource = schedule({"lastScheduledAt": "2024-01-04T03:00:00Z"}, backup=wanted)
    stuck = made(4, "Running", reason=reason)
    step = next_schedule_step(resource, read_schedule(resource), [stuck], at(now))
    assert (step.create, step.delete) == (None, (stuck,) if is_deleted else ())
    after = next_schedule_step(resource | {"status": step.status}, read_schedule(resource), [], at(now))
    assert (after.create is not None) == now.endswith("03:00:00")


def test_a_schedule_follows_the_clocks_of_its_zone() -> None:
    spec = read_schedule(schedule(timeZone="Europe/Berlin"))
    assert isinstance(spec, ScheduleSpec)
    winter, summer = at("2024-03-30T01:59:00"), at("2024-03-31T12:00:00")
    assert due_times(spec, winter, winter) == (0.0, at("2024-03-30T02:00:00"))
    assert due_times(spec, summer, summer) == (0.0, at("2024-04-01T01:00:00"))


def test_retention_applies_keep_last_and_keep_for() -> None:
    backups = [made(day) for day in range(1, 9)]
    now_s = at("2024-01-08T03:00:00")
    for keep, expected in (
        ({"keepLast": 3}, ["01", "02", "03", "04", "05"]),
        ({"keepLast": 3, "keepFor": "4d"}, ["01", "02", "03"]),
        ({"keepLast": 9}, []),
    ):
        resource = schedule(**keep)
        spec = read_schedule(resource)
        assert isinstance(spec, ScheduleSpec)
        assert expired_backups(resource, spec, backups, now_s) == tuple(f"nightly-{day}" for day in expected)


def test_retention_ignores_backups_in_a_previous_store() -> None:
    resource = schedule(keepLast=1, backup=SPEC | {"store": {"claimName": "disk"}})
    spec = read_schedule(resource)
    assert isinstance(spec, ScheduleSpec)
    assert expired_backups(resource, spec, [made(1), made(2)], NOW_S) == ()


def test_a_schedule_that_now_names_another_cluster_keeps_the_backups_of_the_former() -> None:
    resource = schedule(keepLast=1, backup=SPEC | {"clusterName": "staging"})
    spec = read_schedule(resource)
    assert isinstance(spec, ScheduleSpec)
    assert expired_backups(resource, spec, [made(1), made(2)], at("2024-01-08T03:00:00")) == ()


def scheduled(day: int, phase: str = "Complete", name: str = "nightly") -> dict[str, Any]:
    one = made(day, phase)
    one["metadata"]["labels"] = {"redoubt.dev/schedule": name}
    return one


def test_a_backup_deletes_only_backups_of_its_own_schedule_cluster_and_store() -> None:
    now_s, new = at("2024-01-08T03:00:00"), scheduled(8)
    backups = [scheduled(1), scheduled(2, name="weekly"), made(3), new]
    assert replaced_by(new, schedule(keepLast=1), backups, now_s) == ("nightly-01",)
    for other in ({"store": {"claimName": "disk"}}, {"clusterName": "staging"}):
        assert replaced_by(new | {"spec": SPEC | other}, schedule(keepLast=1), backups, now_s) == ()


@pytest.mark.parametrize(
    ("newest", "spec", "now", "is_failed", "overdue_s"),
    [
        ([], {}, "2024-01-03T02:59:00", False, 0),
        ([scheduled(3, "Pending")], {}, "2024-01-03T05:00:00", False, 7200),
        ([scheduled(3, "Failed")], {}, "2024-01-04T04:00:00", True, 90_000),
        ([], {"suspend": True}, "2024-01-09T00:00:00", False, 0),
        ([], {"timeZone": "Mars/Base"}, "2024-01-03T00:00:00", True, None),
    ],
)
def test_a_schedule_reports_failed_and_overdue_backups(
    newest: list[dict[str, Any]], spec: dict[str, Any], now: str, is_failed: bool, overdue_s: float | None
) -> None:
    resource = schedule({"lastSuccessfulAt": "2024-01-02T03:00:00Z"}, **spec)
    found = backup_health([resource], [scheduled(1, "Failed"), scheduled(2), *newest], at(now))
    assert found == [BackupHealth("shop", "cache", "nightly", is_failed, at("2024-01-02T03:00"), overdue_s)]


def test_a_schedule_that_never_succeeded_is_overdue_from_its_first_time() -> None:
    found = backup_health([schedule()], [], at("2024-01-01T04:00:00"))
    assert found == [BackupHealth("shop", "cache", "nightly", False, 0, 3600)]


def test_any_later_backup_clears_the_failure_of_a_manual_one() -> None:
    for day, is_failed in ((1, True), (3, False)):
        found = backup_health([schedule()], [made(2, "Failed"), scheduled(day)], NOW_S)
        assert found[1:] == [BackupHealth("shop", "cache", "", is_failed, 0)]


def test_backup_series_are_exported_until_their_resources_are_gone() -> None:
    def series() -> list[str]:
        lines = metrics.render().decode().splitlines()
        return [line.removeprefix("redoubt_operator_backup_") for line in lines if "schedule=" in line]

    metrics = Metrics()
    metrics.set_backup_health(
        [BackupHealth("a", "b", "c", False, 17, 5), BackupHealth("a", "b", "", True, 0)]
    )
    assert series() == [
        'failed{cluster="b",namespace="a",schedule="c"} 0.0',
        'failed{cluster="b",namespace="a",schedule=""} 1.0',
        'last_success_timestamp_seconds{cluster="b",namespace="a",schedule="c"} 17.0',
        'overdue_seconds{cluster="b",namespace="a",schedule="c"} 5.0',
    ]
    metrics.set_backup_health([])
    assert series() == []


def test_a_schedule_removes_deleted_backups_and_reports_a_failure() -> None:
    backups = [made(1), made(2, deleted=["nightly-01"]), made(3, "Failed")]
    found = next_schedule_step(schedule(), read_schedule(schedule()), backups, at("2024-01-03T04:00:00"))
    assert [one["metadata"]["name"] for one in found.delete] == ["nightly-01"]
    assert condition(found.status, "Stalled") == ("True", "StoreFull")
    assert found.status["message"].startswith("Backup nightly-03 failed: full. The next backup starts at ")


@pytest.mark.parametrize(
    ("spec", "expected"),
    [
        ({"schedule": "0 3 31 2 *"}, "spec.schedule: '0 3 31 2 *' is not a cron expression that ever runs"),
        ({"schedule": "often"}, "spec.schedule: 'often' is not a cron expression that ever runs"),
        ({"timeZone": "Mars/Base"}, "spec.timeZone: unknown time zone 'Mars/Base'"),
    ],
)
def test_an_invalid_schedule_is_refused(spec: dict[str, Any], expected: str) -> None:
    resource = schedule(**spec)
    found = read_schedule(resource)
    assert isinstance(found, InvalidSpec) and found.messages[0].startswith(expected)
    told = next_schedule_step(resource, found, [], NOW_S)
    assert condition(told.status, "Stalled") == ("True", "InvalidSpec")


BOOTSTRAP = {"bootstrap": {"backup": {"name": "monday", "store": {"s3": S3}}}}


def test_a_new_cluster_is_ready_when_its_backup_is_restored() -> None:
    world = World({**SMALL, **BOOTSTRAP, "auth": {"defaultUser": "Disabled"}})
    world.reconcile()
    assert world.restore is None  # nobody serves the slots yet
    rounds(world, 12)
    assert world.restore is not None and world.status["slots"] == 16384
    assert (world.status["restore"]["phase"], world.status["restore"]["attempts"]) == ("Running", 1)
    assert [world.condition(one) for one in ("Ready", "DataRestored", "Stalled")] == ["False"] * 3
    world.restore = replace(world.restore, exit_code=75, report={"reason": "TargetUnavailable"})
    world.reconcile()
    assert world.restore is None and world.status["restore"]["reason"] == "TargetUnavailable"
    world.now_s += 5
    rounds(world, 2)
    assert world.restore is not None and world.restore.attempt == 2
    world.restore = replace(world.restore, exit_code=0)
    world.reconcile()
    assert world.condition("DataRestored") == "True"
    rounds(world, 30)
    assert world.condition("Ready") == "True" and world.restore is None


REPORT = {"name": "x", "restored": 4750, "verifiedKeys": 4746, "restoredTo": "2026-04-12T03:00:07Z"}


@pytest.mark.parametrize(
    ("wanted", "report", "message"),
    [
        ({"name": "monday"}, REPORT, "Restored 4,746 keys from backup monday as of 2026-04-12T03:00:07Z."),
        (
            {"time": "latest"},
            REPORT | {"source": "shop/prod", "verifiedKeys": 1},
            "Restored 1 key from the archive of shop/prod as of 2026-04-12T03:00:07Z.",
        ),
        (
            {"name": "monday"},
            REPORT | {"omittedUntil": "2026-04-13T00:00:00Z"},
            (
                "Restored 4,746 keys from backup monday as of 2026-04-12T03:00:07Z. The archive has later "
                "writes, up to 2026-04-13T00:00:00Z, which were not restored. To include them, restore "
                "into a new cluster with `time: latest`."
            ),
        ),
        ({"name": "monday"}, {}, "Restored the data from backup monday."),
    ],
)
def test_the_data_restored_message_outlives_the_restore_pod(
    wanted: dict[str, str], report: dict[str, Any], message: str
) -> None:
    world = World({**SMALL, "bootstrap": {"backup": {**wanted, "store": {"s3": S3}}}})
    rounds(world, 12)
    assert world.restore is not None
    world.restore = replace(world.restore, exit_code=0, report=report)
    rounds(world, 5)
    [found] = [one for one in world.status["conditions"] if one["type"] == "DataRestored"]
    assert (world.restore, found["status"], found["message"]) == (None, "True", message)


def test_a_restore_that_fails_for_good_has_its_own_words() -> None:
    world = World({**SMALL, **BOOTSTRAP})
    rounds(world, 12)
    assert world.restore is not None
    report = {"reason": "BackupMissing", "message": "s3://backups/redoubt has no backup monday"}
    world.restore = replace(world.restore, exit_code=1, report=report)
    rounds(world, 2)
    assert world.condition("Stalled") == "True" and world.condition("Ready") == "False"
    assert blockers(world)["RestoreFailed"] == f"BackupMissing: {report['message']}"


SOURCE = {"addresses": ["10.0.0.5:6379"], "passwordSecretName": "old", "tls": {}}


def migrating(progress: dict[str, Any]) -> World:
    world = World({**SMALL, "bootstrap": {"replicaOf": SOURCE}})
    rounds(world, 12)
    assert world.restore is not None
    world.restore = replace(world.restore, progress=progress)
    return world


@pytest.mark.parametrize(
    "progress", [{"ageMs": 6000}, {"behindMs": 6000}, {"trouble": "timed out"}, {"step": "Refreshing"}]
)
def test_a_migration_is_in_sync_only_with_fresh_and_healthy_progress(progress: dict[str, Any]) -> None:
    world = migrating({"step": "Following", "behindMs": 0, "ageMs": 0, **progress})
    world.reconcile()
    assert world.status["restore"]["reason"] == "Running"


@pytest.mark.parametrize("knows_a_member", [True, False])
def test_a_migration_pod_that_dials_only_old_addresses_is_replaced(knows_a_member: bool) -> None:
    world = migrating({})
    assert world.restore is not None
    ip = world.observe().pods[0].ip if knows_a_member else "192.0.2.1"
    progress = {"step": "Waiting", "reason": "TargetUnavailable", "failures": 3, "targets": [f"{ip}:6379"]}
    world.restore = replace(world.restore, progress=progress)
    rounds(world, 3)
    assert world.restore is not None and world.restore.attempt == (1 if knows_a_member else 2)


def test_a_stopped_migration_pod_is_no_cutover() -> None:
    world = migrating({})
    assert world.restore is not None
    world.restore = replace(world.restore, exit_code=0, report={"reason": "", "step": "Stopped"})
    world.reconcile()
    world.now_s += 60
    rounds(world, 3)
    assert world.restore is not None and (world.restore.attempt, world.condition("Ready")) == (2, "False")


def test_a_new_cluster_follows_a_running_server_until_the_cutover() -> None:
    world = World({**SMALL, "bootstrap": {"replicaOf": SOURCE}})
    rounds(world, 12)
    assert world.restore is not None
    [pod] = [
        one.manifest
        for one in world.log
        if isinstance(one, CreatePod) and "restore" in one.manifest["metadata"]["name"]
    ]
    [container] = pod["spec"]["containers"]
    assert container["command"] == ["redoubt-follow"]
    words = " ".join(container["args"])
    assert "--from 10.0.0.5:6379" in words and "--from-password-file /etc/redoubt-source/password" in words
    assert "--from-tls" in words and words.count(":6379,") == 3  # all masters are named
    assert f",demo-members.{pod['metadata']['namespace']}.svc:6379 " in words
    world.restore = replace(world.restore, progress={"step": "Following", "behindMs": 20})
    world.reconcile()
    assert world.status["restore"]["reason"] == "Following"
    assert "Run `kubectl redoubt cutover demo` to cut over." in world.status["restore"]["message"]
    assert (world.condition("Ready"), world.condition("Stalled")) == ("False", "False")
    for attempt in range(1, 9):  # nodes come and go, and it goes on
        world.restore = replace(world.restore, exit_code=137, progress={})
        world.reconcile()
        world.now_s += 60
        rounds(world, 2)
        assert world.restore is not None and world.restore.attempt == attempt + 1
    world.restore = replace(world.restore, exit_code=0)
    rounds(world, 30)
    assert world.condition("Ready") == "True" and world.restore is None


@pytest.mark.parametrize(
    ("bootstrap", "fault"),
    [
        ({"replicaOf": SOURCE, **BOOTSTRAP["bootstrap"]}, "expected one of backup and replicaOf, found both"),
        ({"replicaOf": {"addresses": []}}, "replicaOf.addresses: expected at least one HOST:PORT"),
        ({"replicaOf": {"addresses": ["old"]}}, "replicaOf.addresses: expected HOST:PORT, found 'old'"),
    ],
)
def test_data_come_from_one_place_that_is_named(bootstrap: dict[str, Any], fault: str) -> None:
    found = read_spec({**SMALL, "bootstrap": bootstrap})
    assert isinstance(found, InvalidSpec) and fault in found.messages[0]


def test_a_long_store_error_is_cut_in_the_status_column_and_stays_whole_in_the_conditions() -> None:
    error = "Access denied: " + "<Detail/>" * 50
    failed = step(backup(step(backup()).status), ended(1, reason="StoreForbidden", message=error))
    for status in (failed.status, step(backup(dict(failed.status))).status):
        assert (status["phase"], status["message"]) == ("Failed", f"{error[:197]}...")
        assert {one["message"] for one in status["conditions"] if one["type"] != "Verified"} == {error}
