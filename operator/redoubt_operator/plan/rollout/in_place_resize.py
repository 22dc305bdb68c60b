"""Resize running Pods without a restart. manifests/pod_resources.py decides which Pods qualify.

The operator annotates the Pod with the target revision, patches the resources, and sets the revision after
the kubelet has applied the change. The annotation lets a restarted operator resume. maxmemory follows the
container's actual limit (config/live_config.py). If the API server, the kubelet or a full node refuses the
resize, a rolling update replaces the Pod.

Each resize action marks its shard as busy, so the rolling update skips that shard in the same reconcile.
"""

from typing import Final

from redoubt_operator.model.actions import AnnotatePod, ResizePod
from redoubt_operator.model.names import ANNOTATION_RESIZE, ANNOTATION_REVISION, REFUSED
from redoubt_operator.model.observation import ResizeState
from redoubt_operator.plan.core.draft import WAITING_S, Draft
from redoubt_operator.plan.core.view import ClusterView, Server
from redoubt_operator.plan.manifests.pod_resources import has_wanted_resources, wanted_resources
from redoubt_operator.resource.spec import ClusterSpec

DEFERRED_S: Final = 30.0  # A full node may free capacity by then. Otherwise a new Pod finds another node.


def resize_pods_in_place(spec: ClusterSpec, view: ClusterView, draft: Draft, now_s: float) -> None:
    """Take the next step for every Pod that can reach the wanted revision in place."""
    # A refusal ends a shard's lane. The master comes last, so that it cannot outgrow its replicas.
    for server in sorted(view.servers, key=lambda one: one.is_serving_master):
        if server.pod.name in view.pods_resizable and server.is_staying:
            _resize(spec, view, server, draft, now_s)


def _resize(spec: ClusterSpec, view: ClusterView, server: Server, draft: Draft, now_s: float) -> None:
    pod, wanted = server.pod, view.revision

    def mark(because: str, **annotations: str | None) -> None:
        named = {"resize": ANNOTATION_RESIZE, "revision": ANNOTATION_REVISION}
        changes = {named[name]: value for name, value in annotations.items()}
        draft.do(AnnotatePod(pod.name, pod.uid, changes, because, server.shard), WAITING_S)

    if pod.resize_revision != wanted:
        mark(f"Resizing Pod {pod.name} in place.", resize=wanted)
    if pod.resize_revision != wanted or not has_wanted_resources(spec, pod):
        quantities = wanted_resources(spec)
        resources: dict[str, dict[str, str]] = {}
        for kind, name, value in quantities:
            resources.setdefault(kind, {})[name] = value
        summary = ", ".join(f"{kind}.{name} {value}" for kind, name, value in quantities)
        because = f"Resizing Pod {pod.name} to {summary}."
        draft.do(ResizePod(pod.name, pod.uid, resources, wanted, because, server.shard), WAITING_S)
    elif pod.resize is None:
        mark(f"Pod {pod.name} has been resized.", revision=wanted, resize=None)
    elif pod.resize.state is ResizeState.DEFERRED and now_s - pod.resize.since_s >= DEFERRED_S:
        mark(
            f"Node {pod.node} has no capacity to resize Pod {pod.name}: {pod.resize.message}",
            resize=f"{wanted} {REFUSED}",
        )
    else:
        draft.requeue(WAITING_S)
