"""Detect the promotion of a replica right after its master has died.

During an outage, the cluster is reconciled every 0.1 s. Clients of the Service that selects the master must
wait for the reconcile that relabels the Pods. To shorten that wait, this module polls only the affected
shard, 100 times a second, so that `main.py` can trigger the reconcile immediately.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection
from typing import Final

from redoubt_operator.model.observation import MemberStatus
from redoubt_operator.observe.members import status_of
from redoubt_operator.observe.outages import POLL_DURATION_S
from redoubt_operator.servers.connections import CommandRefused, ConnectionFailed, ConnectionPool

POLL_INTERVAL_S: Final = 0.01


async def wait_for_promotion(
    pool: ConnectionPool, members: Collection[str], within_s: float = POLL_DURATION_S
) -> bool:
    """Wait until one of these Pods, given by uid, is a serving master. Return False on timeout."""
    loop = asyncio.get_running_loop()
    ends_at_s = loop.time() + within_s
    while members and loop.time() < ends_at_s:
        answers = await asyncio.gather(*(_status(pool, uid) for uid in members))
        if any(one is not None and one.is_serving for one in answers):
            return True
        await asyncio.sleep(POLL_INTERVAL_S)
    return False


async def _status(pool: ConnectionPool, uid: str) -> MemberStatus | None:
    try:
        return status_of(await pool.existing(uid).call("REDOUBT", "STATUS"))
    except ConnectionFailed, CommandRefused, ValueError, TypeError:
        return None  # The next reconcile reports the failure.
