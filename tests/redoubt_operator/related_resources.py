"""RedoubtUsers, backups and schedules of the cluster shop/cache, with statuses as the planner writes them."""

from __future__ import annotations

from typing import Any

from redoubt_operator.kube.resources import BACKUPS, SCHEDULES, USERS, Json
from redoubt_operator.model.names import LABEL_SCHEDULE
from redoubt_operator.model.timestamps import rfc3339
from redoubt_operator.model.user_requests import UserDecision, UserReason, UserRequest
from redoubt_operator.plan.backup.schedules import next_schedule_step
from redoubt_operator.plan.core.jobs import JobStatus, Phase, print_job_status
from redoubt_operator.plan.status.requested_user_status import requested_user_status
from redoubt_operator.runtime.backup_controller import read_schedule
from tests.redoubt_operator.fake_api import FakeApi

HOUR_S = 3600.0
BACKUP_SPEC = {"clusterName": "cache", "store": {"s3": {"bucket": "backups", "credentialsSecretName": "s3"}}}
KINDS = {one.kind: one for one in (BACKUPS, SCHEDULES, USERS)}


def user(name: str, reason: UserReason = UserReason.APPLIED, message: str = "", **spec: str) -> Json:
    """Build a RedoubtUser. `name` is NAMESPACE/NAME."""
    namespace, _, name = name.partition("/")
    resource = {
        "kind": USERS.kind,
        "metadata": {"namespace": namespace, "name": name, "generation": 1},
        "spec": {"clusterName": "cache", "clusterNamespace": "shop", "acl": ["~*"], **spec},
    }
    decision = UserDecision(UserRequest(namespace, name, ("~*",)), reason, message)
    return resource | {"status": requested_user_status(resource, decision, 0.0)}


def backup(name: str, at_s: float, phase: Phase = Phase.COMPLETE, schedule: str = "", **status: Any) -> Json:
    """Build a RedoubtBackup that finished at `at_s`, or that started then if it is unfinished."""
    is_over = phase in (Phase.COMPLETE, Phase.FAILED)
    job = JobStatus(phase, 1, reason=str(phase), started_at_s=at_s, finished_at_s=at_s if is_over else 0.0)
    labels = {LABEL_SCHEDULE: schedule} if schedule else {}
    return {
        "kind": BACKUPS.kind,
        "metadata": {"namespace": "shop", "name": name, "labels": labels, "creationTimestamp": rfc3339(at_s)},
        "spec": BACKUP_SPEC,
        "status": print_job_status(job) | status,
    }


def schedule(name: str, now_s: float, backups: list[Json], **spec: Any) -> Json:
    """Build a daily RedoubtBackupSchedule that is ten days old and has created `backups`."""
    created = rfc3339(now_s - 240 * HOUR_S)
    resource = {
        "kind": SCHEDULES.kind,
        "metadata": {"namespace": "shop", "name": name, "generation": 1, "creationTimestamp": created},
        "spec": {"schedule": "0 3 * * *", "backup": BACKUP_SPEC, **spec},
    }
    return resource | {"status": next_schedule_step(resource, read_schedule(resource), backups, now_s).status}


def put_all(api: FakeApi, *resources: Json) -> None:
    """Store resources in the API server."""
    for one in resources:
        api.put(KINDS[one["kind"]].path(one["metadata"]["namespace"], one["metadata"]["name"]), one)
