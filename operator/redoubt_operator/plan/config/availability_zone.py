"""Set each member's `availability-zone` to the zone of its Node, for clients with zone-aware routing.

All members share redis.conf, and a Pod cannot read the labels of its Node, so only CONFIG SET can do this.
Clients read the zone when they connect. The rule therefore runs before a new member gets its role.
"""

from redoubt_operator.plan.config.member_directive import reported_values, set_directive
from redoubt_operator.plan.config.original_values import values_to_restore
from redoubt_operator.plan.core.draft import Draft
from redoubt_operator.plan.core.view import ClusterView
from redoubt_operator.resource.directives import ZONE
from redoubt_operator.resource.spec import ClusterSpec


def reconcile_availability_zones(spec: ClusterSpec, view: ClusterView, draft: Draft) -> None:
    """Send the zone to each member whose Node has one, unless `spec.config` controls the directive."""
    if ZONE in spec.config or ZONE in values_to_restore(spec, view):
        return
    for server, value in reported_values(view, ZONE):
        host = view.host(server)
        if host is not None and host.zone and value not in (None, host.zone) and server.is_staying:
            because = f"Pod {server.pod.name} runs in zone {host.zone}."
            set_directive(view, server, (ZONE, host.zone), because, draft)
