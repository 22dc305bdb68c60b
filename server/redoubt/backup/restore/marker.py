"""The marker key that a target holds from the first write of a restore to the last.

A restore refuses a non-empty target, unless the marker shows that the keys come from an interrupted restore
of the same backup. The marker includes a Bloom filter of the keys that its restore writes. With the filter, a
retry can delete these keys and recognize another client's, even when restoring a later time.

The value is a line of JSON followed by the filter. Earlier releases wrote only the restore point's id.
"""

from __future__ import annotations

import hashlib
import json
import secrets
import struct
from collections.abc import Iterator
from dataclasses import dataclass, replace
from typing import Final

from redoubt.backup.restore.inventory import Inventory
from redoubt.backup.restore.preflight import configured
from redoubt.backup.restore.restore_point import RestorePoint
from redoubt.data.key_slot import key_slot
from redoubt.resp.replies import ErrorReply
from redoubt.toolkit.transfer.connections import text_of
from redoubt.toolkit.transfer.errors import Reason, TransferError
from redoubt.toolkit.transfer.targets import (
    RESTORE_MARKER_KEY,
    Master,
    TransferTarget,
    key_counts,
    key_text,
    refusal,
)

FILTER_BYTES_PER_KEY: Final = 4
"""With ten hashes, the filter mistakes about two in a million foreign keys for its own."""
FILTER_BYTES_MIN: Final = 1024
FILTER_BYTES_MAX: Final = 64 << 20
FILTER_MAXMEMORY_SHARE: Final = 0.05
"""A filter larger than this share of a master's memory is left out."""
_HASHES: Final = struct.Struct("<10I")


@dataclass(frozen=True, slots=True)
class Marker:
    """The value of the marker key."""

    id: str
    name: str = ""
    time_ms: int = 0
    attempt: str = ""
    """A random token, by which a restore detects that another restore has taken over the target."""
    libraries: tuple[str, ...] = ()
    """The function libraries that the restore adds to the target."""
    key_filter: bytes = b""

    def encoded(self) -> bytes:
        """Return the value of the key."""
        head = [self.id, self.name, self.time_ms, self.attempt, self.libraries]
        return json.dumps(head).encode() + b"\n" + self.key_filter

    def is_of(self, point: RestorePoint) -> bool:
        """Return whether the marker's restore had the same data."""
        is_same_backup = not self.name or (self.name, self.time_ms) == (point.name, point.time_ms)
        return self.id == point.id and is_same_backup

    def covers(self, database: int, key: bytes) -> bool:
        """Return whether the marker's restore writes this key."""
        bits = _bits(database, key, len(self.key_filter))
        return all(self.key_filter[bit >> 3] >> (bit & 7) & 1 for bit in bits)


def marker_owner(target: TransferTarget) -> Master:
    """Return the master that holds the marker."""
    return target.owner(key_slot(RESTORE_MARKER_KEY))


def read_marker(target: TransferTarget) -> Marker | None:
    """Return the target's marker, or None. Raises TransferError."""
    owner = marker_owner(target)
    [value] = owner.query(0, [[b"GET", RESTORE_MARKER_KEY]])
    if isinstance(value, ErrorReply) and not value.text.startswith(b"WRONGTYPE"):
        raise refusal(owner.address, text_of(value))
    if not isinstance(value, bytes):
        return None
    head, _, key_filter = value.partition(b"\n")
    try:
        id_, name, time_ms, attempt, libraries = json.loads(head)
        return Marker(id_, name, time_ms, attempt, tuple(libraries), key_filter)
    except ValueError, TypeError:
        return Marker(text_of(value))


def interrupted_restore(target: TransferTarget, point: RestorePoint) -> Marker | None:
    """Return the marker of an interrupted restore of this backup, or None if the target is empty.

    Raises TransferError if the target has any other data.
    """
    found = {master.address: sum(key_counts(master).values()) for master in target.masters}
    if not any(found.values()):
        return None
    marker = read_marker(target)
    if marker and (marker.is_of(point) or (marker.name in point.candidates and marker.key_filter)):
        return marker
    address = max(found, key=lambda one: found[one])
    text = f"{address} has {found[address]} keys, and a restore never overwrites data. Choose an empty target"
    if marker and marker.name:
        text += f". This target holds an unfinished restore of {marker.name}: repeat it, or flush the target"
    raise TransferError(Reason.TARGET_NOT_EMPTY, text)


def new_marker(
    target: TransferTarget, point: RestorePoint, inventory: Inventory, libraries: list[str]
) -> Marker:
    """Build the marker of a restore, without writing to the target."""
    owner = marker_owner(target)
    size_bytes = FILTER_BYTES_MIN + inventory.count * FILTER_BYTES_PER_KEY
    limits = (
        FILTER_BYTES_MAX,
        int(owner.info().get("maxmemory", 0)) * FILTER_MAXMEMORY_SHARE,
        configured(owner, b"proto-max-bulk-len") // 2,
        configured(owner, b"client-query-buffer-limit") // 2,
    )
    key_filter = bytearray(size_bytes if size_bytes <= min(filter(None, limits)) else 0)
    for item in inventory.items() if key_filter else ():
        for bit in _bits(item.group.database, item.key, size_bytes):
            key_filter[bit >> 3] |= 1 << (bit & 7)
    attempt = secrets.token_hex(8)
    return Marker(point.id, point.name, point.time_ms, attempt, tuple(libraries), bytes(key_filter))


def write_marker(target: TransferTarget, marker: Marker, *, replaces: bool) -> None:
    """Write the marker. Raises TransferError."""
    owner = marker_owner(target)
    [reply] = owner.query(0, [[b"SET", RESTORE_MARKER_KEY, marker.encoded(), *([] if replaces else [b"NX"])]])
    if isinstance(reply, ErrorReply):
        raise refusal(owner.address, text_of(reply))
    if reply is None:
        raise TransferError(Reason.TARGET_NOT_EMPTY, f"{owner.address}: another restore has just started")


def clear_interrupted(target: TransferTarget, point: RestorePoint, earlier: Marker, attempt: str) -> None:
    """Delete the keys of an interrupted restore. Raises TransferError, before any write, for other keys.

    Keys that cannot be identified are overwritten instead, by a restore of the same data.
    """
    if not earlier.key_filter or (earlier.is_of(point) and not _allows_scan(target)):
        return
    for master, database, keys in _scan(target):
        if foreign := [key for key in keys if not earlier.covers(database, key)]:
            raise TransferError(
                Reason.TARGET_NOT_EMPTY,
                f"{master.address} holds an unfinished restore of {earlier.name}, but also key "
                f"{key_text(foreign[0])} in database {database}, which another client wrote: delete that "
                "client's keys or choose an empty target",
            )
    # The new token stops an earlier restore that still runs from reporting success. A full target refuses
    # this write, and that must not prevent the cleanup.
    marker_owner(target).query(0, [[b"SET", RESTORE_MARKER_KEY, replace(earlier, attempt=attempt).encoded()]])
    for master, database, keys in _scan(target):
        for key in keys:
            if earlier.covers(database, key):
                master.send(database, [b"DEL", key])
    target.finish()


def _allows_scan(target: TransferTarget) -> bool:
    return not isinstance(target.masters[0].query(0, [[b"SCAN", b"0"]])[0], ErrorReply)


def _scan(target: TransferTarget) -> Iterator[tuple[Master, int, list[bytes]]]:
    """Yield all keys except the marker, in batches."""
    for master in target.masters:
        for database in key_counts(master):
            cursor = b""
            while cursor != b"0":
                [reply] = master.query(database, [[b"SCAN", cursor or b"0", b"COUNT", b"1000"]])
                if isinstance(reply, ErrorReply):
                    raise refusal(master.address, text_of(reply))
                cursor, keys = reply
                yield master, database, [key for key in keys if database or key != RESTORE_MARKER_KEY]


def _bits(database: int, key: bytes, size_bytes: int) -> list[int]:
    digest = hashlib.blake2b(b"%d %b" % (database, key), digest_size=_HASHES.size).digest()
    return [number % (size_bytes * 8) for number in _HASHES.unpack(digest)]
