"""A job whose Pod is refused reports the API server's reason, backs off and never fails."""

from dataclasses import replace

import pytest

from redoubt_operator.kube.resources import PODS
from redoubt_operator.model.observation import JobPod
from redoubt_operator.model.timestamps import seconds
from redoubt_operator.observe import projection
from redoubt_operator.observe.job_pods import with_warning
from redoubt_operator.plan.backup.backups import refused_step
from redoubt_operator.plan.core.jobs import ATTEMPTS_MAX, JobStatus, advance_job
from redoubt_operator.runtime.backup_controller import read_backup
from tests.redoubt_operator.fake_api import FakeApi, run, serve
from tests.redoubt_operator.runtime.test_backup_controller import NOW_S, backup, step
from tests.redoubt_operator.views import rounds
from tests.redoubt_operator.world import SMALL, World

QUOTA = "exceeded quota: team, requested: limits.memory=1Gi"
MESSAGE = f"The Kubernetes API rejected the Pod: {QUOTA}"
STORE = {"store": {"claimName": "backups"}}


@pytest.mark.parametrize(
    ("job", "fields"),
    [("restore", {"bootstrap": {"backup": {"name": "b", **STORE}}}), ("archive", {"archive": STORE})],
)
def test_a_refused_job_of_a_cluster_waits_for_the_quota(job, fields) -> None:
    world = World({**SMALL, **fields})
    rounds(world, 2)
    world.api_refuses["Pod"] = QUOTA
    rounds(world, 20)
    for _ in range(ATTEMPTS_MAX):
        world.api_refusals.clear()  # The operator restarts.
        rounds(world, 2)
    row = world.status[job]
    assert (row["phase"], row["reason"], row["message"]) == ("Pending", "PodRefused", MESSAGE)
    assert ["spec.jobPodTemplate" in one["hint"] for one in world.status["blockers"]] == [True]
    assert world.reconcile().status is None
    world.api_refuses.clear()
    rounds(world, 2)
    assert (getattr(world, job).attempt, world.status[job]["phase"]) == (1, "Running")


def test_a_refused_backup_backs_off_with_one_event() -> None:
    resource, now_s, pauses, events = backup(), NOW_S, [], []
    for _ in range(7):
        refused = refused_step(resource, read_backup(resource), step(resource, now_s=now_s), QUOTA, now_s)
        resource = backup(dict(refused.status))
        pauses.append(seconds(refused.status["retryAt"]) - now_s)
        events += filter(None, [refused.event])
        now_s += pauses[-1]
        early = step(resource, now_s=now_s - 1)
        assert (early.create, early.status) == (None, refused.status)
    assert (pauses, events) == ([5, 5, 10, 20, 40, 60, 60], [("Warning", "PodRefused", MESSAGE)])
    admitted = step(resource, now_s=now_s)
    assert admitted.create is not None and admitted.status["attempts"] == 1


def test_pods_that_ran_and_disappeared_still_fail_the_job() -> None:
    status = JobStatus()
    for _ in range(ATTEMPTS_MAX):
        status, _ = advance_job(status, None, "", NOW_S)
        status, _ = advance_job(status, JobPod("p", "u", "1", "owner", status.attempts), "", NOW_S)
    assert advance_job(status, None, "", NOW_S)[0].reason == "PodsVanish"


def test_a_pod_that_was_never_observed_uses_no_attempt() -> None:
    requested, _ = advance_job(JobStatus(), None, "", NOW_S)
    reworded = replace(requested, message="Another text.")
    of_9e8ae098 = replace(requested, reason="Running", message="The Pod is starting.")
    assert [advance_job(one, None, "", NOW_S)[0].attempts for one in (reworded, of_9e8ae098)] == [1, 1]


def test_a_missing_credentials_secret_is_named() -> None:
    api, text = FakeApi(), 'MountVolume.SetUp failed: secret "s3" not found'
    waiting = {"name": "backup", "state": {"waiting": {"reason": "ContainerCreating"}}}
    pod = projection.job_pod(api.put(PODS.path("ns", "p"), {"status": {"containerStatuses": [waiting]}}))
    event = {"type": "Warning", "reason": "FailedMount", "message": text, "involvedObject": {"uid": pod.uid}}
    api.put("/api/v1/namespaces/ns/events/e", event)

    async def scenario() -> None:
        async with serve(api) as kube:
            status, _ = advance_job(JobStatus(), await with_warning(kube, "ns", pod), "", NOW_S)
            assert status.reason == "PodWaits" and text in status.message

    run(scenario())
