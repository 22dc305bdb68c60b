"""Ask the API server how it would admit a new member, for member_proof.py and small_members.py.

The state is in memory only. A new leader asks again after its first plan.
"""

from __future__ import annotations

import logging
import math
from typing import Final

from redoubt_operator.kube.client import Kube
from redoubt_operator.kube.errors import ApiError
from redoubt_operator.kube.resources import LIMIT_RANGES, PODS
from redoubt_operator.model.names import ANNOTATION_REVISION
from redoubt_operator.model.observation import NO_ADMISSION, Admission, Manifest, Unknown
from redoubt_operator.observe import projection
from redoubt_operator.resource import quantity

log = logging.getLogger(__name__)

# A halted update reconciles every second, and each dry run calls the namespace's webhooks.
INTERVAL_S: Final = 4.0


class DryRuns:
    """The latest answer for one cluster."""

    def __init__(self) -> None:
        self.admission: Admission | Unknown | None = None
        self._answer: Admission | None = None  # The latest that came from a dry run.
        self._asked_at_s = -math.inf
        self._pod: Manifest | None = None

    async def repeat(self, kube: Kube, now_s: float) -> None:
        """Ask again before the first plan of a new spec.

        A pipeline acts on the first verdict, and its release may also have corrected the LimitRange.
        """
        self._asked_at_s = -math.inf
        await self.refresh(kube, self._pod, now_s)

    async def refresh(self, kube: Kube, pod: Manifest | None, now_s: float) -> None:
        """Submit the Pod of `Plan.dry_run`, or forget the answer if the plan has no such Pod.

        A full quota refuses the dry run, so the default of a LimitRange then stands in for the answer.
        Without one, an answer for the same revision stays, because the replacement may have filled the quota.
        """
        self._pod = pod
        if pod is None:
            self.admission, self._asked_at_s = None, -math.inf
            return
        if now_s - self._asked_at_s < INTERVAL_S:
            return
        self._asked_at_s = now_s
        metadata = dict(pod["metadata"])
        metadata["generateName"] = f"{metadata.pop('name')}-"  # The small member still has the name.
        body, query = {**pod, "metadata": metadata}, [("dryRun", "All")]
        try:
            answer = await kube.request("POST", PODS, metadata["namespace"], query=query, body=body)
        except ApiError as error:
            log.debug("The dry run of a new member failed: %s", error)
            before, revision = self.admission, metadata["annotations"][ANNOTATION_REVISION]
            if default_bytes := await _default_limit_bytes(kube, metadata["namespace"]):
                self.admission = Admission(revision, default_bytes)
            else:
                is_kept = (
                    isinstance(before, Admission) and before.revision == revision and before is self._answer
                )
                self.admission = before if is_kept else NO_ADMISSION
            return
        admitted = projection.pod(answer)
        self.admission = self._answer = Admission(admitted.revision, admitted.memory_limit_bytes)


async def _default_limit_bytes(kube: Kube, namespace: str) -> int | None:
    try:
        ranges = await kube.list_objects(LIMIT_RANGES, namespace, {})
    except ApiError:
        return None
    limits = (limit for one in ranges for limit in one["spec"].get("limits") or ())
    texts = (limit.get("default", {}).get("memory") for limit in limits if limit["type"] == "Container")
    return min(filter(None, map(quantity.bytes_of, filter(None, texts))), default=None)
