"""The record of an index that did not fit in memory.

`redoubt.search.service.backfill_memory` creates the record, and the emptied index keeps it until a retry.
"""

from __future__ import annotations

from typing import NamedTuple


class Failure(NamedTuple):
    """Why and when an index was emptied, and its size for each key of the database."""

    text: bytes
    failed_ms: int
    bytes_per_key: float
