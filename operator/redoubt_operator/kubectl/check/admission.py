"""Ask the API server about the Pods and the claims that a change would create. Nothing is stored.

A dry run returns an object as admitted, with the defaults of LimitRanges and the changes of webhooks. A
ResourceQuota answers for one object only, so the usage of several members is added up here.
Source: Kubernetes documentation, "Resource Quotas".
"""

from collections import defaultdict
from decimal import Decimal

from redoubt_operator.kube.client import Kube
from redoubt_operator.kube.errors import ApiError
from redoubt_operator.kube.resources import CLAIMS, PODS, QUOTAS, Json, Resource
from redoubt_operator.model.names import CONTAINER
from redoubt_operator.model.observation import Manifest
from redoubt_operator.plan.prediction import Effect, Prediction
from redoubt_operator.plan.rollout.surge_capacity import QUOTA_EXCEEDED
from redoubt_operator.resource import quantity

Usage = dict[str, Decimal]


async def objection_to_members(kube: Kube, prediction: Prediction) -> tuple[Effect, str] | None:
    """Return how and why the new members would fail. Raises ApiError if one of them is rejected."""
    if prediction.new_pod is None:
        return None
    try:
        pod = await _admitted(kube, PODS, prediction.new_pod)
    except ApiError as error:
        if prediction.added_members or QUOTA_EXCEEDED not in error.api_message:
            raise
        return None  # A rolling update frees the quota of each Pod that it replaces.
    usage = pod_usage(pod)
    if prediction.new_claim is not None:
        usage |= claim_usage(await _admitted(kube, CLAIMS, prediction.new_claim))
    if halt := prediction.judge_limit(_memory_limit_bytes(pod)):
        return Effect.HALTED_UPDATE, halt
    if prediction.added_members < 2:
        return None
    quotas = await kube.request("GET", QUOTAS, prediction.new_pod["metadata"]["namespace"])
    shortage = exceeded_quota(quotas["items"], usage, prediction.added_members)
    return (Effect.REFUSAL, shortage) if shortage else None


def pod_usage(pod: Json) -> Usage:
    """Return what a Pod counts against a quota. Init containers that exit are left out."""
    usage: Usage = defaultdict(Decimal, {"pods": Decimal(1), "count/pods": Decimal(1)})
    sidecars = (
        one for one in pod["spec"].get("initContainers") or () if one.get("restartPolicy") == "Always"
    )
    for container in (*pod["spec"]["containers"], *sidecars):
        for kind in ("requests", "limits"):
            for name, value in ((container.get("resources") or {}).get(kind) or {}).items():
                usage[f"{kind}.{name}"] += _amount(value)
    return {**usage, "cpu": usage["requests.cpu"], "memory": usage["requests.memory"]}


def claim_usage(claim: Json) -> Usage:
    """Return what a claim counts against a quota, in total and for its StorageClass."""
    size = _amount(claim["spec"]["resources"]["requests"]["storage"])
    usage = {"persistentvolumeclaims": Decimal(1), "requests.storage": size}
    prefix = f"{claim['spec'].get('storageClassName')}.storageclass.storage.k8s.io/"
    of_class = {prefix + name: amount for name, amount in usage.items()}
    return {**usage, **of_class, "count/persistentvolumeclaims": Decimal(1)}


def exceeded_quota(quotas: list[Json], usage: Usage, count: int) -> str:
    """Describe the first quota that lacks the room for `count` members. Quotas with scopes are skipped."""
    for quota in quotas:
        status = quota.get("status") or {}
        is_scoped = quota["spec"].get("scopes") or quota["spec"].get("scopeSelector")
        for name, hard in () if is_scoped else (status.get("hard") or {}).items():
            used = (status.get("used") or {}).get(name, "0")
            if usage.get(name) and _amount(used) + count * usage[name] > _amount(hard):
                return (
                    f"ResourceQuota {quota['metadata']['name']} has no room for {count} more members: "
                    f"{name} is at {used} of {hard}. Raise the ResourceQuota."
                )
    return ""


async def _admitted(kube: Kube, resource: Resource, manifest: Manifest) -> Json:
    namespace = manifest["metadata"]["namespace"]
    return await kube.request("POST", resource, namespace, query=[("dryRun", "All")], body=manifest)


def _memory_limit_bytes(pod: Json) -> int | None:
    server = next(one for one in pod["spec"]["containers"] if one["name"] == CONTAINER)
    return quantity.bytes_of(((server.get("resources") or {}).get("limits") or {}).get("memory", ""))


def _amount(text: str) -> Decimal:
    return quantity.parse(text) or Decimal(0)
