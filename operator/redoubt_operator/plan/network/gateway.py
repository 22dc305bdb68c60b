"""Route external clients through a Gateway, with one TLSRoute for each external Service.

The Gateway routes by SNI, so one port reaches every member. Each Service owns its route, and the garbage
collector deletes both together. Source: the TLSRoute reference of Gateway API 1.5.
"""

from collections.abc import Iterable, Mapping
from typing import Any, Final

from redoubt_operator.model import names
from redoubt_operator.model.blockers import BlockerReason
from redoubt_operator.model.observation import ClusterMeta, Manifest, Unknown
from redoubt_operator.plan.core.draft import WAITING_S, Blocker, Draft
from redoubt_operator.plan.core.view import ClusterView
from redoubt_operator.plan.manifests.objects import owned_object
from redoubt_operator.plan.owned.apply import apply_missing
from redoubt_operator.resource.expose import Gateway
from redoubt_operator.resource.spec import ClusterSpec

API: Final = "gateway.networking.k8s.io/v1"


def reconcile_tls_routes(
    spec: ClusterSpec,
    view: ClusterView,
    external: Iterable[Manifest],
    found: Mapping[str, Manifest],
    draft: Draft,
) -> None:
    """Apply missing or changed routes. `external` are the wanted Services, and `found` the live Services."""
    gateway, live = None if spec.expose is None else spec.expose.gateway, view.seen.routes
    if gateway is None:
        return
    if live is None:
        draft.block(
            Blocker(
                BlockerReason.CANNOT_EXPOSE,
                f"The Kubernetes API does not serve TLSRoute in {API}.",
                "Install Gateway API 1.5 or later, or change spec.expose.type.",
                needs_action=True,
            )
        )
        return
    made = (found[one["metadata"]["name"]] for one in external if one["metadata"]["name"] in found)
    apply_missing((tls_route(gateway, view.seen.meta, one) for one in made), live, view, draft)
    for route in () if isinstance(live, Unknown) else live:
        if refusal := _rejection(route):
            draft.block(
                Blocker(
                    BlockerReason.NO_EXTERNAL_ADDRESS,
                    f"Gateway {gateway.name} did not accept TLSRoute {route['metadata']['name']}: {refusal}",
                    "Correct spec.expose.gateway, or allow routes from this namespace in the Gateway's "
                    "listener.",
                )
            )
            draft.requeue(WAITING_S)
            return


def tls_route(gateway: Gateway, meta: ClusterMeta, service: Manifest) -> dict[str, Any]:
    """Build the TLSRoute for a Service."""
    metadata = service["metadata"]
    parent = {
        "group": API.partition("/")[0],
        "kind": "Gateway",
        "name": gateway.name,
        **({"namespace": gateway.namespace} if gateway.namespace else {}),
        **({"sectionName": gateway.section_name} if gateway.section_name else {}),
    }
    backend = {"kind": "Service", "name": metadata["name"], "port": names.PORT_CLIENT}
    body = {
        "parentRefs": [parent],
        "hostnames": [gateway.host_of(metadata["name"])],
        "rules": [{"backendRefs": [backend]}],
    }
    route = owned_object(API, "TLSRoute", metadata["name"], meta, {"spec": body})
    owner = {"apiVersion": "v1", "kind": "Service", "name": metadata["name"], "uid": metadata["uid"]}
    route["metadata"]["ownerReferences"] = [owner]
    return route


def _rejection(route: Manifest) -> str:
    """Return the Gateway's reason for rejecting a route, or ""."""
    for parent in (route.get("status") or {}).get("parents") or ():
        for one in parent.get("conditions") or ():
            if one.get("type") in ("Accepted", "ResolvedRefs") and one.get("status") == "False":
                return str(one.get("message") or one.get("reason"))
    return ""
