"""Read the Nodes on which the Pods of a cluster run.

The watch cache may lag. A Node therefore counts as deleted only after it has been missing for
`NODE_MISSING_S` and a live read has confirmed the deletion. Until then, the Node counts as not ready.
"""

from __future__ import annotations

import asyncio
import time
from dataclasses import replace
from typing import Final

from redoubt_operator.kube.client import Kube
from redoubt_operator.kube.resources import (
    NODES,
)
from redoubt_operator.model.names import (
    Key,
)
from redoubt_operator.model.observation import (
    NODES_NOT_WATCHED,
    HostNode,
    Pod,
    Seen,
    Unknown,
)
from redoubt_operator.observe import projection
from redoubt_operator.observe.node_claims import NodeClaims
from redoubt_operator.observe.objects import or_unknown

NODE_MISSING_S: Final = 40.0  # The Pod garbage collector waits equally long.


class NodeReader:
    """Reads Nodes for all clusters."""

    def __init__(self, kube: Kube, *, watch_nodes: bool) -> None:
        self._kube = kube
        self._claims = NodeClaims(kube)
        self._watch_nodes = watch_nodes
        # When each Node was first found missing, on the monotonic clock.
        self._missing_since: dict[Key, dict[str, float]] = {}

    def forget(self, key: Key) -> None:
        """Drop the state of a deleted cluster."""
        self._missing_since.pop(key, None)

    async def observe(
        self, key: Key, pods: Seen[tuple[Pod, ...]], zone_label: str
    ) -> Seen[tuple[HostNode, ...]]:
        """Return the Nodes of these Pods. A deleted Node is left out."""
        if not self._watch_nodes:
            return Unknown(NODES_NOT_WATCHED, time.time())
        if isinstance(pods, Unknown):
            return pods
        names = sorted({pod.node for pod in pods if pod.node})
        before = self._missing_since.get(key, {})
        missing = self._missing_since[key] = {}
        found = await asyncio.gather(*(or_unknown(self._kube.get(NODES, "", name)) for name in names))
        nodes = []
        for name, node in zip(names, found, strict=True):
            if node is None:
                missing[name] = before.get(name, time.monotonic())
                if time.monotonic() - missing[name] < NODE_MISSING_S:
                    nodes.append(HostNode(name, is_ready=False))
                    continue
                node = await or_unknown(self._kube.get(NODES, "", name, is_live=True))
            if isinstance(node, Unknown):
                return node
            if node is not None:
                is_drifted = await self._claims.is_drifted(node, time.monotonic())
                nodes.append(replace(projection.host_node(node, zone_label), is_drifted=is_drifted))
        return tuple(nodes)
