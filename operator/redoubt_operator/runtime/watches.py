"""Turn watch events from kopf into keys in the work queue.

An event only triggers a reconcile, which reads the current state itself. Lost, late and duplicate events are
therefore harmless. Only kopf's plain event handlers are used, because its change handlers add finalizers and
annotations to users' objects and retry errors after a minute. The API server filters the watches by label, so
the operator receives only its own Pods.

A terminated container goes into the fast lane. Events without a relevant change, such as the operator's
status patch or a node's heartbeat, are ignored. In an initial or repeated list, an unseen object is routine,
and a known object is queued only if it has changed.
"""

from __future__ import annotations

import ssl
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any, Final

import kopf

from redoubt_operator.kube.client import Kube
from redoubt_operator.model.names import GROUP, LABEL_CLUSTER, PLURAL, VERSION, Key
from redoubt_operator.model.observation import ContainerState, HostNode
from redoubt_operator.observe import projection
from redoubt_operator.observe.node_pool import NodePool
from redoubt_operator.runtime.workqueue import Workqueue

# Further Nodes are not cached, so their events trigger too many reconciles rather than too few.
NODES_MAX: Final = 20_000
# An idle kopf worker costs a task, and retains the object of its last event.
KOPF_WORKER_IDLE_S: Final = 0.05
# The page size of a list. A decoded Pod takes 50 KB, and a fleet has thousands.
PAGE_OBJECTS: Final = 100

Body = Mapping[str, Any]


class Waker:
    """Queues the clusters that watch events affect."""

    def __init__(
        self,
        queue: Workqueue,
        clusters_on_node: Callable[[str], list[Key]],
        node_pool: NodePool | None = None,
    ) -> None:
        self._node_pool = node_pool or NodePool()
        self._queue = queue
        self._clusters_on_node = clusters_on_node
        # The last seen state of each object, to filter out events without a relevant change.
        self._resources: dict[Key, tuple[Any, ...]] = {}
        self._restarts: dict[str, int] = {}
        self._versions: dict[str, str] = {}  # Of Pods and volumes, by uid.
        self._nodes: dict[str, HostNode] = {}

    def resource(self, kind: str | None, body: Body) -> None:
        """Handle a RedoubtCluster event. Status changes are ignored."""
        metadata = body["metadata"]
        key = Key(metadata["namespace"], metadata["name"])
        if kind == "DELETED":
            self._resources.pop(key, None)
            self._queue.add(key)
            return
        annotations = (metadata.get("annotations") or {}).items()
        requests = tuple(sorted(one for one in annotations if one[0].startswith(f"{GROUP}/")))
        fingerprint = (
            metadata["uid"],
            metadata.get("generation"),
            metadata.get("deletionTimestamp"),
            requests,
        )
        before, self._resources[key] = self._resources.get(key), fingerprint
        if kind is None and before is None and projection.is_steady(body):
            self._queue.add_routine(key)
        elif before != fingerprint:
            self._queue.add(key)

    def pod(self, kind: str | None, body: Body) -> None:
        """Handle an event of a Pod with the cluster label."""
        pod = projection.pod(body)
        restarts_before = self._restarts.get(pod.uid, pod.container.restart_count)
        self._restarts[pod.uid] = pod.container.restart_count
        is_gone = kind == "DELETED"
        if is_gone:
            del self._restarts[pod.uid]
        is_dead = pod.container.state is ContainerState.TERMINATED
        is_fast = is_gone or is_dead or pod.container.restart_count > restarts_before
        self._add_owner(kind, body, is_fast=is_fast)

    def claim(self, kind: str | None, body: Body) -> None:
        """Handle an event of a PersistentVolumeClaim with the cluster label."""
        self._add_owner(kind, body, is_fast=False)

    def node(self, kind: str | None, body: Body) -> None:
        """Handle a Node event. Queue the Node's clusters if it was lost, recovered or cordoned."""
        self._node_pool.update(body, time.time(), is_deleted=kind == "DELETED")
        node = projection.host_node(body)
        before = self._nodes.pop(node.name, None)
        if kind != "DELETED" and len(self._nodes) < NODES_MAX:
            self._nodes[node.name] = node
        # Ignore the initial list, because the first reconcile reads the Nodes anyway.
        if kind is None or (before == node and kind != "DELETED"):
            return
        for key in self._clusters_on_node(node.name):
            self._queue.add(key, is_fast=kind == "DELETED" or node.is_out_of_service)

    def _add_owner(self, kind: str | None, body: Body, *, is_fast: bool) -> None:
        metadata = body["metadata"]
        cluster = (metadata.get("labels") or {}).get(LABEL_CLUSTER)
        if not cluster:
            return
        key = Key(metadata["namespace"], cluster)
        before, version = self._versions.pop(metadata["uid"], None), metadata.get("resourceVersion", "")
        if kind != "DELETED":
            self._versions[metadata["uid"]] = version
        if kind is None and before is None and not is_fast:
            self._queue.add_routine(key)
        elif kind is not None or before != version:
            self._queue.add(key, is_fast=is_fast)


@dataclass(frozen=True, kw_only=True)
class Connection(kopf.ConnectionInfo):
    """kopf's connection settings, with the operator's TLS context so that kopf survives a CA rotation."""

    tls: ssl.SSLContext

    def as_ssl_context(self) -> ssl.SSLContext:
        """Return the reloading context instead of one with fixed certificates."""
        return self.tls


def registry(waker: Waker, kube: Kube, *, watch_nodes: bool) -> kopf.OperatorRegistry:
    """Build kopf's registry with the event handlers and the login handler."""
    handlers = kopf.OperatorRegistry()

    @kopf.on.login(registry=handlers)
    async def login(**_: Any) -> kopf.ConnectionInfo:
        credentials = await kube.credentials()
        return Connection(
            server=credentials.server,
            token=credentials.token,
            tls=credentials.tls,
            proxy_url=credentials.proxy,
        )

    @kopf.on.event(GROUP, VERSION, PLURAL, registry=handlers)
    async def cluster_changed(type: str | None, body: Body, **_: Any) -> None:
        waker.resource(type, body)

    @kopf.on.event("", "v1", "pods", labels={LABEL_CLUSTER: kopf.PRESENT}, registry=handlers)
    async def pod_changed(type: str | None, body: Body, **_: Any) -> None:
        waker.pod(type, body)

    @kopf.on.event(
        "", "v1", "persistentvolumeclaims", labels={LABEL_CLUSTER: kopf.PRESENT}, registry=handlers
    )
    async def claim_changed(type: str | None, body: Body, **_: Any) -> None:
        waker.claim(type, body)

    if watch_nodes:

        @kopf.on.event("", "v1", "nodes", registry=handlers)
        async def node_changed(type: str | None, body: Body, **_: Any) -> None:
            waker.node(type, body)

    return handlers


class NoDiffStorage(kopf.AnnotationsDiffBaseStorage):
    """Disables kopf's diffs. Copying each object for them is two thirds of an event's cost."""

    def build(self, *, body: kopf.Body, extra_fields: Any = None) -> kopf.BodyEssence:
        """Return an empty essence, so that there is nothing to compare."""
        return {}


def kopf_settings() -> kopf.OperatorSettings:
    """Build kopf's settings: no Event posting, no scanning, and server-side label filters."""
    chosen = kopf.OperatorSettings()
    chosen.posting.enabled = False
    # The kinds are known. Without scanning, the operator needs no permission to list CRDs and namespaces.
    chosen.scanning.disabled = True
    chosen.peering.standalone = True
    chosen.queueing.idle_timeout = KOPF_WORKER_IDLE_S
    chosen.persistence.diffbase_storage = NoDiffStorage()
    chosen.watching.chunk_size = PAGE_OBJECTS
    for plural in ("pods", "persistentvolumeclaims"):
        chosen.watching.label_selectors["", "v1", plural] = LABEL_CLUSTER
    return chosen
