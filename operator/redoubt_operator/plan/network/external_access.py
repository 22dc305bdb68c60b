"""Expose the members to clients outside Kubernetes (`spec.expose`).

A cluster client connects to every master and follows redirects by address. Each member therefore needs its
own external address, and every server must know all the addresses. Clients on `external-port` receive the
`external-addresses`. Other clients receive the Pod addresses.

A Service belongs to a place in a shard, not to a member, because a new load balancer takes minutes and has a
new address. When a member is replaced, the Service of its place selects the replacement. A temporary member
gets a temporary place. With HostPort, a member uses a port of its node and has no Service.

The Service `<name>-external` selects all members. In the Replicated topology, which has no redirects, that
Service selects the master and is the only external Service.

An older server without the two directives causes a blocker. Source: Kubernetes documentation, "Service".
"""

from collections.abc import Iterable, Mapping
from typing import Any, Final

from redoubt_operator.model import names
from redoubt_operator.model.actions import DeleteService, SetConfig
from redoubt_operator.model.blockers import BlockerReason
from redoubt_operator.model.observation import Manifest, Unknown
from redoubt_operator.model.timestamps import seconds
from redoubt_operator.plan.core.draft import WAITING_S, Blocker, Draft, target
from redoubt_operator.plan.core.view import ClusterView, Server, Shard
from redoubt_operator.plan.manifests.objects import owned_object
from redoubt_operator.resource.directives import EXTERNAL_ADDRESSES, EXTERNAL_PORT
from redoubt_operator.resource.expose import Expose, ExposeType, NodeAddress
from redoubt_operator.resource.spec import ClusterSpec
from redoubt_operator.resource.topology import Topology

CLOSED: Final = "0"
BEHIND_GATEWAY: Final = "ClusterIP"
ANY: Final = "any"  # The place of the Service that selects all members.
LOAD_BALANCER_TIMEOUT_S: Final = 60.0  # A cloud needs about this long for a load balancer.

Address = tuple[str, int]


def external_services(
    spec: ClusterSpec, view: ClusterView, primary: Mapping[str, str], found: Mapping[str, Manifest]
) -> tuple[Manifest, ...]:
    """Build the external Services. `primary` selects the master's Pod, and `found` holds the live
    Services.
    """
    expose, cluster = spec.expose, view.seen.meta.name
    if expose is None or expose.type is ExposeType.HOST_PORT:
        return ()
    name = names.external_service_name(cluster)
    if spec.topology is Topology.REPLICATED:
        return (_service(expose, view, name, primary, names.PORT_CLIENT),)
    made = [_service(expose, view, name, names.cluster_selector(cluster), names.PORT_EXTERNAL)]
    for shard in view.shards:
        for place, serial in _assign_places(spec, shard, found).items():
            name = names.place_service_name(cluster, shard.index, place)
            selector = names.member_selector(cluster, shard.index, serial)
            manifest = _service(expose, view, name, selector, names.PORT_EXTERNAL)
            # Like in-cluster clients, external clients can reach a member before it is ready.
            manifest["spec"]["publishNotReadyAddresses"] = True
            labels = {names.LABEL_SHARD: str(shard.index), names.LABEL_PLACE: str(place)}
            manifest["metadata"]["labels"].update(labels)
            made.append(manifest)
    return tuple(made)


def delete_unused_services(view: ClusterView, wanted: Iterable[Manifest], draft: Draft) -> frozenset[str]:
    """Delete the external Services that no member needs, and return their names.

    A change of type to or from Gateway also deletes the Service, and the Service's TLSRoute with it.
    """
    types = {one["metadata"]["name"]: one["spec"]["type"] for one in wanted}
    removed = []
    seen = () if isinstance(view.seen.services, Unknown) else view.seen.services
    for one in filter(is_external, seen):
        metadata = one["metadata"]
        name, was = metadata["name"], (one.get("spec") or {}).get("type")
        is_other = types.get(name, was) != was and BEHIND_GATEWAY in (types.get(name), was)
        if name not in types or is_other:
            because = f"Service {name} is no longer needed for external access."
            if is_other:
                because = f"Recreating Service {name} to change its type from {was} to {types[name]}."
            draft.do(DeleteService(name, metadata.get("uid", ""), because))
            removed.append(name)
    return frozenset(removed)


def is_external(service: Manifest) -> bool:
    """Return whether a Service of the cluster is for external access."""
    return names.LABEL_PLACE in (service["metadata"].get("labels") or {})


def advertise_external_addresses(spec: ClusterSpec, view: ClusterView, draft: Draft, now_s: float) -> None:
    """Send all external addresses to every server. A rejected value is not sent again."""
    wanted = _directives(spec, view)
    if wanted is None:
        return
    if spec.expose is not None:
        _report_missing(spec.expose, view, draft, now_s)
    refused = {(one.pod_uid, one.directives) for one in view.seen.refusals}
    for server in view.reachable_servers:
        config = server.config
        if isinstance(config, Unknown) or not server.is_staying:
            continue
        if wanted[EXTERNAL_PORT] != CLOSED and EXTERNAL_PORT not in config:
            draft.block(
                Blocker(
                    BlockerReason.CANNOT_EXPOSE,
                    f"The server image of Pod {server.pod.name} does not support {EXTERNAL_PORT}.",
                    "Set spec.image to a newer image. In-cluster clients are not affected.",
                )
            )
            return
        pairs = tuple(
            (name, value)
            for name, value in wanted.items()
            if (config.get(name, value) or CLOSED) != (value or CLOSED)
        )
        if pairs and (server.pod.uid, pairs) not in refused:
            because = f"Updated the external addresses that Pod {server.pod.name} advertises."
            draft.requeue(WAITING_S)
            draft.actions.append(SetConfig(target(server), pairs, because, server.shard))


def external_directives(spec: ClusterSpec, view: ClusterView, lines: Iterable[str]) -> dict[str, str]:
    """Return the external directives for redis.conf, because a server may restart while no operator runs.

    `lines` is the current file. The directives are added only after every reachable server supports them. An
    older server would not start with them.
    """
    wanted = _directives(spec, view)
    configs = [one.config for one in view.reachable_servers if not isinstance(one.config, Unknown)]
    if wanted is not None and wanted[EXTERNAL_PORT] == CLOSED:
        return {}
    if wanted is None or not configs:
        written = {name: value for name, _, value in (line.partition(" ") for line in lines)}
        return {name: written[name] for name in (EXTERNAL_PORT, EXTERNAL_ADDRESSES) if name in written}
    return wanted if all(EXTERNAL_PORT in one for one in configs) else {}


def _directives(spec: ClusterSpec, view: ClusterView) -> dict[str, str] | None:
    """Return the external directives for every server, or None if the Services could not be read."""
    if spec.expose is None or spec.topology is Topology.REPLICATED:
        return {EXTERNAL_PORT: CLOSED, EXTERNAL_ADDRESSES: ""}
    if isinstance(view.seen.services, Unknown):
        return None
    addresses = []
    for server in view.servers:
        address = _address_of(spec.expose, server, view) if server.node_id and server.is_staying else None
        if address is not None:
            addresses.append(f"{server.node_id}={_format_address(address)}")
    return {EXTERNAL_PORT: str(names.PORT_EXTERNAL), EXTERNAL_ADDRESSES: " ".join(sorted(addresses))}


def external_address(spec: ClusterSpec, view: ClusterView) -> str:
    """Return the `host:port` seed address for the status, or "" if there is none yet."""
    if isinstance(view.seen.services, Unknown):
        return str(view.seen.status.get("externalAddress", ""))
    if spec.expose is None:
        return ""
    if spec.expose.type is ExposeType.HOST_PORT:
        addresses = (_address_of(spec.expose, one, view) for one in view.servers if one.is_staying)
        return next((_format_address(one) for one in addresses if one is not None), "")
    service = _by_name(view).get(names.external_service_name(view.seen.meta.name))
    if service is None:
        return ""
    hosts = sorted(filter(None, (_host_of(spec.expose, one, view) for one in view.servers if one.is_staying)))
    address = _address(spec.expose, service, hosts[0] if hosts else "")
    return "" if address is None else _format_address(address)


def lacks_external_address(spec: ClusterSpec, view: ClusterView, shard: Shard) -> bool:
    """Return whether external clients could reach a shard's master, but not each possible successor."""
    if spec.expose is None or spec.topology is Topology.REPLICATED:
        return False
    if spec.expose.type is ExposeType.HOST_PORT:
        return False  # A Pod has its host port from the start or never, so a wait could not end.
    lacking = [one for one in shard.staying if _address_of(spec.expose, one, view) is None]
    return bool(lacking) and shard.master not in lacking


def _format_address(address: Address) -> str:
    host, port = address
    return f"{f'[{host}]' if ':' in host else host}:{port}"


def _assign_places(spec: ClusterSpec, shard: Shard, found: Mapping[str, Manifest]) -> dict[int, int]:
    """Map each place of a shard to the serial of the member that its Service selects.

    A place whose member is gone waits for the next member, as long as the shard needs that many members.
    """
    staying = {server.serial for server in shard.staying}
    before = _selected_serials(shard.index, found)
    places = {place: serial for place, serial in before.items() if serial in staying}
    place = 0
    for serial in sorted(staying.difference(places.values())):
        while place in places:
            place += 1
        places[place] = serial
    spare = 0 if shard.is_leaving else max(0, spec.members_per_shard - len(places))
    waiting = [(place, serial) for place, serial in before.items() if place not in places]
    return dict(sorted({**places, **dict(waiting[:spare])}.items()))


def _selected_serials(shard: int, found: Mapping[str, Manifest]) -> dict[int, int]:
    """Map each place of a shard to the serial that its live Service selects."""
    serials = {}
    for one in found.values():
        labels, selector = one["metadata"].get("labels") or {}, one["spec"].get("selector") or {}
        if labels.get(names.LABEL_SHARD) == str(shard) and names.LABEL_PLACE in labels:
            serials[int(labels[names.LABEL_PLACE])] = int(selector.get(names.LABEL_SERIAL, -1))
    return serials


def _service(
    expose: Expose, view: ClusterView, name: str, selector: Mapping[str, str], target_port: int
) -> dict[str, Any]:
    port = {"name": "redis", "port": names.PORT_CLIENT, "targetPort": target_port, "protocol": "TCP"}
    kind = BEHIND_GATEWAY if expose.type is ExposeType.GATEWAY else str(expose.type)
    body: dict[str, Any] = {"type": kind, "selector": dict(selector), "ports": [port]}
    if expose.type is ExposeType.LOAD_BALANCER:
        if expose.load_balancer_class is not None:
            body["loadBalancerClass"] = expose.load_balancer_class
        if expose.source_ranges:
            body["loadBalancerSourceRanges"] = list(expose.source_ranges)
    manifest = owned_object("v1", "Service", name, view.seen.meta, {"spec": body})
    manifest["metadata"]["labels"][names.LABEL_PLACE] = ANY
    if expose.annotations:
        manifest["metadata"]["annotations"] = dict(expose.annotations)
    return manifest


def _by_name(view: ClusterView) -> dict[str, Manifest]:
    services = view.seen.services
    return {} if isinstance(services, Unknown) else {one["metadata"]["name"]: one for one in services}


def _address_of(expose: Expose, server: Server, view: ClusterView) -> Address | None:
    """Return a member's external address, or None until a Service with an address selects the member."""
    if expose.type is ExposeType.HOST_PORT:
        node, port = _host_of(expose, server, view), server.pod.host_port
        return (node, port) if node and port else None
    selector = names.member_selector(view.seen.meta.name, server.shard, server.serial)
    for one in _by_name(view).values():
        if is_external(one) and selector.items() <= (one["spec"].get("selector") or {}).items():
            return _address(expose, one, _host_of(expose, server, view))
    return None


def _address(expose: Expose, service: Manifest, node: str) -> Address | None:
    if expose.gateway is not None:
        return expose.gateway.host_of(service["metadata"]["name"]), expose.gateway.port
    [port] = service["spec"]["ports"]
    if expose.type is ExposeType.NODE_PORT:
        return (node, int(port["nodePort"])) if node and port.get("nodePort") else None
    balancer = (service.get("status") or {}).get("loadBalancer") or {}
    for ingress in balancer.get("ingress") or ():
        if host := ingress.get("ip") or ingress.get("hostname"):
            return host, int(port["port"])
    return None


def _host_of(expose: Expose, server: Server, view: ClusterView) -> str:
    """Return the advertised address of a member's node."""
    if expose.node_address is NodeAddress.INTERNAL:
        return server.pod.host_ip
    node = view.host(server)
    return "" if node is None else node.external_ip


def _report_missing(expose: Expose, view: ClusterView, draft: Draft, now_s: float) -> None:
    """Report external addresses that are missing for too long, and requeue until load balancers have one."""
    if expose.type is ExposeType.GATEWAY:
        return
    if expose.type is not ExposeType.LOAD_BALANCER:
        if expose.node_address is NodeAddress.EXTERNAL and any(
            one.pod.node and not _host_of(expose, one, view) for one in view.servers
        ):
            draft.block(
                Blocker(
                    BlockerReason.NO_EXTERNAL_ADDRESS,
                    "A node has no ExternalIP, or the operator has no permission to read nodes.",
                    "Set spec.expose.nodeAddress to InternalIP if clients can reach that address, or set "
                    "spec.expose.type to LoadBalancer.",
                )
            )
        return
    waiting = [
        one for one in _by_name(view).values() if is_external(one) and _address(expose, one, "") is None
    ]
    if waiting:
        draft.requeue(WAITING_S)
        metadata = min((one["metadata"] for one in waiting), key=lambda one: str(one["name"]))
        if now_s - (seconds(metadata.get("creationTimestamp")) or now_s) > LOAD_BALANCER_TIMEOUT_S:
            draft.block(
                Blocker(
                    BlockerReason.NO_EXTERNAL_ADDRESS,
                    f"Service {metadata['name']} has no load balancer address.",
                    f"Check the Events of the Service with `kubectl describe service {metadata['name']}`.",
                )
            )
