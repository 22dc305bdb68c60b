"""The registry of value types. Generic code finds a type here by a value, an RDB type byte or a module ID.

CONTRIBUTING.md lists the steps to add a type. Register the type at the end of this file. Registration fails
at import if the type omits an operation or collides with another type.
"""

from __future__ import annotations

from typing import Final

from redoubt.command_table.type_catalog import CATALOG
from redoubt.data.types.value import Structure, Value
from redoubt.persist.codec.constants import module_name
from redoubt.persist.value_types.array import ArrayType
from redoubt.persist.value_types.bloom import BloomType
from redoubt.persist.value_types.hash import HashType
from redoubt.persist.value_types.interface import ValueReader, ValueType
from redoubt.persist.value_types.json_document import JsonType
from redoubt.persist.value_types.list import ListType
from redoubt.persist.value_types.module_type import ModuleType
from redoubt.persist.value_types.set import SetType
from redoubt.persist.value_types.sorted_set import SortedSetType
from redoubt.persist.value_types.stream import StreamType
from redoubt.persist.value_types.string import StringType
from redoubt.persist.value_types.suggestions import SuggestionsType
from redoubt.persist.value_types.vector_set import VectorSetType

# The abstract methods of each interface. Compiled classes do not mark them at run time.
REQUIRED_METHODS: Final[dict[type, tuple[str, ...]]] = {
    Structure: (
        "type_name",
        "encoding_name",
        "size_bytes",
        "count",
        "copy",
        "add_to_digest",
        "snapshot_view",
        "free_some",
    ),
    ValueType: (
        "readers",
        "type_byte",
        "write_in_steps",
        "unpacked_count",
        "rewrite_commands",
        "comparable_parts",
    ),
    ModuleType: ("write_fields", "field_reader"),
}

# By the reply of TYPE.
TYPES: Final[dict[bytes, ValueType]] = {}
# By RDB type byte. Call `begin` for each value, because a reader may keep its progress.
READERS: Final[dict[int, ValueReader]] = {}
_BY_CLASS: Final[dict[type, ValueType]] = {}


def type_of(value: Value) -> ValueType:
    """Return the type of a value."""
    return _BY_CLASS[type(value)]


def module_types() -> list[ModuleType]:
    """Return the types that use the module format, in the order of registration."""
    return [value_type for value_type in TYPES.values() if isinstance(value_type, ModuleType)]


def find_module_type(module_id: int) -> ModuleType | None:
    """Return the type that has the name in this ID, whatever the encoding version."""
    value_type = TYPES.get(module_name(module_id).encode())
    return value_type if isinstance(value_type, ModuleType) else None


def register(value_type: ValueType) -> None:
    """Add a type, before its commands are declared. Raise TypeError and change nothing if it is unusable."""
    info = value_type.info
    name = info.name.decode()
    missing = [method for cls in [type(value_type), *value_type.classes] for method in _missing_methods(cls)]
    if missing:
        raise TypeError(f"the value type {name} does not implement {', '.join(missing)}")
    readers = value_type.readers()
    has_known_class = any(cls in _BY_CLASS for cls in value_type.classes)
    if info.name in TYPES or has_known_class or any(code in READERS for code in readers):
        raise TypeError(f"the name, a class or an RDB type byte of the value type {name} is already in use")
    TYPES[info.name] = value_type
    READERS.update(readers)
    for value_class in value_type.classes:
        _BY_CLASS[value_class] = value_type
    if info not in CATALOG:
        CATALOG.append(info)


def unregister(value_type: ValueType) -> None:
    """Remove a type that a test has registered."""
    del TYPES[value_type.info.name]
    for code in value_type.readers():
        del READERS[code]
    for value_class in value_type.classes:
        del _BY_CLASS[value_class]
    CATALOG.remove(value_type.info)


def _missing_methods(cls: type) -> list[str]:
    return [
        f"{cls.__name__}.{method}"
        for base, methods in REQUIRED_METHODS.items()
        if issubclass(cls, base)
        for method in methods
        if getattr(cls, method) is getattr(base, method)
    ]


register(StringType())
register(ListType())
register(SetType())
register(SortedSetType())
register(HashType())
register(StreamType())
register(JsonType())
register(ArrayType())
register(BloomType())
register(SuggestionsType())
register(VectorSetType())
