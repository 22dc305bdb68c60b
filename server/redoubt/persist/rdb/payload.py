"""The serialized value of DUMP, RESTORE and MIGRATE.

A payload is the type byte and the value in RDB form, followed by the RDB version (2 bytes) and the CRC-64 of
all preceding bytes (8 bytes), both little-endian. As in Redis, a bad footer and a bad value are different
errors, and bytes between the value and the footer are ignored. Unlike Redis, Redoubt accepts a payload of a
newer version if the value has a known type.

Source: Redis `src/cluster.c` (createDumpPayload, verifyDumpPayload).
"""

from __future__ import annotations

import struct
from collections.abc import Callable
from typing import Final

from redoubt.data.storage.limits import Limits
from redoubt.data.types.stream import Stream
from redoubt.data.types.value import Value, size_of, snapshot_view_of
from redoubt.persist.codec.checksum import crc64
from redoubt.persist.codec.constants import (
    TYPE_MODULE,
    VALKEY_VERSION_MAX,
    VERSION_KEY_METADATA,
    VERSION_WRITTEN,
    CorruptFile,
    UnsupportedValue,
    module_name,
)
from redoubt.persist.codec.formats import NEWEST, TYPE_VERSIONS, RdbFormat
from redoubt.persist.codec.source import RdbSource, Underrun
from redoubt.persist.codec.steps import COPIED_BYTES, Steps
from redoubt.persist.rdb import foreign
from redoubt.persist.value_types.interface import ValueReader
from redoubt.persist.value_types.module_type import ModuleValueReader
from redoubt.persist.value_types.registry import READERS, find_module_type, type_of
from redoubt.resp.bulks import take_joined

VERSION_BYTES: Final = 2
CHECKSUM_BYTES: Final = 8
FOOTER_BYTES: Final = VERSION_BYTES + CHECKSUM_BYTES
# The payload of a larger value is built in pieces.
WHOLE_BYTES_MAX: Final = 1024 * 1024
# A string of this size, such as a chunk of a list, costs less as a piece of its own than as a copy.
SHARED_BYTES_MIN: Final = 1024
# The input of one step of `read_in_steps`. It expands to at most 1.4 MB.
STEP_BYTES: Final = 16 * 1024
# `bytes([number])` and `int.to_bytes` take several times as long as these.
_BYTES: Final = [bytes([number]) for number in range(256)]
_pack_checksum: Final = struct.Struct("<Q").pack


class UntrustedPayload(Exception):
    """The payload has an unsupported version or a wrong checksum."""


class BadPayload(Exception):
    """The footer is valid, but the body is not a valid value of a known type.

    The message names an unsupported type of a recent RDB version, or an unsupported encoding of a module
    type. Otherwise the message is empty.
    """


def dump(value: Value, is_compressed: bool = True, rdb_format: RdbFormat = NEWEST) -> bytes:
    """Return the payload of a value."""
    value_type = type_of(value)
    version = value_type.rdb_version(value)
    has_other_form = rdb_format.has_short_back_lengths and isinstance(value, Stream)
    if version > rdb_format.version_max or has_other_form or is_large(value):
        return b"".join(dump_in_pieces(value, is_compressed, rdb_format))
    type_byte = value_type.type_byte(value)
    out = [_BYTES[type_byte]]
    value_type.write(value, is_compressed, out)
    return sealed(b"".join(out), version)


def is_large(value: Value) -> bool:
    """Return whether to use `dump_in_pieces`."""
    return size_of(value) > WHOLE_BYTES_MAX


def dump_in_pieces(
    value: Value, is_compressed: bool, rdb_format: RdbFormat, require: Callable[[int], None] | None = None
) -> list[bytes]:
    """Return the payload of a value in pieces, which include its long, uncompressed strings themselves.

    `require` receives the most memory that each step takes, and may raise an exception.
    """
    value_type = type_of(value)
    pieces: list[bytes] = []
    steps = Steps(is_compressed, [])
    steps.shares_strings = True
    view = snapshot_view_of(value)
    try:
        type_byte = value_type.adapt(view, rdb_format, steps)
        steps.out.append(_BYTES[type_byte])
        for _ in value_type.write_in_steps(view, steps):
            _move_output(steps.out, pieces)
            if require is not None:
                require(2 * COPIED_BYTES)
    finally:
        view.close()
    steps.out.append(TYPE_VERSIONS.get(type_byte, VERSION_WRITTEN).to_bytes(VERSION_BYTES, "little"))
    _move_output(steps.out, pieces)
    checksum = 0
    for piece in pieces:
        checksum = crc64(piece, checksum)
    pieces.append(_pack_checksum(checksum))
    return pieces


def _move_output(out: list[bytes], pieces: list[bytes]) -> None:
    """Move the output of a step to `pieces`, and join its short strings."""
    short: list[bytes] = []
    for data in out:
        if len(data) < SHARED_BYTES_MIN:
            short.append(data)
            continue
        if short:
            pieces.append(take_joined(short))
        pieces.append(data)
    if short:
        pieces.append(take_joined(short))
    out.clear()


def sealed(body: bytes, version: int = VERSION_WRITTEN) -> bytes:
    """Return the body with the version and the checksum appended."""
    body += _BYTES[version & 0xFF] + _BYTES[version >> 8]
    return body + _pack_checksum(crc64(body))


def with_checksum(payload: bytes) -> bytes:
    """Fill in a checksum of 0, which Redis 8.8 sends in an atomic slot migration."""
    if len(payload) < FOOTER_BYTES or not payload.endswith(_pack_checksum(0)):
        return payload
    body = memoryview(payload)[:-CHECKSUM_BYTES]
    return b"".join([body, _pack_checksum(crc64(body))])


def version_of(payload: bytes) -> int:
    """Verify the footer and return the RDB version, or raise UntrustedPayload."""
    # This CRC of a body that is followed by its own CRC is 0.
    if len(payload) < FOOTER_BYTES or stated_version(payload) > VALKEY_VERSION_MAX or crc64(payload) != 0:
        raise UntrustedPayload
    return stated_version(payload)


def stated_version(payload: bytes) -> int:
    """Return the RDB version in the footer without verifying the checksum."""
    return payload[-FOOTER_BYTES] | payload[1 - FOOTER_BYTES] << 8


def restore(payload: bytes, limits: Limits | None = None, is_deep: bool = True) -> Value:
    """Return the value in a payload, or raise UntrustedPayload or BadPayload.

    With `is_deep`, validate listpacks entry by entry (sanitize-dump-payload).
    """
    return read_value(source_of(payload, limits, is_deep))


def source_of(payload: bytes, limits: Limits | None = None, is_deep: bool = True) -> RdbSource:
    """Return a source for `read_value`, or raise UntrustedPayload."""
    source = empty_source_for(payload, limits, is_deep)
    source.feed(payload)  # Removing the footer would copy the payload.
    source.gather()
    return source


def empty_source_for(payload: bytes, limits: Limits | None, is_deep: bool) -> RdbSource:
    """Return a source for `read_in_steps`, or raise UntrustedPayload."""
    source = RdbSource("payload", limits=limits)
    source.version = version_of(payload)
    source.checks_packs = is_deep
    return source


def allows_guard(payload: bytes) -> bool:
    """Return whether the value may be read under the allocator's guard."""
    if len(payload) == 0 or payload[0] != TYPE_MODULE:
        return True
    # The ID follows the type byte and the marker of a 64-bit length.
    module_type = find_module_type(int.from_bytes(payload[2:10], "big"))
    return module_type is None or module_type.allows_guard


def read_in_steps(source: RdbSource, payload: bytes, between_steps: Callable[[], None]) -> Value:
    """Like `read_value`, but feed the payload in steps. `between_steps` may raise to abandon the value."""
    reader: ValueReader | None = None
    body_bytes = len(payload) - FOOTER_BYTES
    for first in range(0, body_bytes, STEP_BYTES):
        if first:
            between_steps()
        source.feed(payload[first : min(first + STEP_BYTES, body_bytes)])
        if not source.gather():
            continue
        try:
            if reader is None:
                reader = _reader_of(source)
                source.commit()
            source.resume()
            return reader.read(source)
        except Underrun:
            source.rewind()
        except UnsupportedValue as error:
            raise BadPayload(error.found) from None
        except CorruptFile, IndexError:
            raise BadPayload from None
    raise BadPayload


def read_value(source: RdbSource) -> Value:
    """Read the value of a payload, or raise BadPayload."""
    try:
        value = _reader_of(source).read(source)
    except UnsupportedValue as error:
        raise BadPayload(error.found) from None
    except Underrun, CorruptFile, IndexError:
        raise BadPayload from None
    if source.unread_bytes() < FOOTER_BYTES:
        raise BadPayload
    return value


def _reader_of(source: RdbSource) -> ValueReader:
    """Read any key metadata, the type byte, and the ID of a module type."""
    type_byte = source.byte()
    if foreign.is_key_metadata(type_byte, source.version):
        try:
            foreign.skip_key_metadata(source)
        except CorruptFile as corrupt:
            raise BadPayload(corrupt.found) from None
        type_byte = source.byte()
    if type_byte in READERS and foreign.is_defined(type_byte, source.version):
        return READERS[type_byte].begin()
    if type_byte == TYPE_MODULE:
        module_id = source.length()
        module_type = find_module_type(module_id)
        if module_type is not None:
            return ModuleValueReader(source, module_type, module_id)
        found = f"a value of the module type {module_name(module_id)!r}"
    else:
        found = foreign.unsupported(source, type_byte, has_key=False).found
    raise BadPayload(found if source.version >= VERSION_KEY_METADATA else "")
