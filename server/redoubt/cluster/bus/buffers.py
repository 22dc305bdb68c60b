"""Keeps the buffers of the cluster bus within the hard memory limit.

Only Pub/Sub makes these buffers large. Its delivery is at most once, so a node gives up messages instead of
being killed. `redoubt.cluster.bus.transport` owns the links.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import Final

from redoubt.cluster.model.nodes import BusLink
from redoubt.cluster.wire.framing import PACKET_BYTES_MAX
from redoubt.hooks.memory import MemoryHolder
from redoubt.state.server import ServerState

log = logging.getLogger("redoubt")

WARNING_PAUSE_MS: Final = 1000


class BusBuffers(MemoryHolder):
    """The arriving and the unsent messages of all links."""

    def __init__(self, state: ServerState, links: Callable[[], list[BusLink]]) -> None:
        self._state = state
        self._links = links
        self._quiet_until_ms = 0

    def limit_input(self, link: BusLink) -> None:
        """Skip a large packet that is arriving, unless its rest and its decoded payload fit."""
        reader, state = link.reader, self._state
        if not reader.is_collecting() or state.memory.fits_growth(reader.missing_bytes + reader.large_bytes):
            return
        reader.skip_packet()
        state.statistics.limit_refusals += 1
        if state.now_ms >= self._quiet_until_ms:
            self._quiet_until_ms = state.now_ms + WARNING_PAUSE_MS
            log.warning(
                "Dropped a Pub/Sub message of %d bytes from %s, because it does not fit in the memory limit. "
                "Publish smaller messages, or raise the limit.",
                reader.large_bytes,
                link.peer,
            )

    def held_bytes(self) -> int:
        """Return the longest queue, because the links share their messages."""
        return max([0, *[link.unsent_bytes for link in self._backed_up()]])

    def shed(self, wanted_bytes: int) -> None:
        for link in self._backed_up():
            log.warning(
                "Closing the cluster bus link to %s, because its %d unsent bytes do not fit in the memory "
                "limit. Subscribers of that node miss these Pub/Sub messages.",
                link.peer,
                link.unsent_bytes,
            )
            self._state.close(link)

    def _backed_up(self) -> list[BusLink]:
        return [link for link in self._links() if link.unsent_bytes > PACKET_BYTES_MAX and not link.is_closed]
