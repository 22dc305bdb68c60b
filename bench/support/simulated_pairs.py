"""Add zones and leases to the simulated fleet, for clusters of one master and one replica.

Each member is the only witness of the other. When one member falls silent, the other follows the timers of
the real server: it notifies the operator, loses its lease, and reports the end of the silent member's lease.
"""

from __future__ import annotations

import asyncio
import math
import time
from dataclasses import replace
from random import Random

from bench.support.simulated_fleet import Cluster, Fleet, Member
from redoubt.config.safety_timers import NODE_TIMEOUT_MS, RENEW_MS, REVOKED_MS, WITNESS_LEASE_MS
from redoubt_operator.model.observation import KnownNode, MemberStatus
from testbed.data_plane.model import Refusal
from testbed.data_plane.state import Host


class PairMember(Member):
    """A member with a lease. Times are on the monotonic clock."""

    def __init__(self, fleet: Fleet, cluster: Cluster, host: Host) -> None:
        super().__init__(fleet, cluster, host)
        self._version = 0
        self._witness_ids: list[str] = []
        self._excluded_ids: list[str] = []
        self._answered_s = math.inf  # The last PONG of a peer that has fallen silent.
        self.independent_s = math.inf  # Since when this member serves without that peer.

    @property
    def is_armed(self) -> bool:
        return bool(self._witness_ids)

    @property
    def lease_end_s(self) -> float:
        return self._answered_s + WITNESS_LEASE_MS / 1000

    def power_off(self) -> None:
        self.is_silent = True
        self._host.server = None

    def lose_peer(self, answered_s: float) -> None:
        self._answered_s = answered_s
        notice_s = answered_s + 2 * RENEW_MS / 1000
        asyncio.get_running_loop().call_later(notice_s - time.monotonic() + 0.01, self.notify)

    def status(self) -> MemberStatus:
        silent_ms = self._silent_ms()
        unanswered_ms = silent_ms - RENEW_MS
        unanswered = [f"{one}:{unanswered_ms}" for one in self.server.lines if unanswered_ms >= RENEW_MS]
        revoked = ",".join(self._excluded_ids) if silent_ms > REVOKED_MS else ""
        replicas = [one for one in self._cluster.plane.synced(0) if self.server.is_serving]
        return replace(
            super().status(),
            in_sync_replicas=len(replicas),
            in_sync_ids=",".join(one.disk.node_id for one in replicas),
            witnesses_version=self._version,
            witnesses=",".join(self._witness_ids),
            revoked=revoked,
            attested=revoked,
            lease_expired=self.is_armed and silent_ms > WITNESS_LEASE_MS,
            unanswered=",".join(unanswered),
        )

    def nodes(self) -> tuple[KnownNode, ...]:
        myself, *peers = super().nodes()
        return (myself, *map(self._with_silence, peers))

    def _with_silence(self, peer: KnownNode) -> KnownNode:
        silent_ms = self._silent_ms()
        if silent_ms < RENEW_MS:
            return replace(peer, flags=peer.flags[:1], is_connected=True)
        pong_s = time.time() - silent_ms / 1000
        flags = (peer.flags[0], "fail?") if silent_ms > RENEW_MS + NODE_TIMEOUT_MS else peer.flags[:1]
        return replace(peer, flags=flags, ping_sent_s=pong_s + RENEW_MS / 1000, pong_received_s=pong_s)

    def _silent_ms(self) -> int:
        return int(max(time.monotonic() - self._answered_s, 0) * 1000)

    def execute(self, words: list[str]) -> None:
        match words:
            case ["REDOUBT", "WITNESSES", version, _, *ids]:
                if int(version) < self._version:
                    raise Refusal("STALE")
                split = ids.index("EXCLUDE") if "EXCLUDE" in ids else len(ids)
                self._version, self._witness_ids, self._excluded_ids = (
                    int(version),
                    ids[:split],
                    ids[split + 1 :],
                )
            case ["REDOUBT", "ROLE", "master", epoch, lease, "TIE-BREAK", version]:
                if int(version) != self._version or not self.status().revoked:
                    raise Refusal("STALE")
                super().execute(["REDOUBT", "ROLE", "master", epoch, lease])
                asyncio.get_running_loop().call_soon(self.notify)
            case _:
                super().execute(words)
        if self._silent_ms() and self.server.is_serving and not self.is_armed:
            self.independent_s = min(self.independent_s, time.monotonic())


class PairFleet(Fleet):
    """A fleet with one node in each zone."""

    member_type = PairMember

    def pairs(self) -> dict[int, list[PairMember]]:
        """Return the members of each cluster."""
        return {
            number: [one for one in cluster.members.values() if isinstance(one, PairMember)]
            for number, cluster in self.clusters.items()
        }

    def fail(self, node: str) -> dict[int, PairMember]:
        """Power a node off. Return the surviving member of each cluster that had a member there."""
        random, now_s = Random(0), time.monotonic()
        survivors = {}
        for number, members in self.pairs().items():
            for member, peer in (members, members[::-1]):
                if member.pod.node == node:
                    member.power_off()
                    peer.lose_peer(now_s - random.uniform(0, RENEW_MS / 1000))
                    survivors[number] = peer
        return survivors
