"""Decide which member holds each stable address (`spec.network.stableAddresses`).

An address is a Service that belongs to a shard, so it outlives Pods, member names and the shard itself. The
operator never deletes an address, because an idle client may remember it for any time.

1. A vacant address leads to the redirect port of other members.
2. A new member takes a vacant address once it can redirect clients. The Service then selects that member.
3. After `Network.propagation_s`, every node forwards to the member, and the servers advertise the address.
4. The address becomes vacant when the member is terminating and no longer a master.
5. The next member waits for that server to exit, because clients reuse their connections to an address.
6. While a member is on a failed node, its address is vacant but reserved. A client may know no other address.

An annotation on the Service records the holder. stable_addresses.py applies the result.
"""

import itertools
import json
from collections.abc import Iterator, Mapping
from dataclasses import asdict, dataclass, replace

from redoubt_operator.model import names
from redoubt_operator.model.certificate import Certificate
from redoubt_operator.model.observation import Certificates, Manifest, Phase, Unknown
from redoubt_operator.plan.core.view import ClusterView, Server, ServerState, Shard
from redoubt_operator.plan.network.routing import has_failed
from redoubt_operator.resource.directives import STABLE_ADDRESSES
from redoubt_operator.resource.spec import ClusterSpec


@dataclass(frozen=True, slots=True)
class Holder:
    """The record of the member that holds an address, or that held it last."""

    serial: int = -1
    pod_uid: str = ""
    since_s: float = 0.0  # Since when the Service selects a server that replies. 0 before that.
    is_early: bool = False  # The Service selected the Pod before its server started.
    is_certified: bool = False  # The server has loaded a certificate with the Service's name.


@dataclass(frozen=True, slots=True)
class Address:
    """One stable address, as this plan wants it."""

    shard: int
    number: int
    service: str
    host: str
    live: Manifest | None
    holder: Holder
    member: Server | None = None  # None while the address is vacant.

    @property
    def ip(self) -> str:
        return "" if self.live is None else str(self.live["spec"].get("clusterIP", ""))

    @property
    def hosts(self) -> str:
        """The hosts for plaintext and TLS clients, as in `stable-addresses`."""
        return f"{self.ip},{self.host}" if self.holder.is_certified else self.ip

    @property
    def is_written(self) -> bool:
        """Whether the live Service already selects the member."""
        if self.live is None or self.member is None:
            return False
        serial = (self.live["spec"].get("selector") or {}).get(names.LABEL_SERIAL)
        return serial == str(self.member.serial) and _holder_of(self.live).pod_uid == self.member.pod.uid

    @property
    def annotation(self) -> str:
        return json.dumps(asdict(self.holder), separators=(",", ":"))

    def has_propagated(self, spec: ClusterSpec, now_s: float) -> bool:
        """Return whether a new connection to the address reaches the member from every node."""
        return self.is_written and 0 < self.holder.since_s <= now_s - spec.network.propagation_s


def assign_addresses(spec: ClusterSpec, view: ClusterView, now_s: float) -> tuple[Address, ...]:
    """Return all existing addresses, and the new addresses that members need."""
    if isinstance(view.seen.services, Unknown):
        return ()
    by_shard: dict[int, dict[int, Address]] = {}
    for live in filter(is_address, view.seen.services):
        labels = live["metadata"]["labels"]
        one = _vacant(view, int(labels[names.LABEL_SHARD]), int(labels[names.LABEL_ADDRESS]), live)
        by_shard.setdefault(one.shard, {})[one.number] = one
    # After the field is turned off, the members keep their addresses until no server advertises them.
    if spec.network.stable_addresses or (by_shard and _is_any_advertised(view)):
        for shard in view.shards:
            found = by_shard.setdefault(shard.index, {})
            for address, member in tuple(_pairs(view, shard, found)):
                found[address.number] = _held_by(member, address, view, now_s)
    return tuple(one for found in by_shard.values() for one in found.values())


def is_address(service: Manifest) -> bool:
    """Return whether a Service of the cluster is a stable address."""
    labels = service["metadata"].get("labels") or {}
    return all(labels.get(name, "").isdigit() for name in (names.LABEL_ADDRESS, names.LABEL_SHARD))


def mounted_certificate(view: ClusterView) -> Certificate | None:
    """Return the members' certificate, if the cluster has one and it could be read."""
    certificates = view.seen.certificates
    return certificates.mounted if isinstance(certificates, Certificates) else None


def _pairs(view: ClusterView, shard: Shard, found: Mapping[int, Address]) -> Iterator[tuple[Address, Server]]:
    """Yield each address of a shard that is not vacant, with its member."""
    others = {one.pod.uid: one for one in shard.servers}
    free, draining = [], 0
    for _, address in sorted(found.items()):
        member = others.pop(address.holder.pod_uid, None)
        if member is not None and _is_out_of_service(view, shard, member):
            continue
        if member is not None and (member.is_staying or member.is_serving_master):
            yield address, member
        elif member is not None and (member.status is not None or view.must_wait_for(member)):
            draining += 1
        else:
            free.append(address)
    # Without a master, a redirection would lead nowhere, so the Service need not wait for the server.
    is_down = shard.master is None and not shard.is_empty
    new = [one for one in others.values() if one.is_staying and (is_down or _can_redirect(view, one))]
    # A member that returns with its volume has its old node ID, which clients associate with its old address.
    for member in tuple(new):
        if former := next((one for one in free if one.holder.serial == member.serial), None):
            new.remove(member)
            free.remove(former)
            yield former, member
    returning = {one.serial for one in shard.unmounted}
    free.sort(key=lambda one: one.holder.serial in returning)
    unused = (_vacant(view, shard.index, number, None) for number in itertools.count() if number not in found)
    free += itertools.islice(unused, max(0, len(new) - len(free) - draining))
    yield from zip(free, new, strict=False)


def _can_redirect(view: ClusterView, member: Server) -> bool:
    """Return whether a client that remembers the address would get MOVED, and not LOADING or CLUSTERDOWN."""
    if member.status is None or member.status.phase is not Phase.ASSIGNED:
        return False
    masters = (shard.master for shard in view.shards if not shard.is_empty)
    return all(member.knows(one.node_id) for one in masters if one is not None)


def _is_out_of_service(view: ClusterView, shard: Shard, member: Server) -> bool:
    """Return whether a member has failed, and a redirection would lead to another member of its shard."""
    is_replaced = shard.master is not None and member.node_id not in shard.owner_ids
    return member.is_staying and is_replaced and has_failed(view, member)


def _held_by(member: Server, address: Address, view: ClusterView, now_s: float) -> Address:
    address = replace(address, member=member)
    holder = address.holder
    if not address.is_written:
        holder = Holder(member.serial, member.pod.uid, is_early=member.state is ServerState.STARTING)
    elif member.status is not None and not holder.since_s:
        # The time starts after the write has succeeded, however long the API server took.
        holder = replace(holder, since_s=round(now_s, 3))
    if (mounted := mounted_certificate(view)) is not None:
        is_loaded = member.status is not None and member.status.certificate == mounted.fingerprint
        holder = replace(
            holder, is_certified=mounted.covers(address.host) and (holder.is_certified or is_loaded)
        )
    return replace(address, holder=holder)


def _vacant(view: ClusterView, shard: int, number: int, live: Manifest | None) -> Address:
    meta = view.seen.meta
    service = names.address_service_name(meta.name, shard, number)
    holder = Holder() if live is None else _holder_of(live)
    return Address(shard, number, service, names.service_host(service, meta.namespace), live, holder)


def _holder_of(service: Manifest) -> Holder:
    """Read the annotation. If a user has damaged it, the address is assigned again."""
    try:
        record = json.loads(service["metadata"]["annotations"][names.ANNOTATION_HOLDER])
        return Holder(**{name: type(blank)(record[name]) for name, blank in asdict(Holder()).items()})
    except KeyError, TypeError, ValueError:
        return Holder()


def _is_any_advertised(view: ClusterView) -> bool:
    configs = (one.config for one in view.reachable_servers)
    return any(not isinstance(one, Unknown) and one.get(STABLE_ADDRESSES) for one in configs)
