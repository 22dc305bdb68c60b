"""Reads how far the RDB file and the AOF reach in the replication stream, without loading them.

A snapshot has its position in its first bytes. The AOF continues from the position of its base file, so its
incremental files are parsed, but no command runs. A damaged file has no known position.
"""

from __future__ import annotations

import zlib
from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from redoubt.data.types.value import Value
from redoubt.interfaces import NO_SUCH_FILE, FileJob, ReadFile
from redoubt.persist.aof.manifest import Manifest, read_manifest
from redoubt.persist.aof.position import read_position
from redoubt.persist.codec.constants import CorruptFile
from redoubt.persist.rdb.reader import RdbReader, RdbSink
from redoubt.persist.replay.markers import ANCESTORS_FIELD, WRITTEN_FIELD, announced_epoch
from redoubt.replication.history import Point, parse_history
from redoubt.resp.replies import ProtocolError
from redoubt.resp.requests import ASTERISK, RequestParser

if TYPE_CHECKING:
    from redoubt.persist.aof.files import AofFiles
    from redoubt.state.server import ServerState

# The fields of the position are the first in a snapshot, and take about a kilobyte.
HEAD_BYTES: Final = 16 * 1024
HASH_SIGN: Final = 0x23


class FilePosition:
    """The place of the RDB file or of the AOF in the history of the data."""

    def __init__(self, is_aof: bool) -> None:
        self.is_aof = is_aof
        self.paths: list[str] = []
        self.exists = False
        self.is_damaged = False
        self.created_s = 0  # When the snapshot or the base file began, or 0.
        self.checksum = 0  # Of the bytes that were read. It tells these files from later ones.
        self.epoch = 0
        self.replid = ""
        self.offset = -1
        self._written: Point | None = None
        self._ends: dict[str, int] = {}  # The end of each earlier stream.

    def is_known(self) -> bool:
        return self.replid != "" and not self.is_damaged

    def contains(self, other: FilePosition) -> bool:
        """Return whether these files provably have the last write of the other files."""
        if not (self.is_known() and other.is_known()):
            return False
        write, end = other._written or Point(other.replid, other.offset), Point(self.replid, self.offset)
        return write.offset <= (
            end.offset if write.stream == end.stream else self._ends.get(write.stream, -1)
        )

    def take_fields(self, fields: dict[bytes, bytes]) -> None:
        """Continue at the position that a snapshot or an annotation names."""
        if self.replid:
            self._ends[Point(self.replid, 0).stream] = self.offset
        self.epoch = max(0, _number(fields, b"redoubt-epoch"))
        self.offset = _number(fields, b"repl-offset")
        self.replid = fields.get(b"repl-id", b"").decode("latin-1") if self.offset >= 0 else ""
        ancestors = parse_history(fields.get(ANCESTORS_FIELD, b"").decode("latin-1"))
        history = ancestors.extended(self.replid, self.offset)
        for end in history.ancestors().ends:
            self._ends[end.stream] = end.offset
        written = _number(fields, WRITTEN_FIELD)
        if written >= 0 and not self.is_aof:
            self._written = history.locate(min(written, self.offset))


def _number(fields: dict[bytes, bytes], name: bytes) -> int:
    digits = fields.get(name, b"")
    return int(digits) if digits.isdigit() and len(digits) < 20 else -1


class PositionReader:
    """Reads both positions, one file after the other, and then calls `on_done` with the time."""

    def __init__(self, files: AofFiles, dump_path: str, on_done: Callable[[int], None]) -> None:
        self.files = files
        self.state = files.state
        self.on_done = on_done
        self.rdb = FilePosition(False)
        self.aof = FilePosition(True)
        self.manifest: Manifest | None = None
        self._dump_path = dump_path
        self._reads: list[ReadFile] = []

    def begin(self) -> None:
        self.state.effects.append(ReadFile(ManifestRead(self, self.aof), self.files.manifest_path()))

    def manifest_read(self, text: bytes, error: str) -> None:
        """Plan the other reads."""
        config, aof, files = self.state.config, self.aof, self.files
        if error == NO_SUCH_FILE:  # Redis 6.2 and older have a single file.
            self._read_head(aof, f"{config.dir}/{config.appendfilename}")
        else:
            aof.exists = True
            aof.paths.append(files.manifest_path())
            try:
                self.manifest = read_manifest(files.manifest_path(), config.appendfilename, text)
            except CorruptFile:
                aof.is_damaged = True
        manifest = self.manifest
        if manifest is not None and manifest.base is not None:
            self._read_head(aof, files.path_of(manifest.base))
        self._read_head(self.rdb, self._dump_path)
        if manifest is not None:
            for entry in manifest.increments:
                aof.paths.append(files.path_of(entry))
                self._reads.append(ReadFile(IncrementRead(self, aof), files.path_of(entry)))

    def _read_head(self, position: FilePosition, path: str) -> None:
        position.paths.append(path)
        self._reads.append(ReadFile(HeadRead(self, position), path, HEAD_BYTES))

    def read_next(self, now_ms: int) -> None:
        """Start the next read. The end of the AOF matters only if it has an RDB file to compete with."""
        is_needed = bool(self._reads) and (isinstance(self._reads[0].job, HeadRead) or self.rdb.exists)
        if is_needed:
            self.state.effects.append(self._reads.pop(0))
        else:
            self.on_done(now_ms)


class PositionRead(FileJob):
    """The read of one file."""

    def __init__(self, reader: PositionReader, position: FilePosition) -> None:
        self.reader = reader
        self.position = position
        self.data = b""

    def chunk(self, data: bytes, now_ms: int) -> None:
        self.position.checksum = zlib.crc32(data, self.position.checksum)
        self.take(data)

    def done(self, error: str, now_ms: int) -> None:
        position = self.position
        position.exists = position.exists or error != NO_SUCH_FILE
        position.is_damaged = position.is_damaged or (position.exists and error != "")
        self.finish(error)
        self.reader.read_next(now_ms)

    def take(self, data: bytes) -> None:
        self.data += data

    def finish(self, error: str) -> None:
        """Evaluate the file."""


class ManifestRead(PositionRead):
    """Reads the AOF's manifest."""

    def finish(self, error: str) -> None:
        self.reader.manifest_read(self.data, error)


class HeadRead(PositionRead):
    """Reads the fields of a snapshot. A base file of commands has none."""

    def take(self, data: bytes) -> None:
        self.data += data[: HEAD_BYTES - len(self.data)]

    def finish(self, error: str) -> None:
        sink = FieldSink()
        try:
            RdbReader("", sink).take(self.data)
        except CorruptFile, EndOfFields:
            pass  # Only a load can tell whether the rest of the file is valid.
        self.position.created_s = max(0, _number(sink.fields, b"ctime"))
        self.position.take_fields(sink.fields)


class EndOfFields(Exception):
    """The keys of a snapshot begin."""


class FieldSink(RdbSink):
    """Collects the auxiliary fields that precede the keys."""

    def __init__(self) -> None:
        self.fields: dict[bytes, bytes] = {}

    def field(self, name: bytes, text: bytes) -> None:
        self.fields[name] = text

    def resize(self, database: int, key_count: int, expiry_count: int) -> None:
        raise EndOfFields

    def entry(self, database: int, key: bytes, value: Value, expires_ms: int) -> None:
        raise EndOfFields


class IncrementRead(PositionRead):
    """Follows the annotations of an incremental file, and counts the bytes of its commands."""

    def __init__(self, reader: PositionReader, position: FilePosition) -> None:
        super().__init__(reader, position)
        state: ServerState = reader.state
        self._parser = RequestParser(state.config.stored_bulk_len)
        self._consumed_bytes = 0
        self._is_annotated = False  # The SELECT that opens a file is not part of the stream.

    def take(self, data: bytes) -> None:
        parser, position = self._parser, self.position
        if position.is_damaged:
            return
        parser.feed(data)
        try:
            while parser.arguments_missing or parser.position < len(parser.buffer):
                if not parser.arguments_missing and parser.buffer[parser.position] not in (
                    ASTERISK,
                    HASH_SIGN,
                ):
                    position.is_damaged = True
                    return
                argv = parser.next()
                if argv is None:
                    return
                self._count(argv, parser.consumed_bytes() - self._consumed_bytes)
        except ProtocolError:
            position.is_damaged = True

    def _count(self, argv: list[bytes], size_bytes: int) -> None:
        position, name = self.position, argv[0]
        self._consumed_bytes += size_bytes
        if name.startswith(b"#"):
            fields = read_position(name)
            if fields is not None:
                self._is_annotated = True
                position.take_fields(fields)
        elif self._is_annotated:
            position.offset += size_bytes
            if name == b"PING" and announced_epoch(argv) >= 0:
                position.epoch = announced_epoch(argv)
        elif name != b"SELECT":  # Another server has written this file.
            position.replid = ""
