"""Poll every master, and trigger a reconcile when a master falls silent or stops serving.

A failed node closes no connection, and Kubernetes reports nothing for 50 seconds. The next scrape would come
too late for the Service to follow the election. The same holds for a switchover that the servers start.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from typing import Final

from redoubt_operator.observe.members import status_of
from redoubt_operator.servers.connections import DEADLINE_S, ConnectionFailed, ConnectionPool

INTERVAL_S: Final = 0.5
# More masters take turns, which limits the cost to a few percent of a CPU core.
POLLED_AT_ONCE_MAX: Final = 50


class Heartbeats:
    """Polls the Pods whose uids `masters` returns, and passes the uid of a changed master to `on_change`."""

    def __init__(
        self, pool: ConnectionPool, masters: Callable[[], Sequence[str]], on_change: Callable[[str], None]
    ) -> None:
        self._pool = pool
        self._masters = masters
        self._on_change = on_change
        self._unwell: set[str] = set()

    async def run(self) -> None:
        """Poll until cancelled."""
        while True:
            await self.poll_all()

    async def poll_all(self) -> None:
        """Poll each master once."""
        uids = self._masters()
        self._unwell.intersection_update(uids)
        for first in range(0, max(1, len(uids)), POLLED_AT_ONCE_MAX):
            polls = map(self._poll, uids[first : first + POLLED_AT_ONCE_MAX])
            await asyncio.gather(asyncio.sleep(INTERVAL_S), *polls)

    async def _poll(self, uid: str) -> None:
        is_well = await self._is_well(uid)
        if is_well == (uid in self._unwell):
            self._unwell ^= {uid}
            self._on_change(uid)

    async def _is_well(self, uid: str) -> bool:
        try:
            # Unlike `call`, this leaves the connection open after a timeout. A switchover may be using it.
            async with asyncio.timeout(DEADLINE_S):
                status = status_of(await self._pool.existing(uid).send("REDOUBT", "STATUS"))
        except (ConnectionFailed, TimeoutError, ValueError, TypeError):
            return False
        return status.is_serving and status.cluster_ok
