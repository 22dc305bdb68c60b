"""Counts the full syncs that end before their replica is online, and reports those that repeat.

A replica retries on its own, so without this report a sync could fail forever while each log line looks
harmless. `redoubt.replication.master` records the outcomes.
"""

from __future__ import annotations

import logging
from typing import Final

from redoubt.replication.peer import Peer

log = logging.getLogger("redoubt")

# The number of remembered addresses. Pods get new addresses, so old entries would pile up.
ADDRESSES_MAX: Final = 64


class FailedSyncs:
    """The failed full syncs of one server."""

    def __init__(self) -> None:
        self.total = 0
        # The failures since the last success, by IP address and announced port.
        self._in_a_row: dict[tuple[str, int], int] = {}

    def failed(self, peer: Peer) -> None:
        self.total += 1
        if len(self._in_a_row) >= ADDRESSES_MAX:
            self._in_a_row.clear()
        address = (peer.ip(), peer.port)
        count = self._in_a_row[address] = self._in_a_row.get(address, 0) + 1
        if count > 1:
            log.error(
                "The full sync of replica %s has failed %d times in a row. If this server disconnected the "
                "replica for its buffers, lower the write rate or raise the limit named above. Otherwise "
                "check the log of the replica.",
                peer.name(),
                count,
            )

    def succeeded(self, peer: Peer) -> None:
        self._in_a_row.pop((peer.ip(), peer.port), None)
