"""The flags of a command, and the gates and ACL categories that follow from them.

Command modules import the flags from `declare`.
"""

from __future__ import annotations

from typing import Final

from redoubt.command_table import gates as gate
from redoubt.command_table.type_catalog import acl_categories

# Redis's command flags, in Redis's order. FLAG_NAMES has their names in COMMAND INFO.
WRITE: Final = 1 << 0
READONLY: Final = 1 << 1
DENYOOM: Final = 1 << 2
MODULE: Final = 1 << 3
ADMIN: Final = 1 << 4
PUBSUB: Final = 1 << 5
NOSCRIPT: Final = 1 << 6
BLOCKING: Final = 1 << 7
LOADING: Final = 1 << 8
STALE: Final = 1 << 9
SKIP_MONITOR: Final = 1 << 10
SKIP_SLOWLOG: Final = 1 << 11
ASKING: Final = 1 << 12
FAST: Final = 1 << 13
NO_AUTH: Final = 1 << 14
MAY_REPLICATE: Final = 1 << 15
NO_ASYNC_LOADING: Final = 1 << 16
NO_MULTI: Final = 1 << 17
MOVABLE_KEYS: Final = 1 << 18
ALLOW_BUSY: Final = 1 << 19
NO_MANDATORY_KEYS: Final = 1 << 20
TOUCHES_ARBITRARY_KEYS: Final = 1 << 21
# Redoubt's own flags, which COMMAND INFO does not show.
NEEDS_ROLE: Final = 1 << 24  # accesses no data, but is rejected until a managed node has a role
UNQUEUED: Final = 1 << 25  # runs immediately inside MULTI: EXEC, DISCARD, MULTI, WATCH, QUIT, RESET
SUBSCRIBED: Final = 1 << 26  # allowed for a RESP2 client in subscriber mode
STOPS_ON_DISK_ERROR: Final = 1 << 27  # rejected like a write after a failed save, so PING shows the error
ROUTED_BY_CURSOR: Final = 1 << 28  # the first argument is routed like a key, unless it is the cursor 0
POPS: Final = 1 << 29  # takes an element for the client, so a departed client must not run it late
DRAINS: Final = 1 << 30  # DENYOOM, but a consumer needs it to free memory, so it may exceed maxmemory
ENQUEUES: Final = 1 << 31  # adds to a queue, so it must leave the room above maxmemory to the consumers
CONSUMES: Final = 1 << 32  # takes a job from a queue, which makes its client a worker (`clients.queue_roles`)

FLAG_NAMES: Final = {
    WRITE: "write", READONLY: "readonly", DENYOOM: "denyoom", MODULE: "module", ADMIN: "admin",
    PUBSUB: "pubsub", NOSCRIPT: "noscript", BLOCKING: "blocking", LOADING: "loading", STALE: "stale",
    SKIP_MONITOR: "skip_monitor", SKIP_SLOWLOG: "skip_slowlog", ASKING: "asking", FAST: "fast",
    NO_AUTH: "no_auth", NO_ASYNC_LOADING: "no_async_loading",
    NO_MULTI: "no_multi", MOVABLE_KEYS: "movablekeys", ALLOW_BUSY: "allow_busy",
    NO_MANDATORY_KEYS: "no_mandatory_keys", TOUCHES_ARBITRARY_KEYS: "touches_arbitrary_keys",
}  # fmt: skip


def gates_of_flags(flags: int) -> int:
    """Return the server-wide gates that apply to a command with these flags."""
    gates = 0
    if flags & (DENYOOM | CONSUMES):
        gates |= gate.GATE_MEMORY
    if flags & WRITE:
        gates |= gate.GATE_REPLICA | gate.GATE_MIN_REPLICAS | gate.GATE_DISK | gate.GATE_HELD
    if not flags & STALE:
        gates |= gate.GATE_STALE
    return gates


def with_implied_categories(flags: int, chosen: set[str]) -> list[str]:
    """Add the ACL categories that the flags imply, and return all categories in Redis's order."""
    if flags & WRITE:
        chosen.add("write")
    if flags & READONLY and "scripting" not in chosen:
        chosen.add("read")
    if flags & ADMIN:
        chosen |= {"admin", "dangerous"}
    if flags & PUBSUB:
        chosen.add("pubsub")
    if flags & BLOCKING:
        chosen.add("blocking")
    chosen.add("fast" if flags & FAST else "slow")
    return [category for category in acl_categories() if category in chosen]
