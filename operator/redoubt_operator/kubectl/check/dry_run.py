"""Ask the API server what a RedoubtCluster would be after a manifest is applied. Nothing is stored.

An apply removes the fields that the same tool has applied before, and keeps the fields of others, such as the
shard count of an autoscaler. The dry run therefore imitates the tool that manages the resource.
"""

import json
from contextlib import suppress
from typing import Any, Final

from redoubt_operator.kube.client import Kube
from redoubt_operator.kube.resources import CLAIMS, CLUSTERS, Json
from redoubt_operator.model.actions import PatchClaim

LAST_APPLIED: Final = "kubectl.kubernetes.io/last-applied-configuration"
DRY_RUN: Final = (("dryRun", "All"), ("fieldValidation", "Strict"))


async def applied(kube: Kube, namespace: str, manifest: Json, live: Json | None) -> Json:
    """Return the resource after the apply. Raises ApiError if the API server would reject the manifest."""
    kept = ("name", "labels", "annotations")
    metadata = {name: value for name, value in manifest["metadata"].items() if name in kept}
    # All versions share one schema.
    body = {
        "apiVersion": CLUSTERS.api_version,
        "kind": CLUSTERS.kind,
        "metadata": metadata,
        "spec": manifest["spec"],
    }
    if live is None:
        return await kube.request("POST", CLUSTERS, namespace, query=[*DRY_RUN], body=body)
    query: list[tuple[str, str]] = [*DRY_RUN]
    if manager := _apply_manager(live):
        query += [("fieldManager", manager), ("force", "true")]
    else:
        body["spec"] = _merge_patch(_last_applied(live), manifest["spec"])
    content_type = "application/apply-patch+yaml" if manager else "application/merge-patch+json"
    return await kube.request(
        "PATCH", CLUSTERS, namespace, metadata["name"], query=query, body=body, content_type=content_type
    )


async def patched_claim(kube: Kube, namespace: str, action: PatchClaim) -> Json:
    """Return a claim after the operator's patch. Raises ApiError if a quota or the StorageClass objects."""
    content_type = "application/merge-patch+json"
    return await kube.request(
        "PATCH",
        CLAIMS,
        namespace,
        action.claim,
        query=[*DRY_RUN],
        body=action.patch,
        content_type=content_type,
    )


def _apply_manager(live: Json) -> str:
    """Return the field manager that owns the most of the spec by server-side apply, or ""."""
    owned = {
        str(one["manager"]): len(json.dumps(one["fieldsV1"]["f:spec"]))
        for one in live["metadata"].get("managedFields") or ()
        if one.get("operation") == "Apply" and "f:spec" in one.get("fieldsV1", {})
    }
    return max(owned, key=owned.__getitem__, default="")


def _last_applied(live: Json) -> Any:
    """Return the spec of the last client-side apply. Without a record, the manifest replaces the spec."""
    with suppress(KeyError, TypeError, ValueError):
        return json.loads(live["metadata"]["annotations"][LAST_APPLIED])["spec"]
    return live["spec"]


def _merge_patch(before: Any, after: Any) -> Any:
    if not isinstance(before, dict) or not isinstance(after, dict):
        return after
    return {name: _merge_patch(before.get(name), after.get(name)) for name in before | after}
