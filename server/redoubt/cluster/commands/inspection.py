"""The CLUSTER container, its read-only subcommands, and READONLY, READWRITE and ASKING.

This module also has the lookups that all cluster commands share, such as `cluster_of`. `admin.py` has the
subcommands that change the topology, and `replies.py` builds the structured replies.

Source: the Redis 7.2 documentation.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.clients.cluster_visibility import is_cluster_hidden
from redoubt.clients.held_replies import note_keyless_read
from redoubt.cluster.cluster import Cluster
from redoubt.cluster.commands import replies
from redoubt.cluster.model.endpoints import endpoint_for
from redoubt.cluster.model.nodes import ClusterNode
from redoubt.cluster.slots import SLOTS, key_slot
from redoubt.command_table.declare import (
    ADMIN,
    CLUSTER,
    CONTAINERS,
    FAST,
    LOADING,
    STALE,
    command,
    container,
    run_help,
)
from redoubt.command_table.gates import GATE_ASKING, GATE_REDIRECT
from redoubt.command_table.memory_use import Memory
from redoubt.command_table.tips import NONDETERMINISTIC
from redoubt.commands.arguments import integer
from redoubt.data.keyspace.slot_tables import count_in_databases, count_in_slot, keys_in_slot
from redoubt.resp.replies import OK, CommandError, Reply, Verbatim

if TYPE_CHECKING:
    from redoubt.data.keyspace.database import Keyspace
    from redoubt.state.server import Session

DISABLED: Final = b"ERR This instance has cluster support disabled"
ONE_SHARD: Final = b"ERR this command needs hash slots, which are disabled by cluster-protocol no"
# After this time, a slot without an owner is a lasting state, and clients may use the other slots.
FORMING_MS_MAX: Final = 60_000

container("CLUSTER", group=CLUSTER, since="3.0.0", summary="Inspect and manage the cluster.")


def cluster_of(ctx: Session) -> Cluster:
    """Return the `Cluster` and mark the client as cluster-aware. Raise CommandError if disabled."""
    cluster = ctx.state.cluster
    if not isinstance(cluster, Cluster) or is_cluster_hidden(ctx):
        raise CommandError(DISABLED)
    ctx.cluster_mode.is_cluster_aware = True
    return cluster


def require_cluster(ctx: Session) -> None:
    """Raise CommandError if cluster mode is off. Unlike `cluster_of`, do not mark the client.

    Standalone client libraries also send the commands that call this function.
    """
    if ctx.state.cluster is None or is_cluster_hidden(ctx):
        raise CommandError(DISABLED)


def keyspace_by_slot(ctx: Session) -> Keyspace:
    """Return the selected database, or raise CommandError if its keys are not partitioned by slot."""
    keyspace = ctx.db
    if not keyspace.is_cluster:
        raise CommandError(ONE_SHARD)
    return keyspace


def refuse_single_database_tool(ctx: Session, slot: int) -> None:
    """Raise CommandError if the client would end a key-by-key migration with keys left in other databases.

    redis-cli migrates only database 0. The source would delete the other keys after losing the slot.
    """
    topology = cluster_of(ctx).topology
    if ctx.cluster_mode.knows_databases or not (slot in topology.migrating or slot in topology.importing):
        return
    if count_in_databases(ctx.state.keyspaces, slot) > count_in_slot(ctx.db, slot):
        raise CommandError(
            b"ERR Slot %d is being migrated and has keys in other databases. Use redoubt-cli or "
            b"valkey-cli 9, or SELECT each database in turn" % slot
        )


def node_named(cluster: Cluster, word: bytes) -> ClusterNode:
    """Return the node with this ID, or raise CommandError."""
    node = cluster.topology.find(word.decode(errors="replace"))
    if node is None:
        raise CommandError(b"ERR Unknown node %s" % word)
    return node


def cluster_help(ctx: Session, argv: list[bytes]) -> Reply:
    """Run the generated CLUSTER HELP, unless the cluster is hidden."""
    if is_cluster_hidden(ctx):
        raise CommandError(DISABLED)
    return run_help(ctx, argv)


CONTAINERS[b"cluster"].subcommands[b"help"].run = cluster_help


@command(
    "CLUSTER INFO",
    group=CLUSTER,
    flags=STALE | LOADING,
    memory=Memory.BOUNDED,
    since="3.0.0",
    complexity="O(1)",
    summary="Return the cluster state and statistics.",
    tips=NONDETERMINISTIC,
)
def info(ctx: Session, argv: list[bytes]) -> Reply:
    pairs = replies.info_pairs(cluster_of(ctx))
    return Verbatim("".join([f"{name}:{value}\r\n" for name, value in pairs]).encode())


@command(
    "CLUSTER NODES",
    group=CLUSTER,
    flags=STALE | LOADING,
    memory=Memory.BOUNDED,
    since="3.0.0",
    complexity="O(N) where N is the total number of Cluster nodes",
    summary="List all known nodes with their roles and slots.",
    tips=NONDETERMINISTIC,
)
def nodes(ctx: Session, argv: list[bytes]) -> Reply:
    return Verbatim(replies.nodes_text(cluster_of(ctx), ctx))


@command(
    "CLUSTER SLOTS",
    group=CLUSTER,
    flags=STALE | LOADING,
    memory=Memory.BOUNDED,
    since="3.0.0",
    complexity="O(N) where N is the total number of Cluster nodes",
    summary="List the slot ranges and their nodes.",
    tips=NONDETERMINISTIC,
)
def slots(ctx: Session, argv: list[bytes]) -> Reply:
    return replies.slots_reply(_with_slot_map(ctx), ctx)


@command(
    "CLUSTER SHARDS",
    group=CLUSTER,
    flags=STALE | LOADING,
    memory=Memory.BOUNDED,
    since="7.0.0",
    complexity="O(N) where N is the total number of cluster nodes",
    summary="List the shards with their slots and nodes.",
    tips=NONDETERMINISTIC,
)
def shards(ctx: Session, argv: list[bytes]) -> Reply:
    return replies.shards_reply(_with_slot_map(ctx), ctx)


def _with_slot_map(ctx: Session) -> Cluster:
    """Return the `Cluster`, unless an application would receive the incomplete slot map of a new node.

    A stable address reaches a node before the node is ready. go-redis keeps an empty map for a minute, but
    asks again after an error.
    """
    cluster, state = cluster_of(ctx), ctx.state
    if not state.config.stable_addresses or ctx.cluster_mode.knows_redoubt:
        return cluster
    is_new = not cluster.role.is_assigned or state.now_ms - state.start_ms < FORMING_MS_MAX
    if is_new and (cluster.topology.unowned() or _lacks_an_address(ctx, cluster)):
        raise CommandError(b"CLUSTERDOWN This node has not learned the owner of every slot yet")
    return cluster


def _lacks_an_address(ctx: Session, cluster: Cluster) -> bool:
    """Return whether the map would show a master with port 0, which node-redis dials forever."""
    endpoints = [endpoint_for(ctx, node) for node in cluster.topology.nodes.values() if node.slots]
    return any(endpoint is not None and not endpoint.port for endpoint in endpoints)


@command(
    "CLUSTER LINKS",
    group=CLUSTER,
    flags=STALE | LOADING,
    memory=Memory.BOUNDED,
    since="7.0.0",
    complexity="O(N) where N is the total number of Cluster nodes",
    summary="List this node's cluster bus connections.",
    tips=NONDETERMINISTIC,
)
def links(ctx: Session, argv: list[bytes]) -> Reply:
    return replies.links_reply(cluster_of(ctx))


@command(
    "CLUSTER MYID",
    group=CLUSTER,
    flags=STALE | LOADING,
    memory=Memory.BOUNDED,
    since="3.0.0",
    complexity="O(1)",
    summary="Return this node's ID.",
)
def myid(ctx: Session, argv: list[bytes]) -> Reply:
    return cluster_of(ctx).topology.myself.node_id.encode()


@command(
    "CLUSTER MYSHARDID",
    group=CLUSTER,
    flags=STALE | LOADING,
    memory=Memory.BOUNDED,
    since="7.2.0",
    complexity="O(1)",
    summary="Return this node's shard ID.",
    tips=NONDETERMINISTIC,
)
def myshardid(ctx: Session, argv: list[bytes]) -> Reply:
    return cluster_of(ctx).topology.myself.shard_id.encode()


@command(
    "CLUSTER REPLICAS",
    "node-id",
    group=CLUSTER,
    flags=ADMIN | STALE | LOADING,
    memory=Memory.BOUNDED,
    since="5.0.0",
    complexity="O(N) where N is the number of replicas.",
    summary="List the replicas of a master.",
    tips=NONDETERMINISTIC,
)
def replicas(ctx: Session, argv: list[bytes]) -> Reply:
    cluster = cluster_of(ctx)
    master = node_named(cluster, argv[2])
    if master.is_replica:
        raise CommandError(b"ERR The specified node is not a master")
    return replies.replicas_lines(cluster, master, ctx)


@command(
    "CLUSTER SLAVES",
    "node-id",
    group=CLUSTER,
    flags=ADMIN | STALE | LOADING,
    memory=Memory.BOUNDED,
    since="3.0.0",
    complexity="O(N) where N is the number of replicas.",
    summary="List the replicas of a master.",
    tips=NONDETERMINISTIC,
)
def slaves(ctx: Session, argv: list[bytes]) -> Reply:
    return replicas(ctx, argv)


@command(
    "CLUSTER COUNT-FAILURE-REPORTS",
    "node-id",
    group=CLUSTER,
    flags=ADMIN | STALE | LOADING,
    memory=Memory.BOUNDED,
    since="3.0.0",
    complexity="O(N) where N is the number of failure reports",
    summary="Count the current failure reports about a node.",
    tips=NONDETERMINISTIC,
)
def count_failure_reports(ctx: Session, argv: list[bytes]) -> Reply:
    cluster = cluster_of(ctx)
    return cluster.failures.report_count(node_named(cluster, argv[2]), ctx.state.now_ms)


@command(
    "CLUSTER KEYSLOT",
    "key:string",
    group=CLUSTER,
    flags=STALE | LOADING,
    memory=Memory.BOUNDED,
    since="3.0.0",
    complexity="O(N) where N is the number of bytes in the key",
    key_specs=[],
    summary="Return the hash slot of a key.",
)
def keyslot(ctx: Session, argv: list[bytes]) -> Reply:
    cluster_of(ctx)
    return key_slot(argv[2])


@command(
    "CLUSTER COUNTKEYSINSLOT",
    "slot:integer",
    group=CLUSTER,
    flags=STALE,
    memory=Memory.BOUNDED,
    since="3.0.0",
    complexity="O(1)",
    summary="Count the keys of a hash slot in the selected database.",
)
def countkeysinslot(ctx: Session, argv: list[bytes]) -> Reply:
    note_keyless_read(ctx)
    cluster_of(ctx)
    keyspace = keyspace_by_slot(ctx)
    slot = integer(argv[2])
    if not 0 <= slot < SLOTS:
        raise CommandError(b"ERR Invalid slot")
    refuse_single_database_tool(ctx, slot)
    return count_in_slot(keyspace, slot)


@command(
    "CLUSTER GETKEYSINSLOT",
    "slot:integer count:integer",
    group=CLUSTER,
    flags=STALE,
    memory=Memory.BOUNDED,
    since="3.0.0",
    complexity="O(N) where N is the number of requested keys",
    summary="List keys of a hash slot in the selected database.",
    tips=NONDETERMINISTIC,
)
def getkeysinslot(ctx: Session, argv: list[bytes]) -> Reply:
    note_keyless_read(ctx)
    cluster_of(ctx)
    keyspace = keyspace_by_slot(ctx)
    slot, count = integer(argv[2]), integer(argv[3])
    if not 0 <= slot < SLOTS or count < 0:
        raise CommandError(b"ERR Invalid slot or number of keys")
    refuse_single_database_tool(ctx, slot)
    keys: Reply = list(keys_in_slot(keyspace, slot, count))
    return keys


# Connection flags.


@command(
    "READONLY",
    group=CLUSTER,
    flags=FAST | LOADING | STALE,
    memory=Memory.BOUNDED,
    since="3.0.0",
    complexity="O(1)",
    categories=("connection",),
    summary="Allow this connection to read from a cluster replica.",
)
def readonly(ctx: Session, argv: list[bytes]) -> Reply:
    if not ctx.own_gates & GATE_REDIRECT:
        require_cluster(ctx)
    ctx.cluster_mode.is_readonly = True
    return OK


@command(
    "READWRITE",
    group=CLUSTER,
    flags=FAST | LOADING | STALE,
    memory=Memory.BOUNDED,
    since="3.0.0",
    complexity="O(1)",
    categories=("connection",),
    summary="Turn off READONLY for this connection.",
)
def readwrite(ctx: Session, argv: list[bytes]) -> Reply:
    if not ctx.own_gates & GATE_REDIRECT:
        require_cluster(ctx)
    ctx.cluster_mode.is_readonly = False
    return OK


@command(
    "ASKING",
    group=CLUSTER,
    flags=FAST,
    memory=Memory.BOUNDED,
    since="3.0.0",
    complexity="O(1)",
    categories=("connection",),
    summary="Allow the next command to access a slot that is being imported.",
)
def asking(ctx: Session, argv: list[bytes]) -> Reply:
    require_cluster(ctx)
    if not ctx.is_atomic:
        ctx.cluster_mode.is_asking = False  # admission sets the flag for the next command
        ctx.set_own_gate(GATE_ASKING, True)
    return OK
