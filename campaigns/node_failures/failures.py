"""The faults of the campaign, and the time within which writes must return after each.

The long faults come last, because the operator then replaces the members on the failing node.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from campaigns.node_failures.layouts import VICTIM, Layout
from devcluster.faults import Faults

WITH_QUORUM_S: Final = 6.0
WITHOUT_QUORUM_S: Final = 8.0
WITHOUT_LEADER_S: Final = 12.0
SICK_MASTER_S: Final = 30.0
# Less than the node timeout: enough for a switchover and for kube-proxy, but not for a failover.
UNDISTURBED_S: Final = 2.5
# Kubernetes marks a node as unreachable after 50 s, and evicts its Pods 300 s later.
PAST_NOT_READY_S: Final = 75.0
PAST_EVICTION_S: Final = 420.0


@dataclass(frozen=True, slots=True)
class Failure:
    """One fault of the failing node. Without `limit_s`, the goal depends on the quorum."""

    name: str
    inject: Callable[[Faults], None]
    limit_s: float | None = None
    hold_s: float = 16.0
    hits_masters: bool = True
    hits_leader: bool = False
    needs_aof: bool = False
    stops_masters: bool = True  # If not, the masters must move, but only the pause counts.

    def goal_s(self, layout: Layout) -> float:
        return self.limit_s or (WITH_QUORUM_S if layout.keeps_quorum else WITHOUT_QUORUM_S)


def _power_off(faults: Faults) -> None:
    faults.lose_node(VICTIM)


def _cut_api(faults: Faults) -> None:
    faults.nodes.cut_api(VICTIM)


def _cut_link(faults: Faults) -> None:
    faults.nodes.cut_link(VICTIM)


FAILURES: Final = {
    one.name: one
    for one in (
        Failure("power-off", _power_off),
        Failure("link-cut", _cut_link),
        Failure("one-way-cut", lambda faults: faults.nodes.cut_link(VICTIM, is_one_way=True)),
        Failure("stalled-disk", lambda faults: faults.nodes.stall_disk(VICTIM), needs_aof=True),
        Failure("packet-loss", lambda faults: faults.nodes.lose_packets(VICTIM, 30), SICK_MASTER_S, 35),
        Failure("power-off-with-leader", _power_off, WITHOUT_LEADER_S, 22, hits_leader=True),
        Failure(
            "slow-disk", lambda faults: faults.nodes.slow_disk(VICTIM), SICK_MASTER_S, 35, needs_aof=True
        ),
        Failure("replica-link-cut", _cut_link, UNDISTURBED_S, hits_masters=False),
        Failure(
            "replica-off-with-leader", _power_off, UNDISTURBED_S, 22, hits_masters=False, hits_leader=True
        ),
        Failure("api-cut", _cut_api, UNDISTURBED_S, PAST_NOT_READY_S, stops_masters=False),
        Failure("long-api-cut", _cut_api, UNDISTURBED_S, PAST_EVICTION_S, stops_masters=False),
        Failure("long-power-off", _power_off, hold_s=PAST_EVICTION_S),
    )
}
