"""Send the commands that assign roles, change membership and migrate slots.

A command uses the connection on which the server was observed, so it never reaches another Pod that has taken
over the IP address. An error reply that says the wanted state already holds counts as success.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, assert_never

from redoubt_operator.model.actions import (
    AcceptDataLoss,
    ActionTarget,
    AddSlots,
    AssignMaster,
    AssignReplica,
    CancelMoves,
    CloseSlot,
    DiscardFile,
    FinishSlot,
    ForceFailover,
    Forget,
    Handover,
    LeaveSite,
    Meet,
    MigrateSlots,
    NameVoters,
    NameWitnesses,
    PromoteSite,
    RaiseLease,
    ResyncSite,
    ServerAction,
    SetConfig,
    SetConfigEpoch,
)
from redoubt_operator.model.file_actions import SaveSnapshot
from redoubt_operator.model.names import (
    PORT_CLIENT,
)
from redoubt_operator.servers.connections import (
    CommandRefused,
    ConnectionPool,
    ServerConnection,
    connect,
)

# A server persists a role before it replies.
COMMAND_DEADLINE_S: Final = 3.0
# The server aborts a switchover earlier, even with the highest spec.network.serviceSyncSeconds.
HANDOVER_DEADLINE_S: Final = 26.0
# The keys of an open slot return in batches. The next reconcile migrates any remaining keys.
KEYS_AT_ONCE: Final = 100
KEY_BATCHES_MAX: Final = 20
DATABASES_MAX: Final = 10_000  # The largest value of the directive `databases`.
NO_SUCH_DATABASE: Final = ("ERR DB index is out of range", "ERR SELECT is not allowed")
MIGRATE_TIMEOUT_MS: Final = 2000

# Error texts that mean that the wanted state already holds.
_EPOCH_SET: Final = ("any other node", "already non-zero")
_NEEDS_NO_OVERRIDE: Final = ("needs no override",)
_NODE_UNKNOWN: Final = ("Unknown node",)
_IS_MASTER: Final = ("FAILOVER to a replica",)
_MOVES_ALREADY: Final = ("already migrating",)
_NOTHING_MOVES: Final = ("No migrations ongoing",)


async def run_command(pool: ConnectionPool, action: ServerAction) -> None:
    """Send the single command of an action."""
    await _send(pool, action.target, command_of(action), tolerated_errors(action))


async def _send(
    pool: ConnectionPool, target: ActionTarget, argv: Sequence[str | int], done: Sequence[str]
) -> None:
    connection = pool.existing(target.uid)
    try:
        await connection.call(*argv, deadline_s=COMMAND_DEADLINE_S)
    except CommandRefused as error:
        if not any(text in error.text for text in done):
            raise


async def force_failover(pool: ConnectionPool, action: ForceFailover) -> None:
    """Start an election on a replica whose master is dead."""
    try:
        await run_command(pool, action)
    except CommandRefused as error:
        if "unknown subcommand" not in error.text:
            raise
        # An older server has only the unconditional command.
        await _send(pool, action.target, ["CLUSTER", "FAILOVER", "FORCE"], tolerated_errors(action))


async def close_slot(pool: ConnectionPool, action: CloseSlot) -> None:
    """Return the keys of an open slot to the slot's owner, and mark the slot stable."""
    connection = pool.existing(action.target.uid)
    if action.owner is not None:
        # The owner is not migrating to this target, but may be migrating to another node.
        owner = pool.existing(action.owner.uid)
        await owner.call("CLUSTER", "SETSLOT", action.slot, "STABLE", deadline_s=COMMAND_DEADLINE_S)
        await _send_keys(connection, action.slot, action.owner.ip, owner)
    await connection.call("CLUSTER", "SETSLOT", action.slot, "STABLE", deadline_s=COMMAND_DEADLINE_S)


async def finish_slot(pool: ConnectionPool, action: FinishSlot) -> None:
    """Complete a key-by-key migration, as `redis-cli --cluster fix` does."""
    importer, source = pool.existing(action.target.uid), pool.existing(action.source.uid)
    await importer.call(
        "CLUSTER", "SETSLOT", action.slot, "IMPORTING", action.source_id, deadline_s=COMMAND_DEADLINE_S
    )
    # The source serves every key that it has, so its value wins.
    await _send_keys(source, action.slot, action.target.ip, importer, "REPLACE")
    for one in (importer, source):
        await one.call(
            "CLUSTER", "SETSLOT", action.slot, "NODE", action.node_id, deadline_s=COMMAND_DEADLINE_S
        )


async def hand_over(pool: ConnectionPool, action: Handover) -> None:
    """Run a switchover and wait for its end."""
    # A switchover lasts until the replica has caught up, so it uses a separate connection and leaves the
    # pooled one free for queries. The pooled connection proves that the address still belongs to the observed
    # Pod.
    seen = pool.existing(action.target.uid)
    connection = await connect(seen.address, [seen.password], lambda: None)
    try:
        words = ["REDOUBT", "HANDOVER", action.to_node_id, *(["LEAVING"] if action.is_leaving else [])]
        await connection.call(*words, deadline_s=HANDOVER_DEADLINE_S)
    finally:
        connection.close()


async def _send_keys(
    connection: ServerConnection, slot: int, ip: str, peer: ServerConnection, *options: str
) -> None:
    """Migrate the keys of a slot to a peer, in all databases. Raises CommandRefused if keys remain.

    Without the option REPLACE, a key that both servers have keeps the peer's value, and causes an error.
    """
    try:
        for database in range(DATABASES_MAX):
            try:
                await connection.call("SELECT", database)
            except CommandRefused as error:
                if error.text.startswith(NO_SUCH_DATABASE):
                    return
                raise
            await _send_database(connection, database, slot, ip, peer, *options)
    finally:
        await connection.call("SELECT", 0)


async def _send_database(
    connection: ServerConnection, database: int, slot: int, ip: str, peer: ServerConnection, *options: str
) -> None:
    for _ in range(KEY_BATCHES_MAX):
        keys = await connection.call("CLUSTER", "GETKEYSINSLOT", slot, KEYS_AT_ONCE)
        names = [key for key in keys if isinstance(key, bytes)] if isinstance(keys, list) else []
        if not names:
            return
        # The server sends this password only after the peer's member proof (commands/keys/migrate.py).
        login = ["AUTH2", peer.user or "default", peer.password]  # A nopass user rejects plain AUTH.
        where: list[str | int] = [ip, PORT_CLIENT, "", database, MIGRATE_TIMEOUT_MS, *options, *login, "KEYS"]
        await connection.call(
            "MIGRATE", *where, *names, deadline_s=COMMAND_DEADLINE_S, secrets=[peer.password]
        )
    raise CommandRefused(f"some keys of slot {slot} have not been migrated yet")


def command_of(action: ServerAction) -> list[str | int]:
    """Return the command and arguments of an action."""
    match action:
        case RaiseLease():
            return ["REDOUBT", "LEASE", action.lease_transitions]
        case AcceptDataLoss():
            return ["REDOUBT", "ACCEPT-DATA-LOSS"]
        case SetConfigEpoch():
            return ["CLUSTER", "SET-CONFIG-EPOCH", action.config_epoch]
        case AssignMaster():
            force = ["FORCE-NEWEST"] if action.is_newest else []
            return [
                "REDOUBT",
                "ROLE",
                "master",
                action.config_epoch_seen,
                action.lease_transitions,
                *force,
                *_tie_break(action),
            ]
        case AssignReplica():
            return [
                "REDOUBT",
                "ROLE",
                "replica",
                action.config_epoch_seen,
                action.lease_transitions,
                action.master_id,
            ]
        case NameVoters():
            return ["REDOUBT", "VOTERS", action.version, action.lease_transitions, *action.node_ids]
        case NameWitnesses():
            ids = [*action.node_ids, *(["EXCLUDE", *action.excluded_ids] if action.excluded_ids else [])]
            return ["REDOUBT", "WITNESSES", action.version, action.lease_transitions, *ids]
        case AddSlots():
            bounds = [bound for slots in action.slots for bound in (slots.first, slots.last)]
            return ["CLUSTER", "ADDSLOTSRANGE", *bounds]
        case Meet():
            return ["CLUSTER", "MEET", action.ip, action.port, action.bus_port]
        case DiscardFile():
            return ["REDOUBT", "DISCARD", action.file]
        case SaveSnapshot():
            return ["REDOUBT", "SAVE"]
        case Forget():
            return ["CLUSTER", "FORGET", action.node_id]
        case ForceFailover():
            return ["REDOUBT", "FAILOVER", action.master_id, *_tie_break(action)]
        case MigrateSlots():
            bounds = [bound for slots in action.slots for bound in (slots.first, slots.last)]
            return ["CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", *bounds, "NODE", action.to_node_id]
        case CancelMoves():
            return ["CLUSTER", "CANCELSLOTMIGRATIONS"]
        case SetConfig():
            return ["CONFIG", "SET", *(text for pair in action.directives for text in pair)]
        case PromoteSite():
            return ["REDOUBT", "SITE-PROMOTE", action.site_epoch]
        case ResyncSite():
            return ["REDOUBT", "SITE-RESYNC"]
        case LeaveSite():
            return ["REDOUBT", "SITE-LEAVE"]
    assert_never(action)


def _tie_break(action: AssignMaster | ForceFailover) -> list[str | int]:
    return ["TIE-BREAK", action.tie_break] if action.tie_break else []


def tolerated_errors(action: ServerAction) -> tuple[str, ...]:
    """Return the error texts that count as success for an action."""
    match action:
        case SetConfigEpoch():
            return _EPOCH_SET
        case AcceptDataLoss():
            return _NEEDS_NO_OVERRIDE
        case Forget():
            return _NODE_UNKNOWN
        case ForceFailover():
            return _IS_MASTER
        case MigrateSlots():
            return _MOVES_ALREADY
        case CancelMoves():
            return _NOTHING_MOVES
        case _:
            return ()
