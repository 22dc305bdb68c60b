"""Add `spec.objectMetadata.services` and `spec.network` to a Service.

The API server can refuse these settings, for example an IP family that the Kubernetes cluster lacks. Such a
refusal must never keep a Service on a failed master. A new selector is therefore written with the settings
that the live Service already has, and new settings follow in the next reconcile.
"""

from typing import Any, Final

from redoubt_operator.model.custom_metadata import CustomMetadata, recorded, with_metadata
from redoubt_operator.model.names import LABEL_ROLE
from redoubt_operator.model.observation import Manifest, Role
from redoubt_operator.plan.manifests.objects import contains
from redoubt_operator.resource.spec import ClusterSpec

CLIENT_PORTS: Final = ("redis", "sentinel")
SAME_ZONE: Final = "PreferClose"  # The newer name, PreferSameZone, needs Kubernetes 1.34.


def with_service_settings(service: Manifest, spec: ClusterSpec, live: Manifest | None) -> Manifest:
    """Return a Service with the user's settings. `live` is the existing Service of that name."""
    body = service["spec"]
    settings = _settings(spec, is_for_reads=body["selector"].get(LABEL_ROLE) == Role.REPLICA.value)
    if live is not None and not contains(live.get("spec"), {"selector": body["selector"]}):
        settings = recorded(live["metadata"])
    ports = [
        {**settings.get("port", {}), **port} if port["name"] in CLIENT_PORTS else port
        for port in body["ports"]
    ]
    return with_metadata({**service, "spec": {**settings.get("spec", {}), **body, "ports": ports}}, settings)


def _settings(spec: ClusterSpec, *, is_for_reads: bool) -> CustomMetadata:
    network = spec.network
    return {
        **spec.object_metadata.services.custom,
        "spec": _given(
            ipFamilyPolicy=network.ip_family_policy,
            ipFamilies=list(network.ip_families),
            trafficDistribution=SAME_ZONE if is_for_reads and network.zone_local_reads else None,
        ),
        "port": _given(appProtocol=network.app_protocol),
    }


def _given(**fields: Any) -> dict[str, Any]:
    return {name: value for name, value in fields.items() if value}
