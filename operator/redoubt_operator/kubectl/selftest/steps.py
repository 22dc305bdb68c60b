"""The steps of the self-test. Each causes one disruption, and waits for proof that the disruption happened.

A step returns a sentence about its result, or raises StepFailed or ApiError. `command.py` then has the
client read every acknowledged write back.
"""

import itertools
import json
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Final

from redoubt_operator.kube.resources import BACKUPS, CLAIMS, PODS, SERVICES, Json
from redoubt_operator.kubectl import operations
from redoubt_operator.kubectl.restart import restart
from redoubt_operator.kubectl.selftest.client_pod import (
    ANNOTATION_REQUEST,
    CONTAINER,
    client_name,
    client_pod,
    reports_in,
)
from redoubt_operator.kubectl.selftest.temporary_cluster import State, StepFailed, TemporaryCluster, is_true
from redoubt_operator.kubectl.selftest.temporary_spec import DEFAULT_SPEC
from redoubt_operator.model import names
from redoubt_operator.plan.core.jobs import Phase
from redoubt_operator.plan.core.messages import counted
from redoubt_operator.plan.rollout.hibernation import HIBERNATED
from redoubt_operator.resource.storage import PersistenceMode

LOG_LINES: Final = 20  # The client adds at most one error line per second after a result.
# A kubelet can miss a changed annotation until its next periodic sync, 90 s later. Each change causes a sync.
POLLS_PER_REQUEST: Final = 6


class StepSkipped(Exception):
    """A step does not apply to the spec. The message says why."""


class Scenario:
    """The steps, which share a cluster and its client."""

    def __init__(self, cluster: TemporaryCluster) -> None:
        self._cluster = cluster
        self._kube, self._namespace, self._name = cluster.kube, cluster.namespace, cluster.name
        self._requests = 0
        self._keys_written = 0

    async def create(self) -> str:
        """Create the cluster and its client."""
        await self._cluster.create()
        state = await self._healthy("it was ready")
        services = await self._kube.list_objects(
            SERVICES, self._namespace, names.cluster_selector(self._name), is_live=True
        )
        addresses = {one["metadata"]["name"]: one["spec"]["clusterIP"] for one in services}
        pod = client_pod(
            self._cluster.owned_metadata, self._cluster.spec, state.pods[state.master], addresses
        )
        await self._kube.create_raw(PODS, pod)
        await self._cluster.poll("the client Pod started", self._running_client)
        nodes = {one["spec"]["nodeName"] for one in state.pods.values()}
        return f"{counted(len(state.pods), 'member')} on {counted(len(nodes), 'node')}."

    async def switch_over(self) -> str:
        """Promote the replica of shard 0."""
        before = await self._healthy()
        request = operations.switchover("0", self._name)
        timeout_s = self._cluster.timeout_s
        outcome = await operations.submit(self._kube, self._namespace, self._name, request, timeout_s)
        if not outcome.is_success:
            raise StepFailed(f"The switchover failed. {outcome.text}")
        return await self._replaced_master(before, lambda _: True)

    async def kill_master(self) -> str:
        """End the master's process without a switchover or a snapshot."""
        before = await self._healthy()
        pod = before.pods[before.master]
        if not (await self._ask("the client killed the master", kill=pod["status"]["podIP"]))["wasMaster"]:
            raise StepFailed(f"Pod {before.master} stopped being the master before the test could kill it.")
        return await self._replaced_master(
            before, lambda state: _process_of(state.pods.get(before.master)) != _process_of(pod)
        )

    async def delete_pod(self) -> str:
        """Delete the master's Pod."""
        before = await self._healthy()
        uid = before.pods[before.master]["metadata"]["uid"]
        await self._kube.delete(PODS, self._namespace, before.master, uid)
        return await self._replaced_master(before, lambda state: uid not in state.pod_uids)

    async def update(self) -> str:
        """Replace all Pods. The timeout applies to each Pod."""
        old = (await self._healthy()).pod_uids
        outcome = await restart(self._kube, self._namespace, self._name, None, lambda _: None)
        if not outcome.is_success:
            raise StepFailed(outcome.text)
        for remaining in reversed(range(len(old))):
            await self._wait_for_removal(old, remaining)
        await self._healthy("the rolling update ended")
        return f"Replaced {counted(len(old), 'Pod')}."

    async def _wait_for_removal(self, old: set[str], remaining: int) -> None:
        await self._cluster.wait_for(
            "the next Pod was replaced", lambda s: len(s.pod_uids & old) <= remaining
        )

    async def reattach_volumes(self) -> str:
        """Stop all Pods and start them again, so that the data can only come from the volumes."""
        spec = self._cluster.spec
        if spec.storage is None or spec.persistence_mode is PersistenceMode.NONE:
            raise StepSkipped("The manifest has no storage or no persistence.")
        await self._cluster.patch({"spec": {"hibernate": True}})
        await self._cluster.wait_for(
            "all Pods stopped", lambda state: state.status.get("phase") == HIBERNATED and not state.pods
        )
        await self._cluster.patch({"spec": {"hibernate": False}})
        state = await self._healthy("it resumed from its volumes")
        return f"Stopped all {len(state.pods)} Pods, and resumed from their volumes."

    async def back_up(self) -> str:
        """Back up to a new volume, and let the backup Pod load the result into a server."""
        metadata, storage = self._cluster.owned_metadata, self._cluster.spec.storage
        claim_name = names.backup_pod_name(self._name)
        size = storage.size if storage else DEFAULT_SPEC["storage"]["size"]
        volume: Json = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": size}}}
        if storage and storage.class_name is not None:
            volume["storageClassName"] = storage.class_name
        labels = {**self._cluster.spec.object_metadata.persistent_volume_claims.labels, **metadata["labels"]}
        backup = {"clusterName": self._name, "store": {"claimName": claim_name}, "verify": "Restore"}
        for resource, name, spec in ((CLAIMS, claim_name, volume), (BACKUPS, self._name, backup)):
            body = {"metadata": metadata | {"name": name, "labels": labels}, "spec": spec}
            await self._kube.create_raw(
                resource, {"apiVersion": resource.api_version, "kind": resource.kind, **body}
            )
        verified = (await self._cluster.poll("the backup was complete", self._backup_status))["verifiedKeys"]
        if verified < self._keys_written:
            raise StepFailed(f"The backup has {verified} of {self._keys_written} keys.")
        return f"Verified {counted(verified, 'key')}."

    async def _backup_status(self) -> Json | None:
        backup = await self._kube.get(BACKUPS, self._namespace, self._name) or {}
        status: Json = {"verifiedKeys": 0, **backup.get("status", {})}
        if status.get("phase") == Phase.FAILED or is_true(backup, "Stalled"):
            raise StepFailed("The backup failed.")
        return status if status.get("phase") == Phase.COMPLETE else None

    async def measure(self) -> tuple[float, int]:
        """Return the longest write pause in seconds and the number of lost writes since the last call."""
        result = await self._ask("the client wrote and read through the Service")
        self._keys_written = result["keys"]
        # An operator's refused write can come after the servers have recovered.
        await self._healthy()
        return result["pauseSeconds"], result["lost"]

    async def _healthy(self, goal: str = "it was ready again") -> State:
        return await self._cluster.wait_for(goal, lambda state: state.is_healthy)

    async def _replaced_master(self, before: State, has_happened: Callable[[State], bool]) -> str:
        after = await self._cluster.wait_for(
            f"a replica took over from {before.master}",
            lambda state: state.master not in ("", before.master) and has_happened(state),
        )
        await self._healthy()
        return f"{after.master} took over from {before.master}."

    async def _running_client(self) -> Json | None:
        pod = await self._kube.get(PODS, self._namespace, client_name(self._name))
        if pod is None or pod["status"]["phase"] in ("Failed", "Succeeded"):
            raise StepFailed("The client Pod has stopped.")
        return pod if pod["status"]["phase"] == "Running" else None

    async def _ask(self, goal: str, **request: str) -> Json:
        """Send a request to the client, and wait for its result."""
        self._requests += 1
        pod = client_name(self._name)
        polls = itertools.count()

        async def result() -> Json | None:
            await self._running_client()
            if (poll := next(polls)) % POLLS_PER_REQUEST == 0:
                text = json.dumps({"id": self._requests, "poll": poll, **request})
                patch = {"metadata": {"annotations": {ANNOTATION_REQUEST: text}}}
                await self._kube.merge_patch(PODS, self._namespace, pod, patch)
            if (await self._cluster.read()).is_stalled:
                raise StepFailed(f"The cluster stalled before {goal}.")
            reports = reports_in(
                await self._kube.read_log(self._namespace, pod, LOG_LINES, container=CONTAINER)
            )
            return next((one for one in reports if one.get("id") == self._requests), None)

        return await self._cluster.poll(goal, result)


def _process_of(pod: Json | None) -> tuple[str, int] | None:
    """Return a value that changes when the server's container restarts or its Pod is replaced."""
    if pod is None:
        return None
    containers = pod["status"].get("containerStatuses") or ()
    return pod["metadata"]["uid"], sum(
        one["restartCount"] for one in containers if one["name"] == names.CONTAINER
    )


@dataclass(frozen=True, slots=True)
class Step:
    """A step with its name in the output."""

    name: str
    run: Callable[[Scenario], Awaitable[str]]


STEPS: Final = (
    Step("create", Scenario.create),
    Step("switchover", Scenario.switch_over),
    Step("killed-master", Scenario.kill_master),
    Step("deleted-pod", Scenario.delete_pod),
    Step("rolling-update", Scenario.update),
    Step("volume-reattach", Scenario.reattach_volumes),
    Step("backup", Scenario.back_up),
)
