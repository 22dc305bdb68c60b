"""A job whose Pod cannot start says so, and a backup gives up. A Pod that starts in time causes no alarm."""

from dataclasses import replace
from typing import Any

import pytest

from redoubt_operator.model.actions import DeletePod, RecordEvent
from redoubt_operator.model.observation import JobPod
from redoubt_operator.model.timestamps import rfc3339
from redoubt_operator.observe import projection
from redoubt_operator.plan.backup.backups import Source
from tests.redoubt_operator.runtime.test_backup_controller import NOW_S, RUNNING, backup, condition, step
from tests.redoubt_operator.views import blockers, message, rounds
from tests.redoubt_operator.world import SMALL, World

NO_CLAIM = 'persistentvolumeclaim "backups" not found'
NO_IMAGE = "Back-off pulling image"
STORE = {"store": {"claimName": "backups"}}
UNSCHEDULABLE = {"conditions": [{"type": "PodScheduled", "status": "False", "message": NO_CLAIM}]}


def in_state(state: str, **details: str) -> dict[str, Any]:
    return {"containerStatuses": [{"name": "backup", "state": {state: {"reason": "", **details}}}]}


def pod(status: dict[str, Any], created_s: float, attempt: int = 1) -> JobPod:
    metadata = {
        "name": "monday-backup",
        "uid": "pod",
        "creationTimestamp": rfc3339(created_s),
        "annotations": {"redoubt.dev/attempt": str(attempt)},
        "ownerReferences": [{"uid": "uid", "controller": True}],
    }
    return projection.job_pod({"metadata": metadata, "status": status})


def run_backup(pod_status: dict[str, Any], duration_s: int) -> tuple[dict[str, Any], dict[str, int]]:
    """Return the last status of a backup whose Pods keep this status, and the first second of each Event."""
    status: dict[str, Any] = {}
    work, events = None, {}
    for second in range(0, duration_s, 3):
        planned = step(backup(status), work, now_s=NOW_S + second)
        status = dict(planned.status)
        if planned.event is not None:
            events.setdefault(planned.event[1], second)
        if planned.delete is not None:
            work = None
        if planned.create is not None:
            work = pod(pod_status, NOW_S + second, status["attempts"])
    return status, events


@pytest.mark.parametrize(
    ("pod_status", "cause"),
    [
        (UNSCHEDULABLE, NO_CLAIM),
        (in_state("waiting", message=NO_IMAGE), NO_IMAGE),
        (in_state("waiting"), "Kubernetes reports no cause"),
        ({}, "Kubernetes reports no cause"),
    ],
)
def test_a_backup_whose_pod_never_starts_warns_and_then_fails(pod_status, cause) -> None:
    status, events = run_backup(pod_status, 1800)
    assert (events.get("BackupWaiting"), events.get("BackupRetried")) == (60, 300)
    assert 1500 < events["BackupFailed"] < 1620
    assert condition(status, "Stalled") == ("True", "PodCannotStart")
    assert cause in status["message"] and status["podDeleted"]


def test_a_short_wait_for_a_volume_causes_no_event() -> None:
    status, events = run_backup(UNSCHEDULABLE, 59)
    assert (status["reason"], status["attempts"], events) == ("PodWaits", 1, {})


def test_a_running_backup_has_no_time_limit_even_if_its_sidecar_fails() -> None:
    crashing = {"name": "proxy", "state": {"waiting": {"reason": "CrashLoopBackOff", "message": "x"}}}
    status, events = run_backup(in_state("running") | {"initContainerStatuses": [crashing]}, 1800)
    assert (status["phase"], status["attempts"], events) == ("Running", 1, {})


def test_a_pod_that_cannot_start_to_delete_expired_backups_is_given_up() -> None:
    done = dict(step(backup({"phase": "Running", "attempts": 1}), replace(RUNNING, exit_code=0)).status)
    pruning = pod(UNSCHEDULABLE, NOW_S, attempt=2)
    assert step(backup(done), pruning, now_s=NOW_S + 299).delete is None
    given_up = step(backup(done), pruning, now_s=NOW_S + 300)
    assert given_up.delete is not None and given_up.status == {**done, "deleted": []}


def test_a_backup_that_waits_for_its_cluster_or_for_its_pod_name_says_so() -> None:
    resource, missing = backup(), Source(missing="RedoubtCluster cache does not exist in this namespace.")
    resource["metadata"]["creationTimestamp"] = rfc3339(NOW_S)
    early, late = (step(resource, source=missing, now_s=NOW_S + wait_s) for wait_s in (299, 300))
    assert (early.event, late.event) == (None, ("Warning", "BackupWaiting", missing.missing))
    assert late.status["phase"] == "Pending"
    taken = step(resource, replace(RUNNING, owner_uid="another"))
    assert taken.event == ("Warning", "NameTaken", taken.status["message"])


def set_pod(world: World, job: str, status: dict[str, Any], created_s: float) -> None:
    """Give a cluster's job Pod this status."""
    created = getattr(world, job)
    own = {"name": created.name, "uid": job, "owner_uid": created.owner_uid, "revision": created.revision}
    setattr(world, job, replace(pod(status, created_s), **own))


@pytest.mark.parametrize(
    "bootstrap", [{"backup": {"name": "b", **STORE}}, {"replicaOf": {"addresses": ["old:6379"]}}]
)
def test_a_bootstrap_pod_that_cannot_start_is_a_blocker_until_it_starts(bootstrap) -> None:
    world = World({**SMALL, "bootstrap": bootstrap})
    rounds(world, 20)
    set_pod(world, "restore", UNSCHEDULABLE, world.now_s)
    world.reconcile()
    assert (blockers(world), world.condition("Stalled")) == ({}, "False")
    world.now_s += 3600
    events = [one.reason for one in world.reconcile().actions if isinstance(one, RecordEvent)]
    assert NO_CLAIM in blockers(world)["PodCannotStart"] and "PodCannotStart" in events
    assert (world.condition("Stalled"), world.status["restore"]["attempts"]) == ("True", 1)
    set_pod(world, "restore", in_state("running"), world.now_s - 3600)
    world.reconcile()
    assert (blockers(world), world.condition("Stalled")) == ({}, "False")


def test_an_archive_pod_that_cannot_start_is_reported_and_leaves_the_cluster_ready() -> None:
    world = World({**SMALL, "archive": STORE})
    rounds(world, 20)
    set_pod(world, "archive", UNSCHEDULABLE, world.now_s - 3600)
    world.reconcile()
    assert [world.condition(one) for one in ("Archived", "Ready", "Stalled")] == ["False", "True", "False"]
    assert NO_CLAIM in message(world, "Archived")


def running_with(ready: str, containers_ready: str = "True") -> dict[str, Any]:
    conditions = [{"type": "Ready", "status": ready}, {"type": "ContainersReady", "status": containers_ready}]
    return in_state("running") | {"conditions": conditions}


@pytest.mark.parametrize("pod_status", [running_with("True"), running_with("False", "False")])
def test_a_backup_on_a_live_node_keeps_running(pod_status) -> None:
    status, events = run_backup(pod_status, 600)
    assert (status["phase"], events) == ("Running", {})


def test_a_backup_on_a_lost_node_fails_without_a_second_writer_of_its_name() -> None:
    status, events = run_backup(running_with("False"), 30)
    assert (condition(status, "Stalled"), status["attempts"]) == (("True", "NodeLost"), 1)
    assert "BackupFailed" in events and status["podDeleted"]
    assert step(backup(status), pod(running_with("False"), NOW_S)).is_forced


def test_a_pod_that_never_started_is_replaced_although_its_node_does_not_confirm_the_deletion() -> None:
    stuck = replace(pod({}, NOW_S), grace_ends_s=NOW_S + 330)
    retried = step(backup({"phase": "Running", "attempts": 1}), stuck, now_s=NOW_S + 300)
    later = step(backup(dict(retried.status)), stuck, now_s=NOW_S + 400)
    assert [(one.delete is not None, one.is_forced) for one in (retried, later)] == [
        (True, False),
        (True, True),
    ]
    assert later.status["phase"] == "Pending"


@pytest.mark.parametrize(("ready", "grace_periods"), [("True", []), ("False", [0])])
def test_an_archive_pod_on_a_lost_node_is_replaced(ready, grace_periods) -> None:
    world = World({**SMALL, "archive": STORE})
    rounds(world, 20)
    set_pod(world, "archive", running_with(ready), world.now_s)
    deletions = [one for one in world.reconcile().actions if isinstance(one, DeletePod)]
    assert [one.grace_period_s for one in deletions] == grace_periods
    rounds(world, 2)
    assert not world.archive.is_node_silent


def test_a_bootstrap_pod_on_a_lost_node_stays_and_names_the_remedy() -> None:
    world = World({**SMALL, "bootstrap": {"backup": {"name": "b", **STORE}}})
    rounds(world, 20)
    set_pod(world, "restore", running_with("False"), world.now_s)
    rounds(world, 40)
    assert world.restore.is_node_silent and "does not respond" in blockers(world)["NotAnswering"]
