"""Keep all Nodes from the Node watch, so that a reconcile finds a free node without a request.

runtime/watches.py updates the pool, and the reconciler adds its Nodes to each observation.
"""

from typing import Final

from redoubt_operator.model.observation import Manifest
from redoubt_operator.model.pool_node import PoolNode, Taint
from redoubt_operator.observe import projection

STATE_TAINT_PREFIX: Final = "node.kubernetes.io/"


class NodePool:
    """The Nodes of the Kubernetes cluster. Empty if the operator may not watch Nodes."""

    def __init__(self) -> None:
        self._nodes: dict[str, PoolNode] = {}

    @property
    def nodes(self) -> tuple[PoolNode, ...]:
        return tuple(self._nodes.values())

    def update(self, manifest: Manifest, now_s: float, *, is_deleted: bool = False) -> None:
        """Handle an event of the watch."""
        host = projection.host_node(manifest)
        before = self._nodes.pop(host.name, None)
        if is_deleted:
            return
        taints = [
            Taint(one.get("key", ""), one.get("value", ""), one.get("effect", ""))
            for one in (manifest.get("spec") or {}).get("taints") or ()
            if one.get("effect") != "PreferNoSchedule"
        ]
        lasting = tuple(one for one in taints if not one.key.startswith(STATE_TAINT_PREFIX))
        is_open = host.is_ready and not host.is_cordoned and len(lasting) == len(taints)
        since_s = now_s if before is None or before.open_since_s is None else before.open_since_s
        labels = dict(manifest["metadata"].get("labels") or {})
        self._nodes[host.name] = PoolNode(host.name, labels, lasting, since_s if is_open else None)
