"""Loads the AOF at startup: first the base file, then the incremental files.

Files are read in chunks, so clients get LOADING errors meanwhile. A base file contains RDB data or commands.
A legacy file can contain RDB data followed by commands. Commands run as on a replica, without gates and
replies. Nothing expires during the load, or a later write would recreate an expired key without its TTL.
Annotations supply the replication offset (`redoubt.persist.aof.position`).

After a crash, the last file can end inside a command or transaction. `aof-load-truncated` cuts off that tail.
Any other corruption exits the process, so that a partial dataset is never served. A known command that fails
is skipped as in Redis, but logged and counted, unless more memory or a library would let it succeed.

Source: Redis `src/aof.c` (loadAppendOnlyFiles).
"""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Final

from redoubt.command_table.gates import GATE_LOADING
from redoubt.command_table.renaming import with_original_name
from redoubt.hooks.memory import request_bytes
from redoubt.interfaces import NO_SUCH_FILE, FileJob, ReadFile
from redoubt.persist.aof.manifest import Manifest, ManifestEntry, read_manifest
from redoubt.persist.aof.position import MARK, read_position
from redoubt.persist.codec.constants import CorruptFile
from redoubt.persist.rdb.loader import DatasetLoader
from redoubt.persist.rdb.pacing import DatasetTooLarge, load_chunk
from redoubt.persist.rdb.reader import RdbReader
from redoubt.persist.replay.databases import NONE_MISSING, Databases
from redoubt.persist.replay.errors import (
    OUT_OF_SYNC_FIELD,
    describe_failure,
    exit_after_load,
    is_harmless,
    is_index_change,
    is_local_fault,
)
from redoubt.persist.replay.markers import (
    ANCESTORS_FIELD,
    CARRIED_FIELDS,
    SPECIAL,
    TIMESTAMPS_FIELD,
    WRITTEN_FIELD,
    announced_epoch,
    carried_field,
    catalog_records,
    is_timestamp,
)
from redoubt.persist.replay.origin import origin_in
from redoubt.persist.replay.transaction import OpenTransaction
from redoubt.resp.large_arguments import JOINED_BYTES_MAX, LARGE_ARGUMENT_BYTES
from redoubt.resp.recording import Recording
from redoubt.resp.replies import ErrorReply, ProtocolError
from redoubt.resp.requests import ASTERISK, RequestParser
from redoubt.state.server import Session

if TYPE_CHECKING:
    from collections.abc import Callable

    from redoubt.persist.aof.files import AofFiles

log = logging.getLogger("redoubt")

MAGICS: Final = (b"REDIS", b"VALKEY")
MAGIC_BYTES_MAX: Final = 6
HASH_SIGN: Final = 0x23
# The number of failed commands that are logged one by one.
FAILURES_LOGGED: Final = 10


class AofLoader(FileJob):
    """Reads the manifest and its files, and then calls exactly one callback unless the load fails."""

    def __init__(
        self,
        files: AofFiles,
        on_loaded: Callable[[AofLoader, int], None],
        on_loaded_legacy: Callable[[AofLoader, int], None],
        on_missing: Callable[[int], None],
        now_ms: int,
    ) -> None:
        self.files = files
        self.on_loaded = on_loaded
        self.on_loaded_legacy = on_loaded_legacy
        self.on_missing = on_missing
        self.state = files.state
        self.started_ms = now_ms
        self.manifest = Manifest(self.state.config.appendfilename)
        self.keys_loaded = 0
        self.total_bytes = 0
        self.loaded_bytes = 0
        # The last incremental file, which receives further writes, and its valid size.
        self.increment: ManifestEntry | None = None
        self.increment_bytes = 0
        # Where to truncate a torn base file that has no incremental files, or -1.
        self.base_cut_at = -1
        self.has_failed = False
        self._manifest_text: list[bytes] = []
        self._is_reading_manifest = True
        self._names: list[str] = []  # the files that remain to be read
        self._path = ""
        self._fields: dict[bytes, bytes] = {}
        self._offset = -1  # the replication offset, or -1 if unknown
        self._unit_offset = -1  # the offset before the last command or transaction
        self._written_offset = -1
        self._commands: CommandFile | None = None
        self._snapshot: RdbReader | None = None
        self._loader = DatasetLoader(self.state.keyspaces, 0, self.state)
        self._first_bytes = b""

    def begin(self) -> None:
        """Refuse data commands, and start reading the manifest."""
        self.state.set_gate(GATE_LOADING, True)
        self.state.effects.append(ReadFile(self, self.files.manifest_path()))

    def position(self) -> dict[bytes, bytes]:
        """Return the replication position of the loaded data, as RDB auxiliary fields."""
        fields = dict(self._fields)
        if self._offset >= 0:
            fields[b"repl-offset"] = b"%d" % self._offset
        if self._written_offset >= 0:
            fields[WRITTEN_FIELD] = b"%d" % self._written_offset
        if self.files.failed_commands:
            fields[OUT_OF_SYNC_FIELD] = b"1"
        return fields

    def origin(self) -> int:
        """Return the version of Redis that wrote the next commands, or 0."""
        return origin_in(self._fields)

    # File callbacks.

    def began(self, size_bytes: int) -> None:
        if not self._is_reading_manifest:
            self.total_bytes += size_bytes

    def chunk(self, data: bytes, now_ms: int) -> None:
        if self._is_reading_manifest:
            self._manifest_text.append(data)
        elif not self.has_failed:
            self.loaded_bytes += len(data)
            try:
                self._take(data)
            except DatasetTooLarge as excess:
                self.fail(str(excess))
            except CorruptFile as corrupt:
                self.fail(corrupt)

    def done(self, error: str, now_ms: int) -> None:
        """Finish the current file and start the next."""
        if self.has_failed:
            return
        if self._is_reading_manifest:
            self._manifest_read(error, now_ms)
            return
        if error:
            self.fail(f"The AOF file {self._path} cannot be read: {error}")
            return
        try:
            self._end_file()
        except CorruptFile as corrupt:
            self.fail(corrupt)
            return
        self._next_file(now_ms)

    def _manifest_read(self, error: str, now_ms: int) -> None:
        self._is_reading_manifest = False
        if error:
            if error == NO_SUCH_FILE:
                self._without_manifest()
            else:
                self.fail(f"The AOF manifest {self.files.manifest_path()} cannot be read: {error}")
            return
        try:
            text = b"".join(self._manifest_text)
            self.manifest = read_manifest(self.files.manifest_path(), self.manifest.file_name, text)
        except CorruptFile as corrupt:
            self.fail(corrupt)
            return
        self._names = [f"{self.files.directory()}/{name}" for name in self.manifest.file_names()]
        if self.manifest.increments:
            self.increment = self.manifest.increments[-1]
        self._next_file(now_ms)

    def _without_manifest(self) -> None:
        """Try the single AOF file of Redis 6.2 and older."""
        self.state.effects.append(ReadFile(LegacyFile(self), self.legacy_path()))

    def legacy_path(self) -> str:
        return f"{self.state.config.dir}/{self.state.config.appendfilename}"

    def _next_file(self, now_ms: int) -> None:
        if not self._names:
            self._end(now_ms)
            return
        self._path = self._names.pop(0)
        self._first_bytes = b""
        self._commands = self._snapshot = None
        self.state.effects.append(ReadFile(self, self._path))

    def _take(self, data: bytes) -> None:
        if self._commands is None and self._snapshot is None:
            data = self._first_bytes + data
            if len(data) < MAGIC_BYTES_MAX and any(magic.startswith(data[:5]) for magic in MAGICS):
                self._first_bytes = data
                return
            if data.startswith(MAGICS):
                self._begin_snapshot()
            else:
                self._commands = CommandFile(self, self._path, 0)
        if self._snapshot is not None:
            load_chunk(self._snapshot, data, self.state.memory)
            if self._snapshot.is_done:
                self._end_snapshot()
        elif self._commands is not None:
            self._commands.take(data)

    def _begin_snapshot(self) -> None:
        state = self.state
        self._snapshot = RdbReader(
            self._path, self._loader, len(state.keyspaces), state.config.stored_bulk_len, state.limits
        )

    def _end_snapshot(self) -> None:
        """Apply the snapshot's functions and fields, and run any commands that follow the snapshot."""
        reader = self._snapshot
        assert reader is not None
        self._snapshot = None
        problem = self.state.scripting.install_libraries(self._loader.functions)
        if problem:
            raise CorruptFile(self._path, reader.offset(), "valid function libraries", problem)
        problem = self.state.search.install_catalog(self._loader.catalog)
        if problem:
            raise CorruptFile(self._path, reader.offset(), "valid search indexes", problem)
        self.state.search.dataset_loaded(self._loader.keys_checksum())
        self.keys_loaded += self._loader.keys_loaded
        self._fields = dict(self._loader.fields)
        self._offset = int(self._fields.get(b"repl-offset", b"-1"))
        self._commands = CommandFile(self, self._path, reader.offset())
        rest = reader.rest()
        if rest:
            self._commands.take(rest)

    def _end_file(self) -> None:
        if self._first_bytes and self._commands is None and self._snapshot is None:
            self._commands = CommandFile(self, self._path, 0)
            self._commands.take(self._first_bytes)
        if self._snapshot is not None:
            self._snapshot.finish()
        file = self._commands
        is_last = not self._names
        if file is None:
            return
        if not file.is_whole():
            if not is_last:
                raise CorruptFile(self._path, file.valid_bytes, "a complete command", "the end of the file")
            self._cut_tail(file)
            if self.increment is None:
                self.base_cut_at = file.valid_bytes
        if is_last and self.increment is not None:
            self.increment_bytes = file.valid_bytes
            self.loaded_bytes -= file.read_bytes - file.valid_bytes
            self.total_bytes -= file.read_bytes - file.valid_bytes

    def _cut_tail(self, file: CommandFile) -> None:
        tail_bytes = file.read_bytes - file.valid_bytes
        if not self.state.config.aof_load_truncated:
            what = "the manifest" if self.manifest.file_names() else "the file"
            raise CorruptFile(
                self._path,
                file.valid_bytes,
                "a complete command",
                f"the end of the file, {tail_bytes} bytes later. You can make a backup of your AOF file and "
                f"run redis-check-aof --fix on {what}, or set aof-load-truncated to yes and start again",
            )
        if file.is_in_transaction():  # A partial resync must bring the whole transaction again.
            self._offset = self._unit_offset
        log.warning("!!! Warning: short read while loading the AOF file %s !!!", self._path)
        log.warning("AOF loaded anyway because aof-load-truncated is enabled: %d bytes cut off", tail_bytes)

    def _end(self, now_ms: int) -> None:
        log.info("DB loaded from append only file: %d ms", now_ms - self.started_ms)
        self.state.set_gate(GATE_LOADING, False)
        self.on_loaded(self, now_ms)

    def skip(self, failure: str, offset: int) -> None:
        """Count and log a failed command. `offset` is the file position after it or after its transaction."""
        self.files.failed_commands += 1
        if self.files.failed_commands <= FAILURES_LOGGED:
            log.warning(
                "Skipping a command of the AOF file %s before byte %d: %s. "
                "INFO persistence counts such commands as aof_load_failed_commands.",
                self._path,
                offset,
                failure,
            )

    def take_annotation(self, line: bytes) -> None:
        if line.startswith(b"#" + ANCESTORS_FIELD):
            self._fields[ANCESTORS_FIELD] = line.partition(b":")[2]
        if not line.startswith(MARK):
            return
        fields = read_position(line)
        if fields is not None:
            kept = (*CARRIED_FIELDS, WRITTEN_FIELD)
            self._fields = fields | {name: self._fields[name] for name in kept if name in self._fields}
            self._offset = int(fields.get(b"repl-offset", b"-1"))

    def take_ping(self, ping: list[bytes]) -> None:
        """Record what a PING announces: the config epoch of later writes, timestamps or a carried field."""
        epoch = announced_epoch(ping)
        if epoch >= 0:
            self._fields[b"redoubt-epoch"] = b"%d" % epoch
        elif is_timestamp(ping):
            self._fields[TIMESTAMPS_FIELD] = b"1"
        elif name := carried_field(ping):
            self._fields[name] = ping[1][len(name) + 1 :]

    def count(self, size_bytes: int, is_in_transaction: bool) -> None:
        """Advance the replication offset."""
        if not is_in_transaction:
            self._unit_offset = self._offset
        if self._offset >= 0:
            self._offset += size_bytes

    def note_write(self) -> None:
        """Record that a write ends at the current offset."""
        self._written_offset = self._offset

    def select(self, database: int) -> None:
        """Record the stream's selected database."""
        self._fields[b"repl-stream-db"] = b"%d" % database

    def fail(self, reason: str | CorruptFile) -> None:
        """Exit, so that a partial dataset cannot overwrite the files."""
        self.has_failed = True
        self.state.effects.append(exit_after_load(reason))

    # The legacy format.

    def begin_legacy_file(self, size_bytes: int) -> None:
        """Begin the single AOF file of Redis 6.2 and older. The first rewrite creates a manifest."""
        self._path = self.legacy_path()
        self.total_bytes += size_bytes
        log.info("Loading %s, an append only file without a manifest", self._path)

    def end_legacy_file(self, now_ms: int) -> None:
        try:
            self._end_file()
        except CorruptFile as corrupt:
            self.fail(corrupt)
            return
        self.state.set_gate(GATE_LOADING, False)
        self.on_loaded_legacy(self, now_ms)


class LegacyFile(FileJob):
    """Reads the single AOF file of Redis 6.2 and older."""

    def __init__(self, load: AofLoader) -> None:
        self.load = load

    def began(self, size_bytes: int) -> None:
        self.load.begin_legacy_file(size_bytes)

    def chunk(self, data: bytes, now_ms: int) -> None:
        self.load.chunk(data, now_ms)

    def done(self, error: str, now_ms: int) -> None:
        """Finish the file. If it does not exist, report that there is no AOF."""
        if self.load.has_failed:
            return
        if not error:
            self.load.end_legacy_file(now_ms)
        elif error == NO_SUCH_FILE:
            self.load.on_missing(now_ms)
        else:
            self.load.fail(f"The AOF file {self.load.legacy_path()} cannot be read: {error}")


class CommandFile:
    """Replays the commands of one file, which may follow RDB data."""

    def __init__(self, load: AofLoader, path: str, start: int) -> None:
        self.load = load
        self.path = path
        # File positions: the first command, the end of the input, and the end of the valid data.
        self.start = start
        self.read_bytes = start
        self.valid_bytes = start
        # The end of the last complete command. The parser is further ahead if a chunk ends inside a command.
        # Using the parser's position would skip bytes, and a partial resync would start in the middle of a
        # command.
        self.consumed_bytes = 0
        state = load.state
        self.parser = RequestParser(state.config.stored_bulk_len)
        self.session = Session(state, 0, self.parser, "aof", "", is_master_link=True)
        self.session.now_ms = 0  # nothing expires during the replay
        self.session.is_unpropagated = True
        self.session.semantics_version = load.origin()
        self._transaction: OpenTransaction | None = None
        self.parser.recording = Recording()
        self._databases = Databases(len(state.keyspaces), 0)

    def is_whole(self) -> bool:
        """Return whether the input ends after a complete command or transaction."""
        return self.valid_bytes == self.read_bytes

    def is_in_transaction(self) -> bool:
        return self._transaction is not None

    def take(self, data: bytes) -> None:
        """Run the complete commands in the input. Raise CorruptFile on invalid data."""
        self._drop_replayed_input()
        self.load.state.memory.before_replay(len(data))
        if self.parser.big is not None:
            self._make_room(self.parser.big.unallocated_bytes())
        self.load.files.peak.measure()
        self.read_bytes += len(data)
        parser = self.parser
        parser.feed(data)
        consumed = self.consumed_bytes
        try:
            while True:
                self._expect_command()
                argv = parser.next()
                if argv is None:
                    break
                size_bytes = parser.consumed_bytes() - consumed
                consumed += size_bytes
                if argv[0][:1] == b"#":
                    self.load.take_annotation(b" ".join(argv))
                    self.session.semantics_version = self.load.origin()
                else:
                    # The SELECT that opens an incremental file was never in the stream.
                    if self.valid_bytes or argv[0] != b"SELECT":
                        self.load.count(size_bytes, self.is_in_transaction())
                    # The check above covers the input. The data of one chunk can be many times as large.
                    self._make_room(size_bytes)
                    self._run(argv)
                self.consumed_bytes = consumed
                if self._transaction is None:
                    unit_bytes = self.start + consumed - self.valid_bytes
                    self.valid_bytes += unit_bytes
                    if unit_bytes >= LARGE_ARGUMENT_BYTES:  # The next command may free a large argument.
                        self._drop_replayed_input()
        except ProtocolError as error:
            found = error.text.decode("latin-1")
            raise CorruptFile(self.path, self.start + consumed, "a command", found) from None

    def _make_room(self, command_bytes: int) -> None:
        memory = self.load.state.memory
        if command_bytes > JOINED_BYTES_MAX:
            memory.fits_growth(command_bytes)  # The command may copy its arguments, and runs in any case.
        memory.before_replay(command_bytes)

    def _drop_replayed_input(self) -> None:
        self.parser.recorded().take(self.valid_bytes - self.start)

    def _expect_command(self) -> None:
        """Accept only RESP arrays and annotations, not inline commands."""
        parser = self.parser
        if parser.arguments_missing or parser.position >= len(parser.buffer):
            return
        first = parser.buffer[parser.position]
        if first not in (ASTERISK, HASH_SIGN):
            at = self.start + parser.consumed_bytes()
            raise CorruptFile(self.path, at, "a command, which begins with *", f"the byte {first}")

    def _run(self, argv: list[bytes]) -> None:
        if argv[0] in SPECIAL and self._run_special(argv):
            return
        if self._transaction is not None:
            self._transaction.add(argv, self.parser.consumed_bytes())
            return
        missing = self._databases.missing(argv)
        is_select = argv[0].upper() == b"SELECT"
        if missing != NONE_MISSING and not is_select:  # a file may select a database without writing to it
            expected = f"a database below {self._databases.count} (directive databases or cluster-databases)"
            raise CorruptFile(self.path, self.start + self.parser.consumed_bytes(), expected, str(missing))
        replication = self.load.state.replication
        incidental_before = replication.incidental_applied
        reply = self.load.state.dispatcher.execute(self.session, with_original_name(argv))
        if isinstance(reply, ErrorReply):
            at = self.start + self.parser.consumed_bytes()
            if reply.text.startswith(b"ERR unknown command") and not is_index_change(argv[0].upper()):
                raise CorruptFile(self.path, at, "a known command", repr(argv[0][:64]))
            if is_local_fault(reply.text):
                found = f"the error: {reply.text.decode(errors='replace')}"
                raise CorruptFile(self.path, at, "a command that this server can run", found)
            if not is_select and not is_harmless(argv):
                self.load.skip(describe_failure(argv, reply.text), at)
        if is_select:
            self.load.select(self._databases.selected)
        elif replication.incidental_applied == incidental_before:
            self.load.note_write()

    def _run_special(self, argv: list[bytes]) -> bool:
        """Handle PING, REPLCONF, MULTI or EXEC. Return False for a PING that must run as a command."""
        name = argv[0].upper()
        if name == b"PING":
            if catalog_records(argv):
                return False
            self.load.take_ping(argv)
        elif name == b"MULTI":
            self._transaction = OpenTransaction(self.parser.consumed_bytes())
        elif name == b"EXEC" and self._transaction is not None:
            transaction, self._transaction = self._transaction, None
            bulk_bytes_max = self.load.state.config.stored_bulk_len
            for command in transaction.commands(self.parser.recorded(), bulk_bytes_max):
                self._make_room(request_bytes(command))
                self._run(command)
        return True
