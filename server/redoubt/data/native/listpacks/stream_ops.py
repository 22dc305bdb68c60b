"""The hot operations on stream IDs and nodes. The compiled server uses `stream_ops.pyx` instead.

`redoubt.data.encodings.stream_node` describes the node format. Each function makes one pass over one node. A
node that was loaded without deep validation may be corrupt. The kernel then raises IndexError.
"""

from __future__ import annotations

from typing import Any

from redoubt.data.encodings import stream_node
from redoubt.data.encodings.stream_id import parse_id, text_of
from redoubt.data.encodings.stream_node import NodeReader


def format_id(entry_id: int) -> bytes:
    """Format an ID as `<ms>-<sequence>`."""
    return text_of(entry_id)


def read_id(text: bytes, missing_sequence: int) -> int | None:
    """Parse `<ms>-<sequence>`, or `<ms>` with the default `missing_sequence`. Return None if invalid."""
    return parse_id(text, missing_sequence)


def new_node(items: list[bytes]) -> bytes:
    """Return a node with one entry, which has the node's ID. `items` alternates fields and values."""
    return stream_node.appended(stream_node.empty_node(items), 0, 0, items)


def with_entry(
    pack: bytes, node_id: int, entry_id: int, items: list[bytes], bytes_max: int, entries_max: int
) -> bytes | None:
    """Return the node with an entry appended, or None if the node is full.

    The rule is Redis's, so node boundaries match. An `entries_max` of 0 means unlimited.
    """
    if len(pack) + sum(map(len, items)) >= bytes_max:
        return None
    if 0 < entries_max <= stream_node.live_count(pack) + stream_node.deleted_count(pack):
        return None
    return stream_node.appended(pack, node_id, entry_id, items)


def without_entries(pack: bytes, node_id: int, first: int, last: int, count: int) -> bytes:
    """Return the node with up to `count` (0 for all) entries from `first` to `last` flagged as deleted."""
    reader = NodeReader(pack, node_id)
    positions: list[int] = []
    while (not count or len(positions) < count) and reader.next() and reader.entry_id <= last:
        if reader.entry_id >= first:
            positions.append(reader.entry_at)
    return stream_node.with_deleted(pack, positions) if positions else pack


def last_node_id(pack: bytes, node_id: int) -> int:
    """Return the ID of the node's last entry, even if that entry is deleted."""
    return stream_node.last_id(pack, node_id)


def read_entries(
    pack: bytes,
    node_id: int,
    first: int,
    last: int,
    count: int,
    is_reversed: bool,
    ids: list[int] | None,
    replies: list[Any] | None,
) -> bool:
    """Collect the live entries from `first` to `last`. Return whether to continue with the next node.

    `ids` receives each ID, and `replies` receives each entry as `[ID, [field, value, ...]]`. Reading stops
    when a list has `count` items, unless `count` is 0.
    """
    reader = NodeReader(pack, node_id, is_reversed)
    while reader.previous() if is_reversed else reader.next():
        if not first <= reader.entry_id <= last:
            if (reader.entry_id < first) == is_reversed:
                return False
            continue
        if ids is not None:
            ids.append(reader.entry_id)
        if replies is not None:
            replies.append([text_of(reader.entry_id), reader.items()])
        if count and count in (len(ids or ()), len(replies or ())):
            return False
    return True
