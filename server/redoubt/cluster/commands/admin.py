"""The CLUSTER subcommands that change membership, slots, roles and epochs.

Each handler checks its arguments in the same order and with the same errors as Redis. The handler then calls
`Cluster.settle`, so the write of nodes.conf is queued before the reply. In managed mode, a node without a
role refuses commands that would assign a role.

Source: the Redis 7.2 documentation.
"""

from __future__ import annotations

from ipaddress import ip_address
from typing import TYPE_CHECKING, Final

from redoubt.cluster.cluster import BUS_PORT_OFFSET, Cluster
from redoubt.cluster.commands.inspection import cluster_of, keyspace_by_slot, node_named
from redoubt.cluster.model.nodes import ClusterNode
from redoubt.cluster.model.ports import dials_tls
from redoubt.cluster.slots import SLOTS, lowest_slot, mask_of_ranges
from redoubt.command_table.declare import (
    ADMIN,
    CLUSTER,
    NO_ASYNC_LOADING,
    NOSCRIPT,
    STALE,
    command,
    wrong_arity,
    wrong_subcommand_arity,
)
from redoubt.command_table.memory_use import Memory
from redoubt.command_table.tips import NONDETERMINISTIC
from redoubt.commands.arguments import SYNTAX_ERROR, integer, integer_between
from redoubt.commands.timeouts import deadline_of_ms
from redoubt.data.keyspace.slot_tables import count_in_databases
from redoubt.persist.replay.errors import out_of_sync_error
from redoubt.resp.replies import OK, CommandError, Reply, SimpleString

if TYPE_CHECKING:
    from redoubt.state.server import Session

CHANGES: Final = ADMIN | STALE | NO_ASYNC_LOADING
PORT_MAX: Final = 65535
INVALID_SLOT: Final = b"ERR Invalid or out of range slot"
SETSLOT_SYNTAX: Final = b"ERR Invalid CLUSTER SETSLOT action or number of arguments. Try CLUSTER HELP"


def slot_of(word: bytes) -> int:
    """Parse a slot number, or raise CommandError."""
    return integer_between(word, 0, SLOTS - 1, INVALID_SLOT)


def refuse_without_role(cluster: Cluster) -> None:
    """Raise CommandError if this node is in managed mode and still awaits its role."""
    refusal = cluster.role.refusal()
    if refusal is not None:
        raise CommandError(refusal.text)


def has_keys(ctx: Session) -> bool:
    """Return whether any database has keys."""
    return any(len(keyspace) for keyspace in ctx.state.keyspaces)


# Nodes.


@command(
    "CLUSTER MEET",
    "ip:string port:integer [cluster-bus-port:integer]",
    group=CLUSTER,
    flags=CHANGES,
    memory=Memory.BOUNDED,
    since="3.0.0",
    complexity="O(1)",
    summary="Connect this node to another cluster node.",
)
def meet(ctx: Session, argv: list[bytes]) -> Reply:
    cluster = cluster_of(ctx)
    if len(argv) > 5:
        return wrong_arity(ctx.row) if ctx.row is not None else None
    port = _number(argv[3], b"ERR Invalid TCP base port specified: %s")
    bus_port = port + BUS_PORT_OFFSET
    if len(argv) == 5:
        bus_port = _number(argv[4], b"ERR Invalid TCP bus port specified: %s")
    ip = _address(argv[2])
    if not ip or not 0 < port <= PORT_MAX or not 0 < bus_port <= PORT_MAX:
        raise CommandError(b"ERR Invalid node address specified: %s:%s" % (argv[2], argv[3]))
    ports = (0, port) if dials_tls(ctx.state.config) else (port, 0)
    cluster.membership.meet(ip, ports, bus_port, True, ctx.state.now_ms)
    cluster.settle(ctx.state.now_ms)
    return OK


def _number(word: bytes, error: bytes) -> int:
    try:
        return integer(word)
    except CommandError:
        raise CommandError(error % word) from None


def _address(word: bytes) -> str:
    """Return the canonical form of an IP address, or an empty string if the address is invalid."""
    try:
        return str(ip_address(word.decode(errors="replace")))
    except ValueError:
        return ""


@command(
    "CLUSTER FORGET",
    "node-id",
    group=CLUSTER,
    flags=CHANGES,
    memory=Memory.BOUNDED,
    since="3.0.0",
    complexity="O(1)",
    summary="Remove a node from this node's view of the cluster.",
)
def forget(ctx: Session, argv: list[bytes]) -> Reply:
    cluster = cluster_of(ctx)
    myself = cluster.topology.myself
    node = cluster.topology.find(argv[2].decode(errors="replace"))
    if node is None:
        if cluster.topology.is_forgotten(argv[2].decode(errors="replace"), ctx.state.now_ms):
            return OK
        raise CommandError(b"ERR Unknown node %s" % argv[2])
    if node is myself:
        raise CommandError(b"ERR I tried hard but I can't forget myself...")
    if node is myself.master:
        raise CommandError(b"ERR Can't forget my master!")
    cluster.membership.forget(node, ctx.state.now_ms)
    cluster.settle(ctx.state.now_ms)
    return OK


# Slots.


@command(
    "CLUSTER ADDSLOTS",
    "slot:integer...",
    group=CLUSTER,
    flags=CHANGES,
    memory=Memory.BOUNDED,
    since="3.0.0",
    complexity="O(N) where N is the total number of hash slot arguments",
    summary="Assign unowned hash slots to this node.",
)
def addslots(ctx: Session, argv: list[bytes]) -> Reply:
    return assign(ctx, [(slot_of(word), slot_of(word)) for word in argv[2:]], True)


@command(
    "CLUSTER ADDSLOTSRANGE",
    "(start-slot:integer end-slot:integer)...",
    group=CLUSTER,
    flags=CHANGES,
    memory=Memory.BOUNDED,
    since="7.0.0",
    complexity="O(N) where N is the total number of the slots between the ranges",
    summary="Assign ranges of unowned hash slots to this node.",
)
def addslotsrange(ctx: Session, argv: list[bytes]) -> Reply:
    return assign(ctx, ranges_of_words(ctx, argv), True)


@command(
    "CLUSTER DELSLOTS",
    "slot:integer...",
    group=CLUSTER,
    flags=CHANGES,
    memory=Memory.BOUNDED,
    since="3.0.0",
    complexity="O(N) where N is the total number of hash slot arguments",
    summary="Mark hash slots as unassigned on this node.",
)
def delslots(ctx: Session, argv: list[bytes]) -> Reply:
    return assign(ctx, [(slot_of(word), slot_of(word)) for word in argv[2:]], False)


@command(
    "CLUSTER DELSLOTSRANGE",
    "(start-slot:integer end-slot:integer)...",
    group=CLUSTER,
    flags=CHANGES,
    memory=Memory.BOUNDED,
    since="7.0.0",
    complexity="O(N) where N is the total number of the slots between the ranges",
    summary="Mark ranges of hash slots as unassigned on this node.",
)
def delslotsrange(ctx: Session, argv: list[bytes]) -> Reply:
    return assign(ctx, ranges_of_words(ctx, argv), False)


def ranges_of_words(ctx: Session, argv: list[bytes]) -> list[tuple[int, int]]:
    """Parse pairs of first and last slots."""
    if len(argv) % 2:
        assert ctx.row is not None
        raise CommandError(wrong_arity(ctx.row).text)
    return _ranges(argv[2:])


def mask_of_distinct_ranges(words: list[bytes]) -> int:
    """Parse pairs of first and last slots that must not overlap."""
    mask = 0
    for slot_range in _ranges(words):
        added = mask_of_ranges([slot_range])
        if mask & added:
            raise CommandError(b"ERR Slot %d specified multiple times" % lowest_slot(mask & added))
        mask |= added
    return mask


def _ranges(words: list[bytes]) -> list[tuple[int, int]]:
    ranges: list[tuple[int, int]] = []
    for at in range(0, len(words), 2):
        first, last = slot_of(words[at]), slot_of(words[at + 1])
        if first > last:
            raise CommandError(b"ERR start slot number %d is greater than end slot number %d" % (first, last))
        ranges.append((first, last))
    return ranges


def assign(ctx: Session, ranges: list[tuple[int, int]], is_given: bool) -> Reply:
    """Assign the slots to this node, or unassign them. An error leaves all slots unchanged."""
    cluster = cluster_of(ctx)
    topology = cluster.topology
    if is_given:
        refuse_without_role(cluster)
    mask = 0
    for first, last in ranges:
        for slot in range(first, last + 1):
            if is_given and topology.owners[slot] is not None:
                raise CommandError(b"ERR Slot %d is already busy" % slot)
            if not is_given and topology.owners[slot] is None:
                raise CommandError(b"ERR Slot %d is already unassigned" % slot)
            if mask >> slot & 1:
                raise CommandError(b"ERR Slot %d specified multiple times" % slot)
            mask |= 1 << slot
    topology.set_owners(mask, topology.myself if is_given else None)
    for slot in [slot for slot in topology.importing if is_given and mask >> slot & 1]:
        del topology.importing[slot]
    cluster.file.mark()
    cluster.settle(ctx.state.now_ms)
    return OK


@command(
    "CLUSTER FLUSHSLOTS",
    group=CLUSTER,
    flags=CHANGES,
    memory=Memory.BOUNDED,
    since="3.0.0",
    complexity="O(1)",
    summary="Release all hash slots of this node.",
)
def flushslots(ctx: Session, argv: list[bytes]) -> Reply:
    cluster = cluster_of(ctx)
    if has_keys(ctx):
        raise CommandError(b"ERR DB must be empty to perform CLUSTER FLUSHSLOTS.")
    cluster.topology.clear_slots(cluster.topology.myself)
    cluster.file.mark()
    cluster.settle(ctx.state.now_ms)
    return OK


@command(
    "CLUSTER SETSLOT",
    "slot:integer <IMPORTING node-id | MIGRATING node-id | NODE node-id | STABLE> [TIMEOUT timeout:integer]",
    group=CLUSTER,
    flags=CHANGES,
    memory=Memory.BOUNDED,
    since="3.0.0",
    complexity="O(1)",
    arity=-4,
    summary="Set the owner or the migration state of a hash slot.",
)
def setslot(ctx: Session, argv: list[bytes]) -> Reply:
    if ctx.is_master_link:
        return OK  # Valkey replicates the command. The cluster bus also reports a new owner.
    cluster = cluster_of(ctx)
    keyspace_by_slot(ctx)
    topology = cluster.topology
    if topology.myself.is_replica:
        raise CommandError(b"ERR Please use SETSLOT only with masters.")
    slot = slot_of(argv[2])
    action = argv[3].upper()
    argv = _without_timeout(ctx, argv, 4 if action == b"STABLE" else 5)
    if action in (b"MIGRATING", b"IMPORTING") and ctx.state.replication.synchronous.settings().replicas:
        raise CommandError(
            b"ERR Key-by-key migration is unsafe with synchronous-replicas. Use CLUSTER MIGRATESLOTS"
        )
    if action == b"STABLE" and len(argv) == 4:
        topology.migrating.pop(slot, None)
        topology.importing.pop(slot, None)
    elif action == b"MIGRATING" and len(argv) == 5:
        if topology.owners[slot] is not topology.myself:
            raise CommandError(b"ERR I'm not the owner of hash slot %d" % slot)
        topology.migrating[slot] = _master_named(cluster, argv[4], b"ERR I don't know about node %s")
    elif action == b"IMPORTING" and len(argv) == 5:
        if topology.owners[slot] is topology.myself:
            raise CommandError(b"ERR I'm already the owner of hash slot %d" % slot)
        topology.importing[slot] = _master_named(cluster, argv[4], b"ERR I don't know about node %s")
    elif action == b"NODE" and len(argv) == 5:
        _bind(ctx, cluster, slot, _master_named(cluster, argv[4], b"ERR Unknown node %s"))
    else:
        raise CommandError(SETSLOT_SYNTAX)
    is_complete = topology.owners[slot] is topology.myself and slot not in topology.migrating
    ctx.state.replication.slots_changed(str(slot), is_complete)
    topology.version += 1
    # Only IMPORTING keeps a restarted master from sweeping the keys that the source has already deleted.
    cluster.file.mark(is_urgent=action == b"IMPORTING")
    cluster.settle(ctx.state.now_ms)
    return OK


def _without_timeout(ctx: Session, argv: list[bytes], at: int) -> list[bytes]:
    """Validate and remove TIMEOUT, which bounds Valkey's wait for replicas. Redoubt does not wait."""
    if len(argv) <= at or argv[at].upper() != b"TIMEOUT":
        return argv
    if len(argv) == at + 1:
        raise CommandError(b"ERR Missing timeout value")
    deadline_of_ms(ctx, argv[at + 1])
    return argv[:at] + argv[at + 2 :]


def _master_named(cluster: Cluster, word: bytes, error: bytes) -> ClusterNode:
    node = cluster.topology.find(word.decode(errors="replace"))
    if node is None:
        raise CommandError(error % word)
    if node.is_replica:
        raise CommandError(b"ERR Target node is not a master")
    return node


def _bind(ctx: Session, cluster: Cluster, slot: int, node: ClusterNode) -> None:
    """Assign the slot to `node`. An importing node bumps its epoch, so that its claim wins."""
    topology = cluster.topology
    myself = topology.myself
    was_mine = topology.owners[slot] is myself
    keys = count_in_databases(ctx.state.keyspaces, slot)
    if was_mine and node is not myself and keys:
        raise CommandError(
            b"ERR Can't assign hashslot %d to a different node while I still hold keys for this hash slot."
            % slot
        )
    is_taken = node is myself and not was_mine and topology.owners[slot] is not None
    if is_taken and slot not in topology.importing and ctx.state.config.await_role:
        # The operator may have closed the slot. Its owner would then delete the keys that have not moved.
        raise CommandError(
            b"ERR Hash slot %d is not being imported, so its keys would be lost. Migrate the slot again"
            % slot
        )
    if not keys:
        topology.migrating.pop(slot, None)
    topology.set_owner(slot, node)
    if was_mine and node is not myself and not myself.slots:
        if ctx.state.config.cluster_allow_replica_migration:
            # The last slot is gone, so replicate its new owner.
            cluster.roles.become_replica(node)
    elif node is myself and slot in topology.importing:
        del topology.importing[slot]
        cluster.claims.bump_epoch()
        cluster.gossip.announce(ctx.state.now_ms)


# Roles.


@command(
    "CLUSTER REPLICATE",
    "<node-id | NO ONE>",
    group=CLUSTER,
    flags=CHANGES,
    memory=Memory.BOUNDED,
    since="3.0.0",
    complexity="O(1)",
    summary="Make this node a replica of the given master, or an empty master with NO ONE.",
)
def replicate(ctx: Session, argv: list[bytes]) -> Reply:
    cluster = cluster_of(ctx)
    refuse_without_role(cluster)
    myself = cluster.topology.myself
    if len(argv) > 3:
        if [word.upper() for word in argv[2:]] != [b"NO", b"ONE"]:
            raise wrong_subcommand_arity(argv)
        keyspace_by_slot(ctx)
        if myself.is_replica:
            cluster.leave_shard(ctx.state.now_ms)
        return OK
    node = node_named(cluster, argv[2])
    if node is myself:
        raise CommandError(b"ERR Can't replicate myself")
    if node.is_replica:
        raise CommandError(b"ERR I can only replicate a master, not a replica.")
    if myself.is_master and (myself.slots or has_keys(ctx)):
        raise CommandError(b"ERR To set a master the node must be empty and without assigned slots.")
    cluster.roles.become_replica(node)
    cluster.settle(ctx.state.now_ms)
    return OK


@command(
    "CLUSTER FAILOVER",
    "[FORCE | TAKEOVER]",
    group=CLUSTER,
    flags=CHANGES,
    memory=Memory.BOUNDED,
    since="3.0.0",
    complexity="O(1)",
    summary="Promote this replica with a manual failover.",
)
def failover(ctx: Session, argv: list[bytes]) -> Reply:
    return start_failover(ctx, argv, presumes_failure=False)


def start_failover(ctx: Session, argv: list[bytes], presumes_failure: bool) -> Reply:
    """Run CLUSTER FAILOVER. `ManualFailover.force` explains `presumes_failure`."""
    if ctx.is_master_link:
        return OK  # A Valkey master that shuts down names one Valkey replica, with REPLICAID.
    cluster = cluster_of(ctx)
    way = argv[2].upper() if len(argv) == 3 else b""
    if len(argv) > 3 or way not in (b"", b"FORCE", b"TAKEOVER"):
        raise CommandError(SYNTAX_ERROR)
    refuse_without_role(cluster)
    myself = cluster.topology.myself
    master = myself.master
    if myself.is_master:
        raise CommandError(b"ERR You should send CLUSTER FAILOVER to a replica")
    if master is None:
        raise CommandError(b"ERR I'm a replica but my master is unknown to me")
    out_of_sync = ctx.state.replication.out_of_sync
    if out_of_sync and way != b"TAKEOVER":
        raise CommandError(out_of_sync_error(out_of_sync, "CLUSTER FAILOVER TAKEOVER"))
    if not way and (master.is_failed or master.link is None):
        raise CommandError(b"ERR Master is down or failed, please use CLUSTER FAILOVER FORCE")
    if ctx.state.config.await_role and not ctx.state.replication.is_synced and not out_of_sync:
        raise CommandError(b"NOTSYNCED this replica has not completed a sync since it started")
    if way == b"TAKEOVER":
        refusal = cluster.synchronous.refusal(ctx, argv)
        if refusal is not None:
            return refusal
        cluster.manual_failover.take_over()
    elif way == b"FORCE":
        cluster.manual_failover.force(ctx.state.now_ms, presumes_failure)
    else:
        cluster.manual_failover.begin(ctx.state.now_ms)
    cluster.settle(ctx.state.now_ms)
    return OK


@command(
    "CLUSTER RESET",
    "[HARD | SOFT]",
    group=CLUSTER,
    flags=ADMIN | STALE | NOSCRIPT,
    memory=Memory.BOUNDED,
    since="3.0.0",
    complexity="O(N) where N is the number of known nodes",
    summary="Reset this node's cluster state.",
)
def reset(ctx: Session, argv: list[bytes]) -> Reply:
    cluster = cluster_of(ctx)
    if len(argv) > 3:
        raise wrong_subcommand_arity(argv)
    way = argv[2].upper() if len(argv) == 3 else b"SOFT"
    if way not in (b"HARD", b"SOFT"):
        raise CommandError(SYNTAX_ERROR)
    if cluster.topology.myself.is_master and has_keys(ctx):
        raise CommandError(b"ERR CLUSTER RESET can't be called with master nodes containing keys")
    cluster.reset(way == b"HARD", ctx.state.now_ms)
    return OK


# Epochs and nodes.conf.


@command(
    "CLUSTER SET-CONFIG-EPOCH",
    "config-epoch:integer",
    group=CLUSTER,
    flags=CHANGES,
    memory=Memory.BOUNDED,
    since="3.0.0",
    complexity="O(1)",
    summary="Set the config epoch of a new node.",
)
def set_config_epoch(ctx: Session, argv: list[bytes]) -> Reply:
    cluster = cluster_of(ctx)
    topology = cluster.topology
    epoch = integer(argv[2])
    if epoch < 0:
        raise CommandError(b"ERR Invalid config epoch specified: %d" % epoch)
    if len(topology.nodes) > 1:
        raise CommandError(
            b"ERR The user can assign a config epoch only when the node does not know any other node."
        )
    if topology.myself.config_epoch:
        raise CommandError(b"ERR Node config epoch is already non-zero")
    cluster.claims.take_epoch(epoch)
    cluster.settle(ctx.state.now_ms)
    return OK


@command(
    "CLUSTER BUMPEPOCH",
    group=CLUSTER,
    flags=CHANGES,
    memory=Memory.BOUNDED,
    since="3.0.0",
    complexity="O(1)",
    summary="Give this node the highest config epoch.",
    tips=NONDETERMINISTIC,
)
def bumpepoch(ctx: Session, argv: list[bytes]) -> Reply:
    cluster = cluster_of(ctx)
    is_bumped = cluster.claims.bump_epoch()
    cluster.settle(ctx.state.now_ms)
    word = b"BUMPED" if is_bumped else b"STILL"
    return SimpleString(b"%s %d" % (word, cluster.topology.myself.config_epoch))


@command(
    "CLUSTER SAVECONFIG",
    group=CLUSTER,
    flags=CHANGES,
    memory=Memory.BOUNDED,
    since="3.0.0",
    complexity="O(1)",
    summary="Write nodes.conf to disk.",
)
def saveconfig(ctx: Session, argv: list[bytes]) -> Reply:
    cluster = cluster_of(ctx)
    cluster.file.mark(is_urgent=True)
    cluster.settle(ctx.state.now_ms)
    return OK
