"""Migrate slots and their keys between masters, for reshard, rebalance and fix.

Two Redoubt nodes migrate all slots atomically with CLUSTER MIGRATESLOTS (docs/reference/cluster.md), so
clients see at most a MOVED. If either node is Redis or refuses, slots migrate one by one as in redis-cli:
both nodes open the slot, MIGRATE moves the keys, and all masters learn the new owner. A failure then leaves
open slots, which `fix` closes.

Source: the Redis documentation of CLUSTER SETSLOT and MIGRATE, and Valkey's of CLUSTER MIGRATESLOTS.
"""

from __future__ import annotations

import sys
import time
from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Final

from redoubt.cli.cluster.view import Cluster
from redoubt.cli.options import Options
from redoubt.resp.replies import ErrorReply
from redoubt.toolkit.nodes import ClusterError, Node, ranges

MIGRATE_TIMEOUT_MS: Final = 60_000  # redis-cli's default for --cluster-timeout
PIPELINE_KEYS: Final = 10  # redis-cli's default for --cluster-pipeline
POLL_S: Final = 0.05


@dataclass(frozen=True, slots=True)
class MigrateOptions:
    """The options of every MIGRATE command in one run."""

    timeout_ms: int = MIGRATE_TIMEOUT_MS
    pipeline: int = PIPELINE_KEYS
    replaces: bool = False
    credentials: tuple[str, ...] = ()
    database: int = 0


def parse_migrate_options(options: Options) -> MigrateOptions:
    """Build the MIGRATE options from the command line. Raises ClusterError."""
    flags = options.mode_options
    credentials: tuple[str, ...] = ()
    user, password = options.login()
    if password:
        credentials = ("AUTH2", user, password) if user else ("AUTH", password)
    return MigrateOptions(
        parse_count(flags.get("--cluster-timeout", str(MIGRATE_TIMEOUT_MS))),
        parse_count(flags.get("--cluster-pipeline", str(PIPELINE_KEYS))),
        "--cluster-replace" in flags,
        credentials,
    )


def parse_count(text: str) -> int:
    """Parse a non-negative integer argument. Raises ClusterError."""
    if not text.isdigit():
        raise ClusterError(f"*** Invalid number: '{text}'")
    return int(text)


def move(
    cluster: Cluster,
    source: Node,
    target: Node,
    slots: list[int],
    migrate_options: MigrateOptions,
    progress: Callable[[int], None],
) -> None:
    """Migrate slots, calling `progress` with each count of completed slots. Raises ClusterError."""
    if source.is_redoubt and target.is_redoubt and move_atomically(source, target, slots):
        progress(len(slots))
    else:
        for slot in slots:
            move_slot(cluster, source, target, slot, migrate_options)
            progress(1)
    source.slots.difference_update(slots)
    target.slots.update(slots)


def move_atomically(source: Node, target: Node, slots: list[int]) -> bool:
    """Run CLUSTER MIGRATESLOTS. Return False if it fails or is refused, as with Redis replicas."""
    words = [str(slot) for both in ranges(set(slots)) for slot in both]
    reply = source.execute("CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", *words, "NODE", target.id)
    if isinstance(reply, ErrorReply):
        return False
    wanted = set(slots)
    while True:
        jobs = [
            dict(zip(job[::2], job[1::2], strict=True))
            for job in source.execute_checked("CLUSTER", "GETSLOTMIGRATIONS")
        ]
        job = next(job for job in jobs if _slots_of(job[b"slot_ranges"]) & wanted)  # Newest first.
        if job[b"state"] == b"success":
            return True
        if job[b"state"] in (b"failed", b"cancelled"):
            print(
                f"Atomic slot migration failed: {job[b'message'].decode()}. Falling back to MIGRATE.",
                file=sys.stderr,
            )
            return False
        time.sleep(POLL_S)


def _slots_of(text: bytes) -> set[int]:
    """Parse slot ranges such as `0-5 7-7`."""
    found: set[int] = set()
    for word in text.decode().replace(",", " ").split():
        first, _, last = word.partition("-")
        found.update(range(int(first), int(last or first) + 1))
    return found


def move_slot(
    cluster: Cluster, source: Node, target: Node, slot: int, migrate_options: MigrateOptions
) -> None:
    """Move one slot key by key. Raises ClusterError."""
    require_databases(source, target, slot)
    target.execute_checked("CLUSTER", "SETSLOT", slot, "IMPORTING", source.id)
    source.execute_checked("CLUSTER", "SETSLOT", slot, "MIGRATING", target.id)
    move_keys(source, target, slot, migrate_options)
    # Update the target first, so that the slot has an owner if this process dies.
    others = [node for node in cluster.masters if node not in (source, target)]
    for node in (target, source, *others):
        reply = node.execute("CLUSTER", "SETSLOT", slot, "NODE", target.id)
        # A source that gave away its last slot is now a replica of the target. Its error is harmless.
        if isinstance(reply, ErrorReply) and node is target:
            raise ClusterError(f"*** clusterManagerMoveSlot: {reply.text.decode(errors='replace')}")


def require_databases(source: Node, target: Node, slot: int) -> None:
    """Raise ClusterError if the slot has keys in a database that the target lacks."""
    for database in source.each_database(source.key_counts()):
        if database and source.execute_checked("CLUSTER", "COUNTKEYSINSLOT", slot):
            reply = target.execute("SELECT", database)
            target.execute_checked("SELECT", 0)
            if isinstance(reply, ErrorReply):
                raise ClusterError(
                    f"*** Slot {slot} has keys in database {database}, which {target.address} cannot select "
                    f"({reply.text.decode(errors='replace')}). Raise cluster-databases on that node."
                )


def move_keys(source: Node, target: Node, slot: int, migrate_options: MigrateOptions) -> None:
    """Move all keys of a slot, in all databases. Raises ClusterError."""
    for database in source.each_database(source.key_counts()):
        _move_selected(source, target, slot, replace(migrate_options, database=database))


def _move_selected(source: Node, target: Node, slot: int, migrate_options: MigrateOptions) -> None:
    while keys := source.execute_checked("CLUSTER", "GETKEYSINSLOT", slot, migrate_options.pipeline):
        reply = migrate(source, target, keys, migrate_options, migrate_options.replaces)
        if isinstance(reply, ErrorReply) and b"BUSYKEY" in reply.text:
            print("\n*** Target key exists")
            target.execute_checked("SELECT", migrate_options.database)
            require_equal_values(source, target, keys)
            target.execute_checked("SELECT", 0)
            print("*** Replacing target keys...")
            reply = migrate(source, target, keys, migrate_options, True)
        if isinstance(reply, ErrorReply):
            raise ClusterError(
                f"Node {source.address} replied with error:\n{reply.text.decode(errors='replace')}"
            )


def migrate(
    source: Node, target: Node, keys: list[bytes], migrate_options: MigrateOptions, replaces: bool
) -> object:
    """Send one MIGRATE for these keys and return the reply."""
    flag = ("REPLACE",) if replaces else ()
    destination = (
        target.client.host,
        target.client.port,
        "",
        migrate_options.database,
        migrate_options.timeout_ms,
    )
    return source.execute("MIGRATE", *destination, *flag, *migrate_options.credentials, "KEYS", *keys)


def require_equal_values(source: Node, target: Node, keys: list[bytes]) -> None:
    """Raise ClusterError if a key has different values on the source and the target."""
    print("*** Checking key values on both nodes...")
    differing = _differing_keys(source, target, keys)
    if differing:
        names = "\n".join(f"    - {key.decode(errors='backslashreplace')}" for key in differing)
        raise ClusterError(
            f"*** Found {len(differing)} key(s) in both source node and target node having different "
            f"values.\n{names}\n"
            "Please fix the above key(s) manually and try again or relaunch the command\n"
            "with --cluster-replace option to force key overriding.\n"
            f"That option overwrites the values on {target.address}. To keep them instead, send ASKING "
            f"and DEL for each key to {source.address}."
        )


def _differing_keys(source: Node, target: Node, keys: list[bytes]) -> list[bytes]:
    ours, theirs = (node.execute("DEBUG", "DIGEST-VALUE", *keys) for node in (source, target))
    if not isinstance(ours, list) or not isinstance(theirs, list):
        # DEBUG is disabled by default. Equal values can have different dumps, which errs on the safe side.
        return [key for key in keys if _dump(target, key) not in (None, _dump(source, key))]
    missing = b"0" * 40
    return [
        key
        for key, one, two in zip(keys, ours, theirs, strict=True)
        if one != two and missing not in _texts(two)
    ]


def _dump(node: Node, key: bytes) -> bytes | None:
    """Return the serialized value of a key in an open slot, or None if the node lacks the key."""
    node.execute_checked("ASKING")
    reply = node.execute("DUMP", key)
    if isinstance(reply, ErrorReply) and not reply.text.startswith(b"ASK "):
        raise ClusterError(f"*** Value check failed on {node.address}: {reply.text.decode(errors='replace')}")
    return reply if isinstance(reply, bytes) else None


def _texts(reply: object) -> tuple[bytes, ...]:
    text = getattr(reply, "text", reply)
    return (text,) if isinstance(text, bytes) else ()
