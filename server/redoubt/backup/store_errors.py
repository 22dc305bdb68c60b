"""Classifies the errors of directories and buckets: the reason to report, and whether a retry can help.

The library (obstore) exposes the HTTP status and the store's error code only in the text of its exceptions.
That text also contains URLs and object names, so the patterns below match more than a bare number or word.
"""

from __future__ import annotations

import errno
import re
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from obstore import exceptions

from redoubt.backup.errors import Reason, TransferError

STORE_ERRORS: Final = (exceptions.BaseError, OSError, ValueError)
NOT_FOUND: Final = (exceptions.NotFoundError, FileNotFoundError)
DENIED: Final = (exceptions.PermissionDeniedError, exceptions.UnauthenticatedError, PermissionError)
STATUS: Final = re.compile(r"status code: (\d{3})")
CODE: Final = re.compile(r"<Code>(\w+)</Code>")
FULL: Final = ("QuotaExceeded", "InsufficientStorage", "No space left", "EntityTooLarge", "quota exceeded")
NO_BUCKET: Final = ("NoSuchBucket", "ContainerNotFound")
FORBIDDEN: Final = ("AccessDenied", "SignatureDoesNotMatch", "InvalidAccessKeyId", "ExpiredToken")
# S3 reports a stalled, corrupted or concurrent upload with status 400 or 409.
BROKEN_UPLOAD: Final = (
    "RequestTimeout", "IncompleteBody", "BadDigest", "XAmzContentChecksumMismatch", "OperationAborted",
    "ConditionalRequestConflict",
)  # fmt: skip
LOCKED: Final = re.compile(
    r"ImmutableDueTo|RetentionPolicyNotMet|protected by object lock|WORM protected", re.I
)
NETWORK: Final = re.compile(r"HTTP error: |error sending request|timed out|response body")
DETAIL_CHARS_MAX: Final = 400


def is_transient(error: Exception) -> bool:
    """Return whether the same request to a bucket may succeed later."""
    if _classify(error)[0] in (Reason.STORE_FULL, Reason.STORE_FORBIDDEN) or _is_untrusted(error):
        return False
    if status := _status(error):
        return status in (408, 429) or (status >= 500 and status != 501) or _code(error) in BROKEN_UPLOAD
    return bool(NETWORK.search(str(error)))


def is_unsupported(error: Exception) -> bool:
    """Return whether a bucket may have refused a request only because of an optional header."""
    is_refused = _status(error) in (400, 501) and _classify(error)[0] is Reason.STORE_FAILED
    return is_refused and not is_transient(error)


def is_missing_object(error: Exception) -> bool:
    """Return whether the bucket exists but the requested object does not."""
    return isinstance(error, NOT_FOUND) and _code(error) not in NO_BUCKET


@contextmanager
def translated(where: str) -> Iterator[None]:
    """Turn an error of the store into a TransferError that names the object and the next step."""
    try:
        yield
    except STORE_ERRORS as error:
        reason, advice = _classify(error)
        detail = " ".join(str(error).split("\n\nDebug source")[0].split())[:DETAIL_CHARS_MAX]
        raise TransferError(reason, f"{where}: {advice} ({detail})") from None


def _classify(error: Exception) -> tuple[Reason, str]:
    text, status = str(error), _status(error)
    number = error.errno if isinstance(error, OSError) else None
    is_full = number is None and any(word in text for word in FULL)
    if is_full or status == 507 or number in (errno.ENOSPC, errno.EDQUOT):
        return Reason.STORE_FULL, "the store is full: make room, or keep fewer backups"
    if number in (errno.EACCES, errno.EPERM, errno.EROFS):
        return Reason.STORE_FORBIDDEN, "access is denied: check the directory's permissions and mount options"
    if number == errno.ENOENT:
        return Reason.STORE_UNREACHABLE, "the directory no longer exists: create or mount it"
    if LOCKED.search(text):
        return (
            Reason.STORE_FORBIDDEN,
            "the bucket's retention policy protects this object: wait until it ends",
        )
    if isinstance(error, DENIED) or status in (401, 403) or _code(error) in FORBIDDEN:
        advice = "the store refuses these credentials: they need to read, write, list and delete"
        return Reason.STORE_FORBIDDEN, advice
    if status == 404 or isinstance(error, NOT_FOUND):
        return Reason.STORE_UNREACHABLE, "there is no such bucket: create it, or correct its name"
    if _is_untrusted(error):
        advice = "the store's TLS certificate is not trusted: check the endpoint, or pass its CA (--store-ca)"
        return Reason.STORE_UNREACHABLE, advice
    if not status and NETWORK.search(text):
        return Reason.STORE_UNREACHABLE, "the store does not answer: check the endpoint and the network"
    return Reason.STORE_FAILED, "the store failed"


def _is_untrusted(error: Exception) -> bool:
    return "InvalidCertificate(" in str(error)


def _status(error: Exception) -> int:
    found = STATUS.search(str(error))
    return int(found[1]) if found else 0


def _code(error: Exception) -> str:
    found = CODE.search(str(error))
    return found[1] if found else ""
