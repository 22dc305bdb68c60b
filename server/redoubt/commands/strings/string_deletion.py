"""Conditional deletion of a string: Redis's DELEX and Valkey's DELIFEQ. Both propagate as DEL.

Reference: DELEX in Redis 8.8, and DELIFEQ in Valkey 9.1.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.clients.keyspace_events import EVENT_GENERIC
from redoubt.command_table.declare import (
    DELETE,
    FAST,
    RM,
    RW,
    STRING,
    VARIABLE_FLAGS,
    WRITE,
    WRONG_ARITY,
    command,
)
from redoubt.command_table.memory_use import Memory
from redoubt.commands.lookup import read, writable_text
from redoubt.commands.strings.string_digest import comparison_holds
from redoubt.commands.strings.string_options import COMPARISONS, COMPARISONS_USAGE, IFEQ, option_of
from redoubt.data.types.string import uncompressed
from redoubt.data.types.value import Structure
from redoubt.resp.replies import CommandError, Reply

if TYPE_CHECKING:
    from redoubt.state.server import Session

NOT_A_STRING: Final = b"ERR Key should be of string type if conditions are specified"
INVALID_CONDITION: Final = b"ERR Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE"


@command(
    "DELEX",
    f"key [{COMPARISONS_USAGE}]",
    group=STRING,
    flags=WRITE | FAST,
    key_flags=RW | DELETE | VARIABLE_FLAGS,
    memory=Memory.BOUNDED,
    since="8.4.0",
    complexity="O(N) for N bytes compared",
    summary="Delete a key, optionally only if its value or the value's digest satisfies a condition.",
)
def delex(ctx: Session, argv: list[bytes]) -> Reply:
    key = argv[1]
    if len(argv) == 2:
        return _delete(ctx, key) if ctx.db.exists(key, ctx.now_ms) else 0
    if len(argv) != 4:
        raise CommandError(WRONG_ARITY % b"delex")
    value = read(ctx, key)
    if value is None:
        return 0
    if isinstance(value, Structure):
        raise CommandError(NOT_A_STRING)
    comparison = option_of(argv[2]) & COMPARISONS
    if not comparison:
        raise CommandError(INVALID_CONDITION)
    return _delete(ctx, key) if comparison_holds(uncompressed(value), comparison, argv[3]) else 0


@command(
    "DELIFEQ",
    "key value",
    group=STRING,
    flags=WRITE | FAST,
    key_flags=RM | DELETE,
    memory=Memory.BOUNDED,
    since="9.0.0",
    complexity="O(N) for N bytes compared",
    summary="Delete a key if its value equals the given string.",
)
def delifeq(ctx: Session, argv: list[bytes]) -> Reply:
    value = writable_text(ctx, argv[1])
    return _delete(ctx, argv[1]) if value is not None and comparison_holds(value, IFEQ, argv[2]) else 0


def _delete(ctx: Session, key: bytes) -> int:
    ctx.db.delete(key, ctx.state.config.lazyfree_lazy_user_del)
    ctx.notify(EVENT_GENERIC, b"del", key)
    ctx.rewrite([b"DEL", key])
    return 1
