"""The Pod of a modeled server: crash loops, readiness and the endpoints of a Service.

`tests/redoubt_operator/world.py` calls these functions.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import Any

from redoubt_operator.model import names
from redoubt_operator.model.observation import Container, ContainerState, Pod, PodPhase, Role, Termination
from redoubt_operator.model.selector_tags import tag_labels
from testbed.data_plane.state import Host


def crash(host: Host, now_s: float) -> None:
    """Make the server crash at startup, and put its container into CrashLoopBackOff."""
    restarts = host.pod.container.restart_count + 1
    last = Termination(1, "Error", now_s, now_s)
    crashed = Container(ContainerState.WAITING, "CrashLoopBackOff", "", None, restarts, last)
    host.pod = replace(host.pod, container=crashed)
    host.down_for = min(2**restarts, 60)


def is_ready(host: Host) -> bool:
    """Return the result of the readiness probe: true for a master or a synced replica."""
    server = host.server
    if server is None or host.pod.phase is not PodPhase.RUNNING or host.pod.is_sidecar_unready:
        return False
    return server.leads or (server.role is Role.REPLICA and server.synced)


def endpoints(service: Mapping[str, Any], hosts: Iterable[Host]) -> frozenset[str]:
    """Return the UIDs of the Pods that a Service's EndpointSlices would list as ready."""
    takes_all = service["spec"].get("publishNotReadyAddresses", False)
    wanted = service["spec"]["selector"].items()
    return frozenset(
        host.pod.uid
        for host in hosts
        if host.pod.ip and (takes_all or is_ready(host)) and wanted <= labels_of(host.pod).items()
    )


def labels_of(pod: Pod) -> dict[str, str]:
    """Return the labels by which Services select a Pod."""
    current = {names.LABEL_SHARD: str(pod.shard), names.LABEL_SERIAL: str(pod.serial)}
    tags = tag_labels(pod.tags, "demo")
    return {names.LABEL_CLUSTER: "demo", names.LABEL_ROLE: pod.role_label, **current, **tags}
