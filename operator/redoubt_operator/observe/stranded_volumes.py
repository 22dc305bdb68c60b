"""Find the pending Pods whose volume is pinned to a node that is deleted or out of service.

Local storage, such as local-path or TopoLVM, pins a PersistentVolume to one node through its node affinity.
The scheduler reports the conflict only in words, so this module reads the volume and the node. It sends
requests only for a Pod that has been unschedulable for a while. Without permission to read PersistentVolumes,
the result is empty.

A volume that is pinned to a zone is never stranded, because an autoscaler can add a node to an empty zone.
"""

from __future__ import annotations

import time
from collections.abc import Mapping
from contextlib import suppress
from typing import Final

from redoubt_operator.kube.client import Kube
from redoubt_operator.kube.errors import ApiError
from redoubt_operator.kube.resources import NODES, VOLUMES, Json
from redoubt_operator.model.observation import Claim, Pod, Seen, Unknown
from redoubt_operator.observe import projection

PENDING_S: Final = 10.0  # A kubelet that registers its Node again has done so by then.
VOLUMES_MAX: Final = 6  # Per reconcile. The others follow when these volumes have been replaced.
HOSTNAME: Final = "kubernetes.io/hostname"
NODE_NAME: Final = "metadata.name"


async def stranded_volumes(
    kube: Kube, pods: Seen[tuple[Pod, ...]], claims: Seen[tuple[Claim, ...]]
) -> Mapping[str, str]:
    """Return the name of the lost node for each stranded volume, by the uid of its claim."""
    if isinstance(pods, Unknown) or isinstance(claims, Unknown):
        return {}
    created_before_s = time.time() - PENDING_S
    wanted = {pod.claim for pod in pods if pod.unschedulable and pod.created_at_s < created_before_s}
    stranded = {}
    for claim in [one for one in claims if one.name in wanted and one.volume][:VOLUMES_MAX]:
        with suppress(ApiError):  # The blocker PodCannotStart then offers the manual remedy.
            if node := await _lost_node(kube, claim):
                stranded[claim.uid] = node
    return stranded


async def _lost_node(kube: Kube, claim: Claim) -> str:
    volume = await kube.get(VOLUMES, "", claim.volume) or {}
    affinity = ((volume.get("spec") or {}).get("nodeAffinity") or {}).get("required") or {}
    # The volume is usable on a node that matches any one of the terms.
    lost = ""
    for term in affinity.get("nodeSelectorTerms") or ():
        key, lost = _pin(term, claim.selected_node)
        if not lost or await _is_in_service(kube, key, lost):
            return ""
    return lost


def _pin(term: Json, selected_node: str) -> tuple[str, str]:
    """Return the key and the value by which a term selects a single node, or two empty strings.

    A CSI driver has its own key. Its value identifies a node if it equals the name that the scheduler chose.
    """
    for one in (*(term.get("matchFields") or ()), *(term.get("matchExpressions") or ())):
        values = one.get("values") or []
        if one.get("operator") != "In" or len(values) != 1:
            continue
        if one["key"] in (HOSTNAME, NODE_NAME) or values[0] == selected_node:
            return one["key"], values[0]
    return "", ""


async def _is_in_service(kube: Kube, key: str, value: str) -> bool:
    """Look for the node by name and by label. A restarted CSI driver may not have set its label yet."""
    named = await kube.get(NODES, "", value, is_live=True)
    labelled = [] if key == NODE_NAME else await kube.list_objects(NODES, "", {key: value}, is_live=True)
    return any(not projection.host_node(one).is_out_of_service for one in (named, *labelled) if one)
