"""The API objects of backups, and the real backup controller that acts on them.

`Namespace` has the methods of `Kube` and of `Recorder` that the controller calls. None of them waits.
"""

from __future__ import annotations

import asyncio
import sys
from collections import defaultdict
from collections.abc import Mapping
from copy import deepcopy
from itertools import count
from typing import Any, Final
from unittest.mock import patch

from redoubt_operator.kube.resources import BACKUPS, CLUSTERS, PODS, SCHEDULES, Json, Resource
from redoubt_operator.model import names
from redoubt_operator.model.timestamps import rfc3339
from redoubt_operator.runtime import backup_controller
from redoubt_operator.telemetry.metrics import Metrics
from testbed.simulator.tools import Clock
from tests.sim.job_pods import is_on_lost_node
from tests.sim.kubernetes import Placed
from tests.sim.life.logs import log
from tests.sim.managed import Managed
from tests.sim.operator_model import META

STORE: Final = "store"  # The name of the claim.
PERIOD_S: Final = 3_600


class Namespace:
    """One hourly schedule for the cluster with the name of `META`."""

    def __init__(self, cluster: Managed, keep_last: int) -> None:
        self.clusters = {META.name: cluster}
        self._clock = Clock(cluster.world)
        self._objects: defaultdict[str, dict[str, Json]] = defaultdict(dict)
        self._uids = count()
        self._errors: list[BaseException] = []
        self._controller = backup_controller.BackupController(self, self, list, lambda: True, "x", Metrics())
        self.backups, self.jobs = self._objects[BACKUPS.kind], self._objects[PODS.kind]
        backup = {"clusterName": META.name, "store": {"claimName": STORE}}
        spec = {"schedule": "0 * * * *", "keepLast": keep_last, "backup": backup}
        self._add({"kind": SCHEDULES.kind, "metadata": {"name": "hourly"}, "spec": spec})

    def make_backup_due(self) -> None:
        """Set the controller's clock forward, because a simulated hour would cost too much."""
        self._clock.ahead_s += PERIOD_S

    def reconcile(self) -> None:
        """Run the controller once. Raise the errors that the controller only logs."""
        with (
            patch.object(backup_controller, "time", self._clock),
            patch.object(backup_controller.log, "exception", self._note_error),
        ):
            asyncio.run(self._controller.reconcile(META.namespace))
        if self._errors:
            raise self._errors[0]

    def _note_error(self, *_: object, **__: object) -> None:
        self._errors.append(sys.exception())

    def _add(self, manifest: Mapping[str, Any]) -> bool:
        known, metadata = self._objects[manifest["kind"]], manifest["metadata"]
        own = {"namespace": META.namespace, "uid": f"uid-{next(self._uids)}"}
        own["creationTimestamp"] = rfc3339(self._clock.time())
        stored = {**manifest, "metadata": {**metadata, **own}}
        return known.setdefault(metadata["name"], stored) is stored

    # The API.

    async def list_objects(self, resource: Resource, namespace: str, labels: Mapping[str, str]) -> list[Json]:
        if resource is CLUSTERS:
            return [_cluster_manifest(name, one) for name, one in self.clusters.items()]
        if resource is PODS and labels == names.cluster_selector(META.name):
            return [_member_manifest(one) for one in self.clusters[META.name].kubernetes.pods.values()]
        return deepcopy(list(self._objects[resource.kind].values()))

    async def get(self, resource: Resource, namespace: str, name: str, is_live: bool = False) -> Json | None:
        found = await self.list_objects(resource, namespace, {})
        return next((one for one in found if one["metadata"]["name"] == name), None)

    async def create(self, manifest: Mapping[str, Any]) -> bool:
        log.info("backup controller: creates %s %s", manifest["kind"], manifest["metadata"]["name"])
        return self._add(manifest)

    async def delete(
        self, resource: Resource, namespace: str, name: str, uid: str, grace_period_s: int | None = None
    ) -> None:
        known = self._objects[resource.kind]
        if name in known and is_on_lost_node(known[name]) and grace_period_s != 0:
            known[name]["metadata"].setdefault("deletionTimestamp", rfc3339(self._clock.time()))
        else:
            known.pop(name, None)

    async def apply_status(
        self, namespace: str, name: str, uid: str, status: Json, resource: Resource
    ) -> None:
        if name in self._objects[resource.kind]:
            self._objects[resource.kind][name]["status"] = status

    async def record(self, meta: object, kind: str, reason: str, note: str, about: str) -> None:
        log.info("backup controller: %s %s", reason, note)


def _cluster_manifest(name: str, cluster: Managed) -> Json:
    metadata = {"name": name, "namespace": META.namespace, "uid": META.uid}
    return {"metadata": metadata, "spec": cluster.fields, "status": cluster.kubernetes.status}


def _member_manifest(placed: Placed) -> Json:
    pod = placed.pod
    status = {
        "podIP": pod.ip,
        "conditions": [{"type": "Ready", "status": str(pod.is_ready)}],
        "containerStatuses": [
            {"name": names.CONTAINER, "state": {"running" if pod.is_ready else "waiting": {}}}
        ],
    }
    return {
        "metadata": {"name": pod.name, "uid": pod.uid, "resourceVersion": "1"},
        "spec": {},
        "status": status,
    }
