"""Find the Nodes that Karpenter wants to replace.

Karpenter taints a Node only if every PodDisruptionBudget already allows an eviction. Before that, only the
condition Drifted of the NodeClaim that owns the Node shows the intent. Other Nodes cost no request.
"""

from typing import Final

from redoubt_operator.kube.client import Kube
from redoubt_operator.kube.resources import NODE_CLAIMS
from redoubt_operator.model.observation import Manifest, Unknown
from redoubt_operator.observe.objects import or_unknown

REFRESH_S: Final = 60.0
FORGOTTEN_AFTER_S: Final = 3600.0


class NodeClaims:
    """The answers for all clusters, so that the clusters on a Node share one request."""

    def __init__(self, kube: Kube) -> None:
        self._kube = kube
        self._known: dict[str, tuple[float, bool]] = {}

    async def is_drifted(self, node: Manifest, now_s: float) -> bool:
        """Return whether a Node has drifted. After a failed request, the previous answer stands."""
        owners = node["metadata"].get("ownerReferences") or ()
        name = next((one["name"] for one in owners if one.get("kind") == NODE_CLAIMS.kind), None)
        if name is None:
            return False
        due_s, is_drifted = self._known.get(name, (now_s, False))
        if now_s < due_s:
            return is_drifted
        claim = await or_unknown(self._kube.get(NODE_CLAIMS, "", name, is_live=True))
        if not isinstance(claim, Unknown):
            conditions = ((claim or {}).get("status") or {}).get("conditions") or ()
            is_drifted = any(
                (one.get("type"), one.get("status")) == ("Drifted", "True") for one in conditions
            )
        self._known = {key: one for key, one in self._known.items() if now_s - one[0] < FORGOTTEN_AFTER_S}
        self._known[name] = (now_s + REFRESH_S, is_drifted)
        return is_drifted
