"""Find the servers that failed together with the leader, while a standby waits for the leader's Lease to end.

A new leader would otherwise wait a whole deadline for those servers in its first observation, and writes
wait for that observation. The standby changes nothing and sends no data. A server that answers again is
observed as usual.
"""

from __future__ import annotations

import asyncio
import errno
import logging
from typing import Final

from redoubt_operator.kube.client import Kube
from redoubt_operator.kube.errors import ApiError
from redoubt_operator.kube.resources import PODS, Json
from redoubt_operator.model.names import LABEL_APP, PORT_CLIENT
from redoubt_operator.runtime.leader_election import Election
from redoubt_operator.runtime.settings import Settings
from redoubt_operator.servers.connections import DEADLINE_S

log = logging.getLogger(__name__)

CHECK_S: Final = 0.5


class Takeover:
    """Acquires the Lease. `silent_uids` then has the server Pods that have just missed a deadline."""

    def __init__(self, settings: Settings, kube: Kube, election: Election) -> None:
        self._settings = settings
        self._kube = kube
        self._election = election
        self.silent_uids: frozenset[str] = frozenset()

    async def run(self) -> None:
        """Wait until this process holds the Lease."""
        probing = asyncio.create_task(self._probe_while_leader_is_late(), name="takeover")
        try:
            await self._election.acquire()
        finally:
            probing.cancel()

    async def _probe_while_leader_is_late(self) -> None:
        while True:
            pods = await self._servers_beside_leader() if self._election.is_holder_late else []
            results = await asyncio.gather(*(_is_silent(pod["status"]["podIP"]) for pod in pods))
            self.silent_uids = frozenset(
                pod["metadata"]["uid"] for pod, is_silent in zip(pods, results, strict=True) if is_silent
            )
            await asyncio.sleep(CHECK_S)

    async def _servers_beside_leader(self) -> list[Json]:
        """Return the server Pods on the leader's node that have an address."""
        pods: list[Json] = []
        try:
            leader = await self._kube.get(PODS, self._settings.namespace, self._election.holder)
            if leader is None or not (node := leader["spec"].get("nodeName")):
                return []
            query = [
                ("resourceVersion", "0"),  # The watch cache has an index of the Pods by node.
                ("labelSelector", f"{LABEL_APP}=redoubt"),
                ("fieldSelector", f"spec.nodeName={node}"),
            ]
            for namespace in self._settings.watch_namespaces or ("",):
                pods += (await self._kube.request("GET", PODS, namespace, query=query)).get("items") or ()
        except ApiError as error:
            log.debug("Cannot list the servers on the leader's node", extra={"error": str(error)})
        return [pod for pod in pods if (pod.get("status") or {}).get("podIP")]


async def _is_silent(ip: str) -> bool:
    """Return whether a server's host neither accepts nor refuses a connection."""
    try:
        async with asyncio.timeout(DEADLINE_S):
            _, writer = await asyncio.open_connection(ip, PORT_CLIENT)
    except OSError as error:
        return isinstance(error, TimeoutError) or error.errno == errno.EHOSTUNREACH
    writer.close()
    return False
