"""Estimates the memory of each key prefix from a sample, for MEMORY PREFIXES and the metrics.

Keys have no owner, so a prefix is the closest substitute for a team. The metrics use only the prefixes of
`key-prefixes` and of the users' key patterns. The endpoint needs no password, so it must not reveal key
names, and clients must not be able to create time series by writing keys. Importing this module registers the
metrics, including the counters of `redoubt.data.keyspace.prefix_counters`.

The server knows the exact total. A sample that misses a few huge keys therefore shows as unattributed memory,
and a sample that hits a huge key is corrected.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from redoubt.data.keyspace.memory import usage_of, used_memory
from redoubt.data.keyspace.prefix_counters import PREFIX_CAUSES, prefix_index
from redoubt.reports import metrics
from redoubt.reports.key_sample import sample_keys
from redoubt.reports.metrics import Sample, counter, gauge, labels

if TYPE_CHECKING:
    from redoubt.data.keyspace.database import Keyspace
    from redoubt.state.server import ServerState

# A thousand keys take a few milliseconds, and find a prefix with 1% of the keys.
SAMPLES_DEFAULT: Final = 1000
SAMPLES_MAX: Final = 10_000
PREFIX_BYTES_MAX: Final = 128
# The metrics report the largest prefixes, and add the rest to OTHER.
SERIES_MAX: Final = 50
OTHER: Final = b"(other)"
UNATTRIBUTED: Final = b"(unattributed)"

_LITERAL_START: Final = re.compile(rb"[^*?\[\\]*")

MEMORY: Final = gauge(
    "redoubt_key_prefix_memory_bytes",
    "Estimated memory of the keys with each prefix of key-prefixes or of the ACL users' key patterns, in "
    "bytes. The label prefix is (other) for the remaining keys, and (unattributed) for memory that the "
    "sample misses.",
)
KEYS: Final = gauge(
    "redoubt_key_prefix_keys",
    "Estimated number of keys with each prefix of key-prefixes or of the ACL users' key patterns.",
)
HITS: Final = counter(
    "redoubt_key_prefix_hits_total", "Estimated number of hits for each prefix of key-prefixes."
)
MISSES: Final = counter(
    "redoubt_key_prefix_misses_total",
    "Estimated number of misses for each prefix of key-prefixes, by `cause`: evicted, expired or "
    "never_stored. The cause is unknown on a replica, and on a master whose hit ratio estimate is off.",
)
EVICTED: Final = counter(
    "redoubt_key_prefix_evicted_keys_total", "Estimated number of evictions for each prefix of key-prefixes."
)


class Usage:
    """The estimate for one prefix, or for the keys that one sampled key stands for."""

    def __init__(self, name: bytes, keys: float, size_bytes: float, samples: int) -> None:
        self.name = name
        self.keys = keys
        self.size_bytes = size_bytes
        self.samples = samples


class KeySample:
    """About `count` keys of all databases. If there are no more keys than that, the results are exact."""

    def __init__(self, keyspaces: list[Keyspace], count: int) -> None:
        self.key_count = sum([len(keyspace) for keyspace in keyspaces])
        self.total_bytes = used_memory(keyspaces)  # includes search indexes
        self.keys: list[Usage] = []
        passed = 0
        for keyspace in keyspaces:
            if len(keyspace):
                # Rounding the running sum keeps the bound for any number of small databases.
                before = count * passed // self.key_count
                passed += len(keyspace)
                self._add(keyspace, count * passed // self.key_count - before)
        self._remove_excess()

    def _add(self, keyspace: Keyspace, budget: int) -> None:
        sample: dict[bytes, float] = {}
        for key, weight in sample_keys(keyspace, budget):  # can repeat a key
            sample[key] = sample.get(key, 0.0) + weight
        weights = sum(sample.values(), 0.0)
        for key, weight in sample.items():
            value = keyspace.get(key)
            if value is not None:
                keys = weight * len(keyspace) / weights
                self.keys.append(
                    Usage(key[:PREFIX_BYTES_MAX], keys, keys * usage_of(keyspace, key, value), 1)
                )

    def _remove_excess(self) -> None:
        """Shrink an estimate above the exact total. The largest keys are the likely cause."""
        excess = self._estimated_bytes() - self.total_bytes
        for key in sorted(self.keys, key=_size_of, reverse=True):
            if excess <= 0:
                break
            removed = min(excess, key.size_bytes - key.size_bytes / max(key.keys, 1.0))
            key.size_bytes -= removed
            excess -= removed

    def unattributed_bytes(self) -> int:
        return max(self.total_bytes - round(self._estimated_bytes()), 0)

    def _estimated_bytes(self) -> float:
        return sum([key.size_bytes for key in self.keys], 0.0)

    def grouped(self, prefixes: list[bytes], count_max: int) -> list[Usage]:
        """Sum the keys by prefix, largest first. `prefixes` has one item for each key, which can be OTHER."""
        groups: dict[bytes, Usage] = {}
        for prefix, key in zip(prefixes, self.keys, strict=True):
            _merge(groups.setdefault(prefix, Usage(prefix, 0.0, 0.0, 0)), key)
        other = groups.pop(OTHER, Usage(OTHER, 0.0, 0.0, 0))
        ranked = sorted(groups.values(), key=_size_of, reverse=True)
        for usage in ranked[count_max:]:
            _merge(other, usage)
        return [*ranked[:count_max], other] if other.samples else ranked


def delimited_prefix(key: bytes, delimiter: bytes, depth: int) -> bytes:
    """Return a key up to its last delimiter among the first `depth`, or OTHER if the key has none."""
    rest = key.split(delimiter, depth)[-1]
    return key[: len(key) - len(rest)] or OTHER


def prefix_samples(state: ServerState) -> list[Sample]:
    """Return the metrics. Without any known prefix, no sample is needed."""
    known = _user_prefixes(state)
    counters = state.keyspaces[0].tracking.prefixes
    declared = [] if counters is None else counters.prefixes
    if not known and not declared:
        key_count = sum([len(keyspace) for keyspace in state.keyspaces])
        return [
            MEMORY.sample(used_memory(state.keyspaces), _label(OTHER)),
            KEYS.sample(key_count, _label(OTHER)),
        ]
    lengths = sorted({len(prefix) for prefix in known})
    sample = KeySample(state.keyspaces, SAMPLES_DEFAULT)
    samples = [MEMORY.sample(sample.unattributed_bytes(), _label(UNATTRIBUTED))]
    prefixes = []
    for key in sample.keys:
        index = prefix_index(declared, key.name)
        prefixes.append(declared[index] if index < len(declared) else _shortest(key.name, known, lengths))
    for usage in sample.grouped(prefixes, SERIES_MAX):
        samples.append(MEMORY.sample(round(usage.size_bytes), _label(usage.name)))
        samples.append(KEYS.sample(round(usage.keys), _label(usage.name)))
    return samples


def counter_samples(state: ServerState) -> list[Sample]:
    """Return the hits, misses and evictions of the declared prefixes."""
    counters = state.keyspaces[0].tracking.prefixes
    samples: list[Sample] = []
    if counters is not None:
        for index, prefix in enumerate([*counters.prefixes, OTHER]):
            label = _label(prefix)
            samples.append(HITS.sample(counters.hits.counts[index], label))
            samples.append(EVICTED.sample(counters.evictions.counts[index], label))
            for cause, count in zip(PREFIX_CAUSES, counters.misses[index], strict=True):
                samples.append(MISSES.sample(count, f'{label},cause="{cause}"'))
    return samples


def _user_prefixes(state: ServerState) -> set[bytes]:
    prefixes: set[bytes] = set()
    for user in state.users.by_name.values():
        for selector in user.selectors():
            for key in selector.keys:
                start = _LITERAL_START.match(key.pattern[:PREFIX_BYTES_MAX])
                if start is not None and start.group():
                    prefixes.add(start.group())
    return prefixes


def _shortest(key: bytes, known: set[bytes], lengths: list[int]) -> bytes:
    """Return the shortest known prefix of a key, so that a narrower pattern does not split a team's usage."""
    for length in lengths:
        if key[:length] in known:
            return key[:length]
    return OTHER


def _label(prefix: bytes) -> str:
    return labels([("prefix", prefix.decode("utf-8", "backslashreplace"))])


def _merge(total: Usage, part: Usage) -> None:
    total.keys += part.keys
    total.size_bytes += part.size_bytes
    total.samples += part.samples


def _size_of(usage: Usage) -> float:
    return usage.size_bytes


metrics.register(prefix_samples, [MEMORY, KEYS])
metrics.register(counter_samples, [HITS, MISSES, EVICTED])
