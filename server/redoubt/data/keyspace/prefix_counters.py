"""Counts the hits, misses and evictions of each prefix in the directive `key-prefixes`.

Matching every key would cost a tenth of a pipelined GET. The first events of each tick are therefore matched
one by one, and later events at growing random distances. The totals are exact, and so are the counts of a
quiet server. The miniature caches supply the causes of misses.
"""

from __future__ import annotations

from random import Random
from typing import Final

from mypy_extensions import i64

from redoubt.data.keyspace.miss_causes import CAUSES, MissCauses
from redoubt.data.native.buckets.miniatures import Miniatures

EXACT_EVENTS_PER_TICK: Final = 100
# A replica and a server that does not evict have no miniatures, and so no causes.
PREFIX_CAUSES: Final = [*CAUSES, "unknown"]


class EventCounts:
    """The events of one kind for each prefix. The last count is that of all other keys."""

    def __init__(self, prefixes: list[bytes]) -> None:
        self.counts = [0] * (len(prefixes) + 1)
        self._prefixes = prefixes
        # Eviction draws from the server's generator, and counting must not change its victims.
        self._draw = Random(0).random
        self._matched = 0
        # The prefix of the latest matched key also gets the events that are skipped after that key.
        self._index = 0
        self._skipped: i64 = 0
        self._skipped_max: i64 = 0

    def add(self, key: bytes) -> None:
        if self._skipped < self._skipped_max:
            self._skipped += 1
        else:
            self._match(key)

    def tick(self) -> None:
        self.counts[self._index] += int(self._skipped)
        self._skipped = 0
        self._skipped_max = 0
        self._matched = 0

    def _match(self, key: bytes) -> None:
        self.counts[self._index] += int(self._skipped)
        self._skipped = 0
        self._index = prefix_index(self._prefixes, key)
        self.counts[self._index] += 1
        self._matched += 1
        if self._matched > EXACT_EVENTS_PER_TICK:
            self._skipped_max = int(self._draw() * 8 * (self._matched - EXACT_EVENTS_PER_TICK))


class PrefixCounters:
    """The counters of one server, since the directive last changed."""

    def __init__(self, prefixes: list[bytes]) -> None:
        self.prefixes = sorted(set(prefixes), reverse=True)  # A prefix follows its extensions.
        self.hits = EventCounts(self.prefixes)
        self.evictions = EventCounts(self.prefixes)
        # For each prefix, the misses for each of PREFIX_CAUSES.
        self.misses = [[0] * len(PREFIX_CAUSES) for _ in self.hits.counts]
        self.new_misses = EventCounts(self.prefixes)
        self._causes = [MissCauses() for _ in self.hits.counts]

    def tick(self, miniatures: Miniatures | None) -> None:
        """Bring all counts up to date."""
        if miniatures is not None:
            self._take_causes(miniatures)
        for events in (self.hits, self.evictions, self.new_misses):
            events.tick()
        for index, count in enumerate(self.new_misses.counts):
            if miniatures is None:
                self.misses[index][-1] += count
            elif count:
                for cause, part in enumerate(self._causes[index].divide(count, miniatures.rate())):
                    self.misses[index][cause] += part
        self.new_misses.counts = [0] * len(self.misses)

    def _take_causes(self, miniatures: Miniatures) -> None:
        weight = 1 / miniatures.rate()
        for key, cause in miniatures.missed_keys or []:
            causes = self._causes[prefix_index(self.prefixes, key)]
            if CAUSES[cause] == "evicted":
                causes.evicted += weight
            else:
                causes.expired += weight
        miniatures.missed_keys = []


def prefix_index(prefixes: list[bytes], key: bytes) -> int:
    """Return the index of the first prefix of a key, or the length of the list."""
    for index, prefix in enumerate(prefixes):
        if key.startswith(prefix):
            return index
    return len(prefixes)
