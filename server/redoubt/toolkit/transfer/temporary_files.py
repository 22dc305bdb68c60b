"""Report a failure of the tools' temporary files, so that no server or store gets the blame.

Backups, restores and migrations keep replication streams, lists of keys and snapshots on the local disk.
"""

from __future__ import annotations

import os
import tempfile

from redoubt.toolkit.transfer.error_hints import FREE_TEMPORARY_SPACE
from redoubt.toolkit.transfer.errors import Reason, TransferError


def temporary_file_error(work: str, error: OSError, directory: str | None = None) -> TransferError:
    """Return the error for `work`, such as "list the keys". Without `directory`, the default is named."""
    # `tempfile.gettempdir` would write a probe file, which fails on a full disk.
    directory = directory or tempfile.tempdir or os.environ.get("TMPDIR", "/tmp")
    text = f"cannot {work} in the local directory {directory}: {error.strerror}. {FREE_TEMPORARY_SPACE}"
    return TransferError(Reason.SPOOL_FULL, text)
