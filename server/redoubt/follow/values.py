"""Decide whether a key is equal on the source and the target, given its DUMP payload and expiry time.

Servers encode the same value in different ways, so differing payloads are decoded and compared by content.
Expired keys and hash fields count as absent, because each server deletes at its own moment.

The comparison skips state that Redis does not replicate exactly: the cached cardinality of a HyperLogLog and,
in consumer groups, delivery times and counts, `entries-read` and consumers without pending entries. The
functions are pure.
"""

from __future__ import annotations

from contextlib import suppress
from typing import Final, NamedTuple

from redoubt.command_table.type_catalog import JSON_INFO, STREAM_INFO
from redoubt.data.types.value import type_name
from redoubt.persist.codec.constants import (
    MODULE_VERSION_MAX,
    TYPE_MODULE,
    module_name,
)
from redoubt.persist.rdb.payload import (
    FOOTER_BYTES,
    BadPayload,
    UntrustedPayload,
    dump,
    read_value,
    restore,
    source_of,
)
from redoubt.persist.value_types.json_document import BINARY_VERSION, TEXT_VERSION
from redoubt.persist.value_types.registry import type_of

# Before Redis 7 there is no PEXPIRETIME, and replicas receive relative TTLs.
ESTIMATE_ERROR_MS: Final = 2_000
MISSING: Final = "is missing on the target"
EXTRA: Final = "exists only on the target"
NOT_JSON: Final = -1
STREAM_TYPES: Final = frozenset((15, 19, 21, 26, 27))
"""The first byte of a stream's DUMP payload."""


class Dumped(NamedTuple):
    """A key's DUMP payload and expiry time."""

    payload: bytes
    expires_ms: int = 0
    """Unix time in milliseconds, or 0 without a TTL."""
    is_estimate: bool = False
    """The expiry time was computed from PTTL."""


def difference(source: Dumped | None, target: Dumped | None, now_ms: int) -> str:
    """Return how the target's key differs, as the end of a sentence. Empty if the keys are equal."""
    source, target = _unless_expired(source, now_ms), _unless_expired(target, now_ms)
    if source and target and source.payload[:-FOOTER_BYTES] == target.payload[:-FOOTER_BYTES]:
        return _ttl_difference(source, target)
    try:
        wanted, found = _aspects(source, now_ms), _aspects(target, now_ms)
    except BadPayload, UntrustedPayload:
        return MISSING if target is None else "has a value that redoubt-follow cannot decode"
    if not wanted or not found:
        return MISSING if wanted else EXTRA if found else ""
    assert source is not None and target is not None
    other = next((text for text in wanted if wanted[text] != found[text]), "")
    return other or _ttl_difference(source, target)


def _unless_expired(key: Dumped | None, now_ms: int) -> Dumped | None:
    return None if key is None or 0 < key.expires_ms <= now_ms else key


def _ttl_difference(source: Dumped, target: Dumped) -> str:
    tolerance_ms = ESTIMATE_ERROR_MS if source.is_estimate or target.is_estimate else 0
    return "has a different TTL" if abs(source.expires_ms - target.expires_ms) > tolerance_ms else ""


def _aspects(key: Dumped | None, now_ms: int) -> dict[str, object]:
    """Return the comparable parts of a value, keyed by the message that reports a difference."""
    if key is None:
        return {}
    value = restore(key.payload)
    parts = type_of(value).comparable_parts(value, now_ms)
    if not parts:
        return {}
    aspects: dict[str, object] = {"has a different type": type_name(value)}
    for name, part in parts.items():
        aspects["has a different value" if name == "value" else f"has different {name}"] = part
    return aspects


def silent_type_of(payload: bytes) -> bytes:
    """Return the name of a payload's type if some writes to that type send no notification, or nothing."""
    if payload[0] in STREAM_TYPES:
        return STREAM_INFO.name
    module_id = _module_id(payload)
    return module_name(module_id).encode() if module_id and _json_version(module_id) == NOT_JSON else b""


def is_binary_json(module_id: int) -> bool:
    """Return whether a module ID stands for JSON in an encoding that Redoubt cannot read."""
    return _json_version(module_id) not in (NOT_JSON, TEXT_VERSION, BINARY_VERSION)


def has_binary_json(payload: bytes) -> bool:
    """Return whether a key must be read with JSON.GET."""
    return is_binary_json(_module_id(payload))


def with_json_as_text(payload: bytes) -> bytes:
    """Convert the JSON encoding of Redis 8.8, which Valkey and earlier releases of Redoubt cannot read."""
    if _json_version(_module_id(payload)) != BINARY_VERSION:
        return payload
    try:
        return dump(restore(payload))
    except BadPayload, UntrustedPayload:
        return payload  # the target or the comparison reports the key


def has_lost_digits(source: Dumped | None, target: Dumped | None) -> bool:
    """Return whether only the source of two equal keys has JSON numbers that do not fit in 64 bits."""
    if source is None or target is None or source.payload[:-FOOTER_BYTES] == target.payload[:-FOOTER_BYTES]:
        return False
    if _json_version(_module_id(source.payload)) != TEXT_VERSION:
        return False
    reading = source_of(source.payload)
    with suppress(BadPayload):  # an expired key counts as equal without being decoded
        read_value(reading)
    return reading.has_rounded_number


def _module_id(payload: bytes) -> int:
    """Return the module ID, which follows the type and a length marker, or 0 for any other type."""
    return int.from_bytes(payload[2:10], "big") if payload[0] == TYPE_MODULE else 0


def _json_version(module_id: int) -> int:
    is_json = module_id and module_name(module_id) == JSON_INFO.name.decode()
    return module_id & MODULE_VERSION_MAX if is_json else NOT_JSON


def restore_command(key: bytes, dumped: Dumped | None) -> list[bytes]:
    """Return the command that gives a key this state."""
    if dumped is None:
        return [b"DEL", key]
    return [b"RESTORE", key, b"%d" % dumped.expires_ms, dumped.payload, b"REPLACE", b"ABSTTL"]
