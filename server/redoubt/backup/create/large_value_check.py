"""Check one large entry of a snapshot without keeping its value, for `snapshot_check.py`.

The packed parts of a value get the validation of a restore, one at a time. Only these parts reach a server
unchecked. A server has built everything else element by element, so the check follows only its layout.

`redoubt.persist.value_types` defines the layouts. A new type byte needs a branch in `_value`.
"""

from __future__ import annotations

from collections.abc import Callable, Generator
from functools import partial
from typing import Final

from redoubt.backup.scratch_server import VALUE_BYTES_MAX
from redoubt.data.encodings import listpack
from redoubt.data.encodings.stream_id import ID_BYTES
from redoubt.data.encodings.stream_node import is_valid_node, live_count
from redoubt.persist.codec import constants as rdb
from redoubt.persist.codec.source import RdbSource, Underrun
from redoubt.persist.value_types.array import TAG_DOUBLE, TAG_INTEGER
from redoubt.persist.value_types.hash_ttl import read_packed
from redoubt.persist.value_types.list import PLAIN
from redoubt.persist.value_types.module_type import ModuleValueReader
from redoubt.persist.value_types.registry import READERS, find_module_type

PACK_BYTES_MAX: Final = 16 * 1024 * 1024
"""A larger listpack is not validated, because a job has no memory for a string of up to 512 MiB."""
SKIPPED_BYTES: Final = 64 * 1024
NUMBER_BYTES: Final = 8
"""The size of a time or a double."""
# The types that are one packed string, with the bytes before that string.
_PACKED_TYPES: Final = {
    rdb.TYPE_SET_INTSET: 0,
    rdb.TYPE_HASH_LISTPACK: 0,
    rdb.TYPE_SORTED_SET_LISTPACK: 0,
    rdb.TYPE_HASH_LISTPACK_TIMES: NUMBER_BYTES,
}
_MODULE_FIELD_BYTES: Final = {rdb.MODULE_OP_FLOAT: 4, rdb.MODULE_OP_DOUBLE: NUMBER_BYTES}

type Reading[T] = Generator[None, None, T]
"""Yields whenever it needs more input."""


class LargeValueCheck:
    """Checks one entry, from its type byte on."""

    def __init__(self, path: str) -> None:
        self.key: bytes | None = None
        self._source = RdbSource(path, VALUE_BYTES_MAX)
        self._work = self._entry()

    def take(self, data: bytes) -> bytes | None:
        """Check the next bytes. Return those after the entry, or None until its end. Raises CorruptFile."""
        self._source.feed(data)
        try:
            next(self._work)
        except StopIteration:
            return self._source.rest()
        except IndexError:
            raise self._source.corrupt("a valid value", "a truncated value") from None
        return None

    def _entry(self) -> Reading[None]:
        type_byte = yield from self._read(self._source.byte)
        self.key = yield from self._read(self._source.text)
        yield from self._value(type_byte)

    def _value(self, type_byte: int) -> Reading[None]:
        source = self._source
        if type_byte == rdb.TYPE_TEXT:
            yield from self._skip("s")
        elif type_byte in _PACKED_TYPES:
            yield from self._skip_bytes(_PACKED_TYPES[type_byte])
            yield from self._packed_value(type_byte)
        elif type_byte in (rdb.TYPE_SET, rdb.TYPE_HASH, rdb.TYPE_SORTED_SET_2):
            yield from self._skip_list({rdb.TYPE_SET: "s", rdb.TYPE_HASH: "ss"}.get(type_byte, "sn"))
        elif type_byte == rdb.TYPE_HASH_TIMES:
            yield from self._skip("n")
            yield from self._skip_list("lss")
        elif type_byte == rdb.TYPE_LIST_QUICKLIST_2:
            yield from self._list()
        elif type_byte in (rdb.TYPE_STREAM_2, rdb.TYPE_STREAM_4, rdb.TYPE_STREAM_5):
            yield from self._stream_nodes()
            yield from self._stream_groups(type_byte)
        elif type_byte == rdb.TYPE_ARRAY:
            yield from self._array()
        elif type_byte == rdb.TYPE_MODULE:
            yield from self._module_value()
        else:
            raise source.unsupported("a type that Redoubt writes", f"the type {type_byte}")

    def _packed_value(self, type_byte: int) -> Reading[None]:
        if (yield from self._is_too_large()):
            yield from self._skip("s")
        elif type_byte == rdb.TYPE_HASH_LISTPACK_TIMES:
            yield from self._read(partial(read_packed, self._source))
        else:
            yield from self._read(partial(READERS[type_byte].begin().read, self._source))

    def _list(self) -> Reading[None]:
        source = self._source
        for _ in range((yield from self._read(source.length))):
            if (yield from self._read(source.length)) == PLAIN or (yield from self._is_too_large()):
                yield from self._skip("s")
            elif not listpack.is_valid(chunk := (yield from self._read(source.listpack_or_empty))):
                raise source.corrupt("the listpack of a list", f"{len(chunk)} invalid bytes")

    def _stream_nodes(self) -> Reading[None]:
        source = self._source
        counted, is_counted = 0, True
        for _ in range((yield from self._read(source.length))):
            node_id = int.from_bytes((yield from self._read(source.text)), "big")
            if (yield from self._is_too_large()):
                is_counted = False
                yield from self._skip("s")
            elif is_valid_node(pack := (yield from self._read(source.listpack_or_empty)), node_id):
                counted += live_count(pack)
            else:
                raise source.corrupt("a node of a stream", f"{len(pack)} invalid bytes")
        length = yield from self._read(source.length)
        # As in the reader of a restore, the length of a stream with a disputed node does not matter.
        if length != counted and is_counted and not source.has_disputed_entry:
            raise source.corrupt(f"a stream of {length} entries", f"{counted}")
        yield from self._skip("l" * 7)

    def _stream_groups(self, type_byte: int) -> Reading[None]:
        source = self._source
        for _ in range((yield from self._read(source.length))):
            yield from self._skip("slll")
            yield from self._skip_list("nnnl")
            for _ in range((yield from self._read(source.length))):
                yield from self._skip("sn" if type_byte == rdb.TYPE_STREAM_2 else "snn")
                yield from self._skip_bytes(ID_BYTES * (yield from self._read(source.length)))
            if type_byte == rdb.TYPE_STREAM_5:
                yield from self._skip_bytes(ID_BYTES * (yield from self._read(source.length)))
        if type_byte != rdb.TYPE_STREAM_2:
            yield from self._skip("ll")
            for _ in range((yield from self._read(source.length))):
                yield from self._skip("s")
                yield from self._skip_list("sll")
            yield from self._skip("ll")

    def _array(self) -> Reading[None]:
        count = yield from self._read(self._source.length)
        yield from self._skip("l" * (yield from self._read(self._source.length)))
        for _ in range(count):
            yield from self._skip("l")
            tag = yield from self._read(self._source.length)
            yield from self._skip("n" if tag in (TAG_INTEGER, TAG_DOUBLE) else "s")

    def _module_value(self) -> Reading[None]:
        source = self._source
        module_id = yield from self._read(source.length)
        module_type = find_module_type(module_id)
        if module_type is None:
            raise source.unsupported("a known type", f"the module type {rdb.module_name(module_id)!r}")
        ModuleValueReader(source, module_type, module_id)  # Refuses an unknown encoding version.
        while (opcode := (yield from self._read(source.length))) != rdb.MODULE_OP_EOF:
            if opcode in _MODULE_FIELD_BYTES:
                yield from self._skip_bytes(_MODULE_FIELD_BYTES[opcode])
            else:
                yield from self._skip("s" if opcode == rdb.MODULE_OP_STRING else "l")

    def _is_too_large(self) -> Reading[bool]:
        """Look at the size of the next string without consuming the string."""
        source = self._source
        while True:
            try:
                return source.string_sizes()[1] > PACK_BYTES_MAX
            except Underrun:
                yield from self._wait()
            finally:
                source.rewind()

    def _skip_list(self, layout: str) -> Reading[None]:
        """Skip a count and that many elements."""
        yield from self._skip(layout, (yield from self._read(self._source.length)))

    def _skip(self, layout: str, count: int = 1) -> Reading[None]:
        """Skip items: `s` is a string, `l` a length, and `n` a number of 8 bytes."""
        source = self._source
        for _ in range(count):
            for item in layout:
                while True:  # This loop is `_read` without the cost of a generator for each item.
                    try:
                        size = source.string_sizes()[0] if item == "s" else NUMBER_BYTES
                        if item == "l":
                            source.length()
                        elif size <= SKIPPED_BYTES:
                            source.take(size)
                        break
                    except Underrun:
                        yield from self._wait()
                source.commit_item()
                if size > SKIPPED_BYTES:
                    yield from self._skip_bytes(size)

    def _skip_bytes(self, size: int) -> Reading[None]:
        for first in range(0, size, SKIPPED_BYTES):
            yield from self._read(partial(self._source.take, min(SKIPPED_BYTES, size - first)))

    def _read[T](self, step: Callable[[], T]) -> Reading[T]:
        """Repeat a step of the source until it has enough input."""
        while True:
            try:
                self._source.resume()
                result = step()
            except Underrun:
                yield from self._wait()
            else:
                self._source.commit_item()
                return result

    def _wait(self) -> Reading[None]:
        self._source.rewind()
        while not self._source.gather():
            yield
