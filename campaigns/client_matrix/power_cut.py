"""The power cut of the matrix, which hits the master of shard 0 in every cluster at once.

The node stays off until all clients have been checked. After a reboot, its kernel would reset the old
connections, and so rescue a client that waits for TCP.
"""

from __future__ import annotations

import threading
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Final

from campaigns.node_failures.layouts import VICTIM, node_of, place_masters
from devcluster.deployment import TIMEOUT_S, Deployment

_power_switch: Final = threading.Lock()


@contextmanager
def masters_on_one_node(deployments: Sequence[Deployment]) -> Iterator[None]:
    """Move the masters to the node, and restart the node afterwards."""
    for one in deployments:
        place_masters(one, 1)
        one.wait_settled()
        one.wait_armed()
    try:
        yield
    finally:
        deployments[0].platform.faults.restore_node(VICTIM)
    for one in deployments:
        one.wait_settled()


def cut_power(deployment: Deployment) -> None:
    """Cut the power unless another cluster's event has done so, and wait for the failover."""
    others = [one["metadata"]["name"] for one in deployment.pods_of(0) if node_of(one) != VICTIM]
    with _power_switch:
        deployment.platform.faults.lose_node(VICTIM)
    deployment.wait_until(
        lambda: deployment.status("shards")[0].get("master") in others, TIMEOUT_S, "the failover"
    )
