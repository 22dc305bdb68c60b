"""The metrics and INFO fields of the audit log, which show whether the log is complete.

CONFIG RESETSTAT does not reset the counters, so it cannot hide a loss. Importing this module registers them.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.reports import info, metrics
from redoubt.reports.metrics import Sample, counter

if TYPE_CHECKING:
    from redoubt.reports.info import Fields
    from redoubt.state.server import ServerState

RECORDS: Final = counter(
    "redoubt_audit_records_total", "Number of audit log records, including the dropped records."
)
DROPPED: Final = counter(
    "redoubt_audit_records_dropped_total",
    "Number of audit log records that were lost, because the queue was full or a write failed.",
)


def _samples(state: ServerState) -> list[Sample]:
    return [RECORDS.sample(state.audit.records), DROPPED.sample(state.audit.dropped_records())]


def _fields(state: ServerState) -> Fields:
    return [("audit_records", state.audit.records), ("audit_records_dropped", state.audit.dropped_records())]


metrics.register(_samples, [RECORDS, DROPPED])
info.register("stats", _fields)
