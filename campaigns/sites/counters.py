"""A client that increments counters at whichever site accepts writes, and checks every reply.

Each reply must be the previous reply plus one. A lost write or a write that both sites accept therefore shows
at once. The counters are spread over all shards, and each counter's longest silence is recorded.
"""

from __future__ import annotations

import time
from collections.abc import Mapping
from typing import Any, Final

from redis.cluster import RedisCluster
from redis.exceptions import ReadOnlyError

from devcluster.workloads.shard_writer import Writer, tags_over_slots
from redoubt_operator.model.slots import SLOTS

PAUSE_S: Final = 0.002


def try_increment(client: RedisCluster, key: str) -> object:
    """Increment a key at its master, or return None if the site is read-only.

    The cluster client itself takes READONLY for a failover, and would retry for several seconds. The
    REDOUBT command makes a former primary refuse at once, instead of delaying and closing the connection.
    """
    node = client.get_node_from_key(key)
    assert node is not None and node.redis_connection is not None
    try:
        pipeline: Any = node.redis_connection.pipeline(transaction=False)
        return pipeline.execute_command("REDOUBT", "NOWAIT").incr(key).execute()[-1]
    except ReadOnlyError:
        return None


class Counters(Writer):
    """Writes until it is stopped, or until the first wrong reply or unexpected error."""

    def __init__(self, clients: Mapping[str, RedisCluster]) -> None:
        super().__init__("counters", "counter", PAUSE_S)
        self._clients = clients
        self.counts = {f"counter:{{{tag}}}": 0 for tag in tags_over_slots(list(range(SLOTS)))}
        # The site that took each counter's last write, and the time of that write.
        self.sites = dict.fromkeys(self.counts, next(iter(clients)))
        self._written_s = dict.fromkeys(self.counts, time.monotonic())
        self._longest_s = 0.0
        self.failure = ""

    def take_longest_pause_s(self) -> float:
        """Return the longest time without a write to some counter, since the previous call."""
        longest_s, self._longest_s = self._longest_s, 0.0
        return longest_s

    def are_at(self, site: str) -> bool:
        """Return whether a site takes the writes of every counter. Raise RuntimeError after a failure."""
        if self.failure:
            raise RuntimeError(self.failure)
        return set(self.sites.values()) == {site}

    def run(self) -> None:
        try:
            while not self._stopping.wait(self._pause_s):
                for key in self.counts:
                    self._increment(key)
        except Exception as error:  # The main thread reports it.
            self.failure = f"{type(error).__name__}: {error}"

    def _increment(self, key: str) -> None:
        for site in sorted(self._clients, key=lambda one: one != self.sites[key]):
            if (count := try_increment(self._clients[site], key)) is None:
                continue
            if count != self.counts[key] + 1:
                raise ValueError(f"site {site} counted {count!r} after {self.counts[key]} writes to {key}")
            now_s = time.monotonic()
            self._longest_s = max(self._longest_s, now_s - self._written_s[key])
            self.counts[key] += 1
            self.sites[key], self._written_s[key] = site, now_s
            return
