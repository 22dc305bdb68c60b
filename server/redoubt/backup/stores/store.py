"""The object store that holds backups: a directory, or a bucket of S3, Google Cloud Storage or Azure.

Objects are immutable. `put` never overwrites, and an object is durable and complete when `put` returns.
Requests to a bucket are retried for `StoreOptions.timeout_s`.
"""

from __future__ import annotations

from datetime import UTC, datetime
from pathlib import Path

from redoubt.backup.stores.bucket_client import BucketClient
from redoubt.backup.stores.buckets import FORMS, StoreOptions, is_bucket
from redoubt.backup.stores.directories import Directory
from redoubt.backup.stores.errors import translated
from redoubt.backup.stores.objects import StoredObject
from redoubt.toolkit.transfer.errors import Reason, TransferError

__all__ = ["Store", "StoredObject", "now"]


class Store:
    """An open store. Every method raises TransferError."""

    def __init__(self, options: StoreOptions) -> None:
        self.url = options.url.rstrip("/")
        with translated(self.url):
            self._backend = BucketClient(options) if is_bucket(options.url) else _directory(options.url)

    def put(self, name: str, data: bytes) -> None:
        """Create an object. Repeating a put is harmless, but different contents raise BackupExists."""
        with translated(f"{self.url}/{name}"):
            is_stored = self._backend.create(name, data)
        if not is_stored:
            raise TransferError(
                Reason.BACKUP_EXISTS,
                f"{self.url}/{name} already exists with other contents: "
                "check that no other process writes to this backup",
            )

    def get(self, name: str) -> bytes | None:
        """Read an object. Return None for a missing object."""
        with translated(f"{self.url}/{name}"):
            return self._backend.get(name)

    def objects(self, prefix: str = "") -> list[StoredObject]:
        """List a directory's objects by name. Without a prefix, list the objects of all directories."""
        files, directories = self._children(prefix.strip("/"))
        for directory in () if prefix else directories:
            files += self._children(directory)[0]
        return sorted(files, key=lambda one: one.name)

    def directories(self) -> list[str]:
        """List the names of the top-level directories."""
        return sorted(self._children("")[1])

    def delete(self, names: list[str]) -> None:
        """Delete objects in the given order. A missing object is not an error."""
        for name in names:
            with translated(f"{self.url}/{name}"):
                self._backend.delete(name)

    def _children(self, directory: str) -> tuple[list[StoredObject], list[str]]:
        with translated(f"{self.url}/{directory}".rstrip("/")):
            return self._backend.children(directory)


def _directory(url: str) -> Directory:
    path = Path(url.removeprefix("file://"))
    if not url or ("://" in url and not url.startswith("file://")):
        raise TransferError(Reason.INVALID_OPTIONS, f"{url or '--store'}: expected a directory, or {FORMS}")
    if not path.is_dir():
        raise TransferError(Reason.STORE_UNREACHABLE, f"{path} is not a directory. Create or mount it first")
    return Directory(path.absolute())


def now() -> datetime:
    """Return the time to compare with the modification times of objects."""
    return datetime.now(UTC)
