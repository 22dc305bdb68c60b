"""The Kubernetes resource types that the operator uses, and their API paths.

Objects stay plain JSON in both directions. The client library's typed models cost memory and time, and would
hide fields that a newer API server adds.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final

from redoubt_operator.kube.errors import ApiError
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

# No character has a meaning in a URL, and `..` does not match. The Pod proxy needs the colon.
PATH_SEGMENT: Final = re.compile(r"[a-zA-Z0-9][-._:a-zA-Z0-9]*")
# No character has a meaning in a label selector or a field selector.
SELECTOR_WORD: Final = re.compile(r"[-._/a-zA-Z0-9]*")


@dataclass(frozen=True, slots=True)
class Resource:
    """A kind of object, and where the API serves it."""

    api_version: str
    kind: str
    plural: str

    def path(self, namespace: str, name: str | None = None, subresource: str = "") -> str:
        """Return the URL path. An empty namespace means all namespaces, or a cluster-scoped kind.

        Raises ApiError unless each name is one path segment. An empty name would address the collection.
        """
        if namespace:
            _check(PATH_SEGMENT, namespace, "namespace")
        if name is not None:
            _check(PATH_SEGMENT, name, f"{self.kind} name")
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
QUOTAS: Final = Resource("v1", "ResourceQuota", "resourcequotas")
SECRETS: Final = Resource("v1", "Secret", "secrets")
NODES: Final = Resource("v1", "Node", "nodes")
NODE_CLAIMS: Final = Resource("karpenter.sh/v1", "NodeClaim", "nodeclaims")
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


def selector_of(wanted: Mapping[str, str]) -> str:
    """Return the selector for these labels or fields. Raises ApiError for text that would change it."""
    for word in (*wanted, *wanted.values()):
        _check(SELECTOR_WORD, word, "name in a selector")
    return ",".join(f"{key}={value}" for key, value in wanted.items())


def _check(form: re.Pattern[str], text: str, noun: str) -> None:
    if not form.fullmatch(text):
        message = f"{text!r} is not a valid {noun}"
        raise ApiError(400, "InvalidName", message, api_message=message)
