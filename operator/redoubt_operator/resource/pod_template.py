"""`spec.podTemplate` and `spec.jobPodTemplate`: settings that the operator merges into its Pods.

A template inherits further fields from `pod_extensions.py`.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from redoubt_operator.model.names import GROUP
from redoubt_operator.resource import references
from redoubt_operator.resource.field_metadata import about
from redoubt_operator.resource.memory import Resources
from redoubt_operator.resource.pod_extensions import PodExtensions, check_extensions

Json = Any  # No `type` statement, because the parser and the CRD compare the type hints with `Any`.


@dataclass(frozen=True, slots=True)
class PodTemplate(PodExtensions):
    """Settings that the operator merges into member Pods or job Pods."""

    labels: Mapping[str, str] = field(
        default_factory=dict, metadata=about("Additional Pod labels. The prefix `redoubt.dev/` is reserved.")
    )
    annotations: Mapping[str, str] = field(
        default_factory=dict,
        metadata=about("Additional Pod annotations. The prefix `redoubt.dev/` is reserved."),
    )
    node_selector: Mapping[str, str] = field(
        default_factory=dict, metadata=about("Node labels that a node must have to run the Pods.")
    )
    tolerations: tuple[Json, ...] = field(
        default=(), metadata=about("Tolerations of the Pods.", max_items=50)
    )
    affinity: Mapping[str, Json] = field(
        default_factory=dict,
        metadata=about(
            "Affinity rules of the Pods. A `podAntiAffinity` replaces the anti-affinity that `placement` "
            "generates."
        ),
    )
    topology_spread_constraints: tuple[Json, ...] = field(
        default=(),
        metadata=about(
            "Topology spread constraints to add to the constraints that `placement` generates.", max_items=20
        ),
    )
    image_pull_secrets: tuple[Json, ...] = field(
        default=(), metadata=about("References to Secrets for pulling images.", max_items=20)
    )
    image_pull_policy: str | None = field(
        default=None,
        metadata=about("Image pull policy of the main container.", enum=("Always", "IfNotPresent", "Never")),
    )
    priority_class_name: str | None = field(
        default=None,
        metadata=about(
            "Name of the Pods' PriorityClass.", refers_to=references.OBJECT_OR_NONE, max_length=253
        ),
    )
    service_account_name: str | None = field(
        default=None,
        metadata=about(
            "Name of the Pods' ServiceAccount. The ServiceAccount token is not mounted.",
            refers_to=references.OBJECT_OR_NONE,
            max_length=253,
        ),
    )
    scheduler_name: str | None = field(
        default=None, metadata=about("Name of the scheduler for the Pods.", max_length=253)
    )
    runtime_class_name: str | None = field(
        default=None,
        metadata=about(
            "Name of the Pods' RuntimeClass.", refers_to=references.OBJECT_OR_NONE, max_length=253
        ),
    )
    user: str | None = field(
        default=None,
        metadata=about(
            "Source of the user and group IDs. `Image` runs as UID and GID 10001. `Platform` leaves the IDs "
            "to an admission controller, such as OpenShift's restricted-v2 SCC. Defaults to `Image`.",
            enum=("Image", "Platform"),
        ),
    )
    termination_grace_period_seconds: int | None = field(
        default=None,
        metadata=about(
            "Seconds allowed after SIGTERM, in which a member switches over and saves its final snapshot. "
            "Defaults to `30` or more for members, by their size, and `10` for job Pods.",
            minimum=5,
            maximum=3600,
        ),
    )
    resources: Resources | None = field(
        default=None,
        metadata=about("Requests and limits that override `spec.resources` or the defaults of a job Pod."),
    )


def check_pod_template(template: PodTemplate, where: str, faults: list[str]) -> None:
    """Append the errors of a template to `faults`. `where` is the template's field path."""
    check_extensions(template, where, faults)
    for what, entries in (("labels", template.labels), ("annotations", template.annotations)):
        for name in entries:
            if name.startswith(f"{GROUP}/"):
                faults.append(f"{where}.{what}: {name} uses the reserved prefix {GROUP}/")
