"""OBJECT: the encoding, idle time and access frequency of a key.

Under an LRU or LRM policy, each key has its own access time. Otherwise the keys of a bucket share one, so a
key may have been idle for longer than reported. Values are not shared, so the reference count is 1.

Reference: OBJECT in the Redis documentation. Encodings have Redis's names.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.command_table.declare import GENERIC, READONLY, RO, command, container
from redoubt.command_table.memory_use import Memory
from redoubt.command_table.tips import NONDETERMINISTIC
from redoubt.data.keyspace.access_hints import accessed_ms, frequency_of
from redoubt.data.native.buckets.ranks import RANK_FREQUENCY
from redoubt.data.types.value import encoding_name
from redoubt.resp.replies import ErrorReply, Reply

if TYPE_CHECKING:
    from redoubt.state.server import Session

_SWITCHING: Final = (
    b" Please note that when switching between policies at runtime LRU and LFU data will take some time to"
    b" adjust."
)
NOT_LFU: Final = ErrorReply(
    b"ERR An LFU maxmemory policy is not selected, access frequency not tracked." + _SWITCHING
)
NOT_LRU: Final = ErrorReply(b"ERR An LFU maxmemory policy is selected, idle time not tracked." + _SWITCHING)

container("OBJECT", group=GENERIC, since="2.2.3", summary="Inspect how a key is stored.")


@command(
    "OBJECT ENCODING",
    "key",
    group=GENERIC,
    flags=READONLY,
    key_flags=RO,
    memory=Memory.READS,
    since="2.2.3",
    complexity="O(1)",
    summary="Return the name of the encoding of a key's value.",
    tips=NONDETERMINISTIC,
)
def object_encoding(ctx: Session, argv: list[bytes]) -> Reply:
    value = ctx.db.peek(argv[2], ctx.now_ms)
    return None if value is None else encoding_name(value)


@command(
    "OBJECT REFCOUNT",
    "key",
    group=GENERIC,
    flags=READONLY,
    key_flags=RO,
    memory=Memory.READS,
    since="2.2.3",
    complexity="O(1)",
    summary="Return the reference count of a value, which is always 1.",
    tips=NONDETERMINISTIC,
)
def object_refcount(ctx: Session, argv: list[bytes]) -> Reply:
    return 1 if ctx.db.exists(argv[2], ctx.now_ms) else None


@command(
    "OBJECT IDLETIME",
    "key",
    group=GENERIC,
    flags=READONLY,
    key_flags=RO,
    memory=Memory.READS,
    since="2.2.3",
    complexity="O(1)",
    summary="Return the idle time of a key in seconds. Without an LRU or LRM policy, the keys of a hash "
    "bucket share one access time, so the result can be too low.",
    tips=NONDETERMINISTIC,
)
def object_idletime(ctx: Session, argv: list[bytes]) -> Reply:
    if not ctx.db.exists(argv[2], ctx.now_ms):
        return None
    if ctx.db.tracking.rank == RANK_FREQUENCY:
        return NOT_LRU
    bucket = ctx.db.bucket_of(argv[2])
    return 0 if bucket is None else max(0, ctx.now_ms - accessed_ms(ctx.db, bucket, argv[2])) // 1000


@command(
    "OBJECT FREQ",
    "key",
    group=GENERIC,
    flags=READONLY,
    key_flags=RO,
    memory=Memory.READS,
    since="4.0.0",
    complexity="O(1)",
    summary="Return the logarithmic access counter of the key (LFU policies only).",
    tips=NONDETERMINISTIC,
)
def object_freq(ctx: Session, argv: list[bytes]) -> Reply:
    if not ctx.db.exists(argv[2], ctx.now_ms):
        return None
    if ctx.db.tracking.rank != RANK_FREQUENCY:
        return NOT_LFU
    bucket = ctx.db.bucket_of(argv[2])
    assert bucket is not None
    return frequency_of(ctx.db, bucket, argv[2])
