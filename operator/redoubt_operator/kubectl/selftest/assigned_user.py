"""Find out whether the platform assigns the user IDs of Pods, as OpenShift does.

Such a platform rejects the image's user. Without a manifest, the test must choose `podTemplate.user` itself.
"""

from redoubt_operator.kube.client import Kube
from redoubt_operator.kube.errors import ApiError
from redoubt_operator.kube.resources import PODS
from redoubt_operator.kubectl.selftest.client_pod import CONTAINER, PROBE
from redoubt_operator.kubectl.selftest.temporary_spec import DEFAULT_SPEC
from redoubt_operator.plan.manifests.pod_templates import RESTRICTED
from redoubt_operator.resource.spec import DEFAULT_IMAGE


async def assigns_user(kube: Kube, namespace: str) -> bool:
    """Return whether a dry run of a Pod without IDs gets a user, and a group for its volumes."""
    container = {
        "name": CONTAINER,
        "image": DEFAULT_IMAGE,
        "resources": DEFAULT_SPEC["resources"],
        "securityContext": RESTRICTED,
        "readinessProbe": PROBE,
        "livenessProbe": PROBE,
    }
    context = {"runAsNonRoot": True, "seccompProfile": {"type": "RuntimeDefault"}}
    pod = {
        "apiVersion": PODS.api_version,
        "kind": PODS.kind,
        "metadata": {"generateName": "selftest-"},
        "spec": {"securityContext": context, "containers": [container]},
    }
    try:
        admitted = (await kube.request("POST", PODS, namespace, query=[("dryRun", "All")], body=pod))["spec"]
    except ApiError:
        return False  # The first step reports a refusal that also applies to the cluster's Pods.
    # OpenShift sets the user in each container.
    assigned = admitted["securityContext"] | admitted["containers"][0]["securityContext"]
    return "runAsUser" in assigned and "fsGroup" in assigned
