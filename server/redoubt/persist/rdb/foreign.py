"""RDB content that Redoubt does not store: what a load skips, and the names of what a load refuses.

Modules write aux data even when all keys are plain, and can attach metadata to plain keys (RDB 13). Both
consist of tagged fields, so they can be skipped without the module. Key metadata is skipped only if its
module has marked it as optional, as in Redis.

`reader.py` and `payload.py` call these functions. Source: the RDB format of Redis 8.6 to 8.10.
"""

from __future__ import annotations

from typing import Final

from redoubt.persist.codec.constants import (
    MODULE_OP_DOUBLE,
    MODULE_OP_EOF,
    MODULE_OP_FLOAT,
    MODULE_OP_SIGNED,
    MODULE_OP_STRING,
    MODULE_OP_UNSIGNED,
    OP_KEY_METADATA,
    TYPE_HASH_VALKEY,
    VALKEY_VERSION_MIN,
    VERSION_KEY_METADATA,
    CorruptFile,
)
from redoubt.persist.codec.source import RdbSource

# A metadata class is 32 bits: four name characters of 6 bits, a 5-bit version and three flags.
_CLASS_BYTES: Final = 4
_CLASS_ALPHABET: Final = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789_-"
_CLASS_IS_OPTIONAL: Final = 1
_CLASSES_MAX: Final = 7

_TEMPLATES: Final = "a hash that uses a template (Redis 8.10)"
# The value types and opcodes of Redis's versions from 13 on that Redoubt does not read.
_TYPE_NAMES: Final = {
    29: _TEMPLATES,
    30: _TEMPLATES,
    31: _TEMPLATES,
    32: _TEMPLATES,
}
_OPCODE_NAMES: Final = {242: "hash templates (Redis 8.10)"}


def is_defined(code: int, version: int) -> bool:
    """Return whether a registered type byte has its known meaning. Valkey numbers its newer types itself."""
    return version < VALKEY_VERSION_MIN or code <= TYPE_HASH_VALKEY


def is_key_metadata(code: int, version: int) -> bool:
    """Return whether a byte starts key metadata. Valkey uses the same opcode for slot imports."""
    return code == OP_KEY_METADATA and _is_recent_redis(version)


def skip_key_metadata(source: RdbSource) -> list[str]:
    """Read the metadata of one key, and return the names of its classes. May raise CorruptFile."""
    count = source.length()
    if count > _CLASSES_MAX:
        raise source.corrupt(f"at most {_CLASSES_MAX} classes of key metadata", str(count))
    names: list[str] = []
    for _ in range(count):
        spec = source.little(_CLASS_BYTES)
        names.append("".join([_CLASS_ALPHABET[(spec >> shift) & 63] for shift in (26, 20, 14, 8)]))
        if not spec & _CLASS_IS_OPTIONAL:
            found = f"key metadata of the class {names[-1]!r}, which needs its module"
            raise source.unsupported("optional key metadata", found)
        skip_module_fields(source)
    return names


def skip_module_fields(source: RdbSource) -> None:
    """Read a module's fields and their end marker. May raise CorruptFile."""
    while (opcode := source.length()) != MODULE_OP_EOF:
        if opcode in (MODULE_OP_SIGNED, MODULE_OP_UNSIGNED):
            source.length()
        elif opcode == MODULE_OP_FLOAT:
            source.take(4)
        elif opcode == MODULE_OP_DOUBLE:
            source.take(8)
        elif opcode == MODULE_OP_STRING:
            source.text()
        else:
            raise source.corrupt("a field of a module", f"the module opcode {opcode}")


def unsupported(source: RdbSource, code: int, has_key: bool) -> CorruptFile:
    """Build the error for an unknown type or opcode. With `has_key`, a key follows a type byte."""
    expected = "an opcode or a value of a known type"
    if _is_recent_redis(source.version) and code in _TYPE_NAMES:
        key = f", key {source.text()!r}" if has_key else ""
        found = f"{_TYPE_NAMES[code]}, which Redoubt does not support (type {code}{key})"
        return source.unsupported(expected, found)
    if _is_recent_redis(source.version) and code in _OPCODE_NAMES:
        found = f"{_OPCODE_NAMES[code]}, which Redoubt does not support (opcode {code})"
        return source.unsupported(expected, found)
    found = f"the byte {code}"
    if source.version >= VERSION_KEY_METADATA:
        found += f" in RDB version {source.version}"
    return source.corrupt(expected, found)


def _is_recent_redis(version: int) -> bool:
    return VERSION_KEY_METADATA <= version < VALKEY_VERSION_MIN
