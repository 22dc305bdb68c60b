"""Write the AOF base file as commands, for `aof-use-rdb-preamble no`.

`CommandWriter` replaces the RDB writer in a snapshot. As in Redis, each command holds at most 64 elements, so
that loading never buffers a huge command. Redis 7.0 can load the output, except for hash field TTLs, which
need HPEXPIREAT from Redis 7.4.

Source: Redis `src/aof.c` (rewriteAppendOnlyFileRio).
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from redoubt.data.keyspace.database import Keyspace
from redoubt.data.keyspace.snapshot_cursor import Item, bucket_items
from redoubt.data.storage.hash_table import Bucket
from redoubt.data.types.value import SnapshotView, Structure, TextView, Value, snapshot_view_of, text_bytes
from redoubt.persist.codec.constants import VERSION_WRITTEN
from redoubt.persist.codec.steps import COPIED_PER_WORK, ELEMENT_WORK, STEP_WORK, Slicer, Steps, slicer_of
from redoubt.persist.rdb.writer import Entry, RdbWriter
from redoubt.persist.replay.markers import CATALOG_FIELD, catalog_ping
from redoubt.persist.value_types.registry import module_types, type_of
from redoubt.resp.replies import encode_bulk, encode_command


class CommandWriter(RdbWriter):
    """An `RdbWriter` that emits the commands that recreate the dataset."""

    def __init__(self) -> None:
        super().__init__(False, False)

    def header(self, fields: list[tuple[bytes, bytes]], version: int = VERSION_WRITTEN) -> None:
        """Write only the search catalog, because the command format has no header."""
        for name, text in fields:
            if name == CATALOG_FIELD:
                self._out.append(encode_command(catalog_ping(text)))

    def function(self, library: bytes) -> None:
        self._write(b"FUNCTION", b"LOAD", library)

    def aux_data(self, keyspaces: list[Keyspace]) -> None:
        """Write the commands that recreate the aux data of all module types."""
        for module_type in module_types():
            for keyspace in keyspaces:
                for words in module_type.aux_commands(keyspace):
                    self.select(keyspace.database)
                    self._out.append(encode_command(words))

    def resize(self, database: int, key_count: int, expiry_count: int) -> None:
        """Write nothing, because the command format has no size hints."""

    def select(self, database: int) -> None:
        if database != self._database:
            self._database = database
            self._write(b"SELECT", b"%d" % database)

    def small_keys(self, keyspace: Keyspace, bucket: Bucket) -> list[Item]:
        """Return all keys, because the kernel writes only RDB."""
        return bucket_items(bucket)

    def entry(self, key: bytes, value: Value, expires_ms: int, idle_s: int = -1, frequency: int = -1) -> None:
        """Write the commands that recreate one key."""
        if isinstance(value, bytes | int):
            self._write(b"SET", key, text_bytes(value))
            self._expire(key, expires_ms)
            return
        view = snapshot_view_of(value)
        for _ in self.entry_in_steps(Entry(key, expires_ms, idle_s, frequency), view):
            pass
        view.close()

    def entry_in_steps(self, entry: Entry, view: SnapshotView) -> Iterator[None]:
        """Write the commands that recreate one key from a snapshot view, yielding between steps."""
        steps = Steps(False, self._out)
        if isinstance(view, TextView):
            self._out.append(b"*3\r\n$3\r\nSET\r\n")
            yield from _long_bulk(slicer_of(entry.key), len(entry.key), steps)
            yield from _long_bulk(view.slice, view.length, steps)
        else:
            for words in type_of(view.value).rewrite_commands(entry.key, view):
                yield from _command(words, steps)
        if entry.expires_ms:
            yield from _command([b"PEXPIREAT", entry.key, b"%d" % entry.expires_ms], steps)

    def unpacked_count(self, value: Structure) -> int:
        """Estimate the number of command arguments for a value."""
        return type_of(value).rewrite_word_count(value)

    def end(self) -> None:
        """Write nothing, because the command format has no trailer."""

    def _expire(self, key: bytes, expires_ms: int) -> None:
        if expires_ms:
            self._write(b"PEXPIREAT", key, b"%d" % expires_ms)

    def _write(self, *words: bytes) -> None:
        self._out.append(encode_command(list(words)))


def _command(words: Sequence[bytes | memoryview], steps: Steps) -> Iterator[None]:
    """Append a command. An empty command only ends the current step."""
    if words:
        steps.out.append(b"*%d\r\n" % len(words))
    for word in words:
        if len(word) > STEP_WORK:
            yield from _long_bulk(slicer_of(word), len(word), steps)
        else:
            encode_bulk(word if isinstance(word, bytes) else bytes(word), steps.out)
            steps.add_work(2 * ELEMENT_WORK + len(word) // COPIED_PER_WORK)
    if steps.add_work(0 if words else STEP_WORK):
        yield from steps.pause()


def _long_bulk(slicer: Slicer, length: int, steps: Steps) -> Iterator[None]:
    steps.out.append(b"$%d\r\n" % length)
    yield from steps.copied(slicer, length)
    steps.out.append(b"\r\n")
