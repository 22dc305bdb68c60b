"""Keep the target's replicas in `import-mode`, for `follower.py`.

A replica needs the mode in case of a failover during the migration. A replica that keeps the mode after the
cutover would neither expire nor evict keys once it is promoted. A master lists only its connected replicas,
so this module remembers the others.
"""

from __future__ import annotations

import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from typing import Final, NamedTuple

from redoubt.follow.target_shards import replica_at
from redoubt.resp.replies import ErrorReply
from redoubt.toolkit.nodes import ClusterError
from redoubt.toolkit.options import ConnectionOptions
from redoubt.toolkit.transfer.connections import info_fields

RETRY_S: Final = 10.0
"""No write is applied while a frozen replica is being asked, so most rounds skip that replica."""
REMEMBERED_S: Final = 3600.0
"""A replica that has been away for longer was probably replaced."""


class _Importing(NamedTuple):
    run_id: str
    seen_s: float


class TargetReplicas:
    """The replicas on which this process has turned on `import-mode`."""

    def __init__(self, options: ConnectionOptions) -> None:
        self._options = options
        self._importing: dict[str, _Importing] = {}
        self._retry_s: dict[str, float] = {}

    def prepare(self, addresses: list[str]) -> dict[str, bool]:
        """Turn on `import-mode`. Return, for each replica that answers, whether it has the directive."""
        now_s, answers = time.monotonic(), {}
        self._retry_s = {address: at_s for address, at_s in self._retry_s.items() if at_s > now_s}
        self._importing = {
            address: one for address, one in self._importing.items() if now_s - one.seen_s < REMEMBERED_S
        }
        for address in addresses:
            try:
                if address not in self._retry_s:
                    answers[address] = self._turn_on(address)
            except ClusterError:
                self._retry_s[address] = time.monotonic() + RETRY_S
        return answers

    def release(self) -> list[str]:
        """Turn off `import-mode`. Return the addresses of the replicas that may still have it on."""
        addresses = sorted(self._importing)
        with ThreadPoolExecutor() as pool:
            results = list(pool.map(self._turn_off, addresses))
        return [address for address, is_off in zip(addresses, results, strict=True) if not is_off]

    def _turn_on(self, address: str) -> bool:
        node = replica_at(self._options, address)
        with closing(node.client):
            # Remember the replica first, because CONFIG SET can take effect and still time out.
            run_id = info_fields(node, "server").get("run_id", "")
            self._importing[address] = _Importing(run_id, time.monotonic())
            if isinstance(node.execute("CONFIG", "SET", "import-mode", "yes"), ErrorReply):
                del self._importing[address]
        return address in self._importing

    def _turn_off(self, address: str) -> bool:
        node = replica_at(self._options, address)
        try:
            with closing(node.client):
                # Another process at this address may be the target of another migration.
                if info_fields(node, "server").get("run_id", "") == self._importing[address].run_id:
                    node.execute_checked("CONFIG", "SET", "import-mode", "no")
        except ClusterError:
            return False
        return True
