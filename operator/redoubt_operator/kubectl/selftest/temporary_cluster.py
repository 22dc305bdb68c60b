"""Create, observe and remove the self-test's cluster and the objects that go with it.

The RedoubtCluster owns every other object. Deleting it therefore removes everything, even if the plugin was
killed. The name is random, and a label proves that a resource with that name belongs to this run.
"""

import asyncio
import secrets
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from redoubt_operator.kube.client import Kube
from redoubt_operator.kube.errors import ApiError
from redoubt_operator.kube.resources import BACKUPS, CLAIMS, CLUSTERS, PODS, SECRETS, SERVICES, Json
from redoubt_operator.kubectl.selftest.limits import POLL_INTERVAL_S, STEP_TIMEOUT_S
from redoubt_operator.kubectl.selftest.temporary_spec import TEMPLATES
from redoubt_operator.model import names
from redoubt_operator.resource.spec import ClusterSpec, read_spec

LABEL_RUN: Final = f"{names.GROUP}/selftest"


class StepFailed(Exception):
    """A step of the self-test failed. The message says what did not happen."""


@dataclass(frozen=True, slots=True)
class State:
    """The resource and its member Pods at one moment."""

    resource: Json
    pods: dict[str, Json]  # By name.

    @property
    def pod_uids(self) -> set[str]:
        return {one["metadata"]["uid"] for one in self.pods.values()}

    @property
    def is_current(self) -> bool:
        """Whether the operator has reconciled the latest spec."""
        return bool(self.status.get("observedGeneration", -1) == self.resource["metadata"].get("generation"))

    @property
    def status(self) -> Json:
        return self.resource.get("status") or {}

    @property
    def members(self) -> list[Json]:
        """The members of all shards, according to the status."""
        return [one for shard in self.status.get("shards") or () for one in shard.get("members") or ()]

    @property
    def master(self) -> str:
        """The Pod of the master of shard 0, or an empty string."""
        serving = (one for shard in self.status.get("shards", ())[:1] for one in shard.get("members", ()))
        return next((str(one["pod"]) for one in serving if one["state"] == "Serving"), "")

    @property
    def is_stalled(self) -> bool:
        """Whether the operator needs help. A Pod without a node may still get one from an autoscaler."""
        return is_true(self.resource, "Stalled") and all(
            "nodeName" in one["spec"] for one in self.pods.values()
        )

    @property
    def is_healthy(self) -> bool:
        """Whether the cluster is ready and settled. The Pods must agree, because the status can lag."""
        is_settled = self.is_current and is_true(self.resource, "Ready") and self.status["phase"] == "Running"
        is_complete = self.pods.keys() == {one["pod"] for one in self.members}
        are_ready = all(
            is_true(one, "Ready") and "deletionTimestamp" not in one["metadata"] for one in self.pods.values()
        )
        return is_settled and is_complete and are_ready


def is_true(found: Json, condition: str) -> bool:
    """Return whether a condition of an object is true."""
    conditions = (found.get("status") or {}).get("conditions") or ()
    return any((one["type"], one["status"]) == (condition, "True") for one in conditions)


class TemporaryCluster:
    """The cluster of one run. Every method can raise ApiError."""

    def __init__(self, kube: Kube, namespace: str, raw_spec: Json, timeout_s: float) -> None:
        spec = read_spec(raw_spec)
        assert isinstance(spec, ClusterSpec)
        self.kube = kube
        self.namespace = namespace
        self.spec = spec
        self.timeout_s = timeout_s
        self._raw_spec = raw_spec
        self._labels = {LABEL_RUN: secrets.token_hex(16)}
        self.name = f"selftest-{self._labels[LABEL_RUN][:8]}"
        self._uid = ""
        self._creation: asyncio.Task[Json] | None = None

    @property
    def owned_metadata(self) -> Json:
        """The metadata of an object that is deleted with the cluster."""
        owner = {"apiVersion": names.API_VERSION, "kind": names.KIND, "name": self.name, "uid": self._uid}
        return {"namespace": self.namespace, "labels": self._labels, "ownerReferences": [owner]}

    async def create(self) -> None:
        """Create the resource, unless the user cannot delete it or its Pods would get foreign traffic."""
        try:
            await self.kube.request("DELETE", CLUSTERS, self.namespace, self.name, query=[("dryRun", "All")])
        except ApiError as error:
            if not error.is_not_found or error.is_kind_unknown:
                raise
        await self._check_selectors()
        metadata = {"namespace": self.namespace, "name": self.name, "labels": self._labels}
        resource = {"apiVersion": names.API_VERSION, "kind": names.KIND, "metadata": metadata}
        # After Ctrl-C, `remove` must not look for the resource before this request has ended.
        self._creation = asyncio.create_task(
            self.kube.create_raw(CLUSTERS, resource | {"spec": self._raw_spec})
        )
        self._uid = (await asyncio.shield(self._creation))["metadata"]["uid"]

    async def _check_selectors(self) -> None:
        labels = {names.LABEL_APP: "redoubt", names.LABEL_MANAGED_BY: names.FIELD_MANAGER}.items() | {
            label for one in TEMPLATES for label in self._raw_spec.get(one, {}).get("labels", {}).items()
        }
        for service in await self.kube.list_objects(SERVICES, self.namespace, {}):
            selector = service["spec"].get("selector")
            # A headless Service with such a selector usually serves Prometheus, and gets no client traffic.
            if selector and selector.items() <= labels and service["spec"].get("clusterIP") != "None":
                raise StepFailed(
                    f"Service {service['metadata']['name']} would send its traffic to the test's Pods. "
                    "Use another namespace, or remove the Pod labels from the manifest."
                )

    async def read(self) -> State:
        """Read the resource and its member Pods. Raises StepFailed if the resource is gone."""
        resource = await self.kube.get(CLUSTERS, self.namespace, self.name, is_live=True)
        if resource is None:
            raise StepFailed(f"{names.KIND} {self.name} was deleted.")
        pods = await self.kube.list_objects(PODS, self.namespace, names.cluster_selector(self.name))
        return State(resource, {one["metadata"]["name"]: one for one in pods})

    async def patch(self, patch: Json) -> None:
        """Merge-patch the resource."""
        await self.kube.merge_patch(CLUSTERS, self.namespace, self.name, patch)

    async def wait_for(self, goal: str, is_reached: Callable[[State], bool]) -> State:
        """Wait for a state. Raises StepFailed after the timeout, or as soon as the operator gives up."""

        async def reached() -> State | None:
            state = await self.read()
            if state.is_stalled:
                raise StepFailed(f"The cluster stalled before {goal}.")
            return state if is_reached(state) else None

        return await self.poll(goal, reached)

    async def poll[T](self, goal: str, attempt: Callable[[], Awaitable[T | None]]) -> T:
        """Return the first result other than None. Raises StepFailed after the timeout."""
        until_s = time.monotonic() + self.timeout_s
        while True:
            try:
                if (result := await attempt()) is not None:
                    return result
            except ApiError as error:
                if not error.is_transient or time.monotonic() >= until_s:
                    raise
            if time.monotonic() >= until_s:
                raise StepFailed(f"Timed out after {self.timeout_s:g} s before {goal}.")
            await asyncio.sleep(POLL_INTERVAL_S)

    async def remove(self) -> None:
        """Delete the cluster if this run has created it, and wait until its objects are gone."""
        if self._creation is None:
            return
        with suppress(ApiError):  # The resource can exist although the response was lost.
            await self._creation
        found = await self.kube.get(CLUSTERS, self.namespace, self.name, is_live=True)
        if found is not None and self._labels.items() <= found["metadata"].get("labels", {}).items():
            await self.kube.delete(CLUSTERS, self.namespace, self.name, found["metadata"]["uid"])
        elif not self._uid:
            return

        async def is_gone() -> bool | None:
            return None if await self.remaining_objects() else True

        # A short timeout is meant for the steps. The garbage collector can take 30 s to notice a new CRD.
        self.timeout_s = max(self.timeout_s, STEP_TIMEOUT_S)
        await self.poll("Kubernetes removed the test's objects", is_gone)
        if self.spec.tls.issuer_ref is not None:  # cert-manager's Secret has no owner.
            issued = await self.kube.get(SECRETS, self.namespace, names.issued_name(self.name), is_live=True)
            if issued is not None:
                metadata = issued["metadata"]
                await self.kube.delete(SECRETS, self.namespace, metadata["name"], metadata["uid"])

    async def remaining_objects(self) -> list[Json]:
        """Return the run's Pods, claims, Services and backups, each with its `kind`."""
        own, members = self._labels, names.cluster_selector(self.name)
        backup_pod = {names.LABEL_APP: names.BACKUP_APP, names.LABEL_INSTANCE: self.name}
        selections = [(PODS, one) for one in (members, own, backup_pod)]
        selections += [(CLAIMS, members), (CLAIMS, own), (SERVICES, members), (BACKUPS, own)]
        return [
            {**one, "kind": resource.kind}
            for resource, labels in selections
            for one in await self.kube.list_objects(resource, self.namespace, labels)
        ]
