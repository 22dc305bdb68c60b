"""Keeps two servers from using the same AOF or cluster config file, which would lose writes or node IDs.

The server replaces these files by renaming, so a lock on a file would not last. Each name instead maps to
one byte of the directory. A directory allows only shared locks, so the server takes one and then looks for a
second holder. The kernel releases the lock at exit. Where such locks do not exist, the server runs unlocked.
"""

from __future__ import annotations

import fcntl
import os
import struct
import sys
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from redoubt.config.config import Config

FLOCK: Final = "hhqqi4x"  # struct flock: type, whence, start, length, process ID
OFFSETS: Final = 2**61 - 1  # a prime, so that similar names get different bytes
NOT_OPEN: Final = -1


def lock_files(config: Config) -> str:
    """Lock the files in use, and follow changes of `appendonly`. Return an error text, or "" on success."""
    aof = NameLock()

    def apply() -> str:
        name = f"{config.appenddirname}/{config.appendfilename}"
        if config.appendonly == "no":
            aof.release()
        elif not aof.acquire(config.dir, name):
            return f"another server uses the AOF {config.dir}/{name}. Give each server its own dir"
        return ""

    config.on_change("appendonly", apply)
    path = os.path.abspath(config.cluster_config_file)
    if config.cluster_enabled and not NameLock().acquire(os.path.dirname(path), os.path.basename(path)):
        return f"another server uses the cluster config file {path}. Give each server its own dir"
    return apply()


class NameLock:
    """A lock on one name in a directory. The lock lasts until `release` or the end of the process."""

    def __init__(self) -> None:
        self._descriptor = NOT_OPEN

    def acquire(self, directory: str, name: str) -> bool:
        """Return False if another process holds the name."""
        if self._descriptor != NOT_OPEN or sys.platform != "linux":
            return True
        try:
            self._descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY)
            self._request(fcntl.F_OFD_SETLK, fcntl.F_RDLCK, name)
            is_free = self._request(fcntl.F_OFD_GETLK, fcntl.F_WRLCK, name) == fcntl.F_UNLCK
        except OSError:
            return True
        if not is_free:
            self.release()
        return is_free

    def release(self) -> None:
        if self._descriptor != NOT_OPEN:
            os.close(self._descriptor)
            self._descriptor = NOT_OPEN

    def _request(self, operation: int, kind: int, name: str) -> int:
        request = struct.pack(FLOCK, kind, os.SEEK_SET, int.from_bytes(os.fsencode(name)) % OFFSETS, 1, 0)
        return int(struct.unpack(FLOCK, fcntl.fcntl(self._descriptor, operation, request))[0])
