"""Restore points of an archive: each shard's base backup, with its log replayed up to a time.

For one shard at a time, a scratch server loads the snapshot and the log as an append-only file. Nothing
expires there. A log with slot migrations is loaded in cluster mode, where the server applies the migrations
exactly as a replica does.

The replayed dataset goes to a file, which is read after the server has exited. Otherwise a large value would
be in the memory of both processes. A restore therefore needs local disk space for one shard's snapshot and
log, and memory for its data.
"""

from __future__ import annotations

import tempfile
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cached_property, partial
from itertools import takewhile
from pathlib import Path
from typing import Any, Final

from redoubt.backup.archive import legacy
from redoubt.backup.archive.checkpoints import read_checkpoints
from redoubt.backup.archive.cut_points import Cut, Ledger
from redoubt.backup.archive.inventory import Timeline
from redoubt.backup.archive.logs import Log, prefetched, read_log
from redoubt.backup.archive.renames import OPTION_HINT, rename_directives
from redoubt.backup.format.manifest import ShardCopy
from redoubt.backup.format.packing import unpack
from redoubt.backup.restore.restore_point import ShardData, check_identity
from redoubt.backup.scratch_server import VALUE_BYTES_MAX, scratch_server, stream_dataset
from redoubt.backup.stores.store import Store
from redoubt.backup.times import precise_time_text
from redoubt.cluster.slots import ranges_of
from redoubt.config.directives.cluster import CLUSTER_DATABASES_MAX
from redoubt.data.types.value import Value
from redoubt.persist.codec.constants import CorruptFile
from redoubt.persist.rdb.reader import RdbReader, RdbSink
from redoubt.persist.replay.renames import RENAMES_FIELD, parse_renames
from redoubt.resp.replies import encode_command
from redoubt.toolkit.transfer.connections import info_fields
from redoubt.toolkit.transfer.errors import Reason, TransferError
from redoubt.toolkit.transfer.temporary_files import temporary_file_error

NEEDS_FILES: Final = "write a shard's snapshot and log"
DIRECTORY: Final = "appendonlydir"
BASE: Final = "appendonly.aof.1.base.rdb"
INCREMENT: Final = "appendonly.aof.1.incr.aof"
REPLAYED: Final = "replayed.rdb"
READ_BYTES: Final = 1 << 20
AOF_MANIFEST: Final = f"file {BASE} seq 1 type b\nfile {INCREMENT} seq 1 type i\n"
CLUSTER_DIRECTIVES: Final = ("--cluster-enabled", "yes", "--cluster-databases", str(CLUSTER_DATABASES_MAX))
RENAMED: Final = f"If the source has renamed a command, pass {OPTION_HINT}"
MIGRATION: Final = b"SYNCSLOTS"
HEAD_BYTES: Final = 64 * 1024
"""The auxiliary fields are the first thing in a snapshot."""
CONTEXT_MS: Final = 60_000
"""Marks this far from the requested time can still decide a cut, after a failover or a slot migration."""


@dataclass(frozen=True, slots=True)
class _Plan:
    """The snapshots, logs and cuts that a restore to one time needs."""

    bases: dict[int, ShardCopy]
    logs: dict[int, list[Log]]
    cuts: dict[int, Cut]


class _Replay:
    """The replay logic that current and legacy timelines share."""

    def __init__(self, store: Store, timeline: Timeline, time_ms: int, identity: Any) -> None:
        self.id = f"{timeline.manifest.id}@{time_ms}"
        self.name = timeline.name
        self.candidates = frozenset({timeline.name})
        self.time_ms = time_ms
        self.warning = ""
        """Set by `check` if completeness cannot be proven."""
        self.renames: dict[str, str] = {}
        """The user's `--rename-command` options, which add to those that the snapshot records."""
        self._store = store
        self._timeline = timeline
        self._identity = identity if timeline.manifest.encrypted_for else None

    def _check_base(self, base: ShardCopy) -> None:
        check_identity(self._store, self._timeline.manifest, self._identity)
        unpack(self._store, self.name, base, self._identity, _Discard())

    def _replay(self, base: ShardCopy, stream: Iterator[bytes], sink: RdbSink, *, may_be_torn: bool) -> None:
        try:
            directory = tempfile.TemporaryDirectory(prefix="redoubt-replay-")
        except OSError as error:
            raise temporary_file_error(NEEDS_FILES, error) from None
        with directory:
            has_migrations = self._write_files(Path(directory.name, DIRECTORY), base, stream)
            is_cluster = has_migrations and bool(self._timeline.manifest.shards[0].slots)
            directives = (
                *("--appendonly", "yes", "--dir", directory.name),
                *(
                    "--aof-load-truncated",
                    "yes" if may_be_torn else "no",
                    "--auto-aof-rewrite-percentage",
                    "0",
                ),
                *(CLUSTER_DIRECTIVES if is_cluster else ()),
                *rename_directives(_recorded_renames(Path(directory.name, DIRECTORY, BASE)) | self.renames),
            )
            with scratch_server(*directives, load_hint=RENAMED) as node:
                if failed := int(info_fields(node, "persistence")["aof_load_failed_commands"]):
                    text = f"{self.name}: {failed} archived commands of shard {base.index} fail when replayed"
                    raise TransferError(Reason.BACKUP_DAMAGED, f"{text}. Restore an earlier time")
                replayed = Path(directory.name, REPLAYED)
                Path(directory.name, DIRECTORY, BASE).unlink()  # This makes room for the new snapshot.
                _write_snapshot(replayed, stream_dataset(node))
            _read_snapshot(replayed, sink)

    def _write_files(self, files: Path, base: ShardCopy, stream: Iterator[bytes]) -> bool:
        """Write the append-only directory. Return whether the log may contain slot migrations."""
        has_migrations, tail = False, b""
        try:
            files.mkdir()
            (files / "appendonly.aof.manifest").write_text(AOF_MANIFEST, encoding="ascii")
            with (files / BASE).open("wb") as file:
                unpack(self._store, self.name, base, self._identity, file)
            with (files / INCREMENT).open("wb") as file:
                # A replica cannot add a SELECT to a relayed stream. Its snapshot names the database.
                file.write(encode_command([b"SELECT", _stream_database(files / BASE)]))
                for data in stream:
                    file.write(data)
                    has_migrations = has_migrations or MIGRATION in data or MIGRATION in tail + data[:16]
                    tail = (tail + data[-16:])[-16:]
        except OSError as error:
            raise temporary_file_error(NEEDS_FILES, error) from None
        return has_migrations


class ArchivePoint(_Replay):
    """A timeline at one time."""

    def check(self) -> None:
        """Verify every checkpoint, snapshot and log that the restore reads. Raises TransferError."""
        for index, cut in self._plan.cuts.items():
            self._check_base(self._plan.bases[index])
            for _ in self._stream(index, cut.offset):
                pass

    def check_all(self) -> None:
        """At the latest time, verify the objects that any other restore reads. Raises TransferError."""
        assert self._timeline.last is not None
        for _ in read_checkpoints(self._store, self._timeline.manifest, self._timeline.last.number + 1):
            pass
        for index, base in self._plan.bases.items():
            self._check_base(base)
            logs = self._plan.logs.get(index)
            for _ in self._stream(index, logs[-1].end if logs else base.offset):
                pass

    def shards(self) -> Iterator[ShardData]:
        """Yield the shards that have slots at this time. Reading a shard replays its log."""
        is_cluster = bool(self._timeline.manifest.shards[0].slots)
        for index, cut in self._plan.cuts.items():
            slots = tuple(ranges_of(cut.slots)) if is_cluster else None
            yield ShardData(slots, partial(self._read, index, cut.offset))

    def _read(self, index: int, offset: int, sink: RdbSink) -> None:
        self._replay(self._plan.bases[index], self._stream(index, offset), sink, may_be_torn=False)

    @cached_property
    def _plan(self) -> _Plan:
        manifest, last, time_ms = self._timeline.manifest, self._timeline.last, self.time_ms
        assert last is not None
        bases = {base.index: base for base in manifest.shards}
        logs: dict[int, list[Log]] = {}
        ledger, reached_ms = Ledger(), 0
        try:
            for checkpoint in read_checkpoints(self._store, manifest, last.number + 1):
                for shard in checkpoint.shards:
                    if shard.base is not None:
                        bases[shard.index] = shard.base
                    logs.setdefault(shard.index, []).extend(shard.logs)
                    for mark in shard.marks:
                        ledger.add(shard.index, mark)
                ledger.forget_before(time_ms - CONTEXT_MS)
                reached_ms = checkpoint.ranges[-1][1] if checkpoint.ranges else 0
                if reached_ms > time_ms + CONTEXT_MS:
                    break
        except TransferError as error:
            # Damage after the requested time does not prevent the restore.
            if error.reason is not Reason.BACKUP_DAMAGED or reached_ms < time_ms:
                raise
        cuts = ledger.cuts(time_ms)
        if cuts is None:
            text = f"timeline {self.name} cannot prove which writes precede {precise_time_text(time_ms)}"
            raise TransferError(Reason.BACKUP_MISSING, f"{text}: choose an earlier or a later time")
        return _Plan(bases, logs, cuts)

    def _stream(self, index: int, end: int) -> Iterator[bytes]:
        offset, logs = self._plan.bases[index].offset, self._plan.logs.get(index, [])
        starts = [offset, *(log.end for log in logs)]
        needed = [log for log, start in zip(logs, starts, strict=False) if start < end]
        read = partial(read_log, self._store, self.name, index, identity=self._identity)
        for log, data in zip(needed, prefetched(read, needed), strict=True):
            if offset + len(data) != log.end:
                break
            yield data[: end - offset]
            offset = log.end
        if offset < end:
            text = f"{self._store.url}/{self.name}: the log of shard {index} ends early at offset {offset}"
            raise TransferError(Reason.BACKUP_DAMAGED, text)


class LegacyPoint(_Replay):
    """A timeline of an older release at one time."""

    def check(self) -> None:
        """Verify the snapshots, and the logs up to the time. Raises TransferError."""
        for base in self._timeline.manifest.shards:
            self._check_base(base)
            if not any(time_ms > self.time_ms for time_ms, _ in self._frames(base)):
                self.warning = (
                    f"an older release wrote timeline {self.name} and did not record where its logs end. If "
                    "the store has lost the last log objects, their writes are missing"
                )

    def check_all(self) -> None:
        """Verify all logs. Raises TransferError."""
        self.check()
        for base in self._timeline.manifest.shards:
            for _ in self._frames(base):
                pass

    def shards(self) -> Iterator[ShardData]:
        """Yield the shards. Reading a shard replays its log."""
        for base in self._timeline.manifest.shards:
            yield ShardData(base.slots or None, partial(self._read, base))

    def _read(self, base: ShardCopy, sink: RdbSink) -> None:
        frames = takewhile(lambda frame: frame[0] <= self.time_ms, self._frames(base))
        self._replay(base, (data for _, data in frames), sink, may_be_torn=True)

    def _frames(self, base: ShardCopy) -> Iterator[tuple[int, bytes]]:
        return legacy.frames(self._store, self.name, self._timeline.files, base, self._identity)


def point_of(store: Store, timeline: Timeline, time_ms: int, identity: Any) -> ArchivePoint | LegacyPoint:
    """Return the restore point of a time within the timeline's ranges."""
    kind = ArchivePoint if timeline.manifest.is_archive else LegacyPoint
    return kind(store, timeline, time_ms, identity)


class _Discard:
    def write(self, data: bytes) -> int:
        return len(data)


class _Fields(RdbSink):
    def __init__(self) -> None:
        self.found: dict[bytes, bytes] = {}

    def field(self, name: bytes, text: bytes) -> None:
        self.found[name] = text

    def entry(self, database: int, key: bytes, value: Value, expires_ms: int) -> None:
        pass


def _write_snapshot(path: Path, stream: Iterator[bytes]) -> None:
    try:
        with path.open("wb") as file:
            file.writelines(stream)
    except OSError as error:
        raise temporary_file_error(NEEDS_FILES, error) from None


def _read_snapshot(path: Path, sink: RdbSink) -> None:
    reader = RdbReader("the temporary server", sink, text_bytes_max=VALUE_BYTES_MAX)
    with path.open("rb") as file:
        while data := file.read(READ_BYTES):
            reader.take(data)
    reader.finish()


def _stream_database(snapshot: Path) -> bytes:
    database = _fields_of(snapshot).get(b"repl-stream-db", b"0")
    return database if database.isdigit() else b"0"


def _recorded_renames(snapshot: Path) -> dict[str, str]:
    try:
        return parse_renames(_fields_of(snapshot).get(RENAMES_FIELD, b""))
    except ValueError:
        raise TransferError(Reason.BACKUP_DAMAGED, "the snapshot lists invalid command names") from None


def _fields_of(snapshot: Path) -> dict[bytes, bytes]:
    fields = _Fields()
    with snapshot.open("rb") as file:
        try:
            RdbReader(str(snapshot.name), fields).take(file.read(HEAD_BYTES))
        except CorruptFile as error:
            raise TransferError(Reason.BACKUP_DAMAGED, str(error)) from None
    return fields.found
