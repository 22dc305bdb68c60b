"""Send requests to a bucket, with time-bounded retries and create-only uploads.

One request uploads each object, so the object is stored whole or not at all and leaves no multipart
fragments. An upload asks the bucket not to overwrite (`If-None-Match`) and, on S3, carries the checksum
header that Object Lock requires. If a store refuses either header, the upload is repeated without that
header.

Every method can raise the library's errors, which `store.py` translates.
"""

from __future__ import annotations

import random
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Final

import obstore
from obstore.exceptions import AlreadyExistsError

from redoubt.backup.stores.buckets import Bucket, StoreOptions, open_buckets
from redoubt.backup.stores.errors import STORE_ERRORS, is_missing_object, is_transient, is_unsupported
from redoubt.backup.stores.objects import StoredObject

FIRST_PAUSE_S: Final = 0.1
PAUSE_S_MAX: Final = 5.0


class BucketClient:
    """The objects below one prefix of a bucket."""

    def __init__(self, options: StoreOptions) -> None:
        self._timeout_s = options.timeout_s
        buckets = open_buckets(options)
        self._bucket = buckets[-1]
        # The ways to upload, best first: a client, and whether the upload is create-only.
        self._ways = [(bucket, is_conditional) for bucket in buckets for is_conditional in (True, False)]

    def create(self, name: str, data: bytes) -> bool:
        """Upload an object. Return False if the name exists with other contents."""
        refusals: list[Exception] = []
        ways = self._ways
        for index, way in enumerate(ways):
            try:
                is_stored = self._retry(partial(self._upload, *way, name, data))
            except STORE_ERRORS as error:
                if not is_unsupported(error):
                    raise
                refusals.append(error)
            else:
                self._ways = ways[index:]
                return is_stored
        raise refusals[0]

    def get(self, name: str) -> bytes | None:
        """Download an object. Return None for a missing object."""
        return self._retry(partial(self._download, name))

    def children(self, directory: str) -> tuple[list[StoredObject], list[str]]:
        """Return the objects and the subdirectories directly in a directory."""
        found = self._retry(lambda: obstore.list_with_delimiter(self._bucket, directory or None))
        files = [StoredObject(one["path"], one["size"], one["last_modified"]) for one in found["objects"]]
        return files, [path.strip("/") for path in found["common_prefixes"]]

    def delete(self, name: str) -> None:
        """Delete an object. A missing object is not an error."""
        try:
            self._retry(lambda: obstore.delete(self._bucket, name))
        except STORE_ERRORS as error:
            if not is_missing_object(error):
                raise

    def _upload(self, bucket: Bucket, is_conditional: bool, name: str, data: bytes) -> bool:
        if not is_conditional and (existing := self._download(name)) is not None:
            return existing == data
        try:
            obstore.put(
                bucket, name, data, mode="create" if is_conditional else "overwrite", use_multipart=False
            )
        except STORE_ERRORS as error:
            if is_transient(error):
                raise
            # An earlier attempt may have succeeded although its reply was lost. An immutable bucket then
            # refuses this attempt with an error of its own choice.
            if isinstance(error, AlreadyExistsError):
                existing = self._download(name)
            else:
                existing = None
                with suppress(*STORE_ERRORS):
                    existing = self.get(name)
            if existing is None:
                raise
            return existing == data
        return True

    def _download(self, name: str) -> bytes | None:
        try:
            return bytes(obstore.get(self._bucket, name).bytes())
        except STORE_ERRORS as error:
            if is_missing_object(error):
                return None
            raise

    def _retry[Result](self, request: Callable[[], Result]) -> Result:
        """Repeat a request with exponential back-off until success or the timeout."""
        deadline_s, pause_s = time.monotonic() + self._timeout_s, FIRST_PAUSE_S
        while True:
            try:
                return request()
            except STORE_ERRORS as error:
                left_s = deadline_s - time.monotonic()
                if left_s <= 0 or not is_transient(error):
                    raise
            time.sleep(min(left_s, random.uniform(pause_s / 2, pause_s)))
            pause_s = min(2 * pause_s, PAUSE_S_MAX)
