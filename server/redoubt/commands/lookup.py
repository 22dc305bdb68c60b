"""Key and database lookups for command handlers.

Read commands call `read` or `read_text`, which count keyspace hits and misses. Write commands call
`ctx.db.lookup` or `writable_text`, which do not count. Redis makes the same distinction with lookupKeyRead
and lookupKeyWrite.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.clients.keyspace_events import EVENT_MISS
from redoubt.command_table.gates import GATE_LOADING
from redoubt.commands.arguments import integer_between
from redoubt.data.keyspace.lazy_free import LONG_STRING_BYTES
from redoubt.data.keyspace.long_strings import make_growable
from redoubt.data.types.string import uncompressed
from redoubt.data.types.value import Structure, Text, Value, size_of
from redoubt.hooks.memory import UNCHECKED_BYTES
from redoubt.resp.replies import CommandError

if TYPE_CHECKING:
    from redoubt.data.keyspace.database import Keyspace
    from redoubt.state.server import Session

NO_SUCH_KEY: Final = b"ERR no such key"
WRONG_TYPE: Final = b"WRONGTYPE Operation against a key holding the wrong kind of value"
# Redis parses database numbers as C ints, and its error text includes the range.
INT_MIN: Final = -(1 << 31)
INT_MAX: Final = (1 << 31) - 1


def read(ctx: Session, key: bytes) -> Value | None:
    """Look up a key for reading, and count the hit or miss."""
    value = ctx.db.read(key, ctx.now_ms)
    if value is None:
        count_miss(ctx, key)
    else:
        count_hit(ctx, key)
    return value


def read_no_touch(ctx: Session, key: bytes) -> Value | None:
    """Like `read`, but do not update the key's LRU or LFU data."""
    value = ctx.db.peek(key, ctx.now_ms, is_read=True)
    if value is None:
        count_miss(ctx, key)
    else:
        count_hit(ctx, key)
    return value


def read_text(ctx: Session, key: bytes) -> Text | None:
    """Look up a string for reading. Raise CommandError for another type."""
    value = ctx.db.read(key, ctx.now_ms)
    if isinstance(value, bytes):  # the most common case and the cheapest check
        count_hit(ctx, key)
        return value
    if value is None:
        count_miss(ctx, key)
        return None
    count_hit(ctx, key)
    if isinstance(value, Structure):
        raise CommandError(WRONG_TYPE)
    return uncompressed(value)


def count_hit(ctx: Session, key: bytes) -> None:
    """Count a read that has found its key."""
    ctx.state.statistics.keyspace_hits += 1
    if ctx.db.tracking.prefixes is not None:
        ctx.db.tracking.prefixes.hits.add(key)


def count_miss(ctx: Session, key: bytes) -> None:
    """Count and notify a read that has missed."""
    ctx.state.statistics.keyspace_misses += 1
    if ctx.db.tracking.prefixes is not None:
        ctx.db.tracking.prefixes.new_misses.add(key)
    ctx.notify(EVENT_MISS, b"keymiss", key)


def writable_text(ctx: Session, key: bytes) -> Text | None:
    """Look up a string for writing. Raise CommandError for another type."""
    value = ctx.db.lookup(key, ctx.now_ms)
    if isinstance(value, Structure):
        raise CommandError(WRONG_TYPE)
    return None if value is None else uncompressed(value)


def editable_text(ctx: Session, key: bytes) -> Text | None:
    """Like `writable_text`, for a command that changes a part of the string."""
    value = writable_text(ctx, key)
    if not isinstance(value, bytes) or len(value) < LONG_STRING_BYTES:
        return value
    length = len(value)
    value = None  # The string can move only without this reference.
    value = make_growable(ctx.db, key)
    if not isinstance(value, bytes):
        return value
    value = None
    ctx.state.memory.fits_growth(length)  # Making room for a copy can drop the other references.
    value = make_growable(ctx.db, key)
    is_replicated = ctx.is_master_link and not ctx.state.gates & GATE_LOADING
    if is_replicated and isinstance(value, bytes) and not ctx.state.memory.survives(length):
        raise ctx.state.memory.refusal("the command")  # The replica needs a full sync, but keeps running.
    return value


def require_loadable(ctx: Session, key: bytes, created: Structure) -> None:
    """Refuse to store a result that fits only while it shares long members with its sources."""
    size_bytes = created.size_bytes()
    if size_bytes > UNCHECKED_BYTES and ctx.is_refusable():
        replaced = ctx.db.peek(key, ctx.now_ms)
        if not ctx.state.memory.stays_loadable(size_bytes - (0 if replaced is None else size_of(replaced))):
            raise ctx.state.memory.refusal("the result")


def database_number(word: bytes, invalid: bytes = b"") -> int:
    """Parse a database number without checking that it exists. `invalid` overrides the error text."""
    return integer_between(word, INT_MIN, INT_MAX, invalid)


def database_of(ctx: Session, number: int) -> Keyspace:
    """Return the database with this number, or raise CommandError."""
    if not 0 <= number < len(ctx.state.keyspaces):
        raise CommandError(b"ERR DB index is out of range")
    return ctx.state.keyspaces[number]
