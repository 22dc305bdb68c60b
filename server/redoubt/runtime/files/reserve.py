"""Keeps disk space in reserve, so that a full volume does not stop a cluster node.

A node exits if it cannot write nodes.conf, and thereby loses the data that a full volume keeps it from
saving. An atomic replacement needs room for a second copy of the file. A reserve file holds that room.

`redoubt.runtime.loop` calls this module. The release, the write and the refill happen in one step on the
event loop, so the AOF cannot take the space in between. The write is as durable as any other.
"""

from __future__ import annotations

import errno
import logging
import os
from typing import Final

from redoubt.runtime.files import disk

log = logging.getLogger("redoubt")

SUFFIX: Final = ".reserve"
# Enough for 1,000 nodes, or for the most fragmented slot map. A larger file gets twice its own size.
RESERVE_BYTES_MIN: Final = 256 * 1024


def save_with_reserve(path: str, chunks: list[bytes], is_synced: bool) -> str:
    """Replace a file atomically, even on a full volume. Return the error text, or an empty string."""
    reserve = path + SUFFIX
    error = ""
    try:
        disk.replace(path, chunks, is_synced, False)
    except OSError as failure:
        if failure.errno not in (errno.ENOSPC, errno.EDQUOT):
            return disk.error_text(failure)
        log.warning("The volume is full. Using the reserved space to write %s. Free up disk space.", path)
        disk.remove(reserve)
        error = disk.save(path, chunks, is_synced)
    if not error:
        _refill(reserve, max(RESERVE_BYTES_MIN, 2 * sum([len(chunk) for chunk in chunks])))
    return error


def _refill(reserve: str, size_bytes: int) -> None:
    """Grow the reserve as far as the volume allows. The next save adds the rest."""
    try:
        descriptor = os.open(reserve, os.O_WRONLY | os.O_CREAT | os.O_APPEND | os.O_CLOEXEC, 0o644)
        try:
            missing_bytes = size_bytes - os.fstat(descriptor).st_size
            if missing_bytes > 0:
                os.write(descriptor, os.urandom(missing_bytes))  # A file system may compress zeros away.
        finally:
            os.close(descriptor)
    except OSError:
        pass
