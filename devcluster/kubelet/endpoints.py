"""Write EndpointSlices, for programs that wait until a Service has ready endpoints.

The real controller cannot do this, because the API rejects loopback addresses. These slices use FQDN
addresses that do not resolve, so only their readiness is meaningful. As in Kubernetes, a Service without Pods
has an empty slice, and publishNotReadyAddresses marks every Pod with an IP as ready, even a terminating Pod.

`services.py` forwards connections by the same rule, `pods_behind`.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Iterable, Iterator
from typing import Final

import aiohttp

from devcluster.kubelet.api import MERGE, ApiClient, ApiError, Object, WatchCache
from devcluster.kubelet.status import is_pod_ready

LOG: Final = logging.getLogger("devcluster.endpoints")
RETRY_S: Final = 0.2  # Writes also fail while a namespace is terminating.


def pods_behind(service: Object, pods: Iterable[Object]) -> Iterator[tuple[Object, bool]]:
    """Yield each Pod that a Service selects, and whether the Pod receives connections."""
    selector = service["spec"].get("selector")
    accepts_unready = bool(service["spec"].get("publishNotReadyAddresses"))
    for pod in pods:
        metadata = pod["metadata"]
        if metadata["namespace"] != service["metadata"]["namespace"]:
            continue
        has_ended = pod.get("status", {}).get("phase") in ("Succeeded", "Failed")
        if metadata.get("deletionTimestamp") and (has_ended or not accepts_unready):
            continue
        labels = metadata.get("labels") or {}
        if not selector or any(labels.get(name) != value for name, value in selector.items()):
            continue
        if pod.get("status", {}).get("podIP"):
            yield pod, accepts_unready or is_pod_ready(pod)


def endpoint_slice(service: Object, pods: Iterable[Object]) -> Object:
    """Return the EndpointSlice for a Service."""
    metadata = service["metadata"]
    owner = {"apiVersion": "v1", "kind": "Service", "name": metadata["name"], "uid": metadata["uid"]}
    return {
        "apiVersion": "discovery.k8s.io/v1",
        "kind": "EndpointSlice",
        "metadata": {
            # The UID gives a recreated Service a new slice. The old slice is garbage collected.
            "name": f"{metadata['name']}-{metadata['uid'][:8]}",
            "namespace": metadata["namespace"],
            "labels": {
                "kubernetes.io/service-name": metadata["name"],
                "endpointslice.kubernetes.io/managed-by": "devcluster",
            },
            "ownerReferences": [owner],
        },
        "addressType": "FQDN",
        "endpoints": [_endpoint(pod, is_ready) for pod, is_ready in pods_behind(service, pods)],
    }


class EndpointWriter:
    """Keeps the EndpointSlices of all Services up to date."""

    def __init__(self, client: ApiClient, services: WatchCache, pods: WatchCache) -> None:
        self._client = client
        self._services = services
        self._pods = pods
        self._changed = asyncio.Event()
        self._namespaces: set[str] = set()  # Namespaces with changes.
        self._written: dict[str, Object] = {}  # By Service UID.

    def changed(self, namespace: str) -> None:
        """Mark a namespace in which a Pod or Service has changed."""
        self._namespaces.add(namespace)
        self._changed.set()

    async def run(self) -> None:
        """Write changed slices until cancelled."""
        await asyncio.gather(self._services.synced.wait(), self._pods.synced.wait())
        while True:
            await self._changed.wait()
            self._changed.clear()
            namespaces, self._namespaces = self._namespaces, set()
            services = [one for one in self._services.objects.values() if one["spec"].get("selector")]
            present = {one["metadata"]["uid"] for one in services}
            self._written = {uid: one for uid, one in self._written.items() if uid in present}
            pods: dict[str, list[Object]] = {namespace: [] for namespace in namespaces}
            for pod in self._pods.objects.values():
                if (namespace := pod["metadata"]["namespace"]) in pods:
                    pods[namespace].append(pod)
            concerned = [one for one in services if one["metadata"]["namespace"] in pods]
            slices = [endpoint_slice(one, pods[one["metadata"]["namespace"]]) for one in concerned]
            done = await asyncio.gather(*map(self._write, concerned, slices, strict=False))
            failed = {
                one["metadata"]["namespace"]
                for one, is_done in zip(concerned, done, strict=True)
                if not is_done
            }
            for namespace in failed:
                asyncio.get_running_loop().call_later(RETRY_S, self.changed, namespace)

    async def _write(self, service: Object, wanted: Object) -> bool:
        """Write a Service's slice if it has changed. Return False on failure."""
        uid = service["metadata"]["uid"]
        if self._written.get(uid) == wanted:
            return True
        metadata = wanted["metadata"]
        path = f"/apis/discovery.k8s.io/v1/namespaces/{metadata['namespace']}/endpointslices"
        try:
            try:
                await self._client.patch(f"{path}/{metadata['name']}", wanted, MERGE)
            except ApiError as missing:
                if missing.status != 404:
                    raise
                await self._client.create(path, wanted)
        except (TimeoutError, ApiError, aiohttp.ClientError, OSError) as failed:
            LOG.info("EndpointSlice %s/%s: %s", metadata["namespace"], metadata["name"], failed)
            return False
        self._written[uid] = wanted
        return True


def _endpoint(pod: Object, is_ready: bool) -> Object:
    metadata = pod["metadata"]
    names = {name: metadata[name] for name in ("namespace", "name", "uid")}
    return {
        "addresses": [f"{metadata['name']}.{metadata['namespace']}.pod"],
        "conditions": {
            "ready": is_ready,
            "serving": is_ready,
            "terminating": "deletionTimestamp" in metadata,
        },
        "nodeName": pod["spec"]["nodeName"],
        "targetRef": {"kind": "Pod", **names},
    }
