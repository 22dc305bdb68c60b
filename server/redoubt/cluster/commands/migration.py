"""CLUSTER MIGRATESLOTS, GETSLOTMIGRATIONS, CANCELSLOTMIGRATIONS and the internal SYNCSLOTS.

The first three commands have the names, replies and errors of Valkey 9. SYNCSLOTS has four kinds of sender:

- a source, on the connection that carries the slots
- this node's master, in the replication stream
- a source that asks for the outcome of a grant
- a target that asks for an export (CLUSTER MIGRATION IMPORT)

The SYNCSLOTS subcommands differ from Valkey's, so Redoubt and Valkey cannot migrate slots to each other
atomically. `migration/manager.py` describes the protocol.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.cluster.cluster import Cluster
from redoubt.cluster.commands.admin import refuse_without_role, slot_of
from redoubt.cluster.commands.inspection import cluster_of, keyspace_by_slot
from redoubt.cluster.migration import job as job_state
from redoubt.cluster.migration.definitions import CATALOG, LIBRARY, apply_definition
from redoubt.cluster.migration.durability import SAVING
from redoubt.cluster.migration.job import CANCELLED, mask_of_words
from redoubt.cluster.migration.manager import IMPORTS_MAX
from redoubt.cluster.migration.staging import BrokenImport
from redoubt.cluster.migration.stream import PARTS
from redoubt.cluster.migration.target import OUT_OF_MEMORY, Import
from redoubt.cluster.model.nodes import ClusterNode
from redoubt.cluster.model.slot_grants import SlotGrant
from redoubt.cluster.slots import SlotRange, mask_of_ranges
from redoubt.command_table.declare import ADMIN, CLUSTER, NO_ASYNC_LOADING, NO_MULTI, NOSCRIPT, STALE, command
from redoubt.command_table.gates import GATE_LOADING
from redoubt.command_table.memory_use import Memory
from redoubt.command_table.tips import NONDETERMINISTIC
from redoubt.commands.arguments import SYNTAX_ERROR, integer
from redoubt.hooks.synchronous import AWAITS_ALL
from redoubt.persist.replay.errors import is_local_fault
from redoubt.resp.replies import NO_REPLY, OK, CommandError, Reply

if TYPE_CHECKING:
    from redoubt.state.server import Session

ID_LENGTH: Final = 40
NOT_MASTER: Final = b"ERR Slot migration can only be used on primary nodes."


@command(
    "CLUSTER MIGRATESLOTS",
    "(SLOTSRANGE (start-slot:integer end-slot:integer)... NODE node-id)...",
    group=CLUSTER,
    flags=ADMIN | STALE | NO_ASYNC_LOADING,
    memory=Memory.BOUNDED,
    since="7.2.0",
    arity=-6,
    complexity="O(N) where N is the total number of the slots between the ranges",
    summary="Migrate slots and their keys to other masters atomically.",
)
def migrateslots(ctx: Session, argv: list[bytes]) -> Reply:
    cluster = cluster_of(ctx)
    keyspace_by_slot(ctx)
    refuse_without_role(cluster)
    refuse_unable(cluster)
    moves: list[tuple[int, str]] = []
    at = 2
    while at < len(argv):
        if argv[at].upper() != b"SLOTSRANGE":
            raise CommandError(SYNTAX_ERROR)
        mask, owner, at = _slot_ranges(cluster, argv, at + 1)
        if owner is not cluster.topology.myself:
            raise CommandError(b"ERR Slots are not served by this node.")
        _refuse_moving(cluster, mask, moves)
        if at + 1 >= len(argv) or argv[at].upper() != b"NODE":
            raise CommandError(SYNTAX_ERROR)
        moves.append((mask, _target(cluster, argv[at + 1])))
        at += 2
    for mask, target_id in moves:
        cluster.migrations.export_slots(mask, target_id, ctx.state.now_ms)
    cluster.migrations.tick(ctx.state.now_ms)
    cluster.settle(ctx.state.now_ms)
    return OK


def refuse_unable(cluster: Cluster) -> None:
    """Raise CommandError if this node can be neither the source nor the target of a migration."""
    topology = cluster.topology
    if not topology.myself.is_master:
        raise CommandError(NOT_MASTER)
    if cluster.state.replication.is_standby:
        raise CommandError(b"ERR This site is a standby. Migrate the slots at the primary site")
    if topology.importing:
        raise CommandError(b"ERR Slots are being manually imported")
    if topology.migrating:
        raise CommandError(b"ERR Slots are being manually migrated")
    if not cluster.state.replication.replicas_support_migration():
        raise CommandError(b"ERR A replica of this node does not support atomic slot migration")


def _slot_ranges(cluster: Cluster, argv: list[bytes], at: int) -> tuple[int, ClusterNode, int]:
    """Parse slot ranges. Return their mask, their single owner and the index of the next argument."""
    owner: ClusterNode | None = None
    ranges: list[SlotRange] = []
    while at < len(argv) and _is_integer(argv[at]):
        first = slot_of(argv[at])
        if at + 1 >= len(argv):
            raise CommandError(b"ERR No end slot for final slot range")
        last = slot_of(argv[at + 1])
        if first > last:
            raise CommandError(
                b"ERR Start slot number %d is greater than end slot number %d." % (first, last)
            )
        owner = _owner_of_range(cluster, first, last, owner)
        for first_before, last_before in ranges:
            if last >= first_before and first <= last_before:
                raise CommandError(
                    b"ERR Slot range %d-%d overlaps with previous range %d-%d."
                    % (first, last, first_before, last_before)
                )
        ranges.append((first, last))
        at += 2
    if owner is None:
        raise CommandError(b"ERR No slot ranges specified")
    return mask_of_ranges(ranges), owner, at


def _owner_of_range(cluster: Cluster, first: int, last: int, owner: ClusterNode | None) -> ClusterNode:
    for slot in range(first, last + 1):
        node = cluster.topology.owners[slot]
        if node is None:
            raise CommandError(b"ERR Slot %d has no node served." % slot)
        if owner is not None and node is not owner:
            raise CommandError(b"ERR Requested slots span multiple shards")
        owner = node
    assert owner is not None
    return owner


def _is_integer(word: bytes) -> bool:
    try:
        integer(word)
    except CommandError:
        return False
    return True


def _refuse_moving(cluster: Cluster, mask: int, moves: list[tuple[int, str]]) -> None:
    """Refuse slots that belong to a running export or to an earlier migration in the same command."""
    for job in cluster.migrations.jobs:
        if job.mask & mask and not job.is_finished and job.operation == "EXPORT":
            both = job.mask & mask
            slot = (both & -both).bit_length() - 1
            raise CommandError(b"ERR I am already migrating slot %d." % slot)
    if any(other & mask for other, _ in moves):
        raise CommandError(b"ERR Slot ranges in migrations overlap")


def _target(cluster: Cluster, word: bytes) -> str:
    """Validate the target node and return its ID."""
    if len(word) != ID_LENGTH:
        raise CommandError(b"ERR Invalid node name: %s" % word)
    node = cluster.topology.find(word.decode("latin-1"))
    if node is None or not node.is_known:
        raise CommandError(b"ERR Unknown node name: %s" % word)
    if node is cluster.topology.myself:
        raise CommandError(b"ERR Target node can not be this node.")
    if not node.is_master:
        raise CommandError(b"ERR Target node is not a master")
    return node.node_id


@command(
    "CLUSTER GETSLOTMIGRATIONS",
    group=CLUSTER,
    flags=STALE,
    memory=Memory.BOUNDED,
    since="7.2.0",
    complexity="O(N) where N is the number of migrations, finished ones included",
    summary="List this node's active and finished slot migrations.",
    tips=NONDETERMINISTIC,
)
def getslotmigrations(ctx: Session, argv: list[bytes]) -> Reply:
    return [job.description(ctx.state.unix_of) for job in cluster_of(ctx).migrations.jobs]


@command(
    "CLUSTER CANCELSLOTMIGRATIONS",
    group=CLUSTER,
    flags=ADMIN | STALE | NO_ASYNC_LOADING,
    memory=Memory.BOUNDED,
    since="7.2.0",
    complexity="O(N) where N is the number of migrations",
    summary="Cancel this node's outgoing slot migrations.",
)
def cancelslotmigrations(ctx: Session, argv: list[bytes]) -> Reply:
    cluster = cluster_of(ctx)
    if not cluster.migrations.cancel_exports("", ctx.state.now_ms):
        raise CommandError(b"ERR No migrations ongoing")
    cluster.settle(ctx.state.now_ms)
    return OK


@command(
    "CLUSTER SYNCSLOTS",
    "subcommand [argument [argument ...]]",
    group=CLUSTER,
    memory=Memory.BOUNDED,
    since="7.2.0",
    flags=ADMIN | NOSCRIPT | STALE | NO_ASYNC_LOADING | NO_MULTI,
    arity=-3,
    complexity="O(N)",
    summary="Transfer slots between nodes (internal).",
)
def syncslots(ctx: Session, argv: list[bytes]) -> Reply:
    cluster = cluster_of(ctx)
    word = argv[2].upper()
    reply: Reply = NO_REPLY
    if ctx.is_master_link:
        _handle_from_master(cluster, word, argv, ctx.state.now_ms)
    elif word == b"ESTABLISH":
        reply = _establish(ctx, cluster, argv)
    elif word == b"EXPORT" and len(argv) > 6:
        reply = _export(ctx, cluster, argv)
    elif word == b"OUTCOME" and len(argv) > 6:
        refuse_without_role(cluster)
        if not cluster.topology.myself.is_master:
            raise CommandError(NOT_MASTER)
        name, source_id = argv[3].decode("latin-1"), argv[4].decode("latin-1")
        ctx.awaits = AWAITS_ALL  # a synchronous master must not deny a grant that its successor has
        reply = list(
            cluster.migrations.outcome_for(name, source_id, mask_of_words(argv[5:]), ctx.state.now_ms)
        )
    else:
        arriving = cluster.migrations.import_on(ctx)
        if arriving is None:
            raise CommandError(
                b"ERR CLUSTER SYNCSLOTS %s should only be used by slot migration clients" % word
            )
        _handle_from_source(cluster, arriving, word, argv, ctx.state.now_ms)
    cluster.settle(ctx.state.now_ms)
    return reply


def _export(ctx: Session, cluster: Cluster, argv: list[bytes]) -> Reply:
    """Start the export that a target asks for: EXPORT name target first last ..."""
    keyspace_by_slot(ctx)
    refuse_without_role(cluster)
    refuse_unable(cluster)
    migrations = cluster.migrations
    name = argv[3].decode("latin-1")
    mask, owner, end = _slot_ranges(cluster, argv, 5)
    is_known = any(job.name == name for job in migrations.jobs)
    if end != len(argv) or len(name) != ID_LENGTH or not argv[3].isalnum() or is_known:
        raise CommandError(SYNTAX_ERROR)
    if owner is not cluster.topology.myself:
        raise CommandError(b"ERR Slots are not served by this node.")
    if migrations.active_exports():
        raise CommandError(b"ERR Another slot migration is in progress on the source")
    migrations.export_slots(mask, _target(cluster, argv[4]), ctx.state.now_ms, name)
    migrations.tick(ctx.state.now_ms)
    return OK


def _establish(ctx: Session, cluster: Cluster, argv: list[bytes]) -> Reply:
    """Start an import: ESTABLISH SOURCE id NAME name SLOTSRANGE first last ..."""
    keyspace_by_slot(ctx)
    refuse_without_role(cluster)
    refuse_unable(cluster)
    keywords = [word.upper() for word in argv[3:8:2]]
    if len(argv) < 10 or keywords != [b"SOURCE", b"NAME", b"SLOTSRANGE"]:
        raise CommandError(SYNTAX_ERROR)
    source = cluster.topology.find(argv[4].decode("latin-1"))
    name = argv[6].decode("latin-1")
    if source is None or not source.is_known:
        raise CommandError(b"ERR Target node does not know the source node")
    if source is cluster.topology.myself:
        raise CommandError(b"ERR Source node is target node itself")
    mask, owner, end = _slot_ranges(cluster, argv, 8)
    migrations = cluster.migrations
    if end != len(argv) or len(name) != ID_LENGTH or name in migrations.imports or ctx.is_slot_import:
        raise CommandError(SYNTAX_ERROR)
    if any(job.name == name and job.state == CANCELLED for job in migrations.jobs):
        raise CommandError(b"ERR The migration was cancelled on the target")
    if migrations.is_arriving(mask):
        raise CommandError(b"ERR Slot is already being imported on the target by a different migration")
    if owner is not source:
        raise CommandError(b"ERR Target node does not agree about current slot ownership")
    if len(migrations.imports) >= IMPORTS_MAX:
        raise CommandError(b"ERR Too many slot imports on the target")
    migrations.import_slots(name, source.node_id, mask, ctx, ctx.state.now_ms)
    _propagate(ctx, argv)
    return OK


def _propagate(ctx: Session, argv: list[bytes], database: int = 0) -> None:
    """Forward the command to the replicas.

    `database` is the highest database of the import. Its SELECT stops a replica or an AOF loader that lacks
    the database, which would otherwise drop the import.
    """
    replication = ctx.state.replication
    if replication.is_feeding:
        replication.feed_incidental(database, argv)  # `Import.succeed` turns the import into a write.


def _handle_from_source(
    cluster: Cluster, arriving: Import, word: bytes, argv: list[bytes], now_ms: int
) -> None:
    arriving.heard_ms = arriving.job.acked_ms = now_ms
    ctx = arriving.session
    assert ctx is not None
    if word in (b"KEYS", b"STREAM") and len(argv) == 5:
        if arriving.is_committed:
            return
        ctx.state.memory.before_replay(len(argv[4]))
        if not ctx.state.maintenance.has_room():
            arriving.fail(OUT_OF_MEMORY, now_ms)
            return
        clock_us = ctx.state.latency.clock_us
        began_us = clock_us()
        try:
            _apply(arriving, word, argv[4])
        except BrokenImport as broken:
            arriving.fail(str(broken), now_ms)
            return
        _propagate(ctx, argv, max(arriving.staging.hidden))
        arriving.acknowledge()
        arriving.yield_if_busy(ctx, clock_us() - began_us)
    elif word in (CATALOG, LIBRARY) and len(argv) == 4 and not arriving.is_committed:
        try:
            apply_definition(ctx.state, word, argv[3], has_slots=cluster_of(ctx).topology.myself.slots != 0)
        except BrokenImport as broken:
            arriving.fail(str(broken), now_ms)
    elif word == b"CAPA":
        arriving.agree(argv[3:])
    elif word == b"SNAPSHOT-EOF":
        try:
            arriving.end_snapshot(now_ms)
        except BrokenImport as broken:
            arriving.fail(str(broken), now_ms)
    elif word == b"PAUSED" and len(argv) == 4:
        arriving.prepare(integer(argv[3]), now_ms)
    elif word == b"RESUMED":
        arriving.resumed(now_ms)
    elif word == b"GRANT" and len(argv) == 4:
        if not arriving.is_committed:
            arriving.commit(integer(argv[3]), now_ms)
    elif word == b"CANCEL" and not arriving.is_committed:
        arriving.fail("The source aborted the migration: " + argv[-1].decode("latin-1"), now_ms)


def _apply(arriving: Import, word: bytes, batch: bytes) -> None:
    if word == b"KEYS":
        arriving.take_keys(batch)
    else:
        arriving.take_changes(batch)


def _handle_from_master(cluster: Cluster, word: bytes, argv: list[bytes], now_ms: int) -> None:
    """Apply a SYNCSLOTS command from the replication stream. Raise CommandError if it is malformed."""
    migrations = cluster.migrations
    if word == b"ESTABLISH":
        name = argv[6].decode("latin-1")
        if name not in migrations.imports:
            migrations.import_slots(name, argv[4].decode("latin-1"), mask_of_words(argv[8:]), None, now_ms)
        return
    if len(argv) == 3:
        return  # Valkey relays its source's progress messages, such as ACK.
    if word == b"FINISH":
        _finish_valkey_import(cluster, argv, now_ms)
        return
    if word == b"EPOCH":
        migrations.apply_epoch(integer(argv[3]))
        return
    name = argv[3].decode("latin-1")
    if word in (b"KEYS", b"STREAM", SAVING):
        arriving = migrations.imports.get(name)
        if arriving is not None and not arriving.job.is_finished:
            try:
                if word == SAVING:
                    arriving.staging.finish()
                    arriving.save.begin()
                else:
                    _apply(arriving, word, argv[4])
            except BrokenImport as broken:
                arriving.drop(str(broken), now_ms)
    elif word == b"ABANDON" and PARTS not in argv[5:]:
        migrations.apply_abandon(name, argv[4].decode("latin-1"), now_ms)
    elif word == b"SETTLED":
        migrations.apply_settled(name, argv[4] == b"success", now_ms)
    elif word in (b"GRANTED", b"COMMIT"):
        source_id, target_id = argv[4].decode("latin-1"), argv[5].decode("latin-1")
        grant = SlotGrant(name, source_id, target_id, integer(argv[6]), mask_of_words(argv[7:]))
        if word == b"GRANTED":
            migrations.apply_grant(grant)
        elif not migrations.apply_commit(grant, now_ms):
            _miss_commit(cluster, name)


def _miss_commit(cluster: Cluster, name: str) -> None:
    """Request the keys of a failed import from the master, or stop an AOF load that could have had them."""
    for job in cluster.migrations.jobs:
        if cluster.state.gates & GATE_LOADING and job.name == name and is_local_fault(job.message.encode()):
            raise CommandError(b"ERR " + job.message.encode())
    cluster.state.replication.request_full_sync()


def _finish_valkey_import(cluster: Cluster, argv: list[bytes], now_ms: int) -> None:
    """Apply `FINISH STATE state NAME name`. A Valkey master has replicated the keys as ordinary writes."""
    arriving = cluster.migrations.imports.get(argv[6].decode("latin-1")) if len(argv) > 6 else None
    if arriving is not None and not arriving.job.is_finished:
        if argv[4].upper() == b"SUCCESS":
            arriving.drop("", now_ms, job_state.SUCCESS)
        else:
            arriving.drop("The import failed on the master", now_ms)
