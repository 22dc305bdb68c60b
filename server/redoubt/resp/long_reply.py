"""Builds an aggregate reply in portions, so that its elements never all exist as objects.

An object takes about 50 bytes more than its encoding, and would live until the whole reply is encoded. A
`LongReply` therefore encodes its items whenever a portion is full. A reply of less than one portion stays a
plain list. Handlers use the subclass `redoubt.commands.reply_size.CheckedReply`, which also asks the memory
budget:

    reply = CheckedReply(ctx)
    for bucket in table.buckets:
        reply.extend(names_of(bucket))
    return reply.as_set()
"""

from __future__ import annotations

from typing import Any, Final

from redoubt.resp.encoder import encode_items
from redoubt.resp.reply_types import FlatMap, Pieces, Reply, SetReply

PORTION_ITEMS: Final = 1024
# Items whose sizes are known also end a portion at this size.
PORTION_BYTES: Final = 64 * 1024


class LongReply:
    """The items of one array, set or map. The items of a map alternate between keys and values."""

    def __init__(self, resp: int) -> None:
        self.resp = resp
        self.encoded_count = 0
        self.encoded_bytes = 0
        self.pieces: list[bytes] | None = None
        self._items: list[Any] = []
        self._item_bytes = 0

    def count(self) -> int:
        return self.encoded_count + len(self._items)

    def add(self, item: object, size_bytes: int = 0) -> None:
        """Append an item. Pass its size if it may be large."""
        self._items.append(item)
        self._item_bytes += size_bytes
        if self._item_bytes > PORTION_BYTES or len(self._items) >= PORTION_ITEMS:
            self.end_portion()

    def add_text(self, text: bytes | None) -> None:
        self.add(text, 0 if text is None else len(text))

    def add_pair(self, first: object, second: object, size_bytes: int = 0) -> None:
        """Append two items in RESP2, and one nested pair in RESP3, as `Pairs` does."""
        if self.resp == 2:
            self._items.append(first)
            self.add(second, size_bytes)
        else:
            self.add([first, second], size_bytes)

    def extend(self, items: list[Any], size_bytes: int = 0) -> None:
        """Append up to about one portion of items."""
        self._items.extend(items)
        self._item_bytes += size_bytes
        if self._item_bytes > PORTION_BYTES or len(self._items) >= PORTION_ITEMS:
            self.end_portion()

    def take(self, items: list[Any]) -> None:
        """Move any number of items out of a list, so that each portion is freed when it is encoded."""
        items.reverse()
        while items:
            self.add(items.pop())

    def end_portion(self) -> None:
        """Encode and free the items since the last portion."""
        if self.pieces is None:
            self.pieces = [b""]  # The place of the header.
        self.encoded_bytes += encode_items(self._items, self.resp, self.pieces)
        self.encoded_count += len(self._items)
        self._items = []
        self._item_bytes = 0

    def as_array(self) -> Reply:
        return self._items if self.pieces is None else self._finish(b"*", 1)

    def as_set(self) -> Reply:
        return SetReply(self._items) if self.pieces is None else self._finish(b"~", 1)

    def as_map(self) -> Reply:
        return FlatMap(self._items) if self.pieces is None else self._finish(b"%", 2)

    def _finish(self, mark: bytes, width: int) -> Pieces:
        """Add the header. In RESP3, it has this mark and counts groups of `width` items."""
        self.end_portion()
        assert self.pieces is not None
        count = self.encoded_count
        header = b"*%d\r\n" % count if self.resp == 2 else mark + b"%d\r\n" % (count // width)
        self.pieces[0] = header
        return Pieces(self.pieces, len(header) + self.encoded_bytes)
