"""A client that writes to one shard through the Service, on a new connection each time.

An old connection would hide a Service without endpoints. The attempts overlap, so the result does not depend
on the client's timeout. Each write adds a number to a set, from which `lost` finds the missing writes.
"""

from __future__ import annotations

import asyncio
import itertools
import re
import ssl
import time
from dataclasses import dataclass
from typing import Final

from devcluster.deployment import CLIENT_PORT, Deployment
from devcluster.workloads.shard_writer import tags_over_slots

INTERVAL_S: Final = 0.25
ATTEMPT_TIMEOUT_S: Final = 2.0
REDIRECTS_MAX: Final = 3
ACKNOWLEDGED: Final = re.compile(rb"\+OK\r\n:1\r\n.* laddr=(\S+)", re.DOTALL)
MOVED: Final = re.compile(rb"-MOVED \d+ (\S+):\d+")
LAST_REPLY: Final = b"+PONG\r\n"


@dataclass(frozen=True, slots=True)
class Write:
    """An acknowledged write, with its time on the monotonic clock and the address of its Pod."""

    number: int
    at_s: float
    server: bytes


class Probe:
    """The writes to one shard in one round."""

    def __init__(self, deployment: Deployment, shard: int) -> None:
        self._deployment = deployment
        self.shard: Final = shard
        service = f"/api/v1/namespaces/{deployment.namespace}/services/{deployment.name}"
        self._service: str = deployment.platform.read(service)["spec"]["clusterIP"]
        first_slot = int(re.split("[-,]", deployment.status("shards")[shard]["slots"])[0])
        self._key = f"{{{tags_over_slots([first_slot])[0]}}}{time.time_ns()}"
        self._login = f"AUTH {deployment.username} {deployment.password}"
        self._tls = None
        if deployment.ca_file is not None:
            self._tls = ssl.create_default_context(cafile=deployment.ca_file)
            self._tls.check_hostname = False
        self.writes: Final[list[Write]] = []
        self.errors: Final[list[tuple[float, str]]] = []  # With the start of each failed attempt.

    async def run(self) -> None:
        """Write until cancelled."""
        async with asyncio.TaskGroup() as attempts:
            for number in itertools.count():
                attempts.create_task(self._attempt(number))
                await asyncio.sleep(INTERVAL_S)

    def replaced_after_s(self, since_s: float) -> float | None:
        """Return when a server other than the first one acknowledged a write, or None."""
        return next((one.at_s - since_s for one in self.writes if one.server != self.writes[0].server), None)

    def longest_pause_s(self, since_s: float, until_s: float) -> float:
        """Return the longest time without an acknowledged write."""
        times = [since_s, *(one.at_s for one in self.writes if since_s < one.at_s < until_s), until_s]
        return max(later - earlier for earlier, later in itertools.pairwise(times))

    def lost(self) -> int:
        """Count the acknowledged writes that the shard's master lacks."""
        with self._deployment.client(self._deployment.master_of(self.shard)["status"]["podIP"]) as client:
            kept = {int(one) for one in client.execute_command("SMEMBERS", self._key)}
        return sum(one.number not in kept for one in self.writes)

    async def _attempt(self, number: int) -> None:
        began_s, host = time.monotonic(), self._service
        try:
            async with asyncio.timeout(ATTEMPT_TIMEOUT_S):
                for _ in range(REDIRECTS_MAX):
                    replies = await self._write(host, number)
                    if not (moved := MOVED.search(replies)):
                        break
                    host = moved[1].decode()
        except (OSError, EOFError) as error:
            self.errors.append((began_s, type(error).__name__))
            return
        if found := ACKNOWLEDGED.match(replies):
            self.writes.append(Write(number, time.monotonic(), found[1]))
        else:
            self.errors.append((began_s, replies.removeprefix(b"+OK").split()[0].decode()))

    async def _write(self, host: str, number: int) -> bytes:
        reader, writer = await asyncio.open_connection(host, CLIENT_PORT, ssl=self._tls)
        try:
            writer.write(f"{self._login}\r\nSADD {self._key} {number}\r\nCLIENT INFO\r\nPING\r\n".encode())
            return await reader.readuntil(LAST_REPLY)
        finally:
            writer.transport.abort()
