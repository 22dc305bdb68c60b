"""Lists in RDB: the chunk count, followed by each stored listpack.

As in Redis, a compressed chunk is written compressed regardless of rdbcompression. Each chunk is marked as
packed, or as plain for a single element that is too large for a listpack. Loaded chunks are validated and
stored unchanged. Redoubt writes a plain chunk for each element that servers pack differently. See
`redoubt.data.encodings.back_lengths`.

Files from before Redis 7.0 hold ziplist chunks (type 14), one ziplist (type 10) or single elements (type 1).

Source: Redis `src/rdb.c` (RDB_TYPE_LIST, _LIST_ZIPLIST, _LIST_QUICKLIST, _LIST_QUICKLIST_2).
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from redoubt.command_table.type_catalog import LIST_INFO
from redoubt.data.encodings import listpack
from redoubt.data.encodings.list_chunk import is_compressed as is_chunk_compressed
from redoubt.data.encodings.list_chunk import is_lone_disputed, lzf_data, plain, plain_length
from redoubt.data.native.listpacks import listpack_ops
from redoubt.data.native.memory import spent_pages
from redoubt.data.types.list import TextList
from redoubt.data.types.snapshot_views import ChunkView
from redoubt.data.types.value import SnapshotView, Value
from redoubt.persist.codec.constants import (
    TYPE_LIST,
    TYPE_LIST_QUICKLIST,
    TYPE_LIST_QUICKLIST_2,
    TYPE_LIST_ZIPLIST,
)
from redoubt.persist.codec.encoding import write_compressed_head, write_length, write_text
from redoubt.persist.codec.source import RdbSource
from redoubt.persist.codec.steps import COPIED_BYTES, Steps, slicer_of
from redoubt.persist.codec.ziplist import read_ziplist, ziplist_texts
from redoubt.persist.value_types.interface import ValueReader, ValueType, batched_commands
from redoubt.resp.large_arguments import ArgumentBuffer

PLAIN: Final = 1
PACKED: Final = 2


class ListType(ValueType):
    """The list type."""

    def __init__(self) -> None:
        super().__init__(LIST_INFO, [TextList])

    def readers(self) -> dict[int, ValueReader]:
        return {
            TYPE_LIST: ListReader(),
            TYPE_LIST_ZIPLIST: ZiplistListReader(),
            TYPE_LIST_QUICKLIST: ZiplistChunksReader(),
            TYPE_LIST_QUICKLIST_2: ChunkedListReader(),
        }

    def type_byte(self, value: Value) -> int:
        return TYPE_LIST_QUICKLIST_2

    def write(self, value: Value, is_compressed: bool, out: list[bytes]) -> None:
        assert isinstance(value, TextList)
        if len(value.chunks) > 1 or is_lone_disputed(value.chunks[0]):
            super().write(value, is_compressed, out)
            return
        write_length(1, out)
        write_length(PACKED, out)
        write_text(value.chunks[0], is_compressed, out)

    def write_in_steps(self, view: SnapshotView, steps: Steps) -> Iterator[None]:
        assert isinstance(view, ChunkView)
        write_length(view.count, steps.out)
        for _, chunk in view.packs():
            is_plain = is_lone_disputed(chunk)
            write_length(PLAIN if is_plain else PACKED, steps.out)
            if is_plain:
                text = listpack.view_at(plain(chunk), listpack.FIRST)
                yield from steps.long_text(slicer_of(text), len(text))
            elif is_chunk_compressed(chunk):
                packed = lzf_data(chunk)
                write_compressed_head(len(packed), plain_length(chunk), steps.out)
                yield from steps.copied(slicer_of(packed), len(packed))
            elif steps.text(chunk):
                yield from steps.pause()

    def unpacked_count(self, value: Value) -> int:
        return 0

    def rewrite_commands(self, key: bytes, view: SnapshotView) -> Iterator[Sequence[bytes | memoryview]]:
        assert isinstance(view, ChunkView)
        for _, chunk in view.packs():
            pack = plain(chunk)
            if len(pack) <= COPIED_BYTES:
                yield from batched_commands([b"RPUSH", key], listpack_ops.texts(pack))
                continue
            at = listpack.FIRST
            while pack[at] != listpack.END:
                yield [b"RPUSH", key, listpack.view_at(pack, at)]
                at = listpack.next_entry(pack, at)

    def comparable_parts(self, value: Value, now_ms: int) -> dict[str, object]:
        assert isinstance(value, TextList)
        return {"value": value.slice(0, value.count())}

    def fingerprint(self, value: Value) -> int:
        assert isinstance(value, TextList)
        return hash((self.info.name, tuple(value.slice(0, value.count()))))


class ChunkedListReader(ValueReader):
    """Reads the quicklist format, and commits after each chunk."""

    def __init__(self) -> None:
        self._list = TextList()
        self._left = -1

    def begin(self) -> ValueReader:
        return ChunkedListReader()

    def unfinished(self) -> Value | None:
        return self._list

    def read(self, source: RdbSource) -> Value:
        if self._left < 0:
            self._left = source.length()
            source.commit()
        while self._left:
            chunk = self._chunk(source)
            count = listpack.length(chunk)
            if count:
                self._list.take_chunk(chunk, count, source.limits)
            self._left -= 1
            source.commit()
        if self._list.total == 0:
            raise source.empty()
        return self._list

    def _chunk(self, source: RdbSource) -> bytes:
        container = source.length()
        if container == PLAIN:
            return _moved_into_chunk(source.text())
        chunk = source.listpack_or_empty()
        if container != PACKED:
            raise source.corrupt("a chunk of a list, plain or packed", f"the container {container}")
        if (source.checks_packs or not listpack.is_framed(chunk)) and not listpack.is_valid(chunk):
            raise source.corrupt("the listpack of a list", f"{len(chunk)} invalid bytes")
        return chunk


def _moved_into_chunk(text: bytes) -> bytes:
    """Return a chunk with one element. A long `text` gives up its pages, and must not be used afterwards."""
    if len(text) <= COPIED_BYTES:
        return listpack.build([text])
    head, tail = listpack.frame_of_long_text(len(text))
    chunk = ArgumentBuffer(len(head) + len(text) + len(tail))
    chunk.add(head)
    for first in range(0, len(text), COPIED_BYTES):
        chunk.add(text[first : first + COPIED_BYTES])
        spent_pages.release(text, first, first + COPIED_BYTES)
    chunk.add(tail)
    return chunk.finish()


class ZiplistChunksReader(ChunkedListReader):
    """Reads the ziplist chunks of Redis 3.2 to 6.2."""

    def begin(self) -> ValueReader:
        return ZiplistChunksReader()

    def _chunk(self, source: RdbSource) -> bytes:
        words = ziplist_texts(source.text())
        if words is None:
            raise source.corrupt("the ziplist of a list", "invalid bytes")
        return listpack.build(words)


class ZiplistListReader(ValueReader):
    """Reads the single ziplist of Redis 3.0 and earlier."""

    def read(self, source: RdbSource) -> Value:
        """Read a list and split it into chunks by the current limits."""
        value = TextList()
        for word in read_ziplist(source, "a list"):
            value.push(word, False, source.limits)
        return value


class ListReader(ValueReader):
    """Reads the oldest format, and commits after each element."""

    def __init__(self) -> None:
        self._list = TextList()
        self._left = -1

    def begin(self) -> ValueReader:
        return ListReader()

    def unfinished(self) -> Value | None:
        return self._list

    def read(self, source: RdbSource) -> Value:
        if self._left < 0:
            self._left = source.element_count()
            source.commit()
        while self._left:
            self._list.push(source.text(), False, source.limits)
            self._left -= 1
            source.commit()
        return self._list
