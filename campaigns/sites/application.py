"""An application outside both sites, whose redis-py cluster client knows only the first primary's address.

The client has the password and the TLS settings, and defaults otherwise. It increments a counter in each
shard, so that a lost or repeated write shows at once.
"""

from __future__ import annotations

import time
from typing import Final

from redis.cluster import RedisCluster

from devcluster.deployment import TIMEOUT_S, Deployment
from devcluster.workloads.shard_writer import Writer

PAUSE_S: Final = 0.002
# One key in each third of the slots.
KEYS: Final = ("application:{b}", "application:{c}", "application:{a}")


class Application(Writer):
    """Writes until it is stopped, or until the first wrong reply or exception."""

    def __init__(self, site: Deployment, address: str) -> None:
        super().__init__("application", "application", PAUSE_S)
        host, _, port = address.rpartition(":")
        self._site = site
        self._client = RedisCluster(host, int(port), password=site.password, **site.tls_options)
        self.counts = dict.fromkeys(KEYS, 0)
        self._longest_s = 0.0
        self.failure = ""

    def take_longest_wait_s(self) -> float:
        """Wait for a new write to every shard. Return the longest write since the previous call."""
        wanted = max(self.counts.values()) + 2
        self._site.wait_until(
            lambda: bool(self.failure) or min(self.counts.values()) >= wanted,
            TIMEOUT_S,
            "the application writes",
        )
        if self.failure:
            raise RuntimeError(self.failure)
        longest_s, self._longest_s = self._longest_s, 0.0
        return longest_s

    def run(self) -> None:
        try:
            while not self._stopping.wait(self._pause_s):
                for key in KEYS:
                    self._increment(key)
        except Exception as error:  # The main thread reports it.
            self.failure = f"{type(error).__name__}: {error}"
        finally:
            self._client.close()

    def _increment(self, key: str) -> None:
        began_s = time.monotonic()
        count = self._client.incr(key)
        self._longest_s = max(self._longest_s, time.monotonic() - began_s)
        if count != self.counts[key] + 1:
            raise ValueError(f"counted {count!r} after {self.counts[key]} writes to {key}")
        self.counts[key] += 1
