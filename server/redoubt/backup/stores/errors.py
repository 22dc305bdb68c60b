"""Classify the errors of directories and buckets: the reason to report, and whether a retry can help.

The library (obstore) exposes the HTTP status and the store's error code only in the text of its exceptions.
That text also contains URLs and object names, so the patterns below match more than a bare number or word.
"""

from __future__ import annotations

import errno
import html
import re
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from obstore import exceptions

from redoubt.backup.stores.credentials import CHECK_BINDING
from redoubt.toolkit.transfer.error_hints import PASS_CA
from redoubt.toolkit.transfer.errors import Reason, TransferError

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
    "RequestTimeout",
    "IncompleteBody",
    "BadDigest",
    "XAmzContentChecksumMismatch",
    "OperationAborted",
    "ConditionalRequestConflict",
)
LOCKED: Final = re.compile(
    r"ImmutableDueTo|RetentionPolicyNotMet|protected by object lock|WORM protected", re.I
)
NETWORK: Final = re.compile(r"HTTP error: |error sending request|timed out|response body")
RESPONSE: Final = re.compile(r"status code: (\d{3}[^:\n]*):?(.*)", re.S)
# S3, Azure and Google's storage API answer in XML. Google's token service answers in JSON. Azure appends
# a request id and the time as further lines of the message.
MESSAGE: Final = re.compile(r'<Message>\s*([^<\n]*)|"(?:message|error_description)":\s*"((?:[^"\\]|\\.)*)"')
# The library names the cause of a network error only in the debug output that follows its message.
NETWORK_CAUSE: Final = re.compile(r'InvalidCertificate\(\s*(\w+)|(?:message|error): "([^"]+)"')
DETAIL_CHARS_MAX: Final = 160


class TokenError(Exception):
    """A token endpoint gave no credentials. The text imitates the library, which wraps this error."""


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
        problem, _, step = advice.partition(". ")
        raise TransferError(reason, f"{where}: {problem} ({_detail(error)}). {step}") from None


def _detail(error: Exception) -> str:
    """Reduce an error to a short line: for an HTTP response, its status, error code and message.

    The line has no URL, request ID or duration, so a repeated error gives the same text.
    """
    text, _, debug = str(error).partition("\n\nDebug source")
    if response := RESPONSE.search(text):
        status, body, code = response[1].strip(), response[2], _code(error)
        if found := MESSAGE.search(body):
            message = html.unescape(found[1] or found[2] or "")
        else:
            message = "" if "<" in body or "{" in body else body  # A proxy's HTML page says nothing more.
        text = ": ".join(filter(None, (f"HTTP {status}" + (f", {code}" if code else ""), message.strip())))
    elif isinstance(error, OSError) and error.strerror:
        text = error.strerror
    elif cause := NETWORK_CAUSE.search(debug):
        text = cause[1] or cause[2]
    else:
        text = text.rpartition(" - ")[2]  # The library puts the request and its duration first.
    text = " ".join(text.split()).rstrip(".")
    return text if len(text) <= DETAIL_CHARS_MAX else f"{text[: DETAIL_CHARS_MAX - 3]}..."


def _classify(error: Exception) -> tuple[Reason, str]:
    """Return the reason, and two sentences: the problem and the next step."""
    text, status = str(error), _status(error)
    if f"{TokenError.__name__}: " in text:
        if status in (408, 429) or status >= 500 or (not status and NETWORK.search(text)):
            return Reason.STORE_UNREACHABLE, "the token endpoint is unavailable. Check the network policies"
        return Reason.STORE_FORBIDDEN, f"the token endpoint gave no credentials. {CHECK_BINDING}"
    number = error.errno if isinstance(error, OSError) else None
    is_full = number is None and any(word in text for word in FULL)
    if is_full or status == 507 or number in (errno.ENOSPC, errno.EDQUOT):
        return Reason.STORE_FULL, "the store is full. Free space, or keep fewer backups"
    if number in (errno.EACCES, errno.EPERM, errno.EROFS):
        return Reason.STORE_FORBIDDEN, "access denied. Check the directory's permissions and mount options"
    if number == errno.ENOENT:
        return Reason.STORE_UNREACHABLE, "the directory no longer exists. Create or mount it"
    if LOCKED.search(text):
        return (
            Reason.STORE_FORBIDDEN,
            "the bucket's retention policy protects this object. Wait until the retention period ends",
        )
    if isinstance(error, DENIED) or status in (401, 403) or _code(error) in FORBIDDEN:
        return Reason.STORE_FORBIDDEN, "access denied. Check the credentials and their permissions"
    if status == 404 or isinstance(error, NOT_FOUND):
        return Reason.STORE_UNREACHABLE, "the bucket does not exist. Create it, or correct its name"
    if _is_untrusted(error):
        return Reason.STORE_UNREACHABLE, f"the store's TLS certificate is not trusted. {PASS_CA}"
    if not status and NETWORK.search(text):
        return Reason.STORE_UNREACHABLE, "the store is unreachable. Check the endpoint and the network"
    return Reason.STORE_FAILED, "the request failed. Check the store's health and settings"


def _is_untrusted(error: Exception) -> bool:
    return "InvalidCertificate(" in str(error)


def _status(error: Exception) -> int:
    found = STATUS.search(str(error))
    return int(found[1]) if found else 0


def _code(error: Exception) -> str:
    found = CODE.search(str(error))
    return found[1] if found else ""
