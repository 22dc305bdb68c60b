"""Write the RDB file of one shard for another server, for the command `export`.

Without a format, the output is the stored file, and warnings name the keys that some servers cannot load.
With a format, every value is written again, as a server with that `rdb-format` writes it. The header must
name the RDB version, so a first pass finds out which version the values need.

Both ways hold one value at a time in memory, as a restore does.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import Final

from redoubt.backup.format.packing import Output
from redoubt.backup.scratch_server import VALUE_BYTES_MAX
from redoubt.data.encodings.back_lengths import LONG_FORM, SHORT_FORM
from redoubt.data.types.array import SparseArray
from redoubt.data.types.hash import Hash
from redoubt.data.types.stream import Stream
from redoubt.data.types.value import Structure, Value, snapshot_view_of
from redoubt.persist.codec.constants import VERSION_ARRAYS, VERSION_WRITTEN, CorruptFile
from redoubt.persist.codec.formats import RdbFormat
from redoubt.persist.rdb.reader import RdbReader, RdbSink
from redoubt.persist.rdb.writer import WARNINGS_MAX, RdbWriter, warn_of_exported_key
from redoubt.persist.value_types.registry import type_of
from redoubt.toolkit.transfer.errors import Reason, TransferError
from redoubt.toolkit.transfer.targets import key_text

log = logging.getLogger("redoubt")

MISREADERS: Final = {
    LONG_FORM: "Redis 8.8 and Valkey 9.1",
    SHORT_FORM: "servers before Redis 8.8 and Valkey 9.1",
}

Unpack = Callable[[Output], None]
"""Writes the stored file to an output. Raises TransferError."""


def export(unpack: Unpack, where: str, output: Output, rdb_format: RdbFormat | None) -> None:
    """Write the stored file, or the same data in another format. Raises TransferError."""
    if rdb_format is None:
        _Copier(where, output).read(unpack)
        return
    survey = _Survey(where, rdb_format)
    survey.read(unpack)
    writer = RdbWriter(rdb_format=survey.rdb_format, is_export=True)
    writer.header(survey.fields, survey.rdb_format.file_version(survey.has_field_ttls, survey.stream_version))
    _Converter(where, writer, output).read(unpack)


class _Pass(RdbSink):
    """One pass over the stored file."""

    def __init__(self, where: str) -> None:
        self._reader = RdbReader(where, self, text_bytes_max=VALUE_BYTES_MAX)

    def read(self, unpack: Unpack) -> None:
        try:
            unpack(self)
            self._finish()
        except CorruptFile as error:
            raise TransferError(Reason.BACKUP_DAMAGED, str(error)) from None

    def write(self, data: bytes) -> int:
        self._reader.take(data)
        return len(data)

    def _finish(self) -> None:
        self._reader.finish()


class _Copier(_Pass):
    """Copies the file even if Redoubt cannot read it, because another server may."""

    def __init__(self, where: str, output: Output) -> None:
        super().__init__(where)
        self._output = output
        self._is_checking = True
        self._warning_count = 0

    def write(self, data: bytes) -> int:
        self._output.write(data)
        if self._is_checking:
            try:
                self._reader.take(data)
            except CorruptFile as error:
                self._is_checking = False
                log.warning("The rest of the file is exported without checks: %s", error)
        return len(data)

    def entry(self, database: int, key: bytes, value: Value, expires_ms: int) -> None:
        forms = self._reader.take_disputed_forms()
        for form, servers in MISREADERS.items():
            if forms & form:
                self._warn(key, f"has a string that {servers} misread. For these servers, pass --rdb-format")
        if isinstance(value, Structure):
            view = snapshot_view_of(value)
            for problem in filter(None, type_of(value).export_problems(view)):
                self._warn(key, problem)
            view.close()

    def _warn(self, key: bytes, problem: str) -> None:
        self._warning_count += 1
        if self._warning_count <= WARNINGS_MAX:
            warn_of_exported_key(key, problem)

    def _finish(self) -> None:
        if self._warning_count > WARNINGS_MAX:
            log.warning("%d more such warnings are not shown", self._warning_count - WARNINGS_MAX)


class _Survey(_Pass):
    """Collects what the header needs, and refuses a value that the format cannot hold."""

    def __init__(self, where: str, rdb_format: RdbFormat) -> None:
        super().__init__(where)
        self.rdb_format = rdb_format
        self.fields: list[tuple[bytes, bytes]] = []
        self.has_field_ttls = False
        self.stream_version = 0
        self._has_arrays = False

    def field(self, name: bytes, text: bytes) -> None:
        self.fields.append((name, text))

    def entry(self, database: int, key: bytes, value: Value, expires_ms: int) -> None:
        if isinstance(value, Hash) and value.next_due_ms():
            self._require(self.rdb_format.has_field_ttls, key, "has hash field TTLs")
            self.has_field_ttls = True
        elif isinstance(value, SparseArray):
            self._require(self.rdb_format.version_max >= VERSION_ARRAYS, key, "is an array")
            self._has_arrays = True
        elif isinstance(value, Stream) and (version := type_of(value).rdb_version(value)) > VERSION_WRITTEN:
            self.stream_version = max(self.stream_version, version)

    def _require(self, is_supported: bool, key: bytes, predicate: str) -> None:
        if not is_supported:
            text = f"key {key_text(key)} {predicate}, which the format {self.rdb_format.name} cannot hold"
            raise TransferError(Reason.TARGET_REFUSES, f"{text}. Choose the format of a newer server")

    def _finish(self) -> None:
        super()._finish()
        if self._has_arrays:
            self.rdb_format = self.rdb_format.with_arrays()


class _Converter(_Pass):
    """Writes everything after the header."""

    def __init__(self, where: str, writer: RdbWriter, output: Output) -> None:
        super().__init__(where)
        self._writer = writer
        self._output = output
        self._hint = (-1, -1)

    def function(self, library: bytes) -> None:
        self._writer.function(library)

    def resize(self, database: int, key_count: int, expiry_count: int) -> None:
        self._writer.resize(database, key_count, expiry_count)

    def access_hint(self, idle_s: int, frequency: int) -> None:
        self._hint = (idle_s, frequency)

    def empty_key(self, key: bytes) -> None:
        self._hint = (-1, -1)

    def entry(self, database: int, key: bytes, value: Value, expires_ms: int) -> None:
        self._writer.select(database)
        self._writer.entry(key, value, expires_ms, *self._hint)
        self._hint = (-1, -1)
        self._output.write(self._writer.take())

    def end(self) -> None:
        self._writer.end()
        self._output.write(self._writer.take())
