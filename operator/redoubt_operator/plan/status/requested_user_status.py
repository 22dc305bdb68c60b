"""Compute the status of a RedoubtUser from the decision about its request.

runtime/user_controller.py writes the status. The conditions follow the kstatus conventions.
"""

from typing import Any

from redoubt_operator.model import names
from redoubt_operator.model.observation import Manifest
from redoubt_operator.model.timestamps import rfc3339
from redoubt_operator.model.user_requests import UserDecision, UserReason
from redoubt_operator.resource.user_limits import limits_status


def requested_user_status(resource: Manifest, decision: UserDecision, now_s: float) -> dict[str, Any]:
    """Return the complete status. An unchanged condition keeps its lastTransitionTime."""
    generation = resource["metadata"].get("generation", 0)
    previous = (resource.get("status") or {}).get("conditions") or ()
    since = {(one["type"], one["status"]): one["lastTransitionTime"] for one in previous}
    is_ready = decision.reason is UserReason.APPLIED
    # GitOps tools may apply a user before its cluster, and give up on a stalled resource.
    is_waiting = decision.reason in (UserReason.PENDING, UserReason.CLUSTER_NOT_FOUND)
    held = {"Ready": is_ready, "Reconciling": is_waiting, "Stalled": not is_ready and not is_waiting}
    conditions = [
        {
            "type": type_,
            "status": str(holds),
            "reason": str(decision.reason),
            "message": decision.message,
            "observedGeneration": generation,
            "lastTransitionTime": since.get((type_, str(holds)), rfc3339(now_s)),
        }
        for type_, holds in held.items()
    ]
    status = {"observedGeneration": generation, "message": decision.message, "conditions": conditions}
    if decision.rules is not None and decision.request.digest:
        status["username"] = decision.request.username
        status["secretName"] = names.user_secret_name(decision.request.name)
        status["acl"] = list(decision.rules)
        if decision.limits is not None and decision.limits.text:
            status["limits"] = limits_status(decision.limits)
    return status
