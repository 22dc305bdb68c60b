"""A throwaway value type, and the model for a new one: the tape, an append-only sequence of strings.

A tape is stored as a Redis module type. Each database can also have a label, which is the type's aux data.
Everything is in this module, and `installed` registers the type for the duration of a test.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from redoubt.clients.keyspace_events import EVENT_MODULE
from redoubt.command_table.declare import (
    DENYOOM,
    INSERT,
    ORIGINALS,
    READONLY,
    RO,
    ROWS,
    RW,
    TABLE,
    WRITE,
    command,
    table_changed,
)
from redoubt.command_table.memory_use import Memory
from redoubt.command_table.type_catalog import TypeInfo
from redoubt.commands.lookup import WRONG_TYPE, read
from redoubt.data.keyspace.database import Keyspace
from redoubt.data.types.digest import Digest
from redoubt.data.types.value import SnapshotView, Structure, Value
from redoubt.persist.codec.constants import AUX_BEFORE_KEYS
from redoubt.persist.codec.module_fields import ModuleSource, ModuleWriter
from redoubt.persist.codec.source import RdbSource
from redoubt.persist.value_types.interface import ValueReader, batched_commands
from redoubt.persist.value_types.module_type import ModuleType
from redoubt.persist.value_types.registry import register, unregister
from redoubt.resp.replies import CommandError, Reply
from redoubt.state.server import Session

NAME = b"test-tape"
INFO = TypeInfo(NAME, (b"tape",), b"TAPE.LEN", "records", "tape", "tape", "d")
ENCODING_VERSION = 2
TAPE_BYTES = 400
RECORD_BYTES = 48


class Tape(Structure):
    def __init__(self) -> None:
        self.records: list[bytes] = []
        self.record_bytes = 0
        self.views: list[SnapshotView] = []

    def push(self, record: bytes) -> None:
        self.records.append(record)
        self.record_bytes += RECORD_BYTES + len(record)

    def type_name(self) -> bytes:
        return NAME

    def encoding_name(self) -> bytes:
        return b"tape"

    def size_bytes(self) -> int:
        return TAPE_BYTES + self.record_bytes

    def count(self) -> int:
        return len(self.records)

    def copy(self) -> Structure:
        clone = Tape()
        clone.records, clone.record_bytes = list(self.records), self.record_bytes
        return clone

    def add_to_digest(self, digest: Digest) -> None:
        for text in (NAME, *self.records):
            digest.mix(text)

    def snapshot_view(self) -> SnapshotView:
        self.views = [*self.views, TapeView(self)]
        return self.views[-1]

    def open_views(self) -> list[SnapshotView]:
        return self.views

    def close_view(self, view: SnapshotView) -> None:
        self.views = [other for other in self.views if other is not view]

    def free_some(self, pieces: int) -> bool:
        del self.records[-pieces:]
        return bool(self.records)


class TapeView(SnapshotView):
    """Records never change, so the view only remembers how many there were."""

    def __init__(self, tape: Tape) -> None:
        super().__init__(tape)
        self.is_live = True
        self.records, self.count = tape.records, tape.count()


class TapeReader(ValueReader):
    def __init__(self) -> None:
        self.tape = Tape()
        self.count = -1

    def read(self, source: RdbSource) -> Tape:
        fields = ModuleSource(source)
        if self.count < 0:
            self.count = fields.unsigned()
            source.commit()
        while self.tape.count() < self.count:
            self.tape.push(fields.string())
            source.commit()
        if not self.count:
            raise source.empty()
        return self.tape

    def unfinished(self) -> Tape:
        return self.tape


class TapeType(ModuleType):
    def __init__(self) -> None:
        super().__init__(INFO, [Tape], ENCODING_VERSION)

    def write_fields(self, view: Any, out: ModuleWriter) -> Iterator[None]:
        out.unsigned(view.count)
        for index in range(view.count):
            if out.string(view.records[index]):
                yield from out.pause()

    def field_reader(self, encoding_version: int) -> ValueReader:
        return TapeReader()

    def unpacked_count(self, value: Any) -> int:
        return value.count()

    def rewrite_commands(self, key: bytes, view: Any) -> Iterator[list[bytes]]:
        return batched_commands([b"TAPE.PUSH", key], view.records[: view.count])

    def comparable_parts(self, value: Any, now_ms: int) -> dict[str, object]:
        return {"value": value.records}

    def write_aux(self, keyspaces: list[Keyspace], when: int, out: ModuleWriter) -> Iterator[None]:
        """Write the label of database 0 before the keys and all others after the keys, to use both places."""
        chosen = keyspaces[:1] if when == AUX_BEFORE_KEYS else keyspaces[1:]
        if labeled := [keyspace for keyspace in chosen if NAME in keyspace.aux_data]:
            out.unsigned(len(labeled))
        for keyspace in labeled:
            out.unsigned(keyspace.database)
            if out.string(keyspace.aux_data[NAME]):
                yield from out.pause()

    def read_aux(self, source: RdbSource, when: int, encoding_version: int) -> object:
        fields = ModuleSource(source)
        return [(fields.unsigned(), fields.string()) for _ in range(fields.unsigned())]

    def install_aux(self, keyspaces: list[Keyspace], aux_data: Any) -> None:
        for database, label in aux_data:
            keyspaces[database].aux_data[NAME] = label

    def aux_commands(self, keyspace: Keyspace) -> list[list[bytes]]:
        return [[b"TAPE.SETLABEL", keyspace.aux_data[NAME]]] if NAME in keyspace.aux_data else []


def as_tape(value: Value | None) -> Tape | None:
    if value is None or isinstance(value, Tape):
        return value
    raise CommandError(WRONG_TYPE)


def push(ctx: Session, argv: list[bytes]) -> Reply:
    key = argv[1]
    if (tape := as_tape(ctx.db.lookup(key, ctx.now_ms))) is None:
        ctx.db.set(key, tape := Tape())
    size_before = ctx.db.begin_change(key, tape)
    for record in argv[2:]:
        tape.push(record)
    ctx.db.end_change(tape, size_before)
    ctx.notify(EVENT_MODULE, b"tape.push", key)
    return tape.count()


def records(ctx: Session, argv: list[bytes]) -> Any:
    return list((as_tape(read(ctx, argv[1])) or Tape()).records)


def set_label(ctx: Session, argv: list[bytes]) -> Reply:
    ctx.db.aux_data[NAME] = argv[1]
    ctx.db.changes += 1
    return 1


COMMANDS: list[tuple[str, str, int, int, Any]] = [
    ("TAPE.PUSH", "key record [record ...]", WRITE | DENYOOM, RW | INSERT, push),
    ("TAPE.READ", "key", READONLY, RO, records),
    ("TAPE.LEN", "key", READONLY, RO, lambda ctx, argv: len(records(ctx, argv))),
    ("TAPE.SETLABEL", "label", WRITE | DENYOOM, 0, set_label),
    ("TAPE.LABEL", "", READONLY, 0, lambda ctx, argv: ctx.db.aux_data.get(NAME)),
]


@contextmanager
def installed() -> Iterator[TapeType]:
    """Register the type and declare its commands, and remove both afterwards."""
    tape_type = TapeType()
    register(tape_type)
    try:
        for name, line, flags, use, handler in COMMANDS:
            texts = {"since": "1.0.0", "complexity": "O(N)", "summary": "Test a new type."}
            memory = Memory.READS if flags & READONLY else Memory.STORES
            command(name, line, group=INFO.command_group, flags=flags, key_flags=use, memory=memory, **texts)(
                handler
            )
        yield tape_type
    finally:
        unregister(tape_type)
        table_changed()
        for name, *_ in COMMANDS:
            for table in (ROWS, ORIGINALS, TABLE):
                table.pop(name.encode(), None)
                table.pop(name.lower().encode(), None)
