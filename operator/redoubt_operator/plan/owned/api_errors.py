"""Turn the requests that the Kubernetes API rejected in the previous reconcile into blockers.

Errors from quotas, Pod Security, LimitRanges, webhooks, StorageClasses and RBAC already name their cause. The
hint adds where to fix the cause. The executor retries with back-off (act/backoff.py).
"""

from typing import Final

from redoubt_operator.model import names
from redoubt_operator.model.blockers import BlockerReason
from redoubt_operator.plan.core.draft import Blocker, Draft
from redoubt_operator.plan.core.view import ClusterView

SECOND_BUDGET: Final = "more than one PodDisruptionBudget"  # The API server refuses the eviction with 500.
# Fixed phrases of the API server, each with its hint. The first match wins.
HINTS: Final = (
    ("requests.storage=", "Raise the ResourceQuota, or reduce spec.storage.size."),
    (
        "exceeded quota",
        "Raise the ResourceQuota, or reduce spec.resources, spec.replicasPerShard or spec.shards.",
    ),
    ("violates PodSecurity", "Correct spec.podTemplate, or change the Pod Security level of the namespace."),
    ("failed calling webhook", "Repair the unreachable admission webhook or its configuration."),
    ("admission webhook", "Meet the admission webhook's policy, or exempt the cluster's objects from it."),
    (
        "must support resize",
        "Set allowVolumeExpansion in the class, change spec.storage.className, or revert spec.storage.size.",
    ),
    (SECOND_BUDGET, "Delete your own PodDisruptionBudget, or exclude the cluster's Pods from its selector."),
    ("per Container is", "Keep spec.resources within the namespace's LimitRange."),
    ("per PersistentVolumeClaim is", "Keep spec.storage.size within the namespace's LimitRange."),
    ("cannot set an ownerRef", "Grant the operator's ServiceAccount `delete` (see manifests/rbac.yaml)."),
    ('" cannot ', "Grant this permission to the operator's ServiceAccount (see manifests/rbac.yaml)."),
)
# The keys of the only spec fields that can exceed a ResourceQuota or a LimitRange, by the same phrases.
SUSPECTS: Final = (
    ("requests.storage=", ("storage", "replicasPerShard")),
    ("exceeded quota", ("resources", "replicasPerShard")),
    ("per Container is", ("resources",)),
    ("per PersistentVolumeClaim is", ("storage",)),
)
DEFAULT_HINT: Final = "Correct the reported field in the spec."
REVERT: Final = "Correct or revert the spec."  # The default during an update.
JOB_HINT: Final = "Adjust spec.jobPodTemplate, or the quota or policy that rejects the Pod."


def report_api_errors(view: ClusterView, draft: Draft) -> None:
    """Add at most one blocker for each shard, and one for the cluster."""
    reported: set[int | None] = set()
    cluster = view.seen.meta.name
    job_pods = (f"Pod {names.restore_pod_name(cluster)}", f"Pod {names.archive_pod_name(cluster)}")
    for one in view.seen.api_refusals:
        if one.shard in reported or one.subject in _optional_secrets(cluster):
            continue
        reported.add(one.shard)
        hint = hint_for(one.text, DEFAULT_HINT)
        if one.subject in job_pods and "spec." in hint:
            hint = JOB_HINT
        draft.block(
            Blocker(
                BlockerReason.REQUEST_REFUSED,
                f"The Kubernetes API rejected {one.subject}: {one.text}",
                f"{hint} The operator retries automatically.",
                one.shard,
                suspects=suspects_for(one.text),
            )
        )


def hint_for(error: str, default: str) -> str:
    """Return the remedy for an error of the API server."""
    return next((hint for words, hint in HINTS if words in error), default)


def suspects_for(error: str) -> tuple[str, ...]:
    """Return `Blocker.suspects` for an error of the API server."""
    return next((keys for words, keys in SUSPECTS if words in error), ())


def optional_secret_notes(view: ClusterView) -> list[str]:
    """Return a status note for each rejected Secret that the cluster can run without."""
    consequences = _optional_secrets(view.seen.meta.name)
    return [
        f"{consequences[one.subject]}, because the Kubernetes API rejected {one.subject}: {one.text}"
        for one in view.seen.api_refusals
        if one.subject in consequences
    ]


def _optional_secrets(cluster: str) -> dict[str, str]:
    return {
        f"Secret {names.connection_secret_name(cluster)}": "The connection Secret is missing or outdated",
        f"Secret {names.retained_ca_name(cluster)}": "A recreated cluster may not keep the current CA",
    }
