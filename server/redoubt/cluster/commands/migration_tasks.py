"""CLUSTER MIGRATION: the interface of Redis 8.4 to atomic slot migration.

A task is one of the jobs that CLUSTER GETSLOTMIGRATIONS lists, so both interfaces show and cancel the same
migrations. Unlike Redis, Redoubt does not retry a failed task.

Source: the behavior of Redis 8.8.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.cluster.cluster import Cluster
from redoubt.cluster.commands.admin import CHANGES, mask_of_distinct_ranges, refuse_without_role
from redoubt.cluster.commands.inspection import cluster_of, keyspace_by_slot
from redoubt.cluster.commands.migration import refuse_unable
from redoubt.cluster.migration.job import CANCELLED, EXPORT, SUCCESS, MigrationJob
from redoubt.cluster.slots import lowest_slot
from redoubt.command_table.declare import CLUSTER, WRONG_ARITY, command
from redoubt.command_table.memory_use import Memory
from redoubt.resp.replies import CommandError, MapReply, Reply

if TYPE_CHECKING:
    from redoubt.state.server import Session

UNKNOWN_ARGUMENT: Final = b"ERR unknown argument"
ARITY_ERROR: Final = WRONG_ARITY % b"cluster|migration"
STATE_NAMES: Final = {SUCCESS: "completed", CANCELLED: "canceled"}


@command(
    "CLUSTER MIGRATION",
    "<IMPORT (start-slot:integer end-slot:integer)... | CANCEL <ID task-id:string | ALL> "
    "| STATUS <ID task-id:string | ALL>>",
    group=CLUSTER,
    flags=CHANGES,
    memory=Memory.BOUNDED,
    since="8.4.0",
    arity=-4,
    complexity="O(N) where N is the total number of the slots between the ranges",
    summary="Import slots atomically, or show or cancel slot migrations.",
)
def migration(ctx: Session, argv: list[bytes]) -> Reply:
    cluster = cluster_of(ctx)
    action = argv[2].upper()
    if action == b"IMPORT":
        keyspace_by_slot(ctx)
        return _import(cluster, argv[3:], ctx.state.now_ms)
    if action == b"STATUS":
        return [_status(cluster, job) for job in _named_jobs(cluster, argv[3:])]
    if action != b"CANCEL":
        raise CommandError(UNKNOWN_ARGUMENT)
    cancelled = [cluster.migrations.cancel(job, ctx.state.now_ms) for job in _named_jobs(cluster, argv[3:])]
    cluster.settle(ctx.state.now_ms)
    return cancelled.count(True)


def _import(cluster: Cluster, words: list[bytes], now_ms: int) -> Reply:
    if len(words) % 2:
        raise CommandError(ARITY_ERROR)
    mask = mask_of_distinct_ranges(words)
    refuse_without_role(cluster)
    refuse_unable(cluster)
    source = cluster.topology.owners[lowest_slot(mask)]
    if source is None:
        raise CommandError(b"ERR slot has no owner: %d" % lowest_slot(mask))
    if mask & ~source.slots:
        raise CommandError(b"ERR slots belong to different source nodes")
    if source is cluster.topology.myself:
        raise CommandError(b"ERR this node is already the owner of the slot range")
    if any(job.mask & mask and not job.is_finished for job in cluster.migrations.jobs):
        raise CommandError(b"ERR overlapping import exists")
    return cluster.migrations.request_import(mask, source, now_ms).encode()


def _named_jobs(cluster: Cluster, words: list[bytes]) -> list[MigrationJob]:
    """Parse `ID task-id` or `ALL`."""
    way = words[0].upper()
    if way not in (b"ID", b"ALL"):
        raise CommandError(UNKNOWN_ARGUMENT)
    if len(words) != (2 if way == b"ID" else 1):
        raise CommandError(ARITY_ERROR)
    return [job for job in cluster.migrations.jobs if way == b"ALL" or job.name.encode() == words[1]]


def _status(cluster: Cluster, job: MigrationJob) -> Reply:
    rows: list[tuple[Reply, Reply]] = [
        (b"id", job.name.encode()),
        (b"slots", job.slot_ranges().encode()),
        (b"source", job.source_id.encode()),
        (b"dest", job.target_id.encode()),
        (b"operation", b"migrate" if job.operation == EXPORT else b"import"),
        (b"state", STATE_NAMES.get(job.state, job.state).encode()),
        (b"last_error", job.message.encode()),
        (b"retries", 0),
        (b"create_time", cluster.state.unix_of(job.created_ms)),
        (b"start_time", cluster.state.unix_of(job.created_ms)),
        (b"end_time", cluster.state.unix_of(job.updated_ms) if job.is_finished else -1),
        (b"write_pause_ms", job.pause_ms),
    ]
    return MapReply(rows)
