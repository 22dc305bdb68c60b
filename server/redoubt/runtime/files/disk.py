"""File primitives: atomic replacement, chunked writes and appends.

To replace a file, write a temporary file, fsync it, rename it, and fsync the directory. A power loss then
leaves either the whole old file or the whole new file. `save` does all steps synchronously, because a vote
waits for them. `ChunkedWriter` writes a large file in pieces, in a thread.

Errors are returned as the operating system's text. Sources: the POSIX rename rules and fsync(2).
"""

from __future__ import annotations

import errno
import os
from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Final

# Read per event-loop iteration. Takes about a millisecond from the page cache.
READ_BYTES: Final = 1024 * 1024
# Redis: REDIS_AUTOSYNC_BYTES. The interval between incremental fsyncs of a large file.
UNSYNCED_BYTES_MAX: Final = 4 * 1024 * 1024
# Up to this size, an append is one system call. Joining more would copy a whole large transaction.
JOINED_BYTES_MAX: Final = 1024 * 1024
_write: Final = os.write  # Bound once, because each event-loop iteration writes the AOF.


def temporary_path(path: str) -> str:
    """Return the path under which a file is written before its rename."""
    return f"{path}.temp-{os.getpid()}"


def save(path: str, chunks: Iterable[bytes], is_synced: bool, syncs_early: bool = False) -> str:
    """Replace a file atomically. Return the error text, or an empty string."""
    try:
        replace(path, chunks, is_synced, syncs_early)
    except OSError as error:
        return error_text(error)
    return ""


def replace(path: str, chunks: Iterable[bytes], is_synced: bool, syncs_early: bool) -> None:
    """Replace a file atomically, or raise OSError."""
    temporary = temporary_path(path)
    unsynced_bytes = 0
    try:
        with open(temporary, "wb") as file:
            for chunk in chunks:
                file.write(chunk)
                unsynced_bytes += len(chunk)
                if syncs_early and unsynced_bytes >= UNSYNCED_BYTES_MAX:
                    file.flush()
                    os.fdatasync(file.fileno())
                    unsynced_bytes = 0
            file.flush()
            if is_synced:
                os.fsync(file.fileno())
        os.replace(temporary, path)
        if is_synced:
            sync_directory(path)
    except OSError:
        remove(temporary)
        raise


def rename_durably(temporary: str, path: str) -> str:
    """Rename an fsynced file and fsync its directory. Return the error text, or an empty string."""
    try:
        os.replace(temporary, path)
        sync_directory(path)
    except OSError as error:
        remove(temporary)
        return error_text(error)
    return ""


def link(path: str, link_path: str) -> str:
    """Give a file a second name, or else copy the file. Return the error text, or an empty string."""
    try:
        _make_directory(os.path.dirname(link_path))
        try:
            os.link(path, link_path)
        except FileExistsError:
            pass
        except OSError:  # Some network file systems have no hard links.
            if not os.path.exists(link_path):
                with open(path, "rb") as file:
                    replace(link_path, iter(lambda: file.read(READ_BYTES), b""), True, True)
        sync_directory(link_path)
    except OSError as error:
        return error_text(error)
    return ""


def _make_directory(path: str) -> None:
    if path and not os.path.isdir(path):
        _make_directory(os.path.dirname(path))
        os.mkdir(path)
        sync_directory(path)


def sync_saved(path: str) -> str:
    """Make a file durable that was saved without an fsync. Return the error text, or an empty string."""
    try:
        with open(path, "rb") as file:
            os.fsync(file.fileno())
        sync_directory(path)
    except FileNotFoundError:
        pass  # A rewrite has removed this part of the AOF.
    except OSError as error:
        return error_text(error)
    return ""


def sync_directory(path: str) -> None:
    """Fsync the directory that contains `path`, which makes a rename durable."""
    directory = os.open(os.path.dirname(path) or ".", os.O_RDONLY)
    try:
        os.fsync(directory)
    finally:
        os.close(directory)


def remove(path: str) -> None:
    """Remove a file, ignoring errors."""
    try:
        os.unlink(path)
    except OSError:
        pass


def unlink_lazily(path: str) -> Callable[[], None]:
    """Remove a file's name now. Return a function that frees its blocks, which can take seconds."""
    try:
        file = open(path, "rb", buffering=0)  # noqa: SIM115 - the caller closes the file
    except OSError:
        return lambda: None
    finally:
        remove(path)
    return file.close


def write_all(descriptor: int, chunks: list[bytes]) -> int:
    """Write chunks with few system calls, and return their size. Each call costs a thread the GIL."""
    first = size_bytes = total_bytes = 0
    for index in range(1, len(chunks) + 1):
        chunk = chunks[index - 1]
        size_bytes += len(chunk)
        if index == len(chunks) or size_bytes + len(chunks[index]) > JOINED_BYTES_MAX:
            data = chunk if index == first + 1 else b"".join(chunks[first:index])
            written = 0
            while written < size_bytes:
                written += _write(descriptor, memoryview(data)[written:] if written else data)
            first, size_bytes, total_bytes = index, 0, total_bytes + size_bytes
    return total_bytes


def names(directory: str, prefix: str) -> list[bytes]:
    """Return the sorted names in a directory that start with `prefix`."""
    try:
        return sorted(os.fsencode(name) for name in os.listdir(directory) if name.startswith(prefix))
    except OSError:
        return []


def free_bytes(directory: str) -> int:
    """Return the space for new files in a directory, which is 0 if no file can be created there."""
    try:
        volume = os.statvfs(directory)
    except OSError:
        return 0
    has_inodes = volume.f_favail > 0 or volume.f_files == 0  # Some file systems do not count inodes.
    return volume.f_bavail * volume.f_frsize if has_inodes and os.access(directory, os.W_OK) else 0


def error_text(error: OSError) -> str:
    """Return the operating system's text for an error."""
    return error.strerror or str(error)


class AppendedFile:
    """An open file that is only appended to."""

    def __init__(self, path: str, at: int) -> None:
        """Open the file and truncate it to `at` bytes. If `at` is 0, create the file and its directory."""
        if at == 0:
            os.makedirs(os.path.dirname(path) or ".", exist_ok=True)
        flags = os.O_WRONLY | (os.O_CREAT if at == 0 else 0)
        self.descriptor = os.open(path, flags | os.O_CLOEXEC, 0o644)
        self.size = at
        try:
            present = os.fstat(self.descriptor).st_size
            if present < at:
                raise OSError(errno.EIO, f"the file has only {present} of the {at} bytes that were written")
            os.ftruncate(self.descriptor, at)
            os.lseek(self.descriptor, at, os.SEEK_SET)
            if at == 0:
                sync_directory(path)
        except OSError:
            os.close(self.descriptor)
            raise

    def append(self, chunks: list[bytes]) -> None:
        """Write all chunks. After an OSError, the caller must reopen the file."""
        self.size += write_all(self.descriptor, chunks)

    def sync(self) -> None:
        os.fdatasync(self.descriptor)

    def sync_copy(self) -> Callable[[], str]:
        """Return a function that fsyncs the file from another thread and returns the error text."""
        copy = os.dup(self.descriptor)

        def work() -> str:
            try:
                os.fdatasync(copy)
            except OSError as error:
                return error_text(error)
            finally:
                os.close(copy)
            return ""

        return work

    def close(self) -> None:
        os.close(self.descriptor)


class ChunkedWriter:
    """A file that is written in pieces and then renamed. Only the counters belong to the event loop."""

    def __init__(self, path: str) -> None:
        self.path = path
        self.temporary = temporary_path(path)
        self.descriptor = -1
        self.unsynced_bytes = 0
        self.is_syncing = False

    def append(self, chunks: list[bytes]) -> None:
        if self.descriptor < 0:
            self.descriptor = os.open(
                self.temporary, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC, 0o666
            )
        write_all(self.descriptor, chunks)

    def wants_sync(self) -> bool:
        """Return whether an incremental fsync is due and none is running."""
        return self.unsynced_bytes >= UNSYNCED_BYTES_MAX and not self.is_syncing

    def sync_early(self) -> None:
        """Fsync through a separate descriptor. Runs in a thread."""
        try:
            descriptor = os.open(self.temporary, os.O_RDONLY)
        except OSError:
            return  # abandoned meanwhile, or the final fsync will report the error
        try:
            os.fdatasync(descriptor)
        except OSError:
            pass
        finally:
            os.close(descriptor)

    def finish(self) -> None:
        """Fsync and rename, or raise OSError."""
        os.fsync(self.descriptor)
        self._close()
        os.replace(self.temporary, self.path)
        sync_directory(self.path)

    def abandon(self) -> None:
        """Close and remove the temporary file."""
        with suppress(OSError):
            self._close()
        remove(self.temporary)

    def _close(self) -> None:
        descriptor, self.descriptor = self.descriptor, -1
        if descriptor >= 0:
            os.close(descriptor)
