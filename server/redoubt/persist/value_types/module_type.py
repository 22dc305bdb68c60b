"""The base of Redis module types, such as JSON (ReJSON-RL) and Bloom filters (MBbloom--).

In an RDB file, a module value is the type byte 7, the key, a 64-bit ID, the fields and an end marker. The ID
holds the type's 9-character name and a 10-bit encoding version. A module type can also have aux data: state
that belongs to no key, such as index definitions. The type keeps that state in `Keyspace.aux_data`, so that
FLUSHDB drops it and a full sync replaces it together with the keys.

Source: Redis `src/rdb.c` (RDB_TYPE_MODULE_2, RDB_OPCODE_MODULE_AUX, rdbSaveSingleModuleAux).
"""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Iterator

from mypy_extensions import mypyc_attr

from redoubt.command_table.type_catalog import TypeInfo
from redoubt.data.keyspace.database import Keyspace
from redoubt.data.types.value import SnapshotView, Value
from redoubt.persist.codec.constants import (
    AUX_AFTER_KEYS,
    AUX_BEFORE_KEYS,
    MODULE_OP_EOF,
    MODULE_OP_UNSIGNED,
    MODULE_VERSION_MAX,
    OP_MODULE_AUX,
    TYPE_MODULE,
    EmptyValue,
    module_id_of,
    module_name,
)
from redoubt.persist.codec.encoding import write_length
from redoubt.persist.codec.module_fields import ModuleSource, ModuleWriter
from redoubt.persist.codec.source import RdbSource
from redoubt.persist.codec.steps import Steps
from redoubt.persist.value_types.interface import ValueReader, ValueType


@mypyc_attr(allow_interpreted_subclasses=True)
class ModuleType(ValueType):
    """A value type in the module format. A type that has only aux data has no classes."""

    def __init__(self, info: TypeInfo, classes: list[type], encoding_version: int) -> None:
        """As in Redis, the name in `info` is also the name in the ID. Raise ValueError if it is invalid."""
        super().__init__(info, classes)
        self.encoding_version = encoding_version
        # The versions that `field_reader` accepts, and the end of the error for any other version. Set
        # `newest_version` only if it exceeds the version that is written.
        self.oldest_version = 0
        self.newest_version = 0
        self.version_advice = ""
        # Whether RESTORE may read a value under the allocator's guard. Otherwise it measures after each step.
        self.allows_guard = True
        self.module_id = module_id_of(info.name.decode(), encoding_version)

    @abstractmethod
    def write_fields(self, view: SnapshotView, out: ModuleWriter) -> Iterator[None]:
        """Append the fields of a value in the current encoding version."""
        raise AssertionError

    @abstractmethod
    def field_reader(self, encoding_version: int) -> ValueReader:
        """Return a new reader for the fields of one value, in any accepted encoding version."""
        raise AssertionError

    def write_aux(self, keyspaces: list[Keyspace], when: int, out: ModuleWriter) -> Iterator[None]:
        """Append the aux data for AUX_BEFORE_KEYS or AUX_AFTER_KEYS. Without fields, no record is written.

        Both calls run to their end when a snapshot begins, so aux data must be small.
        """
        return iter(())

    def read_aux(self, source: RdbSource, when: int, encoding_version: int) -> object:
        """Read the fields of one aux record for `install_aux`.

        The call is repeated after an Underrun, so it must not commit or have side effects.
        """
        raise source.corrupt("no aux data", f"aux data of the module type {self.info.name.decode()!r}")

    def install_aux(self, keyspaces: list[Keyspace], aux_data: object) -> None:
        """Store the result of `read_aux` in the databases that are being loaded."""

    def aux_commands(self, keyspace: Keyspace) -> list[list[bytes]]:
        """Return the commands that recreate a database's aux data in an AOF, before any key."""
        return []

    def readers(self) -> dict[int, ValueReader]:
        """Return no readers. All module types share one type byte, and the ID selects the type."""
        return {}

    def type_byte(self, value: Value) -> int:
        return TYPE_MODULE

    def write_in_steps(self, view: SnapshotView, steps: Steps) -> Iterator[None]:
        return _framed_value(self, view, steps)


class ModuleValueReader(ValueReader):
    """Reads what follows the ID of a module value: the type's fields and the end marker."""

    def __init__(self, source: RdbSource, module_type: ModuleType, module_id: int) -> None:
        self._fields = module_type.field_reader(_checked_version(source, module_type, module_id))
        self._has_fields = False
        self._value: Value | None = None

    def read(self, source: RdbSource) -> Value:
        if not self._has_fields:
            try:
                self._value = self._fields.read(source)
            except EmptyValue:
                self._value = None
            self._has_fields = True
            source.commit_item()
        ModuleSource(source).end()
        if self._value is None:
            raise source.empty()
        return self._value

    def unfinished(self) -> Value | None:
        return self._value if self._has_fields else self._fields.unfinished()


def aux_record(module_type: ModuleType, keyspaces: list[Keyspace], when: int, is_compressed: bool) -> bytes:
    """Return the aux record of a type with its opcode, or nothing if the type writes no fields."""
    fields: list[bytes] = []
    for _ in module_type.write_aux(keyspaces, when, ModuleWriter(Steps(is_compressed, fields))):
        pass
    if not fields:
        return b""
    out = [bytes([OP_MODULE_AUX])]
    for number in (module_type.module_id, MODULE_OP_UNSIGNED, when):
        write_length(number, out)
    out.extend(fields)
    write_length(MODULE_OP_EOF, out)
    return b"".join(out)


def read_aux_record(source: RdbSource, module_type: ModuleType, module_id: int) -> object:
    """Read what follows the ID of an aux record. Return the result of the type's `read_aux`."""
    encoding_version = _checked_version(source, module_type, module_id)
    fields = ModuleSource(source)
    when = fields.unsigned()
    if when not in (AUX_BEFORE_KEYS, AUX_AFTER_KEYS):
        raise source.corrupt("aux data for before or after the keys", f"the position {when}")
    aux_data = module_type.read_aux(source, when, encoding_version)
    fields.end()
    return aux_data


def _framed_value(module_type: ModuleType, view: SnapshotView, steps: Steps) -> Iterator[None]:
    write_length(module_type.module_id, steps.out)
    yield from module_type.write_fields(view, ModuleWriter(steps))
    write_length(MODULE_OP_EOF, steps.out)


def _checked_version(source: RdbSource, module_type: ModuleType, module_id: int) -> int:
    version = module_id & MODULE_VERSION_MAX
    newest_version = max(module_type.encoding_version, module_type.newest_version)
    if version > newest_version:
        bound = f"up to encoding version {newest_version}"
    elif version < module_type.oldest_version:
        bound = f"from encoding version {module_type.oldest_version} on"
    else:
        return version
    name = module_name(module_id)
    found = f"version {version} of the module type {name!r}{module_type.version_advice}"
    raise source.unsupported(f"{name} data {bound}", found, module_id)
