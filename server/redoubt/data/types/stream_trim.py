"""Stream trimming for XADD and XTRIM.

An approximate trim (`~`) removes only whole nodes, which is cheap. Its result depends on the node boundaries,
so it is propagated as an exact trim. An exact trim also deletes entries from the first remaining node.

With DELREF or ACKED, a trim examines each entry, and `~` only enables the limit. As in Redis, such a trim
ends with the first node that the threshold does not cover completely, even if ACKED has kept entries.

Source: Redis `src/t_stream.c` of 7.2 (streamTrim), and the behavior of Redis 8.8.
"""

from __future__ import annotations

from typing import Final

from mypy_extensions import mypyc_attr

from redoubt.data.encodings import stream_node
from redoubt.data.encodings.stream_id import ID_MAX
from redoubt.data.native.listpacks import stream_ops
from redoubt.data.types.element_table import ELEMENTS_AT_ONCE
from redoubt.data.types.stream import Stream

# How a deletion treats the consumer groups' references to an entry.
KEEP_REFERENCES: Final = 0  # KEEPREF: the entry stays in the pending entries lists.
DELETE_REFERENCES: Final = 1  # DELREF: the caller removes the entry from those lists.
ONLY_ACKNOWLEDGED: Final = 2  # ACKED: an entry stays until every group has read and acknowledged the entry.

_last_node_id: Final = stream_ops.last_node_id


@mypyc_attr(acyclic=True)
class Trim:
    """A trim request, by MAXLEN or MINID."""

    def __init__(self, is_by_length: bool, threshold: int, is_approximate: bool) -> None:
        self.is_by_length = is_by_length
        self.threshold = threshold  # The maximum length, or the lowest ID to keep.
        self.is_approximate = is_approximate
        # The maximum number of entries to remove. 0 means unlimited.
        self.limit = 0
        # The progress of `apply_by_entry`. `nodes_left` is 0 unless the trim has to continue.
        self.removed_count = 0
        self.nodes_left = 0

    def apply(self, stream: Stream) -> int:
        """Trim the stream and return the number of removed entries. Call `Keyspace.begin_change` first."""
        node_index = stream.first_node
        length_before = stream.length
        while self._may_visit(stream, node_index, length_before) and self._takes_whole(stream, node_index):
            stream.length -= stream_node.live_count(stream.packs[node_index])
            node_index += 1
        is_exact = node_index < len(stream.packs) and not self.is_approximate
        if node_index > stream.first_node:
            stream.remove_nodes(stream.first_node, node_index)
        if is_exact:
            self._trim_first_node(stream)
        if stream.length != length_before:
            stream.find_first()
        return length_before - stream.length

    def apply_by_entry(self, stream: Stream, keeps_referenced: bool) -> list[int]:
        """Trim the stream for DELREF or ACKED, and return the removed IDs. Repeat while `nodes_left`."""
        removed: list[int] = []
        length_before = stream.length + self.removed_count
        # No entry after this ID can be acknowledged by all groups.
        last_id = ID_MAX
        if keeps_referenced and stream.groups:
            last_id = min([group.last_id for group in stream.groups.values()])
        node_index = len(stream.packs) - self.nodes_left if self.nodes_left else stream.first_node
        self.nodes_left = 0
        while self._may_visit(stream, node_index, length_before) and stream.node_ids[node_index] <= last_id:
            if len(removed) >= ELEMENTS_AT_ONCE:
                self.nodes_left = len(stream.packs) - node_index
                break
            is_whole = self._takes_whole(stream, node_index)
            self._trim_node(stream, node_index, keeps_referenced, removed)
            if not is_whole:
                break
            if stream_node.live_count(stream.packs[node_index]):
                node_index += 1
            else:
                following = len(stream.packs) - node_index - 1
                stream.remove_nodes(node_index, node_index + 1)
                node_index = len(stream.packs) - following
        self.removed_count += len(removed)
        if removed:
            stream.find_first()
        return removed

    def _may_visit(self, stream: Stream, node_index: int, length_before: int) -> bool:
        """Return whether the node exists, the stream is still too long, and the limit allows the node."""
        if node_index >= len(stream.packs) or (self.is_by_length and stream.length <= self.threshold):
            return False
        removed = length_before - stream.length
        return not self.limit or removed + stream_node.live_count(stream.packs[node_index]) <= self.limit

    def _takes_whole(self, stream: Stream, node_index: int) -> bool:
        pack = stream.packs[node_index]
        if self.is_by_length:
            return stream.length - stream_node.live_count(pack) >= self.threshold
        return _last_node_id(pack, stream.node_ids[node_index]) < self.threshold

    def _trim_first_node(self, stream: Stream) -> None:
        """Flag the excess entries of the first node as deleted."""
        if self.is_by_length:
            if stream.length > self.threshold:
                stream.delete_in_node(stream.first_node, 0, ID_MAX, stream.length - self.threshold)
        elif self.threshold:
            stream.delete_in_node(stream.first_node, 0, self.threshold - 1, 0)

    def _trim_node(self, stream: Stream, node_index: int, keeps_referenced: bool, removed: list[int]) -> None:
        """Flag the removable entries of a node as deleted, and append their IDs to `removed`."""
        ids: list[int] = []
        pack, node_id = stream.packs[node_index], stream.node_ids[node_index]
        stream_ops.read_entries(pack, node_id, 0, ID_MAX, 0, False, ids, None)
        run = 0  # The number of adjacent entries at the end of `removed` that are not flagged yet.
        for entry_id in ids:
            if stream.length - run <= self.threshold if self.is_by_length else entry_id >= self.threshold:
                break
            if not keeps_referenced or not stream.is_referenced(entry_id):
                removed.append(entry_id)
                run += 1
            elif run:
                stream.delete_in_node(node_index, removed[-run], removed[-1], 0)
                run = 0
        if run:
            stream.delete_in_node(node_index, removed[-run], removed[-1], 0)
