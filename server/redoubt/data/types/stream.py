"""The stream type: entries with ascending IDs in listpack nodes, and consumer groups.

Nodes are limited by stream-node-max-bytes and stream-node-max-entries, and are found by binary search over
their IDs. Deletion sets a flag, and a node without live entries is removed. An empty stream still exists,
because its counters and groups are part of the value.

Removing the oldest node would shift the node lists. A long stream therefore leaves vacant slots before
`first_node`, and removes many slots at once.

`last_id` never decreases, `entries_added` counts all entries ever added, and `max_deleted_id` is the highest
ID that XDEL removed. These counters give a group's lag without counting entries, unless an entry ahead of the
group was deleted. Counters saturate at 63 bits.

Source: `src/t_stream.c` of Redis 7.2.
"""

from __future__ import annotations

from bisect import bisect_right
from typing import Any, Final

from redoubt.data.encodings import stream_node
from redoubt.data.encodings.back_lengths import has_disputed_entry
from redoubt.data.encodings.stream_id import ID_MAX, SEQUENCE_BITS, milliseconds_of, sequence_of
from redoubt.data.native.listpacks import stream_ops
from redoubt.data.native.memory.gc_tracking import untracked
from redoubt.data.native.memory.list_growth import grown
from redoubt.data.storage.limits import Limits
from redoubt.data.storage.sizes import size_of_bytes
from redoubt.data.types.digest import DIGESTED_AT_ONCE, OBJECT_STREAM, Digest
from redoubt.data.types.snapshot_views import PACKS_AT_ONCE, ChunkView
from redoubt.data.types.stream_group import READ_UNKNOWN, Group, GroupSizes, saturated
from redoubt.data.types.stream_producers import Producers
from redoubt.data.types.value import STRUCTURE_BYTES, SnapshotView, Structure, Value

# The lists, counters and group map of an empty stream (measured).
STREAM_BYTES: Final = 400
# A node's ID and its slots in two lists, excluding the listpack.
NODE_BYTES: Final = 64
# Applies if stream-node-max-bytes is 0. Redis allows 1 GiB, but here every change copies the node.
NODE_BYTES_MAX: Final = 1 << 16
# Shifting fewer nodes takes less than a microsecond.
SHIFTED_NODES_MAX: Final = 1024
# At most one slot in this many is vacant.
VACANCY_RATIO: Final = 16

_bisect_right: Final = bisect_right
_new_node: Final = stream_ops.new_node
_read_entries: Final = stream_ops.read_entries
_with_entry: Final = stream_ops.with_entry
_without_entries: Final = stream_ops.without_entries


class StreamEntry:
    """A decoded entry. `items` alternates fields and values."""

    def __init__(self, entry_id: int, items: list[bytes]) -> None:
        self.entry_id = entry_id
        self.items = items


class Stream(Structure):
    """An append-only log of entries, with its consumer groups."""

    def __init__(self) -> None:
        # The nodes in order, and the first ID of each.
        self.packs: list[bytes] = untracked([])
        self.node_ids: list[int] = untracked([])
        self.first_node = 0
        self.bytes_of_packs = 0
        self.length = 0
        self.last_id = 0
        self.first_id = 0  # The first live entry, or 0.
        self.max_deleted_id = 0
        self.entries_added = 0
        self.groups: dict[bytes, Group] = {}
        self.group_sizes = GroupSizes()
        # None until XCFGSET or an idempotent XADD.
        self.producers: Producers | None = None
        self.views: list[ChunkView] | None = None

    def type_name(self) -> bytes:
        return b"stream"

    def encoding_name(self) -> bytes:
        return b"stream"

    def free_some(self, pieces: int) -> bool:
        del self.packs[-pieces:]
        del self.node_ids[-pieces:]
        if self.producers is not None and self.producers.free_some(pieces):
            return True
        return len(self.packs) > 0 or any(group.free_some() for group in self.groups.values())

    def size_bytes(self) -> int:
        nodes = self.bytes_of_packs + NODE_BYTES * self.node_count()
        producers = 0 if self.producers is None else self.producers.size_bytes
        return STRUCTURE_BYTES + STREAM_BYTES + nodes + self.group_sizes.size_bytes + producers

    def count(self) -> int:
        """Return the number of entries, which may be 0."""
        return self.length

    def copy(self) -> Stream:
        self.compact()
        clone = self.without_nodes()
        clone.packs.extend(self.packs)
        clone.node_ids.extend(self.node_ids)
        clone.bytes_of_packs = self.bytes_of_packs
        return clone

    def add_to_digest(self, digest: Digest) -> None:
        digest.mix_type(OBJECT_STREAM)
        first = 0
        while first <= ID_MAX and (entries := self.range(first, ID_MAX, DIGESTED_AT_ONCE)):
            for entry in entries:
                digest.mix(b"%d.%d" % (milliseconds_of(entry.entry_id), sequence_of(entry.entry_id)))
                for word in entry.items:
                    digest.mix(word)
            first = entries[-1].entry_id + 1

    def snapshot_view(self) -> SnapshotView:
        self.compact()
        if len(self.packs) <= PACKS_AT_ONCE:
            return StreamView(self.copy(), False)
        view = StreamView(self, True)
        self.views = [*(self.views or []), view]
        return view

    def open_views(self) -> list[SnapshotView]:
        return list(self.views or [])

    def close_view(self, view: SnapshotView) -> None:
        self.views = [other for other in self.views or [] if other is not view] or None

    def without_nodes(self) -> Stream:
        """Return a copy of the counters, the groups and the producers."""
        clone = Stream()
        clone.length = self.length
        clone.last_id = self.last_id
        clone.first_id = self.first_id
        clone.max_deleted_id = self.max_deleted_id
        clone.entries_added = self.entries_added
        clone.producers = None if self.producers is None else self.producers.copy()
        for name, group in self.groups.items():
            clone.groups[name] = group.copy(clone.group_sizes)
            clone.group_sizes.size_bytes += size_of_bytes(name)
        return clone

    # Entries.

    def next_id(self, now_ms: int) -> int:
        """Return the next auto-generated ID. The result exceeds ID_MAX if the IDs are exhausted."""
        if now_ms > milliseconds_of(self.last_id):
            return now_ms << SEQUENCE_BITS
        return self.last_id + 1

    def append(self, entry_id: int, items: list[bytes], limits: Limits) -> None:
        """Add an entry, whose id must be higher than `last_id`."""
        node_index = len(self.packs) - 1
        pack: bytes | None = None
        if node_index >= 0:
            bytes_max = limits.stream_bytes or NODE_BYTES_MAX
            node_id = self.node_ids[node_index]
            pack = _with_entry(
                self.packs[node_index], node_id, entry_id, items, bytes_max, limits.stream_entries
            )
        if pack is None:
            self.take_node(entry_id, _new_node(items))
        else:
            self.replace_node(node_index, pack)
        self.length += 1
        self.entries_added = saturated(self.entries_added + 1)
        self.last_id = entry_id
        if self.length == 1:
            self.first_id = entry_id

    def set_last_id(self, last_id: int) -> None:
        """Set the last ID, which must not be below a live entry."""
        self.last_id = last_id
        # Nodes above that ID have only deleted entries. A new entry must not be below the ID of its node.
        while self.node_count() and self.node_ids[-1] > last_id:
            self.remove_nodes(len(self.packs) - 1, len(self.packs))

    def has(self, entry_id: int) -> bool:
        """Return whether a live entry has this ID."""
        return len(self.ids(entry_id, entry_id, 1)) > 0

    def ids(self, first: int, last: int, count: int, is_reversed: bool = False) -> list[int]:
        """Return the IDs of up to `count` (0 for all) entries from `first` to `last` inclusive."""
        ids: list[int] = []
        self.read(first, last, count, is_reversed, ids, None)
        return ids

    def replies(self, first: int, last: int, count: int, is_reversed: bool = False) -> list[Any]:
        """Return the same entries as `ids`, each as `[ID, [field, value, ...]]`."""
        replies: list[Any] = []
        self.read(first, last, count, is_reversed, None, replies)
        return replies

    def range(self, first: int, last: int, count: int, is_reversed: bool = False) -> list[StreamEntry]:
        """Return the same entries as `ids`, decoded."""
        ids: list[int] = []
        replies: list[Any] = []
        self.read(first, last, count, is_reversed, ids, replies)
        return [StreamEntry(entry_id, reply[1]) for entry_id, reply in zip(ids, replies, strict=True)]

    def read(
        self,
        first: int,
        last: int,
        count: int,
        is_reversed: bool,
        ids: list[int] | None,
        replies: list[Any] | None,
    ) -> None:
        """Fill empty lists with the results of `ids` and `replies` in one pass."""
        if self.length == 0 or first > last:
            return
        node_index = self.node_of(last if is_reversed else first)
        while self.first_node <= node_index < len(self.packs):
            pack, node_id = self.packs[node_index], self.node_ids[node_index]
            if not _read_entries(pack, node_id, first, last, count, is_reversed, ids, replies):
                return
            node_index += -1 if is_reversed else 1

    def last_valid_id(self) -> int:
        """Return the ID of the last live entry, or 0."""
        ids = self.ids(0, ID_MAX, 1, True)
        return ids[0] if ids else 0

    def delete(self, entry_id: int) -> bool:
        """Delete an entry and return whether it existed."""
        if self.length == 0:
            return False
        node_index = self.node_of(entry_id)
        if not self.delete_in_node(node_index, entry_id, entry_id, 1):
            return False
        if stream_node.live_count(self.packs[node_index]) == 0:
            self.remove_nodes(node_index, node_index + 1)
        if entry_id > self.max_deleted_id:
            self.max_deleted_id = entry_id
        if entry_id == self.first_id:
            self.find_first()
        return True

    def delete_in_node(self, node_index: int, first: int, last: int, count: int) -> int:
        """Flag up to `count` (0 for all) entries of a node as deleted, and return their number."""
        pack = self.packs[node_index]
        changed = _without_entries(pack, self.node_ids[node_index], first, last, count)
        deleted = stream_node.live_count(pack) - stream_node.live_count(changed)
        if deleted:
            self.replace_node(node_index, changed)
            self.length -= deleted
        return deleted

    def find_first(self) -> None:
        """Recompute `first_id` after entries were removed from the start."""
        ids = self.ids(0, ID_MAX, 1)
        self.first_id = ids[0] if ids else 0

    # Groups.

    def add_group(self, name: bytes, last_id: int, entries_read: int) -> Group:
        """Create a group. The name must not be in use."""
        group = Group(last_id, entries_read, self.group_sizes)
        self.groups[name] = group
        self.group_sizes.size_bytes += size_of_bytes(name)
        return group

    def delete_group(self, name: bytes) -> bool:
        """Remove a group and return whether it existed."""
        group = self.groups.pop(name, None)
        if group is None:
            return False
        self.group_sizes.size_bytes -= size_of_bytes(name) + group.own_bytes()
        return True

    def note_delivered(self, group: Group, ids: list[int]) -> None:
        """Advance a group's last delivered ID over the next entries, and update its read counter."""
        for index, entry_id in enumerate(ids):
            is_known = group.entries_read != READ_UNKNOWN
            if is_known and group.last_id >= self.first_id and not self._has_deleted_from(group.last_id):
                group.entries_read = saturated(group.entries_read + len(ids) - index)
                group.last_id = ids[-1]
                return
            if self.entries_added:
                group.entries_read = self.entries_up_to(entry_id)
            group.last_id = entry_id

    def has_released(self) -> bool:
        """Return whether any group has an entry that XNACK has released."""
        return any(group.released_count() > 0 for group in self.groups.values())

    def is_referenced(self, entry_id: int) -> bool:
        """Return whether any group has yet to read or to acknowledge this ID."""
        for group in self.groups.values():
            if entry_id > group.last_id or group.pending.get(entry_id) is not None:
                return True
        return False

    def lag_of(self, group: Group) -> int | None:
        """Return the number of entries that a group has not read, or None if deletions make it unknown."""
        if self.entries_added == 0 or self.length == 0:
            return 0
        if group.last_id < self.first_id and self.max_deleted_id < self.first_id:
            return self.length
        entries_read = group.entries_read
        if entries_read == READ_UNKNOWN or self._has_deleted_from(group.last_id):
            entries_read = self.entries_up_to(group.last_id)
        return None if entries_read == READ_UNKNOWN else self.entries_added - entries_read

    def entries_up_to(self, entry_id: int) -> int:
        """Return the number of entries ever added up to this ID, or READ_UNKNOWN if that is unknown."""
        if self.entries_added == 0:
            return 0
        if self.length == 0 and entry_id <= self.last_id:
            return self.entries_added
        if 0 < entry_id < self.max_deleted_id:
            return READ_UNKNOWN
        if entry_id == self.last_id:
            return self.entries_added
        if entry_id > self.last_id or (self.max_deleted_id and self.max_deleted_id >= self.first_id):
            return READ_UNKNOWN
        if entry_id < self.first_id:
            return self.entries_added - self.length
        return self.entries_added - self.length + 1 if entry_id == self.first_id else READ_UNKNOWN

    def _has_deleted_from(self, entry_id: int) -> bool:
        """Return whether an entry at or after this ID has been deleted."""
        return self.length > 0 and self.max_deleted_id > 0 and entry_id <= self.max_deleted_id

    # Nodes.

    def node_count(self) -> int:
        """Count the nodes, without the vacant slots."""
        return len(self.packs) - self.first_node

    def node_of(self, entry_id: int) -> int:
        """Return the index of the last node that starts at or before an ID, or else of the first node."""
        last = len(self.node_ids) - 1
        if last <= self.first_node or entry_id < self.node_ids[self.first_node + 1]:
            return self.first_node
        if entry_id >= self.node_ids[last]:
            return last
        return _bisect_right(self.node_ids, entry_id) - 1

    def count_from_node_of(self, entry_id: int, enough: int) -> int:
        """Count the entries in the node of an ID and in all later nodes. Stop at `enough`, unless it is 0."""
        count = 0
        for index in range(self.node_of(entry_id), len(self.packs)):
            count += stream_node.live_count(self.packs[index])
            if 0 < enough <= count:
                break
        return count

    def has_disputed_node(self) -> bool:
        """Return whether servers differ in the form of any node. See `back_lengths`."""
        return any(has_disputed_entry(pack) for pack in self.packs)

    def take_node(self, node_id: int, pack: bytes) -> None:
        """Append a node. The caller updates the counters."""
        self.node_ids.append(node_id)
        self.packs.append(pack)
        grown(self.node_ids)
        grown(self.packs)
        self.bytes_of_packs += size_of_bytes(pack)

    def replace_node(self, node_index: int, pack: bytes) -> None:
        """Replace the listpack of a node."""
        self._before_change(node_index, 1, 1)
        self.bytes_of_packs += size_of_bytes(pack) - size_of_bytes(self.packs[node_index])
        self.packs[node_index] = pack

    def remove_nodes(self, node_index: int, past: int) -> None:
        """Remove the nodes in the range [node_index, past). This may change the index of any node."""
        is_vacated = node_index == self.first_node and len(self.packs) - past > SHIFTED_NODES_MAX
        self._before_change(node_index, past - node_index, past - node_index if is_vacated else 0)
        for index in range(node_index, past):
            self.bytes_of_packs -= size_of_bytes(self.packs[index])
            self.packs[index] = b""
        if is_vacated:
            self.first_node = past
        else:
            del self.packs[node_index:past]
            del self.node_ids[node_index:past]
        if self.first_node * VACANCY_RATIO > len(self.packs):
            self.compact()

    def compact(self) -> None:
        """Remove the vacant slots."""
        if self.first_node:
            self._before_change(0, self.first_node, 0)
            del self.packs[: self.first_node]
            del self.node_ids[: self.first_node]
            self.first_node = 0

    def _before_change(self, node_index: int, removed: int, added: int) -> None:
        if self.views is not None:
            for view in self.views:
                view.before_change(node_index, removed, added)


class StreamView(ChunkView):
    """A view of a stream's nodes, with a copy of its counters and consumer groups in `outline`."""

    def __init__(self, stream: Stream, is_live: bool) -> None:
        super().__init__(stream, stream.packs, stream.node_ids, is_live)
        self.outline = stream.without_nodes() if is_live else stream

    def owned_values(self) -> list[Value]:
        values = super().owned_values()
        if self.is_live:
            values.append(self.outline)
        return values
