"""Give new Pods the pull Secrets of the operator's installation (`--image-pull-secrets`).

A Pod can use only Secrets of its own namespace, and the operator copies no credentials to a tenant. The Pod
gets just the names. The names are not part of a revision, so a change restarts nothing.
"""

from collections.abc import Sequence

from redoubt_operator.kube.client import Kube
from redoubt_operator.kube.errors import ApiError
from redoubt_operator.kube.resources import PODS
from redoubt_operator.model.observation import Manifest


async def with_pull_secrets(kube: Kube, manifest: Manifest, secrets: Sequence[str]) -> Manifest:
    """Add the Secrets to a Pod whose template names none. Return any other object unchanged."""
    if not secrets or manifest["kind"] != PODS.kind or manifest["spec"].get("imagePullSecrets"):
        return manifest
    # Kubernetes adds the ServiceAccount's pull Secrets only to a Pod that has none. A dry run shows them.
    try:
        namespace = manifest["metadata"]["namespace"]
        admitted = await kube.request("POST", PODS, namespace, query=[("dryRun", "All")], body=manifest)
    except ApiError as error:
        if error.is_transient:
            raise
        admitted = dict(manifest)  # The real request reports a refusal that still applies.
    inherited = [one["name"] for one in admitted["spec"].get("imagePullSecrets") or ()]
    references = [{"name": name} for name in dict.fromkeys([*inherited, *secrets])]
    return {**manifest, "spec": {**manifest["spec"], "imagePullSecrets": references}}
