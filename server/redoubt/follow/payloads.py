"""Convert DUMP payloads that the target would refuse or misread.

Every payload that `redoubt-follow` does not serialize itself passes through here: a copied key
(`target_shards.py`), and a RESTORE in the replication stream (`applier.py`). A server accepts a listpack in
either form of `back_lengths`, and misreads one form later. No error shows that, and neither the payload's
version nor a Redoubt target's version tells the forms apart, so each listpack is inspected.

`serialize` writes a value in the target's format. The functions are pure.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from redoubt.data.types.value import Value
from redoubt.persist.codec import constants
from redoubt.persist.rdb.payload import (
    BadPayload,
    UntrustedPayload,
    read_value,
    restore,
    source_of,
    version_of,
)

# The first bytes of the payloads that can have listpacks. Any type can follow key metadata.
LISTPACK_TYPES: Final = frozenset(
    (
        constants.TYPE_LIST_QUICKLIST_2,
        constants.TYPE_SET_LISTPACK,
        constants.TYPE_SORTED_SET_LISTPACK,
        constants.TYPE_HASH_LISTPACK,
        constants.TYPE_HASH_LISTPACK_TIMES,
        constants.TYPE_HASH_LISTPACK_TIMES_OLD,
        constants.TYPE_STREAM,
        constants.TYPE_STREAM_2,
        constants.TYPE_STREAM_3,
        constants.TYPE_STREAM_4,
        constants.TYPE_STREAM_5,
        constants.OP_KEY_METADATA,
    )
)


def for_copy(payload: bytes, serialize: Callable[[Value], bytes], reads_all_versions: bool) -> bytes:
    """Convert the source's DUMP of a key. Redoubt reads all versions, and other servers refuse newer ones."""
    try:
        is_refused = not reads_all_versions and version_of(payload) > constants.VERSION_WRITTEN
        if is_refused or _has_disputed_entry(payload, is_deep=False):
            return serialize(restore(payload))
    except BadPayload, UntrustedPayload:
        pass  # The target may know the type.
    return payload


def for_replay(payload: bytes, serialize: Callable[[Value], bytes]) -> bytes:
    """Convert the payload of a replicated RESTORE. If the target refuses the version, the key is copied."""
    try:
        # A client wrote this payload, and the source may not have validated it.
        if _has_disputed_entry(payload, is_deep=True):
            return serialize(restore(payload))
    except BadPayload, UntrustedPayload:
        pass  # The target decides.
    return payload


def _has_disputed_entry(payload: bytes, is_deep: bool) -> bool:
    if not payload or payload[0] not in LISTPACK_TYPES:
        return False
    source = source_of(payload, is_deep=is_deep)
    read_value(source)
    return source.has_disputed_entry
