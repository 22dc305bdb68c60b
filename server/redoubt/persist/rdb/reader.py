"""An incremental RDB parser that passes entries to a sink.

`feed` takes bytes from a file or a full sync, and `advance` parses a bounded amount, which keeps event-loop
iterations short. The reader knows versions 1 to 14 with the magic REDIS and version 80 with VALKEY, tries
newer versions, and verifies the checksum. An unknown type or opcode raises CorruptFile, so a file loads
completely or not at all. `rest` returns the bytes after the RDB data, such as the start of the replication
stream.

The sink decides how to handle expired keys and access hints.

Source: Redis `src/rdb.c` (rdbLoadRioWithLoadingCtx) and `src/rdb.h`, and Valkey 9 for version 80.
"""

from __future__ import annotations

from mypy_extensions import mypyc_attr

from redoubt.data.keyspace.lazy_free import LazyFreeQueue
from redoubt.data.storage.limits import Limits
from redoubt.data.types.value import Value
from redoubt.persist.codec.constants import (
    CHECKSUM_VERSION_MIN,
    OP_AUX,
    OP_END,
    OP_EXPIRE_MS,
    OP_EXPIRE_S,
    OP_FREQUENCY,
    OP_FUNCTION,
    OP_FUNCTION_PRERELEASE,
    OP_IDLE,
    OP_MODULE_AUX,
    OP_RESIZE,
    OP_SELECT,
    OP_SLOT_IMPORT,
    OP_SLOT_INFO,
    REDIS_VERSION_MAX,
    TYPE_MODULE,
    TYPE_MODULE_PRERELEASE,
    VALKEY_VERSION_MAX,
    VALKEY_VERSION_MIN,
    EmptyValue,
    module_name,
)
from redoubt.persist.codec.source import NO_PAUSE, TEXT_BYTES_MAX, Pause, RdbSource, Underrun
from redoubt.persist.rdb import foreign
from redoubt.persist.value_types.interface import ValueReader
from redoubt.persist.value_types.module_type import ModuleType, ModuleValueReader, read_aux_record
from redoubt.persist.value_types.registry import READERS, find_module_type

MAGIC_BYTES = 9  # "REDIS0010", "VALKEY080"


@mypyc_attr(allow_interpreted_subclasses=True)
class RdbSink:
    """Receives the contents of an RDB stream in order."""

    def field(self, name: bytes, text: bytes) -> None:
        """Receive an auxiliary field."""

    def before_field(self, checksum: int) -> None:
        """Receive the checksum of the stream up to the next auxiliary field."""

    def resize(self, database: int, key_count: int, expiry_count: int) -> None:
        """Receive the announced size of a database."""

    def access_hint(self, idle_s: int, frequency: int) -> None:
        """Receive the idle seconds or the LFU counter of the next key. -1 means absent."""

    def entry(self, database: int, key: bytes, value: Value, expires_ms: int) -> None:
        """Receive a key. `expires_ms` is the absolute expiry time, or 0."""
        raise AssertionError

    def take_small_keys(self, database: int, source: RdbSource) -> bool:
        """Consume any number of whole keys directly from the source. Return whether there were any."""
        return False

    def empty_key(self, key: bytes) -> None:
        """Receive a key that is skipped because its value has no elements."""

    def rounded(self, key: bytes) -> None:
        """Receive the next key, if a number in its JSON document has lost digits."""

    def function(self, library: bytes) -> None:
        """Receive the code of a function library."""

    def aux_data(self, module_type: ModuleType, aux_data: object) -> None:
        """Receive an aux record of a registered module type."""

    def skipped(self, description: str) -> None:
        """Receive the description of module data that is not a key and that Redoubt does not store."""

    def end(self) -> None:
        """Finish after a complete and valid stream."""


class RdbReader:
    """The parser of one RDB stream."""

    def __init__(
        self,
        path: str,
        sink: RdbSink,
        databases: int = 1 << 31,
        text_bytes_max: int = TEXT_BYTES_MAX,
        limits: Limits | None = None,
    ) -> None:
        self.is_done = False
        self.version = 0
        # Where the current item starts. For a key, that is its type byte.
        self.item_offset = 0
        self._source = RdbSource(path, text_bytes_max, limits)
        self._sink = sink
        self._databases = databases
        self._database = 0
        self._expires_ms = 0
        self._key = b""
        # The reader of the current value, once its key has been read.
        self._value_reader: ValueReader | None = None
        self._has_ended = False
        self._readers = READERS

    def feed(self, data: bytes) -> None:
        """Buffer the next piece of the stream."""
        self._source.feed(data)

    def take(self, data: bytes) -> None:
        """Feed the next piece and parse as far as possible. May raise CorruptFile."""
        self._source.feed(data)
        self.advance(NO_PAUSE)

    def advance(self, size_bytes: int) -> bool:
        """Parse `size_bytes`, up to the end of an item or element. Return whether more can be parsed now.

        May raise CorruptFile.
        """
        source = self._source
        source.pause_offset = source.offset() + size_bytes
        while not self.is_done:
            try:
                source.resume()
                self._item()
            except Pause:
                return True
            except Underrun:
                source.rewind()
                if not source.gather():
                    return False
            except IndexError:
                # Raised by a corrupt listpack whose entries were not validated.
                raise source.corrupt("a valid value", "a truncated value") from None
            else:
                self.item_offset = source.offset()
                if source.commit_item():
                    return not self.is_done
        return False

    @property
    def database(self) -> int:
        """The database of the following entries."""
        return self._database

    def begin_without_header(self, database: int = 0) -> None:
        """Parse the stream as bare entries in the newest format, as slot migration sends them."""
        self.version = self._source.version = REDIS_VERSION_MAX
        self._database = database

    def is_between_entries(self) -> bool:
        """Return whether all input has been parsed and ended at an entry boundary."""
        is_begun = self._value_reader is not None or self._expires_ms != 0 or self._has_ended
        return not is_begun and self._source.is_exhausted()

    def unfinished_key(self) -> bytes | None:
        """Return the key whose value is being read, if any."""
        return None if self._value_reader is None else self._key

    def take_disputed_forms(self) -> int:
        """Return the forms of the disputed listpack entries since the last call. See `back_lengths`."""
        forms, self._source.disputed_forms = self._source.disputed_forms, 0
        return forms

    def rest(self) -> bytes:
        """Remove and return the bytes after the RDB data."""
        return self._source.rest()

    def offset(self) -> int:
        """Return how many bytes of the stream have been parsed."""
        return self._source.offset()

    def finish(self) -> None:
        """Signal the end of the input. Raise CorruptFile if the stream is incomplete."""
        if not self.is_done:
            raise self._source.corrupt("more bytes", "the end of the file")

    def give_up(self, discarded: LazyFreeQueue) -> None:
        """Abort, and free any partially loaded value incrementally."""
        value = None if self._value_reader is None else self._value_reader.unfinished()
        self._value_reader = None
        if value is not None:
            discarded.free(value, is_lazy=True)
        for string in self._source.give_up():
            discarded.free_in_batch(string, is_lazy=True)

    def _item(self) -> None:
        if self._value_reader is not None:
            self._value(self._value_reader)
        elif self._has_ended:
            self._checksum()
        elif self.version == 0:
            self._magic()
        elif self._expires_ms != 0 or not self._sink.take_small_keys(self._database, self._source):
            code = self._source.byte()
            reader = self._readers.get(code)
            if reader is None:
                self._opcode(code)
                return
            self._key = self._source.text()
            self._source.commit_item()
            self._value_reader = reader.begin()
            self._value(self._value_reader)

    def _value(self, reader: ValueReader) -> None:
        try:
            value = reader.read(self._source)
        except EmptyValue:
            self._sink.empty_key(self._key)
        else:
            if self._source.has_rounded_number:
                self._source.has_rounded_number = False
                self._sink.rounded(self._key)
            self._sink.entry(self._database, self._key, value, self._expires_ms)
        self._value_reader = None
        self._expires_ms = 0

    def _magic(self) -> None:
        magic = self._source.take(MAGIC_BYTES)
        if magic.startswith(b"REDIS"):
            digits, version_min, version_max = magic[5:], 1, VALKEY_VERSION_MIN - 1
        elif magic.startswith(b"VALKEY"):
            digits, version_min, version_max = magic[6:], VALKEY_VERSION_MIN, VALKEY_VERSION_MAX
        else:
            raise self._source.corrupt("the magic REDIS or VALKEY", repr(magic))
        version = int(digits) if digits.isdigit() else 0
        if not version_min <= version <= version_max:
            expected = f"an RDB version from {version_min} to {version_max}"
            raise self._source.corrupt(expected, digits.decode("latin-1"))
        self.version = self._source.version = version
        self._readers = {code: one for code, one in READERS.items() if foreign.is_defined(code, version)}

    def _opcode(self, code: int) -> None:
        source = self._source
        if code == OP_EXPIRE_MS:
            self._expires_ms = source.time_ms()
        elif code == OP_EXPIRE_S:
            self._expires_ms = source.little(4, True) * 1000
        elif code == OP_SELECT:
            self._database = source.length()
            if self._database >= self._databases:
                expected = f"a database below {self._databases} (directive databases or cluster-databases)"
                raise source.corrupt(expected, str(self._database))
        elif code == OP_RESIZE:
            key_count = source.length()
            self._sink.resize(self._database, key_count, source.length())
        elif code == OP_AUX:
            self._sink.before_field(source.checksum())
            name = source.text()
            self._sink.field(name, source.text())
        elif code == OP_IDLE:
            self._sink.access_hint(source.length(), -1)
        elif code == OP_FREQUENCY:
            self._sink.access_hint(-1, source.byte())
        elif code == OP_SLOT_INFO:
            for _ in range(3):
                source.length()
        elif code == OP_FUNCTION:
            self._sink.function(source.text())
        elif code == OP_SLOT_IMPORT and self.version >= VALKEY_VERSION_MIN:
            source.text()
            for _ in range(source.length()):
                source.length()
                source.length()
        elif foreign.is_key_metadata(code, self.version):
            for class_name in foreign.skip_key_metadata(source):
                self._sink.skipped(f"key metadata of the class {class_name!r}")
        elif code == OP_MODULE_AUX:
            self._module_aux()
        elif code in (TYPE_MODULE, TYPE_MODULE_PRERELEASE):
            self._begin_module_value(code)
        elif code == OP_END:
            self._has_ended = True
        else:
            self._refuse(code)

    def _module_aux(self) -> None:
        source = self._source
        module_id = source.length()
        module_type = find_module_type(module_id)
        if module_type is None:
            foreign.skip_module_fields(source)
            self._sink.skipped(f"aux data of the module type {module_name(module_id)!r}")
            return
        self._sink.aux_data(module_type, read_aux_record(source, module_type, module_id))

    def _begin_module_value(self, code: int) -> None:
        """Read the key and the module ID. The prerelease format has no opcodes and is always refused."""
        source = self._source
        key = source.text()
        module_id = source.length()
        module_type = find_module_type(module_id) if code == TYPE_MODULE else None
        if module_type is None:
            name = module_name(module_id)
            found = f"module data I can't load: no matching module type {name!r} (key {key!r})"
            raise source.unsupported("a value of a known type", found)
        self._key = key
        self._value_reader = ModuleValueReader(source, module_type, module_id)
        source.commit_item()
        self._value(self._value_reader)

    def _refuse(self, code: int) -> None:
        source = self._source
        if code == OP_FUNCTION_PRERELEASE:
            raise source.corrupt("functions in the format of Redis 7.0", "the format of a release candidate")
        raise foreign.unsupported(source, code, has_key=True)

    def _checksum(self) -> None:
        source = self._source
        computed = source.checksum()
        if self.version >= CHECKSUM_VERSION_MIN:
            stored = source.little(8)
            if stored not in (0, computed):  # With `rdbchecksum no`, the stored checksum is 0.
                raise source.corrupt(f"the checksum {computed:016x}", f"{stored:016x}")
        self.is_done = True
        self._sink.end()
