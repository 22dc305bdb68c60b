"""Compare a member with the layout that the spec asks for, without asking the operator."""

from __future__ import annotations

from redoubt.config.config import Config
from redoubt_operator.model.observation import Claim, Pod
from redoubt_operator.resource import quantity
from tests.sim.life.layout import Layout


def differences(layout: Layout, pod: Pod, claim: Claim | None, config: Config, sets_limit: bool) -> list[str]:
    """Return the fields of the layout that a running member does not have yet.

    `sets_limit` tells whether the Pod's manifest had a memory limit before the LimitRange applied.
    """
    is_autoscaled = layout.autoscaling != "off"
    if layout.memory == "none":
        has_limit = not sets_limit
    else:
        has_limit = pod.memory_limit_bytes == quantity.bytes_of(layout.memory)
    size_bytes = 0 if claim is None else quantity.bytes_of(claim.size_requested) or 0
    has = {
        "topology": bool(config.cluster_protocol) == (layout.topology == "Cluster"),
        "persistence": (config.appendonly == "yes") == (layout.persistence == "aof")
        and bool(config.save) == (layout.persistence != "none"),
        "durability": (config.synchronous_replicas > 0) == (layout.durability != "asynchronous"),
        "memory": is_autoscaled or has_limit,
        "volumes": (claim is None) == (layout.volumes == "none"),
        "size": claim is None or size_bytes >= (quantity.bytes_of(layout.size) or 0),
        "storageclass": claim is None or claim.class_name == layout.storageclass,
    }
    return [name for name, is_met in has.items() if not is_met]
