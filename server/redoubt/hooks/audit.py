"""The interface to the destination of the audit log, which keeps files and threads out of the core.

`redoubt.clients.audit` formats the records, and `redoubt.runtime.system.audit_file` implements the interface.
"""

from __future__ import annotations

from mypy_extensions import mypyc_attr


@mypyc_attr(allow_interpreted_subclasses=True)
class AuditSink:
    """Receives the lines of the audit log. The base class discards them."""

    def __init__(self) -> None:
        self.records = 0  # including the dropped records

    def write(self, line: bytes, is_urgent: bool) -> None:
        """Queue a line, or drop it. Never waits. Part of the queue is reserved for urgent lines."""

    def dropped_records(self) -> int:
        return 0

    def close(self) -> None:
        """Write the queued lines before the process exits."""
