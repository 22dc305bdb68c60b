"""The Kubernetes resource types that the operator uses, and their API paths.

Objects stay plain JSON in both directions. The client library's typed models cost memory and time, and would
hide fields that a newer API server adds.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any, Final

from redoubt_operator.model.names import (
    API_VERSION,
    BACKUP_KIND,
    BACKUP_PLURAL,
    KIND,
    PLURAL,
    SCHEDULE_KIND,
    SCHEDULE_PLURAL,
    USER_KIND,
    USER_PLURAL,
)
from redoubt_operator.model.observation import Manifest

Json = dict[str, Any]


@dataclass(frozen=True, slots=True)
class Resource:
    """A kind of object, and where the API serves it."""

    api_version: str
    kind: str
    plural: str

    def path(self, namespace: str, name: str = "", subresource: str = "") -> str:
        """Return the URL path. An empty namespace means all namespaces, or a cluster-scoped kind."""
        root = f"/apis/{self.api_version}" if "/" in self.api_version else f"/api/{self.api_version}"
        place = f"/namespaces/{namespace}" if namespace else ""
        tail = "".join(f"/{part}" for part in (name, subresource) if part)
        return f"{root}{place}/{self.plural}{tail}"


CLUSTERS: Final = Resource(API_VERSION, KIND, PLURAL)
PODS: Final = Resource("v1", "Pod", "pods")
CLAIMS: Final = Resource("v1", "PersistentVolumeClaim", "persistentvolumeclaims")
SERVICES: Final = Resource("v1", "Service", "services")
CONFIG_MAPS: Final = Resource("v1", "ConfigMap", "configmaps")
LIMIT_RANGES: Final = Resource("v1", "LimitRange", "limitranges")
SECRETS: Final = Resource("v1", "Secret", "secrets")
NODES: Final = Resource("v1", "Node", "nodes")
VOLUMES: Final = Resource("v1", "PersistentVolume", "persistentvolumes")
BUDGETS: Final = Resource("policy/v1", "PodDisruptionBudget", "poddisruptionbudgets")
LEASES: Final = Resource("coordination.k8s.io/v1", "Lease", "leases")
EVENTS: Final = Resource("v1", "Event", "events")
ENDPOINT_SLICES: Final = Resource("discovery.k8s.io/v1", "EndpointSlice", "endpointslices")
CERTIFICATES: Final = Resource("cert-manager.io/v1", "Certificate", "certificates")
CERTIFICATE_REQUESTS: Final = Resource("cert-manager.io/v1", "CertificateRequest", "certificaterequests")
ROUTES: Final = Resource("gateway.networking.k8s.io/v1", "TLSRoute", "tlsroutes")
BACKUPS: Final = Resource(API_VERSION, BACKUP_KIND, BACKUP_PLURAL)
SCHEDULES: Final = Resource(API_VERSION, SCHEDULE_KIND, SCHEDULE_PLURAL)
USERS: Final = Resource(API_VERSION, USER_KIND, USER_PLURAL)
_BY_KIND: Final = {
    (resource.api_version, resource.kind): resource
    for resource in (PODS, CLAIMS, SERVICES, CONFIG_MAPS, SECRETS, BUDGETS, CERTIFICATES, ROUTES, BACKUPS)
}


def resource_of(manifest: Manifest) -> Resource:
    """Return the resource type of a manifest that the planner rendered."""
    return _BY_KIND[manifest["apiVersion"], manifest["kind"]]
