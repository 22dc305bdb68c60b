"""What Kubernetes does about a machine that stays powered off.

The Node stops being ready after 50 s, and its Pods are evicted 5 minutes later. Few runs last so long, so a
step brings both forward. An evicted Pod stays terminating until its machine returns.
"""

from __future__ import annotations

from dataclasses import replace

from tests.sim.kubernetes import GRACE_MS
from tests.sim.life.disturbances import Disturbance
from tests.sim.life.life import Life
from tests.sim.life.script import Step


def mark_not_ready(life: Life, step: Step) -> None:
    """Mark the Nodes of all powered-off machines. With `evict=yes`, also evict their Pods."""
    cluster, now_s = life.cluster, life.world.now_ms / 1000
    for fault in _outages(life):
        _set_ready(life, fault.machines, is_ready=False)
        fault.on_end = lambda: _notice_returns(life)
    for placed in cluster.pods_on(cluster.unready) if step.word("evict") else ():
        if not placed.pod.is_terminating:
            placed.pod = replace(placed.pod, deleting_since_s=now_s, grace_period_s=GRACE_MS // 1000)


def _outages(life: Life) -> list[Disturbance]:
    return [one for one in life.disturbances.active() if one.step.name == "power-off"]


def _notice_returns(life: Life) -> None:
    cluster = life.cluster
    returned = cluster.unready.difference(*(one.machines for one in _outages(life)))
    for fault in _outages(life):  # A later outage may keep a marked machine off.
        fault.on_end = lambda: _notice_returns(life)
    cluster.unready -= returned & cluster.removed
    returned -= cluster.removed
    _set_ready(life, returned, is_ready=True)
    for placed in cluster.pods_on(returned):
        if placed.pod.is_terminating:
            cluster.kubernetes.delete(placed.pod.name, 0)


def _set_ready(life: Life, machines: set[str], *, is_ready: bool) -> None:
    cluster, kubernetes = life.cluster, life.cluster.kubernetes
    for name in machines & kubernetes.nodes.keys():
        kubernetes.nodes[name] = replace(kubernetes.nodes[name], is_ready=is_ready)
    cluster.unready = cluster.unready - machines if is_ready else cluster.unready | machines
    kubernetes.changes += 1
