"""Build the Services of the stable addresses, and make the servers advertise them.

Plaintext clients receive a Service's cluster IP, which needs no DNS. TLS clients receive the Service's name,
once the member's certificate covers it. address_holders.py assigns the addresses, and decision 0051 gives the
reasons.

Planned work waits for a new member's address. An address that is blocked, for example by a quota, delays
nothing. Clients then receive the Pod's own address.
"""

from collections.abc import Iterable, Mapping
from typing import Final

from redoubt_operator.model import names
from redoubt_operator.model.actions import SetConfig
from redoubt_operator.model.blockers import BlockerReason
from redoubt_operator.model.observation import Manifest, Unknown
from redoubt_operator.plan.core.draft import SOON_S, WAITING_S, Blocker, Draft, target
from redoubt_operator.plan.core.view import ClusterView
from redoubt_operator.plan.manifests.objects import owned_object
from redoubt_operator.plan.network.address_holders import Address, mounted_certificate
from redoubt_operator.resource.directives import REDIRECT_PORT, STABLE_ADDRESSES
from redoubt_operator.resource.spec import ClusterSpec
from redoubt_operator.resource.topology import Topology

# A kubelet updates mounted files within two minutes, and a server reloads its files every minute.
CERTIFICATE_WAIT_S: Final = 180.0


def address_services(
    spec: ClusterSpec, view: ClusterView, addresses: Iterable[Address], primary: Mapping[str, str]
) -> tuple[Manifest, ...]:
    """Build the Services. `primary` selects the master's Pod."""
    return tuple(_service(spec, view, one, primary) for one in addresses)


def advertise_stable_addresses(
    spec: ClusterSpec, view: ClusterView, addresses: tuple[Address, ...], draft: Draft, now_s: float
) -> None:
    """Send the usable addresses to every server, and note the members that still wait for an address."""
    if isinstance(view.seen.services, Unknown):
        return
    is_on = spec.network.stable_addresses
    entries = _entries(spec, addresses, now_s) if is_on else {}
    listed = [*entries.values(), *_kept_entries(view, addresses, entries.values())] if is_on else []
    port = names.PORT_REDIRECT if addresses or is_on else 0
    advertised = _send({REDIRECT_PORT: str(port), STABLE_ADDRESSES: " ".join(sorted(listed))}, view, draft)
    if not is_on:
        return
    for one in addresses:
        if one.is_written and one.holder.since_s and not one.has_propagated(spec, now_s):
            draft.requeue(max(SOON_S, one.holder.since_s + spec.network.propagation_s - now_s))
    _await_certificate(view, addresses, draft, now_s)
    if _is_blocked(view, addresses, draft):
        return
    if any(not one.member.is_staying for one in addresses if one.member):
        draft.requeue(SOON_S)  # No watch event reports the end of a terminating master's switchover.
    propagated = {one.holder.pod_uid for one in addresses if one.has_propagated(spec, now_s)}
    for server in view.reachable_servers:
        if server.is_staying and not (
            server.pod.uid in propagated and entries.get(server.pod.uid) in advertised
        ):
            draft.awaiting_address.add(server.pod.name)
            draft.requeue(WAITING_S)


def stable_directives(spec: ClusterSpec, view: ClusterView, lines: Iterable[str]) -> dict[str, str]:
    """Return the directives for redis.conf, so that a restarted server never advertises Pod IPs.

    `lines` is the current file. The file gets only values that a server has accepted, and keeps them while
    members are away. An older server would not start with these directives.
    """
    configs = [one.config for one in view.reachable_servers if not isinstance(one.config, Unknown)]
    if not spec.network.stable_addresses or any(STABLE_ADDRESSES not in one for one in configs):
        return {}
    source: Mapping[str, str] = {name: value for name, _, value in (line.partition(" ") for line in lines)}
    values = {one[STABLE_ADDRESSES] for one in configs}
    if len(values) == 1 and all(values) and all(shard.master for shard in view.shards):
        source = configs[0]
    return {name: source[name] for name in (REDIRECT_PORT, STABLE_ADDRESSES) if name in source}


def _service(spec: ClusterSpec, view: ClusterView, address: Address, primary: Mapping[str, str]) -> Manifest:
    meta, member = view.seen.meta, address.member
    if member is not None:
        selector = names.member_selector(meta.name, member.shard, member.serial)
    elif spec.topology is Topology.REPLICATED:  # There are no redirections, so only the master can help.
        selector = dict(primary)
    elif address.shard < len(view.shards) and not view.shards[address.shard].is_empty:
        selector = names.shard_selector(meta.name, address.shard)  # SCAN and the like see the same keys.
    else:
        selector = names.cluster_selector(meta.name)
    target_port = names.PORT_REDIRECT if member is None else names.PORT_CLIENT
    body = {
        "type": "ClusterIP",
        "selector": selector,
        "ports": [{"name": "redis", "port": names.PORT_CLIENT, "targetPort": target_port, "protocol": "TCP"}],
        # Like a Pod IP, the address must not depend on a probe, or a failover would wait for the kubelet.
        **({} if member is None else {"publishNotReadyAddresses": True}),
    }
    manifest = owned_object("v1", "Service", address.service, meta, {"spec": body})
    metadata = manifest["metadata"]
    metadata["labels"] |= {names.LABEL_SHARD: str(address.shard), names.LABEL_ADDRESS: str(address.number)}
    metadata["annotations"] = {names.ANNOTATION_HOLDER: address.annotation}
    return manifest


def _entries(spec: ClusterSpec, addresses: Iterable[Address], now_s: float) -> dict[str, str]:
    """Return the entries of `stable-addresses` by Pod UID.

    After an outage, clients are already retrying, and would keep any Pod IP that they saw for a moment. An
    early address therefore does not wait for the nodes.
    """
    return {
        one.member.pod.uid: f"{one.member.node_id}={one.hosts}"
        for one in addresses
        if one.member and one.member.node_id and one.ip and one.is_written and one.holder.since_s
        if one.holder.is_early or one.has_propagated(spec, now_s)
    }


def _kept_entries(view: ClusterView, addresses: Iterable[Address], current: Iterable[str]) -> Iterable[str]:
    """Return the servers' earlier entries for absent nodes that own slots, or that may own them next.

    Such a node stays in the slot map. Without an entry, clients would receive the IP of its deleted Pod, and
    node-redis would try that IP forever.
    """
    shards = {one.ip: view.shards[one.shard] for one in addresses if one.shard < len(view.shards)}
    listed = dict(map(_id_and_ip, current))
    configs = (one.config for one in view.reachable_servers)
    values = {one.get(STABLE_ADDRESSES, "") for one in configs if not isinstance(one, Unknown)}
    kept = {}
    for entry in sorted({entry for value in values for entry in value.split()}):
        node_id, ip = _id_and_ip(entry)
        if node_id in listed or (shard := shards.get(ip)) is None or shard.is_empty:
            continue
        is_down = shard.master is None or not shard.master.is_staying
        if node_id in shard.owner_ids or (is_down and ip not in listed.values()):
            kept[node_id] = entry
    return kept.values()


def _id_and_ip(entry: str) -> tuple[str, str]:
    node_id, _, hosts = entry.partition("=")
    return node_id, hosts.partition(",")[0]


def _send(wanted: Mapping[str, str], view: ClusterView, draft: Draft) -> set[str]:
    """Update the servers, including terminating servers. Return the entries that all of them already have."""
    refused = {(one.pod_uid, one.directives) for one in view.seen.refusals}
    common = set(wanted[STABLE_ADDRESSES].split())
    for server in view.reachable_servers:
        config = server.config
        if isinstance(config, Unknown) or STABLE_ADDRESSES not in config:
            continue
        pairs = tuple(
            (name, value) for name, value in wanted.items() if (config[name] or "0") != (value or "0")
        )
        if pairs and (server.pod.uid, pairs) not in refused:
            common.intersection_update(config[STABLE_ADDRESSES].split())
            because = f"Updated the stable addresses that Pod {server.pod.name} advertises."
            draft.actions.append(SetConfig(target(server), pairs, because, server.shard))
            draft.requeue(SOON_S)
    return common


def _is_blocked(view: ClusterView, addresses: Iterable[Address], draft: Draft) -> bool:
    """Return whether an address needs the user's help. Other rules report the problems of Services."""
    refused = {one.pod_uid for one in view.seen.refusals if REDIRECT_PORT in dict(one.directives)}
    for server in view.reachable_servers:
        if not isinstance(server.config, Unknown) and STABLE_ADDRESSES not in server.config:
            evidence = f"The server image of Pod {server.pod.name} does not support {STABLE_ADDRESSES}."
            hint = "Set spec.image to a newer image. Until then, this Pod advertises Pod IPs."
        elif server.pod.uid in refused:
            evidence = f"The server in Pod {server.pod.name} cannot listen on port {names.PORT_REDIRECT}."
            hint = "Move the sidecar that uses this port. Until then, this Pod advertises Pod IPs."
        else:
            continue
        draft.block(Blocker(BlockerReason.NO_STABLE_ADDRESS, evidence, hint))
        return True
    failed = {one.subject for one in view.seen.api_refusals}
    failed |= {f"{one.kind} {one.name}" for one in view.seen.foreign}
    return any(f"Service {one.service}" in failed for one in addresses)


def _await_certificate(view: ClusterView, addresses: Iterable[Address], draft: Draft, now_s: float) -> None:
    """Wait for members to load a certificate that has their names, and report a missing name."""
    if (mounted := mounted_certificate(view)) is None:
        return
    uncovered = []
    for one in addresses:
        member = one.member
        if one.holder.is_certified or not (member and member.status and member.status.certificate):
            continue
        if not mounted.covers(one.host):
            uncovered.append(one.host)
        elif now_s - mounted.changed_at_s < CERTIFICATE_WAIT_S:
            draft.awaiting_certificate.add(member.pod.name)
            draft.requeue(WAITING_S)
    if uncovered:
        evidence = (
            f"The members' certificate does not cover {uncovered[0]}, so TLS clients receive a Pod's name."
        )
        hint = "Add the names of the stable addresses to the certificate (see docs/how-to/tls.md)."
        draft.block(Blocker(BlockerReason.NO_STABLE_ADDRESS, evidence, hint))
