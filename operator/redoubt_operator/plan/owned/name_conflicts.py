"""Report foreign objects that have the name of an owned resource.

The operator never modifies such an object. Work that does not need the resource continues.
"""

from typing import Final

from redoubt_operator.model import names
from redoubt_operator.model.blockers import BlockerReason
from redoubt_operator.model.observation import Observation
from redoubt_operator.plan.core.draft import Blocker, Draft
from redoubt_operator.plan.core.view import ClusterView
from redoubt_operator.resource.spec import ClusterSpec
from redoubt_operator.resource.topology import Topology

CONSEQUENCES: Final = {
    "Service": "The cluster runs without this Service.",
    "ConfigMap": "The operator cannot create Pods without this ConfigMap.",
    "Secret": "The members cannot get a new certificate.",
    "Certificate": "The members cannot get a new certificate.",
    "TLSRoute": "Clients cannot reach this member through the Gateway.",
    "PodDisruptionBudget": "The operator cannot update or remove Pods of this shard.",
}
"""The effect of a name conflict, by kind."""


def primary_service_note(spec: ClusterSpec, seen: Observation) -> str:
    """Return a status note if the optional primary Service has a name conflict. No action is required."""
    if spec.topology is Topology.CLUSTER:
        name = names.primary_service_name(seen.meta.name)
        for one in seen.foreign:
            if (one.kind, one.name) == ("Service", name):
                return (
                    f"Service {name} {one.owner}, so the cluster has no Service that selects only the master."
                )
    return ""


def report_name_conflicts(spec: ClusterSpec, view: ClusterView, draft: Draft) -> None:
    """Add a blocker for each foreign object that has the name of an owned resource."""
    is_noted = bool(primary_service_note(spec, view.seen))
    for one in view.seen.foreign:
        if one.kind not in CONSEQUENCES:
            continue  # A member whose name is taken gets another serial.
        if is_noted and one.name == names.primary_service_name(view.seen.meta.name):
            continue
        if one.kind == "ConfigMap":
            draft.can_create_pods = False
        hint = (
            "The object is being deleted. The operator then creates its own."
            if one.is_leaving
            else f"Rename the cluster, or delete {one.kind} {one.name} if it is unused. The operator does "
            "not modify objects that it does not own."
        )
        if one.is_orphan:
            hint = "Keep the object. The operator adopts it, and logs the cause if the API rejects that."
        draft.block(
            Blocker(
                BlockerReason.NAME_TAKEN,
                f"{one.kind} {one.name} {one.owner}. {CONSEQUENCES[one.kind]}",
                hint,
                is_transient=one.is_leaving,
                needs_action=not one.is_leaving,
            )
        )
