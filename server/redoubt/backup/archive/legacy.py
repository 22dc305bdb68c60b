"""Reads the timelines of releases that wrote manifest format 1. Nothing writes this layout any more.

`until.json` holds the one recoverable range. A log is a packed sequence of frames: the arrival time in
milliseconds, the offset after the frame, the length, and that many bytes of the replication stream. A frame
can end inside a command.

Nothing records where a log ends. Unless a frame is newer than the requested time, the loss of the last log
objects cannot be ruled out, and the restore says so.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from struct import Struct
from typing import Any, Final

from redoubt.backup.archive.logs import log_name, prefetched, unpacked
from redoubt.backup.archive.ranges import Range
from redoubt.backup.format.manifest import MALFORMED, ShardCopy
from redoubt.backup.stores.store import Store
from redoubt.toolkit.transfer.errors import Reason, TransferError

UNTIL: Final = "until.json"
FRAME: Final = Struct(">QQI")


def is_timeline(files: frozenset[str]) -> bool:
    """Return whether a format 1 backup has archive files."""
    return UNTIL in files or any(file.startswith("log-") for file in files)


def ranges_of(store: Store, name: str) -> tuple[Range, ...]:
    """Return the recorded recoverable range, if any. Raises TransferError."""
    data = store.get(f"{name}/{UNTIL}")
    if data is None:
        return ()
    try:
        found = json.loads(data)
        return ((int(found["fromMs"]), int(found["untilMs"])),)
    except MALFORMED as error:
        text = f"{store.url}/{name}/{UNTIL} cannot be read: {error}"
        raise TransferError(Reason.BACKUP_DAMAGED, text) from None


def frames(
    store: Store, name: str, files: frozenset[str], shard: ShardCopy, identity: Any
) -> Iterator[tuple[int, bytes]]:
    """Yield the arrival time and the bytes of each frame of a shard. Raises TransferError for damage."""
    prefix = log_name(shard.index, 0).rpartition(".")[0]
    newest = max(
        (file for file in files if file.startswith(f"{prefix}.") and file[-10:].isdigit()), default=""
    )

    def read(number: int) -> tuple[str, bytes]:
        path = f"{name}/{log_name(shard.index, number)}"
        where, data = f"{store.url}/{path}", store.get(path)
        if data is None:
            raise TransferError(Reason.BACKUP_DAMAGED, f"{where} is missing")
        return where, unpacked(data, identity, where)

    offset = shard.offset
    for where, data in prefetched(read, range(int(newest[-10:]) + 1 if newest else 0)):
        at = 0
        while at < len(data):
            time_ms, end, size = FRAME.unpack_from(data, at) if at + FRAME.size <= len(data) else (0, -1, 0)
            at += FRAME.size + size
            if end - size != offset or at > len(data):
                raise TransferError(Reason.BACKUP_DAMAGED, f"{where} does not continue the log before it")
            offset = end
            yield time_ms, data[at - size : at]
