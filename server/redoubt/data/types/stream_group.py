"""Consumer groups: the read position, the consumers and the pending entries.

Each pending entry is in both the group's map and its consumer's map. The entry refers to its consumer by
name, which avoids a reference cycle. Groups add their memory to the stream's `GroupSizes`, so that the stream
knows its size in O(1).

An entry that XNACK has released belongs to no consumer, and is in the group's `released` map instead. The
first XREADGROUP CLAIM of a group also indexes the other pending entries by delivery time. The keys of both
maps are time keys: `delivered_ms` above the 128 bits of the ID.
"""

from __future__ import annotations

from typing import Final

from mypy_extensions import mypyc_attr

from redoubt.data.encodings.integers import INTEGER_MAX
from redoubt.data.encodings.stream_id import ID_BYTES, ID_MAX
from redoubt.data.storage.sizes import PACKED, size_of_bytes
from redoubt.data.types.element_table import ELEMENTS_AT_ONCE
from redoubt.data.types.pending_entries import IdMap, Pending

# The value of `entries_read` if the count is unknown.
READ_UNKNOWN: Final = -1
# The objects, their empty maps and their dict slots (measured).
GROUP_BYTES: Final = 700
CONSUMER_BYTES: Final = 600
# The ID, the `Pending` object and their slots in both maps (measured).
PENDING_BYTES: Final = 132 if PACKED else 170
# A time key and its slots in a map.
TIME_KEY_BYTES: Final = 80
_ID_BITS: Final = 8 * ID_BYTES
# The `delivered_ms` of the first released entry. Later entries count upwards, and stay negative.
_FIRST_RELEASE: Final = -(1 << 61)
# Marks a loaded entry whose consumer is not known yet. Compared by identity, so no real name collides.
_NO_OWNER: Final = b"nobody"


@mypyc_attr(acyclic=True)
class GroupSizes:
    """The total memory of a stream's consumer groups."""

    def __init__(self) -> None:
        self.size_bytes = 0


@mypyc_attr(acyclic=True)
class Consumer:
    """One consumer of a group."""

    def __init__(self, name: bytes, seen_ms: int) -> None:
        self.name = name
        # The times of the last attempted and the last successful read. `active_ms` is -1 if there was none.
        self.seen_ms = seen_ms
        self.active_ms = -1
        self.pending = IdMap()


@mypyc_attr(acyclic=True)
class Group:
    """A consumer group of a stream."""

    def __init__(self, last_id: int, entries_read: int, group_sizes: GroupSizes) -> None:
        # The last delivered ID.
        self.last_id = last_id
        # The number of entries ever added to the stream up to `last_id`.
        self.entries_read = entries_read
        self.pending = IdMap()
        self.consumers: dict[bytes, Consumer] = {}
        # Both maps are None until they are needed.
        self.released: IdMap | None = None
        self._by_time: IdMap | None = None
        self.group_sizes = group_sizes
        group_sizes.size_bytes += GROUP_BYTES

    def free_some(self) -> bool:
        """Free a chunk of a discarded group's pending entries. Return False if none was left."""
        if any(ids is not None and ids.free_some() for ids in (self.pending, self.released, self._by_time)):
            return True
        return any(one.pending.free_some() for one in self.consumers.values())

    def add_consumer(self, name: bytes, now_ms: int) -> Consumer:
        """Create a consumer. The name must not be in use."""
        consumer = Consumer(name, now_ms)
        self.consumers[name] = consumer
        self.group_sizes.size_bytes += CONSUMER_BYTES + size_of_bytes(name)
        return consumer

    def delete_consumer(self, name: bytes) -> int:
        """Remove a consumer and its pending entries. Return their number, or -1 if there is no such
        consumer.
        """
        consumer = self.consumers.pop(name, None)
        if consumer is None:
            return -1
        first_id = 0
        while portion := consumer.pending.slice(first_id, ID_MAX, ELEMENTS_AT_ONCE):
            for entry_id, pending in portion:
                self.pending.remove(entry_id)
                self._remove_time_key(self._by_time, entry_id, pending)
            first_id = portion[-1][0] + 1
        count = consumer.pending.total
        self.group_sizes.size_bytes -= CONSUMER_BYTES + size_of_bytes(name) + PENDING_BYTES * count
        return count

    def sorted_consumers(self) -> list[Consumer]:
        """Return the consumers sorted by name."""
        return [self.consumers[name] for name in sorted(self.consumers)]

    def assign(self, entry_id: int, consumer: Consumer, delivered_ms: int, deliveries: int) -> Pending:
        """Make an entry pending for a consumer, and remove it from any previous owner."""
        pending = Pending(consumer.name, delivered_ms, saturated(deliveries))
        before = self.pending.put(entry_id, pending)
        if before is None:
            self.group_sizes.size_bytes += PENDING_BYTES
        elif before.owner == consumer.name and not before.is_released():
            self._remove_time_key(self._by_time, entry_id, before)
        else:
            self._disown(entry_id, before)
        consumer.pending.put(entry_id, pending)
        if self._by_time is not None:
            self._add_time_key(self._by_time, entry_id, pending)
        return pending

    def acknowledge(self, entry_id: int) -> bool:
        """Remove an entry from the pending lists. Return whether it was pending."""
        pending = self.pending.remove(entry_id)
        if pending is None:
            return False
        self._disown(entry_id, pending)
        self.group_sizes.size_bytes -= PENDING_BYTES
        return True

    def release(self, entry_id: int, deliveries: int) -> None:
        """Make an entry pending without a consumer, after all other released entries."""
        pending = Pending(b"", self._next_release(), deliveries)
        before = self.pending.put(entry_id, pending)
        if before is None:
            self.group_sizes.size_bytes += PENDING_BYTES
        else:
            self._disown(entry_id, before)
        self._add_released(entry_id, pending)

    def released_count(self) -> int:
        """Count the pending entries that have no consumer."""
        return 0 if self.released is None else self.released.total

    def claim_order(self) -> list[IdMap]:
        """Return the maps that XREADGROUP CLAIM scans, in order. The first call takes O(N log N)."""
        if self._by_time is None:
            self._by_time = IdMap()
            owned = [pair for pair in self.pending.slice(0, ID_MAX, 0) if not pair[1].is_released()]
            owned.sort(key=_delivery_time)
            for entry_id, pending in owned:
                self._add_time_key(self._by_time, entry_id, pending)
        return [self._by_time] if self.released is None else [self.released, self._by_time]

    def may_have_delivered_by(self, time_ms: int) -> bool:
        """Return False if no entry is released and none was last delivered at or before this time."""
        by_time = self._by_time
        if by_time is None or self.released_count():
            return self.pending.total > 0
        return by_time.total > 0 and by_time.first() <= time_key(time_ms, ID_MAX)

    def _disown(self, entry_id: int, pending: Pending) -> None:
        """Remove an entry from every map except the group's own."""
        if pending.is_released():
            self._remove_time_key(self.released, entry_id, pending)
        else:
            self.consumers[pending.owner].pending.remove(entry_id)
            self._remove_time_key(self._by_time, entry_id, pending)

    def _next_release(self) -> int:
        released = self.released
        return (
            (released.last() >> _ID_BITS) + 1 if released is not None and released.total else _FIRST_RELEASE
        )

    def _add_released(self, entry_id: int, pending: Pending) -> None:
        if self.released is None:
            self.released = IdMap()
        self._add_time_key(self.released, entry_id, pending)

    def _add_time_key(self, index: IdMap, entry_id: int, pending: Pending) -> None:
        index.put(time_key(pending.delivered_ms, entry_id), pending)
        self.group_sizes.size_bytes += TIME_KEY_BYTES

    def _remove_time_key(self, index: IdMap | None, entry_id: int, pending: Pending) -> None:
        if index is not None:
            index.remove(time_key(pending.delivered_ms, entry_id))
            self.group_sizes.size_bytes -= TIME_KEY_BYTES

    def load_pending(self, entry_id: int, delivered_ms: int, deliveries: int) -> bool:
        """Add a loaded pending entry that has no consumer yet. Return False for a duplicate."""
        self.group_sizes.size_bytes += PENDING_BYTES
        pending = Pending(_NO_OWNER, max(delivered_ms, 0), saturated(deliveries))
        return self.pending.put(entry_id, pending) is None

    def load_owner(self, ids: list[int], consumer: Consumer | None) -> bool:
        """Assign loaded entries to their consumer, or release the entries if there is no consumer.

        Return False unless all entries are pending and unassigned.
        """
        found = self.pending.find_all(ids)
        for at in range(len(found)):
            pending = found[at]
            if pending.owner is not _NO_OWNER:
                return False
            if consumer is None:
                pending.owner = b""
                pending.delivered_ms = self._next_release()
                self._add_released(ids[at], pending)
            else:
                pending.owner = consumer.name
                consumer.pending.put(ids[at], pending)
        return len(found) == len(ids)

    def copy(self, group_sizes: GroupSizes) -> Group:
        """Return an independent copy that is accounted in another stream's `group_sizes`."""
        clone = Group(self.last_id, self.entries_read, group_sizes)
        for name, consumer in self.consumers.items():
            other = clone.add_consumer(name, consumer.seen_ms)
            other.active_ms = consumer.active_ms
            other.pending = consumer.pending.copy()
        clone.pending = self.pending.copy()
        clone.released = None if self.released is None else self.released.copy()
        clone._by_time = None if self._by_time is None else self._by_time.copy()
        group_sizes.size_bytes += self._pending_bytes()
        return clone

    def own_bytes(self) -> int:
        """Return the memory of the group, excluding its name."""
        size = GROUP_BYTES + self._pending_bytes()
        for name in self.consumers:
            size += CONSUMER_BYTES + size_of_bytes(name)
        return size

    def _pending_bytes(self) -> int:
        time_keys = self.released_count() + (0 if self._by_time is None else self._by_time.total)
        return PENDING_BYTES * self.pending.total + TIME_KEY_BYTES * time_keys


def time_key(delivered_ms: int, entry_id: int) -> int:
    """Return the key that orders pending entries by delivery time and by ID. `& ID_MAX` gives the ID."""
    return delivered_ms << _ID_BITS | entry_id


def _delivery_time(pair: tuple[int, Pending]) -> int:
    return pair[1].delivered_ms


def saturated(count: int) -> int:
    """Limit a counter to 63 bits."""
    # In compiled code, a comparison with a 63-bit constant is much slower than one with a 32-bit constant.
    return count if count < 1 << 30 else min(count, INTEGER_MAX)
