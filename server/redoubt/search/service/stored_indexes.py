"""Writes the images of indexes into snapshots, and keeps loaded images until their indexes are created.

The images follow the keys, as many auxiliary fields of the same name, which other servers and older releases
ignore. A field is one letter and a piece of a message. The letter says whether the message continues. A
message is a CRC-32 and a MessagePack list:

    [BEGIN, format, byte order, database, name, the arguments of FT.CREATE]
    [RECORD, a record of `redoubt.search.index.image`]
    [END] or, with a seal, [END, the RDB checksum up to the first image, the rules of the tokenizer]

Each CRC continues the previous one from BEGIN on, so a lost or repeated message is also noticed. An image is
only an optimization. Whatever is wrong with an image, the server drops it and builds the index from the keys.

A seal counts only if the loaded keys have its checksum. From then on until the index is created, an AOF, a
master or a client can change keys, so this module collects their names.
"""

from __future__ import annotations

import logging
import sys
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing
from typing import TYPE_CHECKING, Any, Final
from zlib import crc32

from redoubt.command_table.gates import GATE_LOADING
from redoubt.data.keyspace.listener import KeyListener
from redoubt.resp.replies import CommandError
from redoubt.search.schema import parse_definition
from redoubt.search.service.backfill_memory import BACKFILL_MEMORY_MAX
from redoubt.search.service.prefixes import PrefixTable

if TYPE_CHECKING:
    from redoubt.search.index.image import Image, ImageReader
    from redoubt.search.index.index import Index
    from redoubt.search.index.seal import Trace
    from redoubt.search.service.catalog import Record
    from redoubt.search.service.live_index import LiveIndex
    from redoubt.state.server import ServerState

log = logging.getLogger("redoubt")

# Raise this number with any change of the records, or of the values that a document gives to a field.
# A server builds the index again if it does not know the number.
FORMAT: Final = 2
UNSEALED_FORMAT: Final = 1
BEGIN, RECORD, END = range(3)
PIECE_BYTES: Final = 128 << 10
_CONTINUED: Final = b"+"
_LAST: Final = b"."
# An image gives way this far below the limit of the dataset. While a replica still serves its old dataset,
# the limit is the level at which the full sync would drop that dataset.
FREE_BYTES_MIN: Final = 4 << 20

Identity = tuple[int, bytes, tuple[bytes, ...]]


def pieces_of(indexes: list[LiveIndex], checksum: Callable[[], int]) -> Iterator[bytes]:
    """Return the fields for a snapshot that begins now, with an empty string for a pause."""

    def pieces() -> Iterator[bytes]:
        with ExitStack() as stack:
            traces = [stack.enter_context(live.traced()) for live in indexes]
            yield b""
            keys_checksum = checksum()
            for live, trace in zip(indexes, traces, strict=True):
                yield from _framed(_messages(live, trace if keys_checksum else None, keys_checksum))

    next(traced := pieces())  # The traces must begin with the snapshot, and not with the first piece.
    return traced


def _framed(messages: Iterator[list[Any] | None]) -> Iterator[bytes]:
    from msgpack import packb

    checksum = 0
    for message in messages:
        if message is None:
            yield b""
            continue
        packed = packb(message)
        checksum = crc32(packed, checksum)
        data = checksum.to_bytes(4) + packed
        for first in range(0, len(data), PIECE_BYTES):
            past = first + PIECE_BYTES
            yield (_CONTINUED if past < len(data) else _LAST) + data[first:past]


def _messages(live: LiveIndex, trace: Trace | None, keys_checksum: int) -> Iterator[list[Any] | None]:
    """Yield one image, with None for a pause. A dropped index ends without END, so readers discard it."""
    from redoubt.search.index.image import is_worth_storing, records_of
    from redoubt.search.index.tokenizer import rules_of

    if live.is_retired or not is_worth_storing(live.index, trace):
        return
    format_number = UNSEALED_FORMAT if trace is None else FORMAT
    yield [BEGIN, format_number, sys.byteorder, live.record.database, live.name, live.record.words]
    with closing(records_of(live.index, trace)) as records:
        while not live.is_retired:  # A retired index is being freed.
            if (record := next(records, [])) == []:
                is_sealed = trace is not None and trace.names.is_complete and not live.index.failures.count
                yield [END, keys_checksum, rules_of(live.definition.language)] if is_sealed else [END]
                return
            yield record and [RECORD, record]


class StoredIndexes(KeyListener):
    """The images of the current load. `prepare` loads the libraries, and `free` takes an unused index."""

    def __init__(
        self, state: ServerState, prepare: Callable[[], None], free: Callable[[Index], None]
    ) -> None:
        self._state = state
        self._prepare = prepare
        self._free = free
        self._complete: dict[Identity, Image] = {}
        self._accepted: defaultdict[int, PrefixTable[Image]] = defaultdict(PrefixTable)
        self._complete_bytes = 0
        self._reading: tuple[Identity, ImageReader] | None = None
        self._pieces: list[bytes] = []
        self._checksum = 0

    def load(self, piece: bytes, dataset_bytes: int) -> None:
        """Read the next field of a snapshot, whose keys have taken `dataset_bytes`."""
        self._pieces.append(piece[1:])
        try:
            if not piece.startswith(_CONTINUED):
                data, self._pieces = b"".join(self._pieces), []
                self._read(data)
            self._require_room(dataset_bytes)
        except Exception as error:  # This is the edge between a file's content and the server.
            self._drop(error.text.decode("latin-1") if isinstance(error, CommandError) else str(error))

    def accept_seals(self, keys_checksum: int) -> None:
        """Trust the images that belong to the keys which the databases hold now."""
        keyspaces = self._state.keyspaces
        for (database, _, _), image in self._complete.items():
            if keys_checksum and image.keys_checksum == keys_checksum and database < len(keyspaces):
                image.is_accepted = True
                self._accepted[database].add(image, image.index.definition.prefixes)
                keyspaces[database].listen(self)

    def key_changed(self, database: int, key: bytes) -> None:
        for image in self._accepted[database].covering(key):
            image.doubtful_keys.update((key,))

    def database_changed(self, database: int) -> None:
        for (own, _, _), image in self._complete.items():
            if own == database and image.is_accepted:
                image.doubtful_keys.give_up()

    def claim(self, record: Record) -> Image | None:
        """Hand over the image of a definition, if the load had one.

        The arguments of FT.CREATE must be equal too, because an AOF can alter an index after its image.
        """
        image = self._complete.pop((record.database, record.name, record.words or ()), None)
        if image is not None and image.is_accepted:
            self._accepted[record.database].remove(image, image.index.definition.prefixes)
        return image

    def discard(self) -> None:
        """Free the images that no index has claimed."""
        self._drop("the image is incomplete")
        while self._complete:
            self._free(self._complete.popitem()[1].index)
        while self._accepted:
            self._state.keyspaces[self._accepted.popitem()[0]].unlisten(self)
        self._complete_bytes = 0

    def _read(self, data: bytes) -> None:
        """Check and apply one whole message.

        After a dropped image, skip the messages up to the next BEGIN.
        """
        from msgpack import unpackb

        checksum, packed = int.from_bytes(data[:4]), memoryview(data)[4:]
        # Only BEGIN has a checksum that continues no other, so the previous image must have ended by now.
        if checksum == crc32(packed):
            self._drop("the image is incomplete")
        elif self._reading is None:
            return
        elif checksum != crc32(packed, self._checksum):
            raise ValueError("the image is damaged")
        self._checksum = checksum
        kind, *values = unpackb(packed)
        if kind == BEGIN:
            self._begin(*values)
        elif self._reading is not None and kind == RECORD:
            self._reading[1].read(values[0])
        elif self._reading is not None:
            self._end(*self._reading, *values)

    def _end(
        self, identity: Identity, reader: ImageReader, keys_checksum: int = 0, rules: bytes = b""
    ) -> None:
        from redoubt.search.index.image import Image
        from redoubt.search.index.tokenizer import rules_of

        if keys_checksum and rules != rules_of(reader.index.definition.language):
            keys_checksum = 0
        self._complete[identity] = Image(
            reader.index, keys_checksum, reader.doubtful_ids, reader.doubtful_keys
        )
        self._complete_bytes += reader.size_bytes()
        self._reading = None

    def _begin(self, format_number: int, *values: Any) -> None:
        """Start an image, or raise before any library is loaded if this server cannot use the format."""
        if format_number not in (UNSEALED_FORMAT, FORMAT) or values[0] != sys.byteorder:
            raise ValueError("another release or platform wrote the image")
        self._prepare()
        from redoubt.search.index.image import ImageReader

        _, database, name, words = values
        self._reading = (database, name, tuple(words)), ImageReader(parse_definition(words))

    def _require_room(self, dataset_bytes: int) -> None:
        """Raise MemoryError before an image takes memory that the dataset or a backfill would not get."""
        if self._reading is None:
            return
        used_bytes = dataset_bytes + self._complete_bytes + self._reading[1].size_bytes()
        if 0 < BACKFILL_MEMORY_MAX * self._state.config.maxmemory < used_bytes:
            raise MemoryError("the image does not fit in maxmemory")
        memory = self._state.memory
        room_bytes = memory.growth_room() if self._state.gates & GATE_LOADING else memory.available_bytes()
        if room_bytes < FREE_BYTES_MIN + self._reading[1].merge_bytes() + 4 * PIECE_BYTES * len(self._pieces):
            raise MemoryError("the image does not fit in the memory limit")

    def _drop(self, reason: str) -> None:
        """Abandon the image that is being read, if any. Complete images stay, and the load continues."""
        reading, self._reading, self._pieces = self._reading, None, []
        if reading is not None:
            name = reading[0][1].decode(errors="replace")
            log.warning("Index %r is built from its keys, and not from the snapshot: %s", name, reason)
            self._free(reading[1].index)
