"""Reconcile RedoubtBackups and RedoubtBackupSchedules by polling.

Backups are few and slow, so they have no watch. Every few seconds, the controller lists both kinds from the
watch cache, and the Pods of unfinished backups. `plan/backup/` decides each step. The
controller creates a Pod or a resource before it writes the status, so an operator that crashes in between
finds its work again.

Each namespace advances in its own task, so that the slow Pods or webhooks of one tenant delay no other.
A missing CRD or missing permissions for backups do not affect clusters.
"""

from __future__ import annotations

import asyncio
import logging
import time
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Mapping
from typing import Any, Final

from redoubt_operator.act.backoff import is_refusal
from redoubt_operator.act.events import Recorder
from redoubt_operator.act.limit_ranges import fit_to_namespace
from redoubt_operator.act.pull_secrets import with_pull_secrets
from redoubt_operator.kube.client import Kube
from redoubt_operator.kube.errors import ApiError
from redoubt_operator.kube.resources import BACKUPS, CLUSTERS, PODS, SCHEDULES, Json, Resource
from redoubt_operator.kube.scope import confined_to
from redoubt_operator.model import names
from redoubt_operator.model.observation import ContainerState, JobPod, Manifest
from redoubt_operator.model.timestamps import seconds
from redoubt_operator.observe import projection
from redoubt_operator.observe.job_pods import progress_of, with_warning
from redoubt_operator.plan.backup.backups import Source, Step, next_step, refused_step
from redoubt_operator.plan.backup.retention import expired_backups, is_current, needed_backups
from redoubt_operator.plan.backup.schedules import next_schedule_step, overdue_s
from redoubt_operator.plan.core.completeness import data_gaps
from redoubt_operator.plan.core.jobs import Phase, read_job_status
from redoubt_operator.plan.core.origin import is_copy_by_status
from redoubt_operator.plan.manifests.job_resources import with_observed_size
from redoubt_operator.resource.backup import BackupSpec, ScheduleSpec, check_schedule
from redoubt_operator.resource.parsing import read_object
from redoubt_operator.resource.references import bad_references
from redoubt_operator.resource.spec import InvalidSpec
from redoubt_operator.resource.spec_in_effect import spec_in_effect
from redoubt_operator.resource.stores import check_store
from redoubt_operator.telemetry.metrics import BackupHealth, Metrics

log = logging.getLogger(__name__)

PERIOD_S: Final = 3.0
WAIT_S: Final = 1.0  # A slower namespace continues in the background.
CLUSTER_CHECK_S: Final = 30.0  # Reading every schedule's cluster in every interval would load the API server.


class BackupController:
    """Advances every backup and schedule by one step per interval."""

    def __init__(
        self,
        kube: Kube,
        recorder: Recorder,
        namespaces: Callable[[], Iterable[str]],
        may_act: Callable[[], bool],
        image: str,
        metrics: Metrics,
        pull_secrets: tuple[str, ...] = (),
    ) -> None:
        self._kube = kube
        self._recorder = recorder
        self._namespaces = namespaces
        self._may_act = may_act
        self._image = image
        self._pull_secrets = pull_secrets
        self._metrics = metrics
        self._health: dict[str, list[BackupHealth]] = {}  # By namespace, as last listed.
        self._tasks: dict[str, asyncio.Task[None]] = {}  # The namespaces whose step is running.
        self._list_errors: dict[str, str] = {}  # The last logged failure in each namespace.
        self._clusters: set[tuple[str, str]] = set()  # Clusters of schedules that recently existed.
        self._clusters_expire_s = 0.0

    async def run(self) -> None:
        """Reconcile all namespaces periodically, until cancelled."""
        try:
            await self._poll()
        finally:
            for task in self._tasks.values():
                task.cancel()

    async def _poll(self) -> None:
        while True:
            for namespace in tuple(self._namespaces()):
                try:
                    await self.reconcile(namespace, wait_s=WAIT_S)
                    self._list_errors.pop(namespace, None)
                except ApiError as error:
                    if self._list_errors.get(namespace) != error.reason:
                        log.warning(
                            "Cannot list backups and backup schedules",
                            extra={"namespace": namespace, "error": str(error)},
                        )
                    self._list_errors[namespace] = error.reason
            # Only the leader exports the series, so that each alert fires once.
            served = set(self._namespaces() if self._may_act() else ())
            rows = (row for own in self._health.values() for row in own)
            self._metrics.set_backup_health(row for row in rows if served & {"", row.namespace})
            await asyncio.sleep(PERIOD_S)

    async def reconcile(self, namespace: str, wait_s: float | None = None) -> None:
        """Reconcile the schedules and backups of a namespace, or of all if the name is empty."""
        busy = set(self._tasks)  # The lists may be older than the writes of these tasks.
        backups = _by_namespace(await self._kube.list_objects(BACKUPS, namespace, {}))
        schedules = _by_namespace(await self._kube.list_objects(SCHEDULES, namespace, {}))
        listed = backups.keys() | schedules.keys()
        for emptied in ({namespace} if namespace else self._health.keys()) - listed:
            self._health.pop(emptied, None)
        started = {
            one: asyncio.create_task(self._advance_guarded(one, schedules[one], backups[one]))
            for one in sorted(listed - busy)
        }
        self._tasks |= started
        if started:
            await asyncio.wait(started.values(), timeout=wait_s)

    async def _advance_guarded(self, namespace: str, schedules: list[Json], backups: list[Json]) -> None:
        try:
            with confined_to(namespace):
                await self._advance(namespace, schedules, backups)
        except ApiError as error:
            log.warning("Cannot list backup Pods", extra={"namespace": namespace, "error": str(error)})
        except Exception:  # The objects of one namespace must not end the operator.
            log.exception("Backup reconcile failed", extra={"namespace": namespace})
        finally:
            del self._tasks[namespace]

    async def _advance(self, namespace: str, schedules: list[Json], backups: list[Json]) -> None:
        self._health[namespace] = backup_health(schedules, backups, time.time())
        for schedule in schedules:
            await self._guarded(names.SCHEDULE_KIND, self._schedule, schedule, _made_by(schedule, backups))
        unsettled = [one for one in backups if not _is_settled(one)]
        if not unsettled:
            return
        labels = {names.LABEL_APP: names.BACKUP_APP}
        pods = {
            (one["metadata"]["namespace"], one["metadata"]["name"]): projection.job_pod(one)
            for one in await self._kube.list_objects(PODS, namespace, labels)
        }
        by_name = {_key(one): one for one in schedules}
        for backup in unsettled:
            meta = backup["metadata"]
            pod = pods.get((meta["namespace"], names.backup_pod_name(meta["name"])))
            owner = (meta["namespace"], (meta.get("labels") or {}).get(names.LABEL_SCHEDULE, ""))
            await self._guarded(names.BACKUP_KIND, self._backup, backup, pod, by_name.get(owner), backups)

    async def _guarded(self, kind: str, step: Callable[..., Any], resource: Json, *rest: Any) -> None:
        """Run one resource's step. A failure must neither block other resources nor end the operator."""
        if not self._may_act() or "deletionTimestamp" in resource["metadata"]:
            return
        meta = projection.cluster_meta(resource)
        try:
            await step(resource, *rest)
        except ApiError as error:
            if error.is_conflict or error.is_not_found:
                return  # The resource has changed or is gone. The next reconcile sees its new state.
            await self._recorder.record(meta, "Warning", "StepRefused", error.api_message or str(error), kind)
        except Exception:  # Log the error, and retry the resource in the next interval.
            log.exception("Backup reconcile failed", extra={"resource": f"{meta.namespace}/{meta.name}"})

    async def _schedule(self, schedule: Json, backups: list[Json]) -> None:
        spec = read_schedule(schedule)
        has_cluster = not isinstance(spec, InvalidSpec) and await self._has_cluster(
            schedule["metadata"]["namespace"], spec.backup.cluster_name
        )
        now_s = time.time()
        step = next_schedule_step(schedule, spec, backups, now_s, has_cluster=has_cluster)
        if step.create is not None and not isinstance(spec, InvalidSpec):
            cluster = await self._kube.get(
                CLUSTERS, schedule["metadata"]["namespace"], spec.backup.cluster_name
            )
            if cluster is not None and is_copy_by_status(cluster) is not False:
                step = next_schedule_step(schedule, spec, backups, now_s, copy_uid=cluster["metadata"]["uid"])
        if step.create is not None:
            await self._kube.create(step.create)
        for one in step.delete:
            meta = one["metadata"]
            await self._kube.delete(BACKUPS, meta["namespace"], meta["name"], meta["uid"])
        await self._write(SCHEDULES, schedule, step.status)

    async def _has_cluster(self, namespace: str, name: str) -> bool:
        if time.monotonic() >= self._clusters_expire_s:
            self._clusters.clear()
            self._clusters_expire_s = time.monotonic() + CLUSTER_CHECK_S
        key = namespace, name
        if key not in self._clusters and await self._kube.get(CLUSTERS, namespace, name) is not None:
            self._clusters.add(key)
        return key in self._clusters

    async def _backup(
        self, backup: Json, pod: JobPod | None, schedule: Json | None, backups: list[Json]
    ) -> None:
        spec, namespace = read_backup(backup), backup["metadata"]["namespace"]
        journal = read_job_status(backup.get("status") or {})
        expired: tuple[str, ...] = ()
        if pod is None and journal.phase is Phase.COMPLETE and schedule is not None:
            needed = needed_backups(await self._kube.list_objects(CLUSTERS, namespace, {}))
            expired = replaced_by(backup, schedule, backups, time.time(), needed)
        source = Source()
        if not isinstance(spec, InvalidSpec) and (expired or not journal.is_over):
            source = await self._source(namespace, spec.cluster_name)
        if pod is not None:
            pod = await with_warning(self._kube, namespace, pod)
        progress = await progress_of(pod) if pod is not None and pod.exit_code is None else {}
        step = next_step(backup, spec, source, pod, progress, expired, self._image, time.time())
        try:
            if step.create is not None and not await self._create_pod(backup, step.create):
                return
        except ApiError as error:
            if not is_refusal(error) or journal.is_over:
                raise
            step = refused_step(backup, spec, step, error.api_message, time.time())
        await self._finish_step(backup, step)

    async def _create_pod(self, backup: Json, pod: Manifest) -> bool:
        """Create a backup's Pod. Return False if another owner's Pod has the name."""
        meta, name = projection.cluster_meta(backup), pod["metadata"]["name"]
        fitted = await fit_to_namespace(self._kube, pod)
        if await self._kube.create(await with_pull_secrets(self._kube, fitted, self._pull_secrets)):
            return True
        found = await self._kube.get(PODS, meta.namespace, name, is_live=True)
        if found is None or projection.job_pod(found).owner_uid == meta.uid:
            return True
        text = (
            f"Pod {name} already exists and does not belong to this backup. Delete that Pod, or "
            "rename the backup."
        )
        await self._recorder.record(meta, "Warning", "NameTaken", text, names.BACKUP_KIND)
        return False

    async def _finish_step(self, backup: Json, step: Step) -> None:
        meta = backup["metadata"]
        await self._write(BACKUPS, backup, step.status)
        if step.event is not None:
            kind, reason, message = step.event
            about = projection.cluster_meta(backup)
            await self._recorder.record(
                about, "Normal" if kind == "Normal" else "Warning", reason, message, names.BACKUP_KIND
            )
        if step.delete is not None:
            pod, grace_s = step.delete, 0 if step.is_forced else None
            await self._kube.delete(PODS, meta["namespace"], pod.name, pod.uid, grace_period_s=grace_s)

    async def _write(self, resource: Resource, manifest: Json, status: Mapping[str, Any]) -> None:
        if status != (manifest.get("status") or {}):
            meta = manifest["metadata"]
            await self._kube.apply_status(meta["namespace"], meta["name"], meta["uid"], status, resource)

    async def _source(self, namespace: str, cluster: str) -> Source:
        """Find a ready member of the cluster to back up from, and what the cluster's data lacks."""
        manifest = await self._kube.get(CLUSTERS, namespace, cluster)
        if manifest is None:
            return Source(missing=f"RedoubtCluster {cluster} does not exist in this namespace.")
        spec, _ = spec_in_effect(manifest)
        if isinstance(spec, InvalidSpec):
            return Source(missing=f"The spec of RedoubtCluster {cluster} is invalid.")
        gaps = data_gaps(spec, manifest.get("status") or {})
        pods = await self._kube.list_objects(PODS, namespace, names.cluster_selector(cluster))
        members = [projection.pod(one) for one in pods]
        ready = [one for one in members if one.is_ready and one.container.state is ContainerState.RUNNING]
        if not ready:
            return Source(missing=f"No Pod of RedoubtCluster {cluster} is ready.", gaps=gaps)
        is_copy = is_copy_by_status(manifest)
        if is_copy is None:
            return Source(missing=f"RedoubtCluster {cluster} has not been reconciled yet.")
        uid = manifest["metadata"]["uid"]
        # The Pod asks this member for the masters. A replaced master can be ready, and still name itself.
        masters = {row.get("master") for row in (manifest.get("status") or {}).get("shards") or ()}
        address = min(ready, key=lambda one: (one.name not in masters, one.ip)).ip
        return Source(with_observed_size(spec, members), address, "", uid, is_copy, gaps)


def replaced_by(
    backup: Json, schedule: Json, backups: list[Json], now_s: float, needed: Collection[str] = ()
) -> tuple[str, ...]:
    """Return the names of the backups to delete from the store of a complete backup."""
    if not is_current(schedule, backup):
        return ()
    spec = read_schedule(schedule)
    if isinstance(spec, InvalidSpec):
        return ()
    return expired_backups(schedule, spec, _made_by(schedule, backups), now_s, needed)


def backup_health(schedules: list[Json], backups: list[Json], now_s: float) -> list[BackupHealth]:
    """Return one row for each schedule, and one for each cluster that has backups outside any schedule."""
    rows = [_schedule_health(one, _made_by(one, backups), now_s) for one in schedules]
    scheduled = {_key(one) for schedule in schedules for one in _made_by(schedule, backups)}
    by_cluster: dict[tuple[str, str], list[Json]] = {}
    for one in backups:
        by_cluster.setdefault((one["metadata"]["namespace"], one["spec"]["clusterName"]), []).append(one)
    for (namespace, cluster), own in by_cluster.items():
        if manual := [one for one in own if _key(one) not in scheduled]:
            # A manual backup may never be repeated, so any later backup of the cluster clears its failure.
            is_failed = _newest_s(manual, Phase.FAILED) > _newest_s(own, Phase.COMPLETE)
            rows.append(BackupHealth(namespace, cluster, "", is_failed, _newest_s(manual, Phase.COMPLETE)))
    return rows


def _schedule_health(schedule: Json, backups: list[Json], now_s: float) -> BackupHealth:
    namespace, name = _key(schedule)
    cluster, spec = schedule["spec"]["backup"]["clusterName"], read_schedule(schedule)
    succeeded_s = seconds((schedule.get("status") or {}).get("lastSuccessfulAt")) or 0.0
    if isinstance(spec, InvalidSpec):
        return BackupHealth(namespace, cluster, name, True, succeeded_s)
    is_failed = _newest_s(backups, Phase.FAILED) > _newest_s(backups, Phase.COMPLETE)
    return BackupHealth(namespace, cluster, name, is_failed, succeeded_s, overdue_s(schedule, spec, now_s))


def _newest_s(backups: list[Json], phase: Phase) -> float:
    """Return when the newest backup in this phase finished, or 0. An invalid backup never started."""
    return max(
        (
            journal.finished_at_s or seconds(one["metadata"].get("creationTimestamp")) or 0.0
            for one in backups
            if (journal := read_job_status(one.get("status") or {})).phase is phase
        ),
        default=0.0,
    )


def read_backup(resource: Manifest) -> BackupSpec | InvalidSpec:
    """Parse and validate the spec of a backup."""
    faults: list[str] = []
    spec = read_object(BackupSpec, resource.get("spec") or {}, "spec", faults)
    if spec is not None and not faults:
        faults += bad_references(BackupSpec, resource["spec"])
        check_store(spec.store, "spec.store", faults)
    return InvalidSpec(tuple(faults)) if faults or spec is None else spec


def read_schedule(resource: Manifest) -> ScheduleSpec | InvalidSpec:
    """Parse and validate the spec of a schedule."""
    faults: list[str] = []
    spec = read_object(ScheduleSpec, resource.get("spec") or {}, "spec", faults)
    if spec is not None and not faults:
        faults += bad_references(ScheduleSpec, resource["spec"])
        check_schedule(spec, faults)
        check_store(spec.backup.store, "spec.backup.store", faults)
    return InvalidSpec(tuple(faults)) if faults or spec is None else spec


def _is_settled(backup: Manifest) -> bool:
    """Return whether a backup has finished and its Pod is known to be deleted."""
    status = backup.get("status") or {}
    return read_job_status(status).is_over and bool(status.get("podDeleted"))


def _made_by(schedule: Manifest, backups: list[Json]) -> list[Json]:
    namespace, name = _key(schedule)
    return [
        one
        for one in backups
        if one["metadata"]["namespace"] == namespace
        and (one["metadata"].get("labels") or {}).get(names.LABEL_SCHEDULE) == name
    ]


def _by_namespace(resources: list[Json]) -> defaultdict[str, list[Json]]:
    grouped = defaultdict(list)
    for one in resources:
        grouped[one["metadata"]["namespace"]].append(one)
    return grouped


def _key(resource: Manifest) -> tuple[str, str]:
    return resource["metadata"]["namespace"], resource["metadata"]["name"]


async def operator_image(kube: Kube, namespace: str, pod: str, default: str) -> str:
    """Return the image of the operator's own Pod, which backup Pods also run."""
    try:
        found = await kube.get(PODS, namespace, pod)
    except ApiError as error:
        log.warning(
            "Cannot read the operator's own Pod, so backup Pods use the default image",
            extra={"error": str(error)},
        )
        return default
    containers = ((found or {}).get("spec") or {}).get("containers") or []
    return next((str(one["image"]) for one in containers if one["name"] == "operator"), default)
