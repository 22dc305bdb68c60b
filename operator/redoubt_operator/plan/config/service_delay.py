"""Decide how long kube-proxy takes to follow a Service, and configure the servers with that time.

Kubernetes does not report when the nodes have applied a change. All waits of the operator and of the servers
therefore derive from `spec.network.serviceSyncSeconds`. The directive stays out of redis.conf, because an
older server would not start with it.
"""

from dataclasses import replace
from typing import Final

from redoubt_operator.model.observation import Observation
from redoubt_operator.plan.config.member_directive import reported_values, set_directive
from redoubt_operator.plan.core.draft import Draft
from redoubt_operator.plan.core.view import ClusterView
from redoubt_operator.resource.directives import SERVICE_DELAY
from redoubt_operator.resource.spec import ClusterSpec

GKE_LABEL: Final = "cloud.google.com/gke-nodepool"
GKE_SYNC_S: Final = 10


def with_service_sync(spec: ClusterSpec, seen: Observation) -> ClusterSpec:
    """Return the spec with the platform's default. One Node identifies the platform."""
    if spec.network.service_sync_seconds or not any(GKE_LABEL in one.labels for one in seen.node_pool[:1]):
        return spec
    return replace(spec, network=replace(spec.network, service_sync_seconds=GKE_SYNC_S))


def reconcile_service_delay(spec: ClusterSpec, view: ClusterView, draft: Draft) -> None:
    """Send the delay to each member that supports it."""
    delay_s = spec.network.propagation_s
    wanted = str(delay_s * 1000)
    for server, value in reported_values(view, SERVICE_DELAY):
        if value and value != wanted and server.is_staying:
            because = f"Pod {server.pod.name} now waits {delay_s} s for kube-proxy to follow a Service."
            set_directive(view, server, (SERVICE_DELAY, wanted), because, draft)
