"""The counts of a corpus that relevance scores depend on.

The coordinator of a sharded query adds up the statistics of all shards, and sends the sum with the query. A
document then has the same score on any shard and on a single server.
"""

from __future__ import annotations

from dataclasses import dataclass, field


@dataclass(slots=True)
class Statistics:
    """`total_length` is the weighted number of words. `holders` counts the documents of each expansion."""

    document_count: int = 0
    total_length: int = 0
    holders: dict[bytes, int] = field(default_factory=dict)

    def average_length(self) -> float:
        return self.total_length / max(self.document_count, 1)
