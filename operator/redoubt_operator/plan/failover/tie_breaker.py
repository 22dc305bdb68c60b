"""Maintain `status.tieBreaker`, and send each member its part of that record.

A plan sends the record that it has read, and writes the next one. Every decision is therefore stored before a
server learns of it. partition.py chooses whom to exclude, and fenced.py proves the fence.

docs/decisions/0055-kubernetes-breaks-ties.md gives the rules and their reasons.
"""

from collections.abc import Iterable
from dataclasses import replace
from typing import Final

from redoubt_operator.model.actions import NameWitnesses, RecordEvent
from redoubt_operator.model.blockers import BlockerReason
from redoubt_operator.model.names import pod_name
from redoubt_operator.model.observation import Phase
from redoubt_operator.model.tie_breaker import Entry, Record, State, format_record
from redoubt_operator.model.timers import ELECTED_MS
from redoubt_operator.plan.core.draft import SOON_S, UNHURRIED_S, WAITING_S, Blocker, Draft, target
from redoubt_operator.plan.core.messages import named
from redoubt_operator.plan.core.view import ClusterView, Server, ServerState
from redoubt_operator.plan.failover.candidates import zone_of
from redoubt_operator.plan.failover.fenced import fence_state, is_deposed
from redoubt_operator.plan.failover.partition import Partition, broken_links
from redoubt_operator.plan.failover.quorum import VOTERS_MIN, voters
from redoubt_operator.resource.spec import ClusterSpec

MEMBERS_MAX: Final = 100  # The server's FEW_NODES. In a larger cluster, members do not ping all their peers.
WATCHING_S: Final = 0.2  # While a fault is new, the decision depends on its age.


def reconcile_tie_breaker(spec: ClusterSpec, view: ClusterView, draft: Draft) -> None:
    """Send the stored record to the members, and decide on the next record."""
    stored = view.tie_breaker
    newest = max((one.status.witnesses_version for one in view.servers if one.status), default=0)
    if newest > stored.version:
        record = _restarted(view, newest) or stored
    else:
        _send(view, stored, draft)
        record = _next_record(spec, view, stored, draft)
    draft.excluded_ids = stored.excluded_ids | record.excluded_ids
    if record != stored:
        draft.tie_breaker = format_record(record)
        draft.requeue(SOON_S)


def tie_breaker_note(spec: ClusterSpec, view: ClusterView) -> str:
    """Return a limitation of the tie-breaker that users would not expect in this layout, or ""."""
    if spec.failover.tie_breaker and spec.replicas_per_shard and not _is_wanted(spec, view):
        return f"The tie-breaker is off, because the cluster has more than {MEMBERS_MAX} members."
    entries = view.tie_breaker.entries
    domains = sorted({one.domain for one in entries})
    is_whole = len(entries) >= spec.shards * spec.members_per_shard  # A restarting member is not listed.
    if not is_whole or len(domains) != 2 or len(voters(view)) < VOTERS_MIN:
        return ""
    return (
        f"The members run in only two failure domains, {domains[0]} and {domains[1]}. If one is lost, a "
        "failover needs a running operator, although the cluster has a quorum. To avoid that, spread the "
        "members over three zones, or set spec.failover.tieBreaker to false. Without the tie-breaker, losing "
        "the domain with most voters stops the cluster until Kubernetes proves the failure."
    )


def _is_wanted(spec: ClusterSpec, view: ClusterView) -> bool:
    # Replicas that the spec no longer has are removed only after a failover that may need them.
    still_has_replicas = bool(view.tie_breaker.entries) and any(len(one.servers) > 1 for one in view.shards)
    is_small = spec.shards * spec.members_per_shard <= MEMBERS_MAX
    return spec.failover.tie_breaker and (spec.replicas_per_shard > 0 or still_has_replicas) and is_small


def _restarted(view: ClusterView, newest: int) -> Record | None:
    """Return an empty record for a status that has lost its own, once no exclusion can matter any more."""
    has_rivals = any(sum(one.is_serving_master for one in shard.servers) > 1 for shard in view.shards)
    is_unseen = any(one.state is ServerState.UNREACHABLE for one in view.servers)
    return None if has_rivals or is_unseen else Record(newest + 1)


def _send(view: ClusterView, record: Record, draft: Draft) -> None:
    excluded = tuple(sorted(record.excluded_ids))
    for server in view.servers:
        status = server.status
        # An excluded member must keep the witnesses that have revoked its lease.
        if status is None or status.witnesses_version < 0 or server.node_id in excluded:
            continue
        wanted = record.witnesses(record.find(server.node_id))
        lacking = wanted - status.witness_ids  # A member reports only the witnesses that it knows.
        is_behind = status.witnesses_version < record.version or (lacking and lacking & server.known_ids)
        if is_behind and not server.is_busy:
            because = f"Pod {server.pod.name} needs version {record.version} of status.tieBreaker."
            versions = record.version, view.seen.lease_transitions
            draft.actions.append(
                NameWitnesses(
                    target(server), *versions, tuple(sorted(wanted)), excluded, because, server.shard
                )
            )
            draft.requeue(SOON_S)


def _next_record(spec: ClusterSpec, view: ClusterView, stored: Record, draft: Draft) -> Record:
    servers = {one.node_id: one for one in view.servers}
    is_on = _is_wanted(spec, view) and all(
        one.status is None or one.status.witnesses_version >= 0 for one in view.servers
    )
    stopped = {one.node_id for one in stored.active if not _is_running(one, servers.get(one.node_id))}
    entries = [
        replace(one, state=_observed_state(view, stored, one, servers.get(one.node_id)))
        for one in stored.entries
        if (
            _may_return(view, one)
            if one.is_excluded
            else is_on and (one.node_id not in stopped or _is_awaited(view, stored, one))
        )
    ]
    record = _revised(stored, entries)
    running = tuple(one for one in record.entries if one.node_id not in stopped)
    partition = Partition(view, replace(record, entries=running))
    fencing = [one for one in record.entries if one.state is State.FENCING]
    if partition.links:
        draft.requeue(WATCHING_S if partition.age_ms <= ELECTED_MS else UNHURRIED_S)
    elif any(
        one.status and one.status.unanswered_ms.keys() & partition.servers.keys()
        for one in partition.servers.values()
    ):
        draft.requeue(WAITING_S)  # No member reports when a slow link has become a broken one.
    if fencing and all(one.node_id in servers and servers[one.node_id].status for one in record.active):
        draft.requeue(SOON_S)
    if side := partition.losing_side():
        return _revised(stored, _exclude(view, record, side, draft))
    _report_spared_masters(partition, draft)
    entries = _readmit(view, record, draft)
    # A change of witnesses would void the evidence about members that cannot confirm the change.
    if is_on and not (partition.links or partition.unreachable or fencing):
        entries = _regroup(view, entries, draft)
    return _revised(stored, entries)


def _report_spared_masters(partition: Partition, draft: Draft) -> None:
    stuck = partition.stuck_shards() if partition.links else []
    if not stuck or not (spared := partition.spared_masters()):
        return
    ends = (sorted(partition.servers[one].pod.node for one in link) for link in partition.links)
    links = ", ".join(sorted({f"between {first} and {second}" for first, second in ends}))
    pods = named("Pod", [one.pod.name for one in spared])
    hint = "Repair the network between these nodes."
    for shard in stuck:
        text = (
            f"Shard {shard.index} cannot reach a majority of the masters. The network is broken {links}. The "
            f"tie-breaker does not exclude {pods}, whose writes reach no replica and would be lost."
        )
        draft.block(Blocker(BlockerReason.LINKS_BROKEN, text, hint, shard.index, is_transient=True))


def _revised(stored: Record, entries: Iterable[Entry]) -> Record:
    """Return the record with these entries. New witnesses void what was known about a member's lease."""
    record = Record(stored.version, tuple(sorted(entries, key=lambda one: (one.pod, one.node_id))))
    if _instructions(record) == _instructions(stored):
        return record
    voided = {State.ARMED: State.JOINING, State.FENCING: State.EXCLUDED}
    checked = (
        one
        if record.witnesses(one) == stored.witnesses(stored.find(one.node_id))
        else replace(one, state=voided.get(one.state, one.state))
        for one in record.entries
    )
    return Record(stored.version + 1, tuple(checked))


def _instructions(record: Record) -> list[tuple[str, str, bool, bool]]:
    return [(one.node_id, one.domain, one.is_excluded, one.is_returning) for one in record.entries]


def _observed_state(view: ClusterView, record: Record, entry: Entry, server: Server | None) -> State:
    if entry.is_excluded:
        return fence_state(view, entry)
    if server is None or server.status is None or server.status.witnesses_version != record.version:
        return entry.state
    wanted = record.witnesses(entry)
    return State.ARMED if wanted and server.status.witness_ids == wanted else State.JOINING


def _is_running(entry: Entry, server: Server | None) -> bool:
    """Return whether an active member may still be a running witness."""
    if server is None or server.pod.uid != entry.pod_uid:
        return False
    return server.state is ServerState.UNREACHABLE or _has_role(server)


def _is_awaited(view: ClusterView, record: Record, witness: Entry) -> bool:
    """Return whether a stopped witness must stay in the record, because a fence may need its report.

    The witness may have renewed a lease just before it stopped, and may renew it again after a restart.
    Its removal would therefore void the fence of every member that cannot confirm its new witnesses.
    """
    holders = {one.node_id: one.state for one in record.entries if witness.node_id in record.witnesses(one)}
    active = [one for one in view.servers if holders.get(one.node_id) is State.ARMED]
    affected = (one.status for one in view.servers if one.node_id == witness.node_id or one in active)
    if any(one and one.is_serving and one.lease_expired for one in affected):
        return False  # The removal lets that master write again.
    is_needed = State.FENCING in holders.values() or any(
        one.state is ServerState.UNREACHABLE for one in active
    )
    return is_needed and _may_restart(view, witness)


def _may_restart(view: ClusterView, entry: Entry) -> bool:
    """Return whether a member can run again under its node ID, which is stored with its data."""
    if server := next((one for one in view.servers if one.pod.name == entry.pod), None):
        return server.state is not ServerState.LOST and server.node_id in ("", entry.node_id)
    members = ((shard.index, one.serial or 0) for shard in view.shards for one in shard.unmounted)
    return any(pod_name(view.seen.meta.name, *one) == entry.pod for one in members)


def _has_role(server: Server) -> bool:
    return server.status is not None and server.status.phase is Phase.ASSIGNED


def _may_return(view: ClusterView, entry: Entry) -> bool:
    return not view.is_complete or any(entry.node_id in {one.node_id, *one.known_ids} for one in view.servers)


def _exclude(view: ClusterView, record: Record, side: frozenset[str], draft: Draft) -> list[Entry]:
    pods = named("Pod", [one.pod for one in record.entries if one.node_id in side])
    if all(one.pod.is_terminating for one in view.servers if one.node_id in side):
        because = f"The cluster continues without terminating {pods}."
        draft.actions.append(RecordEvent("Normal", "MembersLeft", because))
    else:
        because = f"The cluster continues without {pods}, which other members cannot reach. Check the nodes."
        draft.actions.append(RecordEvent("Warning", "MembersExcluded", because))
    epochs = {owner: shard.epoch_seen for shard in view.shards for owner in shard.owner_ids}
    return [
        replace(
            one,
            state=State.FENCING if one.state is State.ARMED else State.EXCLUDED,
            master_epoch=epochs.get(one.node_id, -1),
        )
        if one.node_id in side
        else one
        for one in record.entries
    ]


def _readmit(view: ClusterView, record: Record, draft: Draft) -> list[Entry]:
    """Mark the excluded members that are back. Drop their entries once the others have that version."""
    excluded = record.excluded_ids
    others = [one for one in view.servers if one.node_id not in excluded]
    back = {one.node_id for one in view.servers if one.node_id in excluded and _is_back(view, record, one)}
    if any(one.state is ServerState.UNREACHABLE for one in others):
        back.clear()  # That member may have been promoted.
    is_known = all(
        one.status is None or one.status.witnesses_version in (-1, record.version) for one in others
    )
    done = [one for one in record.entries if is_known and one.is_returning and one.node_id in back]
    if done:
        because = f"The cluster includes {named('Pod', [one.pod for one in done])} again."
        draft.actions.append(RecordEvent("Normal", "MembersReadmitted", because))
    return [replace(one, is_returning=one.node_id in back) for one in record.entries if one not in done]


def _is_back(view: ClusterView, record: Record, server: Server) -> bool:
    """Return whether an excluded member is connected again, or needed, and is no outdated master."""
    shard = view.shards[server.shard]
    if server.status is None or (server.is_serving_master and server.node_id not in shard.owner_ids[:1]):
        return False
    if is_deposed(view, server):
        # A member that is down may have been promoted meanwhile.
        others = (one for one in shard.servers if one.node_id and one.node_id not in record.excluded_ids)
        if shard.unmounted or any(one.status is None and one.state is not ServerState.LOST for one in others):
            return False
        if shard.epoch_seen > server.status.config_epoch:
            return False
    elif server.is_serving_master or not _has_role(server):
        return True
    links = broken_links(view)
    return not any(frozenset((server.node_id, one.node_id)) in links for one in record.active)


def _awaits_return(server: Server, peer: Server) -> bool:
    """Return whether a PING from a peer's downtime is unanswered, which would soon count as a broken link."""
    node = server.knows(peer.node_id)
    return node is not None and node.ping_sent_s > 0 and (node.is_suspected or not node.is_connected)


def _regroup(view: ClusterView, entries: list[Entry], draft: Draft) -> list[Entry]:
    """Add the members that have joined, and assign the widest kind of domain of which there are several."""
    listed, links = {one.node_id: one for one in entries}, broken_links(view)
    members = [one for one in view.servers if one.node_id in listed and not listed[one.node_id].is_excluded]
    for server in view.servers:
        is_new = (
            server.node_id not in listed and _has_role(server) and server.is_staying and server.knows_others
        )
        if not is_new or any(frozenset((server.node_id, one.node_id)) in links for one in members):
            continue
        if any(_awaits_return(one, server) or _awaits_return(server, one) for one in members):
            draft.requeue(WATCHING_S)
        else:
            members.append(server)
    zones, nodes = [zone_of(view, one) for one in members], [one.pod.node for one in members]
    kinds = (domains for domains in (zones, nodes) if all(domains) and len(set(domains)) > 1)
    for server, domain in zip(members, next(kinds, [one.pod.name for one in members]), strict=True):
        new = Entry(server.node_id, server.pod.name, server.pod.uid, domain)
        listed[server.node_id] = replace(listed.get(server.node_id, new), domain=domain)
    return list(listed.values())
