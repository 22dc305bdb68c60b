"""The object store that holds backups: a directory, or a bucket of S3, Google Cloud Storage or Azure.

Objects are immutable. `put` never overwrites, and an object is durable and complete when `put` returns.
Requests to a bucket are retried for `StoreOptions.timeout_s`. An archive outlives its credentials, so its
store reads the credential files again when a bucket denies access.
"""

from __future__ import annotations

import math
import threading
from collections.abc import Callable, Mapping
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

from redoubt.backup.stores.bucket_client import BucketClient
from redoubt.backup.stores.buckets import FORMS, StoreOptions, is_bucket
from redoubt.backup.stores.credentials import ROLE, usable_credentials
from redoubt.backup.stores.directories import Directory
from redoubt.backup.stores.errors import translated
from redoubt.backup.stores.objects import StoredObject
from redoubt.toolkit.transfer.errors import Reason, TransferError

__all__ = ["Store", "StoredObject", "now"]

DENIED_WAIT_S: Final = 600.0
"""A repaired permission works at once, but another role or a new mount needs a restart."""
AZURE_ACCOUNT: Final = "AZURE_STORAGE_ACCOUNT_NAME"

Backend = BucketClient | Directory


class Store:
    """An open store. Every method raises TransferError."""

    def __init__(
        self, options: StoreOptions, reread_credentials: Callable[[], Mapping[str, str]] | None = None
    ) -> None:
        self.url = options.url.rstrip("/")
        with translated(self.url):
            self._backend: Backend = (
                BucketClient(options) if is_bucket(options.url) else _directory(options.url)
            )
        self._options = options
        self._reread_credentials = reread_credentials if is_bucket(options.url) else None
        self._renewal_lock = threading.Lock()
        self.denied_wait_s = _denied_wait_s(options) if self._reread_credentials is None else math.inf
        """How long to wait for denied access to return, before a restart is the better remedy."""

    def put(self, name: str, data: bytes) -> None:
        """Create an object. Repeating a put is harmless, but different contents raise BackupExists."""
        if not self._request(name, lambda backend: backend.create(name, data)):
            raise TransferError(
                Reason.BACKUP_EXISTS,
                f"{self.url}/{name} already exists with other contents: "
                "check that no other process writes to this backup",
            )

    def get(self, name: str) -> bytes | None:
        """Read an object. Return None for a missing object."""
        return self._request(name, lambda backend: backend.get(name))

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
            self._delete(name)

    def _delete(self, name: str) -> None:
        self._request(name, lambda backend: backend.delete(name))

    def _children(self, directory: str) -> tuple[list[StoredObject], list[str]]:
        return self._request(directory, lambda backend: backend.children(directory))

    def _request[Result](self, name: str, request: Callable[[Backend], Result]) -> Result:
        """Make a request. Repeat a denied request once if the credentials have changed."""
        where, backend = f"{self.url}/{name}".rstrip("/"), self._backend
        try:
            with translated(where):
                return request(backend)
        except TransferError as error:
            if error.reason is not Reason.STORE_FORBIDDEN or self._renewed_backend() is backend:
                raise
        with translated(where):
            return request(self._backend)

    def _renewed_backend(self) -> Backend:
        """Open the bucket again if its credential files have changed. Return the current backend."""
        if self._reread_credentials is None:
            return self._backend
        with self._renewal_lock:
            try:
                options = replace(self._options, credentials=self._reread_credentials())
                if options != self._options:
                    with translated(self.url):
                        backend = BucketClient(options)
                    if _account(options) == _account(self._options):
                        self._backend, self._options = backend, options
                    else:  # Another account is another store, which lacks the objects written so far.
                        self.denied_wait_s = 0.0
            except TransferError as error:
                # The files may be half written, so the caller must be able to keep waiting.
                raise TransferError(Reason.STORE_FORBIDDEN, str(error)) from None
            return self._backend


def _account(options: StoreOptions) -> str:
    return options.credentials.get(AZURE_ACCOUNT, "")


def _denied_wait_s(options: StoreOptions) -> float:
    if not is_bucket(options.url) or options.uses_workload_identity:
        return DENIED_WAIT_S
    used = usable_credentials(options.url, options.url.partition("://")[0], options.credentials)
    # Keys in the environment cannot change, and only a prompt restart finds the missed writes in the backlog.
    return DENIED_WAIT_S if ROLE[0] in used else 0.0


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
