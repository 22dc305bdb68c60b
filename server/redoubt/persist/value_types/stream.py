"""Streams in RDB: the stored nodes, the counters, the consumer groups and the idempotent producers.

    nodes: id (16 bytes) and listpack | length | last id | first id | highest deleted id | entries added
    groups: name | last id | entries read | pending: id, time, count
        consumers: name | seen | active | ids
        released ids
    duration | maximum size | producers: name | records: iid, id | iids added | duplicates

The group lists each pending entry, and the owning consumer repeats its ID. Each type adds something:

    15  Redis 5
    19  Redis 7.0   the counters
    21  Redis 7.2   each consumer's active time
    26  Redis 8.6   the last line
    27  Redis 8.8   the released IDs

Redoubt writes type 19 unless the stream needs a newer type. For a reader that lacks that type, the producers
are left out, and the released entries go to the consumer with the empty name.

Source: Redis `src/rdb.c` for the types up to 21, and the DUMP payloads of Redis 8.6 and 8.8.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Any, Final

from redoubt.command_table.type_catalog import STREAM_INFO
from redoubt.data.encodings.back_lengths import has_disputed_entry, in_short_form
from redoubt.data.encodings.listpack import view_at
from redoubt.data.encodings.stream_id import ID_BYTES, ID_MAX, SEQUENCE_MAX, milliseconds_of, sequence_of
from redoubt.data.encodings.stream_node import NodeReader, live_count
from redoubt.data.native.listpacks.stream_ops import format_id, read_entries
from redoubt.data.types.pending_entries import IdMap
from redoubt.data.types.stream import Stream, StreamView
from redoubt.data.types.stream_group import PENDING_BYTES, Consumer, Group
from redoubt.data.types.stream_producers import DURATION_S_DEFAULT, IDS_DEFAULT, Producers
from redoubt.data.types.value import SnapshotView, Structure, Value
from redoubt.persist.codec.constants import (
    REDIS_VERSION_MAX,
    TYPE_STREAM,
    TYPE_STREAM_2,
    TYPE_STREAM_3,
    TYPE_STREAM_4,
    TYPE_STREAM_5,
    VERSION_STREAM_NACKS,
    VERSION_STREAM_PRODUCERS,
    VERSION_WRITTEN,
)
from redoubt.persist.codec.encoding import write_length, write_text
from redoubt.persist.codec.rdb_batches import encoded_ids
from redoubt.persist.codec.steps import COPIED_BYTES, ELEMENT_WORK, Steps
from redoubt.persist.value_types.interface import WORDS_PER_ELEMENT, ValueReader, ValueType
from redoubt.persist.value_types.stream_reader import StreamReader

TIME_BYTES: Final = 8


class StreamType(ValueType):
    """The stream type."""

    def __init__(self) -> None:
        super().__init__(STREAM_INFO, [Stream])

    def readers(self) -> dict[int, ValueReader]:
        type_bytes = (TYPE_STREAM, TYPE_STREAM_2, TYPE_STREAM_3, TYPE_STREAM_4, TYPE_STREAM_5)
        return {type_byte: StreamReader(type_byte) for type_byte in type_bytes}

    def type_byte(self, value: Value) -> int:
        assert isinstance(value, Stream)
        return _type_byte(value, REDIS_VERSION_MAX)

    def view_type_byte(self, view: SnapshotView) -> int:
        return self.older_type_byte(view, REDIS_VERSION_MAX)

    def older_type_byte(self, view: SnapshotView, version_max: int) -> int:
        assert isinstance(view, StreamView)
        return _type_byte(view.outline, version_max)

    def rdb_version(self, value: Value) -> int:
        assert isinstance(value, Stream)
        if value.has_released():
            return VERSION_STREAM_NACKS
        return VERSION_WRITTEN if value.producers is None else VERSION_STREAM_PRODUCERS

    def unpacked_count(self, value: Value) -> int:
        """Count the entries, and each pending entry and idempotent ID about three times."""
        assert isinstance(value, Stream)
        return value.length + 3 * _record_count(value)

    def write(self, value: Value, is_compressed: bool, out: list[bytes]) -> None:
        assert isinstance(value, Stream)
        value.compact()
        nodes = zip(value.node_ids, value.packs, strict=True)
        for _ in _write_stream(value, len(value.packs), nodes, Steps(is_compressed, out)):
            pass

    def write_in_steps(self, view: SnapshotView, steps: Steps) -> Iterator[None]:
        """Append the stream node by node, and the pending entries chunk by chunk."""
        assert isinstance(view, StreamView)
        return _write_stream(view.outline, view.count, view.packs(), steps)

    def rewrite_commands(self, key: bytes, view: SnapshotView) -> Iterator[Sequence[bytes | memoryview]]:
        assert isinstance(view, StreamView)
        return _commands(key, view)

    def rewrite_word_count(self, value: Structure) -> int:
        assert isinstance(value, Stream)
        return WORDS_PER_ELEMENT * (value.length + 2 * _record_count(value))

    def comparable_parts(self, value: Value, now_ms: int) -> dict[str, object]:
        """Leave out delivery times and counts, `entries-read`, consumers without entries, and producers."""
        assert isinstance(value, Stream)
        entries = [(entry.entry_id, entry.items) for entry in value.range(0, ID_MAX, 0)]
        groups = {
            name: (group.last_id, [(entry, one.owner) for entry, one in group.pending.slice(0, ID_MAX, 0)])
            for name, group in value.groups.items()
        }
        return {"value": (value.last_id, entries), "consumer groups": groups}


def _type_byte(stream: Stream, version_max: int) -> int:
    if version_max >= VERSION_STREAM_NACKS and stream.has_released():
        return TYPE_STREAM_5
    if version_max >= VERSION_STREAM_PRODUCERS and stream.producers is not None:
        return TYPE_STREAM_4
    return TYPE_STREAM_2


def _record_count(stream: Stream) -> int:
    """Estimate the number of pending entries and idempotent IDs."""
    tracked = 0 if stream.producers is None else stream.producers.tracked
    return stream.group_sizes.size_bytes // PENDING_BYTES + tracked


def _write_stream(
    value: Stream, node_count: int, nodes: Iterable[tuple[int, bytes]], steps: Steps
) -> Iterator[None]:
    out = steps.out
    write_length(node_count, out)
    for node_id, pack in nodes:
        write_text(node_id.to_bytes(ID_BYTES, "big"), steps.is_compressed, out)
        steps.add_work(ELEMENT_WORK * live_count(pack))  # A receiver of the step processes every entry.
        if not steps.has_short_back_lengths and has_disputed_entry(pack):
            steps.wrote_long_back_length = True
        if steps.text(in_short_form(pack) if steps.has_short_back_lengths else pack):
            yield from steps.pause()
    write_length(value.length, out)
    for entry_id in (value.last_id, value.first_id, value.max_deleted_id):
        _write_id(entry_id, out)
    write_length(value.entries_added, out)
    write_length(len(value.groups), out)
    type_byte = _type_byte(value, VERSION_WRITTEN if steps.is_valkey else steps.version_max)
    for name in sorted(value.groups):
        yield from _write_group(name, value.groups[name], type_byte, steps)
    if type_byte >= TYPE_STREAM_4:
        yield from _write_producers(value.producers or Producers(DURATION_S_DEFAULT, IDS_DEFAULT), steps)


def _write_group(name: bytes, group: Group, type_byte: int, steps: Steps) -> Iterator[None]:
    out = steps.out
    if steps.text(name):
        yield from steps.pause()
    _write_id(group.last_id, out)
    write_length(group.entries_read & SEQUENCE_MAX, out)
    write_length(group.pending.total, out)
    for ids, values in group.pending.chunks():
        out.append(encoded_ids(ids, values))
        if steps.add_work(2 * ELEMENT_WORK * len(ids)):
            yield from steps.pause()
    consumers = group.sorted_consumers()
    released = [] if group.released is None or not group.released.total else [group.released]
    adopted = [] if type_byte >= TYPE_STREAM_5 else released
    if adopted and b"" not in group.consumers:
        consumers.insert(0, Consumer(b"", 0))
    write_length(len(consumers), out)
    for consumer in consumers:
        if steps.text(consumer.name):
            yield from steps.pause()
        out.append(_time(consumer.seen_ms))
        if type_byte >= TYPE_STREAM_3:
            out.append(_time(consumer.active_ms))
        yield from _write_ids([consumer.pending] if consumer.name else [consumer.pending, *adopted], steps)
    if type_byte >= TYPE_STREAM_5:
        yield from _write_ids(released, steps)


def _write_ids(maps: list[IdMap], steps: Steps) -> Iterator[None]:
    """Append the IDs of maps whose keys are IDs or time keys, as one list."""
    write_length(sum([one.total for one in maps]), steps.out)
    for one in maps:
        for keys, _ in one.chunks():
            steps.out.append(encoded_ids(keys, None))
            if steps.add_work(2 * ELEMENT_WORK * len(keys)):
                yield from steps.pause()


def _write_producers(producers: Producers, steps: Steps) -> Iterator[None]:
    out = steps.out
    write_length(producers.duration_s, out)
    write_length(producers.ids_max, out)
    write_length(len(producers.records), out)
    for producer, records in producers.records.items():
        if steps.text(producer):
            yield from steps.pause()
        write_length(len(records), out)
        for iid, entry_id in records.items():
            steps.add_work(2 * ELEMENT_WORK)
            if steps.text(iid):
                yield from steps.pause()
            _write_id(entry_id, out)
    write_length(producers.added, out)
    write_length(producers.duplicates, out)


def _time(time_ms: int) -> bytes:
    return time_ms.to_bytes(TIME_BYTES, "little", signed=True)


def _write_id(entry_id: int, out: list[bytes]) -> None:
    write_length(milliseconds_of(entry_id), out)
    write_length(sequence_of(entry_id), out)


def _commands(key: bytes, view: StreamView) -> Iterator[Sequence[bytes | memoryview]]:
    value = view.outline
    for name in sorted(value.groups):
        yield from _group_commands(key, name, value.groups[name])
    for node_id, pack in view.packs():
        if len(pack) > COPIED_BYTES:
            reader = NodeReader(pack, node_id)
            while reader.next():
                views = [view_at(pack, at) for at in reader.item_positions()]
                yield [b"XADD", key, format_id(reader.entry_id), *views]
            continue
        entries: list[Any] = []
        read_entries(pack, node_id, 0, ID_MAX, 0, False, None, entries)
        for text, items in entries:
            yield [b"XADD", key, text, *items]
    if not value.length:
        # Create an empty stream by adding an entry and trimming it immediately.
        yield [b"XADD", key, b"MAXLEN", b"0", format_id(value.last_id or 1), b"x", b"y"]
    counters = [b"ENTRIESADDED", b"%d" % value.entries_added]
    counters += [b"MAXDELETEDID", format_id(value.max_deleted_id)]
    yield [b"XSETID", key, format_id(value.last_id), *counters]
    for name in sorted(value.groups):
        group = value.groups[name]
        position = [format_id(group.last_id), b"ENTRIESREAD", b"%d" % group.entries_read]
        yield [b"XGROUP", b"SETID", key, name, *position]
    if value.producers is not None:
        yield from _producer_commands(key, value.producers)


def _group_commands(key: bytes, name: bytes, group: Group) -> Iterator[list[bytes]]:
    """Create a group with its pending entries, while the stream is still empty.

    XCLAIM and XNACK accept only an ID that is in the stream, but a pending entry outlives a trim or an XDEL.
    Each pending ID therefore gets a placeholder entry, which is trimmed again.
    """
    yield [b"XGROUP", b"CREATE", key, name, b"0", b"MKSTREAM"]
    for consumer in group.sorted_consumers():
        yield [b"XGROUP", b"CREATECONSUMER", key, name, consumer.name]
        for ids, values in consumer.pending.chunks():
            yield from _placeholders(key, ids)
            for entry_id, pending in zip(ids, values, strict=True):
                claim = [b"XCLAIM", key, name, consumer.name, b"0", format_id(entry_id)]
                delivery = [b"TIME", b"%d" % pending.delivered_ms, b"RETRYCOUNT", b"%d" % pending.deliveries]
                yield [*claim, *delivery, b"JUSTID", b"FORCE"]
            yield from _emptying(key)
    for keys, values in (group.released or IdMap()).chunks():
        yield from _placeholders(key, [time_key & ID_MAX for time_key in keys])
        for time_key, pending in zip(keys, values, strict=True):
            release = [b"XNACK", key, name, b"FAIL", b"IDS", b"1", format_id(time_key & ID_MAX)]
            yield [*release, b"RETRYCOUNT", b"%d" % pending.deliveries, b"FORCE"]
        yield from _emptying(key)


def _placeholders(key: bytes, ids: Iterable[int]) -> list[list[bytes]]:
    return [[b"XADD", key, format_id(entry_id), b"x", b"y"] for entry_id in sorted(ids)]


def _emptying(key: bytes) -> list[list[bytes]]:
    return [[b"XTRIM", key, b"MAXLEN", b"0"], [b"XSETID", key, b"0-0"]]


def _producer_commands(key: bytes, producers: Producers) -> Iterator[list[bytes]]:
    duration, size = b"%d" % producers.duration_s, b"%d" % producers.ids_max
    yield [b"XCFGSET", key, b"IDMP-DURATION", duration, b"IDMP-MAXSIZE", size]
    for producer, records in producers.records.items():
        for iid, entry_id in records.items():
            yield [b"XIDMPRECORD", key, producer, iid, format_id(entry_id)]
