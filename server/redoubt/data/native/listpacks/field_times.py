"""The expiry times of a hash whose fields are in a listpack.

`times` is a string beside the listpack. The position of a time identifies its field, so no name is repeated:

    earliest  8 bytes: the earliest time in milliseconds, or 0 if no field has a TTL
    width     1 byte: the size of each distance
    distances for each field, 0 for no TTL, or else 1 + its distance from the earliest time

The distances end with the last field that has a TTL, so adding a field does not change `times`. Fields that
expire together take one byte each, and times within 49 days take four.
"""

from __future__ import annotations

from redoubt.data.encodings import listpack
from redoubt.data.encodings.integers import parse_integer
from redoubt.data.native.listpacks import listpack_batch, listpack_ops

# The times of a hash in which no field has a TTL. Not Final, see `entries.py`.
NO_TIMES = bytes(8) + b"\x01"


def earliest_of(times: bytes) -> int:
    """Return the earliest expiry time, or 0."""
    return int.from_bytes(times[:8], "little")


def due_times(times: bytes) -> list[int]:
    """Return the expiry time or 0 for each field, up to the last field with a TTL."""
    base, width = earliest_of(times) - 1, times[8]
    distances = [int.from_bytes(times[at : at + width], "little") for at in range(9, len(times), width)]
    return [distance and base + distance for distance in distances]


def times_of(dues: list[int]) -> bytes:
    """Encode the expiry time or 0 of each field."""
    count = max([place + 1 for place, due_ms in enumerate(dues) if due_ms], default=0)
    earliest_ms = min(filter(None, dues), default=0)
    distances = [due_ms and due_ms - earliest_ms + 1 for due_ms in dues[:count]]
    width = (max(distances, default=1).bit_length() + 7) // 8
    head = earliest_ms.to_bytes(8, "little") + bytes([width])
    return head + b"".join([distance.to_bytes(width, "little") for distance in distances])


def due_of(pack: bytes, times: bytes, field: bytes) -> int:
    """Return the expiry time of a field, or 0."""
    fields, dues = _columns(pack, times)
    return dues[fields.index(field)] if field in fields else 0


def with_due(pack: bytes, times: bytes, names: list[bytes], due_ms: int) -> bytes:
    """Return the times after giving an expiry time, or 0 for none, to those of the fields that exist."""
    fields, dues = _columns(pack, times)
    for name in names:
        if name in fields:
            dues[fields.index(name)] = due_ms
    return times_of(dues)


def without_fields(pack: bytes, times: bytes, names: list[bytes]) -> tuple[bytes, bytes]:
    """Return the listpack and the times after removing those of the fields that exist."""
    fields, dues = _columns(pack, times)
    for name in names:
        if name in fields:
            del dues[fields.index(name)]
            fields.remove(name)
    return listpack_batch.without(pack, names, 2), times_of(dues)


def joined(pack: bytes, times: bytes) -> bytes:
    """Return Redis's listpack of field, value and time, ordered by time. Fields without a TTL come last."""
    words, dues = listpack_ops.texts(pack), _columns(pack, times)[1]
    order = sorted(range(len(dues)), key=lambda at: dues[at] or 1 << 63)
    return listpack.build([word for at in order for word in (*words[2 * at : 2 * at + 2], b"%d" % dues[at])])


def separated(triples: bytes) -> tuple[bytes, bytes] | None:
    """Undo `joined` for an untrusted listpack. Return None if a triple is incomplete or a time is invalid."""
    words = listpack_ops.texts(triples) if listpack.is_valid(triples) else []
    dues = [due_ms for due_ms in map(parse_integer, words[2::3]) if due_ms is not None and due_ms >= 0]
    if not words or 3 * len(dues) != len(words):
        return None
    del words[2::3]
    return listpack.build(words), times_of(dues)


def _columns(pack: bytes, times: bytes) -> tuple[list[bytes], list[int]]:
    fields, dues = listpack_batch.column(pack, False), due_times(times)
    return fields, dues + [0] * (len(fields) - len(dues))
