"""The settings of one archiver, as `redoubt-backup archive` and `spec.archive` give them.

The defaults are in `redoubt.backup.arguments`.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

from redoubt.backup.archive.ownership import NO_OWNER, Owner
from redoubt.toolkit.options import ConnectionOptions


@dataclass(frozen=True, slots=True)
class Settings:
    """The source, intervals and retention of an archive."""

    source: str
    """The identity of the source. Retention never deletes the timelines of another identity."""
    addresses: list[str]
    login: ConnectionOptions
    upload_interval_s: float
    """The interval between checkpoints."""
    base_backup_interval_s: float
    """The interval between base backups."""
    retention_s: float
    prunes_unidentified: bool = False
    recipient: Any = None
    owner: Owner = NO_OWNER

    @property
    def encrypted_for(self) -> str:
        return "" if self.recipient is None else str(self.recipient)
