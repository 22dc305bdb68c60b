"""Check that the Services have endpoints, so that a client can connect as soon as the cluster is Ready.

Kubernetes writes EndpointSlices shortly after a Pod gets an address or becomes ready. The operator stops
reading the slices once the cluster is Ready. An idle cluster then costs nothing, and lagging slices do not
make Ready flap. A foreign or rejected Service does not delay Ready, because a blocker reports that Service.

One ready Pod is enough for a first connection. The other Pods may follow a second later, because the
EndpointSlice controller backs off when Pods change in quick succession. Only clients that are redirected to
hostnames need every Pod in the slices.

Source: the EndpointSlice reference of Kubernetes.
"""

from typing import Final

from redoubt_operator.model import names
from redoubt_operator.model.actions import ApplyObject
from redoubt_operator.model.observation import Unknown
from redoubt_operator.plan.core.draft import Draft
from redoubt_operator.plan.core.messages import named
from redoubt_operator.plan.core.view import ClusterView, Server
from redoubt_operator.plan.network.address_holders import is_address
from redoubt_operator.plan.network.external_access import is_external
from redoubt_operator.resource.directives import advertises_hostnames
from redoubt_operator.resource.spec import ClusterSpec
from redoubt_operator.resource.topology import Topology

PROPAGATION_S: Final = 5.0  # Kubernetes writes the slices within this time, unless it is overloaded.
SOON_S: Final = 0.1  # Poll interval within that time. An update usually takes tens of milliseconds.
LATER_S: Final = 0.5  # Poll interval after that time.


def missing_endpoints(spec: ClusterSpec, view: ClusterView, draft: Draft) -> str:
    """Return a sentence about a Service that still lacks endpoints, or "" if none is known."""
    seen = view.seen
    if seen.endpoints is None:
        return ""
    if isinstance(seen.endpoints, Unknown):
        return f"The EndpointSlices of the Services could not be read: {seen.endpoints.reason}"
    if isinstance(seen.services, Unknown):
        return f"The Services could not be read: {seen.services.reason}"
    own = {one["metadata"]["name"] for one in seen.services}
    if missing := sorted(_services_being_applied(draft, view) - own):
        return f"Service {missing[0]} is being created."
    ready = {
        one.pod.uid: one.pod.name for one in view.servers if counts_as_ready(view, one) and one.is_staying
    }
    for_members = names.headless_service_name(seen.meta.name)
    for service in seen.services:
        name, selector = service["metadata"]["name"], service["spec"].get("selector") or {}
        if selector.get(names.LABEL_ROLE) or is_external(service) or is_address(service):
            continue  # There may be no replicas, and in-cluster clients need no external Service.
        listed = seen.endpoints.get(name, frozenset())
        if ready.keys().isdisjoint(listed):
            return f"The EndpointSlices of Service {name} list no ready Pod yet."
        master = view.shards[0].master
        is_for_master = (
            name != names.client_service_name(seen.meta.name) or spec.topology is Topology.REPLICATED
        )
        if (
            is_for_master
            and names.LABEL_SERIAL in selector
            and master is not None
            and master.pod.uid not in listed
        ):
            return f"The EndpointSlices of Service {name} do not list master {master.pod.name} yet."
    masters = [shard.master.pod.name for shard in view.shards if shard.master and not shard.is_empty]
    if awaiting := [name for name in masters if name in draft.awaiting_address]:
        return f"Waiting for the stable address of {named('Pod', awaiting)}."
    listed = seen.endpoints.get(for_members, frozenset())
    unnamed = [name for uid, name in ready.items() if uid not in listed]
    if for_members in own and unnamed and advertises_hostnames(spec):
        return f"The EndpointSlices of Service {for_members} do not list {named('Pod', unnamed)} yet."
    return ""


def counts_as_ready(view: ClusterView, server: Server) -> bool:
    """Return whether a Pod is ready, or is a master that serves although its kubelet cannot report."""
    host = view.host(server)
    return server.pod.is_ready or (server.is_serving_master and host is not None and not host.is_ready)


def endpoints_requeue_s(view: ClusterView, now_s: float) -> float:
    """Return the delay until the next check, which is short just after a Pod has become ready."""
    newest_s = max((one.pod.ready_since_s for one in view.servers), default=0.0)
    return SOON_S if now_s - newest_s < PROPAGATION_S else LATER_S


def _services_being_applied(draft: Draft, view: ClusterView) -> set[str]:
    """Return the Services that this plan applies, except those that the API server has rejected."""
    refused = {one.subject for one in view.seen.api_refusals}
    applied = [one.manifest for one in draft.actions if isinstance(one, ApplyObject)]
    services = {
        one["metadata"]["name"]
        for one in applied
        if one["kind"] == "Service" and not (is_external(one) or is_address(one))
    }
    return {name for name in services if f"Service {name}" not in refused}
