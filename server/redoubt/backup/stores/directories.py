"""A directory as an object store: durable, atomic, create-only files.

A file is written under a temporary name, synced, and then hard-linked to its final name. A link fails if the
name exists, so no file is overwritten and no reader sees a partial file.

Every method can raise OSError, which `store.py` translates.
"""

from __future__ import annotations

import errno
import os
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import Final
from uuid import uuid4

from redoubt.backup.stores.objects import StoredObject

TEMPORARY: Final = r"\.redoubt-[0-9a-f]{32}\.tmp"
"""Pattern of the temporary names. A killed process can leave such a file behind."""
# SMB, FAT and many FUSE file systems return these errors for a hard link or the fsync of a directory.
UNSUPPORTED: Final = (errno.EPERM, errno.EINVAL, errno.ENOSYS, errno.ENOTSUP)


class Directory:
    """The files below one root directory."""

    def __init__(self, root: Path) -> None:
        self._root = root

    def create(self, name: str, data: bytes) -> bool:
        """Write a file durably. Return False if the name exists with other contents."""
        path = self._root / name
        parents = [self._root / parent for parent in Path(name).parents]
        for parent in reversed(parents[:-1]):  # Never create the root, which may be an unmounted volume.
            parent.mkdir(exist_ok=True)
        temporary = path.with_name(f".redoubt-{uuid4().hex}.tmp")
        try:
            with temporary.open("xb") as file:
                file.write(data)
                file.flush()
                os.fsync(file.fileno())
            is_stored = _publish(temporary, path) or path.read_bytes() == data
        finally:
            temporary.unlink(missing_ok=True)
        for parent in parents:
            _sync_directory(parent)
        return is_stored

    def get(self, name: str) -> bytes | None:
        """Read a file. Return None for a missing file."""
        try:
            return (self._root / name).read_bytes()
        except FileNotFoundError, NotADirectoryError, IsADirectoryError:
            self._root.stat()  # a store that has vanished is an error, not an empty store
            return None

    def children(self, directory: str) -> tuple[list[StoredObject], list[str]]:
        """Return the files and the subdirectories directly in a directory."""
        try:
            entries = list(os.scandir(self._root / directory))
        except FileNotFoundError, NotADirectoryError:
            self._root.stat()
            return [], []
        files, directories = [], []
        for entry in entries:
            name = f"{directory}/{entry.name}" if directory else entry.name
            if entry.is_dir():
                directories.append(name)
                continue
            with suppress(FileNotFoundError):  # deleted since the scan, or a dangling symbolic link
                found = entry.stat()
                files.append(StoredObject(name, found.st_size, datetime.fromtimestamp(found.st_mtime, UTC)))
        return files, directories

    def delete(self, name: str) -> None:
        """Delete a file if present, and its directory if that becomes empty."""
        path = self._root / name
        path.unlink(missing_ok=True)
        if path.parent != self._root:
            with suppress(OSError):  # not empty
                path.parent.rmdir()


def _publish(temporary: Path, path: Path) -> bool:
    """Give a complete file its final name. Return False if that name exists."""
    try:
        os.link(temporary, path)
    except FileExistsError:
        return False
    except OSError as error:
        if error.errno not in UNSUPPORTED:
            raise
        if os.path.lexists(path):
            return False
        temporary.rename(path)
    return True


def _sync_directory(path: Path) -> None:
    handle = os.open(path, os.O_RDONLY)
    try:
        os.fsync(handle)
    except OSError as error:
        if error.errno not in UNSUPPORTED:
            raise
    finally:
        os.close(handle)
