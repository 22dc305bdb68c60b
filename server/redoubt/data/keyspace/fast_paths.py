"""Fast paths for counters and for single-element operations on inline structures.

Commands try these functions first. `redoubt.data.native.buckets.inline_ops` changes a structure inside its
bucket, and this module does the bookkeeping of `Keyspace.end_change`. For a large structure, another type or
a missing key, a function changes nothing and returns NOT_HANDLED or None. The command then takes its general
path.

List pushes and pops, sorted set pops, and additions to sets and HyperLogLogs are handled here at any size.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final, cast

from redoubt.data.keyspace.database import LARGE_BYTES, Keyspace
from redoubt.data.native.buckets import inline_ops
from redoubt.data.native.buckets.entries import Entries
from redoubt.data.native.probabilistic import hll_ops
from redoubt.data.native.sorted_sets.zadd_outcome import SAME
from redoubt.data.storage.hash_table import Bucket
from redoubt.data.storage.limits import Limits
from redoubt.data.types.element_table import PRESENT
from redoubt.data.types.hash import Hash
from redoubt.data.types.list import TextList
from redoubt.data.types.set import MemberSet
from redoubt.data.types.sorted_set import SortedSet
from redoubt.data.types.value import INLINE_TEXT_MAX, GrowableText, Structure

# A pop copies its element, so the handler must ask the memory budget for a larger one.
POPPED_BYTES_MAX: Final = 256 * 1024
NOT_HANDLED: Final = -1
# Bound once, because compiled code would otherwise look up a Cython module's attribute on every call.
_increase: Final[Callable[[Entries[Any], bytes, int], object]] = Entries.increase
_push: Final = inline_ops.push
_pop: Final = inline_ops.pop
_list_length: Final = inline_ops.list_length
_field: Final[Callable[[Entries[Any], bytes, bytes, Any], bytes | None]] = inline_ops.field
_hash_length: Final[Callable[[Entries[Any], bytes, Any], object]] = inline_ops.hash_length
_increase_field: Final = inline_ops.increase_field
_put_field: Final = inline_ops.put_field
_add_member: Final = inline_ops.add_member
_put_score: Final = inline_ops.put_score
_pop_member: Final = inline_ops.pop_member
_exchange_bit: Final = inline_ops.exchange_bit
_hll_add: Final = hll_ops.add
_hll_add_inline: Final = hll_ops.add_inline
_hll_form_of: Final = hll_ops.form_of


def increase(db: Keyspace, key: bytes, number: int, now_ms: int) -> object:
    """Add to a counter and return the total. Return None if the key holds no counter or would overflow.

    The result is declared as `object` so that compiled callers do not rebox the integer.
    """
    bucket = _bucket_of(db, key, now_ms, True)
    total = None if bucket is None else _increase(bucket.values, key, number)
    if bucket is not None and total is not None:
        _record_change(db, bucket, key, 0, True)
    return total


def push(db: Keyspace, key: bytes, text: bytes, is_first: bool, limits: Limits, now_ms: int) -> int:
    """Push an element to a list. Return the new length, or NOT_HANDLED."""
    bucket = _bucket_of(db, key, now_ms, True)
    if bucket is None or len(text) > LARGE_BYTES:
        return NOT_HANDLED
    found: object = _push(bucket.values, key, text, is_first, limits.list_elements)
    if isinstance(found, TextList):
        size_before = found.size_bytes()
        found.push(text, is_first, limits)
        _record_object_change(db, bucket, key, found, size_before)
        return found.total
    if not isinstance(found, tuple):
        return NOT_HANDLED
    _record_change(db, bucket, key, found[1], True)
    return cast(int, found[0])


def pop(db: Keyspace, key: bytes, is_first: bool, now_ms: int) -> bytes | None:
    """Pop a small element from a list that has more than one. Return None in any other case."""
    bucket = _bucket_of(db, key, now_ms, True)
    if bucket is None:
        return None
    found: object = _pop(bucket.values, key, is_first)
    if isinstance(found, TextList) and found.total > 1 and found.end_bytes(is_first) <= POPPED_BYTES_MAX:
        size_before = found.size_bytes()
        text = found.pop(is_first)
        _record_object_change(db, bucket, key, found, size_before)
        return text
    if not isinstance(found, tuple):
        return None
    _record_change(db, bucket, key, found[1], True)
    return cast(bytes, found[0])


def list_length(db: Keyspace, key: bytes, now_ms: int, is_read: bool) -> int:
    """Return the length of a list, or NOT_HANDLED. Without `is_read`, this is not an access."""
    bucket = _bucket_of(db, key, now_ms, False)
    found: object = None if bucket is None else _list_length(bucket.values, key)
    if bucket is None or not isinstance(found, (TextList, tuple)):
        return NOT_HANDLED
    if is_read:
        db.note_access(bucket, key, db.accesses.read)
    return found.total if isinstance(found, TextList) else cast(int, found[0])


def hash_length(db: Keyspace, key: bytes, now_ms: int) -> int:
    """Return the number of fields of a hash without expired fields, or NOT_HANDLED."""
    bucket = _bucket_of(db, key, now_ms, False)
    if bucket is None:
        return NOT_HANDLED
    found = _hash_length(bucket.values, key, db.boxed(now_ms))
    if isinstance(found, Hash) and not found.has_hidden(now_ms):
        length = found.count()
    elif isinstance(found, tuple):
        length = found[0]
    else:
        return NOT_HANDLED
    db.note_access(bucket, key, db.accesses.read)
    return length


def field(db: Keyspace, key: bytes, name: bytes, now_ms: int) -> bytes | None:
    """Return a field of an inline hash, or None if the hash is not inline or lacks the field."""
    bucket = _bucket_of(db, key, now_ms, False)
    value = None if bucket is None else _field(bucket.values, key, name, db.boxed(now_ms))
    if bucket is not None and value is not None:
        db.note_access(bucket, key, db.accesses.read)
    return value


def increase_field(db: Keyspace, key: bytes, name: bytes, increment: int, now_ms: int) -> int | None:
    """Add to an existing integer in an inline hash. Return the total, or None in any other case."""
    bucket = _bucket_of(db, key, now_ms, True)
    done = None if bucket is None else _increase_field(bucket.values, key, name, increment)
    if bucket is None or done is None:
        return None
    _record_change(db, bucket, key, done[1], True)
    return done[0]


def put_field(db: Keyspace, key: bytes, name: bytes, value: bytes, now_ms: int) -> int:
    """Set a hash field. Return 1 if the field is new, 0 if it existed, or NOT_HANDLED."""
    bucket = _bucket_of(db, key, now_ms, True)
    done = None if bucket is None else _put_field(bucket.values, key, name, value)
    if bucket is None or done is None:
        return NOT_HANDLED
    _record_change(db, bucket, key, done[1], True)
    return done[0]


def add_member(db: Keyspace, key: bytes, member: bytes, now_ms: int) -> int:
    """Add a set member. Return 1 if the member is new, 0 if it existed, or NOT_HANDLED."""
    bucket = _bucket_of(db, key, now_ms, True)
    if bucket is None:
        return NOT_HANDLED
    found: object = _add_member(bucket.values, key, member)
    if isinstance(found, MemberSet) and found.table is not None:
        size_before = found.size_bytes()
        is_new = found.table.put(member, PRESENT)
        size = found.size_bytes()
        db.note_size(key, size)
        _record_change(db, bucket, key, size - size_before, is_new)
        return int(is_new)
    if not isinstance(found, tuple):
        return NOT_HANDLED
    added: int = found[0]
    _record_change(db, bucket, key, found[1], added != 0)
    return added


def put_score(db: Keyspace, key: bytes, score: bytes, member: bytes, now_ms: int) -> int:
    """Set the score of a sorted set member. Return SAME, ADDED, UPDATED or NOT_HANDLED."""
    bucket = _bucket_of(db, key, now_ms, True)
    done = None if bucket is None else _put_score(bucket.values, key, score, member)
    if bucket is None or done is None:
        return NOT_HANDLED
    _record_change(db, bucket, key, done[1], done[0] != SAME)
    return done[0]


def pop_member(db: Keyspace, key: bytes, is_lowest: bool, now_ms: int) -> tuple[bytes, float] | None:
    """Pop from a sorted set that has more than one member. Return None in any other case."""
    bucket = _bucket_of(db, key, now_ms, True)
    if bucket is None:
        return None
    found: object = _pop_member(bucket.values, key, is_lowest)
    if isinstance(found, SortedSet) and found.count() > 1:
        size_before = found.size_bytes()
        pair = found.pop(is_lowest)
        _record_object_change(db, bucket, key, found, size_before)
        return pair
    if not isinstance(found, tuple):
        return None
    _record_change(db, bucket, key, found[1], True)
    return cast("tuple[bytes, float]", found[0])


def get_bit(db: Keyspace, key: bytes, offset: int, now_ms: int) -> int:
    """Return a bit of an inline string, or NOT_HANDLED."""
    bucket = _bucket_of(db, key, now_ms, False) if offset >> 3 < INLINE_TEXT_MAX else None
    bit = None if bucket is None else _exchange_bit(bucket.values, key, offset, -1)
    if bucket is None or bit is None:
        return NOT_HANDLED
    db.note_access(bucket, key, db.accesses.read)
    return bit


def set_bit(db: Keyspace, key: bytes, offset: int, bit: int, now_ms: int) -> int:
    """Set a bit of an inline string. Return the previous bit, or NOT_HANDLED."""
    bucket = _bucket_of(db, key, now_ms, True) if offset >> 3 < INLINE_TEXT_MAX else None
    old = None if bucket is None else _exchange_bit(bucket.values, key, offset, bit)
    if bucket is None or old is None:
        return NOT_HANDLED
    _record_change(db, bucket, key, 0, old != bit)
    return old


def add_to_hyperloglog(db: Keyspace, argv: list[bytes], sparse_bytes_max: int, now_ms: int) -> int:
    """Run PFADD on a valid, growable HyperLogLog. Return the number of raised registers, or NOT_HANDLED."""
    key = argv[1]
    bucket = _bucket_of(db, key, now_ms, True)
    if bucket is None:
        return NOT_HANDLED
    found: object = _hll_add_inline(bucket.values, key, argv, 2, sparse_bytes_max)
    if isinstance(found, GrowableText) and _hll_form_of(found.buffer) >= 0:
        size_before = found.size_bytes()
        raised = _hll_add(found.writable(), argv, 2, sparse_bytes_max)
        if raised < 0:
            return NOT_HANDLED
        if raised:
            _record_object_change(db, bucket, key, found, size_before)
        else:
            _record_change(db, bucket, key, 0, False)
        return raised
    if not isinstance(found, tuple):
        return NOT_HANDLED
    raised = cast(int, found[0])
    _record_change(db, bucket, key, found[1], raised != 0)
    return raised


def _bucket_of(db: Keyspace, key: bytes, now_ms: int, is_change: bool) -> Bucket | None:
    """Return the key's bucket, prepared for a write if `is_change`. None means the key is expired or
    absent.
    """
    bucket = db.live_bucket(key, now_ms)
    if bucket is not None and is_change:
        table = db.located_table
        if db.snapshots:
            db.save_key(table, bucket, key)
        db.changing = table
    return bucket


def _record_object_change(
    db: Keyspace, bucket: Bucket, key: bytes, value: Structure | GrowableText, size_before: int
) -> None:
    size = value.size_bytes()
    if value.inline_kind():  # The value fits inline again.
        bucket.values[key] = value
    db.note_size(key, size)
    _record_change(db, bucket, key, size - size_before, True)


def _record_change(db: Keyspace, bucket: Bucket, key: bytes, growth: int, has_changed: bool) -> None:
    db.note_access(bucket, key, db.accesses.write if has_changed else db.accesses.use)
    if has_changed:
        if growth:
            db.value_bytes += growth
            db.changing.content_bytes += growth
        db.changes += 1
        if db.listeners:
            db.notify_key_changed(key)
