"""Measure how long a shard had no serving master, for `lastFailover` and the metrics.

An outage starts when the connection to the serving master closes. If the connection stays open (a frozen
process, a lost host), the operator notices seconds later. The start then comes from the PING times in the
members' CLUSTER NODES, or else from the first reconcile that finds no serving master.

The outage ends at the first reconcile that finds a serving master again. Servers do not report the time of a
promotion, so an election that completed before the operator noticed is taken to last at most `ELECTED_S`.

If the same process turns out to be still serving, only the operator had lost contact, and the outage is
discarded. Times are Unix seconds.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from redoubt_operator.model.observation import (
    Member,
    MemberStatus,
    Observation,
    Outage,
    Phase,
    Pod,
    Role,
    Unknown,
)
from redoubt_operator.model.timers import NODE_TIMEOUT_MS

POLL_INTERVAL_S: Final = 0.1
# A longer outage is waiting for something slower than an election, so fast polling does not help.
POLL_DURATION_S: Final = 15.0
# From the first unanswered PING: the node timeout, and 1 s for the votes.
ELECTED_S: Final = NODE_TIMEOUT_MS / 1000 + 1


@dataclass(frozen=True, slots=True)
class _Serving:
    """The last known serving master of a shard."""

    pod_uid: str
    pod: str
    started_at_s: float
    uptime_s: float
    config_epoch: int
    node_id: str
    seen_at_s: float


class Outages:
    """The current or most recent outage of each shard of one cluster."""

    def __init__(self) -> None:
        self._serving: dict[int, _Serving] = {}
        self._outages: dict[int, Outage] = {}
        # When the connection to each serving master closed, until a master is observed again.
        self._ended: dict[int, float] = {}

    def all(self) -> tuple[Outage, ...]:
        """Return the outages, ordered by shard."""
        return tuple(self._outages[shard] for shard in sorted(self._outages))

    def requeue_s(self, now_s: float) -> float | None:
        """Return the delay until the next reconcile that a measurement needs, or None."""
        is_young = any(
            outage.ended_at_s is None and now_s - outage.began_at_s < POLL_DURATION_S
            for outage in self._outages.values()
        )
        return POLL_INTERVAL_S if is_young else None

    def is_serving(self, pod_uid: str) -> bool:
        """Return whether a Pod was a serving master when it was last observed."""
        return any(serving.pod_uid == pod_uid for serving in self._serving.values())

    def master_ids(self) -> dict[str, str]:
        """Return the node ID of each shard's last serving master, by Pod uid."""
        return {serving.pod_uid: serving.node_id for serving in self._serving.values()}

    def connection_closed(self, pod_uid: str, at_s: float) -> bool:
        """Record that the connection to a Pod closed. Return whether the Pod was a serving master."""
        for shard, serving in self._serving.items():
            if serving.pod_uid == pod_uid:
                self._ended.setdefault(shard, at_s)
                return True
        return False

    def update(self, seen: Observation, now_s: float) -> None:
        """Start and end outages according to an observation made at `now_s`."""
        if isinstance(seen.pods, Unknown):
            return
        self._drop_drained(seen, seen.pods)
        masters = _serving_masters(seen, seen.pods, now_s)
        for shard in sorted(set(self._serving) | set(masters)):
            found = masters.get(shard)
            if found is None or self._is_replaced(seen, shard, found):
                self._open(seen, shard, now_s)
            else:
                self._close(seen, shard, found, now_s)

    def _is_replaced(self, seen: Observation, shard: int, found: _Serving) -> bool:
        """Return whether a master precedes the last known one, which still exists but does not answer."""
        last = self._serving.get(shard)
        if last is None or last.config_epoch <= found.config_epoch:
            return False
        return any(one.pod_uid == last.pod_uid and isinstance(one.status, Unknown) for one in seen.members)

    def _drop_drained(self, seen: Observation, pods: tuple[Pod, ...]) -> None:
        """Forget masters that have migrated all their slots away. Their shards have no outage."""
        by_uid = {pod.uid: seen.member(pod) for pod in pods}
        for shard, serving in list(self._serving.items()):
            member = by_uid.get(serving.pod_uid)
            status = None if member is None or isinstance(member.status, Unknown) else member.status
            is_idle = status is not None and status.phase is Phase.ASSIGNED and status.role is Role.MASTER
            if is_idle and status is not None and status.slots == 0 and not status.loading:
                del self._serving[shard]
                self._ended.pop(shard, None)
                if shard in self._outages and self._outages[shard].ended_at_s is None:
                    del self._outages[shard]

    def _open(self, seen: Observation, shard: int, now_s: float) -> None:
        lasting, last = self._outages.get(shard), self._serving[shard]
        began_at_s, _ = _period(seen, last, self._ended.get(shard), now_s)
        if lasting is not None and lasting.ended_at_s is None:
            began_at_s = min(began_at_s, lasting.began_at_s)
        self._outages[shard] = Outage(
            shard, began_at_s, None, from_pod=last.pod, from_epoch=last.config_epoch
        )

    def _close(self, seen: Observation, shard: int, found: _Serving, now_s: float) -> None:
        before = self._serving.get(shard)
        self._serving[shard] = found
        closed_at_s = self._ended.pop(shard, None)
        lasting = self._outages.get(shard)
        is_open = lasting is not None and lasting.ended_at_s is None
        if before is None or _is_same_run(before, found):
            if is_open:
                del self._outages[shard]
            return
        began_at_s, ended_at_s = _period(seen, before, closed_at_s, now_s)
        if is_open:
            assert lasting is not None
            began_at_s = min(began_at_s, lasting.began_at_s)
            self._outages[shard] = Outage(shard, began_at_s, now_s, lasting.from_pod, found.pod)
        elif before.pod_uid != found.pod_uid or closed_at_s is not None:
            # The master changed between two observations. A switchover closes no connection beforehand.
            self._outages[shard] = Outage(shard, began_at_s, ended_at_s, before.pod, found.pod)


def _period(
    seen: Observation, master: _Serving, closed_at_s: float | None, now_s: float
) -> tuple[float, float]:
    """Return when a master failed, and when an unobserved election ended. Both default to `now_s`.

    The master failed between its last PONG to any member and the next PING. The operator's own observations
    limit the effect of a member's wrong clock.
    """
    if closed_at_s is not None:
        return closed_at_s, now_s
    views = (one.nodes for one in seen.members if not isinstance(one.nodes, Unknown))
    reports = [one for nodes in views for one in nodes if one.node_id == master.node_id]
    if not any(one.is_master and one.is_suspected for one in reports):
        return now_s, now_s
    pong_s = max(one.pong_received_s for one in reports)
    ping_s = min((one.ping_sent_s for one in reports if one.ping_sent_s >= pong_s > 0), default=None)
    if ping_s is None:
        return now_s, now_s
    pong_s, ping_s = max(pong_s, master.seen_at_s), max(ping_s, master.seen_at_s)
    return min((pong_s + ping_s) / 2, now_s), min(ping_s + ELECTED_S, now_s)


def _is_same_run(before: _Serving, found: _Serving) -> bool:
    """Return whether both are the same process.

    A restart moves the start time by at least the previous uptime. A slow observation also moves the
    computed start time, but only by its own delay.
    """
    tolerance_s = max(0.5, before.uptime_s / 2)
    return before.pod_uid == found.pod_uid and abs(before.started_at_s - found.started_at_s) < tolerance_s


def _serving_masters(seen: Observation, pods: tuple[Pod, ...], now_s: float) -> dict[int, _Serving]:
    masters: dict[int, _Serving] = {}
    for pod in pods:
        member = seen.member(pod)
        status = _serving_status(member)
        if pod.shard is None or status is None:
            continue
        other = masters.get(pod.shard)
        # Two masters may briefly claim the shard. The higher config epoch wins.
        if other is None or status.config_epoch > other.config_epoch:
            uptime_s = status.uptime_ms / 1000
            masters[pod.shard] = _Serving(
                pod.uid, pod.name, now_s - uptime_s, uptime_s, status.config_epoch, status.node_id, now_s
            )
    return masters


def _serving_status(member: Member | None) -> MemberStatus | None:
    if member is None or isinstance(member.status, Unknown):
        return None
    status = member.status
    return status if status.is_serving and not status.loading else None
