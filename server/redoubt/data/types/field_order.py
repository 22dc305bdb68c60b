"""Orders the fields of a hash table by expiry time, without a second copy of their names.

The entry of a field holds its expiry time. A `ScoreIndex` has that time as a score, with five bytes of the
field's hash as the member. This fingerprint leads back to the entry. Fields with the same time and the same
fingerprint have equal, neighboring entries in the index.
"""

from __future__ import annotations

from typing import Final

from redoubt.data.native.buckets.entries import expiring_keys, fingerprint_of
from redoubt.data.native.sorted_sets.score_index import ScoreIndex
from redoubt.data.types.element_table import ELEMENTS_AT_ONCE, ElementTable

# A score is a double, which represents every millisecond of the next 142,000 years exactly.
EXACT_MS_MAX: Final = 1 << 52
# Valkey accepts any 64-bit time, and a later time would round up to 2 ** 63.
ROUNDED_MS_MAX: Final = (1 << 63) - 1024
# The memory of one field's expiry time in the table and in the index, at most.
FIELD_TTL_BYTES: Final = 32
# Bound once, because compiled code would otherwise look up a kernel's attribute on every call.
_fingerprint_of: Final = fingerprint_of
_add: Final = ScoreIndex.add
_at: Final = ScoreIndex.at
_move: Final = ScoreIndex.move
_remove: Final = ScoreIndex.remove


def exact_ms(due_ms: int) -> int:
    """Round an expiry time to a value that a score represents."""
    return due_ms if due_ms <= EXACT_MS_MAX else int(float(min(due_ms, ROUNDED_MS_MAX)))


def reorder(order: ScoreIndex, field: bytes, old_ms: int, due_ms: int) -> None:
    """Follow a change of a field's expiry time, where 0 means no TTL."""
    if old_ms == due_ms:
        return
    fingerprint = _fingerprint_of(field)
    if not old_ms:
        _add(order, float(due_ms), fingerprint)
    elif due_ms:
        _move(order, float(old_ms), float(due_ms), fingerprint)
    else:
        _remove(order, float(old_ms), fingerprint)


def due_at(order: ScoreIndex, rank: int) -> int:
    """Return the expiry time with a rank, or 0 if fewer fields have a TTL."""
    return int(_at(order, rank)[1]) if rank < len(order) else 0


def count_due(order: ScoreIndex, now_ms: int) -> int:
    """Count the fields that expired before `now_ms`."""
    return order.rank_of(float(now_ms), b"")


def timed_fields(order: ScoreIndex, table: ElementTable, first: int, past: int) -> list[tuple[int, bytes]]:
    """Return the times and the names of the fields with the ranks [first, past)."""
    found: list[tuple[int, bytes]] = []
    past = min(past, len(order))
    for fingerprint, score in order.pairs(min(first, past), past):
        fields = expiring_keys(table.buckets, fingerprint, int(score))
        equal_before = first + len(found) - order.rank_of(score, fingerprint) if len(fields) > 1 else 0
        found.append((int(score), fields[equal_before]))
    return found


def copy_of_order(order: ScoreIndex) -> ScoreIndex:
    """Return an order that changes independently of this one."""
    clone = ScoreIndex()
    for first in range(0, len(order), ELEMENTS_AT_ONCE):
        for fingerprint, score in order.pairs(first, min(first + ELEMENTS_AT_ONCE, len(order))):
            _add(clone, score, fingerprint)
    return clone
