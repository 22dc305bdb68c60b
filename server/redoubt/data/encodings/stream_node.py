"""Redis's stream node format: about a hundred entries in one immutable listpack.

A node starts with a header, which the entries follow:

    live entries | deleted entries | number of fields | field ... | 0
    flags | ms | sequence | (number of fields | field and value in turn) or values only | element count

A node's ID is the ID of its first entry, and each entry stores the difference. An entry with the same fields
as the header stores only its values. A deleted entry stays in place with a flag. The trailing element count
allows reverse traversal.

Each change returns a new listpack. A node from an external source must pass `is_valid_node` first.

Source: Redis `src/t_stream.c` (streamAppendItem, streamIteratorGetID).
"""

from __future__ import annotations

from typing import Final

from redoubt.data.encodings import listpack
from redoubt.data.encodings.listpack import (
    COUNT_UNKNOWN,
    FIRST,
    encode,
    encode_integer,
    integer_at,
    next_entry,
)
from redoubt.data.encodings.stream_id import (
    SEQUENCE_BITS,
    SEQUENCE_MAX,
    make_id,
    milliseconds_of,
    sequence_of,
)

FLAG_DELETED: Final = 1
FLAG_SAME_FIELDS: Final = 2
# The flags and the two ID differences.
ELEMENTS_BEFORE_FIELDS: Final = 3
# Smaller differences need no wrapping.
_SMALL: Final = 1 << 62

_ZERO: Final = encode_integer(0)
_SAME_FIELDS: Final = encode_integer(FLAG_SAME_FIELDS)


def empty_node(items: list[bytes]) -> bytes:
    """Return an empty node whose header has the fields of `items`, which alternates fields and values."""
    fields = [encode(field) for field in items[::2]]
    head = [_ZERO, _ZERO, encode_integer(len(fields)), *fields, _ZERO]
    return listpack.assemble(b"".join(head), len(head))


def live_count(pack: bytes) -> int:
    """Count the entries that are not deleted."""
    return integer_at(pack, FIRST)


def deleted_count(pack: bytes) -> int:
    """Count the entries that are flagged as deleted."""
    return integer_at(pack, next_entry(pack, FIRST))


def appended(pack: bytes, node_id: int, entry_id: int, items: list[bytes]) -> bytes:
    """Return the node with an entry appended. `items` alternates fields and values."""
    deleted_at = next_entry(pack, FIRST)
    rest_at = next_entry(pack, deleted_at)
    field_count = integer_at(pack, rest_at)
    fields_at = next_entry(pack, rest_at)
    count = len(items) // 2
    is_same = False
    if count == field_count:
        # Encodings are self-delimiting, so equal bytes mean equal fields.
        is_same = pack.startswith(b"".join([encode(field) for field in items[::2]]), fields_at)
    elements = [
        _SAME_FIELDS if is_same else _ZERO,
        encode_integer(_signed(milliseconds_of(entry_id) - milliseconds_of(node_id))),
        encode_integer(_signed(sequence_of(entry_id) - sequence_of(node_id))),
    ]
    if is_same:
        elements.extend([encode(value) for value in items[1::2]])
    else:
        elements.append(encode_integer(count))
        elements.extend([encode(text) for text in items])
    elements.append(encode_integer(len(elements)))
    live = integer_at(pack, FIRST) + 1
    return _recounted(pack, rest_at, live, integer_at(pack, deleted_at), elements)


def with_deleted(pack: bytes, entries: list[int]) -> bytes:
    """Return the node with the entries at these positions flagged as deleted. The entries must be live."""
    pieces: list[bytes] = []
    done = 0
    for at in entries:
        # The flags are a small integer, which is encoded as the byte itself.
        pieces.append(pack[done:at])
        pieces.append(bytes([pack[at] | FLAG_DELETED]))
        done = at + 1
    pieces.append(pack[done:])
    count = len(entries)
    rest_at = next_entry(pack, next_entry(pack, FIRST))
    return _recounted(b"".join(pieces), rest_at, live_count(pack) - count, deleted_count(pack) + count, [])


def last_id(pack: bytes, node_id: int) -> int:
    """Return the ID of the last entry, even if deleted. The node must have an entry."""
    at = listpack.previous_entry(pack, len(pack) - 1)
    for _ in range(integer_at(pack, at)):
        at = listpack.previous_entry(pack, at)
    return _id_at(pack, next_entry(pack, at), node_id)


class NodeReader:
    """Iterates over the live entries of a node, in one direction."""

    def __init__(self, pack: bytes, node_id: int, is_reversed: bool = False) -> None:
        self.pack = pack
        self.node_id = node_id
        # The current entry.
        self.entry_id = 0
        self.entry_at = 0
        self.is_same = False
        at = next_entry(pack, next_entry(pack, FIRST))
        self.field_count = integer_at(pack, at)
        self.fields_at = next_entry(pack, at)
        self._past = len(pack) - 1
        # The start of the next entry, or in reverse the end of the previous entry.
        self._edge = self._past
        self._content_at = 0
        if not is_reversed:
            at = self.fields_at
            for _ in range(self.field_count + 1):
                at = next_entry(pack, at)
            self._edge = at

    def next(self) -> bool:
        """Advance to the next entry. Return False at the end."""
        while self._edge < self._past:
            at = self._edge
            flags = self._read_head(at)
            count = self.field_count
            if not self.is_same:
                count = 1 + 2 * integer_at(self.pack, self._content_at)
            end = self._content_at
            for _ in range(count + 1):
                end = next_entry(self.pack, end)
            self._edge = end
            if not flags & FLAG_DELETED:
                return True
        return False

    def previous(self) -> bool:
        """Move to the previous entry. Return False at the start."""
        pack = self.pack
        while True:
            at = listpack.previous_entry(pack, self._edge)
            elements = integer_at(pack, at)
            if elements == 0:  # The terminator of the node's header.
                return False
            for _ in range(elements):
                at = listpack.previous_entry(pack, at)
            self._edge = at
            if not self._read_head(at) & FLAG_DELETED:
                return True

    def items(self) -> list[bytes]:
        """Return the current entry's fields and values, alternating."""
        return [listpack.text_at(self.pack, at) for at in self.item_positions()]

    def item_positions(self) -> list[int]:
        """Return where the listpack has the `items`."""
        pack = self.pack
        at = self._content_at
        found: list[int] = []
        if self.is_same:
            field_at = self.fields_at
            for _ in range(self.field_count):
                found.append(field_at)
                found.append(at)
                field_at, at = next_entry(pack, field_at), next_entry(pack, at)
            return found
        count = 2 * integer_at(pack, at)
        for _ in range(count):
            at = next_entry(pack, at)
            found.append(at)
        return found

    def _read_head(self, at: int) -> int:
        """Make the entry at `at` current and return its flags."""
        flags = integer_at(self.pack, at)
        self.entry_at = at
        self.is_same = flags & FLAG_SAME_FIELDS != 0
        at = next_entry(self.pack, at)
        self.entry_id = _id_at(self.pack, at, self.node_id)
        self._content_at = next_entry(self.pack, next_entry(self.pack, at))
        return flags


def is_valid_node(pack: bytes, node_id: int, is_deep: bool = True) -> bool:
    """Validate the counts of an untrusted node. With `is_deep`, also validate the entries and their order."""
    is_deep = is_deep or not listpack.is_framed(pack)
    if is_deep and not listpack.is_valid(pack):
        return False
    walk = _Walk(pack)
    live = walk.integer()
    deleted = walk.integer()
    field_count = walk.integer()
    if not is_deep:
        return live >= 0 and deleted >= 0 and field_count >= 0 and not walk.is_broken
    if not walk.skip(field_count) or walk.integer() != 0 or live < 0 or deleted < 0:
        return False
    before = node_id - 1
    is_empty = not walk.has_more()
    while walk.has_more():
        flags = walk.integer()
        milliseconds = walk.integer()
        sequence = walk.integer()
        is_same = flags & FLAG_SAME_FIELDS != 0
        count = field_count if is_same else walk.integer()
        elements = ELEMENTS_BEFORE_FIELDS + (count if is_same else 1 + 2 * count)
        entry_id = make_id(milliseconds_of(node_id) + milliseconds, sequence_of(node_id) + sequence)
        if count < 1 or not walk.skip(count if is_same else 2 * count) or walk.integer() != elements:
            return False
        if not 0 <= flags <= 3 or entry_id <= before or walk.is_broken:
            return False
        # XSETID can lower the last ID below a deleted entry, so only live entries bound the next ID.
        if flags & FLAG_DELETED:
            deleted -= 1
        else:
            before = entry_id
            live -= 1
    return live == 0 and deleted == 0 and not is_empty and not walk.is_broken


class _Walk:
    """A checked reader for a valid listpack that may not be a valid node."""

    def __init__(self, pack: bytes) -> None:
        self.pack = pack
        self.at = FIRST
        self.past = len(pack) - 1
        self.is_broken = False

    def has_more(self) -> bool:
        return self.at < self.past and not self.is_broken

    def integer(self) -> int:
        """Read an integer. If there is none, set `is_broken` and return -1."""
        if self.at >= self.past or not listpack.is_integer_at(self.pack, self.at):
            self.is_broken = True
            return -1
        number = integer_at(self.pack, self.at)
        self.at = next_entry(self.pack, self.at)
        return number

    def skip(self, count: int) -> bool:
        """Skip `count` elements. Return False if there are too few."""
        if count < 0 or count > self.past - self.at:
            return False
        for _ in range(count):
            if self.at >= self.past:
                return False
            self.at = next_entry(self.pack, self.at)
        return True


def _recounted(pack: bytes, rest_at: int, live: int, deleted: int, added: list[bytes]) -> bytes:
    """Return the node with new entry counts and with `added` appended. The old counts end at `rest_at`."""
    count = pack[4] | pack[5] << 8
    if count != COUNT_UNKNOWN:
        count += len(added)
    # Join once, because every change copies the whole node.
    tail = b"".join(added)
    counts = encode_integer(live) + encode_integer(deleted)
    size = FIRST + len(counts) + len(pack) - rest_at + len(tail)
    head = size.to_bytes(4, "little") + min(count, COUNT_UNKNOWN).to_bytes(2, "little")
    return b"".join([head, counts, pack[rest_at:-1], tail, b"\xff"])


def _id_at(pack: bytes, at: int, node_id: int) -> int:
    """Return the ID whose differences start at `at`."""
    milliseconds = integer_at(pack, at)
    sequence = integer_at(pack, next_entry(pack, at))
    if milliseconds == 0:
        return node_id & ~SEQUENCE_MAX | (node_id + sequence) & SEQUENCE_MAX
    return make_id((node_id >> SEQUENCE_BITS) + milliseconds, (node_id & SEQUENCE_MAX) + sequence)


def _signed(number: int) -> int:
    """Wrap a difference to the signed 64-bit integer that is stored."""
    if -_SMALL < number < _SMALL:
        return number
    number &= SEQUENCE_MAX
    return number - (1 << SEQUENCE_BITS) if number >> SEQUENCE_BITS - 1 else number
