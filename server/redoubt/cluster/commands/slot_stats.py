"""CLUSTER SLOT-STATS: the size and the load of each slot of this shard.

    CLUSTER SLOT-STATS SLOTSRANGE first last
    CLUSTER SLOT-STATS ORDERBY metric [LIMIT n] [ASC | DESC]

The reply is an array of [slot, map]. `key-count` and `memory-bytes` are always present, and cover all
databases. Each slot's table maintains both, so slot placement can query all 16,384 slots without a key scan.
As in Redis, `cpu-usec`, `network-bytes-in` and `network-bytes-out` require `cluster-slot-stats-enabled`.

Source: the documentation of Redis 8.2 and Valkey 8.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.cluster.cluster import Cluster
from redoubt.cluster.commands.admin import slot_of
from redoubt.cluster.commands.inspection import cluster_of, keyspace_by_slot
from redoubt.cluster.slots import SLOTS, slots_of
from redoubt.command_table.declare import CLUSTER, LOADING, STALE, command, wrong_subcommand_arity
from redoubt.command_table.memory_use import Memory
from redoubt.commands.arguments import Arguments
from redoubt.data.keyspace.slot_tables import bytes_in_slot, count_in_databases
from redoubt.resp.replies import CommandError, MapReply, Reply

if TYPE_CHECKING:
    from redoubt.state.server import Session

KEY_COUNT: Final = b"key-count"
MEMORY_BYTES: Final = b"memory-bytes"
CPU_USEC: Final = b"cpu-usec"
NETWORK_BYTES_IN: Final = b"network-bytes-in"
NETWORK_BYTES_OUT: Final = b"network-bytes-out"
ALWAYS: Final = [KEY_COUNT, MEMORY_BYTES]
COUNTED: Final = [CPU_USEC, NETWORK_BYTES_IN, NETWORK_BYTES_OUT]
BAD_LIMIT: Final = b"ERR Limit has to lie in between 1 and 16384 (maximum number of slots)."
UNKNOWN_METRIC: Final = b"ERR Unrecognized sort metric for ORDERBY."
REPEATED: Final = b"ERR Multiple filters of the same type are disallowed."


@command(
    "CLUSTER SLOT-STATS",
    "<SLOTSRANGE start-slot end-slot | ORDERBY metric:string [LIMIT limit:integer] [ASC | DESC]>",
    group=CLUSTER,
    flags=STALE | LOADING,
    memory=Memory.BOUNDED,
    since="8.2.0",
    arity=-4,
    complexity="O(N) where N is the total number of slots; ORDERBY O(N*log(N))",
    summary="Return usage statistics for this shard's slots.",
    tips=("nondeterministic_output", "request_policy:all_shards"),
)
def slot_stats(ctx: Session, argv: list[bytes]) -> Reply:
    cluster = cluster_of(ctx)
    keyspace_by_slot(ctx)
    way = argv[2].upper()
    if way == b"SLOTSRANGE" and len(argv) == 5:
        first, last = slot_of(argv[3]), slot_of(argv[4])
        if first > last:
            raise CommandError(b"ERR Start slot number %d is greater than end slot number %d" % (first, last))
        mask = ((1 << (last - first + 1)) - 1) << first
        return [_row(ctx, cluster, slot) for slot in slots_of(cluster.topology.owned_by_shard() & mask)]
    if way == b"ORDERBY":
        return [_row(ctx, cluster, slot) for slot in _ordered(ctx, cluster, argv)]
    raise wrong_subcommand_arity(argv)


def _ordered(ctx: Session, cluster: Cluster, argv: list[bytes]) -> list[int]:
    """Parse the ORDERBY options and return the selected slots in order."""
    metric = argv[3].lower()
    if metric not in _metrics(cluster):
        raise CommandError(UNKNOWN_METRIC)
    limit, is_limited = SLOTS, False
    order = b""
    arguments = Arguments(argv, 4)
    while arguments.has_more():
        if arguments.peek() in (b"ASC", b"DESC"):
            is_repeated, order = bool(order), arguments.keyword()
        elif arguments.skip_with_value(b"LIMIT"):
            limit = arguments.integer()
            if not 1 <= limit <= SLOTS:
                raise CommandError(BAD_LIMIT)
            is_repeated, is_limited = is_limited, True
        else:
            raise arguments.syntax_error()
        if is_repeated:
            raise CommandError(REPEATED)
    sign = 1 if order == b"ASC" else -1
    found = [
        (sign * _metric_value(ctx, cluster, slot, metric), slot)
        for slot in slots_of(cluster.topology.owned_by_shard())
    ]
    return [slot for _, slot in sorted(found)[:limit]]


def _metrics(cluster: Cluster) -> list[bytes]:
    return ALWAYS + COUNTED if cluster.usage.is_counting else ALWAYS


def _row(ctx: Session, cluster: Cluster, slot: int) -> Reply:
    pairs: list[tuple[Reply, Reply]] = [
        (metric, _metric_value(ctx, cluster, slot, metric)) for metric in _metrics(cluster)
    ]
    return [slot, MapReply(pairs)]


def _metric_value(ctx: Session, cluster: Cluster, slot: int, metric: bytes) -> int:
    if metric == KEY_COUNT:
        return count_in_databases(ctx.state.keyspaces, slot)
    if metric == MEMORY_BYTES:
        return sum([bytes_in_slot(keyspace, slot) for keyspace in ctx.state.keyspaces])
    usage = cluster.usage
    if metric == CPU_USEC:
        return usage.cpu_usec[slot]
    return (usage.bytes_in if metric == NETWORK_BYTES_IN else usage.bytes_out)[slot]
