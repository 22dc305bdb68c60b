"""The REDOUBT commands, with which the operator or an administrator inspects and assigns roles.

`REDOUBT STATUS` works in every phase and returns all inputs for a decision about a node in one round trip.
`REDOUBT ROLE`, `LEASE` and `VOTERS` are compare-and-set (`managed/role.py`). `REDOUBT HANDOVER` starts a
switchover (`managed/switchover.py`).

Redis has none of these commands. See docs/development/protocol-extensions.md.
"""

from __future__ import annotations

import logging
import re
from functools import partial
from typing import TYPE_CHECKING, Final

from redoubt.access.member_trust import EVERY_ADDRESS
from redoubt.clients import user_limits
from redoubt.cluster.cluster import Cluster
from redoubt.cluster.commands.admin import CHANGES, start_failover
from redoubt.cluster.commands.inspection import cluster_of, node_named
from redoubt.cluster.failover.stale_copy import is_stale, may_be_stale, required_offset
from redoubt.cluster.managed.bootstrap_marker import bootstrap_marker
from redoubt.cluster.managed.switchover import SWITCHOVER_TIMEOUT_MS, Switchover, SwitchoverWaiter, outcome
from redoubt.cluster.model.ports import replication_port
from redoubt.cluster.model.topology import VOTERS_MIN
from redoubt.cluster.model.witnesses import Witnesses
from redoubt.command_table.declare import (
    ADMIN,
    ALLOW_BUSY,
    CLUSTER,
    FAST,
    LOADING,
    NO_AUTH,
    NO_MULTI,
    NOSCRIPT,
    STALE,
    command,
    container,
)
from redoubt.command_table.gates import GATE_BUSY, GATE_DISK
from redoubt.command_table.memory_use import Memory
from redoubt.commands.arguments import SYNTAX_ERROR, integer
from redoubt.data.keyspace.memory import used_memory
from redoubt.dispatch.write_probe import write_refusal
from redoubt.resp.replies import NO_REPLY, OK, CommandError, ErrorReply, MapReply, Reply, SimpleString
from redoubt.state.server import ServerState

if TYPE_CHECKING:
    from redoubt.state.server import Session

# The version has four bytes on the bus, and a server increments the version when it clears the list.
VOTERS_VERSION_MAX: Final = 2**31 - 1
BAD_VERSION: Final = b"ERR the voter list version must be a number from 1 to %d" % VOTERS_VERSION_MAX
MASTERS_VOTE: Final = b"ERR REDOUBT VOTERS requires cluster-protocol no"
OTHER_WITNESSES: Final = b"STALE this node has witness list version %d"
NODE_ID: Final = re.compile(rb"[0-9a-f]{40}")
NOT_MASTER: Final = ErrorReply(b"ERR this node is not a master that owns slots")
log = logging.getLogger("redoubt")

container("REDOUBT", group=CLUSTER, since="7.2.0", summary="Manage node roles in managed mode.")


@command(
    "REDOUBT STATUS",
    "",
    group=CLUSTER,
    flags=ADMIN | LOADING | STALE | ALLOW_BUSY,
    memory=Memory.BOUNDED,
    since="7.2.0",
    complexity="O(1)",
    summary="Return this node's phase, role and replication state.",
)
def status(ctx: Session, argv: list[bytes]) -> Reply:
    pairs = status_pairs(_managed_cluster(ctx), ctx.state.now_ms)
    return MapReply([(name.encode(), _value(value)) for name, value in pairs])


def status_pairs(cluster: Cluster, now_ms: int) -> list[tuple[str, str | int]]:
    """Return the fields of REDOUBT STATUS. Flags are 0 or 1."""
    role = cluster.role
    topology = cluster.topology
    myself = topology.myself
    replication = cluster.state.replication
    master = myself.master
    port = 0 if master is None else replication_port(cluster.state.config, master)
    link_down_ms = 0
    if myself.is_replica and not replication.link_is_up:
        link_down_ms = max(0, now_ms - replication.link_down_since_ms)
    return [
        ("node-id", myself.node_id),
        ("phase", role.phase),
        ("role", "master" if myself.is_master else "replica"),
        ("config-epoch", myself.config_epoch),
        ("current-epoch", topology.current_epoch),
        ("data-epoch", replication.data_epoch),
        ("repl-offset", replication.offset),
        ("replid", replication.replid),
        ("replid2", replication.replid2),
        ("replid2-offset", replication.offset2),
        ("synced", int(replication.is_synced)),
        ("syncing", int(replication.is_syncing)),
        ("link-up", int(myself.is_replica and replication.link_is_up)),
        ("link-down-ms", link_down_ms),
        ("master-id", master.node_id if master is not None else ""),
        ("master-address", f"{master.ip}:{port}" if master is not None else ""),
        ("slots", myself.slot_count if role.is_assigned else 0),
        ("keys", sum(len(keyspace) for keyspace in cluster.state.keyspaces)),
        ("lease-transitions", topology.lease_transitions),
        ("shard-id", myself.shard_id),
        ("loading", int(cluster.is_loading)),
        ("terminating", int(cluster.is_terminating)),
        ("candidate", int(cluster.manual_failover.notice.is_pending(now_ms))),
        ("data-lost", int(role.data_lost)),
        ("marked-epoch", role.unsaved_writes.position[0]),
        ("marked-offset", role.unsaved_writes.position[1]),
        ("boot-slots", role.boot_slots.bit_count()),
        ("uptime-ms", now_ms - cluster.state.start_ms),
        ("needs", role.needs()),
        ("diverged", replication.diverged),
        *replication.copy_status(),
        ("predecessor", cluster.manual_failover.predecessor.node_id()),
        ("stale", int(master is not None and is_stale(cluster.state, master, replication.offset))),
        ("required-offsets", _required_offsets(cluster)),
        ("may-be-stale", int(master is not None and may_be_stale(cluster.state, master))),
        *_migration_status(cluster),
        ("cluster-ok", int(cluster.availability.is_ok)),
        *_write_status(cluster.state),
        ("certificate", cluster.state.process.certificate_fingerprint()),
        ("dataset-bytes", used_memory(cluster.state.keyspaces)),
        ("busy", int(cluster.state.gates & GATE_BUSY != 0)),
        ("linked-replicas", replication.successor_count()),
        ("voters-version", topology.voters_version),
        ("voters", ",".join(topology.voter_ids)),
        *cluster.lease.status(now_ms),
        *cluster.notifications.status(now_ms),
        *_database_status(cluster.state),
        ("client-directives", ",".join(sorted(cluster.state.config.client_changes))),
        ("bootstrap-marker", bootstrap_marker(cluster.state.keyspaces[0])),
        ("out-of-sync", replication.out_of_sync),
        *cluster.health.status(),
        *cluster.state.search.build_status(),
        *replication.synchronous.status(),
        *cluster.state.sites.status(),
        *cluster.state.trust.status(),
    ]


def _required_offsets(cluster: Cluster) -> str:
    failed = [node for node in cluster.topology.masters() if node.is_suspected]
    return ",".join([f"{node.node_id}:{required_offset(cluster.state, node)}" for node in failed])


def _migration_status(cluster: Cluster) -> list[tuple[str, str | int]]:
    return [
        ("exports", cluster.migrations.active_exports()),
        ("imports", cluster.migrations.active_imports()),
        ("sweeping", int(cluster.migrations.sweeper.is_busy())),
    ]


def _database_status(state: ServerState) -> list[tuple[str, str | int]]:
    highest = max([one.database for one in state.keyspaces if len(one)], default=0)
    return [("databases", len(state.keyspaces)), ("highest-database", highest)]


def _write_status(state: ServerState) -> list[tuple[str, str | int]]:
    return [
        ("write-error", state.persistence.write_error()),
        ("write-refusal", write_refusal(state)),
        ("disk-refuses-writes", int(state.gates & GATE_DISK != 0)),
        ("disk-free-bytes", state.process.disk_free_bytes()),
        *state.persistence.save_status(),
        *state.log.status(),
    ]


def _value(value: str | int) -> Reply:
    return value if isinstance(value, int) else value.encode()


@command(
    "REDOUBT SLOT-LOAD",
    "",
    group=CLUSTER,
    flags=ADMIN | LOADING | STALE,
    memory=Memory.BOUNDED,
    since="8.8.0",
    complexity="O(N) where N is the total number of slots",
    summary="Return the recently used slots of this shard, each followed by its commands per minute.",
    tips=("nondeterministic_output",),
)
def slot_load(ctx: Session, argv: list[bytes]) -> Reply:
    found: list[Reply] = []
    for slot in cluster_of(ctx).shard_slots():
        commands = ctx.state.maintenance.slot_load.commands_per_minute(slot, ctx.state.now_ms)
        if commands:
            found += [slot, commands]
    return found


@command(
    "REDOUBT NOWAIT",
    "",
    group=CLUSTER,
    flags=NO_AUTH | NOSCRIPT | LOADING | STALE | FAST | ALLOW_BUSY,
    memory=Memory.BOUNDED,
    since="7.2.0",
    complexity="O(1)",
    summary="Disable the startup delay of rejected logins for this connection.",
)
def nowait(ctx: Session, argv: list[bytes]) -> Reply:
    ctx.introduction.waits_at_login = False
    ctx.cluster_mode.knows_redoubt = True
    return OK


@command(
    "REDOUBT RESERVE",
    "",
    group=CLUSTER,
    flags=NO_AUTH | NOSCRIPT | LOADING | STALE | FAST | ALLOW_BUSY,
    memory=Memory.BOUNDED,
    since="7.2.0",
    complexity="O(1)",
    summary="Ask for a reserved connection if the server is at maxclients. Must be the first command.",
)
def reserve(ctx: Session, argv: list[bytes]) -> Reply:
    ctx.introduction.claims_reserve = True
    ctx.cluster_mode.knows_redoubt = True
    user_limits.follow_login(ctx)
    trust = ctx.state.trust
    # The operator and the backup tools check these names before they send a password.
    return SimpleString(f"OK {trust.pod_uid} {trust.cluster_id or '-'}".encode()) if trust.pod_uid else OK


@command(
    "REDOUBT ROLE",
    "<MASTER | REPLICA> config-epoch lease-transitions [node-id] [FORCE-NEWEST] [TIE-BREAK version]",
    group=CLUSTER,
    flags=ADMIN | STALE,
    memory=Memory.BOUNDED,
    since="7.2.0",
    complexity="O(N) where N is the number of nodes",
    summary="Assign a role to this node, unless the node knows a newer config epoch.",
)
def role(ctx: Session, argv: list[bytes]) -> Reply:
    cluster = _managed_cluster(ctx)
    kind = argv[2].upper()
    epoch_seen = integer(argv[3])
    lease_transitions = integer(argv[4])
    rest = argv[5:]
    if kind == b"MASTER":
        breaks_tie = _breaks_tie(cluster, rest)
        rest = rest[:-2] if breaks_tie else rest
        if rest and (len(rest) > 1 or rest[0].upper() != b"FORCE-NEWEST"):
            raise CommandError(SYNTAX_ERROR)
        prove = partial(cluster.synchronous.refusal, ctx, argv)
        answer = cluster.role.assign_master(
            epoch_seen, lease_transitions, bool(rest), ctx.state.now_ms, prove, breaks_tie
        )
        if answer is NO_REPLY:
            return answer  # the next event retries the command
    elif kind == b"REPLICA" and len(rest) == 1:
        node_id = rest[0].decode(errors="replace")
        answer = cluster.role.assign_replica(epoch_seen, lease_transitions, node_id)
    else:
        raise CommandError(SYNTAX_ERROR)
    cluster.settle(ctx.state.now_ms)
    return answer


@command(
    "REDOUBT ACCEPT-DATA-LOSS",
    "",
    group=CLUSTER,
    flags=ADMIN | NOSCRIPT | STALE,
    memory=Memory.BOUNDED,
    since="7.2.0",
    complexity="O(1)",
    summary="Let this node lead a synchronous shard although it may lack acknowledged writes.",
)
def accept_data_loss(ctx: Session, argv: list[bytes]) -> Reply:
    cluster = _managed_cluster(ctx)
    cluster.synchronous.accept_data_loss()
    cluster.settle(ctx.state.now_ms)
    return OK


@command(
    "REDOUBT LEASE",
    "lease-transitions",
    group=CLUSTER,
    flags=ADMIN | LOADING | STALE,
    memory=Memory.BOUNDED,
    since="7.2.0",
    complexity="O(1)",
    summary="Reject commands from previous operator leaders.",
)
def lease(ctx: Session, argv: list[bytes]) -> Reply:
    cluster = _managed_cluster(ctx)
    transitions, trust = integer(argv[2]), ctx.state.trust
    is_new_leader = transitions > cluster.topology.lease_transitions
    if trust.pod_uid and is_new_leader and not ctx.introduction.checks_identity:
        # After a rollback, the operator creates Pods without a key. Refusing them would split the cluster.
        log.warning("Member authentication is off, because an older operator has taken over")
        trust.exempt_ips = [EVERY_ADDRESS]
        ctx.state.request(trust.save_effect())
    answer = cluster.role.raise_lease(transitions)
    cluster.settle(ctx.state.now_ms)
    return answer


@command(
    "REDOUBT VOTERS",
    "version lease-transitions [node-id [node-id ...]]",
    group=CLUSTER,
    flags=ADMIN | STALE,
    memory=Memory.BOUNDED,
    since="7.2.0",
    complexity="O(N) where N is the number of voters",
    summary="Set the nodes that elect the master of a single shard.",
)
def voters(ctx: Session, argv: list[bytes]) -> Reply:
    cluster = _managed_cluster(ctx)
    if cluster.is_cluster_mode:
        raise CommandError(MASTERS_VOTE)
    version, lease_transitions = integer(argv[2]), integer(argv[3])
    if not 1 <= version <= VOTERS_VERSION_MAX:
        raise CommandError(BAD_VERSION)
    node_ids = sorted({node_named(cluster, word).node_id for word in argv[4:]})
    if node_ids and len(node_ids) < VOTERS_MIN:
        raise CommandError(
            b"ERR %d voters cannot tolerate a failure: list at least three, or none" % len(node_ids)
        )
    answer = cluster.role.set_voters(version, lease_transitions, node_ids)
    cluster.settle(ctx.state.now_ms)
    return answer


@command(
    "REDOUBT WITNESSES",
    "version lease-transitions [node-id [node-id ...]] [EXCLUDE node-id [node-id ...]]",
    group=CLUSTER,
    flags=ADMIN | NOSCRIPT | LOADING | STALE,
    memory=Memory.BOUNDED,
    since="7.2.0",
    complexity="O(N) where N is the number of nodes",
    summary="Set the nodes that renew this node's lease, and the nodes whose leases it revokes.",
)
def witnesses(ctx: Session, argv: list[bytes]) -> Reply:
    cluster, now_ms = _managed_cluster(ctx), ctx.state.now_ms
    version, lease_transitions = integer(argv[2]), integer(argv[3])
    if version < 1:
        raise CommandError(b"ERR the witness list version must be positive")
    words = [word.lower() for word in argv[4:]]
    split = words.index(b"exclude") if b"exclude" in words else len(words)
    wanted = Witnesses(version, _peer_ids(cluster, words[:split]), _peer_ids(cluster, words[split + 1 :]))
    if version < cluster.topology.witnesses.version:
        raise CommandError(OTHER_WITNESSES % cluster.topology.witnesses.version)
    answer = cluster.role.raise_lease(lease_transitions)
    if answer is OK:
        master = cluster.topology.myself.master
        if master is not None and cluster.lease.excludes(master):
            cluster.manual_failover.cancel()  # A forced election belongs to the previous version.
        cluster.lease.configure(wanted)
        if cluster.role.is_assigned:
            cluster.gate.tick(now_ms)
    cluster.settle(now_ms)
    return answer


def _peer_ids(cluster: Cluster, words: list[bytes]) -> list[str]:
    """Parse node IDs. They may be unknown, because gossip can be slower than the operator."""
    for word in words:
        if not NODE_ID.fullmatch(word) or word.decode() == cluster.topology.myself.node_id:
            raise CommandError(b"ERR expected the ID of another node, which has 40 hexadecimal digits")
    return sorted({word.decode() for word in words})


@command(
    "REDOUBT NOTIFY",
    "",
    group=CLUSTER,
    flags=ADMIN | NOSCRIPT | LOADING | STALE | NO_MULTI | ALLOW_BUSY,
    memory=Memory.BOUNDED,
    since="7.2.0",
    complexity="O(1)",
    summary="Request a push message whenever this node's role, symptom or reachable peers change.",
)
def notify(ctx: Session, argv: list[bytes]) -> Reply:
    _managed_cluster(ctx).notifications.subscribe(ctx)
    return OK


@command(
    "REDOUBT FAILOVER",
    "master-id [TIE-BREAK version]",
    group=CLUSTER,
    flags=CHANGES,
    memory=Memory.BOUNDED,
    since="7.2.0",
    complexity="O(1)",
    summary="Force a failover if this replica's master is still the given node, and does not serve.",
)
def conditional_failover(ctx: Session, argv: list[bytes]) -> Reply:
    """Refuse a late request, which would depose a serving master and discard its last writes."""
    cluster = _managed_cluster(ctx)
    if len(argv) != (5 if _breaks_tie(cluster, argv[3:]) else 3):
        raise CommandError(SYNTAX_ERROR)
    master = cluster.topology.myself.master
    if master is not None and master.node_id.encode() != argv[2]:
        raise CommandError(b"STALE the master of this replica is now node %b" % master.node_id.encode())
    if cluster.manual_failover.is_master_serving(ctx.state.now_ms):
        raise CommandError(b"STALE the master of this replica is serving")
    return start_failover(ctx, [b"CLUSTER", b"FAILOVER", b"FORCE"], presumes_failure=True)


@command(
    "REDOUBT HANDOVER",
    "[node-id [LEAVING]]",
    group=CLUSTER,
    flags=ADMIN | NOSCRIPT | STALE | NO_MULTI,
    memory=Memory.BOUNDED,
    since="7.2.0",
    complexity="O(1)",
    summary="Switch over to the best replica or to the given replica.",
)
def handover(ctx: Session, argv: list[bytes]) -> Reply:
    cluster = _managed_cluster(ctx)
    if not cluster.topology.myself.owns_slots or not cluster.role.is_assigned:
        raise CommandError(NOT_MASTER.text)
    wanted = argv[2].decode(errors="replace") if len(argv) > 2 else ""
    is_leaving = len(argv) > 3
    if is_leaving and [word.upper() for word in argv[3:]] != [b"LEAVING"]:
        raise CommandError(SYNTAX_ERROR)
    cluster.migrations.abort_for_switchover(ctx.state.now_ms)
    if is_leaving:
        cluster.role.resign(ctx.state.now_ms)
    switchover = Switchover(
        cluster.state,
        cluster.topology,
        cluster.manual_failover,
        ctx.state.now_ms + SWITCHOVER_TIMEOUT_MS + ctx.state.config.extra_service_delay_ms,
        wanted,
    )
    if not switchover.tick(ctx.state.now_ms):
        return outcome(switchover)
    cluster.role.switchovers.append(SwitchoverWaiter(ctx, switchover))
    return NO_REPLY


@command(
    "REDOUBT DISCARD",
    "file",
    group=CLUSTER,
    flags=ADMIN | NOSCRIPT | STALE | NO_MULTI,
    memory=Memory.BOUNDED,
    since="7.2.0",
    complexity="O(1)",
    summary="Delete a diverged file.",
)
def discard(ctx: Session, argv: list[bytes]) -> Reply:
    _managed_cluster(ctx)
    return int(ctx.state.replication.discard_diverged(argv[2].decode("latin-1")))


@command(
    "REDOUBT SAVE",
    "",
    group=CLUSTER,
    flags=ADMIN | NOSCRIPT | STALE | NO_MULTI,
    memory=Memory.BOUNDED,
    since="8.8.0",
    complexity="O(1)",
    summary="Start a background save as soon as possible, to test the volume.",
)
def save(ctx: Session, argv: list[bytes]) -> Reply:
    _managed_cluster(ctx)
    ctx.state.persistence.save_soon(ctx.state.now_ms)
    return OK


def _breaks_tie(cluster: Cluster, options: list[bytes]) -> bool:
    """Return whether the options end with TIE-BREAK. Raise STALE if the operator has decided again since."""
    if len(options) < 2 or options[-2].upper() != b"TIE-BREAK":
        return False
    if integer(options[-1]) != cluster.topology.witnesses.version:
        raise CommandError(OTHER_WITNESSES % cluster.topology.witnesses.version)
    return True


def _managed_cluster(ctx: Session) -> Cluster:
    """Return the `Cluster`, and reveal it to this connection. All clients share the session of scripts."""
    ctx.cluster_mode.knows_redoubt = not ctx.is_script_session
    return cluster_of(ctx)
