"""Define the expected failures of a backup, a restore or a migration.

Each TransferError has a Reason and a message. The reason becomes the reason of a Kubernetes condition, and
decides whether a retry can help. The command line prints the error without a traceback.
"""

from __future__ import annotations

from enum import StrEnum
from typing import Final


class Reason(StrEnum):
    """The machine-readable category of a failure."""

    STORE_FULL = "StoreFull"
    STORE_FORBIDDEN = "StoreForbidden"
    STORE_UNREACHABLE = "StoreUnreachable"
    STORE_FAILED = "StoreFailed"
    SPOOL_FULL = "SpoolFull"
    BACKUP_MISSING = "BackupMissing"
    BACKUP_EXISTS = "BackupExists"
    BACKUP_DAMAGED = "BackupDamaged"
    WRONG_KEY = "WrongKey"
    SOURCE_UNAVAILABLE = "SourceUnavailable"
    SOURCE_FORBIDS = "SourceForbids"
    SLOTS_MOVE = "SlotsMove"
    TARGET_UNAVAILABLE = "TargetUnavailable"
    TARGET_NOT_EMPTY = "TargetNotEmpty"
    TARGET_REFUSES = "TargetRefuses"
    INVALID_OPTIONS = "InvalidOptions"
    TOO_FAR_BEHIND = "TooFarBehind"
    DATA_DIFFER = "DataDiffer"
    NOT_RUNNING = "NotRunning"


# A retry may succeed after these failures.
TEMPORARY_REASONS = frozenset(
    {
        Reason.STORE_UNREACHABLE,
        Reason.STORE_FAILED,
        Reason.SOURCE_UNAVAILABLE,
        Reason.SLOTS_MOVE,
        Reason.TARGET_UNAVAILABLE,
        Reason.TOO_FAR_BEHIND,
    }
)


EXIT_TEMPORARY: Final = 75
"""The exit code for a temporary failure (EX_TEMPFAIL)."""
EXIT_CODES: Final = (
    "Exit codes: 0 success, 1 permanent failure, 2 invalid command line, 75 temporary failure (try again)."
)


class TransferError(Exception):
    """An expected failure. The message says what happened, where, and what to do next."""

    def __init__(self, reason: Reason, text: str) -> None:
        super().__init__(text)
        self.reason = reason


class TargetFull(TransferError):
    """The target has refused a write for lack of memory."""
