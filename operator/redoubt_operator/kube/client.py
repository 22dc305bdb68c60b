"""Read and write Kubernetes objects as JSON.

LIST and GET pass the resourceVersion of the client's newest write of that kind, or 0 before the first write.
The API server then responds from its watch cache, but never with a state older than that write. A read with
`is_live` goes to storage instead.

Writes never touch an object of another owner that has the same name, whenever that object appeared. An apply
is guarded by the observed uid, a delete has preconditions, and a create leaves an existing object alone. An
apply is skipped only if the live object still has the resourceVersion that the last apply of the same
manifest returned.
"""

from __future__ import annotations

import copy
import hashlib
import json
import os
from collections.abc import Mapping
from typing import Any, Final

from kubernetes.aio.client import Configuration
from kubernetes.aio.config import load_incluster_config, load_kube_config

from redoubt_operator.kube.errors import ApiError
from redoubt_operator.kube.generated_secrets import GeneratedSecrets
from redoubt_operator.kube.resources import (
    CLUSTERS,
    PODS,
    Json,
    Resource,
    resource_of,
    selector_of,
)
from redoubt_operator.kube.transport import ATTEMPTS, ApiTransport, RequestObserver
from redoubt_operator.model.names import (
    FIELD_MANAGER,
)
from redoubt_operator.model.observation import Manifest

# The client keeps one digest for each Service, ConfigMap and PodDisruptionBudget that it applied.
APPLIED_MAX: Final = 20_000


class Kube(ApiTransport):
    """A client of one API server. Create it with `connect`."""

    def __init__(self, configuration: Configuration, observe: RequestObserver | None = None) -> None:
        super().__init__(configuration, observe)
        self._applied: dict[tuple[Resource, str, str], tuple[str, bytes]] = {}
        self.generated_secrets = GeneratedSecrets()

    def with_token(self, token: str) -> Kube:
        """Return a client of the same API server that authenticates with this token only."""
        configuration = copy.copy(self.configuration)
        configuration.cert_file = configuration.key_file = None
        configuration.refresh_api_key_hook = None
        configuration.api_key = {"BearerToken": token}
        configuration.api_key_prefix = {"BearerToken": "Bearer"}
        return Kube(configuration)

    # Reading.

    async def list_objects(
        self, resource: Resource, namespace: str, labels: Mapping[str, str], *, is_live: bool = False
    ) -> list[Json]:
        """List the objects that have all `labels`. Set `is_live` if a decision depends on an absence."""
        filters = [("labelSelector", selector_of(labels))] if labels else []
        answer = await self._read(resource, namespace, None, filters, is_live=is_live)
        items: list[Json] = answer.get("items") or []
        return items

    async def get(
        self, resource: Resource, namespace: str, name: str, *, is_live: bool = False
    ) -> Json | None:
        """Return an object, or None if it does not exist. `is_live` bypasses the watch cache.

        Raises ApiError if the API does not serve the kind.
        """
        try:
            found = await self._read(resource, namespace, name, [], is_live=is_live)
        except ApiError as error:
            if error.is_not_found and not error.is_kind_unknown:
                return None
            raise
        self.generated_secrets.note(found)
        return found

    async def _read(
        self,
        resource: Resource,
        namespace: str,
        name: str | None,
        filters: list[tuple[str, str]],
        *,
        is_live: bool,
    ) -> Json:
        if not is_live:
            version = ("resourceVersion", self._newest.get(resource, "0"))
            try:
                return await self.request("GET", resource, namespace, name, query=[version, *filters])
            except ApiError as error:
                if not error.is_version_unknown:
                    raise
                # The cache lags behind this client's writes, or an etcd restore has reset the versions.
                self._newest.pop(resource, None)
        return await self.request("GET", resource, namespace, name, query=filters)

    # Writing.

    async def apply(self, manifest: Manifest, live: Manifest | None) -> bool:
        """Create or server-side apply an object. Return whether a request was needed.

        `live` is the observed object, or None if there was none. Raises ApiError (409, or 422 for a different
        uid) if another object has taken its place.
        """
        resource = resource_of(manifest)
        metadata = manifest["metadata"]
        key = (resource, metadata["namespace"], metadata["name"])
        digest = hashlib.blake2b(json.dumps(manifest, sort_keys=True).encode(), digest_size=16).digest()
        if live is None:
            answer = await self.create_raw(resource, manifest)
        elif self._applied.get(key) == (live["metadata"]["resourceVersion"], digest):
            return False
        else:
            await self._own_by_apply(resource, live)
            guarded = {**manifest, "metadata": {**metadata, "uid": live["metadata"]["uid"]}}
            answer = await self._server_side_apply(resource, guarded)
        if len(self._applied) >= APPLIED_MAX:
            self._applied.clear()
        self._applied[key] = (answer["metadata"]["resourceVersion"], digest)
        return True

    async def _own_by_apply(self, resource: Resource, live: Manifest, attempts: int = ATTEMPTS) -> None:
        """Convert the managed fields from the object's creation to fields that are owned by apply.

        An apply removes only the fields that an apply set. Without this conversion, a field that a newer
        manifest omits would stay. Controllers often write the status of a new object, so a conflict is
        retried.
        """
        entries = live["metadata"].get("managedFields") or []
        ours = [one for one in entries if one.get("manager") == FIELD_MANAGER]
        if [one.get("operation") for one in ours] != ["Update"]:
            return
        applied = [{**one, "operation": "Apply"} if one is ours[0] else one for one in entries]
        preconditions = {name: live["metadata"][name] for name in ("uid", "resourceVersion")}
        patch = {"metadata": {**preconditions, "managedFields": applied}}
        namespace, name = live["metadata"]["namespace"], live["metadata"]["name"]
        try:
            await self.merge_patch(resource, namespace, name, patch)
        except ApiError as error:
            newer = await self.get(resource, namespace, name, is_live=True) if error.is_conflict else None
            if attempts <= 1 or newer is None or newer["metadata"]["uid"] != preconditions["uid"]:
                raise
            await self._own_by_apply(resource, newer, attempts - 1)

    async def apply_status(
        self,
        namespace: str,
        name: str,
        uid: str,
        status: Mapping[str, Any],
        resource: Resource = CLUSTERS,
        version: str = "",
    ) -> Json:
        """Replace the status fields that the operator owns. The uid excludes a recreated resource.

        With a `version`, the write fails with a conflict unless the resource has that resourceVersion.
        """
        preconditions = {"uid": uid} | ({"resourceVersion": version} if version else {})
        body = {
            "apiVersion": resource.api_version,
            "kind": resource.kind,
            "metadata": {"namespace": namespace, "name": name, **preconditions},
            "status": status,
        }
        return await self._server_side_apply(resource, body, "status")

    async def _server_side_apply(self, resource: Resource, manifest: Manifest, subresource: str = "") -> Json:
        metadata = manifest["metadata"]
        return await self.request(
            "PATCH",
            resource,
            metadata["namespace"],
            metadata["name"],
            subresource,
            query=[("fieldManager", FIELD_MANAGER), ("force", "true")],
            body=self.generated_secrets.customized(manifest),
            content_type="application/apply-patch+yaml",
        )

    async def create(self, manifest: Manifest) -> bool:
        """Create an object. Return False, and change nothing, if the name is taken."""
        resource = resource_of(manifest)
        try:
            await self.create_raw(resource, manifest)
        except ApiError as error:
            if error.is_conflict and error.reason == "AlreadyExists":
                return False
            raise
        return True

    async def create_raw(
        self,
        resource: Resource,
        manifest: Manifest,
        attempts: int = ATTEMPTS,
        timeout_s: float | None = None,
    ) -> Json:
        """Create an object of any kind. Raises ApiError with status 409 if the name is taken."""
        return await self.request(
            "POST",
            resource,
            manifest["metadata"]["namespace"],
            query=[("fieldManager", FIELD_MANAGER)],
            body=self.generated_secrets.customized(manifest),
            attempts=attempts,
            timeout_s=timeout_s,
        )

    async def replace(
        self, resource: Resource, manifest: Manifest, timeout_s: float, attempts: int = 1
    ) -> Json:
        """Replace an object, guarded by the manifest's resourceVersion."""
        metadata = manifest["metadata"]
        return await self.request(
            "PUT",
            resource,
            metadata["namespace"],
            metadata["name"],
            query=[("fieldManager", FIELD_MANAGER)],
            body=manifest,
            attempts=attempts,
            timeout_s=timeout_s,
        )

    async def merge_patch(
        self, resource: Resource, namespace: str, name: str, patch: Manifest, subresource: str = ""
    ) -> Json:
        """Merge-patch an object. A uid or resourceVersion in the patch is a precondition.

        Lists are replaced. A subresource gets a strategic merge patch, which merges list entries by name.
        """
        return await self.request(
            "PATCH",
            resource,
            namespace,
            name,
            subresource,
            query=[("fieldManager", FIELD_MANAGER)],
            body=patch,
            content_type=f"application/{'strategic-' if subresource else ''}merge-patch+json",
        )

    async def delete(
        self,
        resource: Resource,
        namespace: str,
        name: str,
        uid: str,
        resource_version: str = "",
        grace_period_s: int | None = None,
    ) -> bool:
        """Delete exactly the observed object. Return False if the object is already gone.

        Raises ApiError with status 409 if the object has changed, so that the caller decides again.
        """
        preconditions = {"uid": uid}
        if resource_version:
            preconditions["resourceVersion"] = resource_version
        body: Json = {"preconditions": preconditions, "propagationPolicy": "Background"}
        if grace_period_s is not None:
            body["gracePeriodSeconds"] = grace_period_s
        try:
            await self.request("DELETE", resource, namespace, name, body=body)
        except ApiError as error:
            if error.is_not_found:
                return False
            raise
        return True

    async def evict(self, namespace: str, pod: str, uid: str) -> bool:
        """Evict exactly the observed Pod. Return False if the Pod is already gone.

        Raises ApiError with status 429, without a retry, if the PodDisruptionBudget forbids the eviction.
        No resourceVersion is sent: the API server decrements the budget before it checks the version,
        so a mismatch would keep the budget at zero for two minutes.
        """
        body = {
            "apiVersion": "policy/v1",
            "kind": "Eviction",
            "metadata": {"name": pod, "namespace": namespace},
            "deleteOptions": {"preconditions": {"uid": uid}},
        }
        try:
            await self.request("POST", PODS, namespace, pod, "eviction", body=body, attempts=1)
        except ApiError as error:
            if error.is_not_found:
                return False
            raise
        return True


async def connect(kubeconfig: str | None, observe: RequestObserver | None = None) -> Kube:
    """Connect with a kubeconfig file, or with the Pod's service account if `kubeconfig` is None.

    In a Pod, the token file is reread every minute because the kubelet renews it. The CA file is reread for
    every connection.
    """
    configuration = Configuration()
    if kubeconfig is None:
        load_incluster_config(client_configuration=configuration)
    else:
        await load_kube_config(config_file=os.path.expanduser(kubeconfig), client_configuration=configuration)
    return Kube(configuration, observe)
