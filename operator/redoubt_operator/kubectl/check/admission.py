"""Ask the API server about the Pods and the claims that a change would create. Nothing is stored.

A dry run returns an object as admitted, with the defaults of LimitRanges and the changes of webhooks. A
ResourceQuota answers for one object only, so the usage of several members is added up here.
Source: Kubernetes documentation, "Resource Quotas".
"""

from decimal import Decimal

from redoubt_operator.act.object_steps import makes_room
from redoubt_operator.kube.client import Kube
from redoubt_operator.kube.errors import ApiError
from redoubt_operator.kube.resources import CLAIMS, PODS, QUOTAS, Json, Resource
from redoubt_operator.model.names import CONTAINER
from redoubt_operator.model.observation import Manifest
from redoubt_operator.plan.core.messages import sentences
from redoubt_operator.plan.owned.api_errors import hint_for
from redoubt_operator.plan.prediction import Effect, Prediction
from redoubt_operator.plan.rollout.quota_usage import Usage, amount_of, pod_usage
from redoubt_operator.plan.rollout.surge_capacity import QUOTA_EXCEEDED
from redoubt_operator.resource import quantity


async def objection_to_members(kube: Kube, prediction: Prediction) -> tuple[Effect, str] | None:
    """Return how and why the new members would fail. Raises ApiError if one of them is rejected."""
    if prediction.new_pod is None:
        return None
    namespace = prediction.new_pod["metadata"]["namespace"]
    usage: Usage = {}
    try:
        pod = await _admitted(kube, PODS, prediction.new_pod)
    except ApiError as error:
        if prediction.added_members or QUOTA_EXCEEDED not in error.api_message:
            raise
        if prediction.needs_temporary_member:
            cause = f"The quota has no room for the temporary member that it needs: {error.api_message}"
            return _halted_update(cause)
        # A resize needs no room for another Pod.
        if prediction.replaced_pod and not await makes_room(kube, namespace, prediction.replaced_pod, error):
            cause = f"Removing Pod {prediction.replaced_pod} frees too little quota: {error.api_message}"
            return _halted_update(cause)
    else:
        if halt := prediction.judge_limit(_memory_limit_bytes(pod)):
            return Effect.HALTED_UPDATE if prediction.replaced_pod else Effect.REFUSAL, halt
        usage = pod_usage(pod)
    growth = dict(prediction.growth)
    if prediction.new_claim is not None:
        of_claim = claim_usage(await _admitted(kube, CLAIMS, prediction.new_claim))
        usage |= of_claim
        growth |= {name: prediction.first_claims * amount for name, amount in of_claim.items()}
    if prediction.added_members < 2 and not any(growth.values()):
        return None
    quotas = await kube.request("GET", QUOTAS, namespace)
    shortage = exceeded_quota(quotas["items"], usage, prediction.added_members, growth)
    return (Effect.REFUSAL, shortage) if shortage else None


def _halted_update(cause: str) -> tuple[Effect, str]:
    return Effect.HALTED_UPDATE, sentences("The rolling update would halt", cause, hint_for(cause, ""))


def claim_usage(claim: Json) -> Usage:
    """Return what a claim counts against a quota, in total and for its StorageClass."""
    size = amount_of(claim["spec"]["resources"]["requests"]["storage"])
    usage = {"persistentvolumeclaims": Decimal(1), "requests.storage": size}
    prefix = f"{claim['spec'].get('storageClassName')}.storageclass.storage.k8s.io/"
    of_class = {prefix + name: amount for name, amount in usage.items()}
    return {**usage, **of_class, "count/persistentvolumeclaims": Decimal(1)}


def exceeded_quota(quotas: list[Json], usage: Usage, count: int, growth: Usage) -> str:
    """Describe the first quota without room for `count` members and the growth. Scoped quotas are skipped."""
    for quota in quotas:
        status = quota.get("status") or {}
        is_scoped = quota["spec"].get("scopes") or quota["spec"].get("scopeSelector")
        for name, hard in () if is_scoped else (status.get("hard") or {}).items():
            used = (status.get("used") or {}).get(name, "0")
            added = count * usage.get(name, 0) + growth.get(name, 0)
            if added > 0 and amount_of(used) + added > amount_of(hard):
                subject = "the changed members" if growth.get(name) else f"{count} more members"
                return (
                    f"ResourceQuota {quota['metadata']['name']} has no room for {subject}: "
                    f"{name} is at {used} of {hard}. Raise the ResourceQuota."
                )
    return ""


async def _admitted(kube: Kube, resource: Resource, manifest: Manifest) -> Json:
    namespace = manifest["metadata"]["namespace"]
    return await kube.request("POST", resource, namespace, query=[("dryRun", "All")], body=manifest)


def _memory_limit_bytes(pod: Json) -> int | None:
    server = next(one for one in pod["spec"]["containers"] if one["name"] == CONTAINER)
    return quantity.bytes_of(((server.get("resources") or {}).get("limits") or {}).get("memory", ""))
