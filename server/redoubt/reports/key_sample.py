"""A bounded random sample of the keys of one database, for reports that must not visit every key.

`redoubt.reports.key_sizes` and `key_prefixes` use the sample. Buckets differ in size, so keys have weights.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from redoubt.data.keyspace.database import Keyspace

# Neighbors in a bucket are unrelated keys, and are cheaper to reach than further buckets.
KEYS_PER_BUCKET: Final = 8


def sample_keys(keyspace: Keyspace, budget: int) -> list[tuple[bytes, float]]:
    """Return about `budget` keys, each with a weight in proportion to the keys that it stands for."""
    if len(keyspace) <= budget:
        return [(key, 1.0) for key in keyspace.all_keys()]
    sample: list[tuple[bytes, float]] = []
    for _ in range(budget):
        values = keyspace.random_bucket().values
        fill = len(values)
        taken = min(fill, KEYS_PER_BUCKET)
        first = int(keyspace.random.random() * fill)
        for at in range(first, first + taken):
            sample.append((values.key_at(at % fill), fill / taken))
        if len(sample) >= budget:
            break
    return sample
