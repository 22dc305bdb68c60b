"""Reconcile the Services of a cluster.

    <name>-members   Headless. Gives the members their DNS names.
    <name>           Selects all members in the Cluster topology, and the master in the Replicated topology.
    <name>-primary   Selects the master of a single shard.
    <name>-replicas  Selects the replicas that are in sync.
    <name>-node-*    The stable addresses. See address_holders.py.

A Service selects the master by the labels of one Pod, not by role. A change of master is then one write, and
the Service never selects two Pods or none. Nodes follow a Service about 0.1 s late, so the operator writes
the selector together with a switchover or an uncontested election. If that action fails, the next reconcile
reverts the selector. routing.py corrects the Services where Pod readiness is wrong, and unique_selectors.py
keeps their selectors different.

Source: Kubernetes documentation, "Service".
"""

from collections.abc import Mapping
from typing import Any

from redoubt_operator.model import names
from redoubt_operator.model.actions import ApplyObject, AssignMaster, ForceFailover, Handover
from redoubt_operator.model.observation import ClusterMeta, Manifest, Role, Unknown
from redoubt_operator.plan.core.draft import SOON_S, WAITING_S, Draft
from redoubt_operator.plan.core.view import ClusterView, Server
from redoubt_operator.plan.manifests.objects import contains, owned_object
from redoubt_operator.plan.network.address_holders import Address
from redoubt_operator.plan.network.external_access import delete_unused_services, external_services
from redoubt_operator.plan.network.gateway import reconcile_tls_routes
from redoubt_operator.plan.network.routing import Routing
from redoubt_operator.plan.network.service_settings import with_service_settings
from redoubt_operator.plan.network.stable_addresses import address_services
from redoubt_operator.plan.network.unique_selectors import tag_pods, with_unique_selector, without_tags
from redoubt_operator.plan.owned.apply import apply_missing
from redoubt_operator.resource.spec import ClusterSpec
from redoubt_operator.resource.topology import Topology, optional_services

ONLY_SHARD = 0


def reconcile_services(
    spec: ClusterSpec, view: ClusterView, draft: Draft, addresses: tuple[Address, ...]
) -> None:
    """Apply missing or changed Services. Call this after every rule that can change a master."""
    live = view.seen.services
    if isinstance(live, Unknown):
        draft.requeue(WAITING_S)
        return
    found = {one["metadata"]["name"]: one for one in live}
    master = view.shards[ONLY_SHARD].master
    if spec.standalone and master is not None and not master.is_staying:
        draft.requeue(SOON_S)  # No watch event reports whom the master announces.
    primary = _primary_selector(view, draft, found)
    external = external_services(spec, view, primary, found)
    removed = delete_unused_services(view, external, draft)
    staying = [one for one in external if one["metadata"]["name"] not in removed]
    routing = Routing(view, _next_master(view, draft))

    def completed(service: Manifest) -> Manifest:
        existing = found.get(service["metadata"]["name"])
        unique = with_unique_selector(routing.corrected(service, existing), view, existing)
        return with_service_settings(unique, spec, existing)

    wanted = tuple(
        completed(one)
        for one in (
            *services(spec, view.seen.meta, primary, found),
            *staying,
            *address_services(spec, view, addresses, primary),
        )
    )
    tag_pods(view, addresses, draft)
    apply_missing(_client_service_first(view, wanted, found, draft), live, view, draft)
    reconcile_tls_routes(spec, view, staying, found, draft)


def follow_master(spec: ClusterSpec, view: ClusterView, draft: Draft) -> None:
    """Update only the Services that select a former master. The servers also fail over during a pause."""
    master, live = view.shards[ONLY_SHARD].master, view.seen.services
    if master is None or isinstance(live, Unknown):
        return
    serial = str(master.serial)
    outdated = {one["metadata"]["name"] for one in live if _selected_serial(one) not in ("", serial)}
    complete = Draft()
    reconcile_services(spec, view, complete, ())
    for action in complete.actions:
        if not isinstance(action, ApplyObject):
            continue
        if action.manifest["metadata"]["name"] in outdated and _selected_serial(action.manifest) == serial:
            draft.actions.append(action)
            draft.requeue(SOON_S)


def _selected_serial(service: Manifest) -> str:
    return str((service["spec"].get("selector") or {}).get(names.LABEL_SERIAL, ""))


def _client_service_first(
    view: ClusterView, wanted: tuple[Manifest, ...], found: Mapping[str, Manifest], draft: Draft
) -> tuple[Manifest, ...]:
    """Postpone other Service updates while the client Service must change.

    kube-proxy applies the first change at once, and later changes a second afterwards.
    """
    name = names.client_service_name(view.seen.meta.name)
    [first] = [one for one in wanted if one["metadata"]["name"] == name]
    is_refused = any(one.subject == f"Service {name}" for one in view.seen.api_refusals)
    if name not in found or is_refused or contains(found[name].get("spec"), first["spec"]):
        return wanted
    draft.requeue(SOON_S)
    return (first, *(one for one in wanted if one["metadata"]["name"] not in found))


def services(
    spec: ClusterSpec, meta: ClusterMeta, primary: Mapping[str, str], found: Mapping[str, Manifest]
) -> tuple[Manifest, ...]:
    """Build the in-cluster Services. `primary` selects the master's Pod, and `found` holds the live Services.

    After a scale-out, an existing primary Service keeps selecting the master of shard 0. Clients without
    cluster support then still reach some of the keys.
    """
    all_members = names.cluster_selector(meta.name)
    client = [_port("redis", names.PORT_CLIENT)]
    if spec.shards == 1:
        client.append(_port("sentinel", names.PORT_SENTINEL))
    every = [*client, _port("bus", names.PORT_BUS), _port("metrics", names.PORT_METRICS)]
    headless = {
        "clusterIP": "None",
        "publishNotReadyAddresses": True,  # Members find each other before they are ready.
        "selector": all_members,
        "ports": every,
    }
    selectors = {
        names.client_service_name(meta.name): all_members if spec.topology is Topology.CLUSTER else primary,
        names.primary_service_name(meta.name): primary,
        names.replicas_service_name(meta.name): {**all_members, names.LABEL_ROLE: Role.REPLICA.value},
    }
    further = optional_services(meta.name, spec.topology, spec.shards, found)
    return (
        owned_object("v1", "Service", names.headless_service_name(meta.name), meta, {"spec": headless}),
        *(
            owned_object("v1", "Service", name, meta, {"spec": _cluster_ip_spec(selector, client)})
            for name, selector in selectors.items()
            if name == names.client_service_name(meta.name) or name in further
        ),
    )


def _cluster_ip_spec(selector: Mapping[str, str], ports: list[dict[str, Any]]) -> dict[str, Any]:
    return {"type": "ClusterIP", "selector": dict(selector), "ports": ports}


def _primary_selector(view: ClusterView, draft: Draft, found: Mapping[str, Manifest]) -> Mapping[str, str]:
    """Return the selector of the next or current master. Without a master, keep the live selector."""
    cluster = view.seen.meta.name
    server = _next_master(view, draft) or view.shards[ONLY_SHARD].master
    if server is not None:
        return names.member_selector(cluster, server.shard, server.serial)
    live = found.get(names.primary_service_name(cluster), {}).get("spec", {}).get("selector") or {}
    return without_tags(live) if names.LABEL_SERIAL in live else names.member_selector(cluster, ONLY_SHARD, 0)


def _next_master(view: ClusterView, draft: Draft) -> Server | None:
    """Return the member that this plan makes the master of shard 0, or that the master has announced.

    Return None for an election that a sibling may win. A client that connected to the loser would stay
    connected, and every write would fail.
    """
    replicas = [
        one for one in view.shards[ONLY_SHARD].servers if one.status and one.status.role is Role.REPLICA
    ]
    for action in draft.actions:
        match action:
            case Handover(to_node_id=node_id, shard=shard) if shard == ONLY_SHARD:
                return next((one for one in view.servers if one.node_id == node_id), None)
            case ForceFailover(shard=shard) if shard == ONLY_SHARD and len(replicas) > 1:
                return None
            case AssignMaster(target=chosen, shard=shard) | ForceFailover(target=chosen, shard=shard) if (
                shard == ONLY_SHARD
            ):
                return next((one for one in view.servers if one.pod.uid == chosen.uid), None)
    return next((one for one in replicas if one.status and one.status.candidate and one.is_staying), None)


def _port(name: str, number: int) -> dict[str, Any]:
    return {"name": name, "port": number, "targetPort": number, "protocol": "TCP"}
