"""Read and validate a stream of any RDB type.

`redoubt.persist.value_types.stream` shows the layout. The reader is a state machine, so a load can pause
within a stream.
"""

from __future__ import annotations

from typing import Final

from redoubt.data.encodings.integers import INTEGER_MAX
from redoubt.data.encodings.stream_id import ID_BYTES, make_id
from redoubt.data.encodings.stream_node import NodeReader, is_valid_node, live_count
from redoubt.data.types.stream import Stream
from redoubt.data.types.stream_group import READ_UNKNOWN, Consumer, Group
from redoubt.data.types.stream_producers import (
    DURATION_S_DEFAULT,
    DURATION_S_MAX,
    IDS_DEFAULT,
    IDS_MAX,
    Producers,
)
from redoubt.data.types.value import Value
from redoubt.persist.codec.constants import (
    TYPE_STREAM_2,
    TYPE_STREAM_3,
    TYPE_STREAM_4,
    TYPE_STREAM_5,
    VERSION_STREAM_NACKS,
    VERSION_STREAM_PRODUCERS,
)
from redoubt.persist.codec.source import RdbSource
from redoubt.persist.value_types.interface import ValueReader

# The states of `StreamReader`.
_NODES: Final = 0
_COUNTERS: Final = 1
_GROUP: Final = 2
_PENDING: Final = 3
_CONSUMER: Final = 4
_OWNED: Final = 5
_PRODUCER: Final = 6
_RECORDS: Final = 7


class StreamReader(ValueReader):
    """Reads one RDB type, and commits after each node, batch of pending entries and idempotent ID."""

    def __init__(self, type_byte: int) -> None:
        self._type_byte = type_byte
        self._stream = Stream()
        self._step = _NODES
        self._left = -1  # Items left in the current state, or -1 before their count is read.
        self._groups_left = 0
        self._consumers_left = 0
        self._group: Group | None = None
        # None while the released entries of the group are read.
        self._consumer: Consumer | None = None
        # The pending entries of the current group that have no consumer yet.
        self._unowned = 0
        self._producers_left = 0
        self._producer = b""

    def begin(self) -> ValueReader:
        return StreamReader(self._type_byte)

    def unfinished(self) -> Value | None:
        return self._stream

    def read(self, source: RdbSource) -> Value:
        while True:
            if self._step == _NODES:
                self._read_nodes(source)
            elif self._step == _COUNTERS:
                self._read_counters(source)
            elif self._step == _GROUP:
                if self._groups_left:
                    self._read_group(source)
                elif self._type_byte >= TYPE_STREAM_4:
                    self._read_settings(source)
                else:
                    return self._stream
            elif self._step == _PENDING:
                self._read_pending(source)
            elif self._step == _CONSUMER:
                self._read_consumer(source)
            elif self._step == _OWNED:
                self._read_owned(source)
            elif self._step == _RECORDS:
                self._read_records(source)
            elif self._producers_left:
                self._read_producer(source)
            else:
                return self._finish(source)

    def _advance(self, step: int, source: RdbSource) -> None:
        self._step = step
        self._left = -1
        source.commit()

    def _read_nodes(self, source: RdbSource) -> None:
        stream = self._stream
        if self._left < 0:
            self._left = source.length()
            source.commit()
        while self._left:
            key = source.text()
            pack = source.listpack_or_empty()
            node_id = int.from_bytes(key, "big")
            is_behind = not stream.node_ids or node_id > self._highest_id(source.checks_packs)
            if len(key) != ID_BYTES or not is_behind or not is_valid_node(pack, node_id, source.checks_packs):
                raise source.corrupt("a node of a stream", f"{len(pack)} invalid bytes")
            stream.take_node(node_id, pack)
            stream.length += live_count(pack)
            self._left -= 1
            source.commit()
        self._advance(_COUNTERS, source)

    def _highest_id(self, is_deep: bool) -> int:
        """Return the ID of the latest node, or with `is_deep` the ID of that node's last live entry."""
        node_id = self._stream.node_ids[-1]
        if not is_deep:
            return node_id
        reader = NodeReader(self._stream.packs[-1], node_id, True)
        return reader.entry_id if reader.previous() else node_id

    def _read_counters(self, source: RdbSource) -> None:
        stream = self._stream
        length = source.length()
        last_id = _read_id(source)
        max_deleted_id = 0
        entries_added = length
        if self._type_byte >= TYPE_STREAM_2:
            _read_id(source)  # Skip the first ID, which the nodes also provide.
            max_deleted_id = _read_id(source)
            entries_added = source.length()
        groups = source.length()
        # In release 9e8ae098, a trim that fails at a node with a short back length has already lowered the
        # length. The nodes are intact, so their count holds.
        if length != stream.length and not stream.has_disputed_node():
            raise source.corrupt(f"a stream of {length} entries", f"{stream.length}")
        stream.find_first()
        if stream.last_valid_id() > last_id:
            raise source.corrupt("counters of a stream", "values that contradict its entries")
        stream.set_last_id(last_id)
        stream.max_deleted_id = max_deleted_id
        stream.entries_added = min(entries_added, INTEGER_MAX)
        self._groups_left = groups
        self._advance(_GROUP, source)

    def _read_group(self, source: RdbSource) -> None:
        name = source.text()
        last_id = _read_id(source)
        if self._type_byte >= TYPE_STREAM_2:
            entries_read = source.length()
            if entries_read > INTEGER_MAX:
                entries_read = READ_UNKNOWN
        else:
            entries_read = self._stream.entries_up_to(last_id)
        if name in self._stream.groups:
            raise source.corrupt("each group once", f"{name!r} twice")
        self._group = self._stream.add_group(name, last_id, entries_read)
        self._advance(_PENDING, source)

    def _read_pending(self, source: RdbSource) -> None:
        group = self._group
        assert group is not None
        if self._left < 0:
            self._left = self._unowned = source.length()
            source.commit()
        while self._left:
            items = source.records(b"itl", self._left)
            for at in range(0, len(items), 3):
                if not group.load_pending(items[at], items[at + 1], items[at + 2]):
                    raise source.corrupt("each pending entry once", "a duplicate")
                self._left -= 1
            source.commit()
        self._consumers_left = source.length()
        self._advance(_CONSUMER, source)

    def _read_consumer(self, source: RdbSource) -> None:
        group = self._group
        assert group is not None
        if self._consumers_left == 0:
            if self._type_byte >= TYPE_STREAM_5:
                self._consumer = None
                self._advance(_OWNED, source)
            else:
                self._end_group(source)
            return
        name = source.text()
        seen_ms = source.time_ms()
        active_ms = source.time_ms() if self._type_byte >= TYPE_STREAM_3 else seen_ms
        if name in group.consumers:
            raise source.corrupt("each consumer once", f"{name!r} twice")
        self._consumer = group.add_consumer(name, seen_ms)
        self._consumer.active_ms = active_ms
        self._advance(_OWNED, source)

    def _read_owned(self, source: RdbSource) -> None:
        group = self._group
        consumer = self._consumer
        assert group is not None
        if self._left < 0:
            self._left = source.length()
            source.commit()
        while self._left:
            ids: list[int] = source.records(b"i", self._left)
            if not group.load_owner(ids, consumer):
                raise source.corrupt("an ID from the group's pending entries list", "another ID")
            self._unowned -= len(ids)
            self._left -= len(ids)
            source.commit()
        if consumer is None:
            self._end_group(source)
        else:
            self._consumers_left -= 1
            self._advance(_CONSUMER, source)

    def _end_group(self, source: RdbSource) -> None:
        if self._unowned:
            raise source.corrupt("a consumer for each pending entry", f"{self._unowned} without a consumer")
        self._groups_left -= 1
        self._advance(_GROUP, source)

    def _read_settings(self, source: RdbSource) -> None:
        duration_s = source.length()
        ids_max = source.length()
        self._producers_left = source.length()
        if not 1 <= duration_s <= DURATION_S_MAX or not 1 <= ids_max <= IDS_MAX:
            raise source.corrupt("a valid IDMP-DURATION and IDMP-MAXSIZE", f"{duration_s} and {ids_max}")
        self._stream.producers = Producers(duration_s, ids_max)
        self._advance(_PRODUCER, source)

    def _read_producer(self, source: RdbSource) -> None:
        self._producer = source.text()
        self._advance(_RECORDS, source)

    def _read_records(self, source: RdbSource) -> None:
        producers = self._stream.producers
        assert producers is not None
        if self._left < 0:
            self._left = source.length()
            source.commit()
        while self._left:
            iid = source.text()
            entry_id = _read_id(source)
            if not self._producer or not iid:
                raise source.corrupt("a producer ID and an idempotent ID", "an empty string")
            producers.record(self._producer, iid, entry_id)
            self._left -= 1
            source.commit()
        self._producers_left -= 1
        self._advance(_PRODUCER, source)

    def _finish(self, source: RdbSource) -> Stream:
        """Read the idempotency counters, and record the RDB version that the stream needs."""
        stream, producers, limits = self._stream, self._stream.producers, source.limits
        assert producers is not None
        added = source.length()
        producers.duplicates = min(source.length(), INTEGER_MAX)
        producers.added = min(added, INTEGER_MAX)
        # Redis writes this section for every stream. An unused section must not force a newer RDB version.
        defaults = [
            (DURATION_S_DEFAULT, IDS_DEFAULT),
            (limits.stream_idmp_duration_s, limits.stream_idmp_ids),
        ]
        is_used = producers.tracked + producers.added + producers.duplicates > 0
        if is_used or (producers.duration_s, producers.ids_max) not in defaults:
            limits.stream_rdb_version = max(limits.stream_rdb_version, VERSION_STREAM_PRODUCERS)
        else:
            stream.producers = None
        if stream.has_released():
            limits.stream_rdb_version = VERSION_STREAM_NACKS
        return stream


def _read_id(source: RdbSource) -> int:
    milliseconds = source.length()
    return make_id(milliseconds, source.length())
